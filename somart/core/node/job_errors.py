"""The errors that jobs and their callbacks raise in a test, where a retry would hide them."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from ..errors import SomaError
from ..model.error_location import trace_lines
from ..model.program_spec import SourceMap
from ..model.workflow_spec import in_steps
from ..txn.outbox.job_outbox import decode_job, job_id_of
from ..txn.outcomes.call_metrics import is_rejection
from ..txn.transaction import CURRENT
from ..values import Value
from .doubles import StubbedFailure
lazy from ..executor.app import App


class JobError(NamedTuple):
    """What a job has raised, and where. A crash is an error that nobody has written on purpose."""

    message: str
    trace: tuple[str, ...]
    is_crash: bool


class JobErrors:
    """Collects each distinct error, and the last error of each job."""

    def __init__(self, source_map: SourceMap) -> None:
        self._source_map = source_map
        self._distinct: dict[JobError, None] = {}
        self._latest: dict[Any, JobError] = {}

    def record(self, job: Any, handler: str, error: SomaError) -> None:
        """Observe an error of the job whose row is `job`."""
        if isinstance(error, StubbedFailure):
            return
        is_crash = error.value is None and not is_rejection(error)
        message = in_steps(f"job {handler} {'crashed' if is_crash else 'failed'}: {error}")
        recorded = JobError(message, tuple(trace_lines(error, self._source_map)), is_crash)
        self._distinct[recorded] = None
        self._latest[job] = recorded

    def watch(self, app: App) -> None:
        """Count a crash as expected once the test has seen it through `job_status`."""

        def observed(job_status: Callable[..., Value], *args: Value) -> Value:
            if status := job_status(*args):
                for job in [job for job in self._latest if job_id_of(job.key) == status["id"]]:
                    del self._latest[job]
            return status

        for cell in (*app.cells.values(), *app.tests):
            vars(cell)["soma_job_status"] = partial(observed, cell.soma_job_status)

    def lines(self) -> Iterator[str]:
        """Yield the report of all errors."""
        for error in self._distinct:
            yield error.message
            yield from error.trace

    async def has_pending_crash(self, app: App) -> bool:
        """Return whether a job has crashed, and is still waiting for its retry."""

        def is_waiting(job: Any) -> bool:
            row = CURRENT.get().get(*job)
            return row is not None and not decode_job(row.value).stopped

        crashed = [job for job, error in self._latest.items() if error.is_crash]
        return bool(
            crashed
            and await app.run(app.top_level[0], False, lambda: any(map(is_waiting, crashed)))
        )
