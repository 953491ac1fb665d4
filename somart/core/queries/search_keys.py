"""Finds the keys of a search's matches, and orders them without rows (design/text-search.md).

Every read may raise `IndexUnusable`, and can be repeated after `NotFetched`.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from ..model.query_plan import Route
from ..storage.fetching import gather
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
        self._keys: frozenset[str] = frozenset()

    def read(self, table: TableHandle, ranges: Sequence[IndexRange]) -> frozenset[str]:
        """Return the keys that any of the ranges selects."""
        transaction = CURRENT.get()
        source = transaction.base, ranges  # a rehearsal's reader records no reads
        if source != self._source:
            reads = [partial(transaction.search_index, table, x.reading("key_set")) for x in ranges]
            pages = gather(reads)
            if any(page.flags & x.forbidden for page, x in zip(pages, ranges, strict=True)):
                raise IndexUnusable
            self._keys = frozenset().union(*(page.key_set for page in pages))
            self._source = source
        return self._keys


class KeyOrder:
    """Orders keys by the first `width` columns of the order of a route with some `ranges`."""

    def __init__(
        self, table: TableHandle, route: Route, ranges: Sequence[IndexRange], width: int
    ) -> None:
        self._table = table
        self._route = route
        self._ranges = ranges
        self._width = width
        self._room = min((wanted.index.room for wanted in ranges), default=0)

    def first_groups(self, keys: frozenset[str], limit: int) -> tuple[list[set[str]], bool]:
        """Return the groups of tied keys that end within `limit` keys, and whether more follow."""
        backwards, read = self._route.backwards, partial(CURRENT.get().search_index, self._table)
        narrowed = [wanted._replace(among=keys, intersection=None) for wanted in self._ranges]
        # One more entry shows whether the last group is complete.
        pages = gather([partial(read, x.reading("keys", limit + 1, backwards)) for x in narrowed])
        groups: dict[bytes, set[str]] = {}
        incomplete = set()
        for wanted, (matches, flags) in zip(narrowed, pages, strict=True):
            if flags:
                raise IndexUnusable
            for entry, _ in matches:
                groups.setdefault(self._rank(wanted.index, entry), set()).add(key_of(entry))
            if len(matches) > limit:
                incomplete.add(self._rank(wanted.index, matches[-1][0]))
        ranks = sorted(groups, reverse=backwards)
        end = min(map(ranks.index, incomplete), default=len(ranks))
        return [groups[rank] for rank in ranks[:end]], bool(incomplete)

    def _rank(self, index: Index, entry: bytes) -> bytes:
        """Return the part of an entry that orders it. Values that are truncated alike tie."""
        rank = b""
        for part in index.parts(entry)[-len(self._route.order or ()) :][: self._width]:
            rank += part[: self._room]
            if len(part) > self._room:
                break
        return rank
