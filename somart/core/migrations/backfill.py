"""Runs a backfill on a page of rows (design/schemas.md).

All earlier migrations of its slots are done and no later one has begun (`backfill_order.py`), so
their stored rows have the types that its file declares, apart from compatible changes.
"""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, cast

from ..context.call_context import BY_HAND, SYSTEM, CallContext
from ..errors import FAILURES, as_soma_error
from ..model.migration_spec import ConversionSpec
from ..storage.fetching import gather
from ..storage.interface import TRANSIENT, TransactionReader
from ..storage.rows import Item, Key, TableEntry
from ..txn import preempt
from ..txn.cell import BACKFILL
from ..txn.transaction import CURRENT, drive, repeatable
from ..values import Value, debug, equal
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from .backfill_ids import BackfillIds
from .backfill_slot import BackfillSlot
from .cell_migrations import CellMigrations
from .converter import RowFailure
from .fills import earlier_run
from .later_fields import CopiedRecords

ProgramView = Callable[[TransactionReader], TransactionReader]
"""Returns a reader that shows stored rows in the form that the program declares."""

_TRIAL_ID = 1 << 52
_UNIX_TIME_FROM = 10**9
_TIME_SHIFT = 40_000_000_001
"""Over a year, whether it is taken for seconds or for milliseconds."""


def _at_another_time(drawn: Value) -> Value:
    """Return a later Unix time or ISO date for such a value, and any other as it is."""
    if type(drawn) in (int, float) and drawn >= _UNIX_TIME_FROM:
        return drawn + _TIME_SHIFT
    if type(drawn) is str and re.match(r"\d{4}-", drawn):
        return f"{int(drawn[:4]) + 4}{drawn[4:]}"
    return drawn


