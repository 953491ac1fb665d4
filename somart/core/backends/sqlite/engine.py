"""The single-node engine: tables in memory or on disk, and the commits that change them.

A commit is applied in memory immediately and gets a ticket; `group_commit.py` holds it until it is
on disk. If the write fails, memory is rolled back to the stored state. A cluster node also uses
this engine for its local storage (`cluster/engine.py`).
"""

import time
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import repeat
from operator import itemgetter
from pathlib import Path
from typing import Protocol, cast
lazy from dataclasses import replace

lazy import trio

from ...base import limits
from ...errors import SomaError
from ...model.slot_properties import SlotRules
from ...storage.entities import MachineLayout
from ...storage.indexes import Index
from ...storage.interface import DURABLE, Commit, Mode, RunPlan, StoreOf
from ...storage.rows import Event, Key, TableEntry, TransitionEntry
from ...storage.table_writes import TableWrites
from ...storage.value_codec import check_key
from ..history.entity_history import EntityRecords
from ..maintenance import maintain
from ..tables.durable_table import StoredTable
from ..tables.index_upkeep import IndexUpkeep
from ..tables.indexes import IndexStorage
from ..tables.log_tables import final_key, prepare_writes, provisional_key
from ..tables.read_set import ReadSet
from ..tables.reader import TableReader
from ..tables.row_cache import RowCache, size_of
from ..tables.snapshot import EarlierRows, SnapshotReader
from ..tables.table import HistorySink, Table
from .disk_health import damaged_error
from .disk_writer import Disk, LocalDisk
from .group_commit import (
    CommitQueue,
    EvictionOrderUndo,
    PendingCommit,
    Ranks,
    Undo,
    apply_undo,
    merge_commit_rows,
)
lazy from ...protocols.record_keys import later_record_key
lazy from ..staged_rows import BulkLoader
lazy from ..tables.disk_table import DiskTable
lazy from .bulk_loader import EmbeddedLoader
lazy from .database import Changes, Database, DatabaseFactory, Row, Storage
lazy from .old_data import unstored_counters
lazy from .old_rows import encrypt_old_rows

LocalReader = TableReader | SnapshotReader

_DURABLE_RULES = SlotRules(persistent=True)
_OWN_REVISIONS = 1 << 48
"""Above all revisions of a `DeferredWriter`, so that a changed row never keeps its revision."""


class DeferredWriter(Protocol):
    """A writer (the Raft log) that changes tables without a commit and stores the rows later."""

    @property
    def revision(self) -> int:
        """The revision of its last change."""

    def unflushed_keys(self) -> Iterable[tuple[str, Key]]:
        """Return the tables and keys of the rows that it has not stored yet."""


class LocalCommit:
    """A `Commit` that a backend puts together itself."""

    __slots__ = ("base", "events", "events_replicated", "writes")

    def __init__(self, base: TableReader, writes: Mapping[Table, TableWrites]) -> None:
        self.base = base
        self.writes = writes
        self.events: Sequence[Event] = ()
        self.events_replicated = False


def wall_clock() -> int:
    """Return the Unix time in milliseconds."""
    return time.time_ns() // 1_000_000


