"""The slot property `unique(email)`: its fields, its indexes and where it can be enforced."""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.program import Program
from .scale_settings import consistency_of

UNIQUE = "unique"

FieldSets = tuple[tuple[str, ...], ...]


def fields_of(prop: n.Property) -> tuple[str, ...]:
    """Return the fields that a `unique` property names; none if it is malformed or another one."""
    names = [arg.value for arg in prop.args if isinstance(arg, n.Str)]
    valid = prop.name == UNIQUE and len(names) == len(prop.args)
    return tuple(dict.fromkeys(names)) if valid else ()


def unique_fields(program: Program, slot: n.Slot) -> FieldSets:
    """Return the fields of each `unique` of a slot, unless the program defines that property."""
    found = tuple(dict.fromkeys(filter(None, map(fields_of, slot.properties))))
    if found and any(c.kind == "property" and c.name == UNIQUE for c in program.all_cells):
        return ()
    return found


def can_enforce_unique(cell: n.Cell, replicated: bool) -> bool:
    """Return whether transactions on a slot of `cell` are serializable."""
    return not replicated or consistency_of(cell) == "strong"


def with_unique(indexes: FieldSets, unique: FieldSets) -> FieldSets:
    """Return a slot's indexes together with those in which its writes look for duplicates."""
    from somart.model.query import field_columns

    needed = filter(None, (field_columns(tuple(sorted(fields))) for fields in unique))
    return tuple(dict.fromkeys((*indexes, *needed)))
