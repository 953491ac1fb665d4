"""Finds the keys of a search's matches, and orders them without rows (design/storage.md).

Every read may raise `IndexUnusable`, and can be repeated after `NotFetched`.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from ..base import limits
from ..model.query_plan import Route
from ..storage.fetching import gather
from ..storage.index_questions import EntriesAmong, EntriesMatching, IndexResult, KeySetOf
from ..storage.index_ranges import IndexRange, IndexUnusable
from ..storage.indexes import Index, key_of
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
        transaction = CURRENT.get()
        source = transaction.base, ranges  # a rehearsal's reader records no reads
        if source == self._source and (limit or not isinstance(self._keys, int)):
            return self._keys
        questions = [KeySetOf(wanted, limit) for wanted in ranges]
        results = gather(
            [partial(transaction.search_index, table, question) for question in questions]
        )
        if any(result.flags & x.forbidden for result, x in zip(results, ranges, strict=True)):
            raise IndexUnusable
        unlisted = sum(size for size, _ in results if isinstance(size, int))
        listed = [keys for keys, _ in results if not isinstance(keys, int)]
        self._keys = unlisted or frozenset().union(*listed)
        self._source = source
        return self._keys


class Candidates:
    """The keys of a search in one query. If they are many, they stay in the store until needed."""

    def __init__(
        self, search: SearchKeys, table: TableHandle, ranges: Sequence[IndexRange]
    ) -> None:
        self._read = partial(search.read, table, ranges)
        self._table = table
        self._ranges = ranges
        # Several ranges may overlap, and states belong to another table.
        is_plain = len(ranges) == 1 and ranges[0].machine is None
        self._limit = limits.SEARCH_RARE_ENTRIES if is_plain else None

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
        read = partial(CURRENT.get().search_index, self._table)
        if isinstance(self._read(self._limit), int):
            with suppress(IndexUnusable):  # the store cannot test rows that it has not indexed yet
                return read(EntriesMatching(wanted, limit, backwards, search=self._ranges[0]))
        return read(EntriesAmong(wanted, limit, backwards, keys=self.keys()))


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
