"""HTML escaping checks: invalid `markup("…")` templates and unescaped data in `html("…")`."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...frontend.catalogue.builtins import Effect, builtins_marked, builtins_with, has_trait
from ...frontend.catalogue.operators import BOOLEAN_OPERATORS
from ...frontend.catalogue.slot_operations import OPERATIONS
from ...frontend.diagnostics import Diagnostic, Severity
from ...resolve.access.rights import client_handlers
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.jobs import job_calls
from ...resolve.code.name_resolution import BuiltinCall
from ...resolve.code.scopes import Var
from ...resolve.web.html_contexts import UNWRITTEN, read_template
from ...typecheck.model import Type
from ..context import CheckContext, diagnose

CLEAN, STORED, MIXED = range(3)
"""Taint levels. `CLEAN`: no external data. `STORED`: a value read from a slot, which may be a whole
page that the program generated. `MIXED`: client input, or stored data embedded in another string.
"""

_NUMBERS = frozenset({"Int", "Nat", "Float", "Decimal", "Bool", "Unit"})
_FORMATS = ("Date", "DateTime", "UUID")
_MOST_CALLERS = 3
"""How many helpers a parameter is followed through. Beyond that, it counts as stored data."""
_STATES = builtins_with(Effect.READ_STATE)  # these return state names from the source
_HARMLESS = builtins_marked("escapes") | _STATES


def check_markup(context: CheckContext) -> Iterator[Diagnostic]:
    """Report errors in `markup` templates, and unescaped data in `html` calls."""
    for body in context.bodies:
        if body.native:
            continue
        pages: list[n.Expr] = []
        for node in calls(context.resolution.nodes(body)):
            if (
                node.name in ("markup", "html")
                and node.args
                and context.resolution.builtin(body, node)
            ):
                if node.name == "html":
                    pages.append(node.args[min(len(node.args), 2) - 1])
                elif len(node.args) == 1:
                    yield from _template(context, body, node.args[0])
        if pages:
            yield from _unescaped(_TaintAnalysis(context, body), pages)


def _template(context: CheckContext, body: Body, text: n.Expr) -> Iterator[Diagnostic]:
    if not isinstance(text, n.Str):
        fix = 'use `markup("…")`, and insert trusted HTML with `{trusted_html(text)}`'
        yield Diagnostic("E240", Severity.ERROR, UNWRITTEN, text.span, fix=fix)
        return
    parts, problems = read_template(context.resolution.scopes(body).parts(text))
    for problem in problems:
        location = text.span if problem.interpolation is None else problem.interpolation.span
        yield Diagnostic(problem.code, Severity.ERROR, problem.message, location, fix=problem.fix)
    for part in parts:
        if not isinstance(part, str) and part.is_boolean and not (part.opening or part.is_custom):
            message = "this Boolean attribute is always on, as its value has other parts too"
            fix = 'make one Bool the whole value, as in `checked="{a && b}"`'
            yield diagnose("A321", message, part.hole, fix)


def _unescaped(origins: _TaintAnalysis, pages: list[n.Expr]) -> Iterator[Diagnostic]:
    for page in pages:
        if origins.of(page) == MIXED:
            yield diagnose(
                "A320",
                "request or stored data is inserted into this page unescaped, which allows script"
                " injection",
                origins.interpolation(page) or page,
                'use `markup("…")`, which escapes interpolated values; for HTML that is known to be'
                " safe, write `trusted_html(…)`",
            )


class _TaintAnalysis:
    """Tracks the taint level of the values in one body. `callers` are being analysed already."""

    def __init__(self, context: CheckContext, body: Body, callers: tuple[int, ...] = ()) -> None:
        self.resolution = context.resolution
        self.body = body
        self.scopes = context.resolution.scopes(body)
        self.variables: dict[Var, int] = {}
        self._context = context
        self._callers = (*callers, id(body.root))
        for var in self.scopes.function.variables:
            if var.origin == "param" and body.handler is not None:
                self.variables[var] = self._of_parameter(var.name)
        nodes = context.resolution.nodes(body)
        before = -1
        while before != sum(self.variables.values()):  # iterate to a fixed point
            before = sum(self.variables.values())
            for node in nodes:
                self._record_assignment(node)

    def _of_parameter(self, name: str) -> int:
        """Return the taint level of a parameter. That of a helper is that of its arguments."""
        program, body = self._context.program, self.body
        others = (x for job in job_calls(program) for x in (job.callee, job.done, job.failed) if x)
        if any(other.root is body.root for other in (*client_handlers(program), *others)):
            return MIXED
        if name not in body.params or len(self._callers) > _MOST_CALLERS:
            return STORED
        level, position = CLEAN, body.params.index(name)
        for edge in self._context.effects.graph.callers(body):
            if edge.kind != "call" or id(edge.caller.root) in self._callers:
                level = max(level, STORED)
            elif position < len(edge.args):
                caller = _TaintAnalysis(self._context, edge.caller, self._callers)
                level = max(level, caller.of(edge.args[position]))
        return level

    def _record_assignment(self, node: n.Node) -> None:
        """Propagate taint to the variable that `node` binds or assigns, if any."""
        if isinstance(node, n.Let | n.Assign):
            self._write(node, self.of(node.value))
        elif isinstance(node, n.For):
            self._write(node, self.of(node.iterable))
        elif isinstance(node, n.Call):
            for function in node.args[1:]:
                if isinstance(function, n.Lambda):
                    self._write(function, self.of(node.args[0]))

    def _write(self, node: n.Node, origin: int) -> None:
        var = self.scopes.var(node)
        if var is not None:
            self.variables[var] = max(origin, self.variables.get(var, CLEAN))

    def of(self, node: n.Node) -> int:
        """Return the taint level of an expression."""
        if all(map(self._is_harmless, self._context.types.of(node).options)):
            return CLEAN
        if isinstance(node, n.Name):
            var = self.scopes.var(node)
            return CLEAN if var is None else self.variables.get(var, CLEAN)
        if isinstance(node, n.Str):
            return MIXED if self.interpolation(node) is not None else CLEAN
        if isinstance(node, n.Field | n.Method):
            return self._member(node)
        if isinstance(node, n.Call):
            return self._call(node)
        if isinstance(node, n.Binary):
            if node.op in BOOLEAN_OPERATORS:
                return CLEAN
            found = max(self.of(node.left), self.of(node.right))
            return MIXED if found and node.op == "+" else found
        below = list(children(node))
        if isinstance(node, n.If | n.Match):
            below = below[1:]  # the condition does not flow into the result
        return max(map(self.of, below), default=CLEAN)

    def _is_harmless(self, given: Type) -> bool:
        """Return whether no value of a type is printed with a tag or a quote."""
        if given.kind == "Variant":
            variants = self._context.program.sums.get(given.name, {}).values()
            return bool(variants) and all(variant.shape == "unit" for variant in variants)
        has_format = given.kind == "String" and given.name in _FORMATS
        return has_format or given.kind in _NUMBERS

    def interpolation(self, node: n.Node) -> n.Hole | None:
        """Return the first tainted interpolation of a string literal, or None."""
        parts = self.scopes.parts(node) if isinstance(node, n.Str) else ()
        for part in parts:
            if isinstance(part, n.Hole) and part.expr is not None and self.of(part.expr):
                return part
        return None

    def _member(self, node: n.Field | n.Method) -> int:
        if self.resolution.slot(self.body, node.target) is not None:
            operation = OPERATIONS.get(node.name)
            return CLEAN if operation is None or operation.result in _NUMBERS else STORED
        return CLEAN if node.name in ("len", "length", "size") else self.of(node.target)

    def _call(self, node: n.Call) -> int:
        """Return the taint level of a call. Handlers may escape their input, so count as clean."""
        target, name, args = self.resolution.call(self.body, node), node.name, node.args
        if not isinstance(target, BuiltinCall) or name in _HARMLESS:
            return CLEAN
        if target.builtin.result in _NUMBERS:
            return CLEAN
        if name in ("map", "reduce") and isinstance(args[-1], n.Lambda):
            args = args[1:]  # the items reach the result only through the lambda
        found = max(map(self.of, args), default=CLEAN)
        return MIXED if found and has_trait(name, "joins") else found
