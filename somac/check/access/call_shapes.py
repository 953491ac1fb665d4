"""The steps of a call and its jobs, with what each knows of the caller.

`partial_loops.py` and `partial_reads.py` compare that with the policies of the rows that it uses.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property

from ...flow.calls import CallEvaluator, Outcome, Position
from ...flow.values import Value
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.policies import READ
from ...frontend.program import Program, per_program, tracked
from ...resolve.access.absence_checks import ACTIONS
from ...resolve.access.policies import RowPolicy, restricting, slots_at
from ...resolve.access.rights import client_handlers, is_exempt, rights_of
from ...resolve.annotations.access_control import ROLE
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation, effects_of
from . import condition_shapes as s
from .condition_shapes import CALLER, INPUT, ITEM, KEY, ROW, Alternatives, Atom, Listing, Shape
from .value_shapes import LISTINGS, Shapes


@per_program
def restricted_entries(program: Program) -> list[Body]:
    """Return the handlers whose calls may have a user, and run under policies."""
    rights = rights_of(program)
    # `absence_checks` reports every read of a call that has no user.
    return [
        entry
        for entry in client_handlers(program)
        if rights.is_restricted(entry) and not rights.is_anonymous(entry)
    ]


def acting_entries(program: Program) -> list[Body]:
    """Return those of the `restricted_entries` that write or send."""
    summary = effects_of(program).summary
    return [entry for entry in restricted_entries(program) if summary(entry) & ACTIONS]


@tracked
def bodies_of_call(program: Program, body: Body) -> list[Body]:
    """Return all bodies that run with the rights of the caller of an entry."""
    return effects_of(program).graph.reachable([body], rights_of(program).restricted_successors)


def writes_to(program: Program, slot: n.Slot) -> Iterator[Step]:
    """Yield the steps that write a slot, apart from cascades."""
    uses = effects_of(program).on_slot(slot)
    return steps_of(program, [x for x in uses if x.effects & Effect.WRITE_SLOT and x.args])


def steps_of(program: Program, operations: Sequence[Operation]) -> Iterator[Step]:
    """Yield each step in which a client's call or a timer performs one of some operations."""
    nodes = {id(operation.node) for operation in operations}
    roots = {id(operation.body.root) for operation in operations}
    for entry, reached in _reached_bodies(program):
        if not roots.isdisjoint(reached):
            yield from (x for x in call_shapes(program, entry).steps if id(x.outcome.node) in nodes)


@per_program
def _reached_bodies(program: Program) -> list[tuple[Body, set[int]]]:
    """Return the handlers and timers, each with the ids of all that it runs now or later."""
    graph, successors = effects_of(program).graph, rights_of(program).successors
    timers = (body for body in graph.bodies if body.is_entry and body.handler is None)
    # The button of a page only calls a route.
    handlers = (x for x in client_handlers(program) if x.handler and not x.handler.page_role)
    return [
        (entry, {id(body.root) for body in graph.reachable([entry], successors)})
        for entry in (*handlers, *timers)
    ]


@tracked
def call_shapes(program: Program, body: Body) -> CallShapes:
    """Evaluate the call of a handler or a timer."""
    return CallShapes(program, body)


class Step:
    """An operation of a call, with its `outcome`."""

    def __init__(self, call: CallShapes, outcome: Outcome, operation: Operation) -> None:
        self.call = call
        self.outcome = outcome
        self.operation = operation
        self.args = outcome.operands
        self.position = outcome.position
        self.running = outcome.position.running

    @cached_property
    def uses(self) -> Atom:
        """What its arguments use."""
        return s.merged(*map(self.call.shape, self.args)).atom

    @cached_property
    def known(self) -> list[Alternatives]:
        return self.call.known_at(self.position)

    @cached_property
    def policies(self) -> list[RowPolicy]:
        """The policies that it evaluates for a single row."""
        program, name = self.call.program, self.operation.name
        if name in (*LISTINGS, "len") or self.is_exempt:
            return []
        operations = {READ}
        if self.acts:
            operations = {READ, name} if name == "delete" else {"insert", "update"}
        return [
            policy
            for slot in slots_at(program, self.operation)
            for policy in restricting(program, slot, writes=True)
            if operations.intersection(policy.operations)
        ]

    @cached_property
    def is_exempt(self) -> bool:
        """Whether it runs without policies."""
        return any(map(is_exempt, self.running))

    @property
    def acts(self) -> bool:
        return bool(self.operation.effects & ACTIONS)

    def is_in(self, loop: n.Node) -> bool:
        return any(node is loop for node, _ in self.position.loops)


