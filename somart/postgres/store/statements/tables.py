"""What a statement has fetched of one table, in the forms that need no cursor or reader."""

from collections.abc import Sequence
from contextlib import suppress

from ....core.errors import SomaError
from ....core.storage.index_ranges import IndexRange, is_sortable
from ....core.storage.indexes import keys_of
from ....core.txn.prefetch.fetched_tables import Listing
from ....core.txn.prefetch.row_decoder import RowDecoder
from ....core.values import Value
from ..cached.folds import prefix_of
from ..layout.table import PostgresTable
from .facts import Facts, names_of
from .rows import UNREAD, entry_of


class FetchedRows:
    """The `FetchedTable` of a table that is no log."""

    def __init__(self, facts: Facts, table: PostgresTable) -> None:
        self._facts, self._table = facts, table
        self._rows, self._presence = facts.rows[table], facts.presence[table]

    def values(self, decoder: RowDecoder) -> dict[str, Value]:
        values: dict[str, Value] = {}
        present: dict[str, bytes] = {}
        for stored, row in self._rows.items():
            if stored and row != UNREAD:
                # SQL may compute a key that is not UTF-8. No row has it, or what it is decoded to.
                key = stored.decode("utf-8", "surrogateescape")
                if row:
                    present[key] = row
                else:
                    values[key] = None
        exact = decoder.exact(present.values()) if present else []
        if exact is not None and len(exact) == len(present):
            values.update(zip(present, exact, strict=True))
            return values
        self._facts.has_untyped_rows = True
        for key, row in present.items():
            with suppress(SomaError):  # the program gets the error if it reads this row
                if (value := decoder.read(entry_of(self._table, key, row).value)) is not None:
                    values[key] = value
        return values

    def has(self, key: str) -> bool | None:
        stored = key.encode("utf-8", "surrogatepass")
        row = self._presence[stored] if stored in self._presence else self._rows.get(stored)
        return None if row is None else row != b""

    def count(self, wanted: IndexRange) -> int | None:
        subject = self._table, wanted.index
        if self._facts.flags.get(subject) != 0:
            return None
        return self._facts.counts[subject].get((wanted.low, wanted.high, *names_of(wanted.tests)))

    def listing(self, ranges: Sequence[IndexRange], order: int | None) -> Listing | None:
        if not ranges or any(type(wanted) is not IndexRange or wanted.tests for wanted in ranges):
            return None
        first, index = ranges[0], ranges[0].index
        flags = self._facts.flags.get((self._table, index))
        if flags is None or any(x.forbidden & flags or x.index is not index for x in ranges):
            return None
        start = index.ordering - (order or 0)
        is_sorted = order is None or first.fixed >= start
        if not is_sorted or any(column.has_items for column in index.columns[first.fixed :]):
            return None
        if flags and not all(
            is_sortable(column, flags) for column in index.columns[start : index.ordering]
        ):
            return None
        return self._merged(ranges, order) or (None if ranges[1:] else self._page(first))

    def _page(self, wanted: IndexRange) -> Listing | None:
        pages = self._facts.pages[(self._table, wanted.index), False].get(wanted.low, ())
        _, limit, entries = max((x for x in pages if x[0] == wanted.high), default=(b"", 0, []))
        if not limit or max(map(len, entries), default=0) > wanted.index.room:  # or truncated
            return None
        return Listing(keys_of(entries), len(entries) < limit)

    def _merged(self, ranges: Sequence[IndexRange], order: int | None) -> Listing | None:
        index = ranges[0].index
        merges = self._facts.merges.get((self._table, index))
        if not merges or any(wanted.fixed != index.ordering - (order or 0) for wanted in ranges):
            return None
        ends = {(wanted.low, wanted.high, prefix_of(wanted)) for wanted in ranges}
        limit, suffixes = merges.get(frozenset(ends), (0, []))
        longest = max(map(len, suffixes), default=0) + max(len(prefix) for *_, prefix in ends)
        if not limit or longest > index.room:
            return None
        return Listing(keys_of(suffixes), len(suffixes) < limit)
