"""What the transaction loop needs for migrations: a converting reader, and the form of writes.

Invariant: a transaction reads and writes rows in the form that its program declares, but its commit
stores them in the form of migration `Fence.started`, which all running versions can read. A write
that has no such form starts the pending migrations in the same commit, or is rejected if they may
not start.
"""

from collections.abc import Callable, Iterable
from typing import Any

from ..errors import UNAVAILABLE, SomaError, invalid_value
from ..model.migration_spec import FENCE, WrongVersion
from ..storage.interface import NotFetched, Reader, RowKey, TableHandle, TransactionReader
from ..storage.rows import Key, TableEntry
from ..txn.cell import Cell
from ..txn.host import Host
from ..txn.loop_extension import LoopExtension, Stage
from ..txn.transaction import CURRENT, Transaction, fetched
from .backfill_order import order_conflict, stages
from .backfill_slot import bind_snapshots
from .cell_migrations import CellMigrations, Entries, ReserveKeys, Write, values_of
from .converter import RowFailure, Rows
from .history import Fence, held_back, readiness_obstacle
from .old_form import old_form
from .reader import MigratingReader
from .row_types import RowTypes
from .rule_check import affected_rules
from .version_conversion import convert_history_reads

Changes = dict[str, TableEntry | None]
"""A transaction's writes to one key, by slot name."""
FamilyChanges = dict[tuple[Key, tuple[str, ...]], Changes]
"""A transaction's writes to one cell, by key and family of slots (see `converter.py`)."""


