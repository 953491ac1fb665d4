"""Where protected data may reach the jobs and events that name no audience (design/serving.md).

The runtime tracks the rows of one transaction. This finds what comes from an earlier one.
"""

from collections.abc import Iterable, Sequence
from functools import cached_property, partial

from ..flow.origins import OriginFinder, Role
from ..flow.term_graph import is_entity_id, term_graph
from ..flow.terms import Marked, Origin, Part, Step, Term
from ..flow.texts import CONTENT
from ..frontend import nodes as n
from ..frontend.ast_walk import bound_names, walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program, per_program
from ..resolve.access.policies import policies_of, restricting, slots_at, uses_key
from ..resolve.code.bodies import Body
from ..resolve.code.effects import Operation, effects_of
from ..resolve.code.jobs import JobCall, job_calls, job_targets
from ..resolve.data_flow.each_sources import EachSources

EVENTS = Effect.EMIT | Effect.PUBLISH
_BY_KEY = ("get", "has", "set", "delete", "history")
_STRUCTURES = (n.Field, n.Record, n.RecordBuilder, n.Merge, n.ListLit)

Row = tuple[n.Slot, n.Node]
"""A slot with policies, and an expression for a key."""


@per_program
def protected_flow(program: Program) -> ProtectedFlow:
    return ProtectedFlow(program)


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
        return _EarlierValues(self._program, self, counts_keys=True).events()

    @cached_property
    def with_earlier_data(self) -> set[int]:
        """The ids of those that may contain more than the keys of rows that they use again."""
        return _EarlierValues(self._program, self, counts_keys=False).events()


class _EarlierValues:
    """Finds what depends on a job's arguments, or on rows read before a step of `each`."""

    def __init__(self, program: Program, flow: ProtectedFlow, counts_keys: bool) -> None:
        self._flow, self._counts_keys = flow, counts_keys
        self._graph = term_graph(program)
        finder = partial(OriginFinder, follows_operations=True, further_operands=self._operands)
        self._earlier, self._private_reads = finder(self._role), finder(self._role_of_read)
        self._captured: dict[int, frozenset[int]] = {}
        """The code of its transaction, for each use of a variable from before a step of `each`."""
        self._reread_batches: set[int] = set()
        for use in self._graph.effects.in_bodies(self._graph.bodies, Effect.COMMIT):
            each = use.node
            assert isinstance(each, n.Each)
            for part in filter(None, (each.step, each.rest)):
                self._note_captured(use.body, part)
            if EachSources(self._graph.effects.graph, use.body).source(each):
                self._reread_batches.add(id(each.loop.iterable))

    def _note_captured(self, body: Body, transaction: n.Lambda) -> None:
        scopes, nodes = self._graph.effects.resolution.scopes(body), list(walk(transaction.body))
        own = {scopes.var(x) for x in nodes if bound_names(x) and not isinstance(x, n.Assign)}
        uses = (x for x in nodes if isinstance(x, n.Name) and scopes.var(x) not in own)
        self._captured |= dict.fromkeys(map(id, uses), frozenset(map(id, nodes)))

    def events(self) -> set[int]:
        """Return the ids of the events that may reveal such a value."""
        return {
            id(event.node)
            for event in self._graph.effects.in_bodies(self._graph.bodies, EVENTS)
            for argument in event_arguments(event)
            if self._earlier.origins(self._graph.term(event.body, argument), CONTENT)
        }

    def _role(self, origin: Origin) -> Role:
        mark, node = origin.mark, origin.mark.node
        if isinstance(node, n.Later):
            return Role.SOURCE if self._flow.is_protected(mark.body) else Role.CLEAN
        # The runtime tracks the rows that this transaction reads, such as the entity of an effect.
        if mark.slot or is_entity_id(mark) or (not self._counts_keys and self._is_key(mark)):
            return Role.CLEAN
        if transaction := self._captured.get(id(node)):
            reads = self._private_reads.origins(mark.value, origin.path)
            if any(id(read.mark.node) not in transaction for read in reads):
                return Role.SOURCE
        return Role.PASSAGE

    def _is_key(self, mark: Marked) -> bool:
        """Return whether a value only selects rows that this transaction reads again."""
        keys = (key for slot, key in self._flow.rows_of(mark.body) if self._flow.hides(slot))
        return id(mark.node) in self._reread_batches or mark.node in keys

    def _role_of_read(self, origin: Origin) -> Role:
        if origin.mark.slot or isinstance(origin.mark.node, n.Later):
            return Role.CLEAN
        is_private = self._flow.reads_private_data(origin.mark.body, [origin.mark.node])
        return Role.SOURCE if is_private else Role.PASSAGE

    def _operands(self, origin: Origin) -> list[Term]:
        """Return the operands of an expression, since even a test of a value reveals something."""
        body, node = origin.mark.body, origin.mark.node
        operands: list[n.Node] = []
        if isinstance(node, n.Name):
            matches = (x for x in walk(body.root) if isinstance(x, n.Match))
            operands += (match.subject for match in matches if _assigns(match, node))
        elif isinstance(node, n.Expr) and not isinstance(node, _STRUCTURES):
            parts = walk(node, lambda part: part is node or not isinstance(part, n.Expr))
            operands += (part for part in parts if part is not node)
        return [Part(self._graph.term(body, operand), Step.CONTENT) for operand in operands]


def _assigns(code: n.Node, variable: n.Name) -> bool:
    return any(isinstance(node, n.Assign) and node.name == variable.name for node in walk(code))
