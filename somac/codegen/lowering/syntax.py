"""Questions about a node that the lowering answers before it emits any code."""

from ...frontend import nodes as n
from ...frontend.ast_walk import walk


def located_part(node: n.Stmt) -> n.Node:
    """Return the part of a statement at which its errors are reported: its value or condition."""
    if isinstance(node, (n.Let, n.Assign, n.Return, n.ExprStmt)):
        return node.value
    if isinstance(node, n.If | n.While | n.Ensure):
        return node.condition
    return node.iterable if isinstance(node, n.For | n.Each) else node


def needs_statements(node: n.Node) -> bool:
    """Return whether an expression must be lowered to statements, without lowering it."""
    return any(
        isinstance(inner, n.Match | n.Try | n.Propagate)
        or (isinstance(inner, n.Block) and len(inner.statements) != 1)
        for inner in walk(node)
    )
