"""Finds code that expects more of `next_id()` than it promises: an order, or a small number."""

from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from ...analyses.id_flow import draws_ids
from ...flow.origins import OriginFinder, Role
from ...flow.term_graph import term_graph
from ...flow.terms import Origin, Path
from ...flow.texts import CONTENT
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect, has_trait
from ...frontend.diagnostics import Diagnostic
from ...plan.code import Code, Source
from ...plan.pipelines import pipelines_of
from ...resolve.annotations.scale_settings import consistency_of
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.effects import Operation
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


_HasId = Callable[[Path], bool]
"""Returns whether the part at a path of a slot's keys or rows may be an unchanged id."""


def check_id_uses(context: CheckContext) -> Iterator[Diagnostic]:
    """Report orders by ids that do not follow time, and about fields that are too narrow."""
    if not draws_ids(context.program):
        return
    ids = _StoredIds(context)
    writes = context.effects.in_bodies(term_graph(context.program).bodies, Effect.WRITE_SLOT)
    for write in filter(_stores, writes):
        yield from _narrow_fields(context, ids, write)
    if any(map(_has_unordered_ids, context.program.all_cells)):
        yield from _orders(context, ids)


def _stores(use: Operation) -> bool:
    return use.name in ("set", "append") and bool(use.args) and not use.body.is_test


def _has_unordered_ids(cell: n.Cell) -> bool:
    return consistency_of(cell) in ("eventual", "causal")


class _StoredIds:
    """Finds the results of `next_id()` in what a program writes."""

    def __init__(self, context: CheckContext) -> None:
        self._graph = term_graph(context.program)
        self._finder = OriginFinder(self._role)

    def _role(self, origin: Origin) -> Role:
        is_id = origin.mark.builtin == "next_id" and origin.path in ((), CONTENT)
        return Role.SOURCE if is_id else Role.PASSAGE

    def draws(self, body: Body, value: n.Node, path: Path) -> list[Body]:
        """Return the bodies whose ids a part of a value may be."""
        return [x.mark.body for x in self._finder.origins(self._graph.term(body, value), path)]

    def unordered(self, slot: n.Slot, position: int) -> _HasId:
        """Return the test for a slot's keys, which are at `position` -2, or for its rows."""
        writes = [x for x in self._graph.effects.on_slot(slot) if _stores(x)]
        values = [(x.body, x.args[position]) for x in writes if len(x.args) >= -position]
        return lambda path: any(
            consistency_of(body.cell) != "strong"
            for value in values
            for body in self.draws(*value, path)
        )


def _narrow_fields(
    context: CheckContext, ids: _StoredIds, write: Operation
) -> Iterator[Diagnostic]:
    assert write.slot is not None
    row = context.types.declarations.type(write.slot[1].type).element
    if (record := context.program.records.get(row.name)) is None:
        return
    for field in record.fields:
        bound = _upper_bound(field)
        if bound is not None and ids.draws(write.body, write.args[-1], (field.name,)):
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


def _orders(context: CheckContext, ids: _StoredIds) -> Iterator[Diagnostic]:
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
        if _has_unordered_ids(cell) and (node := _ordering_call(source, calls, ids)):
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


def _ordering_call(source: Source, calls: list[_Call], ids: _StoredIds) -> n.Node | None:
    """Return the call that orders a query's rows by an id, or that compares ids by size."""
    in_keys = ids.unordered(source.slot[1], -2)
    has_id = in_keys if source.part == "keys" else ids.unordered(source.slot[1], -1)
    calls = list(takewhile(lambda call: call.name not in _NEW_ITEMS, calls))
    # Only the first key of a sort matters. An id is a good way to break ties, also in a cursor.
    for node, name, args in reversed(calls):
        if has_trait(name, "sorts"):
            return node if _sorts_by_id(name, args, has_id) else None
    for node, name, args in calls:
        is_by_key = source.part != "list" and name in _FROM_THE_END and in_keys(CONTENT)
        if is_by_key or any(_compares_ids(arg, has_id) for arg in args):
            return node
    return None


def _sorts_by_id(name: str, args: Sequence[n.Node], has_id: _HasId) -> bool:
    if name == "sort" or not args:
        return has_id(())
    if isinstance(args[0], n.Lambda):
        return _is_id(args[0].body, args[0].param, has_id)
    return has_id((field,)) if (field := literal_string(args[0])) else False


def _compares_ids(test: n.Node, has_id: _HasId) -> bool:
    if not isinstance(test, n.Lambda):
        return False
    return any(
        _is_id(operand, test.param, has_id)
        for node in walk(test.body)
        if isinstance(node, n.Binary) and node.op in _INEQUALITIES
        for operand in (node.left, node.right)
    )


def _is_id(node: n.Node, item: str, has_id: _HasId) -> bool:
    """Return whether an expression is a part of the variable `item` that has an id."""
    match node:
        case n.Name(name):
            return name == item and has_id(())
        case n.Field(n.Name(name), field):
            return name == item and has_id((field,))
        case n.Method(n.Name(name), n.INDEX, (n.Int(position),)):
            return name == item and has_id((position,))
        case n.Unary("-", operand):
            return _is_id(operand, item, has_id)
    return False
