"""Translates between stored rows and what a program with `[was]` or defaults sees (decision 066).

Rows keep their stored names, so indexes, backups and older nodes are unaffected by a rename.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, cast

from ..model.normalizer import Convert, Normalizer, unchanged
from ..model.query import EQUAL, Columns, QueryCondition, is_state
from ..model.query import STATE_OF as _STATE_OF
from ..model.stored_types import RECORD_MARK, StoredRecord, StoredTypes, TypeName, parse_type
from ..storage.interface import ALL, KeyRange, Query, QueryResult, Reader, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..storage.value_codec import decode
from ..values import Value, Variant, equal
from .transaction import CURRENT, Transaction


class Translator:
    """Converts values of any declared type in one direction: from storage if `reads`, else to it.

    A value that does not have its declared type passes unchanged.
    """

    def __init__(self, types: StoredTypes, reads: bool) -> None:
        self._types = types
        self._reads = reads
        self._normalizer = Normalizer(types)
        self._known: dict[TypeName, Convert] = {}

    def of(self, declared: TypeName) -> Convert:
        """Return the conversion for a type."""
        rename = self._renaming(declared)
        normalize = self._normalizer.of(declared) if self._reads else unchanged
        if rename is unchanged or normalize is unchanged:
            return normalize if rename is unchanged else rename
        return lambda value: normalize(rename(value))

    def _renaming(self, declared: TypeName) -> Convert:
        if declared not in self._known:
            # A recursive type refers to its conversion before that exists.
            self._known[declared] = lambda value: self._known[declared](value)
            self._known[declared] = self._build(declared)
        return self._known[declared]

    def _build(self, declared: TypeName) -> Convert:
        if not self._types.is_translated(declared, self._reads):
            return unchanged
        if declared.name in self._types.records:
            return self._record(self._types.records[declared.name])
        if declared.name in self._types.sums:
            return self._sum(declared.name)
        convert = self._renaming(declared.item)

        def collection(value: Value) -> Value:
            if type(value) is dict:
                return {key: convert(item) for key, item in value.items()}
            return list(map(convert, value)) if type(value) is list else value

        return collection

    def _direction(self, name: str, stored: str) -> tuple[str, str]:
        return (stored, name) if self._reads else (name, stored)

    def _record(self, record: StoredRecord) -> Convert:
        fields: dict[str, tuple[str, Convert]] = {}
        for one in record.fields:
            source, target = self._direction(one.name, one.stored)
            fields[source] = target, self._renaming(parse_type(one.type))
        before, after = self._direction(record.name, record.stored)
        fields[RECORD_MARK] = RECORD_MARK, lambda mark: after if mark == before else mark
        defaults = [
            (one.name, decode(*one.default), parse_type(one.type).optional)
            for one in record.fields
            if one.default is not None and self._reads
        ]

        def convert(value: Value) -> Value:
            if type(value) is not dict:
                return value
            found = {}
            for key, item in value.items():
                if (known := fields.get(key)) is not None:
                    found[known[0]] = known[1](item)
                else:
                    found.setdefault(key, item)
            for name, default, optional in defaults:
                if found.get(name) is None and not (optional and name in found):
                    found[name] = default
            return found

        return convert

    def _sum(self, name: str) -> Convert:
        declared = self._types.sums[name]
        before, after = self._direction(name, declared.stored)
        variants: dict[str, tuple[str, dict[str, Convert]]] = {}
        for one in declared.variants:
            source, target = self._direction(one.name, one.stored)
            variants[source] = target, {
                f.name: self._renaming(parse_type(f.type)) for f in one.fields
            }

        def convert(value: Value) -> Value:
            if type(value) is not Variant or value.type_name != before:
                return value
            target, parts = variants.get(value.name) or (value.name, {})
            items, fields = value.items, value.fields
            if items is not None:
                items = tuple(parts.get(str(at), unchanged)(x) for at, x in enumerate(items))
            if fields is not None:
                fields = {key: parts.get(key, unchanged)(x) for key, x in fields.items()}
            return Variant(after, target, items, fields)

        return convert


class RowTranslation:
    """The translation of one slot's rows and queries. `states` has the stored state names."""

    def __init__(self, types: StoredTypes, row: TypeName, states: Mapping[str, str]) -> None:
        self.read = Translator(types, reads=True).of(row)
        self.store = Translator(types, reads=False).of(row)
        self._states = states
        self._hidden_states = set(states.values()) - set(states)
        record = types.records.get(row.name)
        self._fields = {} if record is None else {one.name: one for one in record.fields}
        self._opaque = {
            name
            for name, one in self._fields.items()
            # A variant may be stored as a String. An Int has the index key of its Decimal.
            if types.is_translated(one.declared)
            or any(types.is_enum(part.name) for part in types.reachable(one.declared))
        }
        self.widened = {
            name for name, one in self._fields.items() if types.has_older_forms(one.declared)
        }
        """The fields whose stored values may have another type than the program sees."""
        self._is_sum = row.name in types.sums

    def view(self) -> Transaction:
        """Return the current transaction, with the slot's rows as the program sees them."""
        return cast("Transaction", TranslatedRows(CURRENT.get(), self))

    def reader(self, reader: Reader) -> Reader:
        """Return a reader of the slot's rows as the program sees them."""
        return cast("Reader", TranslatedRows(reader, self))

    def columns(self, columns: Columns) -> Columns:
        """Return the stored columns of an index."""
        return tuple(map(self.column, columns))

    def column(self, name: str) -> str:
        """Return the stored name of a column."""
        prefix = _STATE_OF if name.startswith(_STATE_OF) else ""
        found = self._fields.get(name.removeprefix(prefix))
        return name if found is None or is_state(name) != bool(prefix) else prefix + found.stored

    def is_indexed(self, column: str) -> bool:
        """Return whether an index holds a column's values as the program sees them, in all rows."""
        found = self._fields.get(column.removeprefix(_STATE_OF))
        if found is None:
            return column != RECORD_MARK and not self._is_sum
        return found.default is None and found.name not in self._opaque

    def query(self, query: Query) -> Query | None:
        """Return a query of the stored rows, or None if an index could miss some of them."""
        conditions = [self._condition(*condition) for condition in query.conditions]
        known = [one for one in conditions if one is not None]
        if len(known) < len(conditions) or (query.order and not self.is_indexed(query.order)):
            return None
        accept = query.accept
        return query._replace(
            conditions=known,
            order=self.column(query.order),
            accept=accept and (lambda key, entry: accept(key, self.entry(entry))),
        )

    def _condition(self, column: str, op: str, value: Value) -> QueryCondition | None:
        if is_state(column) and self._states:
            if op != EQUAL or type(value) is not str or value in self._hidden_states:
                return None
            value = self._states.get(value, value)
        if not self.is_indexed(column):
            # Only rows that store the field can have another value than its default.
            found = None if column in self._opaque else self._fields.get(column)
            if not (found and found.default and op == EQUAL) or value is None:
                return None
            if equal(value, decode(*found.default)):
                return None
        return QueryCondition(self.column(column), op, value)

    def entry(self, entry: TableEntry) -> TableEntry:
        """Return a stored entry as the program sees it."""
        value = self.read(entry.value)
        if value is entry.value:
            return entry
        return TableEntry(value, entry.written, entry.expires, entry.revision)


