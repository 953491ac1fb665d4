"""The sans-I/O consensus service, which connects Raft, its storage and the replicated state.

A driver calls `poll`, sends the messages, stores `ServiceOutput.write` durably in one transaction
and calls `written`, until no work is left. Proposals that arrive during a write are batched into
the next entry and share its sync.

Compacted entries are deleted in the transaction that stores the next entries, and deleting a large
row reads all of its pages. The log is therefore compacted incrementally, so that a small write does
not wait for the deletion of many large entries.

A proposal is resent until it is applied or times out, and the replicated state discards duplicates.
A failure is *definite* only if every attempt was rejected, so that no log can contain the command.
"""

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
from .proposal import (
    Command,
    Emitted,
    Proposal,
    TransactionId,
    TurnRequest,
    pack,
    size_without_history,
    unpack,
)
from .replicated_state import (
    REPEATED,
    WINDOW,
    CommandOutcome,
    ReplicatedState,
    RevisionChange,
    StateTables,
)
from .settings import ServiceConfig as ServiceConfig
from .snapshot_chunks import IncomingSnapshot, SnapshotRow, since_last_restart
from .snapshot_transfer import SnapshotSource, SnapshotTransfers


def compaction_index(log: RaftLog, applied: int, written: int, config: ServiceConfig) -> int:
    """Return the index up to which to compact now, or `log.snapshot_index` to compact nothing.

    `written` is the number of bytes applied since the last compaction. More than that may be
    discarded, so that the log stays bounded.
    """
    is_oversized = log.size > config.log_bytes
    if not is_oversized and len(log.entries) <= config.log_entries:
        return log.snapshot_index
    retained = _entries_to_retain(log, applied, config) if is_oversized else config.retained_entries
    index = log.snapshot_index
    remaining_bytes = max(config.compaction_bytes, 2 * written)
    last = min(applied - retained, index + config.log_entries)
    while index < last and remaining_bytes > 0:
        remaining_bytes -= len(log.entries[index - log.snapshot_index].data)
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

    def stage(self, rows: Iterable[SnapshotRow], begin: bool) -> Changes:
        """Stage snapshot rows alongside the current ones, and return the changes to store.

        `begin` marks the first rows of a snapshot.
        """

    def give_up(self) -> Changes:
        """Discard the staged rows and return the changes to store."""

    def install(self, revision: int) -> Changes:
        """Replace all rows with the staged ones, which must already be stored.

        Returns the changes to store together with the snapshot's state.
        """


COMMIT_NOTICE_MS = 1_000
"""How long after its last request a member is notified of commits immediately."""


ProposalCallback = Callable[[CommandOutcome | ConsensusFailure], None]
"""Receives the outcome of a proposal, or its failure."""
ReadCallback = Callable[[ConsensusFailure | None], None]
"""Receives None once a read may be served, or its failure."""


@dataclass(slots=True)
class _PendingCommand:
    """A command proposed by this node that has not been applied yet."""

    raw: bytes
    done: ProposalCallback
    deadline: int
    resend_at: int
    open_attempts: set[int] = field(default_factory=set)
    """The attempts that were not rejected. Any of them may have appended the command to a log."""


