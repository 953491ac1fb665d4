"""Finds the loops and totals that are meant for more rows than a policy shows their caller.

    for hook in hooks.values |> filter(h => h.org == org) { later deliver(hook) }

If only admins read `hooks`, a member's call delivers nothing. If only its owner reads a hook, an
admin's call delivers only the admin's own. See design/access-control.md.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ...flow.calls import Outcome, Position
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Items, items_of
from ...frontend.program import Program, per_program, tracked
from ...resolve.access.policies import RowPolicy, is_per_user, restricting
from ...resolve.access.rights import is_exempt
from ...resolve.annotations.access_control import PUBLIC, ROLE, names_of
from ...resolve.code.bodies import Body
from ...resolve.code.effects import effects_of
from ...resolve.code.page_parts import adds_no_check
from ...typecheck import infer
from . import condition_shapes as s
from .call_shapes import (
    CallShapes,
    Step,
    acting_entries,
    bodies_of_call,
    call_shapes,
    implies,
    is_ownership,
    is_privilege,
    passed_policies,
    restricted_entries,
)
from .condition_shapes import CALLER, INPUT, ITEM, KEY, ROW, Alternatives, Atom, Listing
from .privileges import ROLES, is_above_owners, is_administrative, privileges
from .value_shapes import LISTINGS, alternatives_of

_NUMBERS = ("Int", "Nat", "Float", "Decimal")


class PartialLoop(NamedTuple):
    """A `loop` or a total in a call of `entry` that skips the rows which `policy` hides.

    `read` lists those rows. `per_user` has the running handlers whose annotation accepts that.
    """

    entry: Body
    loop: n.Node
    read: n.Node
    policy: RowPolicy
    per_user: tuple[Body, ...]


class _Use(NamedTuple):
    """A `loop` that has the rows of a `listing` at a `position`. A total has no acting `step`."""

    loop: n.Node
    listing: Listing
    position: Position
    step: Step | None = None


@per_program
def partial_loops(program: Program) -> list[PartialLoop]:
    """Return the loops of all calls that run under policies, and of the jobs that they enqueue."""
    return [*_loops_of(program, entry) for entry in acting_entries(program)]


@tracked
def _loops_of(program: Program, body: Body) -> list[PartialLoop]:
    loops: list[PartialLoop] = []
    if any(_listed_policies(program, body, LISTINGS)):
        call = call_shapes(program, body)
        for step in (step for step in call.steps if step.acts):
            for loop, items in step.position.loops:
                for listing in call.shape(items).listings:
                    if _is_restricted(program, listing):
                        loops += _View(call, _Use(loop, listing, step.position, step)).faults()
    return loops


@per_program
def partial_totals(program: Program) -> list[PartialLoop]:
    """Return the totals of privileged calls. Those of other calls are evidently their caller's."""
    return [*_totals_of(program, entry) for entry in restricted_entries(program)]


@tracked
def _totals_of(program: Program, body: Body) -> list[PartialLoop]:
    if not _may_miss_rows(program, body) or adds_no_check(program, body):
        return []
    call = call_shapes(program, body)
    views = (_View(call, use) for use in _totals(call) if _is_restricted(program, use.listing))
    return [*view.faults() for view in views if view.privileges]


def _is_restricted(program: Program, listing: Listing) -> bool:
    """Return whether a policy may hide some of the rows that are listed."""
    return bool(restricting(program, listing.slot)) and not any(map(is_exempt, listing.running))


def _may_miss_rows(program: Program, entry: Body) -> bool:
    """Return whether a call is worth evaluating: it needs a role, or it lists private rows."""
    has_role = entry.handler is not None and bool(names_of(entry.handler, ROLE))
    return any(
        has_role or _is_private(alternatives_of(program, policy))
        for policy in _listed_policies(program, entry, (*LISTINGS, "len"))
    )


def _is_private(policy: Alternatives) -> bool:
    """Return whether a policy shows a row to its owner, and not to all members of its group."""
    others = (atoms for atoms in policy if not any(map(is_ownership, atoms)))
    tests = [[atom for atom in atoms if atom.under(CALLER)] for atoms in others]
    is_shared = any(atoms and not any(map(is_privilege, atoms)) for atoms in tests)
    return len(tests) < len(policy) and not is_shared


def _listed_policies(program: Program, entry: Body, names: tuple[str, ...]) -> Iterator[RowPolicy]:
    for use in effects_of(program).in_bodies(bodies_of_call(program, entry)):
        if use.slot and use.name in names:
            yield from restricting(program, use.slot[1])


def _totals(call: CallShapes) -> Iterator[_Use]:
    """Yield the builtins that sum up the rows of a slot, and the loops that add to a number."""
    for outcome in call.code.outcomes:
        node, position = outcome.node, outcome.position
        if outcome.slot and outcome.operator == "len":
            yield _Use(node, Listing(outcome.slot, node, position.running), position)
        elif _is_total(call.program, outcome):
            tests = s.atoms_in(*(call.shape(test).when(True) for test in outcome.tests))
            for listing in call.shape(outcome.operands[0]).listings:
                yield _Use(node, listing._replace(stages=listing.stages | tests), position)
    for node, position in call.code.influences:
        if isinstance(node, n.Assign) and _is_number(call.program, node.value):
            for loop, items in position.loops:
                yield from (_Use(loop, x, position) for x in call.shape(items).listings)


