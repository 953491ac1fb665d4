"""HTML escaping checks: invalid `markup("…")` templates and unescaped data in `html("…")`."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...frontend.catalogue.builtins import Effect, builtins_marked, builtins_with
from ...frontend.catalogue.operators import BOOLEAN_OPERATORS
from ...frontend.catalogue.slot_operations import OPERATIONS
from ...frontend.diagnostics import Diagnostic, Severity
from ...resolve.access.rights import client_handlers
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string
from ...resolve.code.jobs import job_calls
from ...resolve.code.name_resolution import BuiltinCall
from ...resolve.web.html_contexts import UNWRITTEN, read_template
from ...typecheck.model import Type
from ..context import CheckContext, diagnose

_NUMBERS = frozenset({"Int", "Nat", "Float", "Decimal", "Bool", "Unit"})
_FORMATS = ("Date", "DateTime", "UUID")
_MOST_CALLERS = 3
"""How many helpers a parameter is followed through."""
_STATES = builtins_with(Effect.READ_STATE)  # these return state names from the source
_HARMLESS = builtins_marked("escapes") | _STATES | {"url_encode"}


def check_markup(context: CheckContext) -> Iterator[Diagnostic]:
    """Report errors in `markup` templates, and unescaped data in `html` calls."""
    for body in context.bodies:
        if body.native:
            continue
        pages: list[n.Expr] = []
        for node in calls(context.resolution.nodes(body)):
            if not (node.args and context.resolution.builtin(body, node)):
                continue
            if node.name == "html":
                pages.append(node.args[min(len(node.args), 2) - 1])
            elif node.name == "response" and _is_sent_as_html(node):
                pages.append(node.args[1])
            elif node.name == "markup" and len(node.args) == 1:
                yield from _template(context, body, node.args[0])
        if pages:
            yield from _unescaped(_TaintAnalysis(context, body), pages)


def _is_sent_as_html(response: n.Call) -> bool:
    headers = [(literal_string(argument) or "").lower() for argument in response.args[2:]]
    pairs = zip(headers[::2], headers[1::2], strict=False)
    return any(name == "content-type" and value.startswith("text/html") for name, value in pairs)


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
        if origins.is_tainted(page):
            yield diagnose(
                "A320",
                "request or stored data is inserted into this page unescaped, which allows script"
                " injection",
                origins.interpolation(page) or page,
                'use `markup("…")`, which escapes interpolated values; for HTML that is known to be'
                " safe, write `trusted_html(…)`",
            )


class _TaintAnalysis:
    """Tracks request and stored data through one body. `callers` are being analysed already."""

    def __init__(self, context: CheckContext, body: Body, callers: tuple[int, ...] = ()) -> None:
        self.resolution = context.resolution
        self.body = body
        self.scopes = context.resolution.scopes(body)
        self._context = context
        self._callers = (*callers, id(body.root))
        parameters = (var for var in self.scopes.function.variables if var.origin == "param")
        self.tainted = {var for var in parameters if self._is_tainted_parameter(var.name)}
        nodes = context.resolution.nodes(body)
        before = -1
        while before != len(self.tainted):  # iterate to a fixed point
            before = len(self.tainted)
            for node in nodes:
                self._record_assignment(node)

    def _is_tainted_parameter(self, name: str) -> bool:
        """Return whether a client or a job fills a parameter, or a caller passes tainted data."""
        program, body = self._context.program, self.body
        if body.handler is None or name not in body.params:
            return False
        others = (x for job in job_calls(program) for x in (job.callee, job.done, job.failed) if x)
        if any(other.root is body.root for other in (*client_handlers(program), *others)):
            return True
        if len(self._callers) > _MOST_CALLERS:
            return False
        position = body.params.index(name)
        for edge in self._context.effects.graph.callers(body):
            is_new = id(edge.caller.root) not in self._callers and not edge.caller.is_test
            if is_new and position < len(edge.args):
                caller = _TaintAnalysis(self._context, edge.caller, self._callers)
                if caller.is_tainted(edge.args[position]):
                    return True
        return False

    def _record_assignment(self, node: n.Node) -> None:
        """Propagate taint to the variable that `node` binds or assigns, if any."""
        if isinstance(node, n.Let | n.Assign):
            self._write(node, node.value)
        elif isinstance(node, n.For):
            self._write(node, node.iterable)
        elif isinstance(node, n.Call):
            for function in node.args[1:]:
                if isinstance(function, n.Lambda):
                    self._write(function, node.args[0])

    def _write(self, node: n.Node, value: n.Node) -> None:
        if (var := self.scopes.var(node)) is not None and self.is_tainted(value):
            self.tainted.add(var)

    def is_tainted(self, node: n.Node) -> bool:
        if all(map(self._is_harmless, self._context.types.of(node).options)):
            return False
        if isinstance(node, n.Name):
            return self.scopes.var(node) in self.tainted
        if isinstance(node, n.Str):
            return self.interpolation(node) is not None
        if isinstance(node, n.Field | n.Method):
            return self._is_tainted_member(node)
        if isinstance(node, n.Call):
            return self._is_tainted_call(node)
        if isinstance(node, n.Binary) and node.op in BOOLEAN_OPERATORS:
            return False
        below = list(children(node))
        if isinstance(node, n.If | n.Match) and not getattr(node, "sugar", False):
            below = below[1:]  # the condition does not flow into the result
        return any(map(self.is_tainted, below))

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
            if isinstance(part, n.Hole) and part.expr is not None and self.is_tainted(part.expr):
                return part
        return None

    def _is_tainted_member(self, node: n.Field | n.Method) -> bool:
        if self.resolution.slot(self.body, node.target) is not None:
            operation = OPERATIONS.get(node.name)
            return operation is not None and operation.result not in _NUMBERS
        return node.name not in ("len", "length", "size") and self.is_tainted(node.target)

    def _is_tainted_call(self, node: n.Call) -> bool:
        """Handlers may escape their input, so their results count as clean."""
        target, name, args = self.resolution.call(self.body, node), node.name, node.args
        if not isinstance(target, BuiltinCall) or name in _HARMLESS:
            return False
        if target.builtin.result in _NUMBERS:
            return False
        if name in ("map", "reduce") and isinstance(args[-1], n.Lambda):
            args = args[1:]  # the items reach the result only through the lambda
        return any(map(self.is_tainted, args))