class Migrations(LoopExtension):
    """The migrations of an app's cells.

    `transactions` counts the runs of handlers, by which a migration notices traffic. `status`
    describes each cell's running migration, for the dashboard.
    """

    stage = Stage.ENCODE

    def __init__(
        self,
        app: Host,
        cells: Iterable[Cell],
        is_deploying: Callable[[], bool],
        reserve_keys: ReserveKeys,
    ) -> None:
        self._is_deploying = is_deploying
        types = RowTypes(app.spec)
        self._app = app
        peers: dict[str, CellMigrations] = {}
        for owner in cells:
            peers[owner.soma_path] = CellMigrations(owner, types, peers, reserve_keys)
        self.cells = list(peers.values())
        for cell in self.cells:
            bind_snapshots(cell)
            convert_history_reads(cell)
        self.declared = {path: [*cell.migrations.values()] for path, cell in peers.items()}
        # Rows cannot be converted on read while a backfill has yet to see them in their old form.
        # So it finishes before the program serves, and so does all that it waits for.
        goals = {
            path: max([cell.offline, *(x.number for x in self.declared[path] if x.superseded_by)])
            for path, cell in peers.items()
        }
        for path, number in stages(self.declared, goals):
            peers[path].offline = number
        self.guarded: dict[TableHandle, tuple[CellMigrations, str]] = {}
        """The cell and slot name ("" for other tables) of each table that a fence guards."""
        # The fence of a local cell without migrations cannot change, so nothing reads it.
        for cell in (cell for cell in self.cells if cell.version or cell.is_shared):
            self._guard(cell)
        self.rewriting = [cell for cell in self.cells if cell.last_rewrite]
        """The cells with rewrites, whose states and jobs also need a first fence."""
        self.transactions = 0
        self.status: dict[str, dict[str, Any]] = {}

    def _guard(self, cell: CellMigrations) -> None:
        for name, slot in cell.slots.items():
            self.guarded |= {slot.table: (cell, name), slot.log: (cell, "")}
        machines = (machine.table for machine in cell.cell.soma_bound)
        for table in (*machines, self._app.outboxes.get(cell.cell)):
            if table is not None and (table.strong or table.remote):
                self.guarded[table] = cell, ""

    def awaits_deploy(self, cell: CellMigrations) -> bool:
        """Return whether another version may use a cell's rows, so that no migration may start."""
        return cell.is_shared and self._is_deploying()

    def check_version(self) -> None:
        """Raise WrongVersion if the fence of a cell with only local data excludes this program."""
        for cell in self.cells:
            if not cell.is_shared:
                fence, _ = cell.fence(self._app.engine.hints())
                if fence.is_set_back:  # the first write has to store it
                    self._guard(cell)

    @property
    def delays_start(self) -> bool:
        """Whether a migration may have to finish, or be checked, before the program serves."""
        hints = self._app.engine.hints
        try:
            for cell in self.cells:
                if not (cell.offline or cell.last_rewrite or affected_rules(cell, 0)):
                    continue
                fence, _ = cell.fence(hints())
                if fence.done < cell.offline or affected_rules(cell, fence.done):
                    return True
                if fence.done < fence.floor <= cell.last_rewrite:  # see `_resume_rewrite`
                    return True
            return False
        except NotFetched, SomaError:
            # Without the fences, a delay cannot be ruled out.
            return True

    def read_fences(self) -> dict[CellMigrations, tuple[Fence, bool]]:
        """Return each cell's fence, and whether version 0.2.0 has stored it without digests."""
        transaction = CURRENT.get()
        fences = {}
        self.unwrap(transaction)
        for cell in self.cells:
            fence, is_complete = cell.fence(transaction)
            is_complete = is_complete or fence.is_set_back
            fences[cell] = fence, not is_complete and transaction.get(cell.table, FENCE) is not None
        by_path = {cell.cell.soma_path: fence for cell, (fence, _) in fences.items()}
        if problem := order_conflict(self.declared, by_path):
            raise WrongVersion(problem, UNAVAILABLE)
        return fences

    def reader(self, raw: TransactionReader, validated: bool = False) -> TransactionReader:
        """Return a reader that shows the rows of `raw` in the form that the program declares.

        `validated` says that it serves a transaction, whose reads are validated at commit.
        """
        if validated:
            self.transactions += 1
        return MigratingReader(raw, self.guarded, validated)

    def fences_of(self, rows: Iterable[RowKey]) -> list[RowKey]:
        """Return the remote fence rows that a transaction must read before it reads `rows`."""
        owners = (self.guarded[table] for table, _ in rows if table in self.guarded)
        cells = dict.fromkeys(cell for cell, _ in owners)
        return [(cell.table, FENCE) for cell in cells if cell.table.remote]

    def begin(self, transaction: Transaction) -> None:
        transaction.base = self.reader(transaction.base, validated=True)

    async def before_commit(self, transaction: Transaction) -> None:
        await fetched(self.seal, transaction)

    def without_commit(self, transaction: Transaction) -> SomaError | None:
        return self.unwrap(transaction)

    @staticmethod
    def unwrap(transaction: Transaction) -> SomaError | None:
        """Remove a transaction's converting reader, so that it uses rows as they are stored.

        Return the error if a fence has excluded this version during the transaction, or else None.
        """
        reader = transaction.base
        if not isinstance(reader, MigratingReader):
            return None
        transaction.base = reader.raw
        return WrongVersion(reader.rejection, UNAVAILABLE) if reader.rejection else None

    def seal(self, transaction: Transaction) -> None:
        """Put the writes of a finished handler into their stored form, and `unwrap` the reader.

        Raises SomaError or NotFetched, and then has no effect.
        """
        reader = transaction.base
        if not isinstance(reader, MigratingReader):
            return
        if reader.rejection:  # The handler may have caught the error.
            raise WrongVersion(reader.rejection, UNAVAILABLE)
        writes: list[Write] = []
        for cell in self.rewriting:
            writes += cell.first_fence_writes(reader.raw, transaction.writes)
        for cell, changes in self._changes(transaction, reader).items():
            writes += _stored_writes(cell, reader, changes, self.awaits_deploy(cell))
            fence, _ = reader.fences[cell]
            writes += _previous_versions(cell, fence, transaction)
        for write in writes:
            transaction.write(*write)
        transaction.base = reader.raw

    def _changes(
        self, transaction: Transaction, reader: MigratingReader
    ) -> dict[CellMigrations, FamilyChanges]:
        """Return the writes to slots with pending migrations, by cell, key and family."""
        changes_by_cell: dict[CellMigrations, FamilyChanges] = {}
        for table, writes in transaction.writes.items():
            if table not in self.guarded or not writes.data:
                continue
            cell, slot = self.guarded[table]
            # Even without migrations, a write reads the fence, which may exclude this version.
            fence = reader.fence(cell, table, next(iter(writes.data)))
            if not (cell.version or fence.is_set_back):
                continue
            changes = changes_by_cell.setdefault(cell, {})
            for key, entry in writes.data.items():
                if pending := cell.converter.pending(fence.for_key(key).floor).get(slot):
                    changes.setdefault((key, pending.family), {})[slot] = entry
        return changes_by_cell


