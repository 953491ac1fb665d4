"""Follows each call that writes or sends, with its jobs, and records what it knows of its caller.

`partial_loops.py` and `partial_reads.py` compare that with the policies of the rows that it uses.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.declarations.policies import READ
from ...frontend.program import Program, per_program
from ..annotations.access_control import ROLE
from ..code.bodies import Body
from ..code.effects import Operation, effects_of
from . import condition_shapes as s
from .absence_checks import ACTIONS
from .condition_shapes import CALLER, INPUT, ITEM, KEY, ROW, Alternatives, Atom, Listing, Shape
from .policies import RowPolicy, restricting, slots_at
from .rights import client_handlers, is_exempt, rights_of
from .shape_reader import LISTINGS, ShapeReader


@per_program
def acting_calls(program: Program) -> list[CallShapes]:
    """Return the calls that may have a user, run under policies, and write or send."""
    rights, effects = rights_of(program), effects_of(program)
    # `absence_checks` reports every read of a call that has no user.
    return [
        CallShapes(program, entry)
        for entry in client_handlers(program)
        if rights.is_restricted(entry) and not rights.is_anonymous(entry)
        if effects.summary(entry) & ACTIONS
    ]


class Step(NamedTuple):
    """An operation with what its arguments use, and the state of the reader at that point."""

    operation: Operation
    uses: Atom
    known: tuple[Alternatives, ...]
    loops: tuple[tuple[n.Node, Shape], ...]
    running: tuple[Body, ...]

    @property
    def acts(self) -> bool:
        return bool(self.operation.effects & ACTIONS)

    def is_in(self, loop: n.Node) -> bool:
        return any(node is loop for node, _ in self.loops)


class CallShapes(ShapeReader):
    """The steps of one `entry` and its jobs. `bodies` are all that run with its caller's rights.

    Once the `steps` are recorded, `known` has what holds at the end of the call.
    """

    def __init__(self, program: Program, entry: Body) -> None:
        super().__init__(program)
        assert entry.handler is not None
        self.entry, self.handler = entry, entry.handler
        self.bodies = self.effects.graph.reachable(
            [entry], rights_of(program).restricted_successors
        )
        self._steps: list[Step] = []
        self._last_stages: list[Listing] = []

    @cached_property
    def steps(self) -> list[Step]:
        for roles in (note.names for note in self.handler.named if note.word == ROLE):
            held = s.of_path(f"{CALLER}.roles")
            tests = (s.merged(held, s.of_constant(role)).when(True) for role in roles)
            self.known.append(s.NEVER.union(*tests))
        requests = self.program.requests(self.handler)
        paths = (CALLER if name in requests else f"{INPUT}.{name}" for name in self.entry.params)
        self.call(self.entry, [s.of_path(path) for path in paths])
        # The runtime calls the callbacks of jobs and the steps of workflows, with earlier values.
        used = (step.operation.slot for step in self._steps)
        earlier = Shape(Atom(slots=frozenset(id(slot[1]) for slot in used if slot)))
        for body in self.bodies:
            has_run = any(body.root is x.root for step in self._steps for x in step.running)
            if not has_run and self.effects.summary(body) & ACTIONS:
                self._run_job(body, [earlier] * len(body.params))
        return self._steps

    def selections(self, step: Step) -> Alternatives:
        """Return the conditions under which a row that a step lists matters to the call."""
        own = (x for x in self._last_stages if x.node is step.operation.node)
        return s.NEVER.union(*(x.selected for x in own if x.running == step.running))

    def passed_policies(self, steps: Iterable[Step]) -> Iterator[RowPolicy]:
        """Yield the policies that some steps evaluate for a single row."""
        for step in steps:
            name = step.operation.name
            if name in (*LISTINGS, "len") or any(map(is_exempt, step.running)):
                continue
            operations = {READ}
            if step.acts:
                operations = {READ, name} if name == "delete" else {"insert", "update"}
            for slot in slots_at(self.program, step.operation):
                for policy in restricting(self.program, slot, writes=True):
                    if operations.intersection(policy.operations):
                        yield policy

    # --- Recording --------------------------------------------------------------------------------

    def perform(self, operation: Operation, args: Sequence[Shape]) -> Shape:
        uses = s.merged(*args).atom
        step = Step(operation, uses, (*self.known,), (*self.loops,), self.running)
        self._steps.append(step)
        if step.acts:
            self.affect()
        node = operation.node
        if type(node) is n.Later and (
            job := self.effects.resolution.handler(operation.body.cell, node.name)
        ):
            self._run_job(job, args)
        result = super().perform(operation, args)
        if operation.name in LISTINGS:
            self._last_stages += result.listings
        return result

    def staged(self, listing: Listing, stage: frozenset[Atom], selected: Alternatives) -> Listing:
        result = super().staged(listing, stage, selected)
        self._last_stages = [x for x in self._last_stages if x is not listing] + [result]
        return result

    def affect(self, condition: Alternatives = s.ALWAYS) -> None:
        listings = [x for loop, items in self.loops for x in items.listings if _is_loop(loop)]
        if listings:
            tests = (x for x in self.known if any(atom.under(ITEM) for atom in s.atoms_in(x)))
            selected = s.all_of(*tests, condition)
            for listing in listings:
                self.staged(listing, frozenset(), selected)

    def _run_job(self, job: Body, args: Sequence[Shape]) -> None:
        start = len(self.known)
        self.call(job, args)
        del self.known[start:]


def _is_loop(node: n.Node) -> bool:
    return not isinstance(node, n.Lambda)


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
