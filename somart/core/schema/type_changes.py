"""Finds how values that were stored as one type would be misread as another. No I/O.

One walk answers this for all values of the old type, and for a single stored value.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from typing import Any, NamedTuple

from ..model.normalizer import Convert, unchanged
from ..model.stored_types import (
    ANY,
    RECORD_MARK,
    StoredField,
    StoredRecord,
    StoredSum,
    StoredTypes,
    TypeName,
    parse_type,
)
from ..storage.value_codec import decode
from ..txn.translation import Translator
from ..validation.codecs import Codecs
from ..validation.constraints import implies
from ..validation.declared_types import STORED
from ..validation.mismatch import TypeMismatch
from ..values import Value, Variant, equal
from ..values.scalars import PRIMITIVES
from .difference import Impact
from .source_edits import UNDECIDED, AddDefault, Rename

EVERY_VALUE: Any = sentinel("EVERY_VALUE")

_SCALARS = frozenset(PRIMITIVES)
_COLLECTIONS = ("List", "Map")

ValueTest = Callable[[Value], object]


class TypeChange(NamedTuple):
    """A change, and the declaration that makes it harmless, if there is one."""

    text: str
    fix: Rename | AddDefault | None = None
    impact: Impact = Impact.MISREAD_DATA
    is_legacy: bool = False
    subject: str = ""
    """See `Difference`."""
    is_dropped_on_read: bool = False
    """It removes an optional field that nothing replaces, so jobs and runs can do without it."""
    converted_by: int = 0
    """The migration through which a run reads the record that has changed, if there is one."""

    @property
    def needs_conversion(self) -> bool:
        """Whether a run can read an affected value only through a conversion."""
        unreadable = Impact.MISREAD_DATA, Impact.ORPHANED_DATA, Impact.UNSUPPORTED_VALUE
        return self.impact in unreadable and not self.is_dropped_on_read


def retyped(prefix: str, old: TypeName, new: TypeName) -> TypeChange:
    """Return the change of a declaration, which may also be one in the meaning of its names."""
    what = "admits fewer values" if old == new else f"is {new.text}"
    return TypeChange(f"{prefix}{old.text} {what} now")


def swapped_back(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield each name that has lost its `was` and so gets another's data, with its stored name.

    The mappings have the declared names by the stored ones.
    """
    for stored, name in old.items():
        if name != stored and name in old and stored in new and new.get(name) == name:
            yield name, stored


def _swaps(what: str, *versions: Iterable[StoredField | StoredRecord]) -> Iterator[TypeChange]:
    for name, stored in swapped_back(*({one.stored: one.name for one in v} for v in versions)):
        text = f"{what} '{name}' would get the stored values of another"
        yield TypeChange(text, Rename("member", name, stored), Impact.ORPHANED_DATA)


