"""Selection of the states that a non-exhaustive search expands.

Most bugs show in few states, some of them deep. One state per abstract shape (`ModelWorld.shape`)
is enough. Most bugs also involve two interacting entities, such as an expired booking and a paid
one, so states that contain a new pair are expanded first.
"""

from __future__ import annotations

from collections.abc import Hashable
from itertools import combinations_with_replacement

from .program_state import ModelWorld, State


class NoveltyFilter:
    """The shapes that a search has seen. `in_order` keeps breadth-first order, ignoring pairs."""

    def __init__(self, world: ModelWorld, in_order: bool) -> None:
        self._world = world
        self._in_order = in_order
        self._shapes: set[Hashable] = set()
        self._numbers: dict[Hashable, int] = {}
        self._pairs: set[tuple[int, int]] = set()
        self._later: list[State] = []

    @property
    def any(self) -> bool:
        """Whether any state has been filtered, in which case some may have been skipped."""
        return bool(self._shapes)

    def should_expand(self, state: State) -> bool:
        """Return whether to expand `state` now. If not, it is deferred or skipped."""
        shape = self._world.shape(state)
        if shape in self._shapes:
            return False
        self._shapes.add(shape)
        if self._in_order:
            return True
        numbers = sorted(self._numbers.setdefault(one, len(self._numbers)) for one in shape)
        known = len(self._pairs)
        self._pairs.update(combinations_with_replacement(numbers, 2))
        if len(self._pairs) == known:
            self._later.append(state)
        return len(self._pairs) > known

    def take_deferred(self) -> list[State]:
        """Return and clear the deferred states."""
        later, self._later = self._later, []
        return later
