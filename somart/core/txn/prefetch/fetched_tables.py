"""What one statement has fetched for a run that writes nothing (design/postgres.md)."""

from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol

from ...storage.cursor import Row
from ...storage.index_ranges import IndexRange
from ...storage.interface import TableHandle
from ...values import Value
from ..transaction import Transaction
from .row_decoder import RowDecoder


class Listing(NamedTuple):
    """The first keys of some ranges, or all of them."""

    keys: list[str]
    is_complete: bool


class FetchedTable(Protocol):
    """The fetched part of a table. Each method gives None, or omits a key, if it does not know."""

    def values(self, decoder: RowDecoder) -> dict[str, Value]:
        """Return the values by stored key, with None for a missing row.

        A row is omitted if it is damaged, or if its value is `()`.
        """

    def has(self, key: str) -> bool | None:
        """Return whether a row exists."""

    def count(self, wanted: IndexRange) -> int | None:
        """Return the number of entries in a range."""

    def listing(self, ranges: Sequence[IndexRange], order: int | None) -> Listing | None:
        """Return the keys that a forward `Cursor` with this `order` would read."""


def fetched_table(transaction: Transaction, table: TableHandle) -> FetchedTable | None:
    """Return what a run's statement has fetched of a table, unless the rows need a conversion.

    Raises SomaError if another version's migration excludes this one.
    """
    reader: Any = transaction.base
    fetched: FetchedTable | None = reader.fetched_table(table) if transaction.is_fetched else None
    return fetched


class ListingCursor:
    """A `Cursor` over a `Listing`. A read beyond an incomplete one abandons the run."""

    def __init__(
        self, transaction: Transaction, table: TableHandle, listing: Listing, values: bool
    ) -> None:
        self._transaction, self._table, self._values = transaction, table, values
        self._keys, self._is_complete = listing

    @property
    def done(self) -> bool:
        return self._is_complete and not self._keys

    def read(self, most: int | None = None) -> list[Row]:
        reader: Any = self._transaction.base
        if not self._is_complete and (most is None or most > len(self._keys)):
            reader.abandon()
        keys = self._transaction.counted(self._table, self._keys[:most])
        del self._keys[:most]
        if not self._values:
            return [(key, None) for key in keys]
        return [(key, reader.get(self._table, key) or reader.abandon()) for key in keys]
