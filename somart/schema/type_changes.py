"""Finds how values that were stored as one type would be misread as another. No I/O.

One walk answers this for all values of the old type, and for a single stored value.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from decimal import Decimal
from typing import Any, NamedTuple

from ..model.stored_types import (
    ANY,
    StoredField,
    StoredRecord,
    StoredTypes,
    TypeName,
    parse_type,
)
from ..values import Value, Variant
from ..values.markup import is_markup

EVERY_VALUE: Any = object()
ORPHANS, MISREADS, MISNAMES = "orphans", "misreads", "misnames"
"""The harm of a change: data is ignored, is misread, or has the name of another record type."""

_SCALARS: dict[str, tuple[type, ...]] = {
    "String": (str,),
    "Int": (int,),
    "BigInt": (int,),
    "Float": (float, int),
    "Decimal": (Decimal, int),
    "Bool": (bool,),
    "Bytes": (bytes,),
}
_MARK = "_type"
_COLLECTIONS = {"List": list, "Map": dict}


class TypeChange(NamedTuple):
    """A change, and the declaration that makes it harmless, if there is one."""

    text: str
    line: str = ""
    harm: str = MISREADS


class TypeChanges:
    """The changes between the types of two programs."""

    def __init__(self, old: StoredTypes, new: StoredTypes) -> None:
        self._old = old
        self._new = new
        self._entered: set[tuple[str, str]] = set()

    def between(
        self, old: TypeName, new: TypeName, whole: TypeChange, value: Value = EVERY_VALUE
    ) -> list[TypeChange]:
        """Return the changes that affect a stored value. `whole` describes one of `old` itself."""
        self._entered.clear()
        return list(dict.fromkeys(self._changes(old, new, whole, value)))

    def _changes(
        self, old: TypeName, new: TypeName, whole: TypeChange, value: Value
    ) -> Iterator[TypeChange]:
        before, after = _kind(self._old, old), _kind(self._new, new)
        is_any = value is EVERY_VALUE
        if after == "Any" or before != after:
            # Without the old type, nothing would restore its names or supply its defaults.
            is_lost = value is not None and self._old.is_translated(old)
            if is_lost or (after != "Any" and (is_any or not self._fits(new, value))):
                yield whole
        else:
            if (is_any or value is None) and old.optional and not new.optional:
                yield whole
            yield from self._inside(old, new, whole, value)

    def _inside(
        self, old: TypeName, new: TypeName, whole: TypeChange, value: Value
    ) -> Iterator[TypeChange]:
        kind, is_any = _kind(self._new, new), value is EVERY_VALUE
        if kind in _COLLECTIONS:
            for item in [value] if is_any else _items(value):
                yield from self._changes(old.item, new.item, whole, item)
        elif kind in _SCALARS or (is_any and (old.name, new.name) in self._entered):
            return
        elif kind == "record" and (is_any or type(value) is dict):
            self._entered.add((old.name, new.name))
            was, now = self._old.records[old.name], self._new.records[new.name]
            if was.stored != now.stored and (is_any or value.get(_MARK) == was.stored):
                line = f"cell type {now.name} [was {was.stored}]"
                yield TypeChange(f"type '{was.name}' is '{now.name}' now", line, MISNAMES)
            yield from self._fields(was, now, value, declarable=True)
        elif kind == "sum" and (is_any or type(value) is Variant):
            self._entered.add((old.name, new.name))
            yield from self._variants(old.name, new.name, value)

    def _fields(
        self, old: StoredRecord, new: StoredRecord, row: Value, declarable: bool
    ) -> Iterator[TypeChange]:
        before = {one.stored: one for one in old.fields}
        after = {one.stored: one for one in new.fields}
        added = [one for one in new.fields if one.stored not in before]
        for was in old.fields:
            value = row if row is EVERY_VALUE else row.get(was.stored)
            if was.stored in after:
                is_absent = row is EVERY_VALUE or was.stored not in row
                yield from self._field(new.name, was, after[was.stored], value, is_absent)
            elif value is not None:
                heir = _heir(was, added) if declarable else None
                line = heir and f"{heir.name}: {heir.type} [was {was.stored}]"
                added = [one for one in added if one is not heir]
                yield TypeChange(
                    f"field '{was.name}' of '{old.name}' was removed", line or "", ORPHANS
                )
        heirs = [_heir(was, added) for was in old.fields if was.stored not in after]
        for now in added:
            value = None if row is EVERY_VALUE else row.get(now.stored)
            if not (self._field_fits(now, value) or (row is not EVERY_VALUE and now in heirs)):
                text = f"field '{now.name}' of '{new.name}' is new, and has no default"
                yield TypeChange(text, f"{now.name}: {now.type} = {_example(now)}" * declarable)

    def _field(
        self, owner: str, old: StoredField, new: StoredField, value: Value, is_absent: bool
    ) -> Iterator[TypeChange]:
        where = f"field '{new.name}' of '{owner}'"
        before, after = parse_type(old.type), parse_type(new.type)
        if old.default is not None:
            uses_default = is_absent or (value is None and not before.optional)
            if uses_default and old.default != new.default:
                yield TypeChange(f"{where} has lost or changed the default of rows without it")
            if uses_default and value is not EVERY_VALUE:
                return
        if new.default is not None:
            after = after._replace(optional=True)
        whole = TypeChange(f"{where}: {old.type} is {new.type} now")
        yield from self._changes(before, after, whole, value)

    def _variants(self, old: str, new: str, value: Value) -> Iterator[TypeChange]:
        before, after = self._old.sums[old], self._new.sums[new]
        if before.stored != after.stored:
            yield TypeChange(
                f"type '{old}' is '{new}' now", f"cell type {new} [was {before.stored}]"
            )
        known = {one.stored for one in before.variants}
        added = [one for one in after.variants if one.stored not in known]
        for was in before.variants:
            if value is not EVERY_VALUE and value.name != was.stored:
                continue
            now = next((one for one in after.variants if one.stored == was.stored), None)
            if now is None:
                line = f"{added[0].name} [was {was.stored}]" if len(added) == 1 else ""
                yield TypeChange(f"variant '{was.name}' of '{old}' was removed", line, ORPHANS)
            elif [one.name for one in was.fields] != [one.name for one in now.fields]:
                yield TypeChange(f"variant '{now.name}' of '{new}' has different fields")
            else:
                row = value if value is EVERY_VALUE else _payload(value)
                yield from self._fields(was, now, row, declarable=False)

    def _fits(self, wanted: TypeName, value: Value) -> bool:
        """Return whether a stored value of any origin is read as a value of a new type."""
        kind = _kind(self._new, wanted)
        if kind == "Any" or value is None:
            return kind == "Any" or wanted.optional
        if kind in _SCALARS:
            return type(value) in _SCALARS[kind] or (kind == "String" and is_markup(value))
        if kind in _COLLECTIONS:
            is_such = type(value) is _COLLECTIONS[kind]
            return is_such and all(self._fits(wanted.item, item) for item in _items(value))
        if kind == "record":
            return type(value) is dict and self._row_fits(self._new.records[wanted.name], value)
        declared = self._new.sums[wanted.name]
        if type(value) is not Variant or value.type_name != declared.stored:
            return False
        variants = (one for one in declared.variants if one.stored == value.name)
        return any(self._row_fits(one, _payload(value)) for one in variants)

    def _row_fits(self, record: StoredRecord, row: dict[str, Value]) -> bool:
        known = {_MARK, *(one.stored for one in record.fields)}
        return all(key in known or item is None for key, item in row.items()) and all(
            self._field_fits(one, row.get(one.stored)) for one in record.fields
        )

    def _field_fits(self, field: StoredField, value: Value) -> bool:
        has_default = value is None and field.default is not None
        return has_default or self._fits(parse_type(field.type), value)


def shape_of(value: Value) -> Hashable:
    """Return all that decides which changes affect a value. Most rows of a slot have the same."""
    if isinstance(value, dict):
        return (str(value.get(_MARK)), *value, *map(shape_of, value.values()))
    if isinstance(value, list):
        return frozenset(map(shape_of, value))
    if isinstance(value, Variant):
        return "variant", value.type_name, value.name, shape_of(_payload(value))
    return type(value).__name__


def _kind(types: StoredTypes, declared: TypeName) -> str:
    """Return what a type is. A name that the program does not define is documentation: `Any`."""
    name = "Int" if declared.name == "BigInt" else declared.name
    if name in types.records or name in types.sums:
        return "record" if name in types.records else "sum"
    is_known = name in _COLLECTIONS or (name in _SCALARS and (name != "Decimal" or types.decimals))
    return name if is_known else ANY.name


def _items(value: Value) -> Iterable[Value]:
    if type(value) is dict:
        return value.values()
    return value if type(value) is list else ()


def _payload(value: Variant) -> dict[str, Value]:
    return value.fields or {str(at): item for at, item in enumerate(value.items or ())}


def _heir(gone: StoredField, added: list[StoredField]) -> StoredField | None:
    """Return the new field that most likely is an old one under another name."""
    alike = [one for one in added if one.type.rstrip("?") == gone.type.rstrip("?")]
    return min(alike, key=lambda one: (one.name != gone.name, bool(one.default)), default=None)


def _example(field: StoredField) -> str:
    examples = {"String": '""', "Bool": "false", "List": "[]", "Map": "{}", "Float": "0.0"}
    name = parse_type(field.type).name
    return examples.get(name, "0" if name in _SCALARS and name != "Bytes" else "…")