class Backfill:
    """The backfill at `index` in migration `number`. Its transaction must show stored rows."""

    def __init__(self, cell: CellMigrations, number: int, index: int, view: ProgramView) -> None:
        self._cell = cell
        self._migration = cell.migrations[number]
        self._step: ConversionSpec = self._migration.backfills[index]
        self._view = view
        self._index = index
        self._rules = cast("Any", cell.cell.app).rules
        self._seen: list[Value] = []
        program = cell.converter.types.spec
        self._copies = CopiedRecords(program.types)
        self._ids = BackfillIds(cell.cell, program.storage.id_sources)
        self._earlier = earlier_run(cell.history(CURRENT.get()), self._migration)
        self._key: Key = None
        """That of the current row."""
        self._trial = 0
        """1 or 2 in the runs of `_report_outdated`, which get different ids and times."""
        self._calls: Counter[object] = Counter()
        self.slots: dict[str, BackfillSlot] = {}
        for spec in self._migration.backfill_slots:
            owner = cell.peers[spec.cell]
            snapshot = cell.backfills.snapshots[number, spec.name]
            self.slots[spec.name] = BackfillSlot(owner, spec, snapshot, self._seen, self._copies)
            if owner is cell and spec.slot == self._step.source:
                self._source = self.slots[spec.name]
                self._source.is_source = True

    def check(self, page: list[Item]) -> None:
        """Do what `run` does, and discard the rows that it writes."""
        transaction = CURRENT.get()
        mark = transaction.savepoint()
        self._visit_all(page)
        transaction.rollback(mark)
        self._reserve_keys()  # or a handler could draw one before the backfill writes it

    def run(self, page: list[Item]) -> None:
        """Run the code for each row. Raises RowFailure, or NotFetched for all rows at once."""
        self._visit_all(page)
        self._reserve_keys()

    def _reserve_keys(self) -> None:
        for table, highest in self._ids.taken.items():
            self._cell.backfills.reserve_keys(table, highest)

    # --- what the code calls ----------------------------------------------------------------------

    def next_id(self, keyed: Sequence[str], holders: Sequence[str]) -> int:
        """Return an id, given the names of the slots in whose keys and rows it is stored."""
        if self._trial:
            return _TRIAL_ID + self._trial
        self._cell.backfills.has_drawn = True
        slots = self.slots
        return self._ids.draw([slots[name] for name in keyed], [slots[name] for name in holders])

    def draw(self, builtin: Callable[..., Value], *args: Value) -> Value:
        """Return the result of `uuid`, `now_ms` or the like, which stays the same in a rerun.

        A batch starts over after each fetch. With another key each time, it would never end.
        """
        call = self._migration.number, self._index, self._key, builtin, debug(list(args))
        self._cell.backfills.has_drawn = True
        self._calls[call] += 1
        occurrence = call, self._calls[call]
        if occurrence not in self._cell.backfills.draws:
            self._cell.backfills.draws[occurrence] = builtin(*args)
        drawn = self._cell.backfills.draws[occurrence]
        return _at_another_time(drawn) if self._trial > 1 else drawn

    # --- rows -------------------------------------------------------------------------------------

    def _visit_all(self, page: list[Item]) -> None:
        transaction = CURRENT.get()
        for used in self.slots.values():
            # Rows without a fence would count as older than all migrations of their cell.
            fence, is_stored = used.owner.fence(transaction)
            if not is_stored:
                used.owner.store(transaction, fence)
        cell = self._cell.cell
        author = f"backfill in migration {self._migration.number} of {cell.soma_name}"
        cause = transaction.cause
        transaction.cause = CallContext(cell.soma_path, BY_HAND, author, SYSTEM)
        transaction.cause.moves_rows = True
        token = BACKFILL.set(self)
        try:
            # A row may fail only because an earlier one awaits a fetch, so fetches come first.
            failures = gather(partial(repeatable, self._visit, key) for key, _ in page)
        finally:
            BACKFILL.reset(token)
            transaction.cause = cause
        for failure in filter(None, failures):
            raise failure
        if self._rules is not None and not self._checks_rules:
            self._rules.forget_unenforced(transaction)

    @property
    def _checks_rules(self) -> bool:
        """Before the node serves, rules cannot read the rows yet, and are validated afterwards."""
        return self._migration.number > self._cell.offline and not self._migration.skip_rules

    def _visit(self, key: Key) -> RowFailure | None:
        if preempt.due:
            preempt.poll()
        source = self._source
        self._key = key
        self._seen.clear()
        self._copies.clear()
        for used in self.slots.values():
            used.replaced.clear()
        # The code may have changed or deleted this row while it visited an earlier one.
        if (entry := CURRENT.get().get(source.slot.table, key)) is None:
            return None
        visible_key = unescaped(key)
        try:
            visible_key = source.snapshot().visible_key(key)
            if self._earlier.has_passed(self._index, key):
                self._fill_again(key, visible_key, entry)
            else:
                self._cell.converter.call(self._step, [source.read(entry.value), visible_key])
            if not self._has_only_filled(key, entry):
                self._cell.forbid_rollback(CURRENT.get(), self._migration.number)
            for used in self.slots.values():
                used.save_versions()
                self._ids.note_new_keys(used)
            self._note_unrepeatable()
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

    def _note_unrepeatable(self) -> None:
        """Record where another run of this backfill could give the same rows other keys."""
        state, slots = self._cell.backfills, self.slots.values()
        if not state.has_drawn:
            return
        new_keys = {key for used in slots for key, old in used.replaced.items() if old is None}
        if new_keys - {self._key} or any(used.slot.table in state.unrepeatable for used in slots):
            state.unrepeatable.update(used.slot.table for used in slots if used.replaced)

    def _has_only_filled(self, key: Key, old: TableEntry) -> bool:
        """Return whether the code has changed nothing but empty fields of the row at `key`."""
        written = self._source.written
        if not self._step.fills or written.keys() - {key}:
            return False
        if (new := written.get(key)) is None:
            return True
        if type(old.value) is not dict or type(new.value) is not dict:
            return False
        empty = (name for name in self._step.fills if old.value.get(name) is None)
        filled = old.value | {name: new.value.get(name) for name in empty}
        return self._source.is_same(filled, new.value)

    def _fill_again(self, key: Key, visible_key: Value, old: TableEntry) -> None:
        """After a rollback, fill only the fields that the earlier version has left empty."""
        source = self._source
        if type(old.value) is not dict:
            return
        empty = [name for name in self._step.fills if old.value.get(name) is None]
        if len(empty) < len(self._step.fills):
            self._report_outdated(key, visible_key, old.value)
        if not empty:
            return
        new = self._try_on(key, visible_key, old.value)
        known = self._earlier.known_fields.get(source.slot.table.name, ())
        filled = {}
        for name in (name for name in empty if new.get(name) is not None):
            # A version that lacks the field cannot store `()` in it, so a user may have cleared it.
            if name in known or name not in old.value:
                filled[name] = new[name]
            else:
                self._cell.backfills.left_empty.add(self._step.source, name, visible_key)
        if filled:
            source.store(key, old.value | filled, old)

    def _try_on(self, key: Key, visible_key: Value, row: dict[str, Value]) -> dict[str, Value]:
        """Return what the code makes of a stored row, and discard its writes."""
        source = self._source
        transaction = CURRENT.get()
        mark = transaction.savepoint()
        try:
            self._cell.converter.call(self._step, [source.read(row), visible_key])
            new = source.written.get(key)
            return row if new is None else dict(new.value)
        finally:
            transaction.rollback(mark)
            source.replaced.clear()

    def _report_outdated(self, key: Key, visible_key: Value, row: dict[str, Value]) -> None:
        """Name the filled fields whose inputs the earlier version may have changed.

        A field that differs between two trials comes from an id, a random value or the time.
        """
        first, second = (self._refilled(key, visible_key, row, trial) for trial in (1, 2))
        for name in self._step.fills:
            is_repeatable = equal(first.get(name), second.get(name))
            if (
                is_repeatable
                and row.get(name) is not None
                and not equal(row[name], first.get(name))
            ):
                self._cell.backfills.outdated.add(self._step.source, name, visible_key)

    def _refilled(
        self, key: Key, visible_key: Value, row: dict[str, Value], trial: int
    ) -> dict[str, Value]:
        self._trial = trial
        try:
            return self._try_on(key, visible_key, row | dict.fromkeys(self._step.fills))
        except FAILURES as failure:
            if as_soma_error(failure).kind in TRANSIENT:
                raise
            return {}  # the stored values stay, so this does not stop the migration
        finally:
            self._trial = 0

    def _check_rules(self) -> None:
        """Raise SomaError if the writes for one row violate an invariant, rule or foreign key."""
        transaction = CURRENT.get()
        changed = [slot for slot in self.slots.values() if slot.written]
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
