"""A graph of where values may flow in some bodies.

It has a vertex for each expression and variable, and for each body's result and error. It ignores
the order of statements, and does not tell the callers of a handler apart.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, children, walk
from ...frontend.catalogue.builtins import Effect, has_trait
from ...frontend.program import Program
from ..code.bodies import Body
from ..code.call_syntax import literal_string
from ..code.effects import effects_of
from ..code.jobs import JobCall, is_unique, job_calls
from ..code.name_resolution import BuiltinCall, HandlerCall, LocalCall

_TESTS = frozenset({"==", "!=", "<", "<=", ">", ">="})
INDIRECT = "the arguments of stored lambdas"
_JOB_STATUS = "the outcomes of jobs"


class ValueFlow:
    """The edges between values. A subclass adds those of slots, and says what it follows."""

    def __init__(self, program: Program) -> None:
        self._program, self._effects = program, effects_of(program)
        self._graph = self._effects.graph
        self._edges: defaultdict[Hashable, list[Hashable]] = defaultdict(list)
        self._headers: set[Hashable] = set()

    def _add_code(self, bodies: Sequence[Body]) -> None:
        for use in self._effects.in_bodies(bodies):
            if use.effects & Effect.READ_JOBS:
                self._link([_JOB_STATUS], id(use.node))
            elif use.effects & Effect.INDIRECT_CALL:
                self._link(map(id, use.args), INDIRECT)
        for body in bodies:
            self._link([id(body.root)], _result(body))
            for node in walk(body.root):
                self._link(self._operands(body, node), id(node))
                self._add_bindings(body, node)
        for job in job_calls(self._program):
            self._add_job(job)

    def _stored_in(self, job: JobCall) -> list[Hashable]:
        """Return the vertices of a job's stored arguments, options and outcome."""
        stored: list[Hashable] = [*map(id, children(job.node))]
        if job.callee:
            stored.append(error_of(job.callee))
        if job.callee and (job.done or is_unique(job.node)):
            stored.append(_result(job.callee))
        return stored

    def _link(self, origins: Iterable[Hashable], *targets: Hashable) -> None:
        for origin in origins:
            self._edges[origin] += targets

    def _operands(self, body: Body, node: n.Node) -> Iterable[Hashable]:
        """Return what a node's value is made of."""
        match node:
            case n.Name(name):
                return [variable_of(body, name)]
            case n.Call():
                return self._call(body, node)
            case n.Block(statements):
                return map(id, statements[-1:])
            case n.If(_, then, otherwise):
                return map(id, filter(None, (then, otherwise)))
            case n.Match(_, arms):
                return [id(arm.body) for arm in arms]
            case n.Lambda(_, result):
                return [id(result), *(id(x) for x in walk(result) if isinstance(x, n.Return))]
            case n.Try(attempt):
                return [id(attempt), error_of(body)]
            case n.Binary(op) if op in _TESTS:
                return ()
            case n.Method() | n.Later() | n.Emit() if self._effects.at(body, node):
                return ()
        return map(id, children(node))

    def _call(self, body: Body, call: n.Call) -> Iterable[Hashable]:
        target, args = self._graph.resolution.call(body, call), [*map(id, call.args)]
        if isinstance(target, HandlerCall):
            return ()
        if isinstance(target, LocalCall):
            return [variable_of(body, call.name), *args]
        if isinstance(target, BuiltinCall) and has_trait(call.name, "one-way"):
            return ()
        if isinstance(call, n.RecordBuilder):
            pairs = zip(call.args, args[1:], strict=False)
            self._headers.update(x for key, x in pairs if literal_string(key) == "headers")
        given = [arg for arg in args if arg not in self._headers]  # which no `on_event` sees
        for function in call.args:
            if isinstance(function, n.Lambda):
                self._link(given, variable_of(body, function.param))
        return args

    def _add_bindings(self, body: Body, node: n.Node) -> None:
        """Add what a node passes to variables, to callees and to its caller."""
        match node:
            case n.Let(name, value) | n.Assign(name, _, value) | n.For(name, value):
                self._link([id(value)], variable_of(body, name))
            case n.Match(subject, arms):
                parts = (x for arm in arms for pattern in arm.patterns for x in walk(pattern))
                names = (*bound_names(part) for part in parts)
                self._link([id(subject)], *(variable_of(body, name) for name in names))
            case n.Each(_, items, batch):
                self._link([id(items)], variable_of(body, batch.param))
            case n.Lambda(name):
                self._link([INDIRECT], variable_of(body, name))
            case n.Return():
                self._link([id(node)], _result(body))
            case n.Propagate():
                self._link([id(node)], _result(body), error_of(body))
            case n.Refusal():
                self._link([id(node)], error_of(body))
        for edge in self._graph.edges_at(body, node):
            self._pass(edge.args, edge.callee)
            self._link([_result(edge.callee)], id(node))
            self._link([error_of(edge.callee)], error_of(body))

    def _pass(self, args: Sequence[n.Node], callee: Body) -> None:
        for arg, name in zip(args, callee.params, strict=False):
            self._link([id(arg)], variable_of(callee, name))

    def _add_job(self, job: JobCall) -> None:
        if job.callee is None or job.cancels:
            return
        outcomes = _result(job.callee), error_of(job.callee)
        self._link(outcomes, _JOB_STATUS)
        self._pass(job.node.args, job.callee)
        for callback in filter(None, (job.done, job.failed)):
            self._pass(job.node.args, callback)
            self._link(outcomes, *(variable_of(callback, name) for name in callback.params[-1:]))


def variable_of(body: Body, name: str) -> Hashable:
    return id(body.root), name


def _result(body: Body) -> Hashable:
    return variable_of(body, "its result")


def error_of(body: Body) -> Hashable:
    return variable_of(body, "its error")
