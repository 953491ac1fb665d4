"""Finds code that expects more of `next_id()` than it promises: an order, or a small number."""

from collections.abc import Collection, Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import has_trait
from ...frontend.diagnostics import Diagnostic
from ...plan.code import Code, Source
from ...plan.pipelines import pipelines_of
from ...resolve.annotations.scale_settings import consistency_of
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.data_flow.id_flow import ITSELF, IdWrite, id_writes
from ..context import CheckContext, diagnose

_FROM_THE_END = ("reverse", "last")
_NEW_ITEMS = ("map", "flatten", "agg")
_INEQUALITIES = ("<", "<=", ">", ">=")
_LARGEST_ID = 2**53 - 1
_MOST_STEPS = 50
"""A recursive helper would be followed forever."""


class _Call(NamedTuple):
    """A builtin that is applied to a List, with its further arguments."""

    node: n.Node
    name: str
    args: Sequence[n.Node]


def check_id_uses(context: CheckContext) -> Iterator[Diagnostic]:
    """Report orders by ids that do not follow time, and about fields that are too narrow."""
    writes = id_writes(context.program)
    for write in writes:
        yield from _narrow_fields(context, write)
    unordered = [
        write for write in writes if consistency_of(write.slot[0]) in ("eventual", "causal")
    ]
    if unordered:
        yield from _orders(context, unordered)


def _narrow_fields(context: CheckContext, write: IdWrite) -> Iterator[Diagnostic]:
    row = context.types.declarations.type(write.slot[1].type).element
    if (record := context.program.records.get(row.name)) is None:
        return
    for field in record.fields:
        if field.name in write.value_parts and (bound := _upper_bound(field)) is not None:
            message = (
                f"field '{field.name}' gets an id from next_id(), but is limited to {bound}: "
                "after a restore, ids are larger, and this write fails"
            )
            fix = f"remove the upper bound of '{field.name}' in type '{row.name}'"
            yield diagnose("W174", message, write.node, fix)


def _upper_bound(field: n.Param) -> int | None:
    """Return a field's largest value, if an id can exceed it."""
    for constraint in field.type.constraints:
        match constraint.name, constraint.args:
            case "le" | "lt", (n.Int(bound),) if bound < _LARGEST_ID:
                return bound
    return None


def _orders(context: CheckContext, writes: list[IdWrite]) -> Iterator[Diagnostic]:
    code = pipelines_of(context.program).code
    nodes = ((body, node) for body in context.bodies for node in context.resolution.nodes(body))
    queries = [query for body, node in nodes if (query := _query(code, body, node))]
    # What only begins a longer query is judged as a part of that one.
    continued = {id(call.node) for _, calls in queries for call in calls[:-1]}
    diagnostics: dict[int, Diagnostic] = {}
    for source, calls in queries:
        if not calls or id(calls[-1].node) in continued:
            continue
        cell, slot = source.slot
        own = [write for write in writes if write.slot[1] is slot]
        if (node := _ordering_call(source, calls, own)) is not None:
            message = (
                f"this orders '{slot.name}' by an id, but under `{consistency_of(cell)}`, ids do "
                "not follow time: each node draws from its own block"
            )
            fix = (
                "store `now_ms()` in a field and order by that, as in "
                '`sort_by("created", "desc")`, or use `consistency: strong`'
            )
            diagnostics[id(node)] = diagnose("W173", message, node, fix)
    yield from diagnostics.values()


def _query(code: Code, body: Body, node: n.Node) -> tuple[Source, list[_Call]] | None:
    """Return the slot whose rows an expression lists, and the builtins that it applies to them."""
    calls: list[_Call] = []
    for _ in range(_MOST_STEPS):
        if source := code.source(body, node):
            return source, calls[::-1]
        name, args = code.builtin(body, node)
        variable = code.variable(body, node)
        if name and args:
            calls.append(_Call(node, name, args[1:]))
            node = args[0]
        elif isinstance(node, n.Field) and node.name == "last":
            calls.append(_Call(node, "last", ()))
            node = node.target
        elif variable and (definition := code.definition(body, variable)):
            node = definition
        elif isinstance(node, n.Call) and (edge := next(code.graph.edges_at(body, node), None)):
            body = edge.callee
            node = body.root
        elif isinstance(node, n.Block) and node.statements:
            node = node.statements[-1]
        elif isinstance(node, n.ExprStmt | n.Return):
            node = node.value
        else:
            break
    return None


def _ordering_call(source: Source, calls: list[_Call], writes: list[IdWrite]) -> n.Node | None:
    """Return the call that orders a query's rows by an id, or that compares ids by size."""
    key_parts = {*write.key_parts for write in writes}
    value_parts = {*write.value_parts for write in writes}
    parts = key_parts if source.part == "keys" else value_parts
    calls = list(takewhile(lambda call: call.name not in _NEW_ITEMS, calls))
    # Only the first key of a sort matters. An id is a good way to break ties, also in a cursor.
    for node, name, args in reversed(calls):
        if has_trait(name, "sorts"):
            return node if _sorts_by_id(name, args, parts) else None
    for node, name, args in calls:
        is_by_key = bool(key_parts) and source.part != "list" and name in _FROM_THE_END
        if is_by_key or any(_compares_ids(arg, parts) for arg in args):
            return node
    return None


def _sorts_by_id(name: str, args: Sequence[n.Node], parts: Collection[str]) -> bool:
    if name == "sort" or not args:
        return ITSELF in parts
    if isinstance(args[0], n.Lambda):
        return _is_id(args[0].body, args[0].param, parts)
    return literal_string(args[0]) in parts


def _compares_ids(test: n.Node, parts: Collection[str]) -> bool:
    if not isinstance(test, n.Lambda):
        return False
    return any(
        _is_id(operand, test.param, parts)
        for node in walk(test.body)
        if isinstance(node, n.Binary) and node.op in _INEQUALITIES
        for operand in (node.left, node.right)
    )


def _is_id(node: n.Node, item: str, parts: Collection[str]) -> bool:
    """Return whether an expression is one of the `parts` of the variable `item`."""
    match node:
        case n.Name(name):
            return name == item and ITSELF in parts
        case n.Field(n.Name(name), field):
            return name == item and field in parts
        case n.Method(n.Name(name), n.INDEX, (n.Int(position),)):
            return name == item and str(position) in parts
        case n.Unary("-", operand):
            return _is_id(operand, item, parts)
    return False
