"""The blocks of ids that a node has for one `next_id`, and the order in which they are used."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from .replica_state import SystemRows

REGION_FIRST = 1 << 40
"""Ids below this number are given out in order by the keeper (the frontier); those from here on are
divided into regions, one for each node."""
LAST_ID = (1 << 53) - 1
"""The largest id: JSON readers that know only floating point can still tell it from the next."""

Span = tuple[int, int]
"""The first and the last id of a block."""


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
        """Up to where ids below the regions have been given out, as far as this node knows."""
        ends = [self.value, self.passed, self.frontier - 1, *(last for _, last in self.blocks)]
        return max(end for end in ends if end < REGION_FIRST)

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
