"""Reads a run's variable whose stored type does not name its records. No I/O.

    let picked = push([], line)       is stored as `List`, in the form [{ sku, qty }]

Such a value has the names that its writer has declared, so after `units: Int [was qty]` it must be
read as `[{ sku, units }]`. A shape lists fields but no type names, so a record is recognized by its
fields in both versions. A literal or a spread follows the fields that it shares with a record.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import NamedTuple, Protocol

from ..model.normalizer import Convert
from ..model.stored_types import StoredField, StoredRecord, StoredTypes, TypeName
from ..model.workflow_spec import ITEMS, RECORD, SEPARATOR, VARIANT
from ..storage.value_codec import decode
from ..txn.translation import Translator
from ..values import Value, Variant

Shape = Mapping[str, str]


class StoredValues(Protocol):
    """What only a running program knows about stored values."""

    def current(self, declared: TypeName, stored: Value) -> Value: ...

    def may_be_newer(self, record: StoredRecord, field: str) -> bool: ...


class DeclaredPart(NamedTuple):
    """A record or variant at `path`. `stored` gives it the form that it would have in a slot."""

    path: str
    old: TypeName
    new: TypeName
    stored: Convert


class Reshaping:
    """The change of one variable from the shape `was` to the shape `now`.

    `declared` are the parts that their types describe. `before` and `after` are the two shapes
    without the insides of those, and `before` is as it looks after `with_new_fields`.
    """

    def __init__(self, old: StoredTypes, new: StoredTypes, was: Shape, now: Shape) -> None:
        self._old, self._new = old, new
        self.before, self.after = dict(was), dict(now)
        self.declared: list[DeclaredPart] = []
        self._edits: list[tuple[str, Convert]] = []
        self._removed: list[tuple[str, StoredRecord, StoredField]] = []
        self._reader = Translator(new, reads=True)
        self._compare("")

    def with_new_fields(self, value: Value) -> Value:
        """Return a value whose literals have the new names and defaults."""
        for path, edit in self._edits:
            value = _updated(value, steps_of(path), edit)
        return value

    def current(self, value: Value, values: StoredValues) -> Value:
        """Return a value as the new version would have stored it."""
        value = self.with_new_fields(value)
        for path, record, field in self._removed:
            if not values.may_be_newer(record, field.stored):
                value = _updated(value, steps_of(path), partial(_without, field.name))
        for part in self.declared:
            value = _updated(value, steps_of(part.path), partial(self._read, part, values))
        return value

    def _read(self, part: DeclaredPart, values: StoredValues, value: Value) -> Value:
        return self._reader.of(part.new)(values.current(part.new, part.stored(value)))

    def _compare(self, path: str) -> None:
        if path not in self.before or path not in self.after:
            return
        if _below(self.before, path) == _below(self.after, path):
            return
        if names := next(self._types_at(path), None):
            self._declare(path, *map(TypeName, names))
            return
        for was, now in self._records():
            self._follow_fields(path, was, now)
        for name in sorted(_children(self.before, path)):
            self._compare(path + SEPARATOR + name)

    def _records(self) -> Iterator[tuple[StoredRecord, StoredRecord]]:
        by_stored_name = {record.stored: record for record in self._new.records.values()}
        for record in self._old.records.values():
            if record.stored in by_stored_name:
                yield record, by_stored_name[record.stored]

    def _types_at(self, path: str) -> Iterator[tuple[str, str]]:
        """Yield the old and new name of each changed type that has the shapes at a path."""
        old = _types_with_shape(self._old, self.before, path)
        new = _types_with_shape(self._new, self.after, path)
        for stored in (stored for stored in old if stored in new):
            if _definition(self._old, old[stored]) != _definition(self._new, new[stored]):
                yield old[stored], new[stored]

    def _declare(self, path: str, old: TypeName, new: TypeName) -> None:
        self.declared.append(DeclaredPart(path, old, new, Translator(self._old, False).of(old)))
        for shape in (self.before, self.after):
            is_optional = _take(shape, path)[""].endswith("?")
            shape[path] = "Any?" if is_optional else "Any"

    def _follow_fields(self, path: str, was: StoredRecord, now: StoredRecord) -> None:
        """Apply to the literal at a path those changes of a record that its shape shows too."""
        had, has = _children(self.before, path), _children(self.after, path)
        old, new = ({field.stored: field for field in record.fields} for record in (was, now))
        prefix = path + SEPARATOR
        for stored in (stored for stored in old if stored in new):
            former, name = old[stored].name, new[stored].name
            if former in had - has and name in has - had:
                moved = _take(self.before, prefix + former)
                self.before.update({prefix + name + rest: kind for rest, kind in moved.items()})
                self._edits.append((path, partial(_renamed, former, name)))
        is_spread = {x.name for x in was.fields} <= had and {x.name for x in now.fields} <= has
        if not is_spread:
            return
        added = [field for field in now.fields if field.stored not in old]
        for field in added:
            if field.default is not None and field.name not in had:
                inside = _below(self.after, prefix + field.name)
                self.before.update({prefix + field.name + rest: x for rest, x in inside.items()})
                self._edits.append((path, partial(_completed, field.name, decode(*field.default))))
        for field in (field for field in was.fields if field.stored not in new):
            if field.may_be_missing and field.name not in has and not added:
                _take(self.before, prefix + field.name)
                self._removed.append((path, now, field))


def steps_of(path: str) -> list[str]:
    """Return the field names, variant names and `ITEMS` that a path of a shape consists of."""
    return path.split(SEPARATOR)[1:]


def _below(shape: Shape, path: str) -> dict[str, str]:
    """Return the shape of the part at a path."""
    inside = (other for other in shape if other == path or other.startswith(path + SEPARATOR))
    return {other.removeprefix(path): shape[other] for other in inside}


def _take(shape: dict[str, str], path: str) -> dict[str, str]:
    return {rest: shape.pop(path + rest) for rest in _below(shape, path)}


def _children(shape: Shape, path: str) -> set[str]:
    return {steps_of(rest)[0] for rest in _below(shape, path) if rest}


def _types_with_shape(types: StoredTypes, shape: Shape, path: str) -> dict[str, str]:
    """Return the names of the types with the fields or variants at a path, by their stored ones."""
    kind = shape[path].rstrip("?")
    if kind == RECORD:
        fields, records = _children(shape, path), types.records.items()
        return {x.stored: name for name, x in records if {f.name for f in x.fields} == fields}
    return {
        declared.stored: name
        for name, declared in types.sums.items()
        if "".join(VARIANT + variant.name for variant in declared.variants) == kind
    }


def _definition(types: StoredTypes, name: str) -> object:
    return {inner.name: [*types.parts(inner.name)] for inner in types.reachable(TypeName(name))}


def _updated(value: Value, steps: list[str], update: Callable[[Value], Value]) -> Value:
    """Return a value in which each part that the steps lead to has been updated."""
    if not steps:
        return update(value)
    first, *rest = steps
    if first == ITEMS and type(value) is list:
        return [_updated(item, rest, update) for item in value]
    if first == ITEMS and type(value) is dict:
        return {key: _updated(item, rest, update) for key, item in value.items()}
    if type(value) is dict and first in value:
        return {**value, first: _updated(value[first], rest, update)}
    if type(value) is Variant and first == value.name:
        return value.with_payload(_updated(dict(value.payload), rest, update))
    return value


def _renamed(former: str, name: str, value: Value) -> Value:
    if type(value) is not dict:
        return value
    return {name if key == former else key: item for key, item in value.items()}


def _completed(name: str, default: Value, value: Value) -> Value:
    return {**value, name: default} if type(value) is dict and name not in value else value


def _without(name: str, value: Value) -> Value:
    if type(value) is not dict:
        return value
    return {key: item for key, item in value.items() if key != name}
