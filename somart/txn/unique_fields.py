"""The slot property `unique(email)` (decision 064).

A write that gives a row new values in these fields first looks for another row with them. That
read is validated at commit like any other, so of two concurrent writers one runs again and fails.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from ..errors import require_failed
from ..model.query import EQUAL, Columns, QueryCondition, field_columns
from ..storage.index_keys import OTHER, index_key
from ..storage.interface import Query, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..values import Value, Variant, equal
from ..values.json_codec import looks_like_json
from .transaction import Transaction

if TYPE_CHECKING:
    from .translation import RowTranslation


class UniqueFields:
    """Fields whose combination of values may occur in only one row of a slot."""

    def __init__(
        self, slot: str, fields: Columns, translation: RowTranslation | None = None
    ) -> None:
        self._slot = slot
        self._fields = fields
        self._translation = translation

    def translated(self, translation: RowTranslation) -> UniqueFields:
        """Return this constraint for rows that are stored otherwise than the program sees them."""
        return UniqueFields(self._slot, self._fields, translation)

    def check(self, transaction: Transaction, table: TableHandle, key: Key, row: Value) -> None:
        """Raise SomaError if writing `row` under `key` would add a duplicate."""
        values = self._values(row)
        if any(value is None for value in values):
            return
        old = None if table.log else transaction.get(table, key)
        if old is not None and equal(self._values(old.value), values):
            return  # also for duplicates that were stored before the property was declared
        for other, entry in self._candidates(transaction, table, values):
            if other != key and equal(self._values(entry.value), values):
                error = require_failed(
                    f"unique({', '.join(self._fields)}) of slot '{self._slot}' violated:"
                    f" another row has the same {' and '.join(self._fields)}"
                )
                error.status = 409
                raise error

    def _values(self, row: Value) -> list[Value]:
        if self._translation is not None:
            row = self._translation.read(row)
        if type(row) is str:
            row = looks_like_json(row)
        elif type(row) is Variant:
            row = row.fields
        return [row.get(field) if type(row) is dict else None for field in self._fields]

    def _candidates(
        self, transaction: Transaction, table: TableHandle, values: list[Value]
    ) -> Iterator[Item]:
        """Yield the rows that may have these values.

        Committed and pending rows are searched separately. A query of the transaction scans both
        while the table is too small for an index, which would make a bulk load quadratic.
        """
        by_field = dict(zip(self._fields, values, strict=True))
        conditions = [QueryCondition(c, EQUAL, by_field[c]) for c in field_columns(self._fields)]
        if self._translation is not None:
            stored = self._translation.query(Query(conditions))
            conditions = [] if stored is None else list(stored.conditions)
        pending = transaction.writes.get(table)
        own: dict[Key, TableEntry | None] = {} if pending is None else pending.data
        indexed = bool(conditions) and not table.log
        found = transaction.base.query(table, Query(conditions)) if indexed else None
        committed = transaction.base.stream(table) if found is None else found.rows
        yield from (item for item in committed if item[0] not in own)
        keys: Collection[Key] = own
        for column, _, value in conditions:
            if pending is not None and not (index := pending.column(column)).sorts & OTHER:
                keys = min(keys, index.by_index_key.get(index_key(value)[0], {}), key=len)
        yield from ((key, entry) for key in keys if (entry := own[key]) is not None)
