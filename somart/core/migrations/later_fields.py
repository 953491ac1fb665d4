"""The fields that a migration does not know (design/schemas.md).

Suppose that migration 1 converts `{name}` to `{first, last}`, and another branch or a later commit
adds `email`. Rows in the old form are then `{name, email}`. The conversion does not know `email`,
so that field bypasses it, in both directions. So does a field of a nested record, if the conversion
leaves that record under the same field, key or index.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace

from ..errors import SomaError
from ..model.stored_types import RECORD_MARK, StoredRecord, StoredTypes, TypeName, parse_type
from ..values import Value, Variant, debug

_Fields = dict[str, TypeName]
_MOVED = (
    "the {} moves a record that has a field which the migration does not know;"
    " declare that field in the types of the migration file"
)


def without_later_fields(types: StoredTypes, old: TypeName, new: TypeName, value: Value) -> Value:
    """Return a stored value without the fields that a conversion from `old` to `new` lacks."""
    if type(value) is list and old.name == new.name == "List":
        return [without_later_fields(types, old.item, new.item, item) for item in value]
    if type(value) is dict and old.name == new.name == "Map":
        return {key: without_later_fields(types, old.item, new.item, value[key]) for key in value}
    before, after = _fields_of(types, old, value), _fields_of(types, new, value)
    if before is None or after is None:
        return value
    known = {}
    for name, item in _payload(value).items():
        if name in before and name in after:
            known[name] = without_later_fields(types, before[name], after[name], item)
        elif name in before or name in after or name == RECORD_MARK:
            known[name] = item
    return value.with_payload(known) if type(value) is Variant else known


def with_later_fields(
    types: StoredTypes, old: TypeName, new: TypeName, stored: Value, converted: Value
) -> Value:
    """Return `converted` with what `without_later_fields` has taken from `stored`.

    Raises SomaError if the conversion has moved a record that has such a field.
    """
    known = without_later_fields(types, old, new, stored)
    if converted is None or known is stored or known == stored:
        return converted
    if old.name == "List" and _has_same_order(types, old.item, new.item, stored, converted):
        pairs = zip(stored, converted, strict=True)
        return [with_later_fields(types, old.item, new.item, *pair) for pair in pairs]
    if old.name == "Map" and stored.keys() <= converted.keys():
        return converted | {
            key: with_later_fields(types, old.item, new.item, item, converted[key])
            for key, item in stored.items()
        }
    before, after = _fields_of(types, old, stored), _fields_of(types, new, converted)
    if before is None or after is None or _variant_name(stored) != _variant_name(converted):
        raise SomaError(_MOVED.format("conversion"))
    fields = dict(_payload(converted))
    for name, item in _payload(stored).items():
        if name in before and name in after and name in fields:
            fields[name] = with_later_fields(types, before[name], after[name], item, fields[name])
        elif name not in before and name not in after and name != RECORD_MARK:
            fields[name] = item
    return converted.with_payload(fields) if type(converted) is Variant else fields


def _payload(value: Value) -> dict[str, Value]:
    fields: dict[str, Value] = value.payload if type(value) is Variant else value
    return fields


def _variant_name(value: Value) -> str:
    return value.name if type(value) is Variant else ""


def _fields_of(types: StoredTypes, declared: TypeName, value: Value) -> _Fields | None:
    """Return the fields of a record or variant by their stored names, or None for other values."""
    part = None
    if type(value) is dict:
        part = types.records.get(declared.name)
    elif type(value) is Variant and declared.name in types.sums:
        variants = types.sums[declared.name].variants
        part = next((x for x in variants if x.fields and x.stored == value.name), None)
    return None if part is None else {field.stored: field.declared for field in part.fields}


def _has_same_order(
    types: StoredTypes, old: TypeName, new: TypeName, stored: list[Value], converted: list[Value]
) -> bool:
    """Return False if a conversion has added, removed or evidently reordered the items of a List.

    An item is recognized by the fields that keep their types.
    """

    def identity(item: Value) -> str:
        before, after = _fields_of(types, old, item) or {}, _fields_of(types, new, item) or {}
        kept = (name for name, declared in before.items() if after.get(name) == declared)
        return debug([_variant_name(item), *(_payload(item).get(name) for name in kept)])

    was = [identity(without_later_fields(types, old, new, item)) for item in stored]
    now = [identity(item) for item in converted]
    return len(was) == len(now) and (was == now or sorted(was) != sorted(now))


def declaring_later_fields(
    types: StoredTypes, old: TypeName, new: TypeName, later: TypeName
) -> StoredTypes:
    """Return types in which `old` also has the fields of `later` that bypass its conversion."""
    records, pending = dict(types.records), [(old, new, later)]
    for sides in pending:  # grows during iteration
        for inner in _inner_types(types, sides):
            if inner not in pending:
                pending.append(inner)
        if all(side.name in records for side in sides):
            was, now, latest = (records[side.name] for side in sides)
            known = {field.stored for field in (*was.fields, *now.fields)}
            added = (x for x in latest.fields if x.stored not in known and x.may_be_missing)
            records[sides[0].name] = replace(was, fields=(*was.fields, *added))
    return replace(types, records=records)


def _inner_types(
    types: StoredTypes, sides: tuple[TypeName, TypeName, TypeName]
) -> Iterator[tuple[TypeName, TypeName, TypeName]]:
    """Yield the types of the items and fields that three versions of a type have in common."""
    old, new, later = sides
    if old.name == new.name == later.name and old.name in ("List", "Map"):
        yield old.item, new.item, later.item
    was, now, latest = (
        {
            (part.stored if side.name in types.sums else "", field.stored): field.declared
            for part in types.parts(side.name)
            for field in part.fields
        }
        for side in sides
    )
    yield from ((was[key], now[key], latest[key]) for key in was if key in now and key in latest)


def known_rows(
    types: StoredTypes, snapshots: Mapping[str, str], rows: Mapping[str, Value]
) -> dict[str, Value]:
    """Return `rows`, each reduced to the fields of its slot's type in `snapshots`, if any."""
    return {
        slot: narrowed(types, parse_type(snapshots[slot]), row) if slot in snapshots else row
        for slot, row in rows.items()
    }


