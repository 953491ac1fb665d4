"""Eventual and causal memory, which is replicated without coordination by versioning each write.

A commit that writes such memory gets an HLC timestamp. Its entries, their versions and the
replication core's own rows (the batch journal and the version vector) are stored atomically. The
core is notified through `on_batch` when the commit is applied, and through `on_durable` when it is
stored. Nothing leaves the node before then.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Protocol

from ...core.backends.placement import Placement, counters_of, placements_of
from ...core.backends.sqlite.engine import StandaloneEngine
from ...core.backends.sqlite.group_commit import DurableCallback, Undo
from ...core.backends.tables.log_tables import final_key, prepare_writes
from ...core.backends.tables.read_set import ReadSet
from ...core.backends.tables.reader import TableReader
from ...core.backends.tables.table import Table
from ...core.backends.version_rows import STAMPS, SYSTEM, VersionInfo, row_checksum, version_row
from ...core.base import limits
from ...core.errors import SomaError, too_many_bytes
from ...core.model.slot_properties import lifetime_of
from ...core.protocols.conflict_resolution import BEGINNING, HlcTimestamp
from ...core.protocols.id_ranges import TABLE as ID_TABLE
from ...core.protocols.key_versions import (
    ABSENT,
    NEVER,
    Version,
    decode_version,
    encode_version,
    increment,
    merge,
)
from ...core.protocols.record_keys import record_key, record_timestamp
from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.messages import Write, size_of
from ...core.storage.interface import DURABLE, Commit, Conflict
from ...core.storage.lifetime import Lifetime
from ...core.storage.rows import IncrementEntry, Key, TableEntry, TransitionEntry
from ...core.storage.table_writes import TableWrites
from ...core.storage.value_codec import check_key
from ...core.txn.program import ProgramSpec
from ..ids.id_allocator import IdAllocator
from .counter_deltas import TABLE as OWN_TABLE
from .counter_deltas import LocalIncrements
from .remote_reads import RemoteFetcher, RemoteReader
from .replica_state import (
    JOURNAL,
    NODE,
    KeyChange,
    Replica,
    SystemRows,
    state_of,
    to_wire,
    version_ordinal,
    write_from,
)
from .sharded_reader import ShardedReader
from .standalone_import import VersionedTable, adopt, convert_to_string_keys
from .version_storage import VersionChanges, VersionStore
from .version_table import VersionChange, VersionTable
lazy from ...core.backends.sqlite.database import Changes, Row

BOOTS_SINCE = 1_577_836_800
"""The epoch (2020) of boot numbers, which count seconds but grow by at least one per start."""
_MAX_INCREMENT_SUM = (1 << 63) - 1
"""The largest sum of increments that a message can carry. Beyond it, an increment is a write."""
_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"


class Replicator(Protocol):
    """The replication core, which sends writes to other nodes and fetches theirs."""

    @property
    def reads(self) -> RemoteReader | None:
        """The reader of keys on other nodes."""

    def on_batch(self, writes: list[Write]) -> SystemRows:
        """Handle a local commit in progress, and return rows to store with it.

        This must not commit anything itself.
        """


class ReplicatedStore:
    """The replicated tables of `local`, and the cluster's system rows.

    `node_id`, together with the data directory, identifies this node in timestamps.
    """

    def __init__(
        self,
        spec: ProgramSpec,
        node_id: str,
        local: StandaloneEngine,
        clock: Clock,
        config: ClusterConfig,
        remote_fetcher: RemoteFetcher,
    ) -> None:
        self.node_id = node_id
        self._local = local
        self._commits = local.commits
        self.clock = clock.wall
        self._remote_fetcher = remote_fetcher
        self.placements: Mapping[str, Placement] = placements_of(spec)
        self.has_sharded_tables = any(
            placement.copies is not None for placement in self.placements.values()
        )
        self._counters: dict[Table, bool] = {}
        self._early_floors: dict[Table, int] | None = {}
        """The floors that tables report while they open. None once the counters are restored."""
        self._counter_names = frozenset(counters_of(spec))
        self.replica = Replica(self.placements, clock, self)
        for slot in (*cell.soma_slots.values() for cell in spec.all_cells):
            for name in (slot.table, f"{slot.table}#log"):
                self.replica.lifetimes[name] = Lifetime(*lifetime_of(slot.props))
        self.ids = IdAllocator(config, clock, self)
        """The id allocator. The core passes it messages, and tells it who founds the cluster."""
        self._core: Replicator | None = None
        self.boot = 1
        """Increases with each start on this directory, even if it was restored from an older copy.
        """
        self._identity = ""
        self._local_increments = LocalIncrements()
        self._version_store = VersionStore(local)
        self._versions = self._version_store.tables
        self.system_table(NODE)
        self.system_table(OWN_TABLE)

    def attach(self, core: Replicator) -> None:
        """Attach the core, which is created once the data is open. Until then nothing is sent."""
        self._core = core
        if core.reads is not None:
            self._remote_fetcher.attach(core.reads, self.replica)

    @property
    def origin(self) -> str:
        """The node's id with a marker of its data directory, which changes if that is wiped.

        Writes may carry a different name (`replica.origin`).
        """
        return self._identity or self.replica.origin

    @property
    def next_ticket(self) -> int:
        """The ticket of the commit in which `on_batch` is called; DURABLE without a data directory.

        With one, `on_batch` must return at least one row, so that there is a commit.
        """
        return DURABLE if self._local.database is None else self._commits.last + 1

    # --- tables ----------------------------------------------------------------------------------

    def add(self, table: Table) -> None:
        """Register a table of the program, and give it versions if it is replicated."""
        placement = self.placements.get(table.name)
        if table.name in self._counter_names:
            self._counters[table] = True
        if placement is not None:
            table.textual = placement.stamped
            table.merges_increments = True
            table.remote = placement.copies is not None
            self._version_store.add(table)
            if table.durable:
                self._local.internal_table(_version_table_name(table.name))

    def replicated(self, name: str) -> tuple[Table, VersionTable] | None:
        """Return the named table, loaded, and its versions; None if it is not replicated."""
        table = self._local.known(name)
        versions = None if table is None else self._versions.get(table)
        if table is None or versions is None:
            return None
        table.ready()
        versions.ready()
        if table.beside is not None:
            table.beside.ready()
        return table, versions

    def versions_of(self, table: Table) -> VersionTable | None:
        """Return the loaded versions of a table, or None if it is not replicated."""
        versions = self._versions.get(table)
        if versions is not None:
            versions.ready()
        return versions

    def reader(self, reads: ReadSet | None = None) -> TableReader:
        """Return a reader of this node's tables, which also fetches the keys of sharded ones."""
        if self.has_sharded_tables:
            return ShardedReader(self.clock, reads, self._remote_fetcher)
        return TableReader(self.clock, reads)

    @staticmethod
    def attach_remote_states(reader: TableReader, writes: Mapping[Table, TableWrites]) -> None:
        """Give the increments of remote keys the replication states that they were read with."""
        if type(reader) is not ShardedReader:
            return
        for (table, key), state in reader.states.items():
            entry = writes[table].data.get(key) if table in writes else None
            if isinstance(entry, IncrementEntry):
                entry.base = state

    def is_id_counter(self, table: Table) -> bool:
        """Return whether a table holds the last id that this node took from the cluster's ids."""
        return table in self._counters

    def id_after(self, table: Table, last: int) -> int:
        """Return the id after `last`. The counters of cells with `scale` are cluster-wide."""
        if table not in self._counters:
            return self._local.id_after(table, last)
        return self.ids.next_id(table.name, last)

    def skip_ids(self, table: Table, floor: int) -> None:
        """See `Store.skip_ids`."""
        if table not in self._counters:
            self._local.skip_ids(table, floor)
        elif self._early_floors is not None:
            self._early_floors[table] = floor
        else:
            self.ids.skip(table.name, floor)

    def record_key(self, table: Table) -> Key:
        """Return the key for the next record of a log."""
        if table in self._versions:
            return record_key(self.replica.tick())
        return self._local.record_key(table)

    def system_table(self, name: str) -> Table:
        """Return a durable system table. It is never replicated, and its values are strings or
        bytes.
        """
        return self._local.internal_table(_system_table_name(name))

    def stored_rows(self, name: str) -> Iterator[tuple[str, str | bytes]]:
        """Yield the rows of a system table in order of first insertion; none before `open`."""
        table = self.system_table(name)
        if self._local.database is not None:
            for key, entry in self._local.database.load(table):
                yield key, entry.value

    # --- opening ---------------------------------------------------------------------------------

    def open(self) -> None:
        """Load the node's state from the open directory, converting a standalone node's data
        once."""
        if self._local.database is None:
            self.replica.origin = self._identity = self._directory_marker()
            self._restore_ids({}, alone=False)
            return
        try:
            self._open_node()
        except SomaError:
            self._local.close_database()
            raise

    def _open_node(self) -> None:
        """Load the node's metadata, version any unversioned rows, and record this start."""
        database = self._local.database
        assert database is not None
        metadata = {key: str(value) for key, value in self.stored_rows(NODE)}
        self.system_table(ID_TABLE)
        if any(table.rules.encrypted for table in self._versions):
            journal = self.system_table(JOURNAL)
            journal.rules = replace(journal.rules, encrypted=True)
        self._local_increments = LocalIncrements(
            {key: str(row) for key, row in self.stored_rows(OWN_TABLE)}
        )
        self.replica.origin = metadata.get("origin") or self._directory_marker()
        self.replica.last = (
            decode_version(metadata["clock"]).stamp if "clock" in metadata else BEGINNING
        )
        self.replica.floor = (
            decode_version(metadata["floor"]).stamp if "floor" in metadata else BEGINNING
        )
        self._identity = metadata.get("identity", self.replica.origin)
        self.boot = max(int(metadata.get("boot", 0)) + 1, self.clock() // 1_000 - BOOTS_SINCE)
        versioned = self._versioned_tables()
        for table, _, stamped in versioned:
            if stamped:
                convert_to_string_keys(database, table, self.replica.origin)
        changes: Changes = {}
        # The database counts every opening. A gap means that a process has opened it outside the
        # cluster.
        was_used_standalone = metadata.get("opens") != str(database.opens - 1)
        if was_used_standalone:
            # Rows from before the node's first start get old timestamps, so that they do not
            # overwrite the cluster's. Later changes get new ones.
            stamp_for = self._new_timestamp if metadata else self._backdated_timestamp
            changes = adopt(database, versioned, stamp_for, self.clock())
        changes |= self._version_store.renew(
            versioned, None if was_used_standalone else metadata.get("boot"), self.boot
        )
        rows = {"origin": self.replica.origin, "boot": str(self.boot), "opens": str(database.opens)}
        ticket = self._finish(changes, [], {(NODE, key): row for key, row in rows.items()}, [])
        self._local.flush()
        self._local.check(ticket)
        self._version_store.open(versioned)
        self._restore_ids(
            {key: str(value) for key, value in self.stored_rows(ID_TABLE)}, was_used_standalone
        )

    def _restore_ids(self, rows: Mapping[str, str], alone: bool) -> None:
        """Restore the id counters. `alone`: the directory has been used outside the cluster."""
        used: dict[str, int | None] = {}
        for table in self._counters:
            table.ready()
            entry = table.entry("next_id")
            # Even a durable counter may have been held in RAM by the previous version.
            used[table.name] = None if entry is None else int(entry.value)
        self.ids.restore(rows, used, self.boot, alone)
        floors = self._early_floors or {}
        self._early_floors = None
        for table, floor in floors.items():
            self.skip_ids(table, floor)

    def _versioned_tables(self) -> list[VersionedTable]:
        """Return the durable replicated tables, each with the table of its versions."""
        return [
            VersionedTable(
                table, self._version_table_of(table), self.placements[table.name].stamped
            )
            for table in self._versions
            if table.durable
        ]

    def _version_table_of(self, table: Table) -> Table:
        return self._local.internal_table(_version_table_name(table.name))

    def _directory_marker(self) -> str:
        """Return the node's id with a marker of the time at which this directory became a
        node's."""
        time = self.clock()
        mark = ""
        while time:
            time, digit = divmod(time, 36)
            mark = _DIGITS[digit] + mark
        return f"{self.node_id}~{mark}"

    def _backdated_timestamp(self, written: int) -> HlcTimestamp:
        return HlcTimestamp(min(max(written, 1), self.clock()), 0, self.replica.origin)

    def _new_timestamp(self, _written: int) -> HlcTimestamp:
        return self.replica.tick()

    # --- commits ---------------------------------------------------------------------------------

    def commit(self, transaction: Commit[Table, TableReader]) -> int:
        """Apply a validated transaction in memory, notify the core, and return its ticket."""
        ticket = self._commit(transaction)
        for table, pending in transaction.writes.items():
            if table not in self._counters:
                continue
            entry = pending.data.get("next_id")
            if entry is not None:
                self.ids.mark_used(table.name, int(entry.value))
        return ticket

    def _commit(self, transaction: Commit[Table, TableReader]) -> int:
        """Version, journal and apply a transaction's writes, and return the ticket to wait for."""
        if not any(table in self._versions for table in transaction.writes):
            return self._local.commit(transaction)
        reader: TableReader = transaction.base
        if type(reader) is ShardedReader and self._commits.is_lost(reader.wait_for):
            raise Conflict  # it may have fetched a commit of this node that the disk has refused
        prepare_writes(transaction.writes, final_key, self.record_key)
        plan = self._plan(transaction)
        changes = self._local.changes(transaction)
        writes = [self._to_write(change, changes) for change in plan]
        if sum(map(size_of, writes)) > limits.REPLICATED_BYTES // 4:  # up to 4 bytes per character
            _check_size_limit(writes)
        expected_ticket = self.next_ticket
        rows = {} if self._core is None else self._core.on_batch(writes)
        undo = self._local.apply(transaction, self._versions)
        for change, write in zip(plan, writes, strict=True):
            if change.table.remote:
                self._remote_fetcher.fetched_rows.record_write(change.table, change.key)
            if write.past and (beside := change.table.beside) is not None:
                beside.add(write.past, expected_ticket)
        ticket = self._finish(changes, plan, rows, undo)
        assert ticket in (expected_ticket, DURABLE), "on_batch must not make a commit of its own"
        ticket = max(ticket, reader.wait_for)
        return ticket if ticket > self._commits.settled or self._commits.failed else DURABLE

    def _plan(self, transaction: Commit[Table, TableReader]) -> list[KeyChange]:
        """Return the transaction's writes to replicated tables, versioned with one timestamp."""
        written_keys: list[tuple[Table, VersionTable, TableWrites, Key, Version | None]] = []
        latest = BEGINNING
        for table, pending in transaction.writes.items():
            versions = self._versions.get(table)
            if versions is not None:
                versions.ready()
                for key in pending.data:
                    check_key(key)
                    old_version = versions.get(key)
                    written_keys.append((table, versions, pending, key, old_version))
                    if old_version is not None and old_version.stamp > latest:
                        latest = old_version.stamp
        version = Version(self.replica.tick(latest))
        return [self._plan_change(*written_key, version) for written_key in written_keys]

    def _plan_change(
        self,
        table: Table,
        versions: VersionTable,
        pending: TableWrites,
        key: Key,
        old_version: Version | None,
        version: Version,
    ) -> KeyChange:
        """Return the new state of a written key. `version` is this commit's for plain writes."""
        entry = pending.data[key]
        if isinstance(entry, IncrementEntry):
            entry, version = self._apply_increment(table, key, old_version, entry, version)
            pending.data[key] = entry
        # The key of a new log record is its timestamp.
        elif table.textual and old_version is None and entry is not None:
            version = Version(record_timestamp(key))
        return KeyChange(
            table, versions, key, entry, version, 0 if entry is None else entry.expires
        )

    def _apply_increment(
        self,
        table: Table,
        key: str,
        old_version: Version | None,
        added: IncrementEntry,
        plain: Version,
    ) -> tuple[TableEntry, Version]:
        """Apply an increment to the key's current state, which may have changed since it was
        read."""
        state = NEVER if old_version is None else state_of(old_version, table.entry(key))
        if added.base is not None:
            state = merge(state, added.base)
        state = self._local_increments.merge_into(table.name, key, state)
        if state.value is not ABSENT and state.value.__class__ is not int:
            return TableEntry(added.value), plain  # only integers are merged as counters
        name = self._increment_origin(table)
        state = increment(state, name, added.amount, added.default)
        assert state.version.added is not None
        too_large = abs(state.version.added[name][1]) > _MAX_INCREMENT_SUM
        return TableEntry(state.value), plain if too_large else state.version

    def _increment_origin(self, table: Table) -> str:
        """Return the name under which this node's increments are summed.

        For a table that is not durable, the name changes with each start.
        """
        name = self.replica.origin
        return name if table.durable else f"{name}!{self.boot}"

    @staticmethod
    def _to_write(change: KeyChange, changes: Changes) -> Write:
        """Return the wire form of a change, reusing its encoded row in `changes`, if any."""
        table, versions, key, entry, version, _ = change
        assert version is not None
        row = None if table.rules.encrypted else changes.get((table.name, key))
        if entry.__class__ is TransitionEntry and table.beside is not None:
            past = table.beside.encode_transitions(entry.transitions)
            entry.transitions = ()  # they are stored locally as the same lines
            wire = to_wire(version)
            after = version_ordinal(versions.get(key))
            return Write(
                table.name, key, wire, "string", entry.value, entry.written, 0, past, after
            )
        if entry is None and table.beside is not None:
            past = table.beside.encode_transitions([table.beside.ending(key)])
            return write_from(table.name, key, version, None, past=past)
        if row is None:
            return write_from(table.name, key, version, entry)
        return Write(table.name, key, to_wire(version), row[2], row[1], row[3], row[4])

    def apply(self, changes: Sequence[KeyChange], rows: SystemRows) -> int:
        """Apply other nodes' writes in memory, store them with `rows`, and return the ticket.

        No handlers or invariants run, and the writes are not forwarded.
        """
        stored: Changes = {}
        for change in changes:
            change.versions.get(change.key)  # let a disk error occur before anything changes
        for change in changes:
            self._stage(change, stored)
        revision = self._local.revision = self._local.revision + 1
        undo: Undo = []
        for table, _, key, entry, _, _ in changes:
            if entry is None:
                old_entry = None if table.resident else table.entry(key)
                undo.append((table, key, table.drop(key) or old_entry, None))
            else:
                entry.revision = revision
                undo.append((table, key, table.put(key, entry), entry))
        return self._finish(stored, changes, rows, undo)

    def _stage(self, change: KeyChange, stored: Changes) -> None:
        """Add a change's row to `stored`, with the table's pending deletions."""
        table, _, key, entry, _, _ = change
        database = self._local.database
        if database is not None and table.durable:
            for dead in table.dead:
                stored.setdefault((table.name, dead), None)
            table.dead = []
            row: Row = None if entry is None else database.row(table, key, entry)
            stored[table.name, key] = row

    def record(self, rows: SystemRows) -> int:
        """Store rows of system tables, in order with the commits, and return the ticket."""
        return self._finish({}, [], rows, [])

    def _finish(
        self, stored: Changes, changes: Sequence[KeyChange], rows: SystemRows, undo: Undo
    ) -> int:
        """Apply the new versions, queue all rows for the disk, and return the ticket."""
        durable = self._local.database is not None
        version_changes: VersionChanges = {}
        for number, (table, versions, key, entry, version, expires) in enumerate(changes):
            old_info = versions.info(key)
            after = None if version is None else VersionInfo(version, expires, entry is not None)
            version_change = VersionChange(key, old_info, after)
            versions.apply(version_change)
            version_changes.setdefault(versions, []).append(version_change)
            # The key is dropped without a tombstone, but this node's increments must be remembered.
            if version is None:
                before = None if old_info is None else old_info.version
                old_entry = undo[number][2]
                value = ABSENT if old_entry is None else old_entry.value
                increments_row = self._local_increments.remember(
                    table.name, key, before, self._increment_origin(table), value
                )
                if increments_row is not None and table.durable:
                    stored[_system_table_name(OWN_TABLE), increments_row[0]] = _system_row(
                        *increments_row
                    )
            if durable and table.durable:
                row_id = (_version_table_name(table.name), key)
                if version is None or (table.textual and key_encodes_version(key, version, entry)):
                    stored[row_id] = None
                else:
                    check = row_checksum(stored[table.name, key])
                    stored[row_id] = version_row(key, version, check, expires)
        if not durable:
            return DURABLE
        for (name, key), value in rows.items():
            system = self.system_table(name)
            if value is not None and system.rules.encrypted:
                stored[system.name, key] = self._local.row(system, key, TableEntry(value))
            else:
                stored[system.name, key] = _system_row(key, value)
        if not stored:
            return DURABLE
        stored[_system_table_name(NODE), "clock"] = _system_row(
            "clock", encode_version(Version(self.replica.last))
        )
        return self._version_store.enqueue(stored, undo, version_changes)

    def on_durable(self, ticket: int, callback: DurableCallback) -> None:
        """Call `callback` when a ticket is stored or lost, possibly at once. Calls are in ticket
        order."""
        self._commits.on_durable(ticket, callback)


def key_encodes_version(key: str, version: Version, entry: TableEntry | None) -> bool:
    """Return whether the key of a log record determines its version."""
    return entry is not None and version == Version(record_timestamp(key))


def _check_size_limit(writes: Sequence[Write]) -> None:
    """Raise SomaError if the writes do not fit in one message."""
    size = sum(size_of(write) + len(write.value.encode()) - len(write.value) for write in writes)
    if size > limits.REPLICATED_BYTES:
        raise too_many_bytes(size, limits.REPLICATED_BYTES)


def _version_table_name(name: str) -> str:
    return f"{name}{STAMPS}"


def _system_table_name(name: str) -> str:
    return f"{SYSTEM}{name}"


def _system_row(key: str, value: str | bytes | None) -> Row:
    return None if value is None else (key, value, "string", 0, 0)
