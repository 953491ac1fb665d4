"""The type checker's mismatches and traps as diagnostics."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from ...analyses.encoded_urls import encoded_urls
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.source import Source, Span
from ...typecheck.findings import (
    ABSENT,
    ARGUMENT_AS_TEXT,
    INVALID_LITERAL,
    UNUSABLE_ARGUMENT,
    Mismatch,
    Trap,
)
from ...typecheck.rules.members import POSITIONAL_INDEX
from ..context import CheckContext, diagnose

_FOREIGN_SYNTAX = ("A340", "A342")
"""The codes that explain a type error as a habit from another language, and know the edit."""


def with_type_errors(
    found: Sequence[Diagnostic], context: CheckContext, lost: list[Trap]
) -> list[Diagnostic]:
    """Return `found` with the type errors and the `lost` types added, at most one error per line.

    A line that already has an error gets none, because that error is usually the cause. A
    value that may be missing has the lowest priority, as it fails only sometimes.
    """
    result = list(found)
    errors = (d for d in found if d.severity is Severity.ERROR and not _is_habit(d))
    reported = {_line(d.span) for d in errors if d.span}
    advised = {_line(d.span): at for at, d in enumerate(found) if d.span and _is_habit(d)}
    mismatches = sorted(context.types.mismatches, key=lambda one: one.kind == ABSENT)
    for mismatch in mismatches:
        line = _line(mismatch.span)
        if line in reported:
            continue
        reported.add(line)
        if line not in advised:
            result.append(_type_error(mismatch))
        else:
            result[advised[line]] = replace(found[advised[line]], code=mismatch.kind, kind="type")
    traps = [trap for trap in context.types.traps if trap.message]
    traps += encoded_urls(context.program).traps + lost
    return result + [_diagnostic(trap) for trap in traps if _line(trap.node.site) not in reported]


def _type_error(mismatch: Mismatch) -> Diagnostic:
    code, span, message, fix, _, unknown_name, suggestion, edits = mismatch
    error = Diagnostic(code, Severity.ERROR, message, span, "type", fix=fix)
    return replace(error, edits=edits).about(unknown_name, suggestion)


def _diagnostic(trap: Trap) -> Diagnostic:
    return replace(diagnose(trap.code, trap.message, trap.node, trap.fix), edits=trap.edits)


def fixable_traps(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the findings that may have edits, such as the one about `pair[0]`, for `soma fix`."""
    codes = (POSITIONAL_INDEX, ARGUMENT_AS_TEXT, INVALID_LITERAL, UNUSABLE_ARGUMENT)
    yield from (_diagnostic(trap) for trap in context.types.traps if trap.code in codes)
    yield from map(_type_error, context.types.mismatches)


def _is_habit(diagnostic: Diagnostic) -> bool:
    return diagnostic.code in _FOREIGN_SYNTAX


def _line(span: Span) -> tuple[Source, int]:
    return span.source, span.line
