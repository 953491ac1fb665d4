"""Ids for `next_id`, from blocks that etcd grants to one node each. Performs no I/O.

A node reserves blocks ahead of need, so that handlers do not wait. Ids that are unused when it
stops are skipped, as in a cluster without etcd (design/replicas.md).

The calls of strong cells reserve their own ids. For these *ordered* counters a node takes a single,
empty block, which moves the counter past the ids of a restored data directory.
"""

from __future__ import annotations

from collections.abc import Collection

from ..core.errors import NO_QUORUM, SomaError

BLOCK = 1_000
MOST = 64_000
"""The maximum block size. Blocks double in size while a counter is used quickly."""


class IdBlocks:
    """One node's id blocks, for all counters."""

    def __init__(self, ordered: Collection[str] = ()) -> None:
        self._ordered = ordered
        self._blocks: dict[str, list[tuple[int, int]]] = {}
        self._used: dict[str, int] = {}
        self._size: dict[str, int] = {}
        self._given: set[str] = set()

    def watch(self, counter: str, used: int) -> None:
        """Register a counter that needs ids greater than `used`."""
        self._used[counter] = used
        self._blocks.setdefault(counter, [])
        self._size.setdefault(counter, BLOCK)

    def after(self, counter: str, last: int) -> int:
        """Return the id after `last`. Raises SomaError if no block has one."""
        last = max(last, self._used[counter])
        for first, end in self._blocks[counter]:
            if last < end:
                return max(first, last + 1)
        raise SomaError(f"no ids are reserved for {counter}: etcd has not responded yet", NO_QUORUM)

    def used(self, counter: str, value: int) -> bool:
        """Record that a commit has used an id, and return whether the counter needs a new block."""
        self._used[counter] = max(self._used[counter], value)
        blocks = self._blocks[counter]
        while blocks and blocks[0][1] <= self._used[counter]:
            del blocks[0]
        return self.refill_size(counter) > 0

    @property
    def ready(self) -> bool:
        """Whether every counter has had its first block."""
        return self._given >= self._blocks.keys()

    def counters_to_refill(self) -> list[str]:
        """Return the counters that need a new block."""
        return [name for name in self._blocks if name not in self._given or self.refill_size(name)]

    def refill_size(self, counter: str) -> int:
        """Return the number of ids to request, or 0 if enough are left."""
        size = self._size[counter]
        return 0 if counter in self._ordered or self._left(counter) > size // 2 else size

    def _left(self, counter: str) -> int:
        used = self._used[counter]
        return sum(end - max(first - 1, used) for first, end in self._blocks[counter])

    def floor(self, counter: str) -> int:
        """Return the greatest id that this node has seen in use."""
        return self._used[counter]

    def took(self, counter: str, first: int, last: int) -> None:
        """Add a granted block. If few ids were left, the next block will be larger."""
        if counter in self._given and self._left(counter) < self._size[counter] // 4:
            self._size[counter] = min(MOST, 2 * self._size[counter])
        self._given.add(counter)
        self._blocks[counter].append((first, last))
