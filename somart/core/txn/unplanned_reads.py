"""The interface between the transaction loop and a store that uses handlers' read plans."""

from collections.abc import Callable, Sequence
from typing import Any, Protocol, runtime_checkable

from ..context.call_context import CallerIdentity
from ..storage.interface import Conflict, RunPlan
from .host import Host


class Unplanned(Conflict):
    """A run needs data or ids that were not fetched for it, so it must run again."""


@runtime_checkable
class UsesReadPlans(Protocol):
    """Admission that fetches the data of a handler from its `HandlerInfo.read_plan`."""

    def attach(self, app: Host) -> None:
        """Take the app whose handlers will run."""

    def send_statement(
        self,
        plan: RunPlan,
        args: Sequence[Any],
        caller: CallerIdentity | None,
        then: Callable[[], None],
    ) -> bool:
        """Do what `Prefetching.prefetch` does, for all that a call will read."""