class TranslatedRows:
    """A reader or transaction through which the tables of one slot appear translated."""

    def __init__(self, source: Any, translation: RowTranslation) -> None:
        self._source = source
        self._translation = translation

    def __getattr__(self, name: str) -> Any:
        return getattr(self._source, name)

    def get(self, table: TableHandle, key: Key) -> TableEntry | None:
        entry = self._source.get(table, key)
        return None if entry is None else self._translation.entry(entry)

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        return self._rows(table, self._source.scan(table, wanted))

    def stream(self, table: TableHandle) -> Iterable[Item]:
        rows = self._source.stream(table)
        if isinstance(rows, list):
            return self._rows(table, rows)
        return (self._rows(table, [row])[0] for row in rows)

    def query(self, table: TableHandle, query: Query) -> QueryResult | None:
        stored = self._translation.query(query)
        found = None if stored is None else self._source.query(table, stored)
        return None if found is None else QueryResult(self._rows(table, found.rows), found.sorts)

    def tally(self, table: TableHandle, column: str) -> Any:
        if not self._translation.is_indexed(column) or column in self._translation.widened:
            return None
        return self._source.tally(table, self._translation.column(column))

    def write(self, table: TableHandle, key: Key, entry: TableEntry | None) -> None:
        if entry is not None and (value := self._translation.store(entry.value)) is not entry.value:
            entry = TableEntry(value, entry.written, entry.expires)
        self._source.write(table, key, entry)

    def _rows(self, table: TableHandle, rows: list[Item]) -> list[Item]:
        found = [(key, self._translation.entry(entry)) for key, entry in rows]
        # An `each` finds the keys of its rows by the identity of their values (`slot_rows.py`).
        record = getattr(getattr(self._source, "base", None), "record_rows", None)
        return found if record is None else cast("list[Item]", record(table, found))
