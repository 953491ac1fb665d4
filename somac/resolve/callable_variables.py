"""Detection of variables that may hold a function. Only these shadow a late builtin."""

from __future__ import annotations

from collections.abc import Sequence

from ..frontend import nodes as n
from ..frontend.builtins import BUILTINS
from .bodies import Body

_VALUES = n.Int | n.Float | n.Str | n.Bool | n.Duration | n.Percent | n.Unit | n.ListLit | n.Binary
_TYPES = frozenset({"Int", "Float", "String", "Bool", "Bytes", "List", "Map"})


def may_hold_function(body: Body, nodes: Sequence[n.Node], name: str) -> bool:
    """Return whether a variable called `name` may hold a function anywhere in the body."""
    params = () if body.handler is None else body.handler.params
    return any(param.name == name and param.type.name not in _TYPES for param in params) or any(
        _binds_function(node, name) for node in nodes
    )


def _binds_function(node: n.Node, name: str) -> bool:
    if isinstance(node, n.Let | n.Assign):
        return node.name == name and not _is_value(node.value, name)
    if isinstance(node, n.Lambda):
        return node.param == name
    return isinstance(node, n.For | n.Binding) and node.name == name


def _is_value(value: n.Expr, name: str) -> bool:
    """Return whether an expression never evaluates to a function.

    A program that predates the builtin `name` could not call it, so `let name = name(…)` stores the
    builtin's result.
    """
    if isinstance(value, n.Pipe):
        value = value.right
    if isinstance(value, n.Call):
        found = BUILTINS.get(value.name)
        return found is not None and (value.name == name or found.result is not None)
    return isinstance(value, _VALUES)
