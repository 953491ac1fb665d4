"""Slots and state machines under row policies. They follow `somart/core/policies/slot_policy.py`.

A read policy filters each read, and a write policy is a requirement of each write.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial, reduce

from ....frontend import nodes as n
from ....frontend.declarations.foreign_keys import fields_of
from ....frontend.declarations.policies import READ
from ....frontend.declarations.tenant_slots import tenant_path
from ....resolve.access.policies import RowPolicy, restricting
from ....resolve.code.name_resolution import FoundSlot
from ..memory_model import values as v
from ..memory_model.tables import Table
from ..memory_model.type_paths import row_type
from ..memory_model.values import NULL, Value, choice
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from . import assumptions
from .evaluator import Evaluator
from .execution import stored_row
from .keys import visible_key
from .memory import Memory

_OF_STORING = (READ, "insert", "update")


def _value_at(path: str, key: Value, row: Value) -> Value:
    """Return what a `ForeignKey.path` selects of a row and its key."""
    if (fields := fields_of(path)) is not None:
        return reduce(v.field_of, fields, row)
    position = path.partition("[")[2][:-1]
    return v.item_of(key, t.number(int(position))) if position else key


class PolicyMemory(Memory):
    """The memory that the caller of an execution sees. Without one, it is that of the system.

    `hidden` is the condition that the latest read has missed a row. `revealed` has, by the id of a
    slot, a condition under which its read policies hide nothing. `filtered` has the ids of the
    slots whose read policies have been applied.
    """

    def __init__(self, code: Evaluator) -> None:
        super().__init__(code)
        self.hidden = FALSE
        self.revealed: dict[int, Term] = {}
        self.filtered: set[int] = set()

    @contextmanager
    def as_system(self) -> Iterator[None]:
        """Apply no policy in the block."""
        caller, self._run.caller = self._run.caller, None
        yield
        self._run.caller = caller

    # --- Conditions -------------------------------------------------------------------------------

    def _policies(self, table: Table, operation: str) -> list[RowPolicy]:
        slot = self._tables.owners[table.name]
        if self._run.caller is None or not isinstance(slot, n.Slot):
            return []
        policies = restricting(self._context.program, slot, writes=True)
        return [policy for policy in policies if operation in policy.operations]

    def permits(
        self, operation: str, table: Table, key: Term, old: Value | None, new: Value | None = None
    ) -> Term:
        """Return the condition that all policies of an operation hold for the caller."""
        conditions = []
        for policy in self._policies(table, operation):
            if policy.node.of_changes:
                conditions.append(self._holds(policy, table, key, old or NULL, new or NULL))
            else:
                rows = dict.fromkeys(filter(None, (old, new)))
                conditions += (self._holds(policy, table, key, row) for row in rows)
        if operation != READ:
            return t.and_(*conditions)
        slot_id = id(self._tables.owners[table.name])
        self.filtered.add(slot_id)
        return t.or_(t.and_(*conditions), self.revealed.get(slot_id, FALSE))

    def _holds(self, policy: RowPolicy, table: Table, key: Term, *rows: Value) -> Term:
        run, caller, before = self._run, self._run.caller, self._run.now
        assert caller is not None
        shown = NULL
        if table.kind == "slot":
            shown = visible_key(self._context.program, policy.slot, table, key)
        run.now = replace(before, path=TRUE, failed=FALSE)
        with self.as_system():
            result = self._code.call(policy.body, [caller.request, shown, *rows], policy.node)
        failed, before.reads, run.now = run.now.failed, run.now.reads, before
        is_admitted = TRUE if policy.is_public else caller.request.field("user").is_(v.STRING)
        is_kept = FALSE
        if any(slot is policy.slot for slot in caller.kept):
            # With the name of the execution in front, `choices_in` would let a client choose it.
            is_kept = t.apply(t.Symbol("unknown", f"kept in {run.new_name()}"), "Bool", *run.bound)
        run.assumptions[assumptions.POLICIES] = None
        holds = t.and_(is_admitted, t.not_(failed), result.is_(v.BOOL), result.truth)
        is_allowed = t.or_(caller.is_system, is_kept, holds)
        if caller.is_confined is FALSE or (path := tenant_path(policy.slot)) is None:
            return is_allowed
        present = (row for row in rows if row is not NULL)
        tenants = (self._code.ops.text(_value_at(path, shown, row)) for row in present)
        is_within = t.and_(*(t.eq(tenant, caller.tenant) for tenant in tenants))
        return t.ite(caller.is_confined, is_within, is_allowed)

    # --- Slots ------------------------------------------------------------------------------------

    def _finds(self, table: Table, key: Term) -> Term:
        exists = is_visible = self._run.has(table, key)
        if exists is not FALSE and self._policies(table, READ):
            is_visible = t.and_(exists, self.permits(READ, table, key, self._run.row(table, key)))
        self.hidden = t.and_(exists, t.not_(is_visible))
        return is_visible

    def _history(self, table: Table, node: n.Node) -> Value:
        changes = super()._history(table, node)
        if not self._policies(table, READ):
            return changes
        # An earlier version may be hidden although the row is not, and then a gap takes its place.
        slot_id = id(self._tables.owners[table.name])
        self.filtered.add(slot_id)
        self.hidden = self._run.fresh("Bool")
        if slot_id not in self.revealed:
            return changes
        all_changes = super()._history(table, node)
        self._run.assume(t.le(changes.size, all_changes.size))
        return choice(self.revealed[slot_id], all_changes, changes)

    def _rows(self, table: Table) -> Value:
        rows = super()._rows(table)
        if rows.size is t.ZERO or not self._policies(table, READ):
            return rows
        earlier = self.hidden  # `len` and `list` read two tables
        with self._run.for_each() as key:
            is_visible = self._finds(table, key)
        self.hidden = t.or_(earlier, t.exists(key, self.hidden))
        return v.of_list(
            t.count(key, is_visible), partial(t.substitute, is_visible, key), rows.item
        )

    def _store(self, found: FoundSlot, table: Table, key: Term, value: Value, node: n.Node) -> None:
        run = self._run
        if isinstance(node, n.Method) and any(self._policies(table, x) for x in _OF_STORING):
            new = self._read_back(row_type(found[1]), value, node.args[-1])
            permitted = self.permits("insert", table, key, None, new)
            if table.kind == "slot" and (exists := run.has(table, key)) is not FALSE:
                updates = self.permits("update", table, key, run.row(table, key), new)
                permitted = t.ite(exists, t.and_(self._finds(table, key), updates), permitted)
            run.fail(t.not_(permitted))
        for states in self._tables.following(table):
            # The system may have given the entity a state earlier in this transaction.
            is_stale = run.fresh("Bool") if states.name in run.now.state.layers else TRUE
            if (runs := self._runs_of(states)) and not self._tables.guarding(states):
                # An unfinished run that had no row keeps its state.
                is_stale = t.and_(is_stale, t.or_(t.not_(run.has(runs, key)), run.fresh("Bool")))
            with run.when(t.and_(t.not_(run.has(table, key)), is_stale)):
                run.write(states, key, None, node)
        with self.as_system():  # A capacity counts all rows.
            super()._store(found, table, key, value, node)

    def _delete(self, found: FoundSlot, table: Table, key: Term, node: n.Node) -> Value:
        run, is_visible, hidden = self._run, self._finds(table, key), self.hidden
        with run.when(is_visible):
            if is_visible is not FALSE and self._policies(table, "delete"):
                run.fail(t.not_(self.permits("delete", table, key, run.row(table, key))))
            with self.as_system():
                super()._delete(found, table, key, node)
        self.hidden = hidden
        return v.of_bool(is_visible)

    # --- Entities ---------------------------------------------------------------------------------

    def _of_entity(self, operation: str, machine: n.Machine, key: Term) -> tuple[Term, Term]:
        """Return the conditions that an entity has a visible row, and that it may be changed."""
        run, table = self._run, self._tables.guarding(self._tables.of("machine", machine))
        if table is None or run.caller is None:
            return TRUE, TRUE
        if operation == READ and not self._policies(table, READ):
            return TRUE, TRUE
        self._expire(table)
        has, origin = run.has(table, key), run.now.origin  # It also follows a row just deleted.
        row = choice(has, run.row(table, key), stored_row(run.types, origin, table, key))
        if not row.cases:
            return run.caller.is_system, TRUE
        is_fresh = run.fresh("Bool") if table.annotations.expires else TRUE
        exists = t.or_(run.caller.is_system, has, t.and_(origin.has(table.name, key), is_fresh))
        is_visible = t.and_(exists, self.permits(READ, table, key, row))
        if operation == READ:
            return is_visible, TRUE
        new = row if operation == "update" else None
        return is_visible, self.permits(operation, table, key, row, new)

    def get_status(self, entity: Value, machine: n.Machine | None = None) -> Value:
        machine, key = machine or self._machines()[0], self._code.ops.text(entity)
        is_visible = self._of_entity(READ, machine, key)[0]
        has_state = self._run.has(self._tables.of("machine", machine), key)
        self.hidden = t.and_(has_state, t.not_(is_visible))
        return choice(is_visible, super().get_status(entity, machine), v.of_string(machine.initial))

    def _forget(self, machine: n.Machine, key: Term, node: n.Node) -> Term:
        is_visible, permitted = self._of_entity("delete", machine, key)
        with self._run.when(is_visible):
            existed = super()._forget(machine, key, node)
            self._run.fail(t.and_(existed, t.not_(permitted)))
        return t.and_(is_visible, existed)

    def _apply_transition(
        self, machine: n.Machine, key: Term, source: Term, target: Term, node: n.Node
    ) -> None:
        self._run.fail(t.not_(t.and_(*self._of_entity("update", machine, key))))
        super()._apply_transition(machine, key, source, target, node)

    def commit(self) -> bool:
        """Forget the entities of the rows that are deleted. Return whether there can be any."""
        run, writes = self._run, self._run.now.writes
        for states, table in self._tables.followed.items():
            own = [write for write in writes if write.table is table]
            if any(write.value is None for write in own):
                # A row may have been inserted and deleted again.
                is_exact = not any(x.value for x in own)
                with run.for_each() as key:
                    existed = run.now.origin.has(table.name, key)
                    if not is_exact:
                        existed = t.or_(existed, run.fresh("Bool"))
                    stays = t.or_(run.has(table, key), t.not_(existed))
                run.lose_rows(states, partial(t.substitute, stays, key))
            is_moved = any(write.table is states and write.value for write in writes)
            if is_moved and table.annotations.expires and not self._runs_of(states):
                # A node rejects the transition if the row is missing, so no such state is stored.
                with run.for_each() as key:
                    has_row = run.has(table, key)
                run.lose_rows(states, partial(t.substitute, has_row, key))
        return run.now.writes is not writes
