"""Reports a failure of the program to Python's `logging`, and to the span in which it happened."""

import re
import traceback

from ...base.error_tracking import FAILURES
from ...base.exception_summary import ExceptionSummary, stand_in, summarize
from ...base.log_escaping import HIDDEN, printable
from ...base.secret_text import mask_text
from ...base.url_credentials import without_url_paths
from ...context import trace_context
from ...context.call_context import CAUSE
from ...errors import CONCEALED, SomaError, without_database
from ...model.error_location import call_stack
from ...model.program_spec import SourceMap
from ...model.step_labels import handler_label, labelled

_PART_OF_URL = re.compile(r"(?<=url: )/\S*|(?<=\S)\?[\w%.\[\]-]+=\S*")
"""A path without its host, as `requests` and urllib3 quote it, or a query."""


def report_failure(
    error: SomaError,
    source_map: SourceMap,
    subject: str,
    span: trace_context.TraceSpan | None = None,
    is_repeated: bool = False,
    **fields: str | int | None,
) -> None:
    """Log that `subject` has failed, as in "job Shop.mail". The `fields` are the record's extras.

    The handler, the user and the span default to the current ones. Only the span gets a failure
    that `is_repeated`.
    """
    stack = call_stack(error, source_map)
    frames = [(at.file, at.line, handler_label(name) or "<cell>") for at, name in reversed(stack)]
    summaries = _public_summaries(error)
    if frames:
        summaries[0] = summaries[0]._replace(frames=frames)
    exception = stand_in(summaries)
    if span := span or trace_context.CURRENT_SPAN.get():
        stack_trace = "".join(traceback.format_exception(exception))
        span.add_exception(error.kind, summaries[0].message, stack_trace)
    if is_repeated:
        return
    extras = {"place": str(stack[0][0]) if stack else None, **_context_fields(), **fields}
    FAILURES.error(
        "%s failed: %s",
        printable(labelled(subject)),
        summaries[0].message,
        exc_info=exception,
        extra={
            name: printable(value) if isinstance(value, str) else value
            for name, value in extras.items()
            if value is not None
        },
    )


def _public_summaries(error: SomaError) -> list[ExceptionSummary]:
    """Describe an error and its causes for another company's servers, which get no secrets."""
    summaries = []
    for summary in summarize(error):
        message = CONCEALED if error.is_concealed else without_database(summary.message)
        message = _PART_OF_URL.sub(HIDDEN, without_url_paths(message))
        summaries.append(summary._replace(message=printable(mask_text(message, error.secrets))))
    return summaries


def _context_fields() -> dict[str, str | None]:
    call, trace = CAUSE.get(), trace_context.CURRENT.get()
    return {
        "handler": None if call is None else f"{call.cell}.{handler_label(call.handler)}",
        "user": None if call is None or call.origin is None else call.origin.user,
        "trace_id": None if trace is None else trace.id,
    }
