"""A call that has been tried, and how far it has got through the guards of its handler."""

from __future__ import annotations

from typing import Any, NamedTuple

from .call_edits import distance
from .guard_log import BRANCH, Guard
from .trace_step import TraceEvent
from .visits import Visit

SUSPECTS = 3
"""How many of the last conditions of a rejected call may be the reason."""


class Attempt(NamedTuple):
    """A call from `start`, its conditions by their numbers, and its result if it has committed."""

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
        branches, gap = sum(guard.kind == BRANCH for guard in self.guards.values()), 0
        for last in self.suspects[:1]:
            gap = distance(last.left, last.right) or 0
        return self.reached is not None, branches, len(self.guards), -abs(gap)
