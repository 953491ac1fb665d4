"""Where protected data may reach the jobs and events that name no audience (design/serving.md).

The runtime tracks the rows of one transaction. This finds what comes from an earlier one.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program
from ..code.bodies import Body
from ..code.effects import Operation, effects_of
from ..code.jobs import JobCall, job_calls, job_targets
from ..data_flow.each_sources import EachSources
from .policies import policies_of, restricting, slots_at, uses_key

EVENTS = Effect.EMIT | Effect.PUBLISH
_BY_KEY = ("get", "has", "set", "delete")
_BINDERS = (n.Let, n.Assign, n.Match, n.Call)

Row = tuple[n.Slot, n.Node]
"""A slot with policies, and an expression for a key."""
_Region = tuple[Body, n.Node, frozenset[str]]
"""Code in a body, with the variables that hold data from an earlier transaction."""


def protected_flow(program: Program) -> ProtectedFlow:
    """Return the analysis, creating and caching it on first use."""
    flow = program.analyses.get(ProtectedFlow)
    if not isinstance(flow, ProtectedFlow):
        flow = program.analyses[ProtectedFlow] = ProtectedFlow(program)
    return flow


def event_arguments(event: Operation) -> tuple[n.Expr, ...]:
    """Return the payload of an `emit`, a `publish` or a `progress`."""
    return event.node.args if isinstance(event.node, n.Emit) else event.args[1:2]


def job_bodies(call: JobCall) -> list[Body]:
    """Return the handler and the callbacks of a job."""
    return [body for body in (call.callee, call.done, call.failed) if body]


class ProtectedFlow:
    """The flow of protected data through one program."""

    def __init__(self, program: Program) -> None:
        self._program, self._effects = program, effects_of(program)
        self._graph = self._effects.graph
        self._rows: dict[int, list[Row]] = {}
        self.jobs = {id(call.node): call for call in job_calls(program)}

    # --- rows -------------------------------------------------------------------------------------

    def hides(self, slot: n.Slot) -> bool:
        """Return whether a policy can hide rows of a slot."""
        return bool(restricting(self._program, slot))

    def hiding_slots(self, operations: Iterable[Operation]) -> list[n.Slot]:
        """Return the slots of some operations whose policies can hide rows."""
        slots = (*slots_at(self._program, operation) for operation in operations)
        return [slot for slot in slots if self.hides(slot)]

    def rows_of(self, body: Body) -> list[Row]:
        """Return the rows that a body uses by key, also through the parameters of its callees."""
        if id(body.root) not in self._rows:
            rows = self._rows[id(body.root)] = []
            for use in self._effects.own(body):
                if use.args and (use.name in _BY_KEY or use.effects & Effect.STATE):
                    slots = slots_at(self._program, use)
                    rows += [(s, use.args[0]) for s in slots if restricting(self._program, s, True)]
            for edge in self._graph.steps(body):
                rows += self._passed_rows(edge.callee, edge.args)
            rows[:] = dict.fromkeys(rows)
        return self._rows[id(body.root)]

    def _passed_rows(self, callee: Body, args: Sequence[n.Node]) -> list[Row]:
        given: dict[n.Node, n.Node] = dict(zip(map(n.Name, callee.params), args, strict=False))
        return [(slot, given[key]) for slot, key in self.rows_of(callee) if key in given]

    def subject_of(self, call: JobCall) -> Row | None:
        """Return the first protected row whose key is an argument of a `later` or a `cancel`."""
        args = call.node.args
        rows = [*self._passed_rows(body, args) for body in job_bodies(call)]
        rows += [row for row in self.rows_of(call.caller) if row[1] in args]
        return rows[0] if rows else None

    def judges_values(self, slot: n.Slot) -> bool:
        """Return whether a slot's read policies need no key."""
        return not any(uses_key(self._program, p) for p in restricting(self._program, slot))

    def slot_of_parameter(self, body: Body, node: n.Node) -> n.Slot | None:
        """Return the only protected slot whose record type is that of a parameter."""
        params = body.handler.params if body.handler else ()
        types = {p.type.name for p in params if node == n.Name(p.name)} & {*self._program.records}
        slots = {id(policy.slot): policy.slot for policy in policies_of(self._program)}.values()
        alike = [slot for slot in slots if slot.type.args and slot.type.args[-1].name in types]
        is_clear = len(alike) == 1 and self.hides(alike[0])
        return alike[0] if is_clear and self.judges_values(alike[0]) else None

    # --- calls ------------------------------------------------------------------------------------

    def is_protected(self, body: Body) -> bool:
        """Return whether a body may be part of a call or a chain of jobs that uses hidden rows."""
        return id(body.root) in self._protected

    @cached_property
    def _protected(self) -> set[int]:
        graph, jobs = self._graph, job_targets(self._program)
        users = {id(b.root) for b in graph.bodies if self._is_private(self._effects.own(b))}
        protected: set[int] = set()
        for entry in (body for body in graph.bodies if body.is_entry):
            reached = graph.reachable([entry], lambda b: [*graph.callees(b), *jobs[id(b.root)]])
            if not users.isdisjoint(roots := {id(body.root) for body in reached}):
                protected |= roots
        return protected

    def _is_private(self, uses: list[Operation]) -> bool:
        return any(use.effects & Effect.READ_JOBS for use in uses) or bool(self.hiding_slots(uses))

    def reads_private_data(self, body: Body, nodes: Iterable[n.Node]) -> bool:
        """Return whether some nodes, or what they call, use hidden rows or a job's status."""
        return self._is_private(self._effects.within(body, nodes))

    # --- earlier transactions ---------------------------------------------------------------------

    @cached_property
    def with_earlier_keys(self) -> set[int]:
        """The ids of the events that may contain anything from an earlier transaction."""
        return self._events_reached(keys=True)

    @cached_property
    def with_earlier_data(self) -> set[int]:
        """The ids of those that may contain more than the keys of rows that they use again."""
        return self._events_reached(keys=False)

    def _events_reached(self, keys: bool) -> set[int]:
        pending, seen, events = list(self._starts(keys)), set(), set()
        for body, root, given in pending:  # grows during iteration
            if not given or (id(root), given) in seen:
                continue
            seen.add((id(root), given))
            taint, nodes = _Taint(self, body, given, keys), list(walk(root))
            taint.spread(nodes)
            for node in nodes:
                use = self._effects.at(body, node)
                if use and use.effects & EVENTS and any(map(taint.reaches, event_arguments(use))):
                    events.add(id(use.node))
                for edge in self._graph.edges_at(body, node):
                    passed = zip(edge.callee.params, edge.args, strict=False)
                    names = frozenset(name for name, arg in passed if taint.reaches(arg))
                    pending.append((edge.callee, edge.callee.root, names))
        return events

    def _starts(self, keys: bool) -> Iterator[_Region]:
        for call in self.jobs.values():
            if not call.cancels and self.is_protected(call.caller):
                yield from ((body, body.root, frozenset(body.params)) for body in job_bodies(call))
        for use in self._effects.in_bodies(self._graph.bodies, Effect.COMMIT):
            body, each = use.body, use.node
            assert isinstance(each, n.Each)
            before = [node for node in walk(body.root) if node.span.end <= each.span.start]
            taint = _Taint(self, body, frozenset(), keys=True)
            for node in (node for node in before if bound_names(node)):
                if self.reads_private_data(body, walk(node)):
                    taint.names.update(bound_names(node))
            taint.spread(before)
            is_reread = EachSources(self._graph, body).source(each) is not None
            is_private = self.reads_private_data(body, walk(each.iterable))
            if (is_private or taint.reaches(each.iterable)) and (keys or not is_reread):
                taint.names.add(each.loop.name)
            yield body, each, frozenset(taint.names)


class _Taint:
    """The variables of a body that derive from `given`. Keys of its rows count only with `keys`."""

    def __init__(self, flow: ProtectedFlow, body: Body, given: frozenset[str], keys: bool) -> None:
        self.names = set(given)
        self._exempt = [] if keys else [key for slot, key in flow.rows_of(body) if flow.hides(slot)]

    def reaches(self, root: n.Node) -> bool:
        """Return whether an expression uses one of the variables."""
        nodes = walk(root, lambda node: node not in self._exempt)
        used = (node for node in nodes if isinstance(node, n.Name) and node not in self._exempt)
        return any(node.name in self.names for node in used)

    def spread(self, nodes: list[n.Node]) -> None:
        """Add the variables that `nodes` derive from these."""
        size = -1
        while size < len(self.names):
            size = len(self.names)
            for node in nodes:
                if isinstance(node, n.For) and self.reaches(node.iterable):
                    self.names.add(node.name)
                elif isinstance(node, _BINDERS) and self.reaches(node):
                    self.names.update(*bound_names(inner) for inner in walk(node))
