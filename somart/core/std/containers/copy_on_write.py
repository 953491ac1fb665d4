"""Updates the Lists and Maps of one variable in place, after it has copied each of them once.

The compiler proves that no alias of a copy is made while the `CopyOnWrite` is in use. See
`somac/codegen/analysis/ownership.py`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from operator import is_

from ...errors import SomaError
from ...ops import add
from ...validation.results import is_response
from ...values.string_format import text
from ...values.value_types import Value
from . import lists, maps

Check = Callable[[Value, str, str], Value]
"""`Codecs.typed` or `Codecs.returned`."""

_FEW_COPIES = 8


@dataclass(slots=True)
class _Checked:
    """A List or Map that passed a type check when it had `length` items."""

    value: Value
    length: int
    changed_keys: set[str] = field(default_factory=set)

    def changes(self) -> Value:
        """Return the items that have been appended, or the entries that have been set, since."""
        if type(self.value) is list:
            return self.value[self.length :]
        return {key: self.value[key] for key in self.changed_keys if key in self.value}


class CopyOnWrite:
    """Each update has the result and the errors of the builtin or operator of its name.

    The updates in a `with` block are undone if it fails, since a `try` may go on with the variable.
    """

    __slots__ = ("_checked", "_copies", "_sweep_at", "_undo")

    def __init__(self) -> None:
        self._copies: dict[int, Value] = {}  # by id, which cannot be reused while they are here
        self._checked: dict[tuple[str, str], _Checked] = {}
        self._sweep_at = _FEW_COPIES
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

    def with_(self, entries: Value, *pairs: Value) -> Value:
        """Evaluate `with(entries, key, value, …)`."""
        if type(entries) is not dict:
            return maps.with_(entries, *pairs)
        if id(entries) not in self._copies:
            entries = self._copy(entries)
        if self._checked or self._undo is not None:
            self._record_changes(entries, [*map(text, pairs[::2])])
        return maps.set_entries(entries, pairs)

    def merge(self, entries: Value, added: Value) -> Value:
        """Evaluate `merge(entries, added)`."""
        if type(entries) is not dict or type(added) is not dict:
            return maps.merge(entries, added)
        entries = self.with_(entries)
        self._record_changes(entries, added)
        entries.update(added)
        return entries

    def without(self, entries: Value, *keys: Value) -> Value:
        """Evaluate `without(entries, key, …)`."""
        # A removed key could not be put back at its position.
        if type(entries) is not dict or self._undo is not None:
            return maps.without(entries, *keys)
        return maps.remove_entries(self.with_(entries), keys)

    def checked(self, check: Check, value: Value, declared: str, what: str) -> Value:
        """Return `check(value, declared, what)`. Items that passed the last time are skipped.

        `declared` is a List or Map that constrains only its items and keys.
        """
        last = self._checked.get((declared, what))
        if last is None or last.value is not value or not _passes(check, last, declared, what):
            converted = check(value, declared, what)
            if not _has_same_items(converted, value):
                return converted
        self._checked[declared, what] = _Checked(value, len(value))
        return value

    def _record_changes(self, entries: Value, keys: Collection[str]) -> None:
        """Record the keys that are about to be set."""
        for checked in self._checked.values():
            if checked.value is entries:
                checked.changed_keys.update(keys)
        if self._undo is not None:
            for key in keys:
                if key in entries:
                    self._undo.append(partial(entries.__setitem__, key, entries[key]))
                else:
                    self._undo.append(partial(entries.pop, key, None))

    def _copy(self, value: Value) -> Value:
        if len(self._copies) >= self._sweep_at:
            self._sweep()
        copy = value.copy()
        self._copies[id(copy)] = copy
        return copy

    def _sweep(self) -> None:
        """Free the copies that the program has dropped. To forget one is always safe."""
        self._copies[0] = []  # shows the reference count of a dropped copy
        counts = {key: sys.getrefcount(self._copies[key]) for key in self._copies}
        self._copies = {key: self._copies[key] for key in counts if counts[key] > counts[0]}
        self._sweep_at = 2 * len(self._copies) + _FEW_COPIES


def _passes(check: Check, last: _Checked, declared: str, what: str) -> bool:
    """Return whether all that has changed since the `last` check has the declared type as it is."""
    changes = last.changes()
    try:
        return _has_same_items(check(changes, declared, what), changes)
    except SomaError:
        return False  # the full check reports each problem at its real position


def _has_same_items(converted: Value, value: Value) -> bool:
    """Return whether a check has found a List or Map, and has converted nothing in it."""
    if type(value) is list:
        return converted is value or all(map(is_, converted, value))
    if type(value) is not dict or is_response(value):  # of a response, only the body is checked
        return False
    return converted is value or (
        converted.keys() == value.keys() and all(map(is_, converted.values(), value.values()))
    )
