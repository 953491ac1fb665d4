"""Checks of string interpolations such as `"{name}"`.

An interpolation with an undefined name is left as literal text, so that style sheets, scripts and
`render` templates work. That would also hide misspelled names, which this pass reports.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import TEMPLATE_FILLERS
from ...frontend.diagnostics import Diagnostic, Severity
from ...resolve.code.call_syntax import calls
from ..context import CheckContext, advice
from ..traps.strings import interpolation_fix
from .name_errors import NameChecker, inside_try


def check_interpolations(context: CheckContext) -> Iterator[Diagnostic]:
    """Check all string literals, except in `[native]` handlers, which do not interpolate."""
    found = [(body, context.nodes(body.root)) for body in context.bodies if not body.native]
    fills = any(call.name in TEMPLATE_FILLERS for _, nodes in found for call in calls(nodes))
    for body, nodes in found:
        parts = [node for node in nodes if isinstance(node, n.Hole)]
        if parts:
            left = _templates(nodes)
            caught = inside_try(nodes)
            for part in parts:
                if id(part) not in left:
                    yield from _check_interpolation(
                        NameChecker(context, body), part, fills, id(part) in caught
                    )


def _check_interpolation(
    names: NameChecker, part: n.Hole, fills: bool, caught: bool
) -> Iterator[Diagnostic]:
    """Check one interpolation.

    `fills` is true if the program renders templates, and `caught` if the string is inside `try`.
    """
    if part.expr is None:
        if part.error is not None and part.text.strip():
            yield advice(
                "A302",
                f"'{{{part.text}}}' is not a valid expression ({part.error}) and is not"
                " interpolated",
                part,
                interpolation_fix(part),
            )
        return
    certain = [d for d in names.judge(part.expr, None) if d.severity is Severity.ERROR]
    if not names.unresolved:  # the interpolation is evaluated
        yield from () if caught else certain
        return
    first = names.unresolved[0]
    message = f"cannot interpolate '{{{part.text}}}': {first.finding.message}"
    fix = "define the name, or write a literal brace as `{{`"
    yield Diagnostic(
        "E208", Severity.ERROR, message, part.span, hint=first.finding.hint, fix=fix
    ).about(first.name, first.finding.suggestion)


def _templates(nodes: tuple[n.Node, ...]) -> set[int]:
    """Return the ids of the interpolations in strings passed to `render`, which fills them in."""
    return {
        id(part)
        for call in calls(nodes)
        if call.name in TEMPLATE_FILLERS
        for arg in call.args
        if isinstance(arg, n.Str)
        for part in arg.parts
        if isinstance(part, n.Hole)
    }
