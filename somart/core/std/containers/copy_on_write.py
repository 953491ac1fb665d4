"""Updates the Lists and Maps of one variable in place, after it has copied each of them once.

The compiler proves that no alias of a copy is made while the `CopyOnWrite` is in use. See
`somac/codegen/analysis/ownership.py`.
"""

import sys
from collections.abc import Callable, Collection
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from operator import is_

from ...base import limits
from ...errors import SomaError
from ...ops import add
from ...validation.results import is_response
from ...values.string_format import text
from ...values.value_types import Value
from . import lists, maps

Check = Callable[[Value, str, str], Value]
"""`Codecs.typed` or `Codecs.returned`."""

type Shape = tuple[Shape] | dict[str, Shape] | None
"""Where a type has Lists and Maps that constrain only their items and keys.

A tuple is such a collection, with the shape of its items. A dict is a record, by its fields.
"""

_Place = tuple[str | None, ...]
"""The type and the subject of a check, followed by the fields that lead to a part of its shape."""

_FLAT: Shape = (None,)
_FEW_VALUES = 8


@dataclass(slots=True)
class _Checked:
    """Says that a List or Map passed a type check when it had `length` items."""

    length: int
    changed_keys: set[str] = field(default_factory=set)


class CopyOnWrite:
    """Each update has the result and the errors of the builtin or operator of its name.

    The updates in a `with` block are undone if it fails, since a `try` may go on with the variable.
    """

    __slots__ = ("_checked", "_copies", "_rewrites", "_sweep_at", "_undo", "_values")

    def __init__(self) -> None:
        self._values: dict[int, Value] = {}  # by id, which cannot be reused while they are here
        self._copies: set[int] = set()
        self._checked: dict[int, dict[_Place, _Checked]] = {}
        self._rewrites = 0  # how often a check has converted the items of a value
        self._sweep_at = _FEW_VALUES
        self._undo: list[Callable[[], object]] | None = None

    def __enter__(self) -> None:
        self._undo = []

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        steps, self._undo = self._undo, None
        if failure is not None and steps:
            for step in reversed(steps):
                step()
            self._checked.clear()

    def push(self, items: Value, *added: Value) -> Value:
        """Evaluate `push(items, …)`."""
        if type(items) is not list:
            self._copies.clear()  # `items` becomes an item, of which the program may make aliases
            return lists.push(items, *added)
        if id(items) not in self._copies:
            items = self._copy(items)
        if self._undo is not None:
            self._undo.append(partial(items.__delitem__, slice(len(items), None)))
        items += added
        return items

    def add(self, items: Value, added: Value) -> Value:
        """Evaluate `items + added`."""
        if type(items) is not list or type(added) is not list:
            return add(items, added)
        return self.push(items, *added)

    def with_entries(self, entries: Value, *pairs: Value) -> Value:
        """Evaluate `{ ...entries, key: value }`."""
        if type(entries) is not dict:
            return maps.with_entries(entries, *pairs)
        if id(entries) not in self._copies:
            entries = self._copy(entries)
        if self._checked or self._undo is not None:
            self._record_changes(entries, [*map(text, pairs[::2])])
        return maps.set_entries(entries, pairs)

    def merge(self, entries: Value, added: Value) -> Value:
        """Evaluate `{ ...entries, ...added }`."""
        if type(entries) is not dict or type(added) is not dict:
            return maps.merge(entries, added)
        entries = self.with_entries(entries)
        self._record_changes(entries, added)
        entries.update(added)
        return entries

    def without(self, entries: Value, *keys: Value) -> Value:
        """Evaluate `without(entries, key, …)`."""
        # A removed key could not be put back at its position.
        if type(entries) is not dict or self._undo is not None:
            return maps.without(entries, *keys)
        return maps.remove_entries(self.with_entries(entries), keys)

    def checked(
        self,
        check: Check,
        value: Value,
        declared: str,
        what: str,
        shape: Shape,
        in_place: bool = False,
    ) -> Value:
        """Return `check(value, declared, what)`. Items that have passed before are skipped.

        With `in_place`, `value` is not used again, and so may take the converted items.
        """
        if is_response(value):  # of a response, only the body is checked
            return check(value, declared, what)
        place = declared, what
        changes = self._changes(value, shape, place)
        try:
            converted = check(changes, declared, what)
            return self._accept(value, changes, converted, shape, place, in_place)
        except SomaError, _ConvertedKey:
            return check(value, declared, what)  # which reports each problem at its real position

    def _changes(self, value: Value, shape: Shape, place: _Place) -> Value:
        """Return a value without the items that have passed the check of `place`."""
        if shape is None or type(value) not in (list, dict):
            return value
        if last := self._checked.get(id(value), {}).get(place):
            if type(value) is list:
                return value[last.length :]
            value = {key: value[key] for key in last.changed_keys if key in value}
        if type(value) is list or shape == _FLAT:
            return value
        return {key: self._changes(value[key], *_part(shape, place, key)) for key in value}

    def _accept(
        self,
        value: Value,
        changes: Value,
        converted: Value,
        shape: Shape,
        place: _Place,
        in_place: bool,
    ) -> Value:
        """Return a value with `converted` instead of its `changes`, and record it as checked."""
        if shape is None or type(value) not in (list, dict):
            return converted
        may_write = in_place and id(value) in self._copies
        if type(value) is list:
            if converted is not changes and not all(map(is_, converted, changes)):
                start = len(value) - len(changes)
                value = self._truncate(value, start) if may_write else value[:start]
                value += converted
        else:
            rewrites, is_map = self._rewrites, isinstance(shape, tuple)
            if is_map and converted is not changes and converted.keys() != changes.keys():
                raise _ConvertedKey
            if shape != _FLAT:
                converted = {
                    key: self._accept(
                        value.get(key), changes.get(key), part, *_part(shape, place, key), in_place
                    )
                    for key, part in converted.items()
                }
            if not is_map:
                is_same = [*converted] == [*value] and _are_entries(converted, value)
                return value if is_same else converted
            if self._rewrites > rewrites:  # other checks may have passed those entries before
                self._record_changes(value, converted)
            if not _are_entries(converted, value):
                self._rewrites += 1
                value = self.merge(value, converted) if may_write else value | converted
        self._hold(value)
        self._checked.setdefault(id(value), {})[place] = _Checked(len(value))
        return value

    def _truncate(self, items: Value, length: int) -> Value:
        """Remove the last items of a copy, which converted ones are about to replace."""
        self._rewrites += 1
        for checked in self._checked.get(id(items), {}).values():
            checked.length = min(checked.length, length)
        if self._undo is not None:
            self._undo.append(partial(items.__setitem__, slice(length, None), items[length:]))
        del items[length:]
        return items

    def _record_changes(self, entries: Value, keys: Collection[str]) -> None:
        """Record the keys that are about to be set."""
        for checked in self._checked.get(id(entries), {}).values():
            checked.changed_keys.update(keys)
        if self._undo is not None:
            for key in keys:
                if key in entries:
                    self._undo.append(partial(entries.__setitem__, key, entries[key]))
                else:
                    self._undo.append(partial(entries.pop, key, None))

    def _copy(self, value: Value) -> Value:
        copy = value.copy()
        self._hold(copy)
        self._copies.add(id(copy))
        if id(value) in self._checked:
            self._checked[id(copy)] = deepcopy(self._checked[id(value)])
        return copy

    def _hold(self, value: Value) -> None:
        if len(self._values) >= self._sweep_at:
            self._sweep()
        self._values[id(value)] = value

    def _sweep(self) -> None:
        """Free the values that the program has dropped. To forget one is always safe."""
        self._values[0] = []  # shows the reference count of a dropped value
        counts = {key: sys.getrefcount(self._values[key]) for key in self._values}
        self._values = {key: self._values[key] for key in counts if counts[key] > counts[0]}
        self._copies &= self._values.keys()
        self._checked = {key: x for key, x in self._checked.items() if key in self._values}
        self._sweep_at = 2 * len(self._values) + _FEW_VALUES


class RehearsalWriter(CopyOnWrite):
    """Takes a long List or Map as empty where it would have to copy or check it.

    A rehearsal runs for one item, and has a writer of its own. Its values need only lead to the
    rows that the item will read.
    """

    __slots__ = ()

    def _copy(self, value: Value) -> Value:
        return super()._copy(_unless_long(value))

    def _changes(self, value: Value, shape: Shape, place: _Place) -> Value:
        return super()._changes(_unless_long(value), shape, place)


def _unless_long(value: Value) -> Value:
    is_long = type(value) in (list, dict) and len(value) > limits.REHEARSED_VALUE_ITEMS
    return type(value)() if is_long else value


class _ConvertedKey(Exception):
    """A check has changed the spelling of a key, which may then clash with one that it skipped."""


def _are_entries(entries: Value, value: Value) -> bool:
    """Return whether a Map has these very entries, and not only equal ones."""
    return entries is value or all(map(is_, entries.values(), map(value.get, entries)))


def _part(shape: tuple[Shape] | dict[str, Shape], place: _Place, key: str) -> tuple[Shape, _Place]:
    """Return the shape and the place of a record's field or a Map's entry."""
    if isinstance(shape, dict):
        return shape.get(key), (*place, key)
    return shape[0], (*place, None)
