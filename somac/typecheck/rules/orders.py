"""Decides which keys of `sort_by`, `min_by`, `max_by` and `agg` have the order of their type."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import BUILTINS
from ...resolve.code.call_syntax import literal_string
from .. import model as t
from ..declarations import Declarations
from ..model import Type

AGGREGATES = ("sum_by", "avg_by", "group_by", "agg")
KEYED = tuple(
    name
    for name, builtin in BUILTINS.items()
    if any(
        key.type == "FieldName | Lambda" for form in builtin.signatures for key in form.parameters
    )
)
"""The builtins whose keys may be lambdas."""
DIRECTIONS = {"": False, "asc": False, "ascending": False, "desc": True, "descending": True}


class SortKey(NamedTuple):
    """A field's name or a lambda, and the argument that gives its direction."""

    by: n.Expr
    direction: n.Expr | None = None


def typed_fields(declarations: Declarations, row: Type) -> dict[str, Type]:
    """Return the fields of a row that are ordered and grouped by their type."""
    options = [declarations.fields(one) or {} for one in row.present.options]
    fields = {name: t.join_all(one.get(name, t.ANY) for one in options) for name in options[0]}
    return {
        name: field.when_read
        for name, field in fields.items()
        if not field.dynamic and is_ordered(field)
    }


def named_fields(
    declarations: Declarations,
    rows: n.Expr,
    keys: Sequence[n.Expr],
    type_of: Callable[[n.Node], Type],
) -> dict[str, Type]:
    """Return the typed fields that keys, or the measures of `agg`, may name."""
    fields = typed_fields(declarations, type_of(rows).element)
    named = [literal_string(key) for key in keys if type_of(key).kind != "Lambda"]
    used = {*named, *(name.rpartition(":")[0] for name in named if name)}
    return {name: field for name, field in fields.items() if name in used or None in used}


def has_typed_items(items: Type) -> bool:
    """Return whether `sort` needs the type of a List's items to order them."""
    return items.element.kind in ("Variant", "List")


def is_ordered(key: Type) -> bool:
    """Return whether values of a type may have an order."""
    if key.kind == "List":
        return all(map(is_ordered, key.parts or (key.element,)))
    return key.dynamic or key.kind in (*t.SCALARS, "Variant", "Unit")


def sort_keys(
    declarations: Declarations, args: Sequence[n.Expr], type_of: Callable[[n.Node], Type]
) -> list[SortKey]:
    """Return the keys in the arguments of `sort_by`.

    What follows a key is its direction, unless it is a lambda or names a known field.
    """
    fields = declarations.fields(type_of(args[0]).element.options[0]) or {}
    found: list[SortKey] = []
    for arg in args[1:]:
        name = literal_string(arg)
        is_key = isinstance(arg, n.Lambda) or type_of(arg).kind == "Lambda"
        is_key = is_key or (name in fields and name not in DIRECTIONS)
        if is_key or not found or found[-1].direction is not None:
            found.append(SortKey(arg))
        else:
            found[-1] = found[-1]._replace(direction=arg)
    return found


def key_count(args: Sequence[n.Expr], type_of: Callable[[n.Node], Type]) -> int:
    """Return how many of the arguments after the rows of `agg` are keys. The rest are measures."""
    count = 1
    for arg in args[1:-1]:
        name = literal_string(arg)
        if type_of(arg).kind != "Lambda" and (not name or name == "count" or ":" in name):
            break
        count += 1
    return count


def enums_in(declarations: Declarations, key: Type) -> list[str]:
    """Return the names of the sum types whose variants a key may contain."""
    if key.dynamic or key.members:
        return list(declarations.program.sums)
    if key.kind == "List":
        return [*enums_in(declarations, one) for one in key.parts or (key.element,)]
    return [key.name] if key.kind == "Variant" else []
