"""The fields of the slot properties `unique` and `indexed`, and where `unique` is enforced."""

from ...frontend import nodes as n
from ...frontend.program import Program
from .scale_settings import consistency_of
from .slot_properties import UNIQUE

FieldSets = tuple[tuple[str, ...], ...]


def fields_of(prop: n.Property, name: str = UNIQUE) -> tuple[str, ...]:
    """Return the fields of the property `name`; none if `prop` is malformed or another one."""
    names = [arg.value for arg in prop.args if isinstance(arg, n.Str)]
    valid = prop.name == name and len(names) == len(prop.args)
    return tuple(dict.fromkeys(names)) if valid else ()


def field_path(field: str) -> tuple[list[str], bool]:
    """Return the names in `address.zip` or `lowercase(email)`, and whether case is ignored."""
    inner = field.removeprefix("lowercase(")
    return inner.removesuffix(")").split("."), inner != field


def unique_fields(program: Program, slot: n.Slot) -> FieldSets:
    """Return the fields of each `unique` of a slot."""
    return tuple(dict.fromkeys(filter(None, map(fields_of, slot.properties))))


def can_enforce_unique(cell: n.Cell, replicated: bool) -> bool:
    """Return whether transactions on a slot of `cell` are serializable."""
    return not replicated or consistency_of(cell) == "strong"
