"""The blocks of ids that a node has for one `next_id`, and the order in which they are used."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

from .replica_state import SystemRows

REGION_FIRST = 1 << 40
"""Ids below this number are given out in order by the keeper (the frontier); those from here on are
divided into regions, one for each node."""
LAST_ID = (1 << 53) - 1
"""The largest id: JSON readers that know only floating point can still tell it from the next."""

RESTORED_FIRST, RESTORED_LAST = 1 << 42, (1 << 51) - 1
"""After a restore the frontier goes on among these ids, which no region ever reaches."""
_RESTORED_SINCE_MS = 1_735_689_600_000
_RESTORED_PER_MS = 1 << 10
"""From 2025 on, each millisecond has so many of them: enough until 2094."""
_RESTORED_GAP = 1 << 32
_RESTORED_REGION = 1 << 50

Span = tuple[int, int]
"""The first and the last id of a block."""


def is_frontier_id(number: int) -> bool:
    """Whether an id is one that a keeper hands out in order, and not one of a region."""
    return number < REGION_FIRST or RESTORED_FIRST <= number <= RESTORED_LAST


def last_frontier_id(frontier: int) -> int:
    """Return the last id that a keeper may hand out when it has come this far."""
    return RESTORED_LAST if frontier >= RESTORED_FIRST else REGION_FIRST - 1


def first_id_after_restore(now: int, highest: int, rng: Random) -> int:
    """Return where a counter goes on that was at `highest` in a backup; `now` is Unix time in ms.

    The result is above all ids that were issued since, also after earlier restores, as long as the
    clock is right and fewer than a million were issued per second (decision 049).
    """
    first = RESTORED_FIRST + max(0, now - _RESTORED_SINCE_MS) * _RESTORED_PER_MS
    if now < _RESTORED_SINCE_MS or (is_frontier_id(highest) and highest >= first):
        floor = max(first, highest if is_frontier_id(highest) else 0)  # the clock is behind
        return floor + _RESTORED_GAP + rng.randrange(_RESTORED_GAP << 4)
    return first


def region_after_restore(rng: Random) -> Span:
    """Return the ids that a restored cluster divides into regions. A founded cluster takes its own
    from both ends of all ids; a random place keeps two restored ones apart."""
    first = RESTORED_LAST + 1 + REGION_FIRST + rng.randrange(_RESTORED_REGION // 2)
    return first, first + _RESTORED_REGION - 1


class IdStateStore(Protocol):
    """Stores the state of the ids: the engine."""

    def record(self, rows: SystemRows) -> int: ...

    def on_durable(self, ticket: int, told: Callable[[bool], None]) -> None: ...


@dataclass(slots=True)
class IdCounter:
    """One `next_id` on this node: blocks in the order in which they are used."""

    blocks: list[Span] = field(default_factory=list)
    value: int = 0
    """The last id that a commit of this node has used."""
    reserve: int = 0
    """The next unused id of this node's region; 0: it has not used any."""
    frontier: int = 0
    """The next id that the keeper gives out; 0: this node is not the keeper."""
    ceiling: int = 0
    """As the keeper: up to where the other members know that ids may have been given out."""
    told: int = 0
    """As the keeper: the highest ceiling that this life of the node knows. A member that knows a
    higher one knows of ids that this node has forgotten."""
    passed: int = 0
    """As another node: the keeper's ceiling, as this node was told."""
    want: int = 0
    given: int = 0
    """When the last block came (monotonic, ms)."""

    @property
    def headroom(self) -> int:
        """By how much the keeper raises its ceiling at a time: so many ids it can give out while it
        reaches nobody, and so many its next start skips at most. The step grows with the ids, since
        each time all members must be told."""
        return min(max(1 << 10, self.frontier >> 6), 1 << 16)

    def known(self) -> int:
        """Up to where ids of the frontier have been given out, as far as this node knows."""
        ends = [self.value, self.passed, self.frontier - 1, *(last for _, last in self.blocks)]
        return max(end for end in ends if is_frontier_id(end))

    def left(self) -> int:
        """How many unused ids this node has."""
        total = 0
        for first, last in self.blocks:
            used = self.value - first + 1 if first <= self.value <= last else 0
            total += last - first + 1 - used
        return total


def next_id_after(blocks: list[Span], last: int, used: int) -> int | None:
    """The id after `last`, which the asking transaction took before. If its block has been given
    up, the first id of the first block that no commit has begun; `used` is the last id that a
    commit has used."""
    place = _block_index(blocks, last)
    if place is None:
        begun = _block_index(blocks, used)
        place = -1 if begun is None else begun
    elif last < blocks[place][1]:
        return last + 1
    return blocks[place + 1][0] if place + 1 < len(blocks) else None


def _block_index(blocks: list[Span], number: int) -> int | None:
    places = (index for index, (first, end) in enumerate(blocks) if first <= number <= end)
    return next(places, None)


def parse_id_range(text: str) -> Span:
    return id_range_from_json(json.loads(text))


def id_range_from_json(found: list[int]) -> Span:
    first, last = found
    return first, last
