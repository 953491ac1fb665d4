"""Checks for code that is valid but probably does not do what was intended."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.catalogue.builtins import BUILTINS
from ...frontend.catalogue.slot_operations import OPERATIONS
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.builtin_names import hides_handlers
from ...frontend.program import handlers_of, sections
from ...frontend.syntax.printer import expr_text
from ...resolve.annotations.routes import served_cell
from ...resolve.code.bodies import handler_body
from ...resolve.code.call_syntax import calls
from ..context import CheckContext, diagnose, error
from ..names.duplicate_declarations import duplicate_handlers

# variants that `trace()` returns
TRACED = frozenset(["Transition", "Think", "ToolCall", "Approval"])

FIRST, LAST = 400, 599

_STRICT = frozenset(["<", ">", "<=", ">=", "+", "-", "*", "/", "%"])


def advise(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the findings about cells, then those about each body in order."""
    yield from duplicate_handlers(context.program)
    for cell in context.program.all_cells:
        yield from _handlers(context, cell)
    for body in context.bodies:
        nodes = context.nodes(body.root)
        if body.kind == "invariant" and _never_false(body.root):
            yield diagnose(
                "A307",
                f"invariant of cell '{body.cell.name}' has no effect: it is never false",
                body.root,
                "use a comparison, such as `slot.len <= 100`",
            )
        yield from _patterns(context, nodes)


def _handlers(context: CheckContext, cell: n.Cell) -> Iterator[Diagnostic]:
    for handler in sections(cell, n.Handler):
        info = BUILTINS.get(handler.name)
        if info is None or not hides_handlers(context.program, handler.name):
            continue
        if handler.routes and not _seems_called(context, handler):
            continue
        if len(handler.params) >= info.min_args:
            yield diagnose(
                "A304",
                f"handler '{handler.name}' of cell '{cell.name}' is shadowed by a builtin: calls"
                " in Soma code resolve to the builtin",
                handler,
                f"rename `on {handler.name}`, or call it as `{cell.name}.{handler.name}(…)`",
            )


def _seems_called(context: CheckContext, handler: n.Handler) -> bool:
    """Return whether any code has a call that fits a handler and does not name its cell."""
    without_request = context.program.given(handler)  # as a test calls it
    return any(
        call.name == handler.name
        and call.site.text.startswith(handler.name)
        and (handler.takes(len(call.args)) or without_request.takes(len(call.args)))
        for body in context.bodies
        for call in calls(context.resolution.nodes(body))
    )


def _never_false(root: n.Node) -> bool:
    """Return whether an invariant evaluates to a non-Bool value. Only `false` violates one."""
    if isinstance(root, n.Field | n.Method):
        operation = OPERATIONS.get(root.name)
        return operation is not None and operation.result in ("Nat", "List", "String")
    if isinstance(root, n.Binary):
        return root.op in "+-*/%"
    return isinstance(root, n.Int | n.Float | n.Str | n.Duration | n.Percent | n.ListLit | n.Unit)


def _patterns(context: CheckContext, nodes: tuple[n.Node, ...]) -> Iterator[Diagnostic]:
    variants = context.program.variants
    known = variants.keys() | TRACED
    for node in nodes:
        if isinstance(node, n.VariantPattern) and node.name not in known:
            near = nearest(node.name, variants)
            yield diagnose(
                "A308",
                f"pattern '{node.name}' matches nothing: no `cell type` declares this variant",
                node,
                f"write `{near}`" if near else f"declare variant '{node.name}' in a `cell type`",
                f"did you mean '{near}'?" if near else None,
            ).about(node.name, near)


def check_start_hooks(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each `on init()` outside the served cell that nothing calls."""
    program = context.program
    served = served_cell(program)
    hooks = [(cell, handlers_of(cell).get("init")) for cell in program.live if cell is not served]
    idle = [(cell, hook) for cell, hook in hooks if hook and not hook.params and not hook.routes]
    if served is None or not idle:
        return
    for cell, hook in idle:
        if not context.effects.graph.callers(handler_body(cell, hook)):
            message = f"`on init()` of '{cell.name}' does not run at startup: only that of the"
            message += f" served cell '{served.name}' does"
            fix = (
                f"call `{cell.name}.init()` in `on init()` of '{served.name}'; to change stored"
                " data once, use `[was old]` or `migrate`"
            )
            yield diagnose("W383", message, hook, fix)


def check_requires(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the status of each `require`."""
    for body in context.bodies:
        for node in context.nodes(body.root):
            if isinstance(node, n.Refusal) and not FIRST <= node.status <= LAST:
                yield error(
                    "E188",
                    "other",
                    f"the status of `require` must be between {FIRST} and {LAST}, got"
                    f" {node.status}",
                    node,
                    "use an error status, such as 400 (invalid input), 403, 404 or 409 (conflict)",
                )


def check_invariants(context: CheckContext) -> Iterator[Diagnostic]:
    """Report `slot.get(key)` where `()` is an error, unless the invariant tests for that first."""
    for body in context.bodies:
        nodes = context.nodes(body.root) if body.kind == "invariant" else ()
        if any(isinstance(node, n.Unit) or _is_method(node, "has") for node in nodes):
            continue
        attempts = (node for node in nodes if isinstance(node, n.Try))
        caught = {id(inner) for attempt in attempts for inner in context.nodes(attempt)}
        for value in (*_strict_operands(node) for node in nodes if id(node) not in caught):
            if _is_method(value, "get"):
                text = expr_text(value)
                yield diagnose(
                    "A352",
                    f"`{text}` is `()` if the key is missing: the invariant then fails with an"
                    " error, and rejects the write",
                    value,
                    f"handle the missing key: `{text} == () || …` or `({text} ?? …)`",
                )


def _is_method(node: n.Node, name: str) -> bool:
    return isinstance(node, n.Method) and node.name == name


def _strict_operands(node: n.Node) -> tuple[n.Expr, ...]:
    if isinstance(node, n.Binary) and node.op in _STRICT:
        return node.left, node.right
    return (node.target,) if isinstance(node, n.Field) else ()
