"""Finds the loops that act on each row of a slot, while a policy hides some from their caller.

    for hook in hooks.values |> filter(h => h.org == org) { later deliver(hook) }

If only admins read `hooks`, a member's call delivers nothing. See design/tenant-isolation.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.declarations.policies import READ
from ...frontend.program import Program, per_program
from ..annotations.access_control import PUBLIC, ROLE, names_of
from ..code.bodies import Body
from ..code.effects import Operation, effects_of
from . import condition_shapes as s
from .absence_checks import ACTIONS
from .condition_shapes import CALLER, INPUT, ITEM, KEY, ROW, Alternatives, Atom, Listing, Shape
from .policies import RowPolicy, is_per_user, restricting, slots_at
from .rights import client_handlers, is_exempt, rights_of
from .shape_reader import LISTINGS, ShapeReader, alternatives_of


class PartialLoop(NamedTuple):
    """A `loop` in a call of `entry` that skips the rows which `policy` hides.

    `per_user` has the running handlers whose annotation accepts that.
    """

    entry: Body
    loop: n.Node
    policy: RowPolicy
    per_user: tuple[Body, ...]


@per_program
def partial_loops(program: Program) -> list[PartialLoop]:
    """Return the loops of all calls that run under policies, and of the jobs that they enqueue."""
    rights, effects = rights_of(program), effects_of(program)
    loops: list[PartialLoop] = []
    for entry in client_handlers(program):
        # `absence_checks` reports every read of a call that has no user.
        if not rights.is_restricted(entry) or rights.is_anonymous(entry):
            continue
        bodies = effects.graph.reachable([entry], rights.restricted_successors)
        listed = (use.slot for use in effects.in_bodies(bodies) if use.name in LISTINGS)
        lists_rows = any(slot and restricting(program, slot[1]) for slot in listed)
        if lists_rows and effects.summary(entry) & ACTIONS:
            loops += _Call(program, entry).partial_loops(bodies)
    return loops


class _Step(NamedTuple):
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


class _Call(ShapeReader):
    """Records the steps of one entry and its jobs."""

    def __init__(self, program: Program, entry: Body) -> None:
        super().__init__(program)
        assert entry.handler is not None
        self._entry, self._handler = entry, entry.handler
        self._steps: list[_Step] = []

    def perform(self, operation: Operation, args: Sequence[Shape]) -> Shape:
        uses = s.merged(*args).atom
        self._steps.append(_Step(operation, uses, (*self.known,), (*self.loops,), self.running))
        node = operation.node
        if type(node) is n.Later and (
            job := self.effects.resolution.handler(operation.body.cell, node.name)
        ):
            self._run_job(job, args)
        return super().perform(operation, args)

    def _run_job(self, job: Body, args: Sequence[Shape]) -> None:
        start = len(self.known)
        self.call(job, args)
        del self.known[start:]

    def partial_loops(self, bodies: list[Body]) -> Iterator[PartialLoop]:
        """Yield the loops in `bodies`, which are all that run with the rights of the caller."""
        if roles := names_of(self._handler, ROLE):
            held = s.of_path(f"{CALLER}.roles")
            tests = (s.merged(held, s.of_constant(role)).when(True) for role in roles)
            self.known.append(s.NEVER.union(*tests))
        requests = self.program.requests(self._handler)
        args = [s.of_path(CALLER if name in requests else INPUT) for name in self._entry.params]
        self.call(self._entry, args)
        for body in bodies:  # the runtime calls the callbacks of jobs and the steps of workflows
            has_run = any(body.root is x.root for step in self._steps for x in step.running)
            if not has_run and self.effects.summary(body) & ACTIONS:
                self._run_job(body, ())
        for step in (step for step in self._steps if step.acts):
            for loop, items in step.loops:
                for listing in items.listings:
                    yield from self._judged(step, loop, listing)

    def _judged(self, step: _Step, loop: n.Node, listing: Listing) -> Iterator[PartialLoop]:
        if any(map(is_exempt, listing.running)):
            return
        view = _View(step, listing, [*step.known, *self._passed_policies(loop)])
        for policy in restricting(self.program, listing.slot):
            if PUBLIC in self._handler.annotations and not (policy.is_public or view.has_user):
                sees_all = False
            else:
                alternatives = alternatives_of(self.program, policy)
                sees_all = policy.node.of_tenant or view.sees_all(alternatives)
            if not sees_all:
                per_user = tuple(
                    filter(is_per_user, (self._entry, *listing.running, *step.running))
                )
                yield PartialLoop(self._entry, loop, policy, per_user)

    def _passed_policies(self, loop: n.Node) -> Iterator[Alternatives]:
        """Yield the policies without which the call does nothing at all."""
        others = [step for step in self._steps if not step.is_in(loop)]
        yield from self._policies_of(others)
        if not any(step.acts and step.operation.slot for step in others):
            # A loop without rows never meets a role's policy, so the call succeeds for anybody.
            for policy in self._policies_of(step for step in self._steps if step.acts):
                yield frozenset(
                    frozenset(atom for atom in atoms if not _is_privilege(atom)) for atoms in policy
                )

    def _policies_of(self, steps: Iterable[_Step]) -> Iterator[Alternatives]:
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
                        yield alternatives_of(self.program, policy)


class _View:
    """The rows that a step of a loop is meant for, and the `facts` that hold of its caller."""

    def __init__(self, step: _Step, listing: Listing, facts: list[Alternatives]) -> None:
        self._step = step
        self._slot = listing.slot
        self._facts = [s.ALWAYS, *facts]
        atoms = listing.stages | s.atoms_in(*step.known)
        self._filters = [atom for atom in atoms if atom.under(ITEM)]

    @property
    def has_user(self) -> bool:
        return any(atom.under(CALLER) for atom in (*self._filters, *s.atoms_in(*self._facts)))

    def sees_all(self, policy: Alternatives) -> bool:
        """Return whether a read policy shows all of these rows, as far as their shapes tell."""

        def admits(known: frozenset[Atom]) -> bool:
            return any(all(self._holds(atom, known, policy) for atom in atoms) for atoms in policy)

        return any(all(map(admits, fact)) for fact in self._facts)

    def _holds(self, atom: Atom, known: frozenset[Atom], policy: Alternatives) -> bool:
        columns = {ITEM + path.removeprefix(ROW).removeprefix(KEY) for path in atom.under(ROW, KEY)}
        if not atom.under(CALLER):
            # Rows that nobody sees, such as deleted ones, are not meant either.
            is_required = all(atom in atoms for atoms in policy)
            return is_required or any(columns & test.paths for test in self._filters)
        if _is_ownership(atom):
            return self._is_for_own_rows(columns, known, policy)
        return not _is_privilege(atom) or any(_implies(fact, atom) for fact in known)

    def _is_for_own_rows(
        self, owner: set[str], known: frozenset[Atom], policy: Alternatives
    ) -> bool:
        selecting = [test for test in self._filters if not test.is_negated]
        if any(test.under(CALLER) for test in selecting):
            return True
        equalities = [test for test in selecting if test.is_equality]
        by_input = [test for test in equalities if test.under(INPUT)]
        if any(owner & test.paths for test in equalities):
            is_own_input = any(fact.is_equality and fact.under(s.USER) for fact in known)
            return is_own_input or not any(owner & test.paths for test in by_input)
        # Code that looks at the owner of each row expects other owners than the caller.
        if any(owner & test.paths for test in (*self._filters, self._step.uses)):
            return False
        if not by_input or any(map(_is_ownership, known)):
            return True
        is_private = all(any(map(_is_ownership, atoms)) for atoms in policy)
        written = self._step.operation.slot
        return is_private and written is not None and written[1] is self._slot


def _is_ownership(atom: Atom) -> bool:
    """Return whether a test looks for the caller in the row itself."""
    return (
        s.USER in atom.paths and bool(atom.under(ROW, KEY)) and not (atom.slots or atom.is_negated)
    )


def _is_privilege(atom: Atom) -> bool:
    """Return whether a test of the caller asks for more than to belong to the row's group."""
    if atom.constants:
        return True
    if atom.is_negated:  # not being banned
        return False
    if not atom.under(ROW, KEY):
        return bool(atom.slots) or atom.operator != s.PRESENT
    return bool(atom.fields) and atom.operator not in ("==", "contains") and not atom.under(ITEM)


def _implies(fact: Atom, wanted: Atom) -> bool:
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
