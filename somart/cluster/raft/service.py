"""The sans-I/O consensus service, which connects Raft, its storage and the replicated state.

A driver calls `poll`, sends the messages, stores `ServiceOutput.write` durably in one transaction
and calls `written`, until no work is left. Proposals that arrive during a write are batched into
the next entry and share its sync.

Compacted entries are deleted in the transaction that stores the next entries, and deleting a large
row reads all of its pages. The log is therefore compacted incrementally, so that a small write does
not wait for the deletion of many large entries.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from typing import Protocol

import msgspec

from ...core.protocols.wire.raft_messages import (
    Entry,
    Forward,
    NotLeader,
    ReadRequest,
    ServiceMessage,
    SnapshotChunk,
)
from .core import Raft, RaftOutput, RaftRole
from .errors import ConsensusFailure as ConsensusFailure
from .errors import ProposalTooLarge as ProposalTooLarge
from .log import RaftLog
from .log_storage import (
    CHANGES,
    LOG,
    Changes,
    write_applied,
    write_change,
    write_output,
    write_snapshot,
)
from .proposal import Command, Emitted, Proposal, TransactionId, TurnRequest, pack, unpack
from .replicated_state import (
    REPEATED,
    WINDOW,
    CommandOutcome,
    ReplicatedState,
    RevisionChange,
    StateTables,
)
from .settings import ServiceConfig as ServiceConfig
from .snapshot_chunks import IncomingSnapshot, Placed, since_last_restart
from .snapshot_transfer import SnapshotSource, SnapshotTransfers


def compaction_index(log: RaftLog, applied: int, written: int, config: ServiceConfig) -> int:
    """Return the index up to which to compact now, or `log.snapshot_index` to compact nothing.

    `written` is the number of bytes applied since the last compaction. More than that may be
    discarded, so that the log stays bounded.
    """
    large = log.size > config.log_bytes
    if not large and len(log.entries) <= config.log_entries:
        return log.snapshot_index
    retained = _entries_to_retain(log, applied, config) if large else config.retained_entries
    index, room = log.snapshot_index, max(config.cut_bytes, 2 * written)
    last = min(applied - retained, index + config.log_entries)
    while index < last and room > 0:
        room -= len(log.entries[index - log.snapshot_index].data)
        index += 1
    return index


def _entries_to_retain(log: RaftLog, applied: int, config: ServiceConfig) -> int:
    """Return how many entries an oversized log retains: a few, within half of `log_bytes`."""
    size = retained = 0
    for entry in reversed(log.entries[: applied - log.snapshot_index]):
        size += len(entry.data)
        if retained >= config.retained_entries // 100 or 2 * size > config.log_bytes:
            break
        retained += 1
    return retained


class ReplicatedTables(StateTables, SnapshotSource, Protocol):
    """The interface that the service needs to the tables of strong cells."""

    def take_rows(self) -> Changes:
        """Return the rows that `write` has changed since the last call, to be stored."""

    def stage(self, rows: Iterable[Placed], begin: bool) -> Changes:
        """Stage snapshot rows alongside the current ones, and return the changes to store.

        `begin` marks the first rows of a snapshot.
        """

    def give_up(self) -> Changes:
        """Discard the staged rows and return the changes to store."""

    def install(self, revision: int) -> Changes:
        """Replace all rows with the staged ones, which must already be stored.

        Returns the changes to store together with the snapshot's state.
        """


EAGER_MS = 1_000
"""How long after its last request a member is notified of commits immediately."""


Done = Callable[[CommandOutcome | ConsensusFailure], None]
Ready = Callable[[ConsensusFailure | None], None]


@dataclass(slots=True)
class _PendingCommand:
    """A command proposed by this node that has not been applied yet."""

    raw: bytes
    done: Done
    deadline: int
    resend: int
    open: set[int] = field(default_factory=set)
    """The attempts that were not rejected. Any of them may have appended the command to a log."""


@dataclass(slots=True)
class _PendingReads:
    """Reads that share one read index."""

    ready: list[Ready]
    deadline: int
    resend: int
    index: int = 0


@dataclass(slots=True)
class ServiceOutput:
    """The work for the driver: messages to send, and an optional `write` to store durably."""

    sends: list[tuple[str, ServiceMessage]] = field(default_factory=list)
    write: Changes | None = None


class ConsensusService:
    """The consensus service of one member. `session` increases with each start of the node.

    The `done` and `ready` callbacks run in the middle of a turn and must not call `poll`.
    """

    def __init__(
        self,
        raft: Raft,
        state: ReplicatedState,
        tables: ReplicatedTables,
        session: int,
        config: ServiceConfig = ServiceConfig(),  # noqa: B008 (frozen)
        *,
        stored: int | None = None,
    ) -> None:
        self.raft = raft
        self._requested = ""
        """The leader to which the pending commands and reads were sent."""
        self._eager: dict[str, int] = {}
        raft.eager = self._eager
        self.urgent_tables: frozenset[str] = frozenset()
        """Tables whose commits all members learn at once, because clients follow them anywhere."""
        self.node = raft.node
        self.state = state
        self.tables = tables
        self.on_events: Callable[[tuple[Emitted, ...], bool], None] = _ignore_events
        """Called once per applied transaction, with its events and whether this node proposed it.
        It is not called for entries that were in the log at startup, nor when `done` is about to be
        called, in which case the waiting caller delivers the events.
        """
        self.on_turn: Callable[[str, TurnRequest], None] | None = None
        """Called with each applied turn request and its node, which is empty for this one."""
        self._last_seen_entry = (raft.log.last_term, raft.log.last)
        self.unscoped: dict[str, None] = {}
        """The members that have said that they do not scope idempotency keys."""
        self.spanning = {self.node: None}
        """The members that have announced support for proposals with range reads."""
        self.session = session
        self.config = config
        self.number = 0
        self.pending: dict[int, _PendingCommand] = {}
        self._reads: dict[int, _PendingReads] = {}
        self._joining: _PendingReads | None = None
        # Replies to reads from an earlier session must not be mistaken for replies to current ones.
        self._read_number = session << 32
        self._queue: list[tuple[int, bytes]] = []
        self._attempt = 0
        self._forwards: dict[str, tuple[int, list[bytes]]] = {}
        self._received: dict[str, tuple[int, int]] = {}
        """The session and number of each sender's last `Forward`."""
        self._sends: list[tuple[str, ServiceMessage]] = []
        self._extra: Changes = {}
        self._changed: list[RevisionChange] = []
        self._sweep_at = 0
        self._stage: RaftOutput | None = None
        self._stored_term = raft.term
        self.stores_until = 0
        """The time until which this node is expected to be busy with a large write."""
        self._last_stored = raft.log.last if stored is None else stored
        self._dirty = False
        self._flush_at = 0
        self._compact_to = 0
        self._written = 0
        """The size in bytes of the entries applied since rows were last stored."""
        self._loading = SnapshotTransfers(raft, state, tables, config.chunk_bytes)
        self._receiving: IncomingSnapshot | None = None
        self._latest: SnapshotChunk | None = None
        """The most recent chunk of the snapshot being received."""
        self.now = raft.now

    # --- public interface -------------------------------------------------------------------------

    @property
    def leads(self) -> bool:
        return self.raft.role is RaftRole.LEADER

    @property
    def is_ready_leader(self) -> bool:
        """Whether this node is the leader and has applied everything committed in earlier terms."""
        raft = self.raft
        return self.leads and raft.log.term(raft.applied) == raft.term

    @property
    def is_alone(self) -> bool:
        """Whether this node is the only member of its group, learners included."""
        members = self.raft.configuration
        return (*members.voters, *members.outgoing, *members.learners) == (self.raft.node,)

    @property
    def revision(self) -> int:
        """The revision of the newest transaction applied on this node."""
        return self.state.revision

    def propose(self, make: Callable[[TransactionId, int], Command], done: Done, now: int) -> None:
        """Propose the command that `make` builds from an id and the oldest number in flight.

        `done` receives the outcome or a ConsensusFailure. Raises ConsensusFailure if too many
        commands are in flight, or ProposalTooLarge if the command is too large.
        """
        self.now = now
        if len(self.pending) >= self.config.in_flight:
            raise ConsensusFailure("too many transactions in flight", definite=True)
        self.number += 1
        oldest = next(iter(self.pending), self.number)
        command = make(TransactionId(self.node, self.session, self.number), oldest)
        raw = pack((command,))
        if len(raw) > self.config.command_bytes:
            raise ProposalTooLarge(len(raw))
        times = min(1 + len(raw) // self.config.entry_bytes, self.config.max_timeout_factor)
        entry = _PendingCommand(raw, done, now + times * self.config.give_up_ms, now)
        self._before_request()
        self.pending[self.number] = entry
        self._forward_to_leader(entry)

    def read(self, ready: Ready, now: int) -> None:
        """Call `ready` once everything acknowledged before this call is applied locally (§6.4)."""
        self.now = now
        if self._joining is None:
            config = self.config
            self._before_request()
            self._joining = _PendingReads([], now + config.give_up_ms, now + config.resend_ms)
        self._joining.ready.append(ready)

    def _before_request(self) -> None:
        """Postpone the timeout sweep if nothing is pending, since nothing can expire before the new
        request does.
        """
        if not (self.pending or self._reads or self._joining):
            self._sweep_at = self.now + min(self.config.resend_ms, self.config.give_up_ms)

    def _schedule_resend(self, at: int) -> int:
        """Bring the timeout sweep forward to `at` for an early resend, and return `at`."""
        self._sweep_at = min(self._sweep_at, at)
        return at

    def receive(self, message: ServiceMessage, now: int) -> None:
        """Process a message from another member."""
        self.now = now
        if isinstance(message, Forward | ReadRequest):
            self._eager[message.sender] = now + EAGER_MS
        if isinstance(message, Forward):
            self._handle_forward(message)
        elif isinstance(message, NotLeader):
            for number in message.numbers if message.session == self.session else ():
                self._handle_rejection(number, message.attempt)
        else:
            self.raft.step(message, now)

    def keepalive_messages(self, now: int) -> list[tuple[str, ServiceMessage]]:
        """Return keepalives to send immediately during a long operation.

        The list is empty until the current term is stored.
        """
        return [*self.raft.keepalive_messages(now)] if self.raft.term == self._stored_term else []

    def take_heartbeats(self) -> list[tuple[str, ServiceMessage]]:
        """Return the heartbeats, which may be sent during a `ServiceOutput.write`.

        The list is empty until the current term is stored.
        """
        return [*self.raft.take_heartbeats()] if self.raft.term == self._stored_term else []

    def wakeup(self) -> int:
        """Return the time at which `tick` next has work to do."""
        at = self.raft.wakeup()
        if self.pending or self._reads or self._joining is not None:
            at = min(at, self._sweep_at)
        if self._stage is not None:
            return at  # the rest waits for `written`
        if self._loading.wanted:
            at = min(at, self._loading.due)
        return min(at, self._flush_at) if self._dirty else at

    def tick(self, now: int) -> None:
        """Advance the clock, and resend or fail the requests that have timed out."""
        self.now = now
        self.raft.tick(now)
        if now < self._sweep_at:
            return
        self._sweep_at = now + self.config.sweep_ms
        if now < self.stores_until:  # a large write delays everyone, so extend the deadlines
            now -= (self.config.max_timeout_factor - 1) * self.config.give_up_ms
        for number, entry in list(self.pending.items()):
            if now >= entry.deadline:
                del self.pending[number]
                entry.done(_timeout_failure(entry))
            elif now >= entry.resend:
                self._forward_to_leader(entry)
        joining = self._joining
        if joining is not None and now >= joining.deadline:  # never polled: the disk is stalled
            self._joining = None
            self._complete_reads(joining, ConsensusFailure("no quorum", definite=True))
        for number, reading in list(self._reads.items()):
            if now >= reading.deadline:
                del self._reads[number]
                self._complete_reads(reading, ConsensusFailure("no quorum", definite=True))
            elif now >= reading.resend and not reading.index:
                del self._reads[number]
                self._send_request(reading)

    def abandon(self, reason: str) -> None:
        """Step down and fail all pending requests. The driver must not poll this member again."""
        self.raft.become_follower(self.raft.term, "")
        pending, self.pending = self.pending, {}
        for entry in pending.values():
            entry.done(ConsensusFailure(reason, definite=not entry.open))
        reads = [*self._reads.values(), *filter(None, [self._joining])]
        self._reads, self._joining = {}, None
        for reading in reads:
            self._complete_reads(reading, ConsensusFailure(reason, definite=True))

    def apply_uncommitted(self) -> None:
        """Apply the rest of the log in memory, after `abandon`. A lost leader may have acknowledged
        these entries before it told this member that they were committed."""
        raft = self.raft
        self.on_events = _ignore_events
        for entry in raft.log.entries[raft.applied - raft.log.snapshot_index :]:
            self._apply(entry)
            raft.applied = entry.index

    # --- proposing -------------------------------------------------------------------------------

    def _forward_to_leader(self, entry: _PendingCommand) -> None:
        """Queue a command for the leader, if one is known."""
        # Large commands take longer. Resending one too early would append it to the log several
        # times and add to the delay.
        times = 1 + len(entry.raw) // self.config.light_bytes
        entry.resend = self.now + times * self.config.resend_ms
        leader = self.raft.leader
        if not leader:
            entry.resend = self._schedule_resend(self.now + self.raft.config.heartbeat_ms)
            return
        if not self.leads and leader in self._forwards:
            attempt, commands = self._forwards[leader]
            commands.append(entry.raw)
        else:
            self._attempt = attempt = self._attempt + 1
            if self.leads:
                self._queue.append((attempt, entry.raw))
            else:
                self._forwards[leader] = attempt, [entry.raw]
        entry.open.add(attempt)

    def _handle_forward(self, message: Forward) -> None:
        """Queue or reject commands forwarded by another member.

        Each attempt is handled only once, so that a rejected one is never proposed later.
        """
        this = message.session, message.number
        if this <= self._received.get(message.sender, (0, 0)):
            return
        self._received[message.sender] = this
        if self.leads:
            self._queue.extend((message.number, raw) for raw in message.commands)
            return
        numbers = [command.id.number for raw in message.commands for command in unpack(raw)]
        rejection = NotLeader(self.node, message.session, message.number, tuple(numbers))
        self._sends.append((message.sender, rejection))

    def _handle_rejection(self, number: int, attempt: int) -> None:
        entry = self.pending.get(number)
        if entry is not None:
            entry.open.discard(attempt)
            entry.resend = min(
                entry.resend, self._schedule_resend(self.now + self.raft.config.heartbeat_ms)
            )

    def _propose_queue(self) -> None:
        """Propose the queued commands in as few entries as their size allows."""
        queue, self._queue = self._queue, []
        batch: list[tuple[int, bytes]] = []
        size = 0
        for attempt, raw in queue:
            if batch and size + len(raw) > self.config.entry_bytes:
                self._propose_batch(batch)
                batch, size = [], 0
            batch.append((attempt, raw))
            size += len(raw)
        if batch:
            self._propose_batch(batch)

    def _propose_batch(self, batch: list[tuple[int, bytes]]) -> None:
        data = msgspec.msgpack.encode([raw for _, raw in batch])
        if len(data) > 2 * self.config.entry_bytes:
            self.state.send_keepalives()  # encoding the messages is slow too
        if self.raft.propose(data, self.now) is not None:
            return
        for attempt, raw in batch:
            for command in unpack(raw):
                self._reject_proposal(command.id, attempt)

    def _reject_proposal(self, given: TransactionId, attempt: int) -> None:
        if given.node != self.node:
            rejection = NotLeader(self.node, given.session, attempt, (given.number,))
            self._sends.append((given.node, rejection))
        elif given.session == self.session:
            self._handle_rejection(given.number, attempt)

    # --- driver interface -------------------------------------------------------------------------

    def poll(self, now: int) -> ServiceOutput:
        """Return the driver's next work. `write` is None while a previous write is in progress."""
        self.now = now
        if self.raft.leader != self._requested:
            self._requested = self.raft.leader
            self._resend_pending()
        if self._stage is not None:
            return ServiceOutput(self._take_sends())
        if self._queue:
            self._propose_queue()
        if self._joining is not None:
            joining, self._joining = self._joining, None
            self._send_request(joining)
        if self._loading.wanted:
            self._loading.send_due(now)
        write: Changes | None = None
        while write is None:
            output = self.raft.take()
            if not (output or self._extra or self._final_chunk() or self._flush_due()):
                break
            write = self._process_output(output)
        return ServiceOutput(self._take_sends(), write)

    def _resend_pending(self) -> None:
        """Resend unanswered requests to a new leader without waiting for `resend_ms`.

        Commands that it already has are applied only once.
        """
        if not self._requested:
            return
        for entry in self.pending.values():
            self._forward_to_leader(entry)
        for number, reading in list(self._reads.items()):
            if not reading.index:
                del self._reads[number]
                self._send_request(reading)

    def _take_sends(self) -> list[tuple[str, ServiceMessage]]:
        for leader, (attempt, commands) in self._forwards.items():
            forward = Forward(self.node, self.session, attempt, tuple(commands))
            self._sends.append((leader, forward))
        self._forwards = {}
        sends, self._sends = self._sends, []
        return sends

    def written(self, now: int) -> None:
        """Record that the last `ServiceOutput.write` is durable."""
        self.now = now
        output, self._stage = self._stage, None
        if output is None:
            return
        if output.state is not None:
            self._stored_term = output.state.term
        if output.entries:
            last = output.entries[-1]
            self._last_stored = last.index
            self.raft.persisted(last.index, last.term, now)
        self._sends += output.messages

    def _process_output(self, output: RaftOutput) -> Changes | None:
        self._sends += output.early
        for entry in output.apply:
            self._apply(entry)
        for number, index in output.reads:
            self._read_index(number, index)
        self._serve_reads()
        if (last := self._final_chunk()) is not None:
            self._install(last, output)
        for chunk in output.chunks and since_last_restart(output.chunks):
            self._receive_chunk(chunk)
        for to, index, offset, round_number in output.snapshots:
            self._loading.wanted[to] = index, offset, round_number
        stored = output.state is not None or output.truncate is not None or output.entries
        if not stored and not self._extra and not self._flush_due():
            self._sends += output.messages
            return None
        self._stage = output
        changes, self._extra = self._extra, {}
        write_output(changes, output, self._last_stored)
        if output.truncate is not None:
            self._last_stored = output.truncate - 1
        if self._flush_due() or len(self._changed) >= self.config.flush_changes:
            if self._latest is not None and not self.raft.lacks(self._latest):
                changes.update(self._discard_snapshot())
            changes.update(self.tables.take_rows())
            for change in self._changed:
                write_change(changes, change, change.revision - WINDOW)
            while self.state.dropped:
                changes[CHANGES, self.state.dropped.pop()] = None
            self._changed = []
            write_applied(changes, self.state, self.raft.applied)
            self._dirty = False
            self._compact(changes)
        return changes

    def compact_through(self, index: int) -> None:
        """Have the next write discard the applied entries up to `index`, however few they are."""
        self._compact_to, self._dirty, self._flush_at = index, True, 0

    def empty_log(self) -> bool:
        """Have an idle leader store its rows and drop its entries. Return whether it has."""
        raft = self.raft
        if (
            self.pending
            or self._stage is not None
            or not self.is_ready_leader
            or raft.applied < raft.log.last
        ):
            return False
        if self._dirty or raft.log.entries:
            self.compact_through(raft.applied)
            return False
        return True

    def _flush_due(self) -> bool:
        return self._dirty and self.now >= self._flush_at

    def _compact(self, changes: Changes) -> None:
        """Compact a long log, discarding only entries that `changes` records as applied."""
        log, awaited = self.raft.log, self._loading.awaited(self.config.retained_entries, self.now)
        before, written, self._written = log.snapshot_index, self._written, 0
        config = self.config
        if self.is_alone and log.size > config.lone_log_bytes:
            config = replace(config, log_bytes=min(config.log_bytes, config.lone_log_bytes))
        wanted = compaction_index(log, self.raft.applied, written, config)
        self.raft.compact(min(max(wanted, self._compact_to), awaited))
        if log.snapshot_index > before:
            write_snapshot(changes, log, before)

    # --- applying --------------------------------------------------------------------------------

    def _apply(self, entry: Entry) -> None:
        if not self._dirty:
            self._dirty, self._flush_at = True, self.now + self.config.flush_ms
        if entry.kind != "data":
            return
        self._written += len(entry.data)
        for raw in msgspec.msgpack.decode(entry.data, type=list[bytes]):
            for command in unpack(raw):
                before = self.state.revision
                outcome = self.state.apply(command)
                if self.state.revision > before:
                    self._changed.append(self.state.changes[-1])
                    if isinstance(command, Proposal) and command.events:
                        self._publish_events(entry, command)
                    if isinstance(command, Proposal) and self.urgent_tables:
                        self._flush_if_urgent(command)
                if isinstance(command, Proposal) and command.turn and outcome.refused != REPEATED:
                    self._announce_turn(entry, command.id.node, command.turn)
                self._complete_proposal(outcome)

    def _flush_if_urgent(self, proposal: Proposal) -> None:
        if self.leads and any(table in self.urgent_tables for table, _, _ in proposal.writes):
            self._eager.update(dict.fromkeys(self.raft.progress, self.now + EAGER_MS))

    def _announce_turn(self, entry: Entry, node: str, request: TurnRequest) -> None:
        if self.on_turn is not None and (entry.term, entry.index) > self._last_seen_entry:
            self.on_turn("" if node == self.node else node, request)

    def _publish_events(self, entry: Entry, proposal: Proposal) -> None:
        own = self._is_own(proposal.id)
        awaited = own and proposal.id.number in self.pending
        if not awaited and (entry.term, entry.index) > self._last_seen_entry:
            self.on_events(proposal.events, own)

    def _is_own(self, given: TransactionId) -> bool:
        return given.node == self.node and given.session == self.session

    def _complete_proposal(self, outcome: CommandOutcome) -> None:
        if self._is_own(outcome.id):
            entry = self.pending.pop(outcome.id.number, None)
            if entry is not None:
                entry.done(outcome)

    # --- reads -----------------------------------------------------------------------------------

    def _send_request(self, reading: _PendingReads) -> None:
        reading.resend = self.now + self.config.resend_ms
        self._read_number += 1
        self._reads[self._read_number] = reading
        self.raft.read(self._read_number, self.now)

    def _read_index(self, number: int, index: int) -> None:
        reading = self._reads.get(number)
        if reading is None:
            return
        if index:
            reading.index = index
        else:  # no leader, or a new one: retry soon
            reading.resend = self._schedule_resend(self.now + self.config.sweep_ms)

    def _serve_reads(self) -> None:
        applied = self.raft.applied
        for number, reading in list(self._reads.items()):
            if reading.index and reading.index <= applied:
                del self._reads[number]
                self._complete_reads(reading, None)

    @staticmethod
    def _complete_reads(reading: _PendingReads, failure: ConsensusFailure | None) -> None:
        for ready in reading.ready:
            ready(failure)

    # --- snapshots -------------------------------------------------------------------------------

    def _receive_chunk(self, chunk: SnapshotChunk) -> None:
        if not self.raft.lacks(chunk):
            return  # the log has caught up in the meantime
        begins = chunk.offset == 0
        if begins:
            self._receiving = IncomingSnapshot()
        if self._receiving is not None:
            rows = self._receiving.feed(chunk.data)
            self._extra.update(self.tables.stage(rows, begins))
            self._latest = chunk

    def _final_chunk(self) -> SnapshotChunk | None:
        """Return the snapshot's final chunk if it has arrived, or None."""
        return self._latest if self._latest is not None and self._latest.done else None

    def _discard_snapshot(self) -> Changes:
        """Discard the staged rows of a snapshot that the log has caught up with."""
        self._receiving = self._latest = None
        return self.tables.give_up()

    def _install(self, chunk: SnapshotChunk, output: RaftOutput) -> None:
        """Replace the current state with a snapshot whose rows are all stored."""
        if not self.raft.lacks(chunk):
            self._extra.update(self._discard_snapshot())
            return
        whole, self._receiving, self._latest = self._receiving, None, None
        assert whole is not None
        output.truncate, output.entries = None, []  # superseded by the snapshot
        old, before = self.state.changes, self.raft.log
        forgotten: Changes = {(CHANGES, change.revision): None for change in old}
        forgotten.update({(LOG, i): None for i in range(before.first, self._last_stored + 1)})
        forgotten.update({(CHANGES, revision): None for revision in self.state.dropped})
        self.state.dropped.clear()
        self._loading.forget()
        self.state.restore(whole.state, whole.changes)
        self._extra.update(self.tables.install(self.state.revision))
        self.raft.on_snapshot_installed(chunk, self.now)
        self._extra.update(forgotten)
        write_snapshot(self._extra, self.raft.log, self.raft.log.snapshot_index)
        self._last_stored = self.raft.log.last
        self._changed = list(whole.changes)
        self._dirty, self._flush_at = True, self.now
        for number, entry in list(self.pending.items()):
            given = TransactionId(self.node, self.session, number)
            known = self.state.known(given)
            if known is not None:
                del self.pending[number]
                rejected = "" if known else "conflict"
                entry.done(CommandOutcome(given, known, rejected))


def _ignore_events(_events: tuple[Emitted, ...], _own: bool) -> None:
    return


def _timeout_failure(entry: _PendingCommand) -> ConsensusFailure:
    if not entry.open:
        return ConsensusFailure("no quorum: the write was not proposed", definite=True)
    return ConsensusFailure(
        "no response from a quorum: the write may have happened", definite=False
    )
