"""Checks that handlers match their face, and that the faces in an `interior` match each other."""

from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.declarations.migrations import GENERATED
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import handlers_of, sections
from ...frontend.syntax.printer import params_text, type_text
from ..context import CheckContext, diagnose, error
from ..names.duplicate_declarations import signatures


def check_faces(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Report missing handlers, mismatched parameter counts and unhandled awaits."""
    handlers = handlers_of(cell)
    for declared in signatures(cell, "signal", "await"):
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
    return error(
        "E120",
        "missing_handler",
        f"face contract: signal '{declared.name}' declared in cell '{cell.name}' has no handler",
        declared,
        f"add `on {declared.name}({params_text(declared.params)}) {{ … }}` to cell '{cell.name}'",
    )


def _unhandled_await(cell: n.Cell, declared: n.Signature) -> Diagnostic:
    return diagnose(
        "W122",
        f"cell '{cell.name}' declares await '{declared.name}' but has no handler for it"
        " (will it be delivered via bus?)",
        declared,
        f"add `on {declared.name}({params_text(declared.params)}) {{ … }}` to cell '{cell.name}'",
    )


def check_interior(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Report duplicate cells, lost signals, unmatched awaits and handlers, and type mismatches."""
    for interior in sections(cell, n.Interior):
        yield from _duplicates(interior.cells)
        yield from _unhandled_signals(interior.cells)
        yield from _unmatched(interior.cells)
        yield from _mismatched(interior.cells)


def _duplicates(cells: Sequence[n.Cell]) -> Iterator[Diagnostic]:
    seen: set[str] = set()
    for cell in cells:
        if cell.name in seen:
            message = f"duplicate cell name '{cell.name}' in same scope"
            fix = f"rename the second cell '{cell.name}'"
            yield error("E112", "duplicate_cell", message, cell, fix)
        seen.add(cell.name)


def _unhandled_signals(cells: Sequence[n.Cell]) -> Iterator[Diagnostic]:
    received = {*handlers_of(cell) for cell in cells}
    received |= {s.name for cell in cells for s in signatures(cell, "await")}
    for cell in cells:
        for signal in signatures(cell, "signal"):
            if signal.name not in received:
                yield diagnose(
                    "W133",
                    f"signal '{signal.name}' emitted by '{cell.name}' has no handler"
                    " (signal will be lost)",
                    signal,
                    f"add `on {signal.name}(…)` to a sibling cell of '{cell.name}'",
                )


def _unmatched(cells: Sequence[n.Cell]) -> Iterator[Diagnostic]:
    emitted = {s.name for cell in cells for s in signatures(cell, "signal")}
    for cell in cells:
        for waiting in signatures(cell, "await"):
            if waiting.name not in emitted:
                message = (
                    f"unmatched await: cell '{cell.name}' awaits signal '{waiting.name}'"
                    " but no sibling emits it"
                )
                fix = (
                    f"declare `signal {waiting.name}(…)` in the face of a sibling cell of"
                    f" '{cell.name}'"
                )
                yield error("E130", "other", message, waiting, fix)
        for handler in handlers_of(cell).values():
            if handler.name not in emitted and not GENERATED.match(handler.name):
                message = (
                    f"unmatched handler: cell '{cell.name}' handles signal '{handler.name}'"
                    " but no sibling emits it"
                )
                fix = (
                    f"declare `signal {handler.name}(…)` in the face of a sibling cell of"
                    f" '{cell.name}'"
                )
                yield error("E131", "other", message, handler, fix)


def _mismatched(cells: Sequence[n.Cell]) -> Iterator[Diagnostic]:
    for emitter in cells:
        for signal in signatures(emitter, "signal"):
            expected = _types(signal.params)
            for cell in cells:
                if cell is emitter:
                    continue
                receivers: list[n.Signature | n.Handler] = [
                    s for s in signatures(cell, "await") if s.name == signal.name
                ]
                handler = handlers_of(cell).get(signal.name)
                receivers.extend([handler] if handler else [])
                if any(_types(r.params) != expected for r in receivers):
                    message = (
                        f"signal type mismatch: signal '{signal.name}' has incompatible"
                        " parameter types between emitter and handler"
                    )
                    fix = (
                        f"give '{signal.name}' in cell '{cell.name}' the parameters"
                        f" ({', '.join(expected)}) that '{emitter.name}' declares"
                    )
                    yield error("E132", "other", message, receivers[0], fix)


def _types(params: Sequence[n.Param]) -> list[str]:
    return [type_text(p.type) for p in params]
