"""Which entries of a full slot make room for others: `evict(lru | lfu | fifo | random)`.

A table keeps its entries in the order in which they go (`EvictionOrder`); a transaction remembers
how far down that order it has come (`EvictionCursor`). So a write looks at the entries that it
evicts, and at no others, whatever the size of the slot.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from heapq import heapify, heappop, heappush
from random import Random
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .table import TableEntry

Key = Any  # str, or int for logs

_BLOCK = 512
"""Ranks per block: a change moves the rest of one block, and finds it among n / 512."""

_USE = 1 << 48
"""One use under `lfu`: it outweighs the age of an entry, which decides between equals."""


class _RankedKeys:
    """Keys by rank, ascending, in blocks. Ranks are never equal."""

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
        """Makes one block of this one and the next if both are small, so that there are never
        many."""
        following = block + 1
        if block < 0 or following >= len(self._ranks):
            return
        if len(self._ranks[block]) + len(self._ranks[following]) <= _BLOCK:
            self._ranks[block] += self._ranks.pop(following)
            self._keys[block] += self._keys.pop(following)
            del self._last[block]

    def victims(self, _rng: Random) -> Iterator[Key]:
        """The keys by rank. Those that change their rank meanwhile come where they are then."""
        rank = -1
        while (block := bisect_right(self._last, rank)) < len(self._last):
            ranks = self._ranks[block]
            at = bisect_right(ranks, rank)
            rank = ranks[at]
            yield self._keys[block][at]


class _RandomKeys:
    """Keys to draw lots among."""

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
        """All keys, each once, shuffled as they are asked for."""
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
    """The entries of one table in the order in which its policy gives them up.

    Those that `retain` (milliseconds) still protects wait aside, and come to their place later.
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
        """Until when an entry is retained."""
        self._ends: list[tuple[int, Key]] = []
        self.entered = 0
        """Counts keys that have come, or come back, or gone: who goes through `victims` may have
        passed their place, and has to begin anew."""

    def wrote(self, key: Key, written: int) -> None:
        """An entry was added or replaced, at that time in milliseconds."""
        if key not in self._ranks:
            self.entered += 1
            self._set_rank(key, self._next_rank())
        elif self._policy == "lru":
            self._set_rank(key, self._next_rank())
        if self._retain:
            self._hold(key, written + self._retain)

    def used(self, key: Key) -> None:
        """An entry was read, or is about to be replaced."""
        rank = self._ranks.get(key)
        if rank is None:
            return
        if self._policy == "lru" and rank != self._newest:
            self._set_rank(key, self._next_rank())
        elif self._policy == "lfu":
            self._set_rank(key, rank + _USE)

    def gone(self, key: Key) -> None:
        """An entry was deleted."""
        rank = self._ranks.pop(key, None)
        if rank is not None:
            self.entered += 1
            if self._held.pop(key, None) is None:
                self._free.remove(rank, key)

    def rank(self, key: Key) -> int | None:
        """The place of a key, for `restore_rank`; None if it has none."""
        return self._ranks.get(key)

    def restore_rank(self, key: Key, rank: int | None) -> None:
        """What has moved a key was undone."""
        if rank is not None and key in self._ranks:
            self.entered += 1
            self._set_rank(key, rank)

    def victims(self, rng: Random) -> Iterator[Key]:
        """The keys that may go, in the order in which they do."""
        return self._free.victims(rng)

    def release(self, now: int) -> None:
        """Lets those go whose retention has ended."""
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
        if len(self._ends) > 2 * len(self._held) + 64:  # of entries that were replaced since
            self._ends = [(time, held) for held, time in self._held.items()]
            heapify(self._ends)


class EvictionCursor:
    """What one transaction can still evict from a table: first what was there, by the table's
    order, then what it has added itself, the oldest first."""

    def __init__(self, order: EvictionOrder, added: Iterable[Key] = ()) -> None:
        self._order = order
        self._added = OrderedDict.fromkeys(added)
        self._entered = -1
        self._victims: Iterator[Key] = iter(())

    def add(self, key: Key) -> None:
        """The transaction has added a key, which may have been there before it."""
        self._added[key] = None
        self._added.move_to_end(key)

    def take(
        self,
        rng: Random,
        find: Callable[[Key], TableEntry | None],
        stays: Callable[[TableEntry], bool],
    ) -> Key | None:
        """The next key to evict, None if there is none. `find` gives an entry as the transaction
        sees it, `stays` says whether it is retained."""
        if self._entered != self._order.entered:
            self._entered = self._order.entered
            self._victims = self._order.victims(rng)
        for key in self._victims:
            entry = None if key in self._added else find(key)
            if entry is not None and not stays(entry):
                return key
        while self._added:
            key = next(iter(self._added))
            entry = find(key)
            if entry is not None and stays(entry):
                return None  # and so do those that were added later
            del self._added[key]
            if entry is not None:
                return key
        return None
