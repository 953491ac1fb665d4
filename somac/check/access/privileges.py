"""Tells the calls of a privileged user, which are meant for the rows of others, from ordinary ones.

`role(customer)` and `role(admin)` differ only in their meaning. So a role counts as a privilege if
users without it own the rows, or else if its name says so (design/access-control.md).
"""

import re
from collections.abc import Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.program import Program, per_program, slots_of
from . import condition_shapes as s
from .call_shapes import Step, writes_to
from .condition_shapes import CALLER, KEY, ROW, Alternatives, Atom
from .stored_parts import field_in_branches

ROLES = f"{CALLER}.roles"
_ADMINISTRATIVE = re.compile(
    r"admin|staff|super|operator|moderator|manager|support|auditor|^(root|owner)$", re.IGNORECASE
)


def is_administrative(name: str) -> bool:
    """Return whether the name of a role, a field or a slot says that its holder manages others."""
    return bool(_ADMINISTRATIVE.search(name))


def privileges(program: Program, facts: Iterable[Alternatives]) -> set[str]:
    """Return the roles and the administrative marks of which some fact requires one."""
    names: set[str] = set()
    for fact in facts:
        required = [{*_names(program, atom) for atom in atoms} for atoms in fact]
        if all(required):
            names.update(*required)
    return names


def _names(program: Program, atom: Atom) -> Iterable[str]:
    if atom.is_negated or not atom.under(CALLER):
        return ()
    if atom.under(ROLES):
        return atom.constants
    slots = (slots_by_id(program)[slot].name for slot in atom.slots)
    return filter(is_administrative, (*atom.constants, *atom.fields, *slots))


@per_program
def slots_by_id(program: Program) -> dict[int, n.Slot]:
    return {id(slot): slot for cell in program.all_cells for slot in slots_of(cell).values()}


def is_above_owners(program: Program, held: set[str], slot: n.Slot, ownership: Atom) -> bool:
    """Return whether users without these privileges own the rows that a test finds owners of."""
    if not held:
        return False
    if creations := list(_creations(program, slot, ownership)):
        return any(held.isdisjoint(privileges(program, step.known)) for step in creations)
    # With `team.manager == caller.user`, the managers are the owners.
    columns = " ".join(ownership.paths).lower()
    return any(is_administrative(name) and name.lower() not in columns for name in held)


def _creations(program: Program, slot: n.Slot, ownership: Atom) -> Iterator[Step]:
    """Yield the writes that make their caller the owner of a row."""
    for step in writes_to(program, slot):
        if step.operation.name == "delete":
            continue
        for path in ownership.under(ROW, KEY):
            whole = step.args[0] if path.startswith(KEY) else step.args[-1]
            owner = field_in_branches(whole, path.partition(".")[2])
            atom = step.call.shape(owner).atom
            if s.USER in atom.paths and not atom.slots:
                yield step
