"""Finds the policies that look up a membership or a protected parent, but not for the caller.

    for note in notes { is_member(note.org, note.author) }
    for comment in comments { notes.has(comment.note) }

A policy sees all rows, so both hold for every user. See design/access-control.md.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import foreign_keys
from ...frontend.declarations.policies import ANY_CALLER, READ
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.program import Program
from ...resolve.access.policies import RowPolicy, policies_of, restricting
from .condition_shapes import CALLER, ITEM, KEY, ROW, Alternatives, Atom, atoms_in
from .privileges import slots_by_id
from .value_shapes import alternatives_of


class IgnoredCaller(NamedTuple):
    """A `policy` that may hold because of a row of `slot`, whoever the caller is."""

    policy: RowPolicy
    slot: n.Slot


def ignored_callers(program: Program) -> Iterator[IgnoredCaller]:
    """Yield each such policy once."""
    lookups = _Lookups(program)
    for policy in policies_of(program):
        is_accepted = policy.node.of_tenant or ANY_CALLER in policy.node.annotations
        if not is_accepted and (slots := list(lookups.mistaken(policy))):
            yield IgnoredCaller(policy, min(slots, key=lambda slot: slot.name))


class _Lookups:
    """Tells the lookups that were meant to authorize from those that only restrict rows."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._slots = slots_by_id(program)
        atoms = atoms_in(*(alternatives_of(program, policy) for policy in policies_of(program)))
        self._memberships = {*atom.slots for atom in atoms if atom.under(CALLER)}

    def mistaken(self, policy: RowPolicy) -> Iterator[n.Slot]:
        for atoms in self._for_anybody(policy):
            lookups = [(atom, self._slots[slot]) for atom in atoms for slot in atom.slots]
            if not self._is_shared_on_purpose(policy, atoms):
                yield from (slot for atom, slot in lookups if self._is_mistaken(policy, atom, slot))

    def _for_anybody(self, policy: RowPolicy) -> Alternatives:
        """Return the alternatives that require nothing of the caller."""
        return frozenset(
            atoms
            for atoms in alternatives_of(self._program, policy)
            if not any(_identifies_caller(atom) for atom in atoms)
        )

    def _tests_caller(self, policy: RowPolicy) -> bool:
        return self._for_anybody(policy) != alternatives_of(self._program, policy)

    def _is_shared_on_purpose(self, policy: RowPolicy, atoms: frozenset[Atom]) -> bool:
        """Return whether an alternative rests on a flag, such as `posts[c.post].published`."""
        flags = [atom for atom in atoms if _is_flag(atom)]
        if any(atom.slots & self._memberships and _is_pair(atom) for atom in atoms):
            return False
        if self._tests_caller(policy) or policy.is_public:
            return bool(flags)
        return any(
            f"{ROW}{name}" in open_test.paths
            for flag in flags
            for slot in flag.slots
            for of_parent in restricting(self._program, self._slots[slot])
            for open_test in atoms_in(self._for_anybody(of_parent))
            for name in flag.fields
        )

    def _is_mistaken(self, policy: RowPolicy, atom: Atom, slot: n.Slot) -> bool:
        columns = atom.under(ROW, KEY)
        if not columns or atom.under(CALLER) or (atom.is_negated and not atom.fields):
            return False  # a setting, or the absence of something like a ban
        is_relation = _is_pair(atom) and bool(tuple_key(slot) or atom.under(ITEM))
        if is_relation and id(slot) in self._memberships and not self._may_validate(policy):
            return True
        keys = (key for key in foreign_keys(policy.body.cell) if key.slot is policy.slot)
        is_referenced = any(key.parent(self._program) is slot for key in keys)
        # Under the row's own key, a slot such as `shared` holds a flag of the row.
        is_parent = bool(restricting(self._program, slot)) and (is_referenced or columns != {KEY})
        unguarded = self._unguarded_operations(policy)
        if is_referenced or _is_flag(atom):  # a foreign key rejects a hidden parent by itself
            unguarded.discard("insert")
        return (is_relation or is_parent) and bool(unguarded)

    def _may_validate(self, policy: RowPolicy) -> bool:
        """Return whether a policy may be about new values, as "the assignee is a member" is."""
        checks_values = READ not in policy.operations and policy.operations != ("delete",)
        return checks_values and not self._tests_caller(policy)

    def _unguarded_operations(self, policy: RowPolicy) -> set[str]:
        """Return the operations of a policy for which no other policy tests the caller."""
        unguarded = set(policy.operations)
        for other in restricting(self._program, policy.slot, writes=True):
            if other is not policy and (self._tests_caller(other) or not self._for_anybody(other)):
                unguarded -= set(other.operations)
                if READ in other.operations:  # nobody can change a hidden row
                    unguarded -= {"update", "delete"}
        return unguarded


def _identifies_caller(atom: Atom) -> bool:
    """`caller.user != row.author` holds for any stranger, but a role other than `Guest` may not."""
    is_exclusion = atom.is_negated and not (atom.slots or atom.constants)
    return bool(atom.under(CALLER)) and not is_exclusion


def _is_pair(atom: Atom) -> bool:
    """Return whether a test relates two values of a row, such as a group and a user."""
    return len(atom.under(ROW, KEY)) > 1 and not atom.is_negated


def _is_flag(atom: Atom) -> bool:
    """Return whether a test is about one attribute of the row or of its parent."""
    is_attribute = bool(atom.fields or atom.constants) or not atom.slots
    return is_attribute and len(atom.under(ROW, KEY)) == 1 and not atom.under(CALLER)
