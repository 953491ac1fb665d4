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

    def trace(self) -> Trace:
        """Return the steps from the initial state."""
        events = []
        visit = self
        while visit.parent is not None and visit.event is not None:
            events.append(visit.event)
            visit = visit.parent
        return tuple(reversed(events))
