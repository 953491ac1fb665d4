"""Reads the slots and states of the migrated copy of a backup, as the program sees them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from somart.core.base import limits
from somart.core.context.call_context import BY_HAND, SYSTEM, call_scope
from somart.core.model.rule_spec import FOREIGN_KEY, RuleSpec
from somart.core.model.workflow_spec import is_generated
from somart.core.storage.interface import KeyRange
from somart.core.storage.rows import Key, TableEntry
from somart.core.txn.machines.entity_state_machine import Machine
from somart.core.txn.slots.slot import Slot
from somart.core.txn.slots.slot_history import SlotHistory
from somart.core.txn.transaction import CURRENT
from somart.core.values import Value, text
from somart.core.values.slot_keys import unescaped
from somart.data_commands.recovered_rows import RecoveredRow
from somart.data_commands.row_import import target_name
lazy from somart.core.executor.app import App
lazy from somart.core.txn.cell import Cell

_LISTED = 20

RowTest = Callable[[str, Value], Awaitable[bool]]
"""Whether to select the row with a stored key and a value."""


def key_text(key: Value) -> str:
    """Return a key as `--key` takes it: `7`, `ann` or, for a tuple, `7,ann`."""
    return ",".join(map(text, key)) if type(key) is list else text(key)


def listed(items: Sequence[str]) -> str:
    """Return the first items of a list, and the number of the others."""
    more = f" and {len(items) - _LISTED:,} more" if len(items) > _LISTED else ""
    return ", ".join(items[:_LISTED]) + more


class Reference(NamedTuple):
    """A foreign key to the table `parent`."""

    rule: RuleSpec
    parent: CopiedTable


@dataclass(eq=False)
class CopiedTable:
    """A slot with the `machines` that follow it, or a state machine alone.

    `selected` has the key and the row to recover for each stored key. `unfinished_runs` lists
    those of them at which a workflow was running, and `from_history` has the `key_text` of those
    that are versions. If it `is_overlaid`, the copy has the rows that the service has deleted.
    """

    name: str
    cell: Cell
    target: Slot | Machine
    machines: dict[str, Machine]
    fields: tuple[str, ...] = ()
    references: list[Reference] = field(default_factory=list)
    selected: dict[str, tuple[Value, RecoveredRow]] = field(default_factory=dict)
    unfinished_runs: list[str] = field(default_factory=list)
    from_history: set[str] = field(default_factory=set)
    is_overlaid: bool = False

    @property
    def history(self) -> SlotHistory | None:
        return self.target.history if isinstance(self.target, Slot) else None

    def visible_key(self, key: str) -> Value:
        return self.target.visible_key(key) if isinstance(self.target, Slot) else unescaped(key)

    def value_at(self, path: list[str], key: str, value: Value) -> Value:
        """Return the part of a slot's row that a `RuleSpec.referring_path` names."""
        assert isinstance(self.target, Slot)
        return self.target.referring_value(path, key, value)

    async def select(self, app: App, test: RowTest) -> bool:
        """Add the rows that pass a test to `selected`, and return whether there are new ones."""
        before = len(self.selected)
        with call_scope(self.cell.soma_path, BY_HAND, "recovery", SYSTEM):
            last = await app.run(self.cell, True, self._select_page, (test, None))
            while last is not None:
                last = await app.run(self.cell, True, self._select_page, (test, last))
        return len(self.selected) > before

    async def _select_page(self, test: RowTest, after: Key | None) -> Key | None:
        transaction, target = CURRENT.get(), self.target
        transaction.row_limit = 0
        transaction.trial = True  # a handler in a filter must have no effects
        view = target.view() if isinstance(target, Slot) else transaction
        page = view.scan(target.table, KeyRange(after, limit=limits.ROWS_PER_PAGE))
        for key, entry in page:
            value = entry.value if isinstance(target, Slot) else target.decl.state_of(entry)
            if key not in self.selected and await test(key, value):
                self._add(key, entry)
        return page[-1][0] if page else None

    def _add(self, key: str, entry: TableEntry) -> None:
        visible = self.visible_key(key)
        states = {}
        for name, machine in self.machines.items():
            if machine.workflow is not None and machine.workflow.is_running(text(visible)):
                # Without its jobs, it would stay in that state forever.
                self.unfinished_runs.append(text(visible))
            else:
                states[name] = machine.status(visible)
        row = RecoveredRow(entry.value, entry.written, entry.expires, states)
        self.selected[key] = visible, row


def copied_tables(app: App) -> list[CopiedTable]:
    """Return the tables of an app, each after those to which it refers, apart from cycles."""
    tables = {table.target.table: table for cell in app.cells.values() for table in _tables(cell)}
    if (rules := app.rules) is not None:
        for rule in rules.declared.values():
            if rule.kind == FOREIGN_KEY:
                ends = [tables[rules.sources[read.table][0].table] for read in rule.parts[0].reads]
                ends[0].references.append(Reference(rule, ends[-1]))
    return sorted(tables.values(), key=lambda table: len(reached_from(table)))


def reached_from(start: CopiedTable) -> list[CopiedTable]:
    """Return a table and all to which foreign keys lead from it."""
    reached = [start]
    for table in reached:
        reached += {reference.parent for reference in table.references} - {*reached}
    return reached


def _tables(cell: Cell) -> Iterator[CopiedTable]:
    machines = {target_name(cell, machine): machine for machine in cell.soma_bound}
    for decl in cell.soma_slots.values():
        if is_generated(decl.name):
            continue
        bound = getattr(cell, decl.attribute)
        slot = getattr(bound, "local", bound)
        followers = {name: x for name, x in machines.items() if x.decl.followed_slot == decl.name}
        record = cell.app.spec.types.records.get(decl.declared.row.name)
        fields = tuple(member.name for member in record.fields) if record else ()
        yield CopiedTable(target_name(cell, slot), cell, slot, followers, fields)
    for name, machine in machines.items():
        yield CopiedTable(name, cell, machine, {name: machine})
