"""The type checker's mismatches as diagnostics: A341, A347, A370 and A371."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.printer import expr_text
from ...frontend.source import Source, Span
from ...typecheck.context import ABSENT, FIELD, MISMATCH
from ..context import CheckContext, advice

_CODES = {FIELD: "A341", MISMATCH: "A370", ABSENT: "A371"}
_FOREIGN_SYNTAX = ("A340", "A342", "A347")
"""Advice that explains a type error as a habit from another language, and knows the edit."""


def with_type_errors(found: Sequence[Diagnostic], context: CheckContext) -> list[Diagnostic]:
    """Return `found` with the type errors added, at most one for each line.

    A line that already has an error gets none, because that error is usually the cause. A
    value that may be missing has the lowest priority, as it fails only sometimes.
    """
    result = list(found)
    reported = {_line(d.span) for d in found if d.span and d.severity is Severity.ERROR}
    advised = {_line(d.span): at for at, d in enumerate(found) if d.span and _is_habit(d)}
    mismatches = sorted(context.types.mismatches, key=lambda one: one.kind == ABSENT)
    for kind, span, message, fix, _ in mismatches:
        line, code = _line(span), _CODES[kind]
        if line in reported:
            continue
        reported.add(line)
        if line not in advised:
            result.append(
                Diagnostic(code, Severity.WARNING, message, span, "type", fix=fix, counted=False)
            )
        elif context.program.edition is not None:
            result[advised[line]] = replace(found[advised[line]], code=code, kind="type")
    return result


def check_optional_chaining(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on JavaScript-style `x?.name`, which fails in Soma if `x` is missing."""
    for node in (node for body in context.bodies for node in context.resolution.nodes(body)):
        if isinstance(node, n.Field | n.Method) and isinstance(node.target, n.Propagate):
            value = node.target.value
            if context.types.of(value).cause:
                text = expr_text(value)
                message = f"`?` does not skip `()`: `.{node.name}` fails if `{text}` is missing"
                yield advice("A347", message, node, f"write `({text} ?? map()).{node.name}`")


def _is_habit(diagnostic: Diagnostic) -> bool:
    return diagnostic.code in _FOREIGN_SYNTAX


def _line(span: Span) -> tuple[Source, int]:
    return span.source, span.line
