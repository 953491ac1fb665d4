"""The node's side of a recovery: stores rows of a backup, and checks their rules together."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Literal, NamedTuple

from ..core.errors import TOO_LARGE, SomaError
from ..core.model.rule_spec import FIXED_TENANT, FOREIGN_KEY, TENANT_REFERENCE
from ..core.rules.incremental import Changes, IncrementalCheck
from ..core.storage.interface import TableHandle
from ..core.storage.rows import Key, TableEntry
from ..core.storage.value_codec import encode
from ..core.txn.machines.entity_state_machine import Machine
from ..core.txn.slots.slot import Slot
from ..core.txn.transaction import CURRENT, fetched, repeatable
from ..core.values import Value, equal, text
from .staged_changes import OUTAGES, OVERRIDE, Write, read_ahead, written_since
lazy from ..core.executor.app import App

Checks = Literal["all", "references", "none"]
"""The rules that a transaction checks. The node validates the others afterwards."""
Outcome = Literal["stored", "unchanged", "kept", "rejected"]


class RecoveredRow(NamedTuple):
    """A value with the times of its `TableEntry`, and its state in each machine that follows it.

    An entity of a machine without `rows(…)` has only its state.
    """

    value: Value
    written: int
    expires: int
    states: dict[str, str]


class RecoveredRows:
    """One attempt to store `writes`, whose values are RecoveredRows.

    It sets the `outcomes` of all, and the `reasons` of the rejected ones by their positions.
    """

    def __init__(
        self,
        app: App,
        target_of: Callable[[str], Slot | Machine],
        writes: Sequence[Write],
        replaces: bool,
        checks: Checks,
    ) -> None:
        self._app = app
        self._target_of = target_of
        self._writes = writes
        self._replaces = replaces
        self._checks = checks
        self.outcomes: list[Outcome] = []
        self.reasons: dict[int, str] = {}

    async def store(self) -> None:
        """Write all rows that the rules accept in the current transaction. Raises SomaError.

        An organisation needs its admin, who needs the organisation, so a row is judged with all
        others in place. Without a rejected row, further ones may fail, so the rest starts again.
        """
        transaction = CURRENT.get()
        await fetched(self._require_backfills)
        while True:
            start = transaction.savepoint()
            written = await self._write_all()
            violation = await self._violation(written_since(transaction, start))
            if not violation:
                return
            for position, changes in written.items():
                if reason := await self._violation(changes):
                    self.reasons[position] = reason
            if self.reasons.keys().isdisjoint(written):
                raise SomaError(violation)
            transaction.rollback(start)

    def _require_backfills(self) -> None:
        """The copy has run every backfill, which must not process its rows a second time."""
        cells = self._app.migrations.cells if self._app.migrations else ()
        for cell in cells:
            fence, _ = cell.fence(CURRENT.get())
            for number, migration in cell.migrations.items():
                if migration.backfills and number > fence.done:
                    name = f"migration {number} of {cell.cell.soma_name}"
                    raise SomaError(f"the backfill of {name} has not finished: wait for it")

    async def _write_all(self) -> dict[int, Changes]:
        """Return the keys that each stored row has written, by its position."""
        transaction = CURRENT.get()
        written: dict[int, Changes] = {}
        self.outcomes = ["rejected" for _ in self._writes]
        for position, (name, key, row) in enumerate(self._writes):
            await read_ahead(self._writes, position, self._location)
            if position in self.reasons:
                continue
            mark = transaction.savepoint()
            try:
                write = partial(self._write, self._target_of(name), key, RecoveredRow(*row))
                self.outcomes[position] = await fetched(repeatable, write)
            except SomaError as error:
                self.reasons[position] = _reason(error)
                transaction.rollback(mark)
            if self.outcomes[position] == "stored":
                written[position] = written_since(transaction, mark)
        return written

    def _location(self, write: Write) -> tuple[TableHandle, Key] | None:
        target = self._target_of(write[0])
        return (target.table, target.row_key(write[1])) if isinstance(target, Slot) else None

    def _write(self, target: Slot | Machine, key: Value, row: RecoveredRow) -> Outcome:
        outcomes: list[Outcome] = []
        if isinstance(target, Slot):
            outcomes.append(self._write_value(target, key, row))
        is_missing = outcomes in ([], ["stored"])
        for name, state in row.states.items():
            machine = self._target_of(name)
            assert isinstance(machine, Machine)
            outcomes.append(self._write_state(machine, key, state, is_missing))
        if "stored" in outcomes:
            return "stored"
        return "kept" if "kept" in outcomes else "unchanged"

    def _write_value(self, slot: Slot, key: Value, row: RecoveredRow) -> Outcome:
        stored_key = slot.row_key(key)
        if (old := slot.view().get(slot.table, stored_key)) is not None:
            if equal(old.value, row.value) or encode(old.value) == encode(row.value):
                return "unchanged"
            if not self._replaces:
                return "kept"
        slot.set(key, slot.checked(key, row.value))
        transaction = CURRENT.get()
        entry = transaction.get(slot.table, stored_key)
        if entry is not None and 0 < row.expires < entry.expires:  # a token gets no second life
            as_before = TableEntry(entry.value, row.written, row.expires)
            transaction.write(slot.table, stored_key, as_before)
        return "stored"

    def _write_state(self, machine: Machine, key: Value, state: str, is_missing: bool) -> Outcome:
        transaction = CURRENT.get()
        old = transaction.get(machine.table, machine.stored_key(transaction, text(key)))
        if machine.decl.state_of(old) == state:
            return "unchanged"
        may_replace = self._replaces and machine.workflow is None  # only a workflow moves its runs
        if not (may_replace or (is_missing and old is None)):
            return "kept"
        machine.place(key, state)
        return "stored"

    async def _violation(self, changes: Changes) -> str:
        """Return the error of a rule that some written keys violate, or ""."""
        rules = self._app.rules
        if rules is None or self._checks == "none":
            return ""
        changes = {table: keys for table, keys in changes.items() if keys}
        try:
            if self._checks == "all":
                await rules.check(CURRENT.get(), changes)
                await rules.check_unenforced(CURRENT.get(), OVERRIDE, changes)
                return ""
            for constraint, condition in rules.at_commit:
                is_reference = condition.rule.kind in (FOREIGN_KEY, TENANT_REFERENCE, FIXED_TENANT)
                if is_reference and not changes.keys().isdisjoint(constraint.tables):
                    await IncrementalCheck(condition, changes, constraint.is_suspect).run()
        except SomaError as error:
            return _reason(error)
        return ""


def _reason(error: SomaError) -> str:
    """Return why a row is rejected, or raise an error that is not the row's fault."""
    if error.kind in (*OUTAGES, TOO_LARGE):
        raise error
    return error.bare_message
