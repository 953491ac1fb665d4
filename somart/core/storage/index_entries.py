"""Index entries in memory: those of a whole table, and those of rows that hide stored ones."""

from collections import Counter
from collections.abc import Callable, Iterable, Set
from dataclasses import replace
from functools import partial, reduce
from itertools import islice
from operator import or_
from typing import Any

from sortedcontainers import SortedList  # type: ignore[import-untyped]

from .deleted_runs import deleted_runs
from .fetching import gather
from .index_questions import Listing
from .index_ranges import IndexRange
from .indexes import FIRST, flags_of, key_of, keys_of
from .rows import Key


class SortedEntries:
    """A set of entries. Markers are also counted, by their flags."""

    def __init__(self, entries: list[bytes] | None = None) -> None:
        self._unpurged = SortedList(entries)
        self._dropped: Set[Key] = frozenset()
        """The deleted rows whose entries are still in `_unpurged`."""
        self._markers: Counter[int] = Counter()
        if entries:
            self._markers.update(map(flags_of, self._entries_from(FIRST, backwards=True)))

    def __len__(self) -> int:
        return len(self._sorted)

    def all(self) -> list[bytes]:
        """Return a copy of all entries, markers first."""
        return list(self._sorted)

    @property
    def _sorted(self) -> Any:
        if self._dropped:
            self.purge()
        return self._unpurged

    def drop_rows(self, keys: Set[Key]) -> None:
        """Remove the entries of some rows without markers, in one pass before the next read."""
        self.purge()
        self._dropped = keys

    def purge(self) -> bool:
        """Finish `drop_rows`, and return whether there was anything to do."""
        dropped, self._dropped = self._dropped, frozenset()
        if dropped:
            pairs = zip(self._unpurged, keys_of(self._unpurged), strict=True)
            self._unpurged = SortedList([entry for entry, key in pairs if key not in dropped])
        return bool(dropped)

    def replace(self, old: list[bytes], new: list[bytes]) -> None:
        """Replace the entries of one row."""
        if len(old) > 1 and (unchanged := set(old).intersection(new)):
            old = [entry for entry in old if entry not in unchanged]
            new = [entry for entry in new if entry not in unchanged]
        if self._dropped and new and key_of(new[0]) in self._dropped:
            self.purge()
        for entry in old:
            self._unpurged.remove(entry)
            if entry < FIRST:
                self._markers[flags_of(entry)] -= 1
        for entry in new:
            self._unpurged.add(entry)
            if entry < FIRST:
                self._markers[flags_of(entry)] += 1

    def remove_runs(self, deleted: set[Key], entries_of: Callable[[Key], list[bytes]]) -> None:
        """Remove the `deleted_runs` of some rows, which leaves the other keys in `deleted`."""
        entries = self._sorted
        for first, last in deleted_runs(deleted, entries_of, self._entries_from):
            del entries[entries.bisect_left(first) : entries.bisect_right(last)]

    def _entries_from(self, entry: bytes, backwards: bool) -> Iterable[bytes]:
        bounds = (None, entry) if backwards else (entry, None)
        return self._sorted.irange(*bounds, (True, False), backwards)  # type: ignore[no-any-return]

    def flags(self) -> int:
        if not self._markers:
            return 0
        return reduce(or_, [flags for flags, rows in self._markers.items() if rows], 0)

    def entries(
        self, wanted: IndexRange, limit: int | None = None, backwards: bool = False
    ) -> list[bytes]:
        in_bounds = self._sorted.irange(wanted.low, wanted.high, (True, False), backwards)
        return list(islice(wanted.passing(in_bounds), limit))

    def count(self, wanted: IndexRange) -> int:
        if wanted.tests:
            within = self._sorted.irange(wanted.low, wanted.high, (True, False))
            return sum(1 for _ in wanted.passing(within))
        find = self._sorted.bisect_left
        return max(0, int(find(wanted.high) - find(wanted.low)))


class ChangedEntries(SortedEntries):
    """The entries of changed rows, `by_key`. Those of `stale` keys are computed on demand."""

    def __init__(self, keys: Iterable[Key]) -> None:
        super().__init__()
        self.by_key: dict[Key, list[bytes]] = {}
        self.stale = dict.fromkeys(keys)

    def update(self, entries_of: Callable[[Key], list[bytes] | None]) -> None:
        """Index the stale keys. `entries_of` returns None for a row that is no longer changed."""
        found = gather([partial(entries_of, key) for key in self.stale])
        for key, entries in zip(self.stale, found, strict=True):
            self.replace(self.by_key.pop(key, []), entries or [])
            if entries is not None:
                self.by_key[key] = entries
        self.stale.clear()

    def skip_deleted(self, deleted: Set[Key]) -> None:
        """Do the work of `update` for many deleted rows at once, unless they have entries here."""
        known = self.by_key
        self.stale = dict.fromkeys(key for key in self.stale if key not in deleted or key in known)
        no_entries: list[bytes] = []
        self.by_key = dict.fromkeys(deleted, no_entries) | known

    def over[Item](
        self, read: Callable[[Listing[Item]], list[Item]], question: Listing[Item], own: list[Item]
    ) -> list[Item]:
        """Return a listing with the `own` items of these rows in place of those from `read`."""
        entry_of, backwards, rest = question.entry_of, question.backwards, question
        if len(own) == question.limit:
            rest = replace(rest, range=rest.range.through(entry_of(own[-1]), backwards))
        others: list[Item] = []
        while True:
            page = read(rest)
            others += [item for item in page if key_of(entry_of(item)) not in self.by_key]
            if len(page) != rest.limit or len(others) >= (question.limit or 0):
                return question.merged([own, others])
            following = rest.range.after(entry_of(page[-1]), backwards)
            rest = replace(rest, range=following, limit=4 * len(page))
