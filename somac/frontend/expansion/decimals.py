"""Decides whether `Decimal` is the built-in type in a program."""

from ..program import Program, per_program

TYPE = "Decimal"


@per_program
def has_decimals(program: Program) -> bool:
    """Return whether the program may mention `Decimal` without declaring a type of that name."""
    declared = any(TYPE in (cell.name, *cell.type_params) for cell in program.all_cells)
    return not declared and any(TYPE in source.text for source in program.sources)
