"""The states that a sampling search has reached, each linked to its predecessor."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ..model.trace_runner import Trace
from ..model.trace_step import TraceEvent


@dataclass(eq=False, repr=False, slots=True)
class Visit:
    """A state with the `event` that led to it from `parent`, which is None in the initial state.

    `features` is a mask of `state_features.py`. `invented` says whether the trace has an invented
    Python result, and `large` whether it has a large number. `width` is the number of ids in use.
    `picks` counts the walks that have started from it. One that `has_test_data` may be a state
    that no client can reach.
    """

    state: Any
    features: int = 0
    parent: Visit | None = None
    event: TraceEvent | None = None
    depth: int = 0
    invented: bool = False
    width: int = 1
    large: bool = False
    picks: int = 0
    has_test_data: bool = False

    @property
    def first_user(self) -> str:
        """The first user who makes a call in the trace, or ""."""
        return next((event.user for event in self.trace() if event.user), "")

    def path(self) -> list[Visit]:
        """Return the visits after the initial state that lead to this one, which is the last."""
        visits = []
        visit = self
        while visit.parent is not None:
            visits.append(visit)
            visit = visit.parent
        return visits[::-1]

    def trace(self) -> Trace:
        """Return the steps from the initial state."""
        return tuple(visit.event for visit in self.path() if visit.event is not None)
