"""The type checker's mismatches and traps as diagnostics."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.source import Source, Span
from ...frontend.syntax.pipes import as_written
from ...frontend.syntax.printer import expr_text
from ...frontend.text_edits import Edit
from ...typecheck.context import truth_test
from ...typecheck.findings import (
    ABSENT,
    ARGUMENT_AS_TEXT,
    INFERRED,
    INVALID_LITERAL,
    UNUSABLE_ARGUMENT,
    Mismatch,
    Trap,
)
from ...typecheck.rules.members import POSITIONAL_INDEX
from ..context import CheckContext, advice

_FOREIGN_SYNTAX = ("A340", "A342", "A347")
"""Advice that explains a type error as a habit from another language, and knows the edit."""


def with_type_errors(
    found: Sequence[Diagnostic], context: CheckContext, lost: list[Trap]
) -> list[Diagnostic]:
    """Return `found` with the type errors and the `lost` types added, at most one error per line.

    A line that already has an error gets none, because that error is usually the cause. A
    value that may be missing has the lowest priority, as it fails only sometimes.
    """
    result = list(found)
    reported = {_line(d.span) for d in found if d.span and d.severity is Severity.ERROR}
    advised = {_line(d.span): at for at, d in enumerate(found) if d.span and _is_habit(d)}
    mismatches = sorted(
        context.types.mismatches, key=lambda one: (one.kind == INFERRED, one.kind == ABSENT)
    )
    for mismatch in mismatches:
        line = _line(mismatch.span)
        if line in reported:
            continue
        reported.add(line)
        if line not in advised:
            result.append(_type_error(mismatch))
        else:
            result[advised[line]] = replace(found[advised[line]], code=mismatch.kind, kind="type")
    traps = [trap for trap in context.types.traps if trap.message] + lost
    return result + [_diagnostic(trap) for trap in traps if _line(trap.node.site) not in reported]


def _type_error(mismatch: Mismatch) -> Diagnostic:
    code, span, message, fix, _, unknown_name, suggestion, edits = mismatch
    error = Diagnostic(code, Severity.WARNING, message, span, "type", fix=fix, counted=False)
    return replace(error, edits=edits).about(unknown_name, suggestion)


def _diagnostic(trap: Trap) -> Diagnostic:
    found = replace(advice(trap.code, trap.message, trap.node, trap.fix), edits=trap.edits)
    test = truth_test(trap.type) if trap.by_truthiness else None
    if test is None or not isinstance(trap.node, n.Expr):
        return found
    span = trap.node.span
    if not isinstance(as_written(trap.node), n.Name | n.Field | n.Method | n.Call):
        test = test.format("({})")
    if span.source.text[: span.start].rstrip().endswith("!"):
        test = f"({test})"
    before, after = test.split("{}")
    return replace(
        found, edits=(Edit(span.start, span.start, before), Edit(span.end, span.end, after))
    )


def fixable_traps(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the findings that may have edits, such as the one about `pair[0]`, for `soma fix`."""
    codes = (POSITIONAL_INDEX, ARGUMENT_AS_TEXT, INVALID_LITERAL, UNUSABLE_ARGUMENT)
    yield from (_diagnostic(trap) for trap in context.types.traps if trap.code in codes)
    yield from map(_type_error, context.types.mismatches)


def check_optional_chaining(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on JavaScript-style `x?.name`, which fails in Soma if `x` is missing."""
    for node in (node for body in context.bodies for node in context.resolution.nodes(body)):
        if isinstance(node, (n.Field, n.Method)) and isinstance(node.target, n.Propagate):
            value = node.target.value
            if context.types.of(value).cause:
                text = expr_text(value)
                message = f"`?` does not skip `()`: `.{node.name}` fails if `{text}` is missing"
                yield advice("A347", message, node, f"write `({text} ?? map()).{node.name}`")


def _is_habit(diagnostic: Diagnostic) -> bool:
    return diagnostic.code in _FOREIGN_SYNTAX


def _line(span: Span) -> tuple[Source, int]:
    return span.source, span.line
