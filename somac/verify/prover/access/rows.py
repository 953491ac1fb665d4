"""The rows that the access table is about: any that have their slot's declared type."""

from __future__ import annotations

from typing import NamedTuple

from ....frontend import nodes as n
from ....frontend.declarations.foreign_keys import fields_of
from ....frontend.program import Program
from ....manifest import Manifest
from ....resolve.access.entry_names import slot_names
from ....resolve.code.effects import effects_of
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE, State
from ..memory_model.tables import RowTypes, Table
from ..memory_model.type_paths import row_type, validated_types, variants_of
from ..smt import terms as t
from ..smt.terms import Path, Term
from ..symbolic.callers import any_claims
from ..symbolic.declared_types import argument
from ..symbolic.execution import stored_row
from ..symbolic.keys import visible_key

NEW = "new"
"""The version of the columns of an arbitrary row that is being stored."""
ANY_KEY = t.apply(t.Symbol("input", "the key"), "String")
_OF_OTHER_TABLES = {"machine": v.STRING, "jobs": v.MAP, "ids": v.UNIT}


class Access(NamedTuple):
    """An operation on one row, in the state before it. An insertion has no `old` row.

    Policies have not seen it unless it `is_checked`. It `is_later` in a job or a batch. A cascade
    stays in the tenant of its `cause`, if it has one.
    """

    operation: str
    table: Table
    key: Term
    old: v.Value | None
    new: v.Value | None
    state: State
    node: n.Node
    is_checked: bool = False
    is_later: bool = False
    cause: Access | None = None

    @property
    def row(self) -> v.Value:
        return self.old or self.new or v.NOTHING


class AccessContext(Context):
    """A program whose rows have their declared types.

    Inferring them from the writes would translate every handler, and a new handler could then
    change what the policies allow.
    """

    def __init__(self, program: Program, manifest: Manifest) -> None:
        super().__init__(program, manifest)
        self.manifest = manifest
        self.types = _DeclaredTypes(self)

    def slot_of(self, table: Table) -> n.Slot:
        slot = self.tables.owners[table.name]
        assert isinstance(slot, n.Slot)
        return slot

    def table_of(self, slot: n.Slot) -> Table:
        """Return the table that a slot's type puts its rows in."""
        return self.tables.of("log" if slot.type.name in ("List", "Log") else "slot", slot)

    def names_except(self, *tables: str) -> dict[str, str]:
        """Return the names of the slots in the access table, by the names of their tables."""
        names = slot_names(self.program)
        owners = (pair for pair in self.tables.owners.items() if pair[0] not in tables)
        return {table: names[id(slot)] for table, slot in owners if id(slot) in names}

    def variants_in(self, term: Term) -> list[str]:
        """Return the variants of the sum type of a column or a literal, if it has one."""
        program, declared = self.program, None
        if term.op == "constant" and term.data in program.variants:
            declared = n.TypeRef(program.variants[term.data].type_name)
        elif t.has_role(term, "column") and term.data.part == "atom":
            slot = self.tables.owners[term.data.name]
            declared = row_type(slot) if isinstance(slot, n.Slot) else None
            for step in term.data.path:
                record = program.records.get(declared.name) if declared else None
                fields = record.fields if record else ()
                declared = next((x.type for x in fields if f".{x.name}" == step), None)
        is_sum = declared and declared.name in program.sums
        return list(variants_of(program, declared)) if declared and is_sum else []

    def row(self, state: State, table: Table, key: Term) -> v.Value:
        return stored_row(self.types, state, table, key)

    def value_at(self, table: Table, key: Term, row: v.Value, path: str) -> v.Value:
        """Return a part of a row or of its key. `path` has the form of `ForeignKey.path`."""
        if (fields := fields_of(path)) is not None:
            return v.descend(row, tuple(f".{name}" for name in fields), ())
        whole = visible_key(self.program, self.slot_of(table), table, key)
        position = path.partition("[")[2][:-1]
        return (whole.elements or ())[int(position)] if position else whole


def any_access(context: AccessContext, table: Table, operation: str) -> tuple[Access, Term]:
    """Return an access to an arbitrary row, and the condition that it is of this operation."""
    after = BEFORE.arbitrary([table.name], NEW)
    old, new = context.row(BEFORE, table, ANY_KEY), context.row(after, table, ANY_KEY)
    access = Access(operation, table, ANY_KEY, old, None, BEFORE, context.slot_of(table))
    has_old, has_new = BEFORE.has(table.name, ANY_KEY), after.has(table.name, ANY_KEY)
    if operation == "insert":
        return access._replace(old=None, new=new), t.and_(t.not_(has_old), has_new)
    if operation == "update":
        return access._replace(new=new), t.and_(has_old, has_new)
    return access, has_old


def any_request(context: AccessContext) -> v.Value:
    """Return the identity of an arbitrary caller."""
    program = context.program
    user = argument(program, "the user", n.TypeRef("String", optional=True))
    roles = argument(program, "the roles", n.TypeRef("List", (n.TypeRef("String"),)))
    claims = any_claims("the claims")
    is_anonymous = user.is_(v.UNIT)
    fields = {
        "user": user,
        "roles": v.choice(is_anonymous, v.of_elements([]), roles),
        "claims": v.choice(is_anonymous, v.of_map({}, t.ZERO), claims),
    }
    return v.of_map(fields, t.number(len(fields)))


class _DeclaredTypes(RowTypes):
    def __init__(self, context: AccessContext) -> None:
        super().__init__(context.tables)
        self._context = context

    def at(self, table: Table, path: Path) -> v.Types:
        known = self._types.setdefault(table.name, {})
        if path not in known:
            known[path] = self._allowed(table, path)
        return known[path]

    def _allowed(self, table: Table, path: Path) -> v.Types:
        if table.kind not in ("slot", "log"):
            return v.ANY if path else (_OF_OTHER_TABLES.get(table.kind, v.INT),)
        slot = self._context.slot_of(table)
        if table is self._context.table_of(slot):
            return validated_types(self._program, self._rows.get(table.name), path)
        # A program can append to a Map, and set a key in a List.
        write = "append" if table.kind == "log" else "set"
        is_used = any(use.name == write for use in effects_of(self._program).on_slot(slot))
        return v.ANY if is_used else ()
