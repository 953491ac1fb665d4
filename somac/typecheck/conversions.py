"""The run-time conversions that make a value have the type that the checker gives it."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from ..resolve.stored.runtime_types import runtime_type
from . import model as t
from .declarations import RECORD_MARK, Declarations
from .model import Type


class Action(Enum):
    """What generated code does to a value."""

    WIDEN = auto()  # an Int becomes the wanted Float or Decimal; other values are unchanged
    CHECK = auto()  # the codec converts the value, or fails
    CONDITION = auto()  # fails unless the value is a Bool
    INT_KEYS = auto()  # a Map is listed with Int keys, in numeric order
    COMPARE = auto()  # an operand of a comparison loses the optional fields that are `()`
    COMPLETE = auto()  # Maps that stand for records get their omitted fields
    PATCH = auto()  # a patch that is spread merges into the records inside the Map before it
    WHOLE = auto()  # a nested patch that is read becomes its record, or fails
    ENTITY_ID = auto()  # the stored id of an entity becomes a value of its type, or fails
    LOWERCASE = auto()  # the name of a header is looked up in lowercase
    FIELD_NAME = auto()  # a computed name or wire name becomes a declared field, or fails
    MEASURE = auto()  # the same for the field in a measure of `agg`
    RENAME = auto()  # the fields of a value that leaves the program get their wire names
    SIGNAL = auto()  # an argument of `emit` has wire names in its event only
    RESPOND = auto()  # a response remembers the layout of its body


_FUNCTIONS = {
    Action.CONDITION: "ops.condition",
    Action.INT_KEYS: "ops.by_int_keys",
    Action.LOWERCASE: "std.lowercase",
}
COMPUTED_NAMES = {Action.FIELD_NAME: "std.field_name", Action.MEASURE: "std.measure_name"}
_WITH_LAYOUT = {
    Action.COMPARE: "without_nulls",
    Action.COMPLETE: "completed",
    Action.ENTITY_ID: "entity_id",
    Action.PATCH: "nested_patch",
    Action.WHOLE: "whole",
    Action.RENAME: "to_wire.renamed",
    Action.SIGNAL: "to_wire.signal_argument",
    Action.RESPOND: "to_wire.response",
}


class Conversion(NamedTuple):
    """A conversion of one value. `label` names the value in an error message.

    With `omit`, undeclared fields are dropped. A `returned` value may be a response instead.
    `layout` tells some actions where to apply. They may follow a `first` conversion.
    """

    action: Action
    wanted: Type = t.ANY
    label: str = ""
    omit: bool = False
    returned: bool = False
    layout: object = None
    first: Conversion | None = None
    always_fails: bool = False  # so the error is the program's, not a client's

    def runtime_call(self, handler: str) -> tuple[str, tuple[object, ...]]:
        """Return the function in `ops`, `std` or `codecs`, and its arguments after the value."""
        if self.action in _WITH_LAYOUT:
            return f"codecs.{_WITH_LAYOUT[self.action]}", (self.layout,)
        if self.action in COMPUTED_NAMES:
            return COMPUTED_NAMES[self.action], (self.layout,)
        if self.action is Action.CHECK:
            assert self.wanted.ref is not None
            method, label = ("returned", handler) if self.returned else ("typed", self.label)
            return f"codecs.{method}", (runtime_type(self.wanted.ref), label)
        return _FUNCTIONS.get(self.action) or f"ops.as_{self.wanted.kind.lower()}", ()


def action_for(declarations: Declarations, found: Type, wanted: Type) -> Action | None:
    """Return what it takes for a value that fits `wanted` to be one at run time, if anything."""
    if wanted.ref is None or not _Comparison(declarations).differs(found, wanted):
        return None
    is_number = found.kind in t.NUMBERS and found.absence <= wanted.absence
    if wanted.ref.constraints:
        return Action.CHECK
    return Action.WIDEN if is_number else Action.CHECK


def is_widened(wanted: Type) -> bool:
    """Return whether Ints become this type."""
    return wanted.kind in ("Decimal", "Float")


class _Comparison:
    def __init__(self, declarations: Declarations) -> None:
        self._declarations = declarations
        self._seen: set[tuple[str, str]] = set()  # records may be recursive

    def differs(self, found: Type, wanted: Type) -> bool:
        if wanted.dynamic or found.kind in ("Never", "Unit"):
            return False
        is_unproved = found.dynamic or (found.absence and not wanted.absence)
        if is_unproved or (wanted.ref and wanted.ref.constraints):
            return True
        return any(self._member_differs(one, wanted) for one in found.options)

    def _member_differs(self, found: Type, wanted: Type) -> bool:
        if wanted.kind == "Record":
            return self._record_differs(found, wanted)
        if wanted.item is None:
            return (found.may_be_int or found.dynamic) and is_widened(wanted)
        if wanted.parts:
            return not found.parts or any(map(self.differs, found.parts, wanted.parts))
        fields = self._declarations.fields(found)
        items = [found.element] if fields is None else fields.values()
        lacks_int_keys = wanted.key is not None and found.key is None
        has_other_keys = lacks_int_keys or wanted.key_ref not in (None, found.key_ref)
        return any(has_other_keys or self.differs(item, wanted.item) for item in items)

    def _record_differs(self, found: Type, wanted: Type) -> bool:
        if found.kind != "Shape":
            if found.name == wanted.name or (found.name, wanted.name) in self._seen:
                return False
            self._seen.add((found.name, wanted.name))
        given, fields = self._declarations.fields(found), self._declarations.fields(wanted) or {}
        if given is None:
            return True
        is_narrowed = found.name == wanted.name and given.keys() == fields.keys()
        if is_narrowed and all(given[name] in (one, one.present) for name, one in fields.items()):
            return False  # the record itself, after a test of its optional fields
        certain = {name for name, field in given.items() if not field.omissible}
        if (
            given.keys() - {*fields, RECORD_MARK}
            or self._declarations.completed(wanted.name) - certain
            or (self._declarations.whole(found) and not self._declarations.is_patch(wanted))
        ):
            return True
        return any(self.differs(given[name], fields[name]) for name in fields if name in given)
