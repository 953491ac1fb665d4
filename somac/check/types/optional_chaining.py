"""Advice A347: JavaScript-style `x?.name`, which fails in Soma if `x` is missing."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.diagnostics import Diagnostic
from ...frontend.printer import expr_text
from ...resolve.bodies import Body
from ..context import CheckContext, advice

_MAY_FIND_NOTHING = frozenset(["nth", "find", "min_by", "max_by"])


def check_optional_chaining(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on each `?.` after a possibly missing value, unless the body tests that value."""
    for body in context.bodies:
        nodes = context.resolution.nodes(body)
        asked = [node for node in nodes if isinstance(node, n.Field | n.Method)]
        behind = [
            (node, node.target.value) for node in asked if isinstance(node.target, n.Propagate)
        ]
        if not behind:
            continue
        missing = _missing_names(context, body, nodes)
        for node, value in behind:
            named = isinstance(value, n.Name) and value.name in missing
            if named or _may_be_missing(context, body, value):
                yield _optional_chaining_advice(node, value)


def _optional_chaining_advice(node: n.Field | n.Method, value: n.Expr) -> Diagnostic:
    text = expr_text(value)
    return advice(
        "A347",
        f"`?` lets `()` pass: where `{text}` is missing, `.{node.name}` fails",
        node,
        f"write `({text} ?? map()).{node.name}`",
    )


def _may_be_missing(context: CheckContext, body: Body, value: n.Expr) -> bool:
    if isinstance(value, n.Pipe):
        value = value.right
    if isinstance(value, n.Call):
        return value.name in _MAY_FIND_NOTHING
    return (
        isinstance(value, n.Method)
        and value.name == "get"
        and context.resolution.slot(body, value.target) is not None
    )


def _missing_names(context: CheckContext, body: Body, nodes: tuple[n.Node, ...]) -> set[str]:
    """Return the variables that may hold a missing value and are never tested for it."""
    found = {
        node.name
        for node in nodes
        if isinstance(node, n.Let) and _may_be_missing(context, body, node.value)
    }
    for question in _null_checks(nodes) if found else ():
        asked = walk(question, lambda node: not isinstance(node, n.Propagate))  # `x?` is not a test
        found -= {below.name for below in asked if isinstance(below, n.Name)}
    return found


def _null_checks(nodes: tuple[n.Node, ...]) -> Iterator[n.Node]:
    for node in nodes:
        if isinstance(node, n.Binary) and node.op in ("??", "==", "!="):
            yield node
        elif isinstance(node, n.If | n.IfExpr | n.While | n.Ensure):
            yield node.condition
        elif isinstance(node, n.Require):
            yield node.constraint
        elif isinstance(node, n.Match):
            yield node.subject
