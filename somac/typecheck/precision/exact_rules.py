"""The exact types of the expressions that are compiled as `Any` although their operands have types.

Released programs pass `check` and sort their rows as they do because of that `Any`, so these types
only serve `lost_types.py`, which reports where they would make a difference.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from ...frontend import nodes as n
from ...frontend.base.limits import TYPE_SIZE
from ...resolve.code.call_syntax import literal_string
from .. import model as t
from ..context import BodyContext
from ..model import Absence, Type
from ..rules.builtin_calls import Call


def nodes_with_rules(nodes: Iterable[n.Node]) -> list[n.Node]:
    """Return the nodes for which `exact_type` may know more. A search skips the others."""
    return [
        node
        for node in nodes
        if type(node) in (n.If, n.Match, n.ListLit, n.Method, n.Propagate)
        or (isinstance(node, n.Call) and node.name in _BUILTINS)
        or (type(node) is n.Field and node.name == "values")
        or (type(node) is n.Binary and node.op == "??")
    ]


def exact_type(context: BodyContext, node: n.Node) -> Type | None:
    """Return the type of an expression whose operands are typed, or None if no rule knows more."""
    match node:
        case n.If() | n.Match():
            return _branches(context, node)
        case n.ListLit(items) if items:
            item, kind = _union(map(context.type, items)), context.type(node)
            return item and t.list_of(item)._replace(parts=kind.parts, filled=True)
        case n.Call(name, args) if name in _BUILTINS and args and not context.type(node).fields:
            is_builtin = context.resolution.builtin(context.body, node) is not None
            return _BUILTINS[name](Call(context, node, name, args)) if is_builtin else None
        case n.Field(record, "values") | n.Method(record, "values", ()):
            value = _any_field(context, context.type(record))
            return value and t.list_of(value)
        case n.Method(record, n.INDEX | "get", (key,)) if context.type(key).kind == "String":
            value = _any_field(context, context.type(record))
            return value and value.optional(Absence.UNCHECKED)
        case n.Binary("??", value, default) if context.type(default).fields == {}:
            return _partial(context, context.type(value).present)
        case n.Propagate(value) if context.type(value).members:
            return t.join_all(_unwrapped(context, x) for x in context.type(value).options)
    return None


def tuple_with_items(kind: Type) -> Type | None:
    """Return a mixed tuple with the union of its parts as its item type, or None for another type.

    Only an index or a pattern reads the parts. `first`, `reverse` and loops read that item type.
    """
    if not (kind.kind == "List" and kind.parts and kind.element.kind == "Any"):
        return None
    item = _union(kind.parts) if any(map(t.affects_results, kind.parts)) else None
    return item and kind._replace(item=item)


def _union(types: Iterable[Type]) -> Type | None:
    """Return a union without a limit on its members, or None if one is untyped or all are huge."""
    kinds = list(types)
    joined = t.join_all(kinds)
    if joined.kind != "Any" or any(kind.kind == "Any" for kind in kinds):
        return None if joined.dynamic else joined
    present = (kind for kind in kinds if kind.kind not in ("Unit", "Never"))
    members = {str(member.present): member.present for kind in present for member in kind.options}
    size = sum(member.size for member in members.values())
    union = Type("Union", members=tuple(members.values()), declared=True, size=size)
    return union if size <= TYPE_SIZE else None


def _branches(context: BodyContext, node: n.If | n.Match) -> Type | None:
    """Return the type of the branches. Beside a Map with Int keys, `{}` is such a Map too."""
    kinds = [kind for leaf, kind in context.results(node) if leaf is not node]
    if any(kind.key for kind in kinds):
        return _union(kind for kind in kinds if kind.fields != {})
    return _union(kinds) if context.type(node).kind == "Any" else None


def _any_field(context: BodyContext, record: Type) -> Type | None:
    """Return the type of a field whose name is computed, or None if this is no record."""
    is_record = all(member.kind in t.MAPS for member in record.options) and record.kind != "Map"
    return _values(context, [record]) if is_record else None


def _unwrapped(context: BodyContext, result: Type) -> Type:
    """Return what `?` gives for one of the results of a handler."""
    fields = context.declarations.fields(result) or {}
    if result.is_outcome:  # a handler returns it when its own `?` meets a failure
        return t.NEVER
    return fields.get("value", t.NEVER if "error" in fields else result)


def _values(context: BodyContext, maps: Iterable[Type]) -> Type:
    """Return the type of all values in some Maps and records."""
    values: list[Type] = []
    for member in (member for kind in maps for member in kind.options):
        fields = context.declarations.fields(member)
        values += [member.element] if fields is None else fields.values()
    return t.join_all(values)


def _with(call: Call) -> Type:
    added = map(call.context.type, call.args[2::2])
    return t.map_of(t.join_all([_values(call.context, [call.type(0)]), *added]))


def _large_record(call: Call) -> Type | None:
    """Return the type of a literal that exceeds `TYPE_SIZE`, with its largest fields untyped."""
    names = [literal_string(key) for key in call.args[::2]]
    if None in names or len(call.args) % 2 or call.context.type(call.node).kind != "Map":
        return None
    fields = dict(zip(map(str, names), map(call.context.type, call.args[1::2]), strict=True))
    for name in sorted(fields, key=lambda name: -fields[name].size):
        fields[name] = t.CUT_OFF
        if (record := t.shape(fields)).fields:
            return record
    return call.context.type(call.node)


def _map(call: Call) -> Type | None:
    is_literal = call.type(0).kind in t.SCALARS
    return t.map_of(t.join_all(map(call.context.type, call.args[1::2]))) if is_literal else None


def _merge(call: Call) -> Type | None:
    sides = call.type(0), call.type(1)
    fields = [owned_fields(call.context, side) for side in sides]
    if fields[0] is None or fields[1] is None:
        return t.map_of(_values(call.context, sides))
    if any(map(call.context.declarations.is_patch, fields[1].values())):
        return None  # the spread changes a nested patch, as `patches.py` describes
    merged = fields[0] | fields[1]
    certain = {name for at in (0, 1) if not sides[at].absence for name in fields[at] or ()}
    return t.shape(_omissible(merged) | {name: merged[name] for name in certain})


def _joined_rows(call: Call) -> Type | None:
    left, right = (owned_fields(call.context, row) for row in (call.item, call.type(1).element))
    if left is None or right is None:
        return None
    if call.name == "left_join":
        right = _omissible(right)
    return t.list_of(t.shape(right | left))


def _omissible(fields: dict[str, Type]) -> dict[str, Type]:
    return {name: field._replace(omissible=True) for name, field in fields.items()}


def _partial(context: BodyContext, record: Type) -> Type:
    """Return the type of a record that may lack any of its fields."""
    fields = owned_fields(context, record)
    return t.shape(_omissible(fields), name=record.name) if fields else record


def owned_fields(context: BodyContext, record: Type) -> dict[str, Type] | None:
    """Return the fields of a record, which keep their wire names in another one."""
    fields = context.declarations.fields(record)
    if fields is None:
        return None
    return {name: x._replace(owner=x.owner or record.name) for name, x in fields.items()}


def _flatten(call: Call) -> Type:
    members = call.item.options
    return t.list_of(t.join_all(x.element if x.kind == "List" else x for x in members))


def _concat(call: Call) -> Type | None:
    if not call.args[1:]:
        return call.type(0)
    may_join_lists = all(call.type(at).kind in ("Any", "List") for at in (0, 1))
    return None if may_join_lists else t.STRING


def _list(call: Call) -> Type | None:
    added = map(call.context.type, call.args[1:])
    is_appended = call.type(0).kind == "List" and len(call.args) > 1
    return t.list_of(t.join_all([call.item, *added])) if is_appended else None


_BUILTINS: dict[str, Callable[[Call], Type | None]] = {
    "with": _with,
    n.MAP_LITERAL: lambda call: _large_record(call) or _map(call),
    "map": _map,
    "merge": _merge,
    "without": lambda call: t.map_of(_values(call.context, [call.type(0)])),
    "pluck": lambda call: t.list_of(_any_field(call.context, call.item) or t.ANY),
    "select": lambda call: t.list_of(_partial(call.context, call.item)),
    "flatten": _flatten,
    "list": _list,
    "concat": _concat,
    "regex_find": lambda call: t.list_of(t.STRING).optional(Absence.UNCHECKED),
    "regex_find_all": lambda call: t.list_of(t.STRING),
    **dict.fromkeys(("inner_join", "left_join", "join"), _joined_rows),
    "word_count": lambda call: t.map_of(t.INT),
}
