"""The types of values that are partly untyped, for `lost_types.py`.

    from_json(cached) ?? lines    // checked as `List<Line>`
    { ...extra, sku: line.sku }   // checked as `{ sku: String }`

Such a value may have other fields or another type, so `soma fix` never declares these types.
"""

from __future__ import annotations

from collections.abc import Mapping

from ...frontend import nodes as n
from ...resolve.code.call_syntax import listed_keys, literal_string
from .. import model as t
from ..context import BodyContext
from ..model import Type
from .exact_rules import owned_fields

_COMBINING = (n.If, n.Match, n.ListLit, n.Call)
_UPDATES = (n.MAP_LITERAL, "map", "with", "without", "merge")
_JOINS = ("inner_join", "left_join", "join")
_BUILTINS = frozenset({*_UPDATES, *_JOINS, "push", "concat"})


def mixes_types(context: BodyContext, types: Mapping[int, Type]) -> bool:
    """Return whether typed values meet untyped data in a body whose nodes have these `types`."""
    nodes, result = context.resolution.nodes(context.body), types.get(id(context.body.root), t.ANY)
    assigned, untyped = set[str](), set[str]()  # variables that are given typed, untyped values
    for node in nodes:
        if type(node) is n.Return:
            result = t.join(result, types.get(id(node.value), t.NEVER))
        elif type(node) is n.Assign and t.affects_results(types.get(id(node.value), t.ANY)):
            assigned.add(node.name)
        elif type(node) is n.Assign and t.has_untyped_part(types.get(id(node.value), t.NEVER)):
            untyped.add(node.name)
        elif isinstance(node, _COMBINING) or (type(node) is n.Binary and node.op in ("??", "+")):
            kind = types.get(id(node), t.NEVER)
            may_mix = kind.kind not in t.SCALARS and t.has_untyped_part(kind)
            if may_mix and typed_part(context, types, node) is not kind:
                return True
    if assigned or untyped:
        for node in nodes:
            if type(node) is n.Name and (node.name in assigned or node.name in untyped):
                kind = types.get(id(node), t.NEVER)
                is_hidden = node.name in assigned and t.has_untyped_part(kind)
                if is_hidden or t.typed_alternative(kind) is not kind:
                    return True
    return t.typed_alternative(result) is not result


def typed_part(context: BodyContext, types: Mapping[int, Type], node: n.Node) -> Type:
    """Return the type that a node would have without its untyped operands and computed keys."""
    kind, known = types[id(node)], t.NEVER
    is_untyped = kind.kind in ("Any", "List") and kind.element.kind == "Any"
    if isinstance(node, n.Call) and node.name in _BUILTINS and node.args[1:]:
        is_vague = is_untyped or "Map" in (kind.kind, kind.element.kind)
        if is_vague and not kind.key and context.resolution.builtin(context.body, node):
            known = _builtin_result(context, node, [types.get(id(x), t.ANY) for x in node.args])
    elif is_untyped and type(node) is n.ListLit and not kind.parts:
        known = t.list_of(t.join_all(types.get(id(x), t.ANY) for x in node.items))
    elif is_untyped and type(node) is n.Binary and node.op == "+":
        sides = (types.get(id(x), t.ANY) for x in (node.left, node.right))
        known = t.join_all(side for side in sides if side.kind == "List")
    known = t.typed_alternative(known)
    return known if t.affects_results(known) else t.typed_alternative(kind)


def _builtin_result(context: BodyContext, call: n.Call, given: list[Type]) -> Type:
    if call.name == "push":
        return t.list_of(t.join(given[0].element, given[1]))
    if call.name == "concat":
        return t.join_all(kind for kind in given if kind.kind == "List")
    if call.name in _JOINS:
        return t.list_of(t.shape(_fields(context, given[1].element, given[0].element)))
    if call.name == "merge":
        return t.shape(_fields(context, *given))
    fields, names = _fields(context, given[0]), list(map(literal_string, call.args))
    if call.name == "without":
        removed = list(map(literal_string, listed_keys(call.args[1:])))
        return t.shape({name: kind for name, kind in fields.items() if name not in removed})
    start = 1 if isinstance(call, n.Update) else 0
    entries = zip(names[start::2], given[start + 1 :: 2], strict=False)
    return t.shape(fields | {name: kind for name, kind in entries if name is not None})


def _fields(context: BodyContext, *maps: Type) -> dict[str, Type]:
    """Return the known fields of some Maps. A later one replaces those of an earlier one."""
    fields: dict[str, Type] = {}
    for member in (member for kind in maps for member in kind.options):
        fields |= owned_fields(context, member) or {}
    return fields
