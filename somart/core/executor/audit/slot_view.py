"""A slot as operators see it: keys as strings, and rows as named fields without secrets."""

from collections.abc import Mapping
from typing import NamedTuple

from ...base.secret_text import MASK, is_secret_name
from ...errors import SomaError, invalid_value
from ...model.workflow_spec import is_generated
from ...storage.interface import TRANSIENT, Reader
from ...storage.rows import Key, TableEntry
from ...txn.cell import Cell
from ...txn.owner import SlotSpec
from ...txn.slots.int_slot import CANONICAL_INT
from ...txn.slots.slot import Slot
from ...values import Value, Variant, text
from ...values.json_codec import parse_if_json, to_json
from ...values.masking import mask

KEY, VALUE, ERROR = "_key", "_value", "_error"
"""The field names of a row's key, of a row that is no record, and of why a row is unreadable."""

Fields = dict[str, Value]


class Row(NamedTuple):
    """A row as handlers see it, or the `error` with which they fail to read it."""

    value: Value
    error: str = ""


class SlotView:
    """One slot of a running cell. Its `name` is `Cell.slot`."""

    def __init__(self, name: str, cell: Cell, decl: SlotSpec) -> None:
        bound = getattr(cell, decl.attribute)
        self.name = name
        self.cell = cell
        self.decl = decl
        self.slot: Slot = getattr(bound, "local", bound)
        types, row = cell.app.spec.types, decl.declared.row
        options = types.options(row.name)
        self.record = None if options.is_file else types.records.get(row.name)
        self._not_secret = options.not_secret
        self._has_fields = row.item.name == "Any" and not options.is_file

    def row(self, entry: TableEntry) -> Row:
        """Return the row of a stored entry, which a migration may be unable to convert."""
        try:
            return Row(self.slot.read(entry.value))
        except SomaError as error:
            return _unreadable(error)

    def get(self, reader: Reader, key: Key) -> Row | None:
        """Return the row under a stored key, or None."""
        try:
            entry = reader.get(self.slot.table, key)
        except SomaError as error:
            return _unreadable(error)
        return None if entry is None else self.row(entry)

    def masked(self, value: Value) -> Value:
        """Return a row's value without its secrets."""
        if self.slot.rules.encrypted:
            return MASK
        return mask(value, "" if self.record else self.decl.name, self._not_secret)

    def is_secret(self, field: str) -> bool:
        """Return whether the name of a field makes it a secret."""
        return is_secret_name(field) and field not in self._not_secret

    def has_fields(self, value: Value) -> bool:
        """Return whether a row is a record, or an untyped Map that is used as one."""
        return type(value) is dict and self._has_fields and not self.slot.rules.encrypted

    def fields(self, row: Row | None) -> Fields:
        """Return the fields of a row, including its secrets."""
        if row is None:
            return {}
        if row.error:
            return {ERROR: row.error}
        if not self.has_fields(row.value):
            return {VALUE: row.value}
        declared = self.record.fields if self.record else ()
        return {**dict.fromkeys(field.name for field in declared), **row.value}

    def shown(self, row: Row | None) -> Fields:
        """Return the fields of a row without its secrets."""
        if row is None:
            return {}
        if row.error:
            return {ERROR: self.masked(row.error)}
        return self.fields(Row(self.masked(row.value)))

    def key(self, stored: Key) -> Value:
        """Return a stored key as the program sees it, or as it is if it has another type."""
        try:
            return self.slot.visible_key(stored) if type(stored) is str else stored
        except SomaError:
            return stored

    def parse_key(self, shown: str) -> Value:
        """Return the key whose `display_text` is `shown`. Raises SomaError."""
        declared = self.decl.declared.key
        if self.decl.tuple_key:
            if type(key := parse_if_json(shown)) is not list:
                raise invalid_value(f"a key of '{self.name}' is {declared}, as a JSON array")
            return key
        is_int = declared.name in ("Int", "BigInt") and CANONICAL_INT.fullmatch(shown)
        return parse_if_json(shown) if is_int else shown


def _unreadable(error: SomaError) -> Row:
    if error.kind in TRANSIENT:
        raise error
    return Row(None, error.message)


def slot_views(cells: Mapping[str, Cell]) -> dict[str, SlotView]:
    """Return the slots that the program declares, by name."""
    views = (
        SlotView(".".join([*path.split(".")[:-1], cell.soma_name, decl.name]), cell, decl)
        for path, cell in cells.items()
        for decl in cell.soma_slots.values()
        if not is_generated(decl.name)
    )
    return {view.name: view for view in views}


def display_text(value: Value) -> str | None:
    """Return a key or a masked value as a string, or None for `()`."""
    if value is None:
        return None
    if type(value) is Variant and not value.payload:
        return value.name
    return to_json(value) if type(value) in (dict, list) else text(value)


def value_at(path: str, key: Value, fields: Fields) -> Value:
    """Return the part of a row that a path such as `address.zip`, `_key` or `_key[0]` names."""
    if path == KEY:
        return key
    if path in fields:
        return fields[path]
    if type(key) is list and path.startswith(f"{KEY}["):
        return {f"{KEY}[{at}]": part for at, part in enumerate(key)}.get(path)
    value: Value = fields
    for name in path.split("."):
        value = value.get(name) if type(value) is dict else None
    return value
