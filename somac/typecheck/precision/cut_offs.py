"""Finds the operations that `lost_types.py` cannot judge, because a limit has cut off a type.

    let row = match n { 1 -> { sku, a }, 2 -> { sku, b }, … }    // too many types: `CUT_OFF`
    sort_by([row], "sku")                                        // inconclusive

Whatever is computed from such a value is cut off too. It may have any type that the program has.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cached_property

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...frontend.catalogue.builtins import ROW_STREAMS, has_trait
from ...resolve.code.call_syntax import literal_string
from .. import model as t
from ..context import BodyContext, quoted
from ..findings import NodeFacts
from ..model import Type
from ..program_types import ProgramTypes
from ..rules.operators import ORDERINGS
from ..rules.orders import DIRECTIONS
from ..rules.suspensions import Suspension

_TypeOf = Callable[[n.Node], Type]
_TOO_COMPLEX = "depends on types that are too many or too complex to follow"
_DECLARE = "declare the type of the value, as in `let rows: List<Row> = …`"


def inherited(context: BodyContext, node: n.Node, kind: Type) -> Type:
    """Return the type of an operation, with its `Any` cut off if that of an operand is."""
    if not isinstance(node, n.Expr | Suspension) or t.has_cut_off_part(kind):
        return kind
    if isinstance(node, n.Field) and context.type(node.target).fields:
        return kind  # each field has its own mark
    operands = (x.body if isinstance(x, n.Lambda) else x for x in children(node))
    return marked(kind) if any(t.has_cut_off_part(context.type(x)) for x in operands) else kind


def marked(kind: Type) -> Type:
    """Return a type whose `Any` parts are cut off."""
    if kind.kind == "Any":
        return t.CUT_OFF
    fields = kind.fields and {name: marked(field) for name, field in kind.fields.items()}
    members = tuple(map(marked, kind.members))
    return kind._replace(item=kind.item and marked(kind.item), fields=fields, members=members)


def _is_unknown(kind: Type) -> bool:
    """Return whether a value may be any record or Map."""
    return kind.is_cut_off or (kind.kind == "Map" and kind.element.is_cut_off)


def depends_on_untyped_values(types: ProgramTypes) -> bool:
    """Return whether any operation would be inconclusive if each `Any` were cut off."""
    cut_offs, facts = CutOffs(types, marked), dict.fromkeys(types.facts.types, (types.facts,))
    bodies = (body for body in types.signatures.graph.bodies if not body.is_test)
    contexts = (BodyContext(types.signatures, body, types.facts) for body in bodies)
    return any(any(cut_offs.inconclusive(context, facts, ())) for context in contexts)


class CutOffs:
    """Decides whether one of the program's types would change an operation on a cut-off value."""

    def __init__(self, types: ProgramTypes, view: Callable[[Type], Type] = lambda x: x) -> None:
        self._types, self._declarations, self._view = types, types.declarations, view

    def inconclusive(
        self,
        context: BodyContext,
        facts: Mapping[int, Collection[NodeFacts]],
        lambdas: Collection[int],
    ) -> Iterator[tuple[n.Node, str, str]]:
        """Yield the nodes of a checked body that have no verdict, with the reason and a fix.

        `lambdas` are those whose calls were not all checked.
        """
        body = context.body
        nodes = context.resolution.nodes(body)
        checked = [(node, known) for node in nodes for known in facts.get(id(node), ())]
        for node in [node for node, known in checked if id(node) in known.too_deep][:1]:
            fix = "move a part into a handler whose parameters have declared types"
            yield node, "this code, with the calls that lead to it, is nested too deeply", fix
        for node in (x for x in nodes if id(x) in lambdas):
            yield node, "lambdas are called too often here", "call a handler in place of the lambda"
        for node, known in checked:
            if self._affect(context, known, node):
                yield node, f"`{quoted(node)}` {_TOO_COMPLEX}", _DECLARE
        if body.handler and body.handler.routes:
            results = [body.root, *(x.value for x in nodes if isinstance(x, n.Return))]
            is_vague = t.has_untyped_part(self._declarations.result(body))
            sent = self._view(t.join_all(map(context.type, results)))
            if is_vague and self._hide_wire_names(sent):
                yield body.handler, f"the response {_TOO_COMPLEX}", "declare the result type"

    def _affect(self, context: BodyContext, facts: NodeFacts, node: n.Node) -> bool:
        """Return whether the result of a node may depend on a type that was cut off."""

        def type_of(operand: n.Node) -> Type:
            return self._view(facts.types.get(id(operand), t.ANY))

        match node:
            case n.Call(_, args) if args and context.resolution.builtin(context.body, node):
                return self._affect_builtin(context, node, type_of)
            case n.Emit(_, args):
                return any(self._hide_wire_names(type_of(argument)) for argument in args)
            case n.Binary(op, left, right):
                return self._affect_operator(op, type_of(left), type_of(right))
            case n.Assign(op="+=" | "-="):
                before = self._view(facts.operands.get(id(node), t.ANY))
                return self._affect_operator(node.op[0], before, type_of(node.value))
            case n.For(iterable=entries):
                return self._hide_keys(type_of(entries))
            case n.Field(entries, "keys" | "values") | n.Method(entries, "keys" | "values"):
                is_slot = context.resolution.slot(context.body, entries) is not None
                return not is_slot and self._hide_keys(type_of(entries))
        return False

    def _hide_wire_names(self, sent: Type) -> bool:
        """Return whether a value that leaves the program may have wire names that were cut off."""
        return bool(self._declarations.layouts.renamed) and t.has_cut_off_part(sent)

    def _hide_keys(self, entries: Type) -> bool:
        return _is_unknown(entries) and any(kind.key for kind in self._candidates)

    def _affect_builtin(self, context: BodyContext, call: n.Call, type_of: _TypeOf) -> bool:
        name, args = call.name, call.args
        if has_trait(name, "sends") or name in ROW_STREAMS or name == "response":
            return any(self._hide_wire_names(type_of(argument)) for argument in args)
        row = type_of(args[0]).element
        if name in ("sum", "sum_by") and not self._has_fractions:
            return False
        if name in ("group_by", "sum_by") and isinstance(args[-1], n.Lambda):
            return type_of(args[-1].body).is_cut_off  # the groups may have Int keys
        if name in ("sort_by", "min_by", "max_by", "agg", "group_by", "sum_by"):
            keys = {literal_string(key) for key in args[1:] if type_of(key).kind != "Lambda"}
            fields = context.declarations.fields(row) or {}
            names = ((key or "").partition(":")[0] for key in keys if key not in DIRECTIONS)
            return any(t.has_cut_off_part(self._view(fields.get(x, row))) for x in names)
        if name in ("contains", "index_of", "distinct"):
            return self._affect_operator("==", row, type_of(args[1]) if args[1:] else row)
        if name == "merge":
            return self._declarations.has_deep_patches and _is_unknown(type_of(args[-1]))
        return name in ("sort", "sum") and row.is_cut_off

    def _affect_operator(self, op: str, *sides: Type) -> bool:
        if not any(map(_is_unknown, sides)):
            return False
        known, program = [side for side in sides if not side.dynamic], self._declarations.program
        if op in ("+", "-"):
            may_shift = all(side.is_time or side.kind == "Int" for side in known)
            return may_shift and any(kind.is_time for kind in self._candidates)
        if op in ("==", "!=") and all(side.kind in ("Shape", "Map") for side in known):
            return any(map(self._declarations.nullable, program.records))
        return op in ORDERINGS and not known and bool(program.sums)

    @cached_property
    def _has_fractions(self) -> bool:
        """Whether the sum of no items may have to be a Float or a Decimal."""
        return any(kind.kind in ("Float", "Decimal") for kind in self._candidates)

    @cached_property
    def _candidates(self) -> list[Type]:
        """The types of all expressions and fields, with their parts."""
        kinds = list(self._types.facts.types.values())
        for record in self._declarations.program.records.values():
            kinds += (self._declarations.type(field.type) for field in record.fields)
        for kind in kinds:
            kinds += t.inner_types(kind)
        return kinds