class TypeChanges:
    """The changes between the types of two programs. See `Schema.converted_since`."""

    def __init__(
        self, old: StoredTypes, new: StoredTypes, converted: Mapping[str, int] | None = None
    ) -> None:
        self._converted = converted or {}
        self._old = old
        self._new = new
        self._readers: dict[TypeName, Convert] = {}
        self._entered: set[tuple[str, str]] = set()

    @cached_property
    def _codecs(self) -> Codecs:
        """Few comparisons need them, and there is a comparison for each table and job."""
        return Codecs(replace(self._new, unchecked_sums=()))

    def between(
        self, old: TypeName, new: TypeName, whole: TypeChange, value: Value = EVERY_VALUE
    ) -> list[TypeChange]:
        """Return the changes that affect a stored value. `whole` describes one of `old` itself."""
        self._entered.clear()
        return list(dict.fromkeys(self._changes(old, new, whole, value)))

    def with_tests(
        self, old: TypeName, new: TypeName, whole: TypeChange
    ) -> list[tuple[TypeChange, ValueTest]]:
        """Return each change of a type, with the test of whether it affects a stored value."""

        def affects(change: TypeChange, value: Value) -> bool:
            changes = self.between(old, new, whole, value)
            wanted = change.text, change.impact, change.converted_by
            return any((x.text, x.impact, x.converted_by) == wanted for x in changes)

        return [(change, partial(affects, change)) for change in self.between(old, new, whole)]

    def _changes(
        self, old: TypeName, new: TypeName, whole: TypeChange, value: Value
    ) -> Iterator[TypeChange]:
        before, after = _kind(self._old, old), _kind(self._new, new)
        is_any = value is EVERY_VALUE
        is_widened = (before, after) == ("Int", "Decimal") or (
            before in self._old.formats and after == "String"
        )
        if after == "Any" or (before != after and not is_widened):
            # Without the old type, nothing would restore its names or supply its defaults.
            is_lost = value is not None and self._old.is_translated(old)
            if is_lost or (after != "Any" and (is_any or not self.fits(new, value))):
                yield whole
        else:
            if (is_any or value is None) and old.optional and not new.optional:
                yield whole
            is_tighter = not all(implies(old.constraints, one) for one in new.constraints)
            if is_tighter and (is_any or not self.fits(new, value)):
                yield whole._replace(impact=Impact.NEW_CONSTRAINT)
            if is_widened and is_any and old.optional <= new.optional:
                yield whole._replace(impact=Impact.WIDER_TYPE)
            yield from self._inside(old, new, whole, value)

    def _inside(
        self, old: TypeName, new: TypeName, whole: TypeChange, value: Value
    ) -> Iterator[TypeChange]:
        kind, is_any = _kind(self._new, new), value is EVERY_VALUE
        if kind in _COLLECTIONS:
            keys = TypeName("Map", (new.key, ANY))
            if is_any or (type(value) is dict and not self.fits(keys, value)):
                yield from self.of_keys(old.key, new.key, whole)
            items = [value] if is_any else _items(value)
            for item in items:
                yield from self._changes(old.item, new.item, whole, item)
        elif kind in _SCALARS or (is_any and (old.name, new.name) in self._entered):
            return
        elif kind == "record" and (is_any or type(value) is dict):
            self._entered.add((old.name, new.name))
            was, now = self._old.records[old.name], self._new.records[new.name]
            if was.stored != now.stored and (is_any or value.get(RECORD_MARK) == was.stored):
                fix = Rename("type", now.name, was.stored)
                text = f"type '{was.name}' is '{now.name}' now"
                yield TypeChange(text, fix, Impact.RENAMED_RECORD)
            entered = set(self._entered)
            for change in self._fields(was, now, value, declarable=True):
                if new.name in self._converted and change.needs_conversion:
                    change = change._replace(converted_by=self._converted[new.name])
                yield change
            if new.name in self._converted:  # outside it, the types inside it are not converted
                self._entered = entered
        elif kind == "sum" and (is_any or type(value) in (Variant, str)):
            self._entered.add((old.name, new.name))
            yield from self._variants(old.name, new.name, value)

    def _fields(
        self, old: StoredRecord, new: StoredRecord, row: Value, declarable: bool
    ) -> Iterator[TypeChange]:
        before = {one.stored: one for one in old.fields}
        after = {one.stored: one for one in new.fields}
        added = [one for one in new.fields if one.stored not in before]
        # A new field may be a removed one under another name.
        can_drop = self._new.strict and not added
        yield from _swaps("field", old.fields, new.fields)
        for was in old.fields:
            value = row if row is EVERY_VALUE else row.get(was.stored)
            if was.stored in after:
                is_absent = row is EVERY_VALUE or was.stored not in row
                yield from self._field(new, was, after[was.stored], value, is_absent)
            elif value is not None:
                heir = _heir(was, added) if declarable else None
                fix = Rename("field", heir.name, was.stored, heir.type) if heir else None
                added = [field for field in added if field is not heir]
                text, subject = f"field '{was.name}' of '{old.name}'", f"{old.stored}.{was.stored}"
                removal = TypeChange(
                    f"{text} was removed", fix, Impact.ORPHANED_DATA, subject=subject
                )
                is_optional = was.declared.optional or was.default is not None
                yield removal._replace(is_dropped_on_read=can_drop and is_optional)
                if _is_shadowing(was, new, row):
                    yield TypeChange(f"{text} would be read as another field", subject=subject)
        heirs = [_heir(was, added) for was in old.fields if was.stored not in after]
        if old.partial:  # its rows may lack any field
            added = [one for one in new.fields if row is EVERY_VALUE or one.stored not in row]
        if new.partial:
            return
        for now in added:
            value = None if row is EVERY_VALUE else row.get(now.stored)
            if not (self._field_fits(now, value) or (row is not EVERY_VALUE and now in heirs)):
                text = f"field '{now.name}' of '{new.name}' is new, and has no default"
                default = AddDefault(now.name, now.type, _example(now))
                yield TypeChange(text, default if declarable else None)

    def _field(
        self, owner: StoredRecord, old: StoredField, new: StoredField, value: Value, is_absent: bool
    ) -> Iterator[TypeChange]:
        where, subject = f"field '{new.name}' of '{owner.name}'", f"{owner.stored}.{new.stored}"
        before, after = old.declared, new.declared
        if old.default is not None:
            uses_default = is_absent or (value is None and not before.optional)
            if uses_default and not self._keeps_default(old, new):
                text = f"{where} has lost or changed the default of rows without it"
                yield TypeChange(text, impact=Impact.CHANGED_DEFAULT, subject=subject)
            if uses_default and value is not EVERY_VALUE:
                return
        if new.default is not None:
            after = after._replace(optional=True)
        whole = retyped(f"{where}: ", old.declared, new.declared)._replace(subject=subject)
        yield from self._changes(before, after, whole, value)

    def _keeps_default(self, old: StoredField, new: StoredField) -> bool:
        if old.default is None or new.default is None or old.default == new.default:
            return old.default == new.default
        # Each version writes its default with its own names for types, variants and fields.
        stored = Translator(self._old, reads=False).of(old.declared)(decode(*old.default))
        values = self._reader(new.declared)(stored), decode(*new.default)
        defaults = [self._codecs.completed(value, new.type) for value in values]
        with suppress(TypeMismatch):  # version 0.3.0 did not convert the parts of a default
            defaults = list(map(self._codecs.of(new.type).accept, defaults))
        return equal(*defaults)

    def _variants(self, old: str, new: str, value: Value) -> Iterator[TypeChange]:
        before, after = self._old.sums[old], self._new.sums[new]
        if before.stored != after.stored:
            yield TypeChange(f"type '{old}' is '{new}' now", Rename("type", new, before.stored))
        if value is EVERY_VALUE or type(value) is str:
            yield from _unread_strings(new, before, after, value)
        if type(value) is str:
            value = Variant(
                old, before.by_string[value].stored if value in before.by_string else ""
            )
        known = {one.stored for one in before.variants}
        added = [one for one in after.variants if one.stored not in known]
        yield from _swaps("variant", before.variants, after.variants)
        for was in before.variants:
            if value is not EVERY_VALUE and value.name != was.stored:
                continue
            now = next((one for one in after.variants if one.stored == was.stored), None)
            if now is None:
                fix = Rename("case", added[0].name, was.stored) if len(added) == 1 else None
                variant = f"variant '{was.name}' of '{old}'"
                text = f"{variant} was removed"
                yield TypeChange(text, fix, Impact.UNSUPPORTED_VALUE, subject=variant)
            elif [one.name for one in was.fields] != [one.name for one in now.fields]:
                yield TypeChange(f"variant '{now.name}' of '{new}' has different fields")
            else:
                row = value if value is EVERY_VALUE else value.payload
                yield from self._fields(was, now, row, declarable=False)

    def _reader(self, wanted: TypeName) -> Convert:
        if wanted not in self._readers:
            is_translated = self._new.is_translated(wanted)
            self._readers[wanted] = (
                Translator(self._new, True).of(wanted) if is_translated else unchanged
            )
        return self._readers[wanted]

    def fits(self, wanted: TypeName, value: Value) -> bool:
        """Return whether a stored value of any origin is read as a value of a new type."""
        try:
            self._codecs.of(wanted.text).convert(self._reader(wanted)(value), STORED)
        except TypeMismatch:
            return False
        return True

    def fits_key(self, wanted: TypeName, key: str) -> bool:
        """Return whether a stored key is found by a key of a new type."""
        if wanted.name in self._new.sums:
            return any(one.stored == key for one in self._new.sums[wanted.name].variants)
        return self.fits(TypeName("Map", (wanted, ANY)), {key: None})

    def stored_row_type(self, old: TypeName, new: TypeName) -> str:
        """Return the type as which a conversion reads the rows of a slot whose type was `old`."""
        if _kind(self._old, old) == ANY.name:
            return ANY.name
        return f"Old{old.name}" if old == new and not old.args else str(old)

    def stored_key_type(self, old: TypeName) -> str:
        """Return the type as which a conversion can read every key of a slot with `old` keys."""
        if old.args:
            return "List"
        return str(old) if self._old.strict else "String"  # any String was stored as a key

    def checks_keys(self, old: TypeName, new: TypeName) -> bool:
        """Return whether `of_keys` judges the keys of a slot that had the type `old`."""
        is_map = "List" not in (old.name, new.name)
        return is_map and any(map(self._new.checks_keys, new.key.args or (new.key,)))

    def of_keys(self, old: TypeName, new: TypeName, whole: TypeChange) -> list[TypeChange]:
        """Return the change, if the new type of a Map's keys may reject some of the old ones."""
        before, after = old.args or (old,), new.args or (new,)
        if not any(map(self._new.checks_keys, after)):
            return []
        if len(before) != len(after) or any(map(self._changes_keys, before, after)):
            return [whole]
        is_new = not old.args and not self._old.checks_keys(old)
        if not is_new:
            return []
        return [TypeChange(f"keys that are not {new} are invalid now", is_legacy=True)]

    def _changes_keys(self, old: TypeName, new: TypeName) -> bool:
        return any(
            not one.is_legacy for one in self._changes(old, new, TypeChange(""), EVERY_VALUE)
        )

    def depend_only_on_shapes(self, new: TypeName) -> bool:
        """Return whether values with the same `shape_of` are affected by the same changes."""
        return not any(
            one.constraints or one.name in self._new.sums or one.name in self._new.formats
            for one in self._new.reachable(new)
        )

    def _field_fits(self, field: StoredField, value: Value) -> bool:
        has_default = value is None and field.default is not None
        return has_default or self.fits(field.declared, value)


