"""The migrations of one cell: its tables, and the fence that says how far they have come.

The fence is one row with three migration numbers (see `history.Fence`). Transactions read it before
they use the cell's tables, so a version that lacks a started migration cannot commit.
"""

from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from ..base import limits
from ..errors import UNAVAILABLE, too_many_bytes
from ..model.migration_spec import FENCE, MIGRATIONS, STAGING, DropSpec, WrongVersion
from ..model.slot_properties import LOGS, SlotRules, is_history, rules_of
from ..model.workflow_spec import NEW, RUNTIME
from ..storage.entities import MachineLayout
from ..storage.interface import KeyRange, Reader, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..storage.value_codec import encode
from ..txn.cell import Cell
from ..txn.owner import SlotSpec
from ..txn.slots.file_store import misplaced_file
from ..txn.slots.slot import Slot
from ..txn.slots.slot_history import Position
from ..txn.transaction import Transaction
from ..values import Value
from .converter import Converter, Rows
from .fills import FILLS, ReportedFields, as_seen_by, set_back
from .history import Fence, conflict, last_pruned
from .progress import PROGRESS, MigrationProgress
from .row_types import RowTypes

Entries = dict[str, TableEntry]
"""The stored rows of one key, by slot name."""
Write = tuple[TableHandle, Key, TableEntry | None]
ReserveKeys = Callable[[str, int], None]
"""Keeps `next_id()` from giving a table any key up to a number."""


class TablePass(NamedTuple):
    """A table that a phase of a migration scans, and the function that processes each page."""

    table: TableHandle
    process: Callable[[list[Item]], None]


@dataclass
class BackfillState:
    """What the backfills of a cell need from one batch to the next."""

    reserve_keys: ReserveKeys
    snapshots: dict[tuple[int, str], Slot] = field(default_factory=dict)
    """The slots that they read, by the number of the migration and their names in it."""
    draws: dict[object, Value] = field(default_factory=dict)
    """The random values and times of the current step."""
    has_drawn: bool = False
    """Whether this process has given a backfill an id, a random value or the time."""
    unrepeatable: set[TableHandle] = field(default_factory=set)
    """The tables whose rows may have such values as keys, or refer to those keys."""
    left_empty: ReportedFields = field(default_factory=ReportedFields)
    """Some fields that a second run has not filled, for the log."""
    outdated: ReportedFields = field(default_factory=ReportedFields)
    """Likewise, some filled fields to which it would now give other values."""


_BACKFILLED = "backfilled"
"""The entry of the history with the last backfill of each `versioned` slot, and its end."""
_HISTORY = "history"
"""The key of the row with the `applied` digests, and the last migration that was `adopted`."""


