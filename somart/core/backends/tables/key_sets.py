"""Reads sets of keys from a local index, and the entries of such a set (design/storage.md)."""

from collections.abc import Callable, Iterator
from itertools import chain

from ...base import limits
from ...storage.index_entries import SortedEntries
from ...storage.index_questions import EntriesAmong
from ...storage.index_ranges import IndexRange, ItemRange
from ...storage.indexes import SEPARATOR, keys_of
from ...storage.rows import Key
from .indexes import DiskEntries

_ENTRIES_PER_ROW = 64
"""Reading this many entries costs about as much as loading a row and computing its own."""


class KeySets:
    """Reads the entries of `source`. `entries_of` loads a row and returns all its entries."""

    def __init__(
        self, source: SortedEntries | DiskEntries, entries_of: Callable[[Key], list[bytes]]
    ) -> None:
        self._source = source
        self._entries_of = entries_of

    def keys(self, wanted: IndexRange) -> set[str]:
        """Return the keys of the rows that have an entry in each of the `item_ranges`."""

        def size(item: ItemRange) -> int:
            return len(self._source.entries(_bounded(wanted, item), limits.SEARCH_RARE_ENTRIES))

        items = wanted.item_ranges()
        shortest, *others = sorted(items, key=size) if len(items) > 1 else items
        keys = self._all_keys(_bounded(wanted, shortest))
        for item in others:
            keys = self._also_in(_bounded(wanted, item), item.whole, keys)
        return keys

    def _all_keys(self, wanted: IndexRange) -> set[str]:
        entries = chain.from_iterable(self._batches(wanted))
        return set(keys_of({entry.rpartition(SEPARATOR)[2] for entry in entries}))

    def _also_in(self, wanted: IndexRange, whole: bytes, keys: set[str]) -> set[str]:
        """Return those of some keys that have an entry in the range of an item."""
        if len(keys) >= limits.SEARCH_RARE_ENTRIES:
            return keys & self._all_keys(wanted)
        if not whole:
            return set(keys_of(self.entries_among(EntriesAmong(wanted, keys=frozenset(keys)))))
        present = set()
        for key in keys:
            entry = whole + key.encode("utf-8", "surrogatepass")
            if self._source.entries(wanted._replace(low=entry, high=entry + b"\0")):
                present.add(key)
        return present

    def entries_among(self, question: EntriesAmong) -> list[bytes]:
        """Return the first entries of a range that belong to some keys."""
        wanted, among, limit = question.range, question.keys, question.limit
        if not among:
            return []
        budget = _ENTRIES_PER_ROW * len(among)
        if limit is None and len(self._source.entries(wanted, budget)) == budget:
            return self._entries_of_rows(question)
        needed = min(limit or 0, len(among))
        read = 0
        entries: list[bytes] = []
        for batch in self._batches(wanted, question.backwards):
            # The keys so far tell how much more must be read for the missing ones.
            ahead = read * max(needed - len(entries), 0) // (len(entries) + 1)
            if read + ahead >= budget:  # the keys are so few that their rows are the shorter way
                return self._entries_of_rows(question)
            read += len(batch)
            entries += [x for x, key in zip(batch, keys_of(batch), strict=True) if key in among]
            if limit is not None and len(entries) >= limit:
                break
        return entries[:limit]

    def _entries_of_rows(self, question: EntriesAmong) -> list[bytes]:
        wanted = question.range
        of_rows = chain.from_iterable(map(self._entries_of, question.keys))
        within = [entry for entry in of_rows if wanted.low <= entry < wanted.high]
        return sorted(within, reverse=question.backwards)[: question.limit]

    def _batches(self, rest: IndexRange, backwards: bool = False) -> Iterator[list[bytes]]:
        size = limits.QUERY_PROBE_KEYS
        while entries := self._source.entries(rest, size, backwards):
            yield entries
            size = 4 * min(len(entries), limits.ROWS_PER_PAGE)
            rest = rest.after(entries[-1], backwards)


def _bounded(wanted: IndexRange, item: ItemRange) -> IndexRange:
    return IndexRange(wanted.index, item.low, item.high)
