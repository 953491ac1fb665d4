"""Questions about a node that the lowering answers before it emits any code."""

from __future__ import annotations

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.source import Span


def error_span(node: n.Stmt) -> Span:
    """Return the span at which a statement's errors are reported: its value or condition."""
    value: n.Node = node
    if isinstance(node, n.Let | n.Assign | n.Return | n.ExprStmt):
        value = node.value
    elif isinstance(node, n.If | n.While | n.Ensure):
        value = node.condition
    elif isinstance(node, n.For | n.Each):
        value = node.iterable
    return value.span


def needs_statements(node: n.Node) -> bool:
    """Return whether an expression must be lowered to statements, without lowering it."""
    return any(
        isinstance(inner, n.Match | n.Try | n.Propagate)
        or (isinstance(inner, n.Block) and len(inner.statements) != 1)
        for inner in walk(node)
    )
