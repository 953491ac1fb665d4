"""Finds the reads that decide a write, although a policy may hide the rows that they look for.

    require !any(bookings.values, b => b.room == room) else 409 "taken"

If users read only their own bookings, each of them finds the room free. `absence_checks.py` finds
the reads whose absence matters, and this module tells whether the caller sees all rows that such a
read selects. See design/access-control.md.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import VALUE, fields_of, foreign_keys
from ...frontend.program import Program
from ...resolve.access.absence_checks import ACTIONS, AbsenceCheck, absence_checks, deciding_reads
from ...resolve.access.defeated_checks import is_accepted, is_row_of_run
from ...resolve.access.policies import RowPolicy, restricting, slots_at
from ...resolve.annotations.access_control import PUBLIC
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
)
from .condition_shapes import CALLER, INPUT, ITEM, KEY, ROW, Alternatives, Atom
from .value_shapes import LISTINGS, alternatives_of


class PartialRead(NamedTuple):
    """A `check` whose read, at `node`, misses the rows that `policy` hides."""

    check: AbsenceCheck
    node: n.Node
    policy: RowPolicy


def partial_reads(program: Program) -> Iterator[PartialRead]:
    """Yield those of all calls that write or send, unless `[per_user]` accepts them."""
    wanted = [
        check
        for check in deciding_reads(program)
        if check.skips_write or not check.read.is_stored  # a `set` over a hidden row fails
        if not (is_accepted(program, check) or is_row_of_run(program, check.read))
    ]
    if not wanted:
        return
    checks = (*absence_checks(program), *deciding_reads(program))
    optional = {id(node) for check in checks for node in check.read.nodes}
    for entry in acting_entries(program):
        roots = {id(body.root) for body in bodies_of_call(program, entry)}
        own = [check for check in wanted if id(check.entry.root) in roots]
        by_node = {id(node): check for check in own for node in check.read.nodes}
        if not by_node:
            continue
        call = call_shapes(program, entry)
        for step in call.steps:
            check = by_node.get(id(step.operation.node))
            if check is None or step.is_exempt:
                continue
            if policy := _Read(call, step, check.read.slot, optional).hiding_policy():
                yield PartialRead(check, step.operation.node, policy)


class _Fact(NamedTuple):
    """What holds of the caller. It may be the read policy of a `parent` of the selected rows."""

    alternatives: Alternatives
    parent: n.Slot | None = None


class _Read:
    """One read of a `slot`. The reads at the `optional` nodes may find nothing and go on."""

    def __init__(self, call: CallShapes, step: Step, slot: n.Slot, optional: set[int]) -> None:
        self._program, self._call, self._step, self._slot = call.program, call, step, slot
        self._is_keyed = bool(step.operation.args)
        self._checked = {
            other
            for other in call.steps
            if id(other.operation.node) not in optional and not other.is_exempt
        }
        self._passed = passed_policies(self._checked)
        passed = (alternatives_of(call.program, policy) for policy in self._passed)
        self._facts = [_Fact(x) for x in (s.ALWAYS, *step.known, *call.known, *passed)]

    def hiding_policy(self) -> RowPolicy | None:
        """Return a policy that may hide a row which the read selects."""
        if self._is_keyed and self._expects_strangers():
            return None
        for policy in restricting(self._program, self._slot):
            if not (policy.is_public or self._has_user()):
                return policy
            alternatives = alternatives_of(self._program, policy)
            if not all(self._shows(alternatives, tests) for tests in self._selections()):
                return policy
        return None

    def _expects_strangers(self) -> bool:
        """Return whether the call acts on the row of another user as on a missing one.

        That is so in `if row == () || row.owner != req.user { … }`.
        """
        tests = s.atoms_in(*(*step.known for step in self._call.steps if step.acts))
        return any(
            test.is_negated and test.operator == "==" and test.fields and s.USER in test.paths
            for test in tests
            if id(self._slot) in test.slots and not test.constants
            if test.paths - {s.USER} == self._step.uses.paths - {s.USER}
        )

    def _has_user(self) -> bool:
        """Return whether the call does nothing for an anonymous caller, or looks for its user."""
        if PUBLIC not in self._call.annotations or self._step.uses.under(CALLER):
            return True
        if not all(policy.is_public for policy in self._passed):
            return True
        atoms = s.atoms_in(self._selections(), *(fact.alternatives for fact in self._facts))
        return any(atom.under(CALLER) for atom in atoms)

    def _selections(self) -> Alternatives:
        """Return the ways in which a row may matter to the call, each as tests of `ITEM`."""
        if self._is_keyed:
            key = self._step.uses
            return frozenset({frozenset({key._replace(paths=key.paths | {ITEM}, operator="==")})})
        if self._step.operation.name not in LISTINGS:
            return s.ALWAYS
        return self._call.selections(self._step)

    def _shows(self, policy: Alternatives, tests: frozenset[Atom]) -> bool:
        """Return whether a policy shows the caller all rows that pass some tests."""
        filters = [test for test in tests if test.under(ITEM)]
        parents = [
            _Fact(alternatives_of(self._program, of_parent), parent)
            for parent in {id(slot): slot for slot in self._parents(filters)}.values()
            for of_parent in restricting(self._program, parent)
        ]
        selection = _Selection(policy, filters, self._is_keyed, bool(parents))
        own_tests = _Fact(frozenset({frozenset(tests).difference(filters)}))
        return any(selection.is_shown(fact) for fact in (*parents, own_tests, *self._facts))

    def _parents(self, filters: Sequence[Atom]) -> Iterator[n.Slot]:
        """Yield the slots with a row that the caller has read, and by which the filters select."""
        for test in (test for test in filters if _is_selecting(test)):
            referred = [slot for column, slot in self._references() if column in test.paths]
            for step in self._call.steps:
                if step is self._step or step.is_exempt:
                    continue
                is_required = step in self._checked
                for slot in slots_at(self._program, step.operation):
                    is_source = id(slot) in test.slots and slot is not self._slot
                    if is_source or (is_required and _is_lookup_of(step, slot, test, referred)):
                        yield slot
                    elif is_required and step.acts and slot is self._slot:
                        yield from referred  # a write rejects a reference to a hidden row

    def _references(self) -> Iterator[tuple[str, n.Slot]]:
        """Yield the paths under `ITEM` that have a foreign key, each with its target."""
        for key in (*foreign_keys(cell) for cell in self._program.all_cells):
            if key.slot is self._slot and (parent := key.parent(self._program)):
                if fields_of(key.path):
                    yield f"{ITEM}.{key.path}", parent
                else:
                    yield (
                        ITEM + ("" if key.path == VALUE else key.path.removeprefix("_key")),
                        parent,
                    )


def _is_lookup_of(step: Step, slot: n.Slot, test: Atom, referred: list[n.Slot]) -> bool:
    """Return whether a step reads the row to which the value in a filter refers."""
    if step.operation.effects & ACTIONS or not step.operation.args:
        return False
    if referred:
        return any(slot is target for target in referred)
    return bool(step.uses.under(INPUT) & test.paths)


def _is_selecting(test: Atom) -> bool:
    return not test.is_negated and test.operator not in ("<", "<=", ">", ">=")


class _Selection(NamedTuple):
    """The rows that pass some `filters`, under a read `policy`. They may have a visible parent."""

    policy: Alternatives
    filters: Sequence[Atom]
    is_keyed: bool
    has_parent: bool

    def is_shown(self, fact: _Fact) -> bool:
        """Return whether the policy holds for all these rows, whichever way a fact holds."""
        return all(
            any(all(self._holds(x, known, fact.parent) for x in atoms) for atoms in self.policy)
            for known in fact.alternatives
        ) and bool(fact.alternatives)

    def _holds(self, atom: Atom, known: frozenset[Atom], parent: n.Slot | None) -> bool:
        columns = {ITEM + path.removeprefix(ROW).removeprefix(KEY) for path in atom.under(ROW, KEY)}
        on_columns = [test for test in self.filters if columns & test.paths]
        if not atom.under(CALLER):
            # Rows that nobody sees, such as deleted ones, are not meant either.
            is_required = all(atom in atoms for atoms in self.policy)
            is_inherited = parent is not None and any(not x.under(CALLER) for x in known)
            return is_required or is_inherited or bool(on_columns and not self.is_keyed)
        if not columns:
            return not is_privilege(atom) or any(implies(fact, atom) for fact in known)
        if atom.is_negated and not atom.constants:  # not being banned
            return True
        relevant = self.filters if self.is_keyed else on_columns
        selecting = [test for test in relevant if _is_selecting(test)]
        if any(atom.under(CALLER) & test.paths for test in selecting):
            return True
        if any(atom.slots & test.slots and test.under(CALLER) for test in self.filters):
            return True
        if is_ownership(atom):
            return self._is_own(selecting, known, parent)
        is_one_group = bool(selecting) or self.has_parent
        is_parents_policy = parent is not None and id(parent) in atom.slots
        return is_one_group and (is_parents_policy or any(_admits(x, atom) for x in known))

    def _is_own(self, owners: list[Atom], known: frozenset[Atom], parent: n.Slot | None) -> bool:
        """Return whether the rows are the caller's, if some tests select them by their owner."""
        if parent is not None and any(map(is_ownership, known)):
            return True
        compared = (fact for fact in known if fact.is_equality and fact.under(s.USER))
        inputs = frozenset[str]().union(*(fact.under(INPUT) for fact in compared))
        if self.is_keyed:  # only a client's key can be that of a stranger's row
            return all(test.under(INPUT) <= inputs for test in owners)
        return any(test.under(INPUT) & inputs for test in owners)


def _admits(fact: Atom, membership: Atom) -> bool:
    """Return whether a test that has passed shows that the caller belongs to some group."""
    if is_privilege(membership):
        return implies(fact, membership)
    if not fact.under(CALLER) or (fact.is_negated and not (fact.constants or fact.fields)):
        return False
    if membership.slots:
        return bool(fact.slots & membership.slots)
    return membership.under(CALLER) <= fact.paths
