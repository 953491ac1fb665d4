"""Decides which type names are built in. In older editions, other names are documentation."""

from __future__ import annotations

from .program import Program

ALWAYS = frozenset({"String", "Int", "BigInt", "Float", "Bool", "List", "Map"})
FORMATTED = ("UUID", "Date", "DateTime")
"""The types whose values are Strings in a canonical form (`somart/values/dates.py`)."""


def formatted_types(program: Program) -> frozenset[str]:
    """Return those of `FORMATTED` that the program has, and does not declare itself."""
    declared = {*program.records, *program.sums}
    return frozenset(FORMATTED).difference(declared) if program.since("2028") else frozenset()
