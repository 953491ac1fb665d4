"""Subforms: the record types whose fields are the controls for a value that needs several.

Map<String, Int>       →   { _entries: List<{ key: String, value: Int }> }
List<List<Int>>        →   { _entries: List<{ value: List<Int> }> }
Dog | Other { name }   →   { _variant: (Dog | Other)?, Other: { name }? }
"""

from collections.abc import Iterable
from contextlib import suppress

from ..model.stored_types import (
    MAX_SUBFORM_DEPTH,
    NO_OPTIONS,
    StoredRecord,
    StoredSum,
    StoredTypes,
    WireOptions,
)
from ..values import Value, Variant, text
from .declared_types import (
    ListType,
    MapType,
    OptionalType,
    RecordType,
    StringType,
    Type,
    is_binary,
)
from .mismatch import TypeMismatch
from .sum_types import SumType

ENTRIES, VARIANT = "_entries", "_variant"


def subform_of(record: RecordType, field: str) -> RecordType | None:
    """Return the subform of a field that is no scalar, file or record, unless it is too deep."""
    if field not in record.subforms:
        kind = record.fields[field]
        is_shallow = _fits(kind, MAX_SUBFORM_DEPTH)
        record.subforms[field] = _subform_type(kind.base, record.types) if is_shallow else None
    return record.subforms[field]


def _fits(kind: Type, levels: int) -> bool:
    """Return whether a type ends within some levels. One that contains itself never does."""
    if kind.plain or is_binary(kind):
        return True
    return levels > 0 and all(_fits(member, levels - 1) for member in _members(kind.base))


def _members(base: Type) -> Iterable[Type]:
    if isinstance(base, ListType | MapType):
        return [base.item]
    records = base.payloads.values() if isinstance(base, SumType) else [base]
    return [*x.fields.values() for x in records if isinstance(x, RecordType)]


def _subform_type(base: Type, types: StoredTypes) -> RecordType:
    if isinstance(base, SumType):
        payloads = {name: OptionalType(x) for name, x in base.payloads.items() if x.fields}
        return _record(types, {VARIANT: OptionalType(_names_of(base)), **payloads})
    assert isinstance(base, ListType | MapType)
    key = {"key": _key_type(base)} if isinstance(base, MapType) else {}
    entry = _record(types, key | {"value": base.item})
    return _record(types, {ENTRIES: ListType("List", entry)})


def _record(types: StoredTypes, fields: dict[str, Type]) -> RecordType:
    # Without its key, nobody could tell which secret a row of a Map has.
    record = RecordType("Entry", options=WireOptions(not_secret=("key",)))
    record.fields, record.types = fields, types
    return record


def _names_of(base: SumType) -> SumType:
    """Return an enum with the names of all variants."""
    variants = tuple(StoredRecord(name, name) for name in base.payloads)
    payloads = {name: RecordType(name) for name in base.payloads}
    return SumType(base.name, StoredSum(base.name, variants), payloads, NO_OPTIONS)


def _key_type(base: MapType) -> Type:
    return base.key or StringType("String")


def marker_of(subform: RecordType) -> str:
    """Return the field that a page always sends for the controls of a subform."""
    return ENTRIES if ENTRIES in subform.fields else VARIANT


def subform_value(kind: Type, value: Value) -> Value:
    """Return a value as the record of its subform. An absent one is returned unchanged."""
    base = kind.base
    if isinstance(base, MapType) and type(value) is dict:
        entries = ({"key": _typed_key(base, key), "value": item} for key, item in value.items())
        return {ENTRIES: list(entries)}
    if type(value) is list:
        return {ENTRIES: [{"value": item} for item in value]}
    if type(value) is Variant:
        return {VARIANT: Variant(value.type_name, value.name), value.name: value.payload}
    return {VARIANT: value} if type(value) is str else value


def _typed_key(base: MapType, key: str) -> Value:
    with suppress(TypeMismatch):  # the form's type may be stricter than that of the row
        return _key_type(base).read(key)
    return key


def from_entries(kind: Type, entries: list[dict[str, Value]]) -> Value:
    """Return a Map or a List. Of several entries with one key, a Map has the last."""
    if isinstance(kind.base, MapType):
        return {text(entry["key"]): entry.get("value") for entry in entries}
    return [entry.get("value") for entry in entries]


def from_payload(choice: Variant, payload: dict[str, Value]) -> Variant:
    """Return the chosen variant with its fields."""
    items = () if "0" in payload else None
    return Variant(choice.type_name, choice.name, items).with_payload(payload)