@dataclass(slots=True)
class _PendingReads:
    """Reads that share one read index."""

    callbacks: list[ReadCallback]
    deadline: int
    resend_at: int
    index: int = 0
    """The read index, or 0 until the leader has sent it."""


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
        self._requested_leader = ""
        """The leader to which the pending commands and reads were sent."""
        self._notify_commits_until: dict[str, int] = {}
        raft.notify_commits_until = self._notify_commits_until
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
        self._last_entry_at_startup = (raft.log.last_term, raft.log.last)
        self.session = session
        self.config = config
        self.number = 0  # of this session's last proposal
        self.pending: dict[int, _PendingCommand] = {}
        self._reads: dict[int, _PendingReads] = {}
        """The reads that wait for their read index or for it to be applied, by read number."""
        self._unsent_reads: _PendingReads | None = None
        """The reads that will share the next request for a read index."""
        # Replies to reads from an earlier session must not be mistaken for replies to current ones.
        self._read_number = session << 32
        self._queue: list[tuple[int, bytes]] = []  # the leader's next entry: (attempt, command)
        self._attempt = 0
        self._forwards: dict[str, tuple[int, list[bytes]]] = {}
        """Per leader, the attempt number and the commands of the next `Forward`."""
        self._received: dict[str, tuple[int, int]] = {}
        """The session and number of each sender's last `Forward`."""
        self._sends: list[tuple[str, ServiceMessage]] = []
        self._snapshot_writes: Changes = {}
        """Changes from a received snapshot, which the next write stores."""
        self._unflushed_changes: list[RevisionChange] = []
        self._sweep_at = 0  # when `tick` next looks for requests to resend or fail
        self._output_being_stored: RaftOutput | None = None
        """The output whose write is in progress. Its messages wait for `written`."""
        self._stored_term = raft.term
        self.stores_until = 0
        """The time until which this node is expected to be busy with a large write."""
        self._patient_until = 0
        """The time until which no request times out, because it may queue behind a huge command."""
        self._last_stored = raft.log.last if stored is None else stored
        self._dirty = False  # whether entries were applied since the rows were last stored
        self._flush_at = 0
        """While `_dirty`: the time by which the applied rows are stored."""
        self._compact_to = 0
        self._applied_bytes = 0
        """The size in bytes of the entries applied since rows were last stored."""
        self._outgoing_snapshots = SnapshotTransfers(raft, state, tables, config.chunk_bytes)
        self._incoming_snapshot: IncomingSnapshot | None = None
        self._latest_chunk: SnapshotChunk | None = None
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

    def propose(
        self, make: Callable[[TransactionId, int], Command], done: ProposalCallback, now: int
    ) -> None:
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
            if (size := size_without_history(command)) > self.config.command_bytes:
                raise ProposalTooLarge(size, self.config.command_bytes)
            if len(raw) > self.config.command_bytes_with_history:
                raise ProposalTooLarge(len(raw), self.config.command_bytes_with_history)
        timeout_factor = min(
            1 + len(raw) // self.config.entry_bytes, self.config.max_timeout_factor
        )
        pending = _PendingCommand(raw, done, now + timeout_factor * self.config.timeout_ms, now)
        self._before_request()
        self.pending[self.number] = pending
        self._forward_to_leader(pending)

    def read(self, ready: ReadCallback, now: int) -> None:
        """Call `ready` once everything acknowledged before this call is applied locally (§6.4)."""
        self.now = now
        if self._unsent_reads is None:
            config = self.config
            self._before_request()
            self._unsent_reads = _PendingReads([], now + config.timeout_ms, now + config.resend_ms)
        self._unsent_reads.callbacks.append(ready)

    def _before_request(self) -> None:
        """Postpone the timeout sweep if nothing is pending, since nothing can expire before the new
        request does.
        """
        if not (self.pending or self._reads or self._unsent_reads):
            self._sweep_at = self.now + min(self.config.resend_ms, self.config.timeout_ms)

    def _schedule_resend(self, at: int) -> int:
        """Bring the timeout sweep forward to `at` for an early resend, and return `at`."""
        self._sweep_at = min(self._sweep_at, at)
        return at

    def receive(self, message: ServiceMessage, now: int) -> None:
        """Process a message from another member."""
        self.now = now
        if isinstance(message, Forward | ReadRequest):
            self._notify_commits_until[message.sender] = now + COMMIT_NOTICE_MS
        if isinstance(message, Forward):
            self._handle_forward(message)
        elif isinstance(message, NotLeader):
            if message.session == self.session:  # numbers of an earlier run mean other commands
                for number in message.numbers:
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
        """Return the time at which `tick` or `poll` next has work to do."""
        at = self.raft.wakeup()
        if self.pending or self._reads or self._unsent_reads is not None:
            at = min(at, self._sweep_at)
        if self._output_being_stored is not None:
            return at  # the rest waits for `written`
        if self._outgoing_snapshots.requests:
            at = min(at, self._outgoing_snapshots.due)
        return min(at, self._flush_at) if self._dirty else at

    def tick(self, now: int) -> None:
        """Advance the clock, and resend or fail the requests that have timed out."""
        self.now = now
        self.raft.tick(now)
        if now < self._sweep_at:
            return
        self._sweep_at = now + self.config.sweep_ms
        if now < self.stores_until:  # a large write delays everyone, so extend the deadlines
            now -= (self.config.max_timeout_factor - 1) * self.config.timeout_ms
        is_patient = self.now < self._patient_until
        for number, pending in list(self.pending.items()):
            if now >= pending.deadline and not is_patient:
                del self.pending[number]
                pending.done(_timeout_failure(pending))
            elif now >= pending.resend_at:
                self._forward_to_leader(pending)
        unsent = self._unsent_reads
        # If it was never polled, the disk is stalled.
        if unsent is not None and now >= unsent.deadline and not is_patient:
            self._unsent_reads = None
            self._complete_reads(unsent, ConsensusFailure("no quorum", definite=True))
        for number, reads in list(self._reads.items()):
            if now >= reads.deadline and not is_patient:
                del self._reads[number]
                self._complete_reads(reads, ConsensusFailure("no quorum", definite=True))
            elif now >= reads.resend_at and not reads.index:
                del self._reads[number]
                self._request_read_index(reads)

    def abandon(self, reason: str) -> None:
        """Step down and fail all pending requests. The driver must not poll this member again."""
        self.raft.become_follower(self.raft.term, "")
        abandoned, self.pending = self.pending, {}
        for entry in abandoned.values():
            entry.done(ConsensusFailure(reason, definite=not entry.open_attempts))
        all_reads = list(self._reads.values())
        if self._unsent_reads is not None:
            all_reads.append(self._unsent_reads)
        self._reads = {}
        self._unsent_reads = None
        for reads in all_reads:
            self._complete_reads(reads, ConsensusFailure(reason, definite=True))

    def apply_uncommitted(self) -> None:
        """Apply the rest of the log in memory, after `abandon`. A lost leader may have acknowledged
        these entries before it told this member that they were committed."""
        raft = self.raft
        self.on_events = _ignore_events
        for entry in raft.log.entries[raft.applied - raft.log.snapshot_index :]:
            self._apply(entry)
            raft.applied = entry.index

    # --- proposing -------------------------------------------------------------------------------

    def _forward_to_leader(self, pending: _PendingCommand) -> None:
        """Queue a command for the leader, if one is known."""
        # Large commands take longer. Resending one too early would append it to the log several
        # times and add to the delay.
        timeout_factor = 1 + len(pending.raw) // self.config.resend_step_bytes
        pending.resend_at = self.now + timeout_factor * self.config.resend_ms
        leader = self.raft.leader
        if not leader:
            pending.resend_at = self._schedule_resend(self.now + self.raft.config.heartbeat_ms)
            return
        if not self.leads and leader in self._forwards:
            # Share the `Forward` that is about to be sent, and its attempt number.
            attempt, commands = self._forwards[leader]
            commands.append(pending.raw)
        else:
            self._attempt += 1
            attempt = self._attempt
            if self.leads:
                self._queue.append((attempt, pending.raw))
            else:
                self._forwards[leader] = attempt, [pending.raw]
        pending.open_attempts.add(attempt)

    def _handle_forward(self, message: Forward) -> None:
        """Queue or reject commands forwarded by another member.

        Each attempt is handled only once, so that a rejected one is never proposed later.
        """
        attempt_id = message.session, message.number
        if attempt_id <= self._received.get(message.sender, (0, 0)):
            return
        self._received[message.sender] = attempt_id
        if self.leads:
            self._queue.extend((message.number, raw) for raw in message.commands)
            return
        numbers = [command.id.number for raw in message.commands for command in unpack(raw)]
        rejection = NotLeader(self.node, message.session, message.number, tuple(numbers))
        self._sends.append((message.sender, rejection))

    def _handle_rejection(self, number: int, attempt: int) -> None:
        """Record that an attempt to send command `number` reached no log, and resend it soon."""
        pending = self.pending.get(number)
        if pending is not None:
            pending.open_attempts.discard(attempt)
            pending.resend_at = min(
                pending.resend_at, self._schedule_resend(self.now + self.raft.config.heartbeat_ms)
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
        """Append one entry with the commands, or reject them all if Raft accepts none now."""
        data = msgspec.msgpack.encode([raw for _, raw in batch])
        if len(data) > 2 * self.config.entry_bytes:
            self.state.send_keepalives()  # encoding the messages is slow too
        if self.raft.propose(data, self.now) is not None:
            return
        for attempt, raw in batch:
            for command in unpack(raw):
                self._reject_proposal(command.id, attempt)

    def _reject_proposal(self, transaction_id: TransactionId, attempt: int) -> None:
        """Tell a command's node, which may be this one, that the attempt reached no log."""
        if transaction_id.node != self.node:
            rejection = NotLeader(
                self.node, transaction_id.session, attempt, (transaction_id.number,)
            )
            self._sends.append((transaction_id.node, rejection))
        elif transaction_id.session == self.session:
            self._handle_rejection(transaction_id.number, attempt)

    # --- driver interface -------------------------------------------------------------------------

    def poll(self, now: int) -> ServiceOutput:
        """Return the driver's next work. `write` is None while a previous write is in progress."""
        self.now = now
        if self.raft.leader != self._requested_leader:
            self._requested_leader = self.raft.leader
            self._resend_pending()
        if self._output_being_stored is not None:
            return ServiceOutput(self._take_sends())
        if self._queue:
            self._propose_queue()
        if self._unsent_reads is not None:
            unsent, self._unsent_reads = self._unsent_reads, None
            self._request_read_index(unsent)
        if self._outgoing_snapshots.requests:
            self._outgoing_snapshots.send_due(now)
        write: Changes | None = None
        while write is None:
            output = self.raft.take()
            if not (output or self._snapshot_writes or self._final_chunk() or self._flush_due()):
                break
            write = self._process_output(output)
        return ServiceOutput(self._take_sends(), write)

    def _resend_pending(self) -> None:
        """Resend unanswered requests to a new leader without waiting for `resend_ms`.

        Commands that it already has are applied only once.
        """
        if not self._requested_leader:
            return
        for entry in self.pending.values():
            self._forward_to_leader(entry)
        for number, reads in list(self._reads.items()):
            if not reads.index:
                del self._reads[number]
                self._request_read_index(reads)

    def _take_sends(self) -> list[tuple[str, ServiceMessage]]:
        """Return the queued messages, with one `Forward` per leader for the queued commands."""
        for leader, (attempt, commands) in self._forwards.items():
            forward = Forward(self.node, self.session, attempt, tuple(commands))
            self._sends.append((leader, forward))
        self._forwards = {}
        sends, self._sends = self._sends, []
        return sends

    def written(self, now: int) -> None:
        """Record that the last `ServiceOutput.write` is durable."""
        self.now = now
        output, self._output_being_stored = self._output_being_stored, None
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
        """Apply one `RaftOutput`, and return what must be stored before its messages are sent.

        Returns None if nothing must be stored. The messages are then queued at once.
        """
        self._sends += output.early
        for entry in output.apply:
            self._apply(entry)
        for number, index in output.reads:
            self._on_read_index(number, index)
        self._serve_reads()
        if (final_chunk := self._final_chunk()) is not None:
            self._install(final_chunk, output)
        if output.chunks:
            for chunk in since_last_restart(output.chunks):
                self._receive_chunk(chunk)
        for to, index, offset, round_number in output.snapshots:
            self._outgoing_snapshots.requests[to] = index, offset, round_number
        must_store = output.state is not None or output.truncate is not None or output.entries
        if not must_store and not self._snapshot_writes and not self._flush_due():
            self._sends += output.messages
            return None
        self._output_being_stored = output
        changes, self._snapshot_writes = self._snapshot_writes, {}
        write_output(changes, output, self._last_stored)
        if output.truncate is not None:
            self._last_stored = output.truncate - 1
        # The rows, the conflict window and the applied index are stored together, so that a restart
        # reapplies exactly the entries that the rows lack.
        if self._flush_due() or len(self._unflushed_changes) >= self.config.flush_changes:
            if self._latest_chunk is not None and not self.raft.lacks(self._latest_chunk):
                changes.update(self._discard_snapshot())
            changes.update(self.tables.take_rows())
            for change in self._unflushed_changes:
                write_change(changes, change, change.revision - WINDOW)
            while self.state.dropped:
                changes[CHANGES, self.state.dropped.pop()] = None
            self._unflushed_changes = []
            write_applied(changes, self.state, self.raft.applied)
            self._dirty = False
            self._compact(changes)
        return changes

    def compact_through(self, index: int) -> None:
        """Have the next write discard the applied entries up to `index`, however few they are."""
        self._compact_to = index
        self._dirty = True
        self._flush_at = 0

    def empty_log(self) -> bool:
        """Make an idle leader store its rows and drop its entries.

        Returns True once that is done. Until then, call it again after each write.
        """
        raft = self.raft
        if (
            self.pending
            or self._output_being_stored is not None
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
        log = self.raft.log
        max_index = self._outgoing_snapshots.compaction_limit(
            self.config.retained_entries, self.now
        )
        before = log.snapshot_index
        written, self._applied_bytes = self._applied_bytes, 0
        config = self.config
        if self.is_alone and log.size > config.lone_log_bytes:
            config = replace(config, log_bytes=min(config.log_bytes, config.lone_log_bytes))
        wanted = compaction_index(log, self.raft.applied, written, config)
        self.raft.compact(min(max(wanted, self._compact_to), max_index))
        if log.snapshot_index > before:
            write_snapshot(changes, log, before)

    # --- applying --------------------------------------------------------------------------------

    def _apply(self, entry: Entry) -> None:
        """Apply the commands of a committed entry, and notify those who wait for them."""
        if not self._dirty:
            self._dirty = True
            self._flush_at = self.now + self.config.flush_ms
        if entry.kind != "data":
            return
        self._applied_bytes += len(entry.data)
        for raw in msgspec.msgpack.decode(entry.data, type=list[bytes]):
            for command in unpack(raw):
                before = self.state.revision
                outcome = self.state.apply(command)
                if self.state.revision > before:
                    self._note_change(self.state.changes[-1])
                    if isinstance(command, Proposal) and command.events:
                        self._publish_events(entry, command)
                    if isinstance(command, Proposal) and self.urgent_tables:
                        self._notify_all_if_urgent(command)
                if isinstance(command, Proposal) and command.turn and outcome.rejection != REPEATED:
                    self._announce_turn(entry, command.id.node, command.turn)
                self._complete_proposal(outcome)

    def _note_change(self, change: RevisionChange) -> None:
        self._unflushed_changes.append(change)
        allowed_ms = 2 * len(change.keys) // self.config.rows_per_ms  # to apply and to store
        if allowed_ms > self.config.timeout_ms:
            self._patient_until = max(self._patient_until, self.now + allowed_ms)

    def _notify_all_if_urgent(self, proposal: Proposal) -> None:
        """If a proposal writes an urgent table, send all members the commit index at once."""
        if self.leads and any(table in self.urgent_tables for table, _, _ in proposal.writes):
            self._notify_commits_until.update(
                dict.fromkeys(self.raft.progress, self.now + COMMIT_NOTICE_MS)
            )

    def _announce_turn(self, entry: Entry, node: str, request: TurnRequest) -> None:
        """Report a turn request, unless it is replayed from the log that this node started with."""
        if self.on_turn is not None and (entry.term, entry.index) > self._last_entry_at_startup:
            self.on_turn("" if node == self.node else node, request)

    def _publish_events(self, entry: Entry, proposal: Proposal) -> None:
        """Deliver a proposal's events, unless a local caller will or the entry is a replay."""
        own = self._is_own(proposal.id)
        awaited = own and proposal.id.number in self.pending
        if not awaited and (entry.term, entry.index) > self._last_entry_at_startup:
            self.on_events(proposal.events, own)

    def _is_own(self, transaction_id: TransactionId) -> bool:
        return transaction_id.node == self.node and transaction_id.session == self.session

    def _complete_proposal(self, outcome: CommandOutcome) -> None:
        if self._is_own(outcome.id):
            entry = self.pending.pop(outcome.id.number, None)
            if entry is not None:
                entry.done(outcome)

    # --- reads -----------------------------------------------------------------------------------

    def _request_read_index(self, reads: _PendingReads) -> None:
        reads.resend_at = self.now + self.config.resend_ms
        self._read_number += 1
        self._reads[self._read_number] = reads
        self.raft.read(self._read_number, self.now)

    def _on_read_index(self, number: int, index: int) -> None:
        """Record the read index of request `number`. Index 0 means that it was rejected."""
        reads = self._reads.get(number)
        if reads is None:
            return
        if index:
            reads.index = index
        else:  # no leader, or a new one: retry soon
            reads.resend_at = self._schedule_resend(self.now + self.config.sweep_ms)

    def _serve_reads(self) -> None:
        applied = self.raft.applied
        for number, reads in list(self._reads.items()):
            if reads.index and reads.index <= applied:
                del self._reads[number]
                self._complete_reads(reads, None)

    @staticmethod
    def _complete_reads(reads: _PendingReads, failure: ConsensusFailure | None) -> None:
        for ready in reads.callbacks:
            ready(failure)

    # --- snapshots -------------------------------------------------------------------------------

    def _receive_chunk(self, chunk: SnapshotChunk) -> None:
        """Stage the rows of a snapshot chunk, to be stored by the next write."""
        if not self.raft.lacks(chunk):
            return  # the log has caught up in the meantime
        begins = chunk.offset == 0
        if begins:
            self._incoming_snapshot = IncomingSnapshot()
        if self._incoming_snapshot is not None:
            rows = self._incoming_snapshot.feed(chunk.data)
            self._snapshot_writes.update(self.tables.stage(rows, begins))
            self._latest_chunk = chunk

    def _final_chunk(self) -> SnapshotChunk | None:
        """Return the snapshot's final chunk if it has arrived, or None."""
        return (
            self._latest_chunk
            if self._latest_chunk is not None and self._latest_chunk.done
            else None
        )

    def _discard_snapshot(self) -> Changes:
        """Discard the staged rows of a snapshot that the log has caught up with."""
        self._incoming_snapshot = self._latest_chunk = None
        return self.tables.give_up()

    def _install(self, chunk: SnapshotChunk, output: RaftOutput) -> None:
        """Replace the current state with a snapshot whose rows are all stored."""
        if not self.raft.lacks(chunk):
            self._snapshot_writes.update(self._discard_snapshot())
            return
        snapshot = self._incoming_snapshot
        self._incoming_snapshot = self._latest_chunk = None
        assert snapshot is not None
        output.truncate, output.entries = None, []  # superseded by the snapshot
        deletions: Changes = {(CHANGES, change.revision): None for change in self.state.changes}
        for index in range(self.raft.log.first, self._last_stored + 1):
            deletions[LOG, index] = None
        deletions.update({(CHANGES, revision): None for revision in self.state.dropped})
        self.state.dropped.clear()
        self._outgoing_snapshots.forget()
        self.state.restore(snapshot.state, snapshot.changes)
        self._snapshot_writes.update(self.tables.install(self.state.revision))
        self.raft.on_snapshot_installed(chunk, self.now)
        self._snapshot_writes.update(deletions)
        write_snapshot(self._snapshot_writes, self.raft.log, self.raft.log.snapshot_index)
        self._last_stored = self.raft.log.last
        self._unflushed_changes = list(snapshot.changes)
        self._dirty = True
        self._flush_at = self.now
        # This node will never apply the entries in the snapshot, so the outcomes of its commands
        # among them come from the session table.
        for number, pending in list(self.pending.items()):
            transaction_id = TransactionId(self.node, self.session, number)
            revision = self.state.outcome_revision(transaction_id)
            if revision is not None:
                del self.pending[number]
                rejection = "" if revision else "conflict"
                pending.done(CommandOutcome(transaction_id, revision, rejection))


def _ignore_events(_events: tuple[Emitted, ...], _own: bool) -> None:
    return


def _timeout_failure(pending: _PendingCommand) -> ConsensusFailure:
    """Return the failure of a timed-out command, which is definite if no log can contain it."""
    if not pending.open_attempts:
        return ConsensusFailure("no quorum: the write was not proposed", definite=True)
    return ConsensusFailure(
        "no response from a quorum: the write may have happened", definite=False
    )
