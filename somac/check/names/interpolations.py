"""Checks of string interpolations such as `"{name}"`.

An interpolation with an undefined name is left as literal text, so that style sheets, scripts and
`render` templates work. That would also hide misspelled names, which this pass reports.
"""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import TEMPLATE_FILLERS
from ...frontend.diagnostics import Diagnostic, Severity
from ...resolve.code.call_syntax import calls
from ..context import CheckContext, diagnose
from ..traps.strings import interpolation_fix
from .name_errors import NameChecker


def check_interpolations(context: CheckContext) -> Iterator[Diagnostic]:
    """Check all string literals."""
    for body in context.bodies:
        nodes = context.nodes(body.root)
        parts = [node for node in nodes if isinstance(node, n.Hole)]
        if parts:
            left = _templates(nodes)
            for part in parts:
                if id(part) not in left:
                    yield from _check_interpolation(NameChecker(context, body), part)


def _check_interpolation(names: NameChecker, part: n.Hole) -> Iterator[Diagnostic]:
    if part.expr is None:
        if part.error is not None and part.text.strip():
            yield diagnose(
                "A302",
                f"'{{{part.text}}}' is not a valid expression ({part.error}) and is not"
                " interpolated",
                part,
                interpolation_fix(part),
            )
        return
    certain = [d for d in names.judge(part.expr, None) if d.severity is Severity.ERROR]
    if not names.unresolved:  # the interpolation is evaluated
        yield from certain
        return
    first = names.unresolved[0]
    message = f"cannot interpolate '{{{part.text}}}': {first.finding.message}"
    fix = "define the name, or write a literal brace as `{{`"
    if first.finding.foreign:
        fix = first.finding.fix or fix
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
