"""Runs the rules for traps, and adds their findings to those of the other passes."""

from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.source import Source, Span
from ...resolve.code.bodies import Body
from ..context import CheckContext, findings_in
from .addresses import check_connections, check_paths, check_redirects
from .calls import check_calls, hidden_handler
from .constant_conditions import check_constant_conditions
from .findings import builtin_uses
from .framework_habits import check_framework_habits
from .misread_literals import check_misread_literals
from .misread_values import check_misread_values
from .missing_arguments import check_missing_arguments
from .propagation import check_propagation
from .request_urls import check_request_urls
from .responses import check_responses, check_searched_messages
from .rollbacks import check_rollbacks
from .slot_kinds import check_slot_kinds
from .statements import check_statements
from .strings import check_strings
from .syntax import check_syntax
from .undone_writes import check_undone_writes
from .unused_values import check_unused_values
from .unvalidated_input import check_stored_input
from .variables import check_variables


def find_traps(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield all traps, including the notes that only `soma fix` uses."""
    yield from check_syntax(context)
    yield from check_strings(context)
    yield from findings_in(context, check_statements, check_calls, check_missing_arguments)
    yield from check_stored_input(context)
    yield from check_slot_kinds(context)
    yield from check_propagation(context)
    yield from check_responses(context)
    yield from check_undone_writes(context)
    yield from check_searched_messages(context)
    yield from check_redirects(context)
    yield from check_connections(context)
    yield from check_request_urls(context)
    yield from check_paths(context)
    yield from check_misread_values(context)
    yield from findings_in(context, check_variables, check_misread_literals)


def _copies_checks(body: Body) -> bool:
    """Return whether a body is a part of a page, which may copy a route without its work."""
    return body.handler is not None and body.handler.page_role in (n.PAGE_PART, n.USERS_CHECKS)


def _futile_code(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Yield the effects, values and conditions that cannot do what they say."""
    program = context.program
    if body.is_test or body.cell.kind == "test":
        return
    yield from check_rollbacks(context, body)
    yield from check_framework_habits(context, body)
    # The lowering of a workflow copies its statements, and moves its variables to a slot.
    if not (program.is_generated(body.name) or body.name in program.workflows_of(body.cell)):
        if not _copies_checks(body):
            yield from check_unused_values(context, body)
        yield from check_constant_conditions(context, body)


def _line(diagnostic: Diagnostic) -> tuple[Source, int] | None:
    return (diagnostic.span.source, diagnostic.span.line) if diagnostic.span else None


def _overlap(first: Span | None, second: Span | None) -> bool:
    if first is None or second is None or first.source != second.source:
        return False
    return first.line == second.line and first.start < second.end and second.start < first.end


def without_consequences(diagnostics: list[Diagnostic], context: CheckContext) -> list[Diagnostic]:
    """Omit the type errors of each body that calls a builtin in place of a handler.

    They describe the builtin's parameters and result, and would hide the error about the call.
    Also omit the findings on units from each line with another error, such as that of `t + 2hours`,
    and those on hidden rows while a name is undefined, which may be the one that admits the caller.
    """
    errors = {_line(d) for d in diagnostics if d.severity is Severity.ERROR and d.code != "A516"}
    diagnostics = [d for d in diagnostics if d.code != "A516" or _line(d) not in errors]
    if any(d.code == "E201" for d in diagnostics):
        diagnostics = [d for d in diagnostics if d.code != "W129"]
    if any(d.code in ("E201", "E202") for d in diagnostics):
        # What a rule reads is unknown until its slots and helpers are.
        diagnostics = [d for d in diagnostics if d.code not in ("E115", "E571")]
    if not context.types.mismatches:
        return diagnostics
    consequences = {
        (mismatch.kind, mismatch.span)
        for body in context.bodies
        if any(map(hidden_handler, builtin_uses(context, body)))
        for mismatch in context.types.mismatches
        if mismatch.span.source == body.root.span.source
        and body.root.span.start <= mismatch.span.start < body.root.span.end
    }
    return [d for d in diagnostics if (d.code, d.span) not in consequences]


def unreported_traps(found: Sequence[Diagnostic], context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the traps, except on lines where `found` has the likely cause."""
    lines = {_line(d) for d in found if d.severity is Severity.ERROR}
    traps = list(find_traps(context))
    futile = () if context.types.facts.too_deep else findings_in(context, _futile_code)
    for general in futile:
        # A more specific rule has the better advice.
        if not any(_overlap(general.span, specific.span) for specific in traps):
            traps.append(general)
    for trap in traps:
        is_explained = trap.span is not None and _line(trap) in lines
        is_cause = trap.code == "A483"  # a block in place of a record leads to type errors
        if is_cause or not is_explained:
            yield trap
