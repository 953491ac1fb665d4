"""Matches a computed name to the fields of a record. The compiler and the runtime share it."""

from collections.abc import Mapping

LOOKUP = "[]"
"""Takes the place of a builtin's name for `row[name]`, `row.get(name)` and `row.has(name)`."""


def declared_field(builtin: str, name: str, wire_names: Mapping[str, str]) -> str | None:
    """Return the field that has this name or wire name, or None if the builtin must fail."""
    if name in wire_names:
        return name
    if builtin == "sort_by" and not name:
        return name  # an empty parameter asks for no order
    unknown = name if builtin == LOOKUP else None  # a lookup may find nothing
    return next((field for field, wire in wire_names.items() if wire == name), unknown)
