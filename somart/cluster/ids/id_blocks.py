"""The id blocks that a node holds for one `next_id` counter, and their order of use."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from ...core.protocols.id_ranges import (
    Span,
    is_frontier_id,
)
from .system_rows import SystemRows


class IdStateStore(Protocol):
    """Storage for the allocation state, implemented by the backend."""

    def record(self, rows: SystemRows) -> int: ...

    def on_durable(self, ticket: int, callback: Callable[[bool], None]) -> None: ...


@dataclass(slots=True)
class IdCounter:
    """The local state of one `next_id` counter. `blocks` are in order of use."""

    blocks: list[Span] = field(default_factory=list)
    value: int = 0
    """The last id used by a commit on this node."""
    region_next: int = 0
    """The next unused id in this node's region, or 0 if none has been used."""
    frontier: int = 0
    """The next id to allocate, or 0 if this node is not the allocator."""
    ceiling: int = 0
    """On the allocator: the allocation bound that other members have acknowledged."""
    reported_ceiling: int = 0
    """On the allocator: the highest ceiling known since this start. A member with a higher one
    knows of allocations that this node has lost.
    """
    stored_ceiling: int = 0
    """On other nodes: the ceiling announced by the allocator."""
    floor: int = 0
    """The highest imported id."""
    retired_at: int | None = None
    """Once the Raft log provides the ids: the highest one that this node knew of until then."""
    block_size: int = 0
    """The number of ids to request in the next block."""
    last_block_at: int = 0
    """When the last block arrived (monotonic clock, ms)."""

    @property
    def headroom(self) -> int:
        """The step by which the allocator raises its ceiling.

        This is how many ids it can allocate while isolated, and the most that a restart skips. The
        step grows with the frontier, because each raise is announced to all members.
        """
        return min(max(1 << 10, self.frontier >> 6), 1 << 16)

    def known(self) -> int:
        """Return the highest allocated frontier id that this node knows of."""
        ends = [
            self.value,
            self.stored_ceiling,
            self.frontier - 1,
            *(last for _, last in self.blocks),
        ]
        return max(end for end in ends if is_frontier_id(end))

    def unused_count(self) -> int:
        """Return the number of unused ids in this node's blocks."""
        total = 0
        for first, last in self.blocks:
            used = self.value - first + 1 if first <= self.value <= last else 0
            total += last - first + 1 - used
        return total


def next_id_after(blocks: list[Span], last: int, used: int) -> int | None:
    """Return the id after `last`, the calling transaction's previous id, or None if none is left.

    If the block of `last` has been discarded, return the first id of the first block that no commit
    has used. `used` is the last committed id.
    """
    position = _block_index(blocks, last)
    if position is None:
        used_position = _block_index(blocks, used)
        position = -1 if used_position is None else used_position
    else:
        end = blocks[position][1]
        # A full disk rolls the stored counter back, while Raft may still commit the rows.
        if last < used <= end:
            last = used
        if last < end:
            return last + 1
    return blocks[position + 1][0] if position + 1 < len(blocks) else None


def _block_index(blocks: list[Span], number: int) -> int | None:
    positions = (index for index, (first, end) in enumerate(blocks) if first <= number <= end)
    return next(positions, None)


def parse_id_range(text: str) -> Span:
    return id_range_from_json(json.loads(text))


def id_range_from_json(pair: list[int]) -> Span:
    first, last = pair
    return first, last
