"""Advice on invariants that raise an error for a missing key. Without an edition, those pass."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.printer import expr_text
from ..context import CheckContext, advice
from ..name_errors import inside_try

_STRICT = frozenset(["<", ">", "<=", ">=", "+", "-", "*", "/", "%"])


def check_invariants(context: CheckContext) -> Iterator[Diagnostic]:
    """Report `slot.get(key)` where `()` is an error, unless the invariant tests for that first."""
    outcome = "passes" if context.program.edition is None else "rejects the write"
    for body in context.bodies:
        nodes = context.nodes(body.root) if body.kind == "invariant" else ()
        if any(isinstance(node, n.Unit) or _is_method(node, "has") for node in nodes):
            continue
        caught = inside_try(nodes)
        for value in (
            v for node in nodes if id(node) not in caught for v in _strict_operands(node)
        ):
            if _is_method(value, "get"):
                text = expr_text(value)
                yield advice(
                    "A352",
                    f"`{text}` is `()` if the key is missing: the invariant then fails with an"
                    f" error, and {outcome}",
                    value,
                    f"handle the missing key: `{text} == () || …` or `({text} ?? …)`",
                )


def _is_method(node: n.Node, name: str) -> bool:
    return isinstance(node, n.Method) and node.name == name


def _strict_operands(node: n.Node) -> tuple[n.Expr, ...]:
    if isinstance(node, n.Binary) and node.op in _STRICT:
        return node.left, node.right
    return (node.target,) if isinstance(node, n.Field) else ()
