"""Gives the code of a lowered workflow the types that it has in the sequential reading.

Lowering copies that code into many handlers, whose parameters have only the stored types. Each
read of a variable there gets the type that was decided for it, and each lookup its presence, so
the typing rules draw the same conclusions in every copy.
"""

from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.source import Span
from ...resolve.code.name_resolution import Resolution
from ...resolve.code.scopes import Scopes
from .. import model as t
from ..findings import NodeFacts
from ..model import Type
from .suspensions import has_lambda

_Key = tuple[Span, type[n.Node], str]
_NAMED = (n.Name, n.Field, n.Method, n.Call)


class Assignment(NamedTuple):
    """The type of a variable before an assignment, and the one that it is declared with."""

    before: Type
    declared: Type | None


def _key(node: n.Name | n.Field | n.Method | n.Call | n.Assign) -> _Key:
    """Return what a node has in common with its copies."""
    return node.span, type(node), node.name


class SequentialTypes:
    """The types in the workflows of a program that is read sequentially."""

    def __init__(self, resolution: Resolution, facts: NodeFacts) -> None:
        self._variables: dict[_Key, Type] = {}
        self._assignments: dict[_Key, Assignment] = {}
        self._is_present: dict[_Key, bool] = {}
        for body in resolution.bodies():
            if isinstance(body.handler, n.Workflow):
                for node in resolution.nodes(body):
                    if id(node) in facts.types:
                        self._add(node, resolution.scopes(body), facts)

    def _add(self, node: n.Node, scopes: Scopes, facts: NodeFacts) -> None:
        kind, var = facts.types[id(node)], scopes.var(node)
        is_own = var is not None and (var.function is scopes.function or var.origin == "copy")
        if isinstance(node, n.Assign) and is_own:
            before = t.detached(facts.operands.get(id(node), t.ANY))
            self._assignments[_key(node)] = Assignment(before, facts.annotations.get(id(node)))
        elif isinstance(node, n.Name):
            if is_own and not has_lambda(kind):  # a lambda's type refers to its own copy
                self._variables[_key(node)] = t.detached(kind)
        elif isinstance(node, _NAMED):  # sugar may expand to several with one position
            is_present = not (kind.absence or kind.dynamic or kind.kind == "Unit")
            self._is_present[_key(node)] = is_present and self._is_present.get(_key(node), True)

    def assignment(self, node: n.Assign) -> Assignment | None:
        return self._assignments.get(_key(node))

    def adopt(self, facts: NodeFacts, node: n.Node, local: Type) -> Type:
        """Return the type of a copied node, to which its own handler would give `local`."""
        decided = self._decided(node, local)
        if local.absence and not decided.absence:
            facts.narrowed.add(id(node))
        return decided

    def _decided(self, node: n.Node, local: Type) -> Type:
        if not isinstance(node, _NAMED):
            return local
        decided = self._variables.get(_key(node))
        if decided is None:
            return local.present if local.absence and self._is_present.get(_key(node)) else local
        if decided.kind in ("Float", "Decimal") and (local.may_be_int or local.dynamic):
            return decided._replace(inexact=True)  # an Int is widened where it is read
        return local if t.detached(local) == decided else decided
