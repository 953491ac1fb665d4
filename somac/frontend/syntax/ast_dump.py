"""Dumps the AST as indented text, for debugging (`soma ast`)."""

from __future__ import annotations

from ..nodes import If, Node


def written_class(node: Node) -> str:
    """Return the name of a node's class. An `if` that is written as an operand has its own."""
    return "IfExpr" if isinstance(node, If) and node.is_operand else type(node).__name__
