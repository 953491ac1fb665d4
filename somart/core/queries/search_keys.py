"""Finds the keys of a search's matches, and orders them without rows (design/storage.md).

Every read may raise `IndexUnusable`, and can be repeated after `NotFetched`.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from ..base import limits
from ..model.query_plan import Route
from ..storage.fetching import gather
from ..storage.index_questions import (
    EntriesAmong,
    EntriesMatching,
    EntriesOf,
    IndexResult,
    KeySetOf,
    Question,
)
from ..storage.index_ranges import IndexRange, IndexUnusable
from ..storage.indexes import Index, key_of, keys_of
from ..storage.interface import TableHandle
from ..txn.transaction import CURRENT


class SearchKeys:
    """The rows that have the words of one `text_search`. If it `is_exact`, they all match.

    A page and its total continue the same pipeline, and so share the keys. The compiler runs both
    before the program can write the slot.
    """

    def __init__(self, is_exact: bool) -> None:
        self.is_exact = is_exact
        self._source: object = None
        self._keys: frozenset[str] | int = 0

    def read(
        self, table: TableHandle, ranges: Sequence[IndexRange], limit: int | None
    ) -> frozenset[str] | int:
        """Return the keys that any of the ranges selects, or their number if over `limit`."""
        if self._has_read(ranges) and (limit or not isinstance(self._keys, int)):
            return self._keys
        results = _results_of(table, [KeySetOf(wanted, limit) for wanted in ranges])
        unlisted = sum(size for size in results if isinstance(size, int))
        listed = [keys for keys in results if not isinstance(keys, int)]
        self._remember(ranges, unlisted or frozenset().union(*listed))
        return self._keys

    def are_common(self, table: TableHandle, wanted: IndexRange, least: int) -> bool:
        """Return whether the keys are unread, and each word has at `least` so many entries."""
        if self._has_read([wanted]):
            return False
        pages = _results_of(table, [EntriesOf(word, least) for word in wanted.of_each_item()])
        if all(len(page) < least for page in pages):
            self._remember([wanted], _common_keys(pages))
        return all(len(page) == least for page in pages)

    def _has_read(self, ranges: Sequence[IndexRange]) -> bool:
        # A rehearsal's reader records no reads.
        return self._source == (CURRENT.get().base, [*ranges])

    def _remember(self, ranges: Sequence[IndexRange], keys: frozenset[str] | int) -> None:
        self._source = CURRENT.get().base, [*ranges]
        self._keys = keys


def _results_of[T](table: TableHandle, questions: Sequence[Question[T]]) -> list[T]:
    """Return the results of some questions about a search's index, from one round trip."""
    results = gather([partial(CURRENT.get().search_index, table, x) for x in questions])
    if any(x.flags & asked.range.forbidden for x, asked in zip(results, questions, strict=True)):
        raise IndexUnusable
    return [result.value for result in results]


def _common_keys(pages: Sequence[list[bytes]]) -> frozenset[str]:
    """Return the keys that have an entry on each page."""
    first, *others = map(keys_of, pages)
    return frozenset(first).intersection(*others)


