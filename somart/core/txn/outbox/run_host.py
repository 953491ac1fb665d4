"""What cells need of an app's workflows, which `somart/core/workflows` implements."""

from typing import Any, Protocol

from ...storage.interface import TableHandle
from ...values import Value
from .job_outbox import Job


class RunHost(Protocol):
    """The runs of all workflows. Methods may raise `NotFetched`, and then have no effect."""

    def perform(self, cell: Any, workflow: str, operation: str, *args: Value) -> Value:
        """Perform one of the `RUN_OPERATIONS`."""

    def enqueue(self, cell: Any, handler: str, job: Job) -> bool:
        """Enqueue a job for its run and return True, if its handler belongs to a workflow."""

    def job_id(self, job: Job) -> str:
        """Return the id of another job. If a run enqueues it, a restore does not change it."""


class MachineRuns(Protocol):
    """The runs whose states a machine holds."""

    records: TableHandle
    """The table with the owners of the runs."""

    def is_running(self, entity: str) -> bool: ...

    def forget(self, entity: str) -> None: ...

    def needs_state(self, entity: str) -> bool: ...

    def note_new_row(self, entity: str) -> None: ...

    def note_removal(self, entity: str, is_evicted: bool) -> None: ...

    def watch_row(self, entity: str) -> None: ...