def _is_total(program: Program, outcome: Outcome) -> bool:
    node, name = outcome.node, outcome.operator
    if not isinstance(node, n.Call) or not node.args or _is_number(program, node.args[0]):
        return False
    if name.startswith(("min", "max")) or name in ("agg", "group_by"):
        return True
    return items_of(name, len(node.args)) is Items.NONE and _is_number(program, node)


def _is_number(program: Program, node: n.Node) -> bool:
    return any(option.kind in _NUMBERS for option in infer(program).of(node).options)


class _View:
    """The rows that a use is meant for, and the facts that hold of its caller."""

    def __init__(self, call: CallShapes, use: _Use) -> None:
        self._program = call.program
        self._call = call
        self._use = use
        known = call.known_at(use.position)
        atoms = use.listing.stages | s.atoms_in(*known)
        self._filters = [atom for atom in atoms if atom.under(ITEM)]
        others = [step for step in call.steps if not step.is_in(use.loop)]
        passed = (alternatives_of(call.program, x) for x in passed_policies(others))
        self._facts = [s.ALWAYS, *known, *passed]
        self.privileges = privileges(call.program, known)
        if not (self.privileges or any(step.acts and step.operation.slot for step in others)):
            self._facts += self._policies_of_writes()

    def _policies_of_writes(self) -> Iterator[Alternatives]:
        """Yield the policies without which the call does nothing at all."""
        # A loop without rows never meets a role's policy, so the call succeeds for anybody.
        for policy in passed_policies(step for step in self._call.steps if step.acts):
            yield frozenset(
                frozenset(atom for atom in atoms if not is_privilege(atom))
                for atoms in alternatives_of(self._program, policy)
            )

    def faults(self) -> Iterator[PartialLoop]:
        entry, (loop, listing, position, _) = self._call.entry, self._use
        per_user = tuple(filter(is_per_user, (entry, *listing.running, *position.running)))
        for policy in restricting(self._program, listing.slot):
            if not self._sees_all(policy):
                yield PartialLoop(entry, loop, listing.node, policy, per_user)

    def _sees_all(self, policy: RowPolicy) -> bool:
        """Return whether a read policy shows all of these rows, as far as their shapes tell."""
        tests = (*self._filters, *s.atoms_in(*self._facts))
        has_user = any(atom.under(CALLER) for atom in tests)
        if PUBLIC in self._call.annotations and not (policy.is_public or has_user):
            return False
        alternatives = alternatives_of(self._program, policy)
        if alternatives and all(any(map(self._is_outsider, atoms)) for atoms in alternatives):
            return False

        def admits(known: frozenset[Atom]) -> bool:
            return any(
                all(self._holds(atom, known, alternatives) for atom in atoms)
                for atoms in alternatives
            )

        return policy.node.of_tenant or any(all(map(admits, fact)) for fact in self._facts)

    def _is_outsider(self, membership: Atom) -> bool:
        """Return whether an admin of the whole program may fail a test for a group's members."""
        is_for_group = membership.under(CALLER) and membership.under(ROW, KEY)
        if not (is_for_group and membership.slots) or membership.is_negated:
            return False
        facts = s.atoms_in(*self._facts)
        if any(test.under(CALLER) for test in self._filters):
            return False
        if any(fact.slots & membership.slots for fact in facts):
            return False
        roles = {*fact.constants for fact in facts if fact.under(ROLES)}
        return any(map(is_administrative, roles & self.privileges))

    def _holds(self, atom: Atom, known: frozenset[Atom], policy: Alternatives) -> bool:
        columns = {ITEM + path.removeprefix(ROW).removeprefix(KEY) for path in atom.under(ROW, KEY)}
        if not atom.under(CALLER):
            # Rows that nobody sees, such as deleted ones, are not meant either.
            is_required = all(atom in atoms for atoms in policy)
            return is_required or any(columns & test.paths for test in self._filters)
        if is_ownership(atom):
            return self._is_for_own_rows(atom, columns, known, policy)
        return not is_privilege(atom) or any(implies(fact, atom) for fact in known)

    def _is_for_own_rows(
        self, ownership: Atom, owner: set[str], known: frozenset[Atom], policy: Alternatives
    ) -> bool:
        slot, step = self._use.listing.slot, self._use.step
        selecting = [test for test in self._filters if not test.is_negated]
        if any(test.under(CALLER) for test in selecting):
            return True
        equalities = [test for test in selecting if test.is_equality]
        by_input = [test for test in equalities if test.under(INPUT)]
        if any(owner & test.paths for test in equalities):
            is_own_input = any(fact.is_equality and fact.under(s.USER) for fact in known)
            return is_own_input or not any(owner & test.paths for test in by_input)
        # Code that looks at the owner of each row expects other owners than the caller.
        if any(owner & test.paths for test in (*self._filters, step.uses if step else Atom())):
            return False
        has_own_parent = any(map(is_ownership, known))
        if is_above_owners(self._program, self.privileges, slot, ownership):
            return has_own_parent and bool(equalities)
        if has_own_parent or not by_input:
            return True
        is_only_owners = all(any(map(is_ownership, atoms)) for atoms in policy)
        return is_only_owners and (step is None or step.outcome.slot is slot)