class StandaloneEngine(StoreOf[Table, LocalReader]):
    """The engine of a single node. Without a data directory, all data is in memory only.

    `cache` limits the memory, in bytes, of tables that have a data directory. `alone` is false if
    the engine is the local storage of a cluster node.
    """

    def __init__(
        self,
        data_dir: str | Path | None = None,
        *,
        key_file: str | Path | None = None,
        clock: Callable[[], int] = wall_clock,
        database_factory: DatabaseFactory | None = None,
        cache: int = limits.CACHE_BYTES,
        disk: Disk | None = None,
        alone: bool = True,
    ) -> None:
        self.clock = clock
        self.cache: RowCache[StoredTable, DiskTable] = RowCache(cache)
        self.admission = None
        self.fences = self.has_remote_tables = False
        self.disk = disk or LocalDisk(database_factory, "standalone" if alone else "member")
        self.commits = CommitQueue(self)
        self.data_dir = None if data_dir is None else Path(data_dir)
        self._alone = alone
        self._key_file = None if key_file is None else Path(key_file)
        self.database: Storage | None = None
        """None without a data directory, and until a durable table needs it."""
        self._tables: dict[str, Table] = {}
        self._id_floors: dict[Table, int] = {}
        self._own: dict[str, Table] = {}
        self._ahead: dict[Table, DeferredWriter] = {}
        self.owns_deferred_tables = False
        """Whether ordinary commits write the tables of a `DeferredWriter`, which is idle."""
        self.check_size: Callable[[Commit[Table, LocalReader], Changes], None] | None = None
        """May reject a commit once its rows are encoded."""
        self.attached: Changes = {}
        """Rows to store atomically with the next commit."""
        self._besides: list[HistorySink] = []
        self.revision = 1
        """The number of commits of this process."""
        self.notify: Callable[[str], None] = _ignore_line
        """Receives log lines about disk problems and index builds."""
        self._reported: list[str] = []
        self._upkeeps: list[IndexUpkeep] = []

    @property
    def database_path(self) -> Path | None:
        """The SQLite file, once a durable table has needed it."""
        return None if self.database is None else self.database.path

    # --- for backups -----------------------------------------------------------------------------

    @property
    def tables(self) -> tuple[Table, ...]:
        """The tables of the program."""
        return tuple(self._tables.values())

    @property
    def last_ticket(self) -> int:
        """The ticket of the last commit."""
        return self.commits.last

    def row(self, table: Table, key: Key, entry: TableEntry) -> Row:
        """Encode an entry as a row, encrypted if its slot is. Raises SomaError."""
        assert self.database is not None, "only durable tables have a stored form"
        return self.database.row(table, key, entry)

    def proof(self) -> bytes | None:
        """Return the ciphertext that verifies the encryption key, or None if nothing is
        encrypted."""
        return None if self.database is None else self.database.proof()

    # --- tables ----------------------------------------------------------------------------------

    def table(
        self,
        name: str,
        rules: SlotRules,
        log: bool = False,
        *,
        ahead: DeferredWriter | None = None,
    ) -> Table:
        """Return the named table. Without a data directory it is never durable."""
        found = self._tables.get(name)
        if found is None:
            if self.data_dir is None and rules.persistent:
                rules = _in_memory(rules)
            # Also those that never lie on disk are of this class: one for all is quicker to call.
            found = self._tables[name] = StoredTable(name, rules, log, self.cache)
            if ahead is not None:
                self._ahead[found] = ahead
        return found

    def take_over_deferred_tables(self) -> None:
        """Let ordinary commits write the tables of a `DeferredWriter` that has stored all rows."""
        self.owns_deferred_tables = True
        self.revision += _OWN_REVISIONS

    def index(self, table: Table, indexes: Sequence[Index]) -> None:
        """See `Store.index`."""
        if table.indexes is None:
            upkeep = IndexUpkeep(table, self)
            table.indexes = upkeep.indexes
            self._upkeeps.append(upkeep)
        for index in indexes:
            table.indexes.add(index, self._tables[index.machine] if index.machine else None)

    def index_storage(self) -> IndexStorage | None:
        """See `IndexHost.index_storage`."""
        return None if self.database is None else self.database.index_storage()

    def drop_unused_indexes(self) -> None:
        """Drop the stored indexes and snapshots that no table needs."""
        if self._upkeeps and (storage := self.index_storage()) is not None:
            used = [*upkeep.indexes.stored() for upkeep in self._upkeeps]
            storage.keep_only(used, [*upkeep.indexes.saved() for upkeep in self._upkeeps])

    def build_indexes_some(self) -> bool:
        """Build indexes for a few milliseconds, and return whether work remains."""
        return any(upkeep.build_some() for upkeep in self._upkeeps)

    def save_indexes(self) -> None:
        """Bring the snapshots of the indexes in memory up to date."""
        for upkeep in self._upkeeps:
            upkeep.save()
        self.drop_unused_indexes()

    def watch(self, table: Table, listener: Callable[[Table, Key | None], None]) -> None:
        """See `Store.watch`."""

        def changed(_table: Table, key: Key | None, *_entries: object) -> None:
            if key is None or not table.loading:
                listener(table, key)

        table.watchers += (changed,)

    def entities(self, table: Table, layout: MachineLayout) -> EntityRecords:
        """See `Store.entities`."""
        return EntityRecords(self, table, layout)

    def bulk_loader(self) -> BulkLoader | None:
        """Return this store's part of a bulk load, if it has a data directory."""
        return None if self.database is None else EmbeddedLoader(self)

    def known(self, name: str) -> Table | None:
        """Return the named table if it has been declared."""
        return self._tables.get(name)

    async def stored_rows(self, name: str) -> int:
        """See `Store.stored_rows`."""
        table = self._tables.get(name)
        if table is not None and (table.durable or table.strong) and not table.remote:
            with suppress(SomaError):  # an encrypted table of another build can only be counted
                return self.hints().count(table)
        return 0 if self.database is None else self.database.count(name, self.clock())

    def internal_table(self, name: str) -> Table:
        """Return a durable table for the runtime's own use.

        Its owner reads the rows from the database and holds them in another form.
        """
        found = self._own.get(name)
        if found is None:
            found = self._own[name] = Table(name, _DURABLE_RULES)
            if self.database is not None:
                self.database.prepare([found])
        return found

    def open_late(self, table: Table) -> None:
        """Prepare a table that was declared after `open`."""
        if self.database is not None:
            self.database.prepare([table])
            self._load_lazily(table)

    def id_after(self, table: Table, last: int) -> int:
        """1, 2, 3 …"""
        return max(last, self._id_floors.get(table, 0)) + 1

    def skip_ids(self, table: Table, floor: int) -> None:
        """See `Store.skip_ids`."""
        self._id_floors[table] = max(floor, self._id_floors.get(table, 0))

    def record_key(self, table: Table) -> Key:
        """See `Store.record_key`."""
        table.ready()
        return self._key_after(table) if table.textual else provisional_key(table)

    def _key_after(self, table: Table) -> Key:
        """Continue a log with timestamp keys, left by a cluster node that used this directory."""
        table.next_key = later_record_key(str(table.next_key), self.clock())
        return table.next_key

    def open(self) -> None:
        """Open the data directory if any table is durable. Raises SomaError on failure."""
        durable = [table for table in self._tables.values() if table.durable]
        if self.data_dir is None or not (durable or self._own):
            return
        if self.database is None:
            self.database = self.disk.open(self.data_dir, self._key_file)
        self._besides = [table.beside for table in durable if table.beside is not None]
        histories = [table for beside in self._besides for table in (beside.pages, beside.buckets)]
        try:
            self.database.prepare([*self._own.values(), *durable, *histories])
        except SomaError:
            self.close_database()
            raise
        for beside in self._besides:
            beside.open(self.database)
        for table in durable:
            if table.log and not table.textual:
                table.textual = not self.database.has_integer_keys(table)
            self._load_lazily(table)
        self._skip_allocated_ids(self.database)
        self.drop_unused_indexes()
        if self._alone:
            self.encrypt_old_rows()
        self._report_disk_health()

    def encrypt_old_rows(self) -> None:
        """Encrypt what was stored before its table was `encrypted`. Call this before any use."""
        tables = [*self.stored(), *self._own.values()]
        # Without a key check the data is in memory, simulated, or on a disk that is full.
        if not any(table.rules.encrypted for table in tables) or self.proof() is None:
            return
        try:
            encrypt_old_rows(cast("Database", self.database), tables)
        except SomaError as error:  # the node must start on a full or damaged disk
            self.notify(f"warning: older rows may stay unencrypted until the next start: {error}")

    def _skip_allocated_ids(self, database: Storage) -> None:
        with suppress(SomaError):  # a damaged table is reported when it is used
            for name, highest in unstored_counters(database).items():
                if name in self._tables:
                    self.skip_ids(self._tables[name], highest)

    def _load_lazily(self, table: Table) -> None:
        database = self.database
        assert database is not None
        assert isinstance(table, StoredTable)
        table.load_from(database.rows_of(table), lambda: database.load(table))

    def stored(self) -> Iterable[Table]:
        """Return the program's durable tables."""
        return [table for table in self._tables.values() if table.durable]

    async def load(self) -> None:
        """Load the tables that fit in memory, yielding to other tasks.

        Await this before the node is ready. Corrupt tables are skipped: see `health_problem`.
        """
        for table in self.stored():  # the first rows show which of them stay on disk
            with suppress(SomaError):
                table.load_some(limits.ROWS_PER_TURN)
        for table in self.stored():
            with suppress(SomaError):
                while table.load_some(limits.ROWS_PER_TURN):
                    await trio.lowlevel.checkpoint()
        for beside in self._besides:
            with suppress(SomaError):
                beside.ready()
        self._report_disk_health()

    # --- the disk --------------------------------------------------------------------------------

    def scrub(self) -> Iterator[None]:
        """Check every stored row against its checksum, a page per step. See `health_problem`."""
        for table in self.stored():
            with suppress(SomaError):
                yield from self._scrub_table(table)
            self._report_disk_health()

    def _scrub_table(self, table: Table) -> Iterator[None]:
        after, most = None, 1
        while self.database is not None:
            rows = self.database.scrub(table, after, most)
            if rows is not None:
                if len(rows) < most:
                    return
                size = sum(size_of(row[2], row[1]) for row in rows) // len(rows)
                fitting = min(limits.ROWS_PER_PAGE, 8 * most, limits.PAGE_BYTES // size)
                after, most = rows[-1][0], max(1, fitting)
            yield

    def health_problem(self) -> str:
        """Return why this node's data should not be used, or ""."""
        return "" if self.database is None else self.database.condition.unready

    def is_disk_full(self) -> bool:
        return self.database is not None and bool(self.database.condition.full)

    def _report_disk_health(self) -> None:
        """Log each new disk problem once."""
        if self.database is not None:
            lines = self.database.condition.report(self.database.path)
            for line in lines:
                if line not in self._reported:
                    self.notify(line)
            self._reported = lines

    # --- commits ---------------------------------------------------------------------------------

    def hints(self) -> TableReader:
        """See `Store.hints`."""
        return TableReader(self.clock)

    def begin(self, plan: RunPlan) -> LocalReader:
        """Return a reader that records its reads only if others can run before its commit."""
        if plan.mode is Mode.ATOMIC or plan.exclusive:
            return TableReader(self.clock)
        # A snapshot slows down writes a little, so a call gets one only if it is likely to need it.
        if plan.read_only and (plan.mode is Mode.SLICED or plan.conflicts):
            earlier = plan.snapshot = EarlierRows(self._tables.values(), self.clock)
            commits = self.commits
            unsettled = commits.last if commits.last > commits.settled else DURABLE
            return SnapshotReader(earlier, self.clock, unsettled)
        return TableReader(self.clock, ReadSet())

    def commit(self, transaction: Commit[Table, LocalReader]) -> int:
        """Apply a transaction in memory, and queue it for the disk. See `Store.commit`."""
        # Nothing below suspends, so the reads are still valid when the writes are applied.
        ticket = self.confirm(transaction.base, transaction.writes)
        if transaction.writes:
            prepare_writes(transaction.writes, final_key, self.record_key)
            # Encoding can reject a value, so it comes before any table is changed.
            changes = self.changes(transaction)
            # Others may read these rows before they are durable. They then wait for this ticket
            # before they respond, and fail with it if the write fails.
            undo = self.apply(transaction)
            if changes:
                return self.ticket_after(self.enqueue(changes, undo))
        return ticket

    def confirm(
        self, reader: LocalReader, writes: Mapping[Table, TableWrites] | None = None
    ) -> int:
        """See `Store.confirm`. What a reader has seen is true once it is durable."""
        if isinstance(reader, SnapshotReader):
            has_writes = any(pending.data for pending in (writes or {}).values())
            return self.ticket_after(reader.confirm(has_writes))
        if reader.reads is not None:
            reader.reads.validate()
        return self.ticket_after(reader.wait_for)

    def ticket_after(self, ticket: int) -> int:
        """Return a commit's ticket, or DURABLE if nothing remains to be waited for or checked."""
        return ticket if ticket > self.commits.settled or self.commits.failed else DURABLE

    def changes(self, transaction: Commit[Table, LocalReader]) -> Changes:
        """Return the rows to store for a transaction. Raises SomaError for invalid values."""
        changes = {} if self.database is None else self._encoded(transaction, self.database)
        if self.check_size is not None:
            self.check_size(transaction, changes)
        return changes

    def _encoded(self, transaction: Commit[Table, LocalReader], database: Storage) -> Changes:
        changes: Changes = {}
        damaged = database.condition.damaged
        for table, pending in transaction.writes.items():
            if not table.rules.persistent:
                continue
            name = table.name
            if damaged:
                self.check_not_damaged(table)
            for key in table.dead:
                changes[name, key] = None
            for key, entry in pending.data.items():
                if not (table.log or key.isascii()):
                    check_key(key)
                changes[name, key] = None if entry is None else database.row(table, key, entry)
            if table.dead:
                table.dead = []
        return changes

    def check_not_damaged(self, table: Table) -> None:
        """Raise SomaError if a table or its history is corrupt.

        Writing it would make the other commits of the group fail too.
        """
        assert self.database is not None
        beside = table.beside
        parts = (table,) if beside is None else (table, beside.buckets, beside.pages)
        for part in parts:
            if part.name in self.database.condition.damaged:
                raise damaged_error(part.name)

    def apply(
        self, transaction: Commit[Table, LocalReader], replicated: Container[Table] = ()
    ) -> Undo:
        """Apply a transaction's writes to the tables in memory, and return the undo record.

        The caller ends the histories of the states that it deletes from `replicated` tables.
        """
        revision = self.revision = self.revision + 1
        undo: Undo = []
        ranks: Ranks = {}
        for table, pending in transaction.writes.items():
            if (order := table.order) is not None:
                ranks.update(((order, key), order.rank(key)) for key in pending.data)
            changes = pending.data
            if len(changes) > limits.ROWS_PER_PAGE:
                deleted = [key for key, entry in changes.items() if entry is None]
                undo += zip(repeat(table), deleted, table.drop_all(deleted), repeat(None))
                if table.beside is not None and table not in replicated:
                    table.beside.add([*map(table.beside.ending, deleted)], self.commits.last + 1)
                changes = dict(filter(itemgetter(1), changes.items()))
            for key, entry in changes.items():
                if entry is None:
                    undo.append((table, key, table.drop(key), None))
                    if table.beside is not None and table not in replicated:
                        table.beside.add([table.beside.ending(key)], self.commits.last + 1)
                else:
                    entry.revision = revision
                    undo.append((table, key, table.put(key, entry), entry))
                    if (
                        entry.__class__ is TransitionEntry
                        and entry.transitions
                        and table.beside is not None
                    ):
                        table.beside.add(entry.transitions, self.commits.last + 1)
                        entry.transitions = ()
        if (uses := transaction.base.uses) is not None:
            ranks.update((location, before) for location, (before, _) in uses.items())
        return EvictionOrderUndo(undo, ranks) if ranks else undo

    def enqueue(
        self,
        changes: Changes,
        undo: Undo,
        take_back: Callable[[], None] | None = None,
        unnoticed: bool = False,
    ) -> int:
        """Queue rows for the disk and return their ticket; see `PendingCommit`.

        With `unnoticed`, the disk is not notified and the caller must have them written.
        """
        commits, cache = self.commits, self.cache
        if self.attached:
            changes, self.attached = changes | self.attached, {}
        ticket = commits.last = commits.last + 1
        for table, _, _, _ in undo:
            if table.rules.persistent:
                table.ticket = ticket
        commits.waiting.append(PendingCommit(ticket, changes, undo, take_back))
        if len(changes) > limits.INLINE_COMMIT_ROWS:
            commits.large = ticket
        # A table on disk pins these rows in memory, since the file still has their old values.
        if on_disk := cache.large:
            for name, key in changes:
                if name in on_disk:
                    on_disk[name].queued(key, ticket)
        cache.written += len(changes)
        if cache.written >= cache.every:
            cache.look(self._move_to_disk)
        if self.disk.eager and not unnoticed:
            self.disk.queued(commits)
        return ticket

    def _disk_tables(self) -> Iterator[StoredTable]:
        for table in self._tables.values():
            if isinstance(table, StoredTable) and not table.resident:
                yield table

    def unstored_keys(self, table: Table) -> dict[Key, int]:
        """Return the keys whose rows are not stored yet, each with its ticket or 0."""
        ahead, name = self._ahead.get(table), table.name
        unstored = (
            {} if ahead is None else {key: 0 for of, key in ahead.unflushed_keys() if of == name}
        )
        for commit in (*self.commits.writing, *self.commits.waiting):
            unstored.update((key, commit.ticket) for of, key in commit.changes if of == name)
        return unstored

    def _move_to_disk(self, table: StoredTable) -> None:
        ahead, unstored = self._ahead.get(table), self.unstored_keys(table)
        revision = self.revision if ahead is None else max(1, ahead.revision)
        if ahead is not None and self.revision > _OWN_REVISIONS:  # either may have written last
            revision = self.revision = self.revision + 1
        table.move_to_disk(unstored, revision, self._alone)

    async def maintain(self) -> None:
        """See `Store.maintain`."""
        await maintain(self)

    def sweep(self) -> int:
        """Remove expired entries from memory, queue their deletion, and retry a failed disk.

        Returns the ticket of the deletion, or DURABLE if nothing was queued.
        """
        changes: Changes = {}
        if self.database is not None:
            self.database.recover()
            self._report_disk_health()
        for table in self._tables.values():
            if table.beside is not None:
                table.beside.sweep(changes)
            if table.rules.ttl is not None:
                try:
                    table.ready()
                    table.expire(self.clock())
                except SomaError:
                    continue  # it is damaged
                changes.update({(table.name, key): None for key in table.dead})
                table.dead = []
        if self.database is not None and (changes or any(one.waits for one in self._besides)):
            return self.enqueue(changes, [])
        return DURABLE

    def sweep_on(self) -> int:
        """See `Maintained.sweep_on`."""
        before = self.commits.last
        if any(table.has_expiry_backlog for table in self._tables.values()):
            self.sweep()
        return DURABLE if self.commits.last == before else self.commits.last

    @property
    def has_long_write(self) -> bool:
        """See `Maintained.has_long_write`."""
        return self.commits.large > self.commits.settled

    def index_some(self) -> bool:
        """See `Maintained.index_some`."""
        if self.database is not None and self.database.purge_replaced_rows():
            return True
        self.drop_unused_indexes()
        if self.build_indexes_some() or any(upkeep.save_some() for upkeep in self._upkeeps):
            return True
        return any(table.count_some() for table in self._tables.values() if table.count_some)

    # --- durability ------------------------------------------------------------------------------

    def check(self, ticket: int) -> None:
        """Raise the SomaError of a failed commit."""
        if self.commits.failed:
            self.commits.check(ticket)

    def flush(self, ticket: int = DURABLE, if_fast: bool = False) -> bool:
        """See `Store.flush`."""
        if not if_fast:
            self.disk.flush(self.commits)
        elif ticket > self.commits.settled and not self.disk.flush_if_fast(self.commits, True):
            return False
        if ticket != DURABLE:
            self.check(ticket)
        return True

    def when_decided(self, ticket: int, notify: Callable[[], None]) -> bool:
        """Nobody else decides on commits of this node."""
        return False

    async def wait_durable(self, ticket: int) -> None:
        """Wait until the ticket is durable. Raises SomaError if it could not be stored."""
        commits = self.commits
        if ticket > commits.settled:
            await self.disk.settle(commits, ticket)
        if commits.failed:
            commits.check(ticket)

    def complete(self, group: list[PendingCommit]) -> None:
        """See `CommitHost.complete`. This adds entity histories."""
        for beside in self._besides:
            beside.writes(group[-1].ticket, group[-1].changes)

    def write(self, changes: Changes) -> None:
        """See `CommitHost.write`."""
        assert self.database is not None
        self.database.write(changes)

    def written(self, group: list[PendingCommit]) -> None:
        """See `CommitHost.written`."""
        for beside in self._besides:
            beside.settled(stored=True)
        if on_disk := self.cache.large:  # these keep in memory what is not stored yet
            for commit in group:
                for (name, key), row in commit.changes.items():
                    if name in on_disk:
                        on_disk[name].stored(key, commit.ticket, row)
            for upkeep in self._upkeeps:
                upkeep.indexes.written()

    def lost(self, commits: list[PendingCommit]) -> None:
        """See `CommitHost.lost`."""
        # Newest first, so that each undo record finds the rows that its commit has left.
        for commit in reversed(commits):
            apply_undo(commit.undo)
        for name, key in merge_commit_rows(commits):
            if isinstance(table := self._tables.get(name), StoredTable):
                table.requeue_expired(key)
        for beside in self._besides:
            beside.settled(stored=False)
        if self.cache.large:
            # A fresh revision invalidates the running transactions that have read lost rows.
            self.revision += 1
            for table in self._disk_tables():
                # Writes that are in the Raft log will be stored again.
                if not table.strong or self.owns_deferred_tables:
                    table.take_back(self.revision)
        self._report_disk_health()

    def close(self) -> None:
        """Write the queued commits and release the data directory."""
        if self.database is not None:
            self.flush()
            self.close_database()

    def close_database(self) -> None:
        """Release the data directory without writing the queued commits."""
        self._report_disk_health()
        if self.database is not None:
            self.database.close()
        self.database = None


def _ignore_line(_line: str) -> None:
    return


def _in_memory(rules: SlotRules) -> SlotRules:
    return replace(rules, persistent=False)
