"""A memory that records each access that no policy checks, each write, and each new job."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import SET_NULL, ForeignKey, cascades_from
from ...frontend.declarations.policies import READ
from ...resolve.access.tenants import tenant_of
from ...resolve.code.bodies import Body
from ...resolve.code.name_resolution import FoundSlot
from ...resolve.data_flow.fresh_keys import inserting_handlers
from ...resolve.stored.stored_names import stored_names
from ..memory_model import values as v
from ..memory_model.state import BEFORE, State
from ..memory_model.tables import Table
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import TRUE, Term
from ..symbolic.evaluator import Evaluator
from ..symbolic.policy_memory import PolicyMemory
from .rows import Access


class Run(NamedTuple):
    """A workflow's run: the table and key of its row, and the variables that never change."""

    table: Table
    key: Term
    constants: Mapping[str, Value]


class Job(NamedTuple):
    """A job that has been enqueued. It may continue a `run`."""

    callee: Body
    args: tuple[Value, ...]
    is_system: bool
    run: Run | None = None


class TracedMemory(PolicyMemory):
    """Adds an `Access` or a `Job` to the observations of its execution.

    `node` is the code that is being evaluated in the transaction of `entry`, which may continue a
    `workflow_run`. `new_ids` has the counter of each result of `next_id`.
    """

    node: n.Node
    entry: Body
    workflow_run: Run | None = None

    def __init__(self, code: Evaluator) -> None:
        super().__init__(code)
        self.new_ids: dict[Term, str] = {}
        self._drawn_in: dict[Term, State] = {}
        self._deletion: Access | None = None

    def access(self, operation: str, table: Table, key: Term) -> Access:
        """Describe an operation on a row as it is now."""
        run, row = self._run, self._run.row(table, key)
        new = row if operation == "update" else None
        access = Access(operation, table, key, row, new, run.now.state, self.node)
        return access._replace(
            is_checked=run.caller is not None, is_later=run.now.origin is not BEFORE
        )

    def record(self, access: Access, condition: Term = TRUE) -> None:
        """Observe an unchecked access, provided that its row exists."""
        if not access.is_checked and self._context.types.at(access.table, ()):
            exists = access.state.has(access.table.name, access.key)
            self._run.observe(access, t.and_(exists, condition))

    def scan_of(self, slot: n.Slot) -> list[Access]:
        """Describe the read of any row of a slot, in each of its tables."""
        tables = (self._tables.of(kind, slot) for kind in ("slot", "log"))
        return [self.access(READ, table, self._run.fresh("String")) for table in tables]

    # --- Reads ------------------------------------------------------------------------------------

    def _has(self, table: Table, key: Term) -> Value:
        self.record(self.access(READ, table, key))
        return super()._has(table, key)

    def _get(self, slot: n.Slot, table: Table, key: Term) -> Value:
        self.record(self.access(READ, table, key))
        row, run = super()._get(slot, table, key), self.workflow_run
        if run is None or (run.table, run.key) != (table, key):
            return row
        return v.choice(row.is_(v.UNIT), v.NULL, v.of_map(run.constants, row.size, row))

    def values(self, slot: n.Slot) -> Value:
        """Return the rows by their keys, even if an older edition skips some."""
        rows = self._rows(self._tables.of("slot", slot))
        if slot.name in self._context.fully_listed or rows.size is t.ZERO:
            return rows
        some = self._run.unknown((v.LIST,))
        return v.of_list(some.size, lambda at: t.and_(rows.member(at), some.member(at)), rows.item)

    def _of_entity(self, operation: str, machine: n.Machine, key: Term) -> tuple[Term, Term]:
        table = self._tables.followed.get(self._tables.of("machine", machine))
        # A run keeps track of its own steps, which is no access of its user.
        if table and not self._context.program.is_generated(self._code.frame.body.name):
            self.record(self.access(operation, table, key))
        return super()._of_entity(operation, machine, key)

    # --- Writes -----------------------------------------------------------------------------------

    def next_id(self) -> Value:
        drawn = super().next_id()
        names = stored_names(self._context.program)
        self.new_ids[drawn.number] = names.counter(self._code.frame.body)
        self._drawn_in[drawn.number] = self._run.now.state
        return drawn

    def _reject_if_not_new(self, table: Table, key: Term, written: n.Node) -> None:
        run, inserting = self._run, inserting_handlers(self._context.program, written)
        if inserting is None or table.is_weak or (inserting and self.entry.name not in inserting):
            return
        run.fail(t.and_(run.has(table, key), run.now.origin.has(table.name, key)))
        # The rows of earlier iterations are arbitrary, but none has an id that is drawn later.
        for part in key.args:
            if state := self._drawn_in.get(part):
                run.assume(t.not_(t.and_(run.has(table, key), state.has(table.name, key))))

    def _store(self, found: FoundSlot, table: Table, key: Term, value: Value, node: n.Node) -> None:
        run, update = self._run, self.access("update", table, key)
        earlier = len(run.now.writes)
        super()._store(found, table, key, value, node)
        exists = update.state.has(table.name, key)
        for write in run.now.writes[earlier:]:
            if write.table is table and write.value is not None:
                update = update._replace(new=write.value)
                run.observe(update, exists)
                run.observe(update._replace(operation="insert", old=None), t.not_(exists))

    def _delete(self, found: FoundSlot, table: Table, key: Term, node: n.Node) -> Value:
        self._deletion = self.access("delete", table, key)
        self.record(self._deletion)
        return super()._delete(found, table, key, node)

    def _cascade(self, parent: n.Slot, is_deleted: Callable[[Term], Term], node: n.Node) -> None:
        program = self._context.program
        for key in cascades_from(program, parent):
            if key.parent(program) is not parent:
                continue
            further = [] if key.on_delete == SET_NULL else cascades_from(program, key.slot)
            refers = self._refers(key, is_deleted)
            if refers and not any(other.slot is key.slot for other in further):
                access = self._cascaded(key)
                self.record(access, refers(access.key))
                continue
            for reached in (key, *further):
                self.record(self._cascaded(reached))
        super()._cascade(parent, is_deleted, node)

    def _cascaded(self, key: ForeignKey) -> Access:
        """Describe what a foreign key does to any row that refers to a deleted one."""
        access = self.access("delete", self._tables.of("slot", key.slot), self._run.fresh("String"))
        access = access._replace(cause=self._cause_in_tenant())
        if key.on_delete != SET_NULL:
            return access
        cleared = v.of_map(dict.fromkeys(key.fields or (), v.NULL), access.row.size, access.row)
        return access._replace(operation="update", new=cleared)

    def _cause_in_tenant(self) -> Access | None:
        """Return the current deletion if enforced rules keep all its cascades in its tenant."""
        program, deletion = self._context.program, self._deletion
        slot = deletion and self._tables.owners[deletion.table.name]
        if (tenant := tenant_of(program)) is None or not isinstance(slot, n.Slot):
            return None
        slots = (slot, *(key.slot for key in cascades_from(program, slot)))
        return deletion if all(map(tenant.field_of, slots)) else None

    def _enqueue(self, callee: Body, stored: list[Value], node: n.Later) -> None:
        self._run.observe(Job(callee, tuple(stored), self._run.caller is None))
        super()._enqueue(callee, stored, node)

    def commit(self) -> bool:
        self._run.finalize(self._run.now.observations)
        return super().commit()