def _stored_writes(
    cell: CellMigrations,
    reader: MigratingReader,
    changes: FamilyChanges,
    awaits_deploy: bool = False,
) -> list[Write]:
    """Return the writes that store `changes` in the oldest form that is still in use.

    If a value has no such form, they also start the pending migrations up to the next `[hold]`.
    Raises SomaError if a `[hold]` or an unfinished deploy prevents that.
    """
    fence, is_stored = reader.fences[cell]
    writes: list[Write] = [] if is_stored else cell.fence_writes(reader.raw, fence)
    for (key, family), changed in changes.items():
        family_writes = _family_writes(cell, reader.raw, fence.for_key(key), key, family, changed)
        if family_writes is not None:
            writes += family_writes
            continue
        held = held_back(cell.migrations.values(), fence.started)
        startable = held[0].number - 1 if held else cell.version
        if held and startable == fence.started:
            if obstacle := readiness_obstacle(cell.cell.soma_name, held):
                raise SomaError(str(obstacle), UNAVAILABLE)
            raise invalid_value(
                f"slot '{next(iter(changed))}' cannot store this value until migration"
                f" {held[0].number} of {cell.cell.soma_name} starts, but it is marked [hold]:"
                " the value has no exact old form"
            )
        if awaits_deploy:
            raise SomaError(
                f"slot '{next(iter(changed))}' cannot store this value until the deploy is complete"
                " (`soma cluster complete`): the value has no exact old form",
                UNAVAILABLE,
            )
        # Compute all writes again as if the migrations had started. The fence counts as not stored,
        # so that those writes include it.
        reader.fences[cell] = fence._replace(started=startable), False
        try:
            return _stored_writes(cell, reader, changes)
        finally:
            reader.fences[cell] = fence, is_stored
    return writes


def _previous_versions(cell: CellMigrations, fence: Fence, transaction: Transaction) -> list[Write]:
    """Return the history records written to `versioned` slots, marked as already converted."""
    histories = (cell.slots[name].history for name in cell.converter.pending(fence.done))
    return [
        (history.table, key, TableEntry(history.migrated(entry.value, cell.version)))
        for history in histories
        if history is not None and history.table in transaction.writes
        for key, entry in transaction.writes[history.table].data.items()
        if entry is not None
    ]


def _family_writes(
    cell: CellMigrations,
    raw: Reader,
    fence: Fence,
    key: Key,
    family: tuple[str, ...],
    changed: Changes,
) -> list[Write] | None:
    """Return the writes that store a key's `changed` rows in version `fence.started`.

    They cover the whole family. Return None if that version cannot represent the rows.
    """
    converter = cell.converter
    version = fence.started
    needs_old_form = any(converter.last_change(slot, cell.version) > version for slot in family)
    is_partial = len(changed) < len(family)
    stored = cell.entries(raw, family, key) if needs_old_form or is_partial else {}
    written = {slot: entry for slot, entry in changed.items() if entry is not None}
    unchanged = _unchanged_rows(cell, key, stored, changed, fence) if is_partial else {}
    rows: Rows | None = {**unchanged, **values_of(written)}
    if needs_old_form and rows:
        rows = old_form(cell, fence, key, rows, values_of(stored))
    if rows is None:
        return None
    writes: list[Write] = []
    for slot in family:
        if slot in rows:
            value = converter.to_stored(slot, rows[slot], version, fence.floor)
            writes.append((cell.slots[slot].table, key, cell.entry(slot, value, stored | written)))
        elif slot in stored or slot in changed:
            writes.append((cell.slots[slot].table, key, None))
    return writes


def _unchanged_rows(
    cell: CellMigrations, key: Key, stored: Entries, changed: Changes, fence: Fence
) -> Rows:
    """Return, in the program's form, the rows of a key that the transaction has not written."""
    rows = values_of(stored)
    try:
        converted = cell.converter.upgrade(key, rows, fence.floor, cell.version)
    except RowFailure:  # Replacing or deleting the row that fails must remain possible.
        others = {slot: row for slot, row in rows.items() if slot not in changed}
        converted = cell.converter.upgrade(key, others, fence.floor, cell.version)
    return {slot: row for slot, row in converted.items() if slot not in changed}
