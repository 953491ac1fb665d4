"""Keeps the fields of a newer version when an older one replaces a record."""

from functools import cached_property, partial

from ..errors import SomaError
from ..model.stored_types import NEWEST_FIELDS, StoredRecord, TypeName, parse_type
from ..storage.fetching import gather
from ..storage.interface import Reader, TableHandle
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT, Transaction
from ..values import Value, Variant, debug
from .model import SLOT, Schema, SchemaRecord
lazy from ..executor.app import App


class UnknownFields:
    """The fields that other versions have added to the records of a program."""

    def __init__(self, app: App, schema: Schema) -> None:
        self._table = app.added_fields
        self._schema = schema
        self._types = schema.types
        self._known = schema.stored_fields()

    @cached_property
    def _rows(self) -> dict[str, TypeName]:
        """The type of the rows of each stored slot that has records."""
        types, tables = self._types, self._schema.tables.items()
        rows = {name: parse_type(t.type).row for name, t in tables if t.kind == SLOT and t.kept}
        return {
            name: row
            for name, row in rows.items()
            if any(one.name in types.records for one in types.reachable(row))
        }

    def record(
        self, transaction: Transaction, before: SchemaRecord, has_run: bool, completed: Schema
    ) -> None:
        """Tell the other versions, if they check their records, of this one's fields.

        Those that the last `completed` version lacks belong to a withdrawn one, and are kept too.
        """
        table, previous = self._table, next(iter(before.schemas), None)
        if table is None or not (previous and previous.was_enforced and previous.types.records):
            return
        for name in sorted(self._known - previous.stored_fields()):
            transaction.write(table, name, TableEntry(True))
        if not has_run or transaction.get(table, NEWEST_FIELDS) is None:
            others = {*schema.stored_fields() for schema in before.schemas}
            if not has_run:
                entry = transaction.get(table, NEWEST_FIELDS)
                others &= {*(entry.value if entry else ())} - completed.stored_fields()
            transaction.write(table, NEWEST_FIELDS, TableEntry(sorted(self._known | others)))

    def may_exist(self, reader: Reader) -> bool:
        """Return whether a newer or withdrawn version has fields that this one lacks."""
        entry = None if self._table is None else reader.get(self._table, NEWEST_FIELDS)
        return entry is not None and not self._known.issuperset(entry.value)

    def keep(self, transaction: Transaction, table: TableHandle) -> None:
        """Add the unknown fields of the stored rows to the writes that replace them."""
        if table.name not in self._rows or not self.may_exist(transaction.base):
            return
        rows = [(key, entry) for key, entry in transaction.writes[table].data.items() if entry]
        stored = gather(partial(transaction.base.get, table, key) for key, _ in rows)
        for (key, entry), old in zip(rows, stored, strict=True):
            try:
                replaced = old and old.value
            except SomaError:  # the write repairs a row that this version cannot read
                continue
            value = self._merged(self._rows[table.name], replaced, entry.value)
            transaction.write(table, key, TableEntry(value, entry.written, entry.expires))

    def _merged(self, kind: TypeName, old: Value, new: Value) -> Value:
        if type(old) is not type(new):
            return new
        if type(new) is dict and kind.name in self._types.records:
            return self._record(self._types.records[kind.name], old, new)
        if type(new) is dict and kind.name == "Map":
            return {key: self._merged(kind.item, old.get(key), one) for key, one in new.items()}
        if type(new) is list and kind.name == "List":
            return self._list(kind.item, old, new)
        if type(new) is Variant:
            for part in self._types.parts(kind.name):
                if part.fields and part.stored == old.name == new.name:
                    return new.with_payload(self._record(part, old.payload, new.payload))
        return new

    def _record(self, record: StoredRecord, old: Value, new: Value) -> Value:
        assert self._table is not None
        found, fields = dict(new), {one.stored: one.declared for one in record.fields}
        for name, value in old.items():
            if name in fields and name in new:
                found[name] = self._merged(fields[name], value, new[name])
            elif name not in fields and CURRENT.get().get(self._table, f"{record.stored}.{name}"):
                found.setdefault(name, value)
        return found

    def _list(self, kind: TypeName, old: list[Value], new: list[Value]) -> list[Value]:
        """An item continues the old one with the same known fields."""
        alike: dict[str, list[Value]] = {}
        for item in reversed(old):
            alike.setdefault(debug(self._known_part(kind, item)), []).append(item)
        matches = (alike.get(debug(self._known_part(kind, item))) for item in new)
        pairs = zip(matches, new, strict=True)
        return [self._merged(kind, found.pop(), item) if found else item for found, item in pairs]

    def _known_part(self, kind: TypeName, value: Value) -> Value:
        if type(value) is list:
            return [self._known_part(kind.item, item) for item in value]
        if type(value) is not dict:
            return value
        if (record := self._types.records.get(kind.name)) is None:
            return {key: self._known_part(kind.item, value[key]) for key in sorted(value)}
        return [self._known_part(one.declared, value.get(one.stored)) for one in record.fields]