def _unread_strings(
    name: str, old: StoredSum, new: StoredSum, value: Value
) -> Iterator[TypeChange]:
    """Yield a change for each String that stands for a variant only in the old type."""
    kept, strings = {one.stored for one in new.variants}, new.by_string
    for word, was in old.by_string.items():
        is_read = word in strings and strings[word].stored == was.stored
        if value in (EVERY_VALUE, word) and was.stored in kept and not is_read:
            text = f"a stored String \"{word}\" no longer reads as '{was.name}' of '{name}'"
            yield TypeChange(text, is_legacy=True)


def shape_of(value: Value) -> Hashable:
    """Return all that decides which changes affect a value. Most rows of a slot have the same."""
    if isinstance(value, dict):
        return (str(value.get(RECORD_MARK)), *value, *map(shape_of, value.values()))
    if isinstance(value, list):
        return frozenset(map(shape_of, value))
    if isinstance(value, Variant):
        return "variant", value.type_name, value.name, shape_of(value.payload)
    return type(value).__name__


def admits_any(types: StoredTypes, declared: TypeName) -> bool:
    """Return whether some part of a type's values can have any type."""
    return any(
        _kind(types, part) == ANY.name or (part.name in _COLLECTIONS and not part.args)
        for part in types.reachable(declared)
        if part.name  # a tuple has only its components
    )


