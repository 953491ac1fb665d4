"""Finds the stored data that decides a value, through conditions and keys too.

if accounts[name].is_admin { ["admin"] } else { [] }        the field `is_admin` of `accounts`
"""

from collections.abc import Iterator
from typing import NamedTuple

from ...flow import values as v
from ...flow.calls import Outcome, field_of
from ...flow.values import UNIT, Value
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Items, items_of


class StoredPart(NamedTuple):
    """A `field` of the rows that a `read` finds. Without one, their value or their presence."""

    slot: n.Slot
    field: str
    read: Outcome


def stored_parts(*values: Value, apart_from: Value = UNIT) -> Iterator[StoredPart]:
    """Yield what decides some values. A password that is only checked decides nothing."""
    pending, seen = [(value, "") for value in values], set()
    while pending:
        value, field = pending.pop()
        if (value.digest, field) in seen or value.digest == apart_from.digest:
            continue
        seen.add((value.digest, field))
        if isinstance(value, Outcome) and value.slot:
            yield StoredPart(value.slot, field, value)
        if value.operator != "check_password":
            pending += _operands(value, field)


def _operands(value: Value, field: str) -> list[tuple[Value, str]]:
    """Return what a field of a value is made from, each with the field that is taken of it."""
    operator, operands = value.operator, value.operands
    if operator.startswith("."):
        return [(operands[0], operator[1:])]
    if field and operator in ("with", "record"):
        return [(field_of(value, field), "")]
    keeps_rows = operator == "item" or items_of(operator, len(operands)) in (Items.SOME, Items.ONE)
    has_field = {"if": (1, 2), "merge": (0, 1)}.get(operator, (0,) if keeps_rows else ())
    return [(operand, field if at in has_field else "") for at, operand in enumerate(operands)]


def field_in_branches(row: Value, field: str) -> Value:
    """Return a field of a row that is present, without the conditions that do not change it."""
    if not field or row.operator != "if":
        return field_of(row, field) if field else row
    test, *branches = row.operands
    present = (branch for branch in branches if branch.digest != UNIT.digest)
    fields = {x.digest: x for x in (field_in_branches(branch, field) for branch in present)}
    match [*fields.values()]:
        case [then, otherwise]:
            return v.choice(test, then, otherwise)
        case [only]:
            return only
    return UNIT
