"""Decides which type names are built in."""

from somart.core.values.scalars import FORMATS

from .. import nodes as n
from ..program import Program, slots_of

FORMATTED = tuple(FORMATS)
"""The types whose values are Strings in a canonical form (`somart/core/values/dates.py`)."""


def formatted_types(program: Program) -> frozenset[str]:
    """Return those of `FORMATTED` that the program has, and does not declare itself."""
    declared = {*program.records, *program.sums}
    return frozenset(FORMATTED).difference(declared)


def has_int_keys(program: Program, declared: n.TypeRef) -> bool:
    """Return whether a type is a Map with Int keys."""
    is_keyed = declared.name == "Map" and len(declared.args) == 2
    return is_keyed and declared.args[0].name in ("Int", "BigInt")


def tuple_key(slot: n.Slot) -> tuple[str, ...]:
    """Return the types of the components of a slot's key; none unless it is a tuple."""
    key = slot.type.args[0] if slot.type.args else None
    return tuple(part.name for part in key.args) if key and key.name == n.TUPLE else ()


def has_tuple_keys(program: Program) -> bool:
    """Return whether any slot of the program has tuple keys."""
    return any(tuple_key(slot) for cell in program.all_cells for slot in slots_of(cell).values())