class CellMigrations:
    """The migrations of one cell, with the tables that they change.

    `version` is the number of the last migration. `offline` is that of the last offline one, or 0;
    the cell serves no request until it is done.

    Three attributes protect this version from others that run during a deploy. `unreadable` tests
    the rows of the slots to which another version may write other types. `hidden` names the tables
    that this version must not read, because its policies are outdated. `on_announcement` updates
    both when a fence is ahead of `announced`.
    """

    def __init__(
        self,
        cell: Cell,
        types: RowTypes,
        peers: Mapping[str, CellMigrations],
        reserve_keys: ReserveKeys,
    ) -> None:
        self.cell = cell
        self.backfills = BackfillState(reserve_keys)
        self.peers = peers
        """Those of all cells, by their stored paths."""
        self.awaited = ""
        """The migration of another cell that the latest step has had to wait for, if any."""
        self._backfilled = {
            slot.slot
            for owner in types.spec.all_cells
            for migration in owner.soma_migrations or ()
            for slot in migration.backfill_slots
            if slot.cell == cell.soma_path
        }
        """The slots of this cell that any backfill uses."""
        self.migrations = {migration.number: migration for migration in cell.soma_migrations or ()}
        self.version = max(self.migrations, default=0)
        self.has_fills = any(migration.only_fills for migration in self.migrations.values())
        self._last_pruned = last_pruned(self.migrations.values())
        self.slots = _migratable_slots(cell)
        self._bind_dropped_slots()
        self.dropped = {
            number: [*self._tables_of(drop) for drop in migration.drops]
            for number, migration in self.migrations.items()
        }
        for group in self.dropped.values():  # Soma 0.6 has stored its progress without histories
            group.sort(key=lambda table: is_history(table.name))
        tables = [table for slot in self.slots.values() for table in (slot.table, slot.log)]
        self.tables = [*tables, *(*group for group in self.dropped.values())]
        # The progress row stores errors, which may quote a row of an encrypted slot.
        is_encrypted = any(table.rules.encrypted for table in self.tables)
        rules = SlotRules(persistent=True, encrypted=is_encrypted and bool(self.migrations))
        self.table = cell.app.engine.table(f"{cell.soma_path}.{MIGRATIONS}", rules)
        self.is_shared = self.table.strong or self.table.remote
        """Whether the fence is replicated or in an external store, where other nodes use it too."""
        self.converter = Converter(cell, self.slots, types)
        rewriting = [migration for migration in self.migrations.values() if migration.rewrites]
        self.last_rewrite = max((migration.number for migration in rewriting), default=0)
        self.offline = max((x.number for x in rewriting if x.is_offline), default=0)
        self.is_serving = False
        """Whether its migrations run beside requests and jobs."""
        if self.last_rewrite:
            is_encrypted = is_encrypted or any(
                outbox.rules.encrypted for outbox in cell.app.outboxes.values()
            )
            rules = replace(rules, encrypted=is_encrypted)
            self.staging = cell.app.engine.table(f"{cell.soma_path}.{STAGING}", rules)
            self.tables += [
                *(machine.table for machine in cell.soma_bound),
                *cell.app.outboxes.values(),
            ]
        self.new_keys: dict[bytes, Key] = {}
        """For the offline migration being checked: the old key of each new key, by its digest."""
        self.job_arguments: set[int] = set()
        """For the offline migration being checked: the hashes of the values in pending jobs."""
        self.announced = 0
        self._verified = 0
        """The `Fence.started` for which the stored history is known to match this program."""
        self.unreadable: dict[str, Callable[[Key, Any], str]] = {}
        self.hidden: Container[str] = ()
        self.on_announcement: Callable[[Reader], None] = lambda _reader: None

    def _bind_dropped_slots(self) -> None:
        """Add the dropped slots that a migration uses, because older data still has their rows."""
        steps = [
            step
            for migration in self.migrations.values()
            for step in migration.conversions + migration.rewrites
        ]
        for drop in (*migration.drops for migration in self.migrations.values()):
            is_converted = any(drop.stored in (step.source, step.target) for step in steps)
            if is_converted or drop.stored in self._backfilled:
                table = self._tables_of(drop)[0].name
                self.slots[drop.name] = Slot(SlotSpec(drop.name, "Map", table=table), self.cell)

    def _tables_of(self, drop: DropSpec) -> list[TableHandle]:
        """Return the tables of a dropped slot or state machine, that of its rows first."""
        rules = replace(rules_of(drop.props), persistent=True)
        names = drop.tables(self.cell.soma_path)
        if drop.is_machine:
            return self._machine_tables(names, rules)
        return [self.cell.app.engine.table(name, rules, name.endswith(LOGS)) for name in names]

    def _machine_tables(self, names: list[str], rules: SlotRules) -> list[TableHandle]:
        """Return the tables of a dropped machine. Only the records of runs can be encrypted."""
        engine, plain = self.cell.app.engine, SlotRules(persistent=True)
        states = engine.table(names[0], plain)
        # A store ends the history of a deleted state only in a table that it knows as a machine's.
        layout = MachineLayout(self.cell.soma_path, NEW, (NEW,), frozenset(), None, {})
        engine.entities(states, layout)
        return [engine.table(name, rules if name.endswith(RUNTIME) else plain) for name in names]

    def fence(self, reader: Reader) -> tuple[Fence, bool]:
        """Return the fence, and whether it is stored together with the digests of its migrations.

        Raises WrongVersion if this program's migrations do not match those that have run.
        """
        entry = reader.get(self.table, FENCE)
        if entry is None:
            fence = self._first_fence(reader)
        else:
            fence = Fence(**entry.value, announced=entry.written)
        # The usual case: the history has been compared with the program for this fence already.
        if fence.started == self._verified and fence.done >= self._last_pruned:
            return fence, entry is not None
        history = self.history(reader)
        applied = history["applied"]
        fence = as_seen_by(self.version, fence, history)
        if problem := conflict(self.cell.soma_name, self.migrations.values(), fence, applied):
            raise WrongVersion(problem, UNAVAILABLE)
        is_stored = entry is not None and len(applied) >= fence.started and not fence.is_set_back
        # A transaction may show its own writes, which can still be rolled back.
        if is_stored and not isinstance(reader, Transaction):
            self._verified = fence.started
        return fence, is_stored

    def history(self, reader: Reader) -> dict[str, Any]:
        """Return the stored history: the `applied` digests by number, and the number `adopted`."""
        entry = reader.get(self.table, _HISTORY)
        return {"applied": {}, "adopted": 0} if entry is None else entry.value

    def fence_writes(self, reader: Reader, fence: Fence) -> list[Write]:
        """Return the writes that store a fence and the digests of the migrations that it starts.

        Soma 0.2.0 stored no digests. The migrations that it has started adopt those of this
        program, and `adopted` records the last of them.
        """
        writes: list[Write] = [(self.table, FENCE, fence.entry())]
        if fence.is_set_back:
            return writes + self._rollback_writes(reader)
        if fence.started and len((history := self.history(reader))["applied"]) < fence.started:
            digests = {
                number: list(migration.digests) for number, migration in self.migrations.items()
            }
            applied = {
                str(number): digests.get(number, []) for number in range(1, fence.started + 1)
            }
            stored_fence, _ = self.fence(reader)
            started_before = stored_fence.started
            adopted = (
                started_before if started_before > len(history["applied"]) else history["adopted"]
            )
            row = {**history, "applied": applied | history["applied"], "adopted": adopted}
            for number, migration in self.migrations.items():
                if migration.only_fills and len(history["applied"]) < number <= fence.started:
                    row[FILLS] = [*row.get(FILLS, ()), number]
            writes.append((self.table, _HISTORY, TableEntry(row)))
        return writes

    def _rollback_writes(self, reader: Reader) -> list[Write]:
        """Return the writes after which the migrations that this version lacks run again."""
        stored_fence = reader.get(self.table, FENCE)
        assert stored_fence is not None
        entry = reader.get(self.table, PROGRESS)
        progress = None if entry is None else MigrationProgress(**entry.value)
        records = self.converter.types.spec.types.records
        known_fields = {
            decl.table: [member.stored for member in records[decl.declared.row.name].fields]
            for decl in self.cell.soma_slots.values()
            if decl.declared.row.name in records
        }
        done = stored_fence.value["done"]
        history = set_back(self.history(reader), self.version, done, progress, known_fields)
        return [(self.table, _HISTORY, TableEntry(history)), (self.table, PROGRESS, None)]

    def _backfilled_histories(self, number: int) -> list[str]:
        """Return the tables of the `versioned` slots that the backfills of a migration write."""
        written = (spec for spec in self.migrations[number].backfill_slots if spec.is_written)
        slots = (self.peers[spec.cell].slots[spec.slot] for spec in written)
        return [slot.table.name for slot in slots if slot.history is not None]

    def record_backfill(self, transaction: Transaction, number: int) -> None:
        """Store when a migration's backfills have ended, since they skip earlier versions."""
        if tables := self._backfilled_histories(number):
            history = self.history(transaction)
            ends = {table: [number, self.cell.app.engine.clock()] for table in tables}
            row = {**history, _BACKFILLED: history.get(_BACKFILLED, {}) | ends}
            transaction.write(self.table, _HISTORY, TableEntry(row))

    def backfill_since(self, reader: Reader, table: str, version: Position) -> int:
        """Return a migration whose backfill may have missed a version of a row, or else 0."""
        fence, _ = self.fence(reader)
        started = (number for number in self.migrations if number <= fence.started)
        last = max((x for x in started if table in self._backfilled_histories(x)), default=0)
        if last > fence.done:
            return last
        number, ended = self.history(reader).get(_BACKFILLED, {}).get(table, (0, 0))
        if not number and not version.sequence:  # Soma 0.6 has recorded neither
            return last
        return number if version.at <= ended else 0

    def forbid_rollback(self, transaction: Transaction, number: int) -> None:
        """Exclude the versions before migration `number`, even if it was only to fill fields."""
        history = self.history(transaction)
        if number in history.get(FILLS, ()):
            fills = [other for other in history[FILLS] if other != number]
            transaction.write(self.table, _HISTORY, TableEntry({**history, FILLS: fills}))

    def first_fence_writes(self, reader: Reader, written: Container[TableHandle]) -> list[Write]:
        """Return the writes that store the first fence of a new database, or [] if none is needed.

        Rows without a fence count as older than all migrations, so the first transaction that
        writes to the cell's tables (`written`) must store the fence too.
        """
        if self._verified or not any(table in written for table in self.tables):
            return []
        fence, is_stored = self.fence(reader)
        is_new = not is_stored and fence.done and reader.get(self.table, FENCE) is None
        return self.fence_writes(reader, fence) if is_new else []

    def store(self, transaction: Transaction, fence: Fence) -> None:
        """Write a fence, and its history, in a transaction."""
        for write in self.fence_writes(transaction, fence):
            transaction.write(*write)

    def _first_fence(self, reader: Reader) -> Fence:
        """Return the fence for data that has none stored.

        Empty tables skip all migrations, unless a backfill may yet fill them with rows of an older
        form. Any other data is older than all of them.
        """
        if not self.version or self._has_rows(reader):
            return Fence()
        number = self.version
        if self._backfilled and any(peer._awaits_backfill(reader) for peer in self.peers.values()):
            number = self._last_pruned
        return Fence(number, number, number)

    def _has_rows(self, reader: Reader) -> bool:
        return any(reader.keys(table, KeyRange(limit=1)) for table in self.tables)

    def _awaits_backfill(self, reader: Reader) -> bool:
        """Return whether the cell's data is older than its last backfill."""
        numbers = [number for number, migration in self.migrations.items() if migration.backfills]
        if not numbers:
            return False
        entry = reader.get(self.table, FENCE)
        return self._has_rows(reader) if entry is None else entry.value["done"] < max(numbers)

    def backfill_tables(self, done: int) -> list[TableHandle]:
        """Return the tables that the backfills after `done` use before the cell serves."""
        return [
            self.peers[slot.cell].slots[slot.slot].table
            for number, migration in self.migrations.items()
            if done < number <= self.offline
            for slot in migration.backfill_slots
        ]

    def entries(self, reader: Reader, slots: Iterable[str], key: Key) -> Entries:
        """Return the stored rows of a key in some slots."""
        entries = ((slot, reader.get(self.slots[slot].table, key)) for slot in slots)
        return {slot: entry for slot, entry in entries if entry is not None}

    def entry(self, slot: str, value: object, stored: Entries) -> TableEntry:
        """Return the entry that stores `value` in a slot, with the timestamps that it inherits.

        They come from the row that it replaces. A row that is new in a slot with timestamps takes
        the latest write time of the `stored` rows from which it was derived.
        """
        rules = self.slots[slot].rules
        replaced = stored.get(slot)
        if replaced is not None:
            return TableEntry(value, replaced.written, replaced.expires, replaced.revision)
        if not rules.timed:
            return TableEntry(value)
        written = max((source.written for source in stored.values()), default=0)
        written = written or self.cell.app.engine.clock()
        ttl = None if rules.ttl is None else max(rules.ttl, rules.retain or 0)
        return TableEntry(value, written, 0 if ttl is None else written + ttl)


def _migratable_slots(cell: Cell) -> dict[str, Slot]:
    """Return the persistent slots of a cell, without the local ones of a replicated cell."""
    is_replicated = cell.soma_scale is not None or any(
        getattr(cell, decl.attribute).table.remote for decl in cell.soma_slots.values()
    )
    slots = {}
    for name, decl in cell.soma_slots.items():
        bound = getattr(cell, decl.attribute)
        if bound.rules.persistent and (decl.shared or not is_replicated):
            slots[name] = bound.local if decl.shared else bound
    return slots


def storage_problem(table: TableHandle, row: Value) -> str:
    """Return why no commit could write a converted row to a table, or "" if one could."""
    is_limited = table.strong and not table.remote
    if is_limited and (size := len(encode(row)[1])) > limits.STRONG_BYTES:
        return too_many_bytes(size, limits.STRONG_BYTES).message.partition(";")[0]
    return misplaced_file(table, row)


def values_of(entries: Entries) -> Rows:
    """Return the values of the rows of one key, without their timestamps."""
    return {slot: entry.value for slot, entry in entries.items()}
