"""A slot as the code of a backfill uses it, with the types that its file declares.

Reads and queries go to an ordinary `Slot` of those types, on the table of the program's slot. A
write differs from a handler's: it keeps the row's expiry time and the fields that the file does
not know, and it may change an `immutable` row.
"""

from collections.abc import Mapping
from typing import Any

from ..errors import SomaError
from ..model.migration_spec import BackfillSlotSpec
from ..model.stored_types import parse_type
from ..storage.rows import Key, TableEntry
from ..storage.value_codec import storable
from ..txn.cell import BACKFILL
from ..txn.slots.slot import Slot
from ..txn.slots.slot_decl import SlotDecl
from ..txn.slots.unique_fields import field_path
from ..txn.transaction import CURRENT
from ..values import Value, equal
from .cell_migrations import CellMigrations, storage_problem
from .later_fields import CopiedRecords, with_later_fields, without_later_fields


def bind_snapshots(cell: CellMigrations) -> None:
    """Give a cell's backfills their slots. That declares indexes, so the store must not be open."""
    for number, migration in cell.migrations.items():
        for spec in migration.backfill_slots:
            cell.backfills.snapshots[number, spec.name] = _snapshot(cell.peers[spec.cell], spec)


def _snapshot(owner: CellMigrations, spec: BackfillSlotSpec) -> Slot:
    key = parse_type(spec.type).key
    layout: Mapping[str, Any] = spec.layout
    decl: SlotDecl[Slot] = SlotDecl(
        spec.slot,
        spec.type,
        table=owner.slots[spec.slot].table.name,
        tuple_key=[part.name for part in key.args],
        int_keys=key.name in ("Int", "BigInt"),
        **layout,
    )
    slot = decl.bind(owner.cell)
    slot.index(None)

    def known_part(stored: Value) -> Value:
        return slot.stored_form(BACKFILL.get().slots[spec.name].read(stored))

    slot.convert_reads(known_part)
    return slot


class BackfillSlot:
    """One slot during one batch. Policies do not apply. Methods raise SomaError.

    `seen` collects the rows that the code reads, whose violations of field constraints it may copy.
    """

    def __init__(
        self,
        owner: CellMigrations,
        spec: BackfillSlotSpec,
        snapshot: Slot,
        seen: list[Value],
        copies: CopiedRecords,
    ) -> None:
        self.owner = owner
        self.slot = owner.slots[spec.slot]
        self._snapshot = snapshot
        self._name = spec.slot
        self._seen = seen
        self._copies = copies
        self._types = owner.converter.types
        self._row_type = parse_type(spec.type).row
        self._row_sides = self._types.spec.types, self._row_type, self._row_type
        self.is_source = False
        """Whether the backfill goes through this slot."""
        self.replaced: dict[Key, TableEntry | None] = {}
        """What the keys that were written for the current row have held before."""

    def snapshot(self) -> Slot:
        """Return the slot that planned queries read."""
        return self._snapshot

    def get(self, key: Value) -> Value:
        return None if key is None else self._snapshot.get(key)

    def has(self, key: Value) -> bool:
        return key is not None and self._snapshot.has(key)

    def len(self) -> int:
        return self._snapshot.len()

    def keys(self) -> list[Value]:
        return self._snapshot.keys()

    def values(self) -> list[Value]:
        return self._snapshot.values()

    def set(self, key: Value, row: Value) -> None:
        stored_key = self._snapshot.row_key(key)
        replaced = CURRENT.get().get(self.slot.table, stored_key)
        if replaced is None and self.is_source:  # whether it is visited would depend on the page
            raise SomaError(f"a backfill cannot add a row to '{self._name}' while going through it")
        value = self._types.write(storable(row), self._name, self._row_type.text, self._seen)
        if replaced is not None:
            value = with_later_fields(*self._row_sides, replaced.value, value)
        value = self._copies.completed(self._name, self._row_type, value, replaced is None)
        self.store(stored_key, value, replaced)

    def delete(self, key: Value) -> bool:
        if exists := self.has(key):
            stored_key = self._snapshot.row_key(key)
            self.replaced.setdefault(stored_key, CURRENT.get().get(self.slot.table, stored_key))
            CURRENT.get().write(self.slot.table, stored_key, None)
        return exists

    def store(self, key: Key, value: Value, replaced: TableEntry | None) -> None:
        """Write a row that has its stored form."""
        if problem := storage_problem(self.slot.table, value):
            raise SomaError(problem)
        self._check_unique(key, value)
        self.replaced.setdefault(key, replaced)
        stored = {} if replaced is None else {self._name: replaced}
        CURRENT.get().write(self.slot.table, key, self.owner.entry(self._name, value, stored))

    def read(self, stored: Value) -> Value:
        """Return a stored row with the type that the file declares."""
        known = without_later_fields(*self._row_sides, stored)
        if known != stored:
            self._copies.note(self._name, self._row_type, stored)
        row = self._types.read_row(known, self._name, self._row_type.text)
        self._seen.append(row)
        return row

    def is_same(self, old: Value, new: Value) -> bool:
        """Return whether two stored rows read alike, although one may spell out its defaults."""
        try:
            return equal(self.read(old), self.read(new))
        except SomaError:  # the backfill has replaced a row that it cannot read
            return False

    @property
    def written(self) -> dict[Key, TableEntry | None]:
        """The writes for the current row, without those that a `try` has rolled back."""
        pending = CURRENT.get().writes.get(self.slot.table)
        if pending is None:
            return {}
        return {key: pending.data[key] for key in self.replaced if key in pending.data}

    def save_versions(self) -> None:
        """Add the rows that have changed to the history of a `versioned` slot."""
        if self.slot.history is None:
            return
        for key, new in self.written.items():
            old = self.replaced[key]
            is_unchanged = self.is_same(old.value, new.value) if old and new else old is new
            if not is_unchanged:
                self.slot.history.save(CURRENT.get(), key, old, new)

    def check_invariants(self) -> None:
        """Check the `written` rows, unless a later migration gives them their declared form."""
        converter = self.owner.converter
        done = self._done()
        is_converted = self._name in converter.pending(done)
        if not is_converted and converter.has_declared_keys(self._name, done + 1):
            for key, entry in self.written.items():
                self.slot.check_invariants("delete" if entry is None else "set", key)

    def _done(self) -> int:
        fence, _ = self.owner.fence(CURRENT.get())
        return fence.done

    def _check_unique(self, key: Key, value: Value) -> None:
        """Check each `unique`, except on fields that a later conversion computes and checks."""
        for unique in self.slot.unique:
            pending = self.owner.converter.pending(self._done()).get(self._name)
            fields = {field_path(field)[0] for field in unique.fields}
            if pending is None or pending.indexed is None or fields <= pending.indexed:
                unique.check(CURRENT.get(), self.slot.table, key, value)
