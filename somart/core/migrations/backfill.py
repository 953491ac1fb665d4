"""Runs a backfill on a page of rows (design/schemas.md).

All earlier migrations of its slots are done and no later one has begun (`backfill_order.py`), so
their stored rows have the types that its file declares, apart from compatible changes.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, cast

from ..errors import FAILURES, SomaError, as_soma_error
from ..model.migration_spec import BackfillSlotSpec, ConversionSpec
from ..model.stored_types import parse_type
from ..storage.fetching import gather
from ..storage.interface import TRANSIENT, TransactionReader
from ..storage.rows import Item, Key, TableEntry
from ..storage.value_codec import storable
from ..txn.cell import BACKFILL_SLOTS
from ..txn.slots.unique_fields import field_path
from ..txn.transaction import CURRENT, drive, repeatable
from ..values import Value
from ..values.slot_keys import escaped, unescaped
from ..values.string_format import excerpt
from .cell_migrations import CellMigrations, storage_problem
from .converter import RowFailure
from .later_fields import CopiedRecords, with_later_fields, without_later_fields

ProgramView = Callable[[TransactionReader], TransactionReader]
"""Returns a reader that shows stored rows in the form that the program declares."""


class BackfillSlot:
    """A slot as a backfill's code uses it. Policies do not apply. Methods raise SomaError.

    `seen` collects the rows that the code reads, whose violations of field constraints it may copy.
    """

    def __init__(
        self,
        owner: CellMigrations,
        spec: BackfillSlotSpec,
        seen: list[Value],
        copies: CopiedRecords,
        is_source: bool,
    ) -> None:
        self._owner = owner
        self._name = spec.slot
        self._seen = seen
        self._copies = copies
        self._is_source = is_source
        self._types = owner.converter.types
        self._declared = parse_type(spec.type)
        self._row_sides = self._types.spec.types, self._declared.row, self._declared.row
        self.slot = owner.slots[spec.slot]
        self.written: dict[Key, TableEntry | None] = {}
        """The writes that have yet to be checked against invariants and rules."""

    def get(self, key: Value) -> Value:
        entry = self._entry(key)
        return None if entry is None else self.row_of(entry)

    def has(self, key: Value) -> bool:
        return self._entry(key) is not None

    def keys(self) -> list[Value]:
        keys = [self.key_of(key) for key in CURRENT.get().keys(self.slot.table)]
        return sorted(keys) if self._declared.key.name == "Int" else keys

    def values(self) -> list[Value]:
        rows = CURRENT.get().scan(self.slot.table)
        if self._declared.key.name == "Int":
            rows = sorted(rows, key=lambda row: self.key_of(row[0]))
        return [self.row_of(entry) for _, entry in rows]

    def set(self, key: Value, row: Value) -> None:
        """Store a row. It keeps the fields that the file does not know, and its expiry time."""
        stored_key = self._stored_key(key)
        replaced = CURRENT.get().get(self.slot.table, stored_key)
        if replaced is None and self._is_source:  # whether it is visited would depend on the page
            raise SomaError(f"a backfill cannot add a row to '{self._name}' while going through it")
        value = self._types.write(storable(row), self._name, self._declared.row.text, self._seen)
        if replaced is not None:
            value = with_later_fields(*self._row_sides, replaced.value, value)
        value = self._copies.completed(self._name, self._declared.row, value, replaced is None)
        if problem := storage_problem(self.slot.table, value):
            raise SomaError(problem)
        self._check_unique(stored_key, value)
        stored = {} if replaced is None else {self._name: replaced}
        self._write(stored_key, self._owner.entry(self._name, value, stored))

    def delete(self, key: Value) -> bool:
        if exists := self.has(key):
            self._write(self._stored_key(key), None)
        return exists

    def row_of(self, entry: TableEntry) -> Value:
        """Return a stored row with the type that the file declares."""
        known = without_later_fields(*self._row_sides, entry.value)
        if known != entry.value:
            self._copies.note(self._name, self._declared.row, entry.value)
        row = self._types.read_row(known, self._name, self._declared.row.text)
        self._seen.append(row)
        return row

    def key_of(self, stored: Key) -> Value:
        """Return a stored key with the type that the file declares."""
        declared = self._declared.key
        if not declared.args:
            return self._types.read_key(stored, self._name, declared.text)
        parts = zip(self._types.read_key(stored, self._name, "List"), declared.args, strict=False)
        return [
            self._types.read_key(escaped(str(part)), self._name, kind.text) for part, kind in parts
        ]

    def check_invariants(self) -> None:
        """Check the `written` rows, unless a later migration gives them their declared form."""
        converter = self._owner.converter
        done = self._done()
        is_converted = self._name in converter.pending(done)
        if not is_converted and converter.has_declared_keys(self._name, done + 1):
            for key, entry in self.written.items():
                self.slot.check_invariants("delete" if entry is None else "set", key)

    def _done(self) -> int:
        fence, _ = self._owner.fence(CURRENT.get())
        return fence.done

    def _stored_key(self, key: Value) -> Key:
        return self._types.write_key(key, self._name, self._declared.key.text)

    def _entry(self, key: Value) -> TableEntry | None:
        return None if key is None else CURRENT.get().get(self.slot.table, self._stored_key(key))

    def _write(self, key: Key, entry: TableEntry | None) -> None:
        CURRENT.get().write(self.slot.table, key, entry)
        self.written[key] = entry

    def _check_unique(self, key: Key, value: Value) -> None:
        """Check each `unique`, except on fields that a later conversion computes and checks."""
        for unique in self.slot.unique:
            pending = self._owner.converter.pending(self._done()).get(self._name)
            fields = {field_path(field)[0] for field in unique.fields}
            if pending is None or pending.indexed is None or fields <= pending.indexed:
                unique.check(CURRENT.get(), self.slot.table, key, value)


class Backfill:
    """The backfill at `index` in migration `number`. Its transaction must show stored rows."""

    def __init__(self, cell: CellMigrations, number: int, index: int, view: ProgramView) -> None:
        self._cell = cell
        self._migration = cell.migrations[number]
        self._step: ConversionSpec = self._migration.backfills[index]
        self._view = view
        self._rules = cast("Any", cell.cell.app).rules
        self._seen: list[Value] = []
        self._copies = CopiedRecords(cell.converter.types.spec.types)
        self._slots: dict[str, BackfillSlot] = {}
        for spec in self._migration.backfill_slots:
            owner = cell.peers[spec.cell]
            is_source = owner is cell and spec.slot == self._step.source
            self._slots[spec.name] = BackfillSlot(owner, spec, self._seen, self._copies, is_source)
            if is_source:
                self._source = self._slots[spec.name]

    def check(self, page: list[Item]) -> None:
        """Do what `run` does, and discard the writes."""
        transaction = CURRENT.get()
        mark = transaction.savepoint()
        self.run(page)
        transaction.rollback(mark)

    def run(self, page: list[Item]) -> None:
        """Run the code for each row. Raises RowFailure, or NotFetched for all rows at once."""
        transaction = CURRENT.get()
        for spec in self._migration.backfill_slots:
            # Rows without a fence would count as older than all migrations of their cell.
            owner = self._cell.peers[spec.cell]
            fence, is_stored = owner.fence(transaction)
            if not is_stored:
                owner.store(transaction, fence)
        token = BACKFILL_SLOTS.set(self._slots)
        try:
            # A row may fail only because an earlier one awaits a fetch, so fetches come first.
            failures = gather(partial(repeatable, self._visit, key) for key, _ in page)
        finally:
            BACKFILL_SLOTS.reset(token)
        for failure in filter(None, failures):
            raise failure
        if self._rules is not None and not self._checks_rules:
            self._rules.forget_unenforced(transaction)

    @property
    def _checks_rules(self) -> bool:
        """Before the node serves, rules cannot read the rows yet, and are validated afterwards."""
        return self._migration.number > self._cell.offline and not self._migration.skip_rules

    def _visit(self, key: Key) -> RowFailure | None:
        source = self._source
        self._seen.clear()
        self._copies.clear()
        for slot in self._slots.values():
            slot.written.clear()
        # The code may have changed or deleted this row while it visited an earlier one.
        if (entry := CURRENT.get().get(source.slot.table, key)) is None:
            return None
        visible_key = unescaped(key)
        try:
            visible_key = source.key_of(key)
            self._cell.converter.call(self._step, [source.row_of(entry), visible_key])
            if not self._migration.skip_rules:
                self._check_rules()
        except FAILURES as failure:
            error = as_soma_error(failure)
            if error.kind in TRANSIENT:
                raise
            return RowFailure(
                f"migration {self._migration.number} of {self._cell.cell.soma_name} cannot backfill"
                f" row {excerpt(visible_key)} of slot '{self._step.source}':"
                f" {error.message}"
            )
        return None

    def _check_rules(self) -> None:
        """Raise SomaError if the writes for one row violate an invariant, rule or foreign key."""
        transaction = CURRENT.get()
        changed = [slot for slot in self._slots.values() if slot.written]
        stored_rows = transaction.base
        transaction.base = self._view(stored_rows)
        try:
            for used in changed:
                used.check_invariants()
            if changed and self._rules is not None and self._checks_rules:
                changes = {used.slot.table: used.written for used in changed}
                drive(self._rules.check(transaction, changes), "a rule")
                override = "mark the migration `[skip_rules]`"
                drive(self._rules.check_unenforced(transaction, override, changes), "a rule")
        finally:
            transaction.base = stored_rows
