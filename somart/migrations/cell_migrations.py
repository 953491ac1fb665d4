"""The migrations of one cell: its tables, and the fence that says how far they have come."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import NamedTuple

from ..errors import UNAVAILABLE
from ..model.migration_spec import FENCE, MIGRATIONS, DropSpec, MigrationSpec, WrongVersion
from ..model.slot_properties import SlotRules, rules_of
from ..storage.interface import KeyRange, Reader, TableHandle
from ..storage.rows import Key, TableEntry, is_reserved_key
from ..txn.cell import Cell
from ..txn.slot import Slot
from .converter import Converter, Rows
from .row_types import RowTypes

Entries = dict[str, TableEntry]
"""The stored rows of one key, by slot name."""


class Fence(NamedTuple):
    """Three migration numbers, in ascending order.

    Migration `done` has finished. Every row has at least version `floor`, and no row a version
    above `started`, so a program whose last migration is below that must not run.
    """

    done: int = 0
    floor: int = 0
    started: int = 0

    def entry(self) -> TableEntry:
        """Return the row that stores it."""
        return TableEntry(self._asdict())

    def for_key(self, key: Key) -> Fence:
        """Return the fence as it applies to a key. No scan finds a reserved key to convert it."""
        return Fence(started=self.started) if is_reserved_key(key) else self


class CellMigrations:
    """One cell's migrations.

    The next one may not start while `blocker` names an older node, or `failure` has the keys and
    the error of rows that fail.
    """

    def __init__(self, cell: Cell, types: RowTypes) -> None:
        self.cell = cell
        self.migrations = {one.number: one for one in cell.soma_migrations or ()}
        self.version = max(self.migrations, default=0)
        self._lacking = last_lacking(self.migrations.values())
        self.slots: dict[str, Slot] = {}
        is_replicated = cell.soma_scale is not None or any(
            getattr(cell, decl.attribute).table.remote for decl in cell.soma_slots.values()
        )
        for name, decl in cell.soma_slots.items():
            bound = getattr(cell, decl.attribute)
            if bound.rules.persistent and (decl.shared or not is_replicated):
                self.slots[name] = bound.local if decl.shared else bound
        self.dropped = {
            number: [table for drop in migration.drops for table in self._tables_of(drop)]
            for number, migration in self.migrations.items()
        }
        tables = [table for slot in self.slots.values() for table in (slot.table, slot.log)]
        self.tables = [*tables, *(table for some in self.dropped.values() for table in some)]
        sealed = any(table.rules.encrypted for table in self.tables)  # an error may quote a row
        rules = SlotRules(persistent=True, encrypted=sealed and bool(self.migrations))
        self.table = cell.app.engine.table(f"{cell.soma_path}.{MIGRATIONS}", rules)
        self.is_shared = self.table.strong or self.table.remote
        self.converter = Converter(cell, self.slots, types)
        self.blocker = ""
        self.failure: tuple[list[Key], str] = [], ""

    def _tables_of(self, drop: DropSpec) -> list[TableHandle]:
        rules, names = replace(rules_of(drop.props), persistent=True), drop.tables(
            self.cell.soma_path
        )
        return [self.cell.app.engine.table(name, rules, name != names[0]) for name in names]

    def fence(self, reader: Reader) -> tuple[Fence, bool]:
        """Return the fence and whether it is stored. Raises WrongVersion."""
        entry = reader.get(self.table, FENCE)
        fence = self._first_fence(reader) if entry is None else Fence(**entry.value)
        name = self.cell.soma_name
        if fence.started > self.version:
            raise WrongVersion(
                f"this version of the program is too old: migration {fence.started} of {name} has"
                " changed the stored data. Deploy a version that has it, or restore a backup",
                UNAVAILABLE,
            )
        if fence.done < self._lacking:
            raise WrongVersion(
                f"the stored data still needs migration {self._lacking} of {name}, which is "
                "missing or empty in this version of the program. Restore its steps",
                UNAVAILABLE,
            )
        return fence, entry is not None

    def _first_fence(self, reader: Reader) -> Fence:
        """New data skips all migrations. Other data without a fence is older than all of them."""
        if self.version and not any(reader.keys(one, KeyRange(limit=1)) for one in self.tables):
            return Fence(self.version, self.version, self.version)
        return Fence()

    def obstacle(self, fence: Fence, key: Key) -> str:
        """Return why a write may not start the pending migrations, or an empty string."""
        if any(one.hold for one in self.migrations.values() if one.number > fence.started):
            return "it is marked [hold]"
        failed, error = self.failure
        return self.blocker or ("" if key in failed else error)

    def entries(self, reader: Reader, slots: Iterable[str], key: Key) -> Entries:
        """Return the stored rows of a key in some slots."""
        found = ((slot, reader.get(self.slots[slot].table, key)) for slot in slots)
        return {slot: entry for slot, entry in found if entry is not None}

    def entry(self, slot: str, value: object, stored: Entries) -> TableEntry:
        """Return an entry with the times of the row that it replaces or comes from."""
        rules, like = self.slots[slot].rules, stored.get(slot)
        if like is not None:
            return TableEntry(value, like.written, like.expires, like.revision)
        if not rules.timed:
            return TableEntry(value)
        written = max((one.written for one in stored.values()), default=0)
        written = written or self.cell.app.engine.clock()
        ttl = None if rules.ttl is None else max(rules.ttl, rules.retain or 0)
        return TableEntry(value, written, 0 if ttl is None else written + ttl)


def last_lacking(migrations: Collection[MigrationSpec]) -> int:
    """Return the last migration that a cell has deleted or emptied, or 0. It must have run."""
    emptied = [one.number for one in migrations if not (one.conversions or one.drops)]
    return max([min((one.number for one in migrations), default=1) - 1, *emptied])


def values_of(entries: Entries) -> Rows:
    """Return the values of some entries."""
    return {slot: entry.value for slot, entry in entries.items()}
