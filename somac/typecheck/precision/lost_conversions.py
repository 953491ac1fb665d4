"""Decides whether a conversion that only exact types call for can change a result.

    on _total<T>(rows: List<T>) { sum_by(rows, "price") }               // of no rows: 0, not "0"
    on _total<T>(rows: List<T>) -> Decimal { sum_by(rows, "price") }    // converted anyway

Only the uses that are listed here are harmless. Any other use may show the difference.
"""

from __future__ import annotations

from functools import cached_property

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from .. import model as t
from ..context import BodyContext
from ..conversions import Action, Conversion, action_for
from ..declarations import Declarations
from ..model import Type
from ..rules.operators import ORDERINGS

TO_TYPE = (Action.WIDEN, Action.CHECK)
"""The actions that give a value the type that is wanted."""


def unconverted_record(declarations: Declarations, bound: Type) -> Type | None:
    """Return the record to which a call would convert some values, if it declared `bound`."""
    typed = t.typed_alternative(bound)
    for record in (option for option in typed.options if option.kind == "Record"):
        wanted = declarations.type(n.TypeRef(record.name, optional=True))
        if not declarations.misfit(bound, wanted) and action_for(declarations, bound, wanted):
            return wanted.present
    inner = (unconverted_record(declarations, part) for part in t.inner_types(bound))
    return next(filter(None, inner), None)


class CompiledUses:
    """Follows the values of a body to their uses, with the types that it is compiled with."""

    def __init__(self, compiled: BodyContext) -> None:
        self._compiled, self._nodes = compiled, compiled.resolution.nodes(compiled.body)

    @cached_property
    def _parents(self) -> dict[int, n.Node]:
        return {id(child): node for node in self._nodes for child in children(node)}

    def need(self, node: n.Node, kind: Type, how: Conversion) -> bool:
        """Return whether a result may depend on converting `node`, whose exact type is `kind`."""
        if _is_already(kind, how.wanted) and how.action is not Action.WIDEN:
            return False
        if _is_already(self._compiled.type(node), how.wanted):
            return False
        is_number = how.wanted.kind in t.NUMBERS and kind.kind in t.NUMBERS
        pending, seen = [node], set()
        while pending:
            value = pending.pop()
            if id(value) in seen or self._is_converted(value, how):
                continue
            seen.add(id(value))
            copies = self._copies(value, how.wanted if is_number else None)
            if copies is None:
                return True
            pending += copies
        return False

    def _is_converted(self, node: n.Node, exact: Conversion) -> bool:
        """Return whether the compiled code gives a value a type that is as good as `exact`."""
        compiled = self._compiled
        how = compiled.facts.conversions.get(id(node))
        # A slot or a job converts what it receives, so only the expected type is recorded there.
        wanted = how.wanted if how else compiled.facts.expected.get(id(node), t.ANY)
        if _is_already(wanted, exact.wanted) or not t.has_untyped_part(wanted):
            return True
        callee = compiled.resolution.callee(compiled.body, self._parents.get(id(node), node))
        is_generic = bool(callee and callee.handler and callee.handler.type_params)
        return is_generic and bool(exact.label)  # `unconverted_record` judges such arguments

    def _copies(self, value: n.Node, number: Type | None) -> list[n.Node] | None:
        """Return the nodes that a value becomes, or None if its use shows whether it is converted.

        `number` is the type to which it would be widened, if that is the whole conversion.
        """
        compiled = self._compiled
        match user := self._parents.get(id(value)):
            case None | n.Return():
                return [] if number and self._is_widened_by_callers() else None
            case n.Block((*_, last)):
                return [user] if last is value else []
            case n.If(tested) | n.Match(tested) if tested is not value:
                return [user]
            case n.ExprStmt() | n.Arm() | n.ListLit() | n.Record() | n.Binary("??"):
                return [user]
            case n.MapLit(sugar=True):
                return [user]
            case n.Let() | n.Assign(op="=" | "+=" | "-=") if number:
                var = compiled.scopes.var(user)
                names = (node for node in self._nodes if isinstance(node, n.Name))
                return [name for name in names if compiled.scopes.var(name) is var]
            case n.Binary(op) if number and op in (*ORDERINGS, "==", "!="):
                return []
            case n.Binary("+" | "-" | "*" | "/" as op, left, right) if number:
                if compiled.type(right if left is value else left).kind == number.kind:
                    return []  # the operator widens it
                return None if op == "/" else [user]
        return None

    def _is_widened_by_callers(self) -> bool:
        """Return whether the body returns a `T`, to which its callers give the exact type."""
        signatures, body = self._compiled.signatures, self._compiled.body
        returns = body.handler.returns if body.handler else None
        return bool(returns and returns.variable) and id(body.root) not in signatures.unchecked


def _is_already(kind: Type, wanted: Type) -> bool:
    """Return whether a value has a type, so that only its constraints would be checked again."""
    return not kind.inexact and t.fingerprint(kind.present) == t.fingerprint(wanted.present)
