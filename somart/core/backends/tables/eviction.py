"""Eviction policies for full slots: `evict(lru | lfu | fifo | random)`.

A table keeps its entries in eviction order, so a write examines only the entries that it evicts,
regardless of the size of the slot.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from heapq import heapify, heappop, heappush
from random import Random

from ...storage.rows import Key

_BLOCK = 512
"""Ranks per block. An update searches n / 512 blocks and shifts the rest of one."""

_USE = 1 << 48
"""The rank increment for one use under `lfu`. It outweighs age, which only breaks ties."""


class _RankedKeys:
    """Keys sorted by their unique ranks, stored in blocks."""

    def __init__(self) -> None:
        self._ranks: list[list[int]] = []
        self._keys: list[list[Key]] = []
        self._last: list[int] = []  # the last rank of each block

    def add(self, rank: int, key: Key) -> None:
        last = self._last
        block = min(bisect_left(last, rank), len(last) - 1)
        if block < 0:
            self._ranks, self._keys, self._last = [[rank]], [[key]], [rank]
            return
        ranks, keys = self._ranks[block], self._keys[block]
        at = bisect_left(ranks, rank)
        ranks.insert(at, rank)
        keys.insert(at, key)
        last[block] = ranks[-1]
        if len(ranks) > 2 * _BLOCK:
            self._ranks[block : block + 1] = ranks[:_BLOCK], ranks[_BLOCK:]
            self._keys[block : block + 1] = keys[:_BLOCK], keys[_BLOCK:]
            last.insert(block, ranks[_BLOCK - 1])

    def remove(self, rank: int, _key: Key) -> None:
        block = bisect_left(self._last, rank)
        ranks = self._ranks[block]
        at = bisect_left(ranks, rank)
        del ranks[at], self._keys[block][at]
        if not ranks:
            del self._ranks[block], self._keys[block], self._last[block]
            return
        self._last[block] = ranks[-1]
        if len(ranks) < _BLOCK // 2:
            self._merge_blocks(block - 1)
            self._merge_blocks(block)

    def _merge_blocks(self, block: int) -> None:
        """Merge a block with the next if both are small, to bound the number of blocks."""
        following = block + 1
        if block < 0 or following >= len(self._ranks):
            return
        if len(self._ranks[block]) + len(self._ranks[following]) <= _BLOCK:
            self._ranks[block] += self._ranks.pop(following)
            self._keys[block] += self._keys.pop(following)
            del self._last[block]

    def victims(self, _rng: Random) -> Iterator[Key]:
        """Yield the keys by rank. A key whose rank changes meanwhile appears at its new rank."""
        rank = -1
        while (block := bisect_right(self._last, rank)) < len(self._last):
            ranks = self._ranks[block]
            at = bisect_right(ranks, rank)
            rank = ranks[at]
            yield self._keys[block][at]


class _RandomKeys:
    """A set of keys that supports random selection."""

    def __init__(self) -> None:
        self._keys: list[Key] = []
        self._at: dict[Key, int] = {}

    def add(self, _rank: int, key: Key) -> None:
        self._at[key] = len(self._keys)
        self._keys.append(key)

    def remove(self, _rank: int, key: Key) -> None:
        at, last = self._at.pop(key), self._keys.pop()
        if at < len(self._keys):
            self._keys[at] = last
            self._at[last] = at

    def victims(self, rng: Random) -> Iterator[Key]:
        """Yield each key once, in a lazily shuffled order."""
        keys, moved = self._keys, dict[int, Key]()
        for end in range(len(keys) - 1, -1, -1):
            at = rng.randint(0, end)
            last = moved.pop(end, keys[end])
            if at == end:
                yield last
            else:
                chosen = moved.get(at, keys[at])
                moved[at] = last
                yield chosen


class EvictionOrder:
    """The entries of one table, in the order in which its policy evicts them.

    Entries still protected by `retain` (milliseconds) are held separately until they are released.
    """

    def __init__(self, policy: str, retain: int | None) -> None:
        self._policy = policy
        self._retain = retain or 0
        self._ranks: dict[Key, int] = {}
        self._newest = 0
        self._free: _RankedKeys | _RandomKeys = (
            _RandomKeys() if policy == "random" else _RankedKeys()
        )
        self._held: dict[Key, int] = {}
        """The time until which each protected entry is retained."""
        self._ends: list[tuple[int, Key]] = []
        self.entered = 0
        """Incremented when a key is added, released, restored or removed. An iteration over
        `victims` may have passed that key's position, and must then restart.
        """

    def wrote(self, key: Key, written: int) -> None:
        """Record that an entry was added or replaced at time `written` (ms)."""
        if key not in self._ranks:
            self.entered += 1
            self._set_rank(key, self._next_rank())
        elif self._policy == "lru":
            self._set_rank(key, self._next_rank())
        if self._retain:
            self._hold(key, written + self._retain)

    def used(self, key: Key) -> None:
        """Record that an entry was read or is about to be replaced."""
        rank = self._ranks.get(key)
        if rank is None:
            return
        if self._policy == "lru" and rank != self._newest:
            self._set_rank(key, self._next_rank())
        elif self._policy == "lfu":
            self._set_rank(key, rank + _USE)

    def gone(self, key: Key) -> None:
        """Record that an entry was deleted."""
        rank = self._ranks.pop(key, None)
        if rank is not None:
            self.entered += 1
            if self._held.pop(key, None) is None:
                self._free.remove(rank, key)

    def rank(self, key: Key) -> int | None:
        """Return a key's rank for `restore_rank`, or None if it has none."""
        return self._ranks.get(key)

    def restore_rank(self, key: Key, rank: int | None) -> None:
        """Restore a key's rank after the operation that changed it was rolled back."""
        if rank is not None and key in self._ranks:
            self.entered += 1
            self._set_rank(key, rank)

    def victims(self, rng: Random) -> Iterator[Key]:
        """Return the evictable keys in eviction order."""
        return self._free.victims(rng)

    def release(self, now: int) -> None:
        """Make the entries whose retention has ended evictable."""
        ends = self._ends
        while ends and ends[0][0] <= now:
            until, key = heappop(ends)
            if self._held.get(key) == until:
                del self._held[key]
                self.entered += 1
                self._free.add(self._ranks[key], key)

    def _next_rank(self) -> int:
        self._newest += 1
        return self._newest

    def _set_rank(self, key: Key, rank: int) -> None:
        old = self._ranks.get(key)
        self._ranks[key] = rank
        if key not in self._held:
            if old is not None:
                self._free.remove(old, key)
            self._free.add(rank, key)

    def _hold(self, key: Key, until: int) -> None:
        if key not in self._held:
            self._free.remove(self._ranks[key], key)
        self._held[key] = until
        heappush(self._ends, (until, key))
        if len(self._ends) > 2 * len(self._held) + 64:  # mostly stale items of replaced entries
            self._ends = [(time, held) for held, time in self._held.items()]
            heapify(self._ends)


class Victims:
    """An iterator over the evictable keys of an order, which starts over if keys have entered."""

    def __init__(self, order: EvictionOrder, rng: Random, clock: Callable[[], int]) -> None:
        self._order = order
        self._rng = rng
        self._clock = clock
        self._entered = -1
        self._keys: Iterator[Key] = iter(())

    def __iter__(self) -> Victims:
        return self

    def __next__(self) -> Key:
        order = self._order
        order.release(self._clock())
        if self._entered != order.entered:
            self._entered, self._keys = order.entered, order.victims(self._rng)
        return next(self._keys)
