"""Resolves a field name that is computed, as in `cards |> sort_by(column)`, for declared records.

The name is converted where it is evaluated, before any row is read. So the same happens with and
without an index, and for no rows.
"""

from collections.abc import Mapping
from typing import NamedTuple

from somart.core.values.field_names import LOOKUP

from ...frontend import nodes as n
from ...resolve.code.call_syntax import literal_string
from ..context import BodyContext
from ..conversions import Action
from ..findings import UNUSABLE_ARGUMENT, ComputedName
from ..model import MAPS, NUMBERS, Type

_NEVER_A_NAME = (*NUMBERS, *MAPS, "Bool", "Bytes", "List", "Date", "DateTime", "UUID")


class _Rows(NamedTuple):
    """The name of the rows' record type, and the wire name of each field."""

    record: str
    wire_names: Mapping[str, str]


def note_field_name(
    context: BodyContext, builtin: str, name: n.Expr, *lists: n.Expr, is_measure: bool = False
) -> None:
    """Record that `name` must be a field of the items of all `lists`, if they are declared.

    With `is_measure`, a colon and a function follow the field, as in `"price:sum"`.
    """
    if literal_string(name) is not None or context.type(name).kind == "Lambda":
        return
    rows = _common_rows(context, [context.type(items).element for items in lists])
    if rows is None:
        context.facts.named_rows[id(name)] = lists
        return
    context.facts.computed_names[id(name)] = ComputedName(
        builtin, rows.record, rows.wire_names, is_measure
    )
    action = Action.MEASURE if is_measure else Action.FIELD_NAME
    context.convert_last(name, action, (builtin, rows.record, rows.wire_names))
    if (given := context.type(name)).kind in _NEVER_A_NAME:
        message = f"`{builtin}` needs the name of a field, but got {given}, so the call fails"
        fix = f"pass one of these Strings: {', '.join(rows.wire_names)}"
        context.trap(UNUSABLE_ARGUMENT, name, given, message, fix)
        conversions = context.facts.last_conversions
        conversions[id(name)] = conversions[id(name)]._replace(always_fails=True)


def note_looked_up_name(context: BodyContext, name: n.Expr, record: Type) -> None:
    """Let `row[name]` read the field by which `sort_by(name)` sorts, also for a wire name."""
    is_computed = literal_string(name) is None and context.type(name).kind == "String"
    rows = declared_rows(context, record) if is_computed else None
    if rows is not None and any(field != wire for field, wire in rows.wire_names.items()):
        context.convert_last(name, Action.FIELD_NAME, (LOOKUP, rows.record, rows.wire_names))


def _common_rows(context: BodyContext, items: list[Type]) -> _Rows | None:
    """Return the fields that both sides of a join have, or simply those of one List."""
    first, *others = (declared_rows(context, item) for item in items)
    if first is None:
        return None
    for other in others:
        if other is None:
            return None
        shared = {x: wire for x, wire in first.wire_names.items() if x in other.wire_names}
        first = _Rows(f"{first.record} joined with {other.record}", shared)
    return first


def declared_rows(context: BodyContext, item: Type) -> _Rows | None:
    """Describe a value whose fields are all known, or a union of those. Return None otherwise."""
    declarations, wire_names = context.declarations, dict[str, str]()
    for option in item.present.options:
        fields = declarations.fields(option)
        if not fields:
            return None
        shape = option._replace(fields=fields)
        for field in fields:
            wire_names.setdefault(field, declarations.layouts.field(shape, field)[0])
    records = dict.fromkeys(option.name or "the row" for option in item.present.options)
    return _Rows(" | ".join(records), wire_names)
