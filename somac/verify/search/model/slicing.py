"""Program slicing: the handlers and Python functions that can influence a property.

If a rule reads `balances`, `pay` writes `balances` and reads `orders`, and `order` writes `orders`,
the rule's slice has `pay` and `order`. It is the fixed point of "writes a slot that is read".
"""

from collections.abc import Iterable

from somart.core.base.lazy_dataclass import Frozen

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect
from ....frontend.declarations.identity_handlers import SESSION_ROLES, identity_handlers
from ....frontend.declarations.row_rules import change_of
from ....frontend.program import Program, sections, slots_of
from ....resolve.access.policies import policies_at
from ....resolve.access.rights import is_exempt
from ....resolve.annotations.routes import is_published
from ....resolve.code.bodies import Body, handler_body
from ....resolve.code.callgraph import call_graph
from ....resolve.code.effects import Operation, effects_of
from ....resolve.code.jobs import job_targets
from .callers import identifying_bodies
from .python_results import python_results

STATES = "#states"
"""A pseudo slot name that stands for all state machines."""
_JOBS = "#jobs"


class Footprint(Frozen):
    """The slots that code reads and writes, and the impure Python functions whose results it uses.

    It includes the handlers that the code calls and the jobs that it enqueues.
    """

    reads: frozenset[str]
    writes: frozenset[str] = frozenset()
    python: frozenset[str] = frozenset()


class Slice(Frozen):
    """The handlers, as (cell, name), and the Python functions that can influence a property.

    `slots` are those that the property itself reads, and `writers` the handlers that write them.
    """

    slots: frozenset[str]
    writers: frozenset[tuple[str, str]]
    handlers: frozenset[tuple[str, str]]
    python: tuple[str, ...]


def _slots(operations: Iterable[Operation], wanted: Effect) -> frozenset[str]:
    """Return the slots that the operations with one of the `wanted` effects use."""
    return frozenset(
        _slot_name(operation) for operation in operations if operation.effects & wanted
    )


def _slot_name(operation: Operation) -> str:
    """Return the slot that an operation uses, or the pseudo slot of state machines or jobs."""
    if operation.slot:
        _, slot = operation.slot
        return slot.name
    return STATES if operation.effects & Effect.STATE else _JOBS


def slot_of_table(table: str) -> str:
    """Return the slot that a table belongs to, or the pseudo slot of state machines."""
    return STATES if ".#machine." in table else table.rpartition(".")[2].partition("#")[0]


def slots_read(operations: Iterable[Operation]) -> frozenset[str]:
    """Return the slots on which the results of `operations` may depend.

    Only `set` and `append` are blind writes. The result of `delete`, for example, is a read.
    """
    reading = (operation for operation in operations if operation.name not in ("set", "append"))
    return _slots(reading, Effect.READ_SLOT | Effect.WRITE_SLOT | Effect.STATE | Effect.READ_JOBS)


