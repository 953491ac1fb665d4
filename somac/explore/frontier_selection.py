"""Which states a search goes on from that cannot see all of them.

Most of what is wrong shows in few states, some of them many steps away. Of those that look the same
from afar (`ModelWorld.shape`) one is enough. And most bugs take two things that meet, such as an
expired booking and a paid one: states in which two meet for the first time go before the others.
"""

from __future__ import annotations

from collections.abc import Hashable
from itertools import combinations_with_replacement

from .program_state import ModelWorld, State


class NoveltyFilter:
    """What a search has seen from afar. `in_order`: the nearest states first, whatever meets."""

    def __init__(self, world: ModelWorld, in_order: bool) -> None:
        self._world = world
        self._in_order = in_order
        self._shapes: set[Hashable] = set()
        self._numbers: dict[Hashable, int] = {}
        self._pairs: set[tuple[int, int]] = set()
        self._later: list[State] = []

    @property
    def any(self) -> bool:
        """Whether a state was looked at, and so others may have been passed over."""
        return bool(self._shapes)

    def should_expand(self, state: State) -> bool:
        """Whether to go on from a state at once. If not, it is put off or passed over."""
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
        """The states that were put off since the last time."""
        later, self._later = self._later, []
        return later