def narrowed(types: StoredTypes, declared: TypeName, value: Value) -> Value:
    """Return a stored value without the fields that its type lacks, at any depth."""
    if type(value) is dict and declared.name in types.records:
        return _narrowed_record(types, types.records[declared.name], value)
    if type(value) is dict and declared.name == "Map":
        return {key: narrowed(types, declared.item, item) for key, item in value.items()}
    if type(value) is list and declared.name == "List":
        return [narrowed(types, declared.item, item) for item in value]
    if type(value) is Variant:
        for variant in types.parts(declared.name):
            if variant.fields and variant.stored == value.name:
                return value.with_payload(_narrowed_record(types, variant, value.payload))
    return value


def _narrowed_record(types: StoredTypes, record: StoredRecord, row: Value) -> dict[str, Value]:
    """Return a stored record with only the fields of `record`, each narrowed in turn."""
    fields = {field.stored: field.declared for field in record.fields}
    return {name: narrowed(types, fields[name], row[name]) for name in row if name in fields}


class CopiedRecords:
    """Gives the records that a backfill copies the fields which its file does not know."""

    def __init__(self, types: StoredTypes) -> None:
        self._types = types
        self._read: dict[str, list[tuple[str, Value, Value]]] = {}
        """For each record type: a slot, the known fields of a record there, and its others."""

    def clear(self) -> None:
        self._read.clear()

    def note(self, slot: str, declared: TypeName, stored: Value) -> None:
        """Remember the unknown fields in a row that the backfill reads."""

        def remember(name: str, known: Value, unknown: Value) -> Value:
            if any(item is not None for item in unknown.values()):
                self._read.setdefault(name, []).append((slot, known, unknown))
            return {}

        self._extended(declared, stored, remember)

    def completed(self, slot: str, declared: TypeName, row: Value, is_new: bool) -> Value:
        """Return a row to store. Raises SomaError if the original of a record is unclear."""

        def missing(name: str, known: Value, unknown: Value) -> Value:
            read = self._read.get(name, [])
            candidates = [fields for _, original, fields in read if original == known]
            if unknown:  # those of the record that it replaces, which a copy must not inherit
                is_copy = any(source != slot and original == known for source, original, _ in read)
                if is_copy and any(fields != unknown for fields in candidates):
                    raise SomaError(_MOVED.format("backfill"))
                return {}
            if candidates and all(fields == candidates[0] for fields in candidates):
                return candidates[0]
            if candidates or (is_new and any(source != slot for source, _, _ in read)):
                raise SomaError(_MOVED.format("backfill"))
            return {}

        return self._extended(declared, row, missing) if self._read else row

    def _extended(
        self, declared: TypeName, value: Value, more: Callable[[str, Value, Value], Value]
    ) -> Value:
        """Return a value in which each record also has the fields that `more` gives it."""
        if type(value) is list and declared.name == "List":
            return [self._extended(declared.item, item, more) for item in value]
        if type(value) is dict and declared.name == "Map":
            return {key: self._extended(declared.item, item, more) for key, item in value.items()}
        if (types := _fields_of(self._types, declared, value)) is None:
            return value
        fields = dict(_payload(value))
        unknown = {x: item for x, item in fields.items() if x not in types and x != RECORD_MARK}
        for name in fields.keys() & types.keys():
            fields[name] = self._extended(types[name], fields[name], more)
        fields |= more(declared.name, narrowed(self._types, declared, value), unknown)
        return value.with_payload(fields) if type(value) is Variant else fields
