"""Applies a migration to the previous values of `versioned` slots."""

from contextlib import suppress
from functools import partial

from ..errors import FAILURES
from ..storage.interface import TableHandle
from ..storage.rows import Item, TableEntry
from ..txn.slots.slot_history import Position, SlotHistory, Version, has_old_value, version_key
from ..txn.transaction import CURRENT, Transaction, prefetch
from ..values import Value
from ..values.slot_keys import escaped, unescaped
from .cell_migrations import CellMigrations


def convert_history_reads(cell: CellMigrations) -> None:
    """Have `slot.history` convert the versions that a migration has yet to reach."""
    for name, slot in cell.slots.items():
        if slot.history is not None and cell.version:
            slot.history.form = f"{cell.cell.soma_path} {cell.version}"
            slot.history.upgrade = partial(_upgraded_on_read, cell, name, slot.history)


def _upgraded_on_read(
    cell: CellMigrations, slot: str, history: SlotHistory, key: str, version: Version
) -> TableEntry | None:
    if version.get("form") == history.form and history.migration_of(version) <= cell.version:
        return TableEntry(version["value"])
    fence, _ = cell.fence(CURRENT.get())
    number = max(history.migration_of(version), fence.floor)
    if number <= cell.version:  # otherwise a newer version of the program has converted it
        with suppress(*FAILURES):
            rows = cell.converter.upgrade(key, {slot: version["value"]}, number, cell.version)
            return TableEntry(rows[slot])
    return None


class VersionConversion:
    """The part of migration `number` that follows the conversion of the current rows."""

    def __init__(self, cell: CellMigrations, number: int) -> None:
        self._cell = cell
        self._number = number
        migration = cell.migrations[number]
        names = [step.source for step in migration.conversions if step.source == step.target]
        self._histories = {
            name: history
            for name in names + migration.rekeyed
            if (history := cell.slots[name].history) is not None
        }
        self._rekeys = {step.source: step for step in migration.rewrites if step.kind == "keys"}

    def tables(self) -> list[TableHandle]:
        """Return the tables to go through. The logs come first, and are emptied into the others."""
        logs = [history.log for history in self._histories.values()]
        return logs + [history.table for history in self._histories.values()]

    def process(self, transaction: Transaction, table: TableHandle, page: list[Item]) -> None:
        """Convert a page of one of the `tables`."""
        # Soma 0.2.0 has started this migration, so nothing tells old records from new ones.
        if self._number <= self._cell.history(transaction)["adopted"]:
            return
        for slot, history in self._histories.items():
            if table is history.log:
                history.adopt(transaction, page)
            elif table is history.table:
                self._convert_page(transaction, slot, history, page)

    def _convert_page(
        self, transaction: Transaction, slot: str, history: SlotHistory, page: list[Item]
    ) -> None:
        if slot in self._rekeys:
            prefetch((history.rows, escaped(entry.value["key"])) for _, entry in page)
        for key, entry in page:
            if history.migration_of(entry.value) >= self._number:
                continue
            version = history.migrated(self._converted(slot, entry.value), self._number)
            transaction.write(history.table, key, None)
            if slot in self._rekeys:
                row = history.current_row(transaction, version)
                if row is None and not has_old_value(version):
                    continue  # nothing gives this insertion a key, and its old one is another row's
                version = self._rekeyed(slot, version, row)
            new_key = version_key(version["key"], Position.of(key))
            transaction.write(history.table, new_key, TableEntry(version))

    def _converted(self, slot: str, version: Version) -> Version:
        """Return a version in the new form, or else marked as `unconverted`."""
        if "value" not in version or version.get("unconverted"):
            return version
        with suppress(*FAILURES):  # it may be the value that an operator had to replace
            value = self._upgraded(slot, escaped(version["key"]), version["value"])
            return {**version, "value": value}
        return {**version, "unconverted": True}

    def _rekeyed(self, slot: str, version: Version, row: Item | None) -> Version:
        """Return a version under the new key of its `row`, which may depend on the row's value."""
        with suppress(*FAILURES):
            key, value = escaped(version["key"]), version.get("value")
            if row is not None:
                key, entry = row
                value = self._upgraded(slot, key, entry.value)
            new_key = self._cell.converter.new_key(self._rekeys[slot], key, value)
            return {**version, "key": unescaped(new_key)}
        return {**version, "unconverted": True}

    def _upgraded(self, slot: str, key: str, value: Value) -> Value:
        number = self._number
        return self._cell.converter.upgrade(key, {slot: value}, number - 1, number)[slot]
