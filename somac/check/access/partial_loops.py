"""Finds the loops that act on each row of a slot, while a policy hides some from their caller.

    for hook in hooks.values |> filter(h => h.org == org) { later deliver(hook) }

If only admins read `hooks`, a member's call delivers nothing. See design/access-control.md.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.program import Program, per_program
from ...resolve.access.policies import RowPolicy, is_per_user, restricting
from ...resolve.access.rights import is_exempt
from ...resolve.annotations.access_control import PUBLIC
from ...resolve.code.bodies import Body
from . import condition_shapes as s
from .call_shapes import CallShapes, Step, acting_calls, implies, is_ownership, is_privilege
from .condition_shapes import CALLER, INPUT, ITEM, KEY, ROW, Alternatives, Atom, Listing
from .value_shapes import LISTINGS, alternatives_of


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
    loops: list[PartialLoop] = []
    for call in acting_calls(program):
        listed = (use.slot for use in call.effects.in_bodies(call.bodies) if use.name in LISTINGS)
        if any(slot and restricting(program, slot[1]) for slot in listed):
            for step in (step for step in call.steps if step.acts):
                for loop, items in step.position.loops:
                    for listing in call.shape(items).listings:
                        loops += _judged(call, step, loop, listing)
    return loops


def _judged(call: CallShapes, step: Step, loop: n.Node, listing: Listing) -> Iterator[PartialLoop]:
    if any(map(is_exempt, listing.running)):
        return
    view = _View(step, listing, [*step.known, *_passed_policies(call, loop)])
    for policy in restricting(call.program, listing.slot):
        if PUBLIC in call.annotations and not (policy.is_public or view.has_user):
            sees_all = False
        else:
            alternatives = alternatives_of(call.program, policy)
            sees_all = policy.node.of_tenant or view.sees_all(alternatives)
        if not sees_all:
            per_user = tuple(filter(is_per_user, (call.entry, *listing.running, *step.running)))
            yield PartialLoop(call.entry, loop, policy, per_user)


def _passed_policies(call: CallShapes, loop: n.Node) -> Iterator[Alternatives]:
    """Yield the policies without which the call does nothing at all."""
    others = [step for step in call.steps if not step.is_in(loop)]
    yield from (alternatives_of(call.program, policy) for policy in call.passed_policies(others))
    if not any(step.acts and step.operation.slot for step in others):
        # A loop without rows never meets a role's policy, so the call succeeds for anybody.
        for policy in call.passed_policies(step for step in call.steps if step.acts):
            yield frozenset(
                frozenset(atom for atom in atoms if not is_privilege(atom))
                for atoms in alternatives_of(call.program, policy)
            )


class _View:
    """The rows that a step of a loop is meant for, and the `facts` that hold of its caller."""

    def __init__(self, step: Step, listing: Listing, facts: list[Alternatives]) -> None:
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
        if is_ownership(atom):
            return self._is_for_own_rows(columns, known, policy)
        return not is_privilege(atom) or any(implies(fact, atom) for fact in known)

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
        if not by_input or any(map(is_ownership, known)):
            return True
        is_private = all(any(map(is_ownership, atoms)) for atoms in policy)
        written = self._step.operation.slot
        return is_private and written is not None and written[1] is self._slot