def _kind(types: StoredTypes, declared: TypeName) -> str:
    """Return what a type is. A name that the program does not define is documentation: `Any`."""
    name = "Int" if declared.name == "BigInt" else declared.name
    if name in types.records or name in types.sums:
        return "record" if name in types.records else "sum"
    is_known = name in _COLLECTIONS or (name in _SCALARS and (name != "Decimal" or types.decimals))
    return name if is_known or name in types.formats else ANY.name


def _items(value: Value) -> Iterable[Value]:
    if type(value) is dict:
        return value.values()
    return value if type(value) is list else ()


def _is_shadowing(gone: StoredField, new: StoredRecord, row: Value) -> bool:
    """Return whether a renamed field has taken the name of a removed one, and has no value."""
    return any(
        (
            (field.declared.optional or field.default)
            if row is EVERY_VALUE
            else field.stored not in row
        )
        for field in new.fields
        if field.name == gone.stored
    )


def _heir(gone: StoredField, added: list[StoredField]) -> StoredField | None:
    """Return the new field that most likely is an old one under another name."""
    alike = [one for one in added if one.type.rstrip("?") == gone.type.rstrip("?")]
    return min(alike, key=lambda one: (one.name != gone.name, bool(one.default)), default=None)


def _example(field: StoredField) -> str:
    examples = {"String": '""', "Bool": "false", "List": "[]", "Map": "{}", "Float": "0.0"}
    name = parse_type(field.type).name
    return examples.get(name, "0" if name in ("Int", "BigInt", "Decimal") else UNDECIDED)
