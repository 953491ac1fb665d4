"""The embedded Raft log as the sequencer of strong memory. It performs Raft's writes and sends."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Any, Protocol

from ...core.backends.history.write_buffer import BUCKETS
from ...core.backends.sqlite.engine import StandaloneEngine
from ...core.backends.tables.table import Table
from ...core.backends.version_rows import RESTORED_STRONG, table_type
from ...core.base import limits
from ...core.errors import SomaError
from ...core.model.slot_properties import SlotRules, is_history
from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.raft_messages import ServiceMessage
from ...core.storage.rows import TableEntry
from ..eventual.replicated_memory import ReplicatedStore
from ..raft.keepalive import KEEPALIVE_ROWS
from ..raft.log_storage import LOG, TABLES, is_slow_write
from ..raft.proposal import Command, Key, Row, TransactionId, TurnRequest
from ..raft.replicated_state import RevisionChange
from ..raft.service import ConsensusService, ProposalCallback, ReadCallback
from .log_encryption import decrypted_row, is_sealed, seal_entries
from .order_interface import EngineHost, ScheduleFence
from .tables import StrongTables
from .tickets import too_many_rows
lazy from ...core.backends.sqlite.database import Changes, Storage
lazy from ...core.backends.sqlite.database import Row as StoredRow
lazy from ...core.backends.sqlite.encryption import Cipher
lazy from ...core.backends.tables.disk_table import RowStore

KNOWN_TABLES = "kept"
"""The system table that lists the strong tables of all builds that have run on this node."""

RETRY_STORE_MS = 1_000
LONG_STORE_MS = 10_000
"""How long a node keeps sending heartbeats during a large write, besides the time for its rows. The
limit prevents a stalled disk from keeping a leader in office.
"""
APPLY_MS = 5_000
"""The additional time for applying a large write."""
MAX_INLINE_PROPOSALS = 2
"""Up to this many pending proposals, a leader stores them without waiting for more."""

NO_RETRY = 1 << 60
"""The `retry_at` of a node that has no failed write."""
MAX_EXPIRED_PER_PROPOSAL = 1_000
"""The maximum number of expired entries that one proposal deletes."""


class QuorumStatus(Protocol):
    """A node's status relative to the other voters."""

    rejection: str
    """The reason why it currently rejects writes to strong memory, or ""."""