class CallShapes:
    """The steps of one `entry` and its jobs. `bodies` are all that run with its caller's rights."""

    def __init__(self, program: Program, entry: Body) -> None:
        self.program = program
        self.effects = effects_of(program)
        self.entry = entry
        self.annotations = entry.handler.annotations if entry.handler else ()
        self._shapes = Shapes()
        self.shape = self._shapes.of
        self.bodies = bodies_of_call(program, entry)
        self.code, self.result = self._evaluated()

    def _evaluated(self) -> tuple[CallEvaluator, Value]:
        code, entry, given = CallEvaluator(self.program), self.entry, self._shapes.given
        requests = self.program.requests(entry.handler) if entry.handler else ()
        paths = (CALLER if name in requests else f"{INPUT}.{name}" for name in entry.params)
        result = code.call(entry, [given(s.of_path(path)) for path in paths])
        # The runtime calls the steps of workflows, with earlier values.
        used = frozenset(id(outcome.slot) for outcome in code.outcomes if outcome.slot)
        earlier = given(Shape(Atom(slots=used)))
        for body in self.bodies:
            if self.effects.summary(body) & ACTIONS and not _has_run(code, body):
                code.run_job(body, [earlier] * len(body.params))
        return code, result

    @cached_property
    def steps(self) -> list[Step]:
        return [Step(self, x, x.operation) for x in self.code.outcomes if x.operation]

    @cached_property
    def known(self) -> list[Alternatives]:
        """What holds at the end of the call."""
        return self.known_at(self.code.position)

    def known_at(self, position: Position) -> list[Alternatives]:
        """Return what the entry's roles, the branches and the requirements so far guarantee."""
        return [*self._roles, *(self.shape(x).when(True) for x in self.code.known(position))]

    @cached_property
    def _roles(self) -> list[Alternatives]:
        held = s.of_path(f"{CALLER}.roles")
        notes = self.entry.handler.named if self.entry.handler else ()
        return [
            s.NEVER.union(*(s.merged(held, s.of_constant(x)).when(True) for x in note.names))
            for note in notes
            if note.word == ROLE
        ]

    def selections(self, step: Step) -> Alternatives:
        """Return the conditions under which a row that a step lists matters to the call."""
        own = (x for x in self._last_stages if x.node is step.operation.node)
        return s.NEVER.union(*(x.selected for x in own if x.running == step.running))

    @cached_property
    def _last_stages(self) -> list[Listing]:
        for outcome in self.code.outcomes:
            self.shape(outcome)
        influences = [position for _, position in self.code.influences]
        for position in (*influences, *(step.position for step in self.steps if step.acts)):
            loops = (loop for loop in position.loops if not isinstance(loop.node, n.Lambda))
            if listings := [*self.shape(loop.items).listings for loop in loops]:
                known = self.known_at(position)
                tests = (x for x in known if any(atom.under(ITEM) for atom in s.atoms_in(x)))
                selected = s.all_of(*tests)
                for listing in listings:
                    self._shapes.staged(listing, frozenset(), selected)
        return self._shapes.last_stages


def passed_policies(steps: Iterable[Step]) -> list[RowPolicy]:
    """Return the policies that some steps evaluate for a single row, each of them once."""
    return list({id(policy): policy for step in steps for policy in step.policies}.values())


def _has_run(code: CallEvaluator, body: Body) -> bool:
    steps = (outcome for outcome in code.outcomes if outcome.operation)
    return any(body.root is other.root for step in steps for other in step.position.running)


# --- Kinds of tests -------------------------------------------------------------------------------


def is_ownership(atom: Atom) -> bool:
    """Return whether a test looks for the caller in the row itself."""
    return (
        s.USER in atom.paths and bool(atom.under(ROW, KEY)) and not (atom.slots or atom.is_negated)
    )


def is_privilege(atom: Atom) -> bool:
    """Return whether a test of the caller asks for more than to belong to the row's group."""
    if atom.constants:
        return True
    if atom.is_negated:  # not being banned
        return False
    if not atom.under(ROW, KEY):
        return bool(atom.slots) or atom.operator != s.PRESENT
    return bool(atom.fields) and atom.operator not in ("==", "contains") and not atom.under(ITEM)


def implies(fact: Atom, wanted: Atom) -> bool:
    """Return whether a test that has passed is for the same privilege, or for a higher one."""
    if wanted.slots:
        is_related = bool(fact.slots & wanted.slots and fact.under(CALLER))
    else:
        is_related = wanted.under(CALLER) <= fact.paths
    if not (is_related and wanted.fields <= fact.fields):
        return False
    if fact.is_negated:
        return wanted.is_negated and wanted.constants <= fact.constants
    if wanted.is_negated or wanted.operator in ("<", "<=", ">", ">="):
        return bool(fact.constants) and not (
            wanted.is_negated and fact.constants <= wanted.constants
        )
    return not wanted.constants or bool(fact.constants & wanted.constants)
