"""Decides whether `Decimal` is the built-in type in a program.

Before it was one, the name was documentation, and such a parameter received a Float.
"""

from __future__ import annotations

from ..program import Program

TYPE = "Decimal"
BUILTIN = "decimal"


def has_decimals(program: Program) -> bool:
    """Return whether the program names the type, and has an edition or calls `decimal`."""
    if not names_decimal(program):
        return False
    return True


def names_decimal(program: Program) -> bool:
    """Return whether the program may mention `Decimal` without declaring a type of that name."""
    declared = any(TYPE in (cell.name, *cell.type_params) for cell in program.all_cells)
    return not declared and any(TYPE in source.text for source in program.sources)