class Slicer:
    """The footprints of a program's handlers, timers and rules."""

    def __init__(self, program: Program) -> None:
        self._graph = call_graph(program)
        self._effects = effects_of(program)
        self._jobs = job_targets(program)
        self._python = {
            id(body.root): python_results(self._graph.program, body) for body in self._graph.bodies
        }
        self._session_roles = [handler_body(*x) for x in identity_handlers(program, SESSION_ROLES)]
        bodies = [body for body in self._graph.bodies if body.cell.kind == "cell"]
        self._rules = [body for body in bodies if body.kind == "rule"]
        self._starts = [(body, self._footprint(body)) for body in bodies if body.is_entry]
        self.footprints = {(body.cell.name, body.name): used for body, used in self._starts}
        """The footprint of each entry point, by its cell and name."""

    def of_rule(self, rule: n.DataRule | None) -> Footprint:
        """Return the footprint of a rule, or for None that of a property of state machines."""
        alike = (body for body in self._rules if rule and body.root.span == rule.value.span)
        body = next(alike, None)
        return Footprint(frozenset({STATES})) if body is None else self._footprint(body)

    def unread_slots(self, rule: n.DataRule) -> frozenset[str]:
        """Return the names of the slots on which a rule certainly does not depend."""
        if all(body.root.span != rule.value.span for body in self._rules):
            return frozenset()
        names = frozenset(*slots_of(cell) for cell in self._graph.program.all_cells)
        return names - self.of_rule(rule).reads

    def slice(self, rule: n.DataRule | None) -> Slice:
        """Return the code that writes what a rule reads, what that code reads, and so on."""
        rule_footprint = self.of_rule(rule)
        influencing = self._writers(rule_footprint.reads)
        python = rule_footprint.python.union(*(footprint.python for _, footprint in influencing))
        handlers = frozenset((body.cell.name, body.name) for body, _ in influencing)
        watched = {change_of(rule.value).slot} if rule and rule.of_changes else rule_footprint.reads
        writers = frozenset(
            (body.cell.name, body.name)
            for body, footprint in influencing
            if footprint.writes & watched
        )
        return Slice(rule_footprint.reads, writers, handlers, tuple(sorted(python)))

    def influencing(self, rule: n.DataRule | None) -> set[tuple[str, str]]:
        """Return the handlers of a slice, and those that decide whether their writes commit.

        A commit checks the enforced rules and foreign keys, and a deletion cascades along those.
        The logins decide which callers exist.
        """
        rules = (*sections(cell, n.DataRule) for cell in self._graph.program.all_cells)
        checks = [self.of_rule(other).reads for other in rules if other.enforced]
        slots = self.of_rule(rule).reads
        while True:
            writers = self._writers(slots)
            used = slots.union(*(footprint.reads | footprint.writes for _, footprint in writers))
            wider = slots.union(*(reads for reads in checks if not reads.isdisjoint(used)))
            if wider == slots:
                return {(body.cell.name, body.name) for body, _ in writers} | self.logins()
            slots = wider

    def logins(self) -> set[tuple[str, str]]:
        """Return the handlers that decide which callers exist."""
        bodies = self._graph.reaching(identifying_bodies(self._graph.program))
        return {(body.cell.name, body.name) for body in bodies}

    def leading_to(self, body: Body, *slots: str) -> set[tuple[str, str]]:
        """Return a handler, those that enqueue it, and those that prepare its data or `slots`."""
        writers = self._writers(self._footprint(body).reads.union(slots))
        enqueuing = (caller for caller in self._graph.bodies if body in self._jobs[id(caller.root)])
        bodies = (body, *self._graph.reaching(enqueuing), *(writer for writer, _ in writers))
        return {(related.cell.name, related.name) for related in bodies}

    def writers_of(self, slot: str) -> list[tuple[str, str]]:
        """Return the handlers that write a slot, first those that read the fewest slots."""
        starts = sorted(self._starts, key=lambda start: len(start[1].reads))
        return [
            (body.cell.name, body.name) for body, footprint in starts if slot in footprint.writes
        ]

    def read_by(self, handler: tuple[str, str]) -> frozenset[str]:
        """Return the slots that a handler reads."""
        return self.footprints.get(handler, Footprint(frozenset())).reads

    def _writers(self, slots: frozenset[str]) -> list[tuple[Body, Footprint]]:
        """Return the entry points that write `slots`, or what those read, up to a fixed point."""
        while True:
            writers = [
                (body, footprint) for body, footprint in self._starts if footprint.writes & slots
            ]
            wider = slots.union(*(footprint.reads for _, footprint in writers))
            if wider == slots:
                return writers
            slots = wider

    def _footprint(self, start: Body) -> Footprint:
        """Return the footprint of a body with its callees, its jobs and what checks its caller."""
        graph = self._graph
        bodies = graph.reachable(
            [start], lambda body: graph.callees(body) + self._jobs[id(body.root)]
        )
        operations = self._effects.in_bodies(bodies)
        policy_bodies = []
        if not is_exempt(start):
            for operation in operations:
                policy_bodies += [policy.body for policy in policies_at(graph.program, operation)]
        if start.handler and is_published(start.handler):
            policy_bodies += self._session_roles
        operations += self._effects.in_bodies(graph.reachable(policy_bodies))
        python = frozenset(*self._python[id(body.root)] for body in bodies)
        return Footprint(slots_read(operations), _slots(operations, Effect.WRITE_DATA), python)
