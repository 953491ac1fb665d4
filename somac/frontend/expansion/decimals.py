"""Decides whether `Decimal` is the built-in type in a program.

Before it was one, the name was documentation, and such a parameter received a Float.
"""

from __future__ import annotations

from .. import nodes as n
from ..ast_walk import walk
from ..program import Program

TYPE = "Decimal"
BUILTIN = "decimal"


def has_decimals(program: Program) -> bool:
    """Return whether the program names the type, and has an edition or calls `decimal`."""
    if not names_decimal(program):
        return False
    if program.has.decimals:
        return True
    return BUILTIN not in program.handlers and any(
        isinstance(node, n.Call) and node.name == BUILTIN and not node.bare
        for cell in program.cells
        for node in walk(cell)
    )


def names_decimal(program: Program) -> bool:
    """Return whether the program may mention `Decimal` without declaring a type of that name."""
    declared = any(TYPE in (cell.name, *cell.type_params) for cell in program.all_cells)
    return not declared and any(TYPE in source.text for source in program.sources)