class Candidates:
    """The keys of a search in one query. If they are many, they stay in the store until needed."""

    def __init__(
        self, search: SearchKeys, table: TableHandle, ranges: Sequence[IndexRange]
    ) -> None:
        self._search = search
        self._read = partial(search.read, table, ranges)
        self._table = table
        self._ranges = ranges
        # Several ranges may overlap, and states belong to another table.
        is_plain = len(ranges) == 1 and ranges[0].machine is None
        self._limit = limits.SEARCH_RARE_ENTRIES if is_plain else None
        self._has_plain_words = is_plain and ranges[0].index.has_items

    def are_costlier_than(self, tested: int) -> bool:
        """Return whether listing the keys takes longer than testing so many rows for the words."""
        if self._table.remote and CURRENT.get().is_fetched:  # its statement has found the keys
            return False
        if not self._has_plain_words or tested > limits.SEARCH_TESTED_ROWS:
            return False
        least = tested * limits.SEARCH_TEST_ENTRIES
        return self._search.are_common(self._table, self._ranges[0], least)

    def count(self) -> int:
        keys = self._read(self._limit)
        return keys if isinstance(keys, int) else len(keys)

    def keys(self) -> frozenset[str]:
        keys = self._read(None)
        assert not isinstance(keys, int)
        return keys

    def entries_in(
        self, wanted: IndexRange, limit: int, backwards: bool
    ) -> IndexResult[list[bytes]]:
        """Read a page of another index, restricted to these keys."""
        if (page := self._tested_page(wanted, limit, backwards)) is not None:
            return page
        read = partial(CURRENT.get().search_index, self._table)
        if isinstance(self._read(self._limit), int):
            with suppress(IndexUnusable):  # the store cannot test rows that it has not indexed yet
                return read(EntriesMatching(wanted, limit, backwards, search=self._ranges[0]))
        return read(EntriesAmong(wanted, limit, backwards, keys=self.keys()))

    def _tested_page(
        self, rest: IndexRange, limit: int, backwards: bool
    ) -> IndexResult[list[bytes]] | None:
        """Find a page by testing the rows in its order, or return None if matches are too rare."""
        read = partial(CURRENT.get().search_index, self._table)
        page: list[bytes] = []
        tested = 0
        expected = limit
        while self.are_costlier_than(expected):
            # For more keys at a time, a store would read all entries of the words.
            size = min(expected - tested, limits.SEARCH_RARE_ENTRIES - 1)
            entries, flags = read(EntriesOf(rest, size, backwards))
            keys = frozenset(keys_of(entries))
            tests = [EntriesAmong(word, keys=keys) for word in self._ranges[0].of_each_item()]
            matches = _common_keys(_results_of(self._table, tests)) if keys else keys
            page += [entry for entry in entries if key_of(entry) in matches]
            if len(page) >= limit or len(entries) < size:
                return IndexResult(page[:limit], flags)
            tested += size
            rest = rest.after(entries[-1], backwards)
            # The share of matches so far tells how many rows are needed. A page more is spare.
            expected = tested * limit // (len(page) + 1) + limit
        return None


class KeyOrder:
    """Orders keys by the first `width` columns of the order of a route with some `ranges`."""

    def __init__(self, route: Route, ranges: Sequence[IndexRange], width: int) -> None:
        self._route = route
        self._ranges = ranges
        self._width = width
        self._room = min((wanted.index.room for wanted in ranges), default=0)

    def first_groups(self, candidates: Candidates, limit: int) -> tuple[list[set[str]], bool]:
        """Return the groups of tied keys that end within `limit` keys, and whether more follow."""
        backwards = self._route.backwards
        read = candidates.entries_in
        narrowed = [wanted._replace(intersection=None) for wanted in self._ranges]
        # One more entry shows whether the last group is complete.
        pages = gather([partial(read, wanted, limit + 1, backwards) for wanted in narrowed])
        groups: dict[bytes, set[str]] = {}
        incomplete = set()
        for wanted, (entries, flags) in zip(narrowed, pages, strict=True):
            if flags:
                raise IndexUnusable
            for entry in entries:
                groups.setdefault(self._rank(wanted.index, entry), set()).add(key_of(entry))
            if len(entries) > limit:
                incomplete.add(self._rank(wanted.index, entries[-1]))
        ranks = sorted(groups, reverse=backwards)
        end = min(map(ranks.index, incomplete), default=len(ranks))
        return [groups[rank] for rank in ranks[:end]], bool(incomplete)

    def _rank(self, index: Index, entry: bytes) -> bytes:
        """Return the part of an entry that orders it. Values that are truncated alike tie."""
        rank = b""
        start = index.ordering - len(self._route.order or ())
        for part in index.parts(entry)[start : start + self._width]:
            rank += part[: self._room]
            if len(part) > self._room:
                break
        return rank
