"""Translates between stored rows and what a program with `[was]` or defaults sees.

Rows keep their stored names, so indexes, backups and older nodes are unaffected by a rename.
See design/schemas.md.
"""

from collections.abc import Iterable
from typing import Any, cast

from ..model.index_spec import EXPRESSION, FIELD, ITEMS, OPTIONAL_FIELD, Column, Step
from ..model.normalizer import Convert, Normalizer, unchanged
from ..model.row_expression import step_of, tree_of, with_paths
from ..model.stored_types import ANY, RECORD_MARK, StoredRecord, StoredTypes, TypeName, parse_type
from ..storage.interface import ALL, KeyRange, Reader, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..storage.value_codec import decode, encode
from ..values import Value, Variant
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

        changing = frozenset(key for key, how in fields.items() if how != (key, unchanged))

        def renamed(value: dict[str, Value]) -> dict[str, Value]:
            result = {}
            for key, item in value.items():
                if (known := fields.get(key)) is not None:
                    result[known[0]] = known[1](item)
                else:
                    result.setdefault(key, item)
            return result

        def convert(value: Value) -> Value:
            if type(value) is not dict:
                return value
            if not changing.isdisjoint(value):
                value = renamed(value)
            for name, default, optional in defaults:
                if value.get(name) is None and not (optional and name in value):
                    value = {**value, name: default}
            return value

        return convert

    def _sum(self, name: str) -> Convert:
        declared = self._types.sums[name]
        before, after = self._direction(name, declared.stored)
        variants: dict[str, tuple[str, dict[str, Convert]]] = {}
        for one in declared.variants:
            source, target = self._direction(one.name, one.stored)
            variants[source] = (
                target,
                {f.name: self._renaming(parse_type(f.type)) for f in one.fields},
            )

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
    """The translation of one slot's rows and indexes."""

    def __init__(self, types: StoredTypes, row: TypeName) -> None:
        self.read = Translator(types, reads=True).of(row)
        self.store = Translator(types, reads=False).of(row)
        self._types, self._row = types, row

    def view(self) -> Transaction:
        """Return the current transaction, with the slot's rows as the program sees them."""
        return cast("Transaction", TranslatedRows(CURRENT.get(), self))

    def reader(self, reader: Reader) -> Reader:
        """Return a reader of the slot's rows as the program sees them."""
        return cast("Reader", TranslatedRows(reader, self))

    def column(self, column: Column) -> Column:
        """Return the column that has the same values for the stored rows."""
        declared = self._row
        steps = [] if column.steps else self._renaming(declared)
        for step in column.steps:
            record = self._types.records.get(declared.name)
            if record is not None and step[0] in (FIELD, OPTIONAL_FIELD):
                stored, declared = self._field(record, *step)
            elif step[0] in (ITEMS, FIELD, OPTIONAL_FIELD):
                stored, declared = [step], declared.item
            elif step[0] == EXPRESSION:
                tree = with_paths(tree_of(step), lambda path: self.column(Column(path)).steps)
                stored, declared = [step_of(tree)], ANY
            else:
                stored, declared = [step], ANY
            steps += [*stored, *self._renaming(declared)]
        return column._replace(steps=tuple(steps))

    def _field(self, record: StoredRecord, access: str, name: str) -> tuple[list[Step], TypeName]:
        """Return the steps that read a field of a stored record, and the field's type."""
        field = next((one for one in record.fields if one.name == name), None)
        if field is None:
            marks = [("rename", record.stored, record.name)] if name == RECORD_MARK else []
            return [(access, name), *marks], ANY
        declared = parse_type(field.type)
        if field.default is None:
            return [(access, field.stored)], declared
        default = Translator(self._types, reads=False).of(declared)(decode(*field.default))
        return [(access, field.stored, *encode(default), int(not declared.optional))], declared

    def _renaming(self, declared: TypeName) -> list[Step]:
        """Return the step that gives stored variants their current names, if one is needed."""
        found = self._types.sums.get(declared.name)
        if found is None:
            return []
        names = {string: one.name for string, one in found.by_string.items()}
        names |= {one.stored: one.name for one in found.variants}
        pairs = [*pair for pair in sorted(names.items()) if pair[0] != pair[1]]
        return [("rename", *pairs)] if pairs else []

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
        return self.rows(table, self._source.scan(table, wanted))

    def stream(self, table: TableHandle) -> Iterable[Item]:
        rows = self._source.stream(table)
        if isinstance(rows, list):
            return self.rows(table, rows)
        return (self.rows(table, [row])[0] for row in rows)

    def write(self, table: TableHandle, key: Key, entry: TableEntry | None) -> None:
        if entry is not None and (value := self._translation.store(entry.value)) is not entry.value:
            entry = TableEntry(value, entry.written, entry.expires)
        self._source.write(table, key, entry)

    def rows(self, table: TableHandle, rows: list[Item]) -> list[Item]:
        """Return stored rows as the program sees them."""
        found = [(key, self._translation.entry(entry)) for key, entry in rows]
        # An `each` finds the keys of its rows by the identity of their values (`slot_rows.py`).
        record = getattr(getattr(self._source, "base", None), "record_rows", None)
        return found if record is None else cast("list[Item]", record(table, found))
