"""Where the values of `encrypted` slots and secret settings may flow (design/workflow-lowering.md).

The graph has a vertex for each expression and variable, and for each body's result and error. It
ignores the order of statements, and does not tell the callers of a handler apart.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, children, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.settings import setting_read
from ...frontend.program import Program, per_program
from ..code.bodies import Body
from ..code.call_syntax import literal_string
from ..code.effects import Operation, effects_of
from ..code.jobs import JobCall, is_unique, job_calls
from ..code.name_resolution import BuiltinCall, HandlerCall, LocalCall

_ONE_WAY = frozenset({"len", "sha256", "sha512", "hmac", "hash_password", "check_password"})
_TESTS = frozenset({"==", "!=", "<", "<=", ">", ">="})
_OF_KEYS = frozenset({"has", "len", "keys", "backend"})
_INDIRECT, _JOB_STATUS = "the arguments of stored lambdas", "the outcomes of jobs"


def has_property(owner: n.Slot | n.Workflow, name: str) -> bool:
    return any(prop.name == name for prop in owner.properties)


@per_program
def secret_flow(program: Program) -> SecretFlow:
    return SecretFlow(program)


class SecretFlow:
    """The flow in one program. A source is a phrase such as "the secret setting KEY"."""

    def __init__(self, program: Program) -> None:
        self._program, self._effects = program, effects_of(program)
        self._graph = self._effects.graph
        self._edges: defaultdict[Hashable, list[Hashable]] = defaultdict(list)
        self._headers, self._requests = set[Hashable](), set[Hashable]()
        self._sources: dict[Hashable, str] = {}
        bodies = [body for body in self._graph.bodies if not body.is_test]
        for use in self._effects.in_bodies(bodies):
            self._add_operation(use)
        if not self._sources:
            return
        for body in bodies:
            self._link([id(body.root)], _result(body))
            for node in walk(body.root):
                self._link(self._operands(body, node), id(node))
                self._add_bindings(body, node)
        for job in job_calls(program):
            self._add_job(job)
        self._spread()

    def in_value(self, node: n.Node) -> str:
        """Return a source that an expression's value may contain, or ""."""
        return self._sources.get(id(node), "")

    def in_variable(self, body: Body, name: str) -> str:
        return self._sources.get(_variable(body, name), "")

    def in_error(self, body: Body) -> str:
        return self._sources.get(_error(body), "")

    def in_job(self, job: JobCall) -> str:
        """Return a source that a job's stored arguments, options or outcome may contain, or ""."""
        stored: list[Hashable] = [*map(id, children(job.node))]
        if job.callee:
            stored.append(_error(job.callee))
        if job.callee and (job.done or is_unique(job.node)):
            stored.append(_result(job.callee))
        return next(filter(None, map(self._sources.get, stored)), "")

    def _link(self, origins: Iterable[Hashable], *targets: Hashable) -> None:
        for origin in origins:
            self._edges[origin] += targets

    def _spread(self) -> None:
        """Follow the edges. A response may repeat any part of its request except the headers."""
        pending = [(vertex, source, False) for vertex, source in self._sources.items()]
        seen = set[tuple[Hashable, bool]]()
        for vertex, source, is_header in pending:  # grows during iteration
            if (vertex, is_header) in seen or (is_header and vertex in self._requests):
                continue
            seen.add((vertex, is_header))
            self._sources.setdefault(vertex, source)
            stays_header = is_header or vertex in self._headers
            pending += ((target, source, stays_header) for target in self._edges[vertex])

    def _add_operation(self, use: Operation) -> None:
        vertex = id(use.node)
        if (name := setting_read(use.node)) and self._program.settings[name].secret:
            self._sources[vertex] = f"the secret setting {name}"
        elif use.slot:
            self._add_slot_operation(use, use.slot[1])
        elif use.effects & Effect.NETWORK:
            self._requests.add(vertex)
        elif use.effects & Effect.READ_JOBS:
            self._link([_JOB_STATUS], vertex)
        elif use.effects & Effect.INDIRECT_CALL:
            self._link(map(id, use.args), _INDIRECT)

    def _add_slot_operation(self, use: Operation, slot: n.Slot) -> None:
        if use.effects & Effect.WRITE_SLOT:
            if not has_property(slot, "persistent"):  # otherwise the program itself has stored it
                self._link(map(id, use.args[-1:]), id(slot))
        elif use.name not in _OF_KEYS:
            self._link([id(slot)], id(use.node))
            if has_property(slot, "encrypted"):
                self._sources[id(slot)] = f"the encrypted slot '{slot.name}'"
                # A type error quotes its operand, and the runtime can mask only settings.
                self._link([id(slot)], _error(use.body))

    def _operands(self, body: Body, node: n.Node) -> Iterable[Hashable]:
        """Return what a node's value is made of."""
        match node:
            case n.Name(name):
                return [_variable(body, name)]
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
                return [id(attempt), _error(body)]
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
            return [_variable(body, call.name), *args]
        if isinstance(target, BuiltinCall) and call.name in _ONE_WAY:
            return ()
        if call.name == "fail":
            self._link(args, _error(body))
        if call.name in ("map", "with"):  # which a Map literal consists of
            pairs = zip(call.args, args[1:], strict=False)
            self._headers.update(x for key, x in pairs if literal_string(key) == "headers")
        given = [arg for arg in args if arg not in self._headers]  # which no `on_event` sees
        for function in call.args:
            if isinstance(function, n.Lambda):
                self._link(given, _variable(body, function.param))
        return args

    def _add_bindings(self, body: Body, node: n.Node) -> None:
        """Add what a node passes to variables, to callees and to its caller."""
        match node:
            case n.Let(name, value) | n.Assign(name, _, value) | n.For(name, value):
                self._link([id(value)], _variable(body, name))
            case n.Match(subject, arms):
                parts = (x for arm in arms for pattern in arm.patterns for x in walk(pattern))
                names = (name for part in parts for name in bound_names(part))
                self._link([id(subject)], *(_variable(body, name) for name in names))
            case n.Each(_, items, batch):
                self._link([id(items)], _variable(body, batch.param))
            case n.Lambda(name):
                self._link([_INDIRECT], _variable(body, name))
            case n.Return():
                self._link([id(node)], _result(body))
            case n.Propagate():
                self._link([id(node)], _result(body), _error(body))
            case n.Refusal():
                self._link([id(node)], _error(body))
        for edge in self._graph.edges_at(body, node):
            self._pass(edge.args, edge.callee)
            self._link([_result(edge.callee)], id(node))
            self._link([_error(edge.callee)], _error(body))

    def _pass(self, args: Sequence[n.Node], callee: Body) -> None:
        for arg, name in zip(args, callee.params, strict=False):
            self._link([id(arg)], _variable(callee, name))

    def _add_job(self, job: JobCall) -> None:
        if job.callee is None or job.cancels:
            return
        outcomes = _result(job.callee), _error(job.callee)
        self._link(outcomes, _JOB_STATUS)
        self._pass(job.node.args, job.callee)
        for callback in filter(None, (job.done, job.failed)):
            self._pass(job.node.args, callback)
            self._link(outcomes, *(_variable(callback, name) for name in callback.params[-1:]))


def _variable(body: Body, name: str) -> Hashable:
    return id(body.root), name


def _result(body: Body) -> Hashable:
    return _variable(body, "its result")


def _error(body: Body) -> Hashable:
    return _variable(body, "its error")
