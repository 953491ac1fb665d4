"""Request input that a route stores unchecked in a field with constraints.

A parameter's constraints are in OpenAPI and name the request's field. Those of a slot reject the
request only at the write, and name the slot's field.
"""

from collections.abc import Iterator
from functools import partial

from ...flow import terms as t
from ...flow.term_graph import term_graph
from ...flow.texts import CONTENT, Argument, Path, Reading, TextFinder
from ...frontend import nodes as n
from ...frontend.ast_walk import conjuncts, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.routes import route_of
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation
from ..context import CheckContext
from .findings import trap

_MAX_DEPTH = 3
"""How deep the fields of a type are followed, since record types can be recursive."""
_SIDES = {"gt": "ge", "lt": "le"}
"""A strict bound limits the same side as an inclusive one."""
_TESTING_PATTERNS = (n.LiteralPattern, n.RangePattern, n.PrefixPattern)


def check_stored_input(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the slot writes of each route."""
    if not context.warns:
        return
    inputs = _Inputs(context)
    for body in context.bodies:
        if body.handler is None or not route_of(body.handler):
            continue
        for write in context.effects.own(body, Effect.WRITE_SLOT):
            if write.slot and write.slot[1].type.args and write.args and write.name != "delete":
                slot = write.slot[1]
                for name, missing in inputs.unvalidated(body.handler, write, slot.type.args[-1]):
                    message = f"`{name}` is not validated until it reaches slot '{slot.name}'"
                    written = ", ".join(constraint.span.text for constraint in missing)
                    fix = f"declare `{name}` with `[{written}]` too, for clients to see"
                    yield trap("A485", message, write.args[-1], fix)


class _Inputs:
    """Follows the parameters of routes to their writes and to their tests."""

    def __init__(self, context: CheckContext) -> None:
        self._context = context
        self._graph = term_graph(context.program)
        self._finder = TextFinder(Reading(is_exact=True))
        self._tests: dict[int, t.Function] = {}

    def unvalidated(
        self, route: n.Handler, write: Operation, row: n.TypeRef
    ) -> Iterator[tuple[str, list[n.Property]]]:
        """Yield each untested input in a row, with the constraints that its own type lacks."""
        body = write.body
        inputs = {
            (at, path): declared
            for at, param in enumerate(route.params)
            for path, declared in self._parts(param.type)
        }
        for stored_path, stored in self._parts(row):
            # The types alone rule out most writes, which then need no evaluation.
            lacking = {key: lack for key, given in inputs.items() if (lack := _lack(given, stored))}
            if not lacking:
                continue
            parameters = self._graph.function(body).parameters
            value = self._graph.term(body, write.args[-1])
            texts = self._finder.texts(value, stored_path, is_closed=False)
            for (at, path), missing in lacking.items():
                is_stored = (Argument(parameters[at], path),) in texts
                if is_stored and not self._is_tested(body, parameters[at]):
                    yield ".".join(map(str, (body.params[at], *path))), missing

    def _parts(self, declared: n.TypeRef, path: Path = ()) -> Iterator[tuple[Path, n.TypeRef]]:
        yield path, declared
        record = self._context.program.records.get(declared.name)
        if record and len(path) < _MAX_DEPTH:
            for field in record.fields:
                yield from self._parts(field.type, (*path, field.name))

    def _is_tested(self, body: Body, parameter: t.Parameter) -> bool:
        texts = self._finder.texts(self._tests_of(body).result, CONTENT, is_closed=False)
        return any(
            isinstance(x, Argument) and x.parameter is parameter for (x,) in filter(None, texts)
        )

    def _tests_of(self, body: Body) -> t.Function:
        """Return a function with a body's parameters, whose result is all that a call tests."""
        if id(body.root) not in self._tests:
            term = partial(self._graph.term, body)
            tests = [term(test) for test in _tests_in(self._context, body)]
            for edge in self._context.effects.graph.steps(body):
                args = [term(arg) for arg in edge.args]
                tests.append(t.Invocation(partial(self._tests_of, edge.callee), args))
            parameters = self._graph.function(body).parameters
            self._tests[id(body.root)] = t.Function(parameters, t.Choice(tests))
        return self._tests[id(body.root)]


def _lack(given: n.TypeRef, stored: n.TypeRef) -> list[n.Property]:
    """Return the constraints of a stored field that an input of the same type lacks."""
    if not stored.constraints or given.name not in (stored.name, "Any"):
        return []
    has = {_SIDES.get(c.name, c.name) for c in given.constraints}
    if not has.isdisjoint(("pattern", "email")):  # these may imply the others
        return []
    return [c for c in stored.constraints if _SIDES.get(c.name, c.name) not in has]


def _tests_in(context: CheckContext, body: Body) -> Iterator[n.Node]:
    """Yield the expressions that may validate the values in them, or whose failure is caught."""
    for node in context.resolution.nodes(body):
        match node:
            case n.If(test) | n.Arm(_, n.Node() as test):
                yield test
            case n.Match(subject, arms):
                patterns = (x for arm in arms for whole in arm.patterns for x in walk(whole))
                if any(isinstance(x, _TESTING_PATTERNS) for x in patterns):
                    yield subject
            case n.Require(test):
                yield from conjuncts(test)
            case n.Try(attempt):
                operations = (x for x in context.nodes(attempt) if isinstance(x, n.Call | n.Method))
                yield from (*operation.args for operation in operations)
