"""Static rules for `[native]` handlers. `run` also rejects a program that breaks them."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program
from ...frontend.syntax.printer import type_text
from ...resolve.code.bodies import Body, handler_bodies
from ...resolve.code.call_syntax import calls
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall, Resolution, resolve
from ..context import CheckContext

NOTE = "  → [native] handlers can only use Int, Float, Bool and numeric operations"


def native_errors(program: Program) -> tuple[Diagnostic, ...]:
    """Return the errors that prevent the program's `[native]` handlers from compiling."""
    return tuple(
        finding
        for cell in program.all_cells
        for body in handler_bodies(cell)
        if body.native
        for finding in _handler(body, resolve(program))
    )


def check_native(context: CheckContext) -> Iterator[Diagnostic]:
    """Report `native_errors` as a checker pass."""
    yield from native_errors(context.program)


def _handler(body: Body, resolution: Resolution) -> Iterator[Diagnostic]:
    nodes = resolution.nodes(body)
    reasons = dict(_calls(body, resolution))
    seen: set[str] = set()
    handler = body.handler
    nodes = (*(handler.params if handler else ()), *nodes)
    for node in nodes:
        reason = reasons.get(id(node)) or _REJECTED.get(type(node))
        reason = reason or _slot_use(body, node, resolution)
        if isinstance(node, n.Param) and node.type.optional:
            reason = f"takes '{node.name}: {type_text(node.type)}', which may be missing"
        if reason is not None and reason not in seen:
            seen.add(reason)
            yield Diagnostic(
                "E220",
                Severity.ERROR,
                f"handler '{body.name}' is marked [native] but {reason}\n{NOTE}",
                node.site,
                fix=f"remove [native] from `on {body.name}` of cell '{body.cell.name}', or move"
                " this part into an ordinary handler",
            )


def _calls(body: Body, resolution: Resolution) -> Iterator[tuple[int, str]]:
    """Yield the calls to anything but native builtins and the same cell's native handlers."""
    for node in calls(resolution.nodes(body)):
        target = resolution.call(body, node)
        native = isinstance(target, BuiltinCall) or (
            isinstance(target, HandlerCall) and target.body.cell is body.cell and target.body.native
        )
        if not native:
            yield id(node), f"calls non-native function '{node.spelling}'"


_REJECTED: dict[type, str] = {
    n.Match: "uses match expression (not allowed in native handlers)",
    n.Emit: "uses 'emit' (signals not allowed in native handlers)",
    n.Try: "uses try expression (not allowed in native handlers)",
    n.Record: "uses record literal (not allowed in native handlers)",
    n.Propagate: "uses '?' (not allowed in native handlers)",
    **dict.fromkeys((n.Require, n.Fail), "uses 'require' (not allowed in native handlers)"),
    n.Each: "uses 'each' (not allowed in native handlers)",
    n.Later: "uses 'later' (not allowed in native handlers)",
    n.PythonCall: "is written in Python",
}


def _slot_use(body: Body, node: n.Node, resolution: Resolution) -> str | None:
    found = resolution.slot(body, node.target) if isinstance(node, n.Field | n.Method) else None
    if found is None:
        return None
    return f"uses memory slot '{found[1].name}' (not allowed in native handlers)"