class RaftSequencer:
    """This node's member of the Raft group, which orders transactions and reads.

    Only the log changes `tables`. `start` gives it its group.
    """

    def __init__(
        self, local: StandaloneEngine, shared: ReplicatedStore, clock: Clock, host: EngineHost
    ) -> None:
        self._local = local
        self._shared = shared
        self._clock = clock
        self._host = host
        self.tables = StrongTables(self)
        self.stores = False
        """Whether the node has a data directory."""
        self._cipher: Cipher | None = None
        self.kept_encrypted: set[str] = set()
        """The encrypted tables that only another version of the program declares."""
        self._foreign_tables: dict[str, Table] = {}
        """The strong tables that only another version of the program declares."""
        self.service: ConsensusService | None = None
        self._quorum: QuorumStatus | None = None
        self._halted = ""
        self.before_poll: Callable[[], None] | None = None
        """Called before the group is polled, as the last chance to join its next entry."""
        self.is_paused = False
        """Whether the group waits for the commits that have bypassed the log."""
        self.on_turn: Callable[[str, TurnRequest], None] | None = None
        self.outbox: list[tuple[str, ServiceMessage]] = []
        self._unstored: Changes | None = None
        """The write that is in progress or waits for a retry, or None."""
        self.queued = False
        """Whether `store` has work to do."""
        self._storing = False
        """Whether `store` is flushing synchronously."""
        self.retry_at = NO_RETRY
        """The time at which `drive` should retry a failed write."""
        self._slow_write_until = 0
        """The time until which heartbeats are sent although a write is in progress."""

    def start(self, service: ConsensusService, quorum: QuorumStatus) -> None:
        """Make this node a member of a Raft group."""
        self.service = service
        self._quorum = quorum
        service.on_turn = self.on_turn

    def halt(self, reason: str) -> None:
        """Take no further part in the group until the node restarts."""
        self._halted = reason
        self.retry_at = NO_RETRY
        self.outbox.clear()
        if self.service is not None:
            self.service.abandon(reason)

    # --- ordering ---------------------------------------------------------------------------------

    @property
    def revision(self) -> int:
        """The revision of the replicated state."""
        return self._local.revision if self.service is None else self.service.state.revision

    def fence(self) -> ScheduleFence | None:
        """Return the fence for the timers of strong cells, or None before `start`."""
        if (service := self.service) is None:
            return None
        raft = service.raft
        return ScheduleFence(service.state.ticks, service.is_ready_leader, raft.term)

    def unavailable_reason(self) -> str:
        """Return why the log can take no requests at all, or "" if it can."""
        if self.service is None:
            return "this node is not a member of a cluster yet"
        return self._halted

    def rejection(self) -> str:
        """Return why writes are rejected now, or "" if they are accepted."""
        if self.service is None or self._quorum is None or self._halted:
            return self.unavailable_reason()
        why = self.stalled() or self._quorum.rejection
        return f"no quorum: {why}" if why else ""

    def propose(
        self, make: Callable[[TransactionId, int], Command], done: ProposalCallback
    ) -> None:
        """Propose the result of `make`, and later call `done`. Raises ConsensusFailure."""
        assert self.service is not None
        self.service.propose(make, done, self._clock.monotonic())

    def read(self, ready: ReadCallback) -> None:
        """Call `ready` once everything acknowledged before now is applied on this node."""
        assert self.service is not None
        self.service.read(ready, self._clock.monotonic())

    def changes_since(self, revision: int) -> list[RevisionChange] | None:
        """Return the changes applied after a revision, or None if they are not all known."""
        return [] if self.service is None else self.service.state.changes_since(revision)

    def overdue(self, table: Table) -> list[Key]:
        """Return the expired keys to delete; none unless this node is the leader."""
        if self.service is None or not self.service.leads or table.rules.ttl is None:
            return []
        table.ready()
        return table.overdue(self._clock.wall(), MAX_EXPIRED_PER_PROPOSAL)

    # --- tables ----------------------------------------------------------------------------------

    def table(self, name: str, rules: SlotRules, log: bool) -> Table:
        """Declare a strong table. It is always durable, since a Raft member must not lose data."""
        table = self._local.table(name, replace(rules, persistent=True), log, ahead=self)
        self.tables.add(table)
        table.many = KEEPALIVE_ROWS
        table.on_many = self._keep_alive if is_history(name) else self._check_row_limit
        return table

    def unflushed_keys(self) -> Iterable[tuple[str, Key]]:
        """Return the keys whose applied changes have not been stored yet."""
        return (*self.tables.waiting(), *(self._unstored or ()))

    def _keep_alive(self, count: int) -> None:
        if count % KEEPALIVE_ROWS == 0:
            self.send_keepalives()

    def _check_row_limit(self, count: int) -> None:
        """Fail a handler as soon as it has written too many rows, rather than at its commit."""
        self._keep_alive(count)
        if count > limits.STRONG_ROWS:
            raise too_many_rows(f"{count:,} rows so far")

    def open(self) -> None:
        """Create the Raft tables in the open data directory, and register the strong tables."""
        if (database := self._local.database) is not None:
            database.prepare(map(_raft_table, TABLES))
            database.on_wait = self.send_keepalives
            self.stores = True
            self._register_tables(
                {name: str(kind) for name, kind in self._shared.stored_rows(KNOWN_TABLES)}
            )
            if any(table.rules.encrypted for table in self.tables.tables.values()):
                self._encrypt_log(database)

    def _encrypt_log(self, database: Storage) -> None:
        """Encrypt the entries that the log has, and those that it will get."""
        try:
            self._cipher = database.cipher()
            rows = database.rows(_raft_table(LOG))
            changes: Changes = {(LOG, row[0]): row for row in rows if not is_sealed(row)}
            if changes and self._cipher is not None:
                seal_entries(changes, self._cipher)
                database.write(changes)
        except SomaError as error:  # the disk is full, or only another version needs the key
            self._local.notify(f"warning: the Raft log may hold unencrypted values: {error}")

    def stored_rows(self, table: str) -> list[tuple[Any, ...]]:
        """See `RaftDatabase.stored_rows`."""
        assert self._local.database is not None
        rows = self._local.database.rows(_raft_table(table))
        if any(map(is_sealed, rows)) and (cipher := self._local.database.cipher()):
            return [decrypted_row(row, cipher) if is_sealed(row) else row for row in rows]
        return rows

    def _register_tables(self, known: dict[str, str]) -> None:
        """Open the strong tables of other builds, and record those of this build."""
        own = {name: table.log for name, table in self.tables.tables.items() if table.durable}
        unrecorded = {name: table_type(own[name]) for name in sorted(own) if name not in known}
        if own and not known:  # so that the members which join a restored node get all its rows
            restored = self._shared.stored_rows(RESTORED_STRONG)
            unrecorded |= {
                name: str(kind) for name, kind in restored if self._local.known(name) is None
            }
        if unrecorded:
            self._shared.record({(KNOWN_TABLES, name): kind for name, kind in unrecorded.items()})
        for name, kind in (known | unrecorded).items():
            # The preview has recorded the histories of a snapshot as an unknown table.
            if name not in own and not name.endswith(BUCKETS):
                self._register_table(name, kind == table_type(log=True))

    def unknown(self, name: str, log: bool) -> Table | None:
        """Create a table of a newer build, which another node is already running."""
        if self.service is None:
            return None
        self._shared.record({(KNOWN_TABLES, name): table_type(log)})
        return self._register_table(name, log)

    def _register_table(self, name: str, log: bool) -> Table:
        """Open a strong table that this build does not declare, so that it is replicated."""
        table = self._local.table(name, SlotRules(persistent=True), log, ahead=self)
        self._foreign_tables[name] = table
        self.tables.add(table)
        self._local.open_late(table)
        # Only after opening it, because this version must start without the key.
        with suppress(SomaError):  # the database reports corruption
            if (database := self._local.database) and database.has_encrypted_rows(table):
                self.kept_encrypted.add(name)
        table.rules = replace(table.rules, encrypted=name in self.kept_encrypted)
        return table

    def unfamiliar_encrypted_tables(self) -> list[str]:
        """Return the encrypted tables that a peer may not declare, which includes histories."""
        encrypted = (name for name, table in self.tables.tables.items() if table.rules.encrypted)
        return sorted(self.kept_encrypted.union(filter(is_history, encrypted)))

    def keep_encrypted(self, names: Iterable[str]) -> bool:
        """Encrypt the rows of tables that a peer keeps encrypted, and return whether any is new.

        A table that has plain rows stays so: a new key could lock the next version out of them.
        """
        tables, database = self.tables.tables, self._local.database
        new = {
            name
            for name in names
            if name not in tables or (name in self._foreign_tables and not tables[name].total())
        }
        new -= self.kept_encrypted
        if not new or database is None:
            return False
        try:
            self._cipher = database.cipher()
        except SomaError as error:
            self._local.notify(f"warning: {min(new)} cannot be encrypted on this node: {error}")
            return False
        self.kept_encrypted |= new
        for table in (self._foreign_tables[name] for name in new & self._foreign_tables.keys()):
            table.rules = replace(table.rules, encrypted=True)
        return True

    def successor(self, table: Table) -> RowStore | None:
        """See `StrongTableStorage.successor`."""
        assert self._local.database is not None
        return self._local.database.rows_of(table, successor=True)

    def stored_form(self, table: Table, key: Key, entry: TableEntry, row: Row) -> StoredRow:
        """See `StrongTableStorage.stored_form`."""
        if table.rules.encrypted:
            return self._local.row(table, key, entry)
        return (key, row[0], row[1], row[2], row[3])

    def store_now(self, changes: Changes) -> None:
        """Store rows synchronously. Raises SomaError on failure."""
        if self.stores:
            ticket = self._local.enqueue(changes, [])
            self._local.flush()
            self._local.check(ticket)

    # --- driving ---------------------------------------------------------------------------------

    def drive(self, now: int) -> None:
        """Poll the service, adding its messages to `outbox` and queueing its rows for the disk.

        Call `store` once the messages have been sent.
        """
        service = self.service
        if service is None or self._halted:
            return
        if self.before_poll is not None:
            self.before_poll()
        if self.is_paused:
            return
        # Only one write is in progress at a time. Wait for it, or retry it if it has failed.
        if self._unstored is not None:
            if now < self.retry_at:
                if now < self._slow_write_until:
                    self.outbox += service.take_heartbeats()
                return
            self._store(self._unstored)
            return
        output = service.poll(now)
        self.outbox += output.sends
        if output.write is not None:
            self._store(output.write)

    def send_keepalives(self) -> None:
        """Send keepalives during work that blocks the event loop.

        Otherwise the peers would elect another leader or consider this node dead.
        """
        if self.service is None:
            return
        if keepalives := self.service.keepalive_messages(self._clock.monotonic()):
            self._host.send_immediately(keepalives)

    def stalled(self) -> str:
        """Return why the log cannot currently be stored on this node, or ""."""
        return "this node cannot write to its disk" if self.retry_at != NO_RETRY else ""

    def store(self) -> bool:
        """Write what `drive` has queued, and return whether `drive` may have more work.

        The write is synchronous if the disk is fast and idle. Otherwise it is left to the
        background flush, as it is on a leader with many proposals in flight, so that more of them
        share the sync.
        """
        service = self.service
        disk = self._local.disk
        commits = self._local.commits
        if not self.queued or service is None:
            return False
        self.queued = False
        if len(service.pending) <= MAX_INLINE_PROPOSALS or not service.leads:
            self._storing = True
            try:
                if disk.flush_if_fast(commits):
                    return self._unstored is None
            finally:
                self._storing = False
        disk.queued(commits)
        return False

    def _store(self, changes: Changes) -> None:
        """Queue a write of the service for the disk. `_stored` receives its outcome."""
        self._unstored = changes
        if self.service is not None and is_slow_write(changes):
            allowed_ms = LONG_STORE_MS + len(changes) // self.service.config.rows_per_ms
            self._slow_write_until = self._clock.monotonic() + allowed_ms
            self.service.stores_until = self._slow_write_until
        if not self.stores:
            self._stored(stored=True)
            return
        if self._cipher is not None:
            seal_entries(changes, self._cipher)
        ticket = self._local.enqueue(changes, [], unnoticed=True)
        self.queued = True
        if self._slow_write_until:
            self._local.commits.large = ticket
        self.retry_at = NO_RETRY
        self._local.commits.on_durable(ticket, self._stored)

    def _stored(self, stored: bool) -> None:
        """Handle the outcome of a write. A failed one is retried, as nothing was acknowledged
        yet."""
        service = self.service
        if service is None or self._halted:
            return
        now = self._clock.monotonic()
        if self._slow_write_until:  # allow time to apply the write and notify its waiters
            self._slow_write_until = 0
            service.stores_until = now + APPLY_MS
        if not stored:
            self.retry_at = now + RETRY_STORE_MS
            return
        self._unstored = None
        # Votes and acknowledgements are released only here, once a crash cannot undo them.
        service.written(now)
        if not self._storing:  # the caller of `store` calls `drive` again
            self._host.wake()


def _raft_table(name: str) -> Table:
    return Table(name, SlotRules(persistent=True), log=TABLES[name])
