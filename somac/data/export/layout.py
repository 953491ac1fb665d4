"""The columns of one exported table, and their cells.

For `orders: Map<Int, Order>`, an importable table has `key, id, total, json`, and a plain one has
`id, total`. Stored rows need not fit their type, so all are observed before the first is written.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import chain, repeat
from typing import Any

from somart.core.base import limits
from somart.core.model.stored_types import ANY, RECORD_MARK, StoredRecord, TypeName
from somart.core.storage.default_codec import decode_default
from somart.core.validation.codecs import Codecs
from somart.core.values import Value, text

from ..table_cells import EXACT
from .backup_rows import Batch
from .columns import Column
from .declarations import DeclaredTable
from .exact_values import exact_cells, exact_json, survives_any_layout

_MOST_FIELDS = 1_980
"""SQLite allows 2,000 columns, some of which the key needs."""


class Layout:
    """Observes the rows of a table, and then splits them into columns.

    `to_cell` writes a cell of an importable export, and is None for a plain one. `fields` is None
    if the whole value is one column.
    """

    def __init__(
        self, declared: DeclaredTable, codecs: Codecs, to_cell: Callable[[Value], Any] | None
    ) -> None:
        self.declared, self._codecs, self._to_cell = declared, codecs, to_cell
        self._row = declared.row or ANY
        record = codecs.types.records.get(self._row.name)
        kinds = {field.name: field.declared for field in record.fields} if record else {}
        self.keys = {name: self._column(kind) for name, kind in declared.columns.items()}
        self.fields: dict[str, Column] | None = None
        if (record or to_cell) and len(kinds) <= _MOST_FIELDS:
            self.fields = {name: self._column(kind) for name, kind in kinds.items()}
        if record and self.fields and not to_cell:
            self._set_defaults(record, self.fields)
        self._most_fields = min(len(kinds) + limits.EXPORT_FIELDS, _MOST_FIELDS)
        self.value, self._exact = self._column(self._row), self._column(None)
        self._key_fields = {} if to_cell else _key_fields(declared, kinds)
        """The field for each column of the key, while they have been equal in all rows."""
        self.primary_key: list[Column] = []
        self.rows = self._values = 0
        self._has_value = self._has_exact = False
        self._is_inexact_json = self._is_inexact_cell = False

    def _column(self, declared: TypeName | None) -> Column:
        return Column(self._codecs.types, declared, self._to_cell is None)

    def _set_defaults(self, record: StoredRecord, columns: dict[str, Column]) -> None:
        for field in record.fields:
            if field.default:
                column = columns[field.name]
                column.default = self._codecs.to_wire(decode_default(*field.default))
                column.observe([column.default])

    def observe(self, batch: Batch) -> None:
        """Take some of the table's rows into account."""
        keys = _split_keys(batch, self.keys)
        for name, cells in keys.items():
            if name not in self.keys:
                self.keys[name] = self._column(None)
            self.keys[name].observe(cells)
        self.rows += batch.size
        self._values += len(batch.values)
        if not batch.values:
            self._key_fields = {}
            return
        self.value.observe(batch.values)
        self._observe_fields(batch.values, keys)
        if self._to_cell and not survives_any_layout(self._codecs, self._row, batch):
            self._observe_exactness(batch, self._to_cell)

    def _observe_fields(self, values: list[Value], keys: dict[str, list[Value]]) -> None:
        if self.fields is None or self.value.has_null or self.value.classes != {dict}:
            self.fields = None
            return
        for name in dict.fromkeys(chain.from_iterable(values)):
            if name not in self.fields and name != RECORD_MARK:
                self.fields[name] = self._column(None)
        if len(self.fields) > self._most_fields:
            self.fields = None
            return
        for name, column in self.fields.items():
            column.observe(_field(values, name))
        if not all(_are_same(_field(values, x), keys[key]) for key, x in self._key_fields.items()):
            self._key_fields = {}

    def _observe_exactness(self, batch: Batch, to_cell: Callable[[Value], Any]) -> None:
        # A later row can still make the value one column, so both layouts are followed.
        if self.fields is not None and not self._is_inexact_json:
            self._is_inexact_json = any(exact_json(self._codecs, self._row, batch))
        if not self._is_inexact_cell:
            self._is_inexact_cell = any(exact_cells(self._codecs, self._row, batch, to_cell))

    def finish(self) -> list[tuple[str, Column]]:
        """Return the columns with the names that they want, once all rows have been observed."""
        has_values = self.declared.row is not None and bool(self._values or not self.rows)
        self.fields = (self.fields or None) if has_values else None
        for column in (self.value, *(self.fields or {}).values()):
            column.has_null |= self._values < self.rows
        self.primary_key = [self.keys[name] for name in self.declared.key]
        if any(column.has_null for column in self.primary_key):
            self.primary_key = []
        elif self.fields and self._key_fields.keys() == self.keys.keys():
            self.primary_key = [self.fields[name] for name in self._key_fields.values()]
            self.keys = {}
        self._has_value = has_values and bool(self._to_cell or not self.fields)
        self._has_exact = self._is_inexact_json if self.fields else self._is_inexact_cell
        self._exact.classes = {str}
        taken = {*self.keys, *(("json", EXACT) if self._to_cell else ())}
        fields = (self.fields or {}).items()
        named = [(f"field_{name}" if name.lower() in taken else name, x) for name, x in fields]
        columns = [*self.keys.items(), *named]
        if self._has_value:
            columns.append(("json" if self.fields else "value", self.value))
        if self._has_exact:
            columns.append((EXACT, self._exact))
        return columns

    def cells(self, batch: Batch) -> list[list[Value]]:
        """Return the values of each column that `finish` has returned."""
        keys, nulls = _split_keys(batch, self.keys), [None] * batch.size
        cells = [keys[name] for name in self.keys]
        cells += [_field(batch.values, name) or nulls for name in self.fields or ()]
        if self._has_value:
            cells.append(batch.values or nulls)
        if self._has_exact and self._to_cell:
            if self.fields:
                cells.append(exact_json(self._codecs, self._row, batch) or nulls)
            else:
                cells.append(exact_cells(self._codecs, self._row, batch, self._to_cell) or nulls)
        return cells


def _key_fields(table: DeclaredTable, fields: dict[str, TypeName]) -> dict[str, str]:
    """Return the field for each column of the key, if all exist and have the right types."""
    wanted = [table.columns[key].name for key in table.key]
    if [fields[name].name if name in fields else "" for name in table.key_fields] != wanted:
        return {}
    return dict(zip(table.key, table.key_fields, strict=True))


def _field(records: list[Value], name: str) -> list[Value]:
    return list(map(dict.get, records, repeat(name)))


def _are_same(values: Sequence[Value], keys: Sequence[Value]) -> bool:
    """Return whether a field equals the key, which shows a variant as its name."""
    return values == keys or (None not in values and [*map(text, values)] == [*map(text, keys)])


def _split_keys(batch: Batch, known: Iterable[str]) -> dict[str, list[Value]]:
    """Return the columns besides the value, with one for each component of a tuple key."""
    columns, keys = batch.columns, batch.columns.get("key", [])
    if tuples := [key for key in keys if type(key) is list]:
        columns = {
            f"key_{at + 1}": [x[at] if type(x) is list and at < len(x) else None for x in keys]
            for at in range(max(map(len, tuples)))
        }
        if len(tuples) < len(keys):
            columns["key"] = [None if type(key) is list else key for key in keys]
    return {name: [None] * batch.size for name in known if name not in columns} | columns
