"""Syntax that has a different meaning in other languages.

In Soma, `a // 2` contains a comment and `"${name}"` prints a dollar sign. Both may be intentional,
so `soma fix` does not change them.
"""

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...typecheck.model import NUMBERS
from ..context import CheckContext, diagnose

_DIVISOR = r"(\)*) ?//(=?) ?([1-9][0-9]*|([a-z_]\w*)|len\((\w+)\))(?=[ \t]*(?:\n|\Z)| [+*] | if )"


def check_confusable_syntax(context: CheckContext) -> Iterator[Diagnostic]:
    """Report `${` and `//` where they look like foreign syntax. Bodies without them are skipped."""
    for body in context.bodies:
        span = body.root.span
        written = span.source.text[span.start : span.end]
        if "${" in written:
            yield from _dollars(context, body)
        if "//" in written and re.search(_DIVISOR, written):
            yield from _quotients(context, body)


def _dollars(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report `$` before an interpolated string. Before a number, it is taken as a currency sign."""
    for node in context.resolution.nodes(body):
        if not isinstance(node, n.Str):
            continue
        for before, interpolation in zip(node.parts, node.parts[1:], strict=False):
            marked = isinstance(before, str) and before.endswith("$")
            value = interpolation.expr if marked and isinstance(interpolation, n.Hole) else None
            if value is not None and context.types.of(value).kind == "String":
                text = node.span.source.text[node.span.start : node.span.end]
                fix = f"write `{text.replace('${', '{')}`"
                yield diagnose(
                    "A343", "this `$` is printed: interpolation needs only braces", node, fix
                )
                break


def _quotients(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report comments that look like a divisor: a number or variable after a numeric expression."""
    variables = {var.name for var in context.resolution.scopes(body).all_variables}
    divided, reported = re.compile(_DIVISOR), set[int]()
    for node in context.nodes(body.root):
        found = divided.match(node.span.source.text, node.span.end)
        if found is None or found.end() in reported or not isinstance(node, n.Expr):
            continue
        if isinstance(node, n.If) and not node.is_operand:
            continue
        reported.add(found.end())
        closed, assigns, divisor, name = found[1], found[2], found[3], found[4] or found[5]
        counts = isinstance(node, n.Name) or (
            isinstance(node, n.Call) and node.name == "len" and not node.piped
        )
        known = context.types.of(node).kind
        numeric = (counts or bool(closed)) and known in ("Any", *NUMBERS)
        if (name in variables and known in ("Any", *NUMBERS)) or (name is None and numeric):
            text = node.span.source.text[node.span.start : node.span.end]
            made = f"idiv({text}, {divisor})"
            if assigns:
                made = f"{text} = {made}"
            message = f"`//` starts a comment, so this does not divide by {divisor}"
            fix = f"write `{made}`; if it is a comment, write it in words"
            yield diagnose("A342", message, node, fix, "for integer division, use `idiv(a, b)`")
