"""A call that has been tried, and how far it has got through the guards of its handler."""

from typing import Any, NamedTuple

from ..inputs.call_edits import distance
from ..model.guard_log import BRANCH, Guard
from ..model.trace_step import TraceEvent
from .visits import Visit

SUSPECTS = 3
"""How many of the last conditions of a rejected call may be the reason."""


class Attempt(NamedTuple):
    """A call from `start`, with the conditions that it has evaluated, by their site numbers.

    `reached` is the resulting visit, or None if the call has changed nothing.
    """

    start: Visit
    call: TraceEvent
    guards: dict[int, Guard]
    reached: Visit | None

    @property
    def suspects(self) -> list[Guard]:
        """The conditions that may be the reason for a rejection, latest first."""
        guards = reversed(self.guards.values())
        return [guard for guard in guards if guard.kind != BRANCH][:SUSPECTS]

    @property
    def progress(self) -> tuple[bool, int, int, Any]:
        """A key that grows with the branches and conditions passed, and as two numbers converge."""
        branches = sum(guard.kind == BRANCH for guard in self.guards.values())
        gap = 0
        if suspects := self.suspects:
            gap = distance(suspects[0].left, suspects[0].right) or 0
        return self.reached is not None, branches, len(self.guards), -abs(gap)
