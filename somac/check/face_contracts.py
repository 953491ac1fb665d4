"""Checks that a cell has handlers for the signals, tools and awaits that its face declares."""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.printer import params_text
from ..frontend.program import handlers_of
from .context import CheckContext, error, warning
from .duplicate_declarations import signatures

KINDS_OF_AGENT = ("signal", "await", "tool")


def check_faces(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Report missing handlers, mismatched parameter counts and unhandled awaits."""
    handlers = handlers_of(cell)
    kinds = KINDS_OF_AGENT if cell.kind == "agent" else ("signal", "await")
    for declared in signatures(cell, *kinds):
        handler = handlers.get(declared.name)
        if declared.kind == "await":
            if handler is None:
                yield _unhandled_await(cell, declared)
        elif handler is None:
            yield _missing(cell, declared)
        elif declared.kind == "signal" and not _matches_signature(handler, declared, context):
            yield error(
                "E121",
                "param_mismatch",
                f"face contract: signal '{declared.name}' in cell '{cell.name}' declares"
                f" {len(declared.params)} params, handler has {len(handler.params)}",
                handler,
                f"give `on {declared.name}` of cell '{cell.name}' the parameters"
                f" ({params_text(declared.params)})",
            )


def _matches_signature(handler: n.Handler, declared: n.Signature, context: CheckContext) -> bool:
    """Return whether `handler` accepts the parameters that its signal declares.

    The signal may omit a `Request` parameter, since callers do not pass it.
    """
    count = len(declared.params)
    return handler.takes(count) or context.program.given(handler).takes(count)


def _missing(cell: n.Cell, declared: n.Signature) -> Diagnostic:
    shown = f"{declared.name} (tool)" if declared.kind == "tool" else declared.name
    return error(
        "E120",
        "missing_handler",
        f"face contract: signal '{shown}' declared in cell '{cell.name}' has no handler",
        declared,
        f"add `on {declared.name}({params_text(declared.params)}) {{ … }}` to cell '{cell.name}'",
    )


def _unhandled_await(cell: n.Cell, declared: n.Signature) -> Diagnostic:
    return warning(
        "W122",
        f"cell '{cell.name}' declares await '{declared.name}' but has no handler for it"
        " (will it be delivered via bus?)",
        declared,
        f"add `on {declared.name}({params_text(declared.params)}) {{ … }}` to cell '{cell.name}'",
    )
