"""Checks of `require` statements for misleading negations and non-error HTTP statuses."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ..context import CheckContext, advice, error

FIRST, LAST = 400, 599


def check_requires(context: CheckContext) -> Iterator[Diagnostic]:
    """Check each `require` in the program."""
    for body in context.bodies:
        for node in context.nodes(body.root):
            if isinstance(node, n.Require) and isinstance(node.constraint, n.Not):
                yield from _check_negation(node.constraint)
            if isinstance(node, n.Refusal) and not FIRST <= node.status <= LAST:
                yield error(
                    "E188",
                    "other",
                    f"the status of `require` must be between {FIRST} and {LAST}, got"
                    f" {node.status}",
                    node,
                    "use an error status, such as 400 (invalid input), 403, 404 or 409 (conflict)",
                )


def _check_negation(denial: n.Not) -> Iterator[Diagnostic]:
    """Advise on `require !a && b`, which means `!(a && b)`. Elsewhere it means `(!a) && b`."""
    denied = denial.operand
    text, span = denial.span.source.text, denied.span
    if not isinstance(denied, n.Binary) or denied.op not in ("&&", "||"):
        return
    if "(" in text[denial.span.start : span.start]:
        return  # explicitly parenthesized
    first: n.Expr = denied
    while (
        isinstance(first, n.Binary) and first.op in ("&&", "||") and first.span.start == span.start
    ):
        first = first.left
    end = first.span.end
    whole, only = text[span.start : span.end], f"(!{text[span.start:end]}){text[end:span.end]}"
    yield advice(
        "A348",
        f"in `require`, `!` negates the whole condition: this is parsed as `!({whole})`",
        denial,
        f"write `require {only}`, or `require !({whole})` to keep this behavior",
    )
