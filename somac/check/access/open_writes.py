"""Finds the policies that let anybody write, although they seem to be about who may read.

    policy "shown" for p in pages { p.published || p.author == caller.user }

It names no operation, so any user may also overwrite a published page. On a tenant's slot with
`custom_policies`, the test of the author is no barrier to an insert either. See
design/access-control.md.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ...frontend.declarations.foreign_keys import KEY, VALUE, foreign_keys, type_at
from ...frontend.declarations.policies import ANY_CALLER, READ, WRITES, named_operations
from ...frontend.declarations.tenant_slots import has_custom_policies, tenant_path
from ...frontend.program import Program
from ...resolve.access.policies import RowPolicy, policies_of
from . import condition_shapes as s
from .condition_shapes import Alternatives, Atom
from .value_shapes import alternatives_of, condition_of

_OLD, _NEW = f"{s.ROW}:old", f"{s.ROW}:new"
_ABSENT_ROW = {"insert": _OLD, "delete": _NEW}


class OpenWrite(NamedTuple):
    """A `policy` that grants some `operations`, which nobody has said to be meant.

    If it `is_unnamed`, it opens a tenant's slot for operations that it does not name. Otherwise it
    can hold whoever the caller is.
    """

    policy: RowPolicy
    operations: tuple[str, ...]
    is_unnamed: bool


def open_writes(program: Program) -> Iterator[OpenWrite]:
    """Yield each such policy with the writes that no other policy of its slot restricts."""
    by_slot: dict[int, list[RowPolicy]] = {}
    for policy in policies_of(program):
        by_slot.setdefault(id(policy.slot), []).append(policy)
    for policies in by_slot.values():
        faults: dict[tuple[int, bool], list[str]] = {}
        possible = ("insert",) if policies[0].slot.type.name == "List" else WRITES
        for operation in possible:
            if fault := _fault(program, policies, operation):
                faults.setdefault((policies.index(fault[0]), fault[1]), []).append(operation)
        for (position, is_unnamed), operations in faults.items():
            yield OpenWrite(policies[position], tuple(operations), is_unnamed)


def _fault(
    program: Program, policies: list[RowPolicy], operation: str
) -> tuple[RowPolicy, bool] | None:
    """Return the policy that opens one write of a slot, and whether it `is_unnamed`."""
    own = [policy for policy in policies if operation in policy.operations]
    if not own:  # which is an error of its own
        return None
    named = [policy for policy in own if named_operations(policy.node)]
    if has_custom_policies(own[0].slot):
        if not named:
            is_closed = any(alternatives_of(program, policy) == s.NEVER for policy in own)
            return None if is_closed else (own[0], True)
        suspects = named
    else:
        unnamed = (x for x in own if not (named_operations(x.node) or x.node.of_changes))
        suspects = [x for x in unnamed if _is_about_readers(program, x) and not x.node.of_tenant]
    if not suspects or any(ANY_CALLER in policy.node.annotations for policy in own):
        return None
    # Nobody can change a hidden row.
    hiding = [x for x in policies if READ in x.operations] if operation != "insert" else []
    conditions = (_for_anybody(program, policy, operation) for policy in (*own, *hiding))
    is_open = any(map(_is_consistent, s.all_of(*conditions)))
    if operation == "insert" and has_custom_policies(own[0].slot):
        is_open = is_open or _trusts_the_author(program, own)
    return (suspects[0], False) if is_open else None


def _is_about_readers(program: Program, policy: RowPolicy) -> bool:
    """`{ true }` and `{ row.amount > 0 }` are not, but `[public] … { row.published }` is."""
    atoms = s.atoms_in(alternatives_of(program, policy))
    return any(policy.is_public or atom.under(s.CALLER) for atom in atoms)


def _for_anybody(program: Program, policy: RowPolicy, operation: str) -> Alternatives:
    """Return the alternatives on which a policy admits a stranger to an operation."""
    alternatives = _alternatives(program, policy)
    return frozenset(
        atoms for atoms in alternatives if all(_may_hold(atom, operation) for atom in atoms)
    )


def _alternatives(program: Program, policy: RowPolicy) -> Alternatives:
    if policy.node.of_changes:
        return condition_of(program, policy, _OLD, _NEW).alternatives
    return alternatives_of(program, policy)


def _trusts_the_author(program: Program, policies: list[RowPolicy]) -> bool:
    """Return whether a stranger can insert a row into any tenant by naming themself in it."""
    slot = policies[0].slot
    for key in (*foreign_keys(cell) for cell in program.all_cells):
        parent = key.parent(program) if key.slot is slot else None
        if parent and tenant_path(parent) and not type_at(program, slot, key.path).optional:
            return False  # only those who can read a parent can refer to it
    # A caller who is the row's tenant is no stranger.
    path = tenant_path(slot) or ""
    field = "" if path == VALUE else f".{path}"
    tenant_paths = {path.replace(KEY, s.KEY, 1), s.ROW + field, _NEW + field}

    def is_no_barrier(atom: Atom) -> bool:
        if atom.slots and not atom.is_negated:  # it may find an invitation for the row's user
            return False
        others = atom.paths - {s.USER}
        is_authorship = atom.is_equality and others == atom.under(s.ROW, s.KEY) - tenant_paths
        return _may_hold(atom, "insert") or bool(others and is_authorship)

    alternatives = s.all_of(*(_alternatives(program, policy) for policy in policies))
    return any(_is_consistent(atoms) and all(map(is_no_barrier, atoms)) for atoms in alternatives)


def _may_hold(atom: Atom, operation: str) -> bool:
    """Return whether a test may hold for a user whom no row names."""
    if atom.operator == s.PRESENT and atom.paths in ({_OLD}, {_NEW}) and not atom.slots:
        return atom.is_negated == (_ABSENT_ROW.get(operation) in atom.paths)
    if not atom.under(s.CALLER):
        return True
    if not atom.is_negated or atom.constants or atom.fields:
        return False
    # Not being banned, and not being the author
    return atom.operator in ("", s.PRESENT) if atom.slots else bool(atom.under(s.ROW, s.KEY))


def _is_consistent(atoms: frozenset[Atom]) -> bool:
    return not any(atom._replace(is_negated=not atom.is_negated) in atoms for atom in atoms)
