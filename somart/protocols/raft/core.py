"""Raft as a state machine: inputs in, one `RaftOutput` per turn out; no clock, no socket, no disk.

The algorithm is that of Ongaro, Consensus: Bridging Theory and Practice (2014), to which all
sections (§) in brackets refer. The driver stores `RaftOutput.state`, `truncate` and `entries` in
one synced transaction, reports that with `persisted`, and only then sends `messages`; the `early`
ones may be sent before. It carries out each output to its end before the next one.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from random import Random

from . import leader
from .config_entries import configuration_entry
from .follower_progress import Progress
from .log import RaftLog
from .messages import (
    NO_ANSWER,
    Append,
    AppendReply,
    Configuration,
    Entry,
    Heartbeat,
    HeartbeatReply,
    RaftMessage,
    ReadReply,
    ReadRequest,
    SnapshotChunk,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)


class RaftRole(Enum):
    FOLLOWER = "follower"
    PRECANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True)
class RaftConfig:
    """Times in milliseconds. An election begins after one to two `election_ms` of silence, and is
    repeated after half of that: so even after a split vote there is a leader within 2 s by
    default."""

    election_ms: int = 700
    heartbeat_ms: int = 105
    append_bytes: int = 256 * 1024
    window: int = 64
    lease_reads_assuming_clock_drift_below_ms: int | None = None
    """If given, the leader answers reads without asking the others, as long as a quorum has
    answered within `election_ms` minus this time (§6.4.1). Reads may then be stale if clocks drift
    further apart."""


@dataclass(frozen=True, slots=True)
class HardState:
    """What must survive a restart, apart from the log."""

    term: int = 0
    vote: str = ""


@dataclass(slots=True)
class RaftOutput:
    """What the driver has to do now, in the order of the fields."""

    early: list[tuple[str, RaftMessage]] = field(default_factory=list)
    state: HardState | None = None
    truncate: int | None = None
    """Delete the stored entries from this index on before storing `entries`."""
    entries: list[Entry] = field(default_factory=list)
    chunks: list[SnapshotChunk] = field(default_factory=list)
    """Pieces of a snapshot to store. After the last one the driver installs the snapshot, and calls
    `on_snapshot_installed`."""
    messages: list[tuple[str, RaftMessage]] = field(default_factory=list)
    apply: list[Entry] = field(default_factory=list)
    reads: list[tuple[int, int]] = field(default_factory=list)
    """Pairs of the number of a read and an index: the read may be answered when the entry at
    `index` is applied. Index 0: refused, to be asked again."""
    snapshots: list[tuple[str, int, int, int]] = field(default_factory=list)
    """Pieces of snapshots to read: receiver, index of the snapshot (0: the newest), offset and
    round. The driver answers with `send_snapshot_chunk`."""

    def __bool__(self) -> bool:
        return any(
            (
                self.early,
                self.state,
                self.truncate,
                self.entries,
                self.chunks,
                self.messages,
                self.apply,
                self.reads,
                self.snapshots,
            )
        )


@dataclass(slots=True)
class ReadRound:
    """Reads that may be answered after one round of heartbeats."""

    number: int
    index: int
    reads: list[tuple[str, int]] = field(default_factory=list)


class Raft:
    """One member of the group. `now` in all calls is in ms, by a clock that never goes back."""

    def __init__(
        self,
        node: str,
        config: RaftConfig,
        rng: Random,
        now: int,
        *,
        state: HardState = HardState(),
        log: RaftLog | None = None,
        applied: int = 0,
    ) -> None:
        self.node = node
        self.config = config
        self.rng = rng
        self.now = now
        self.term, self.vote = state.term, state.vote
        self.log = log or RaftLog()
        self.stable = self.log.last
        self.commit = max(applied, self.log.snapshot_index)
        self.applied = self.commit
        self.role = RaftRole.FOLLOWER
        self.leader = ""
        self.progress: dict[str, Progress] = {}
        self.votes: dict[str, bool] = {}
        self.contact = now - 2 * config.election_ms
        # Under leases: somebody may rely on an answer that was given before the restart.
        leased = config.lease_reads_assuming_clock_drift_below_ms is not None and state.term > 0
        self.promised = now + config.election_ms if leased else now
        self.leases = True
        self.deadline = 0
        self.beat = 0
        self.quorum_check = 0
        self.transferee = ""
        self.transfer_deadline = 0
        self.round = 0
        self.round_started: dict[int, int] = {}
        self.rounds: list[ReadRound] = []
        self.early_reads: list[tuple[str, int]] = []
        self.owes = 0
        """The last entry that this member once acknowledged, according to others. If its data are
        an older copy, it neither votes nor stands for election before it has that entry again."""
        self.divergence = ""
        """How this log contradicts the leader's in what is committed; empty while it does not. Only
        a disk that has lost synced data causes that. The member then takes no further part."""
        self.eager: dict[str, int] | None = None
        """By member until when it is told at once which entries are committed; None: all members
        always are."""
        self.out = RaftOutput()
        self._saved = state
        self._incoming: tuple[int, int] = (0, 0)
        self._signed = now
        self.reset_deadline()

    # --- what is asked of it ---------------------------------------------------------------------

    @property
    def configuration(self) -> Configuration:
        """The configuration in force: the latest one in the log, committed or not (§4.1)."""
        return self.log.configuration(self.log.last)

    def take(self) -> RaftOutput:
        """What the driver has to do, since the last call."""
        if self.role is RaftRole.LEADER:
            leader.broadcast_commit(self)
        if self.term != self._saved.term or self.vote != self._saved.vote:
            self._saved = self.out.state = HardState(self.term, self.vote)
            self.out.messages[:0] = self.out.early  # no word of a term that may be forgotten
            self.out.early = []
        upto = min(self.commit, self.stable)
        if upto > self.applied:
            self.out.apply = list(self.log.slice(self.applied + 1, upto, self.config.append_bytes))
            self.applied = self.out.apply[-1].index
        out, self.out = self.out, RaftOutput()
        return out

    def keepalive_messages(self, now: int) -> list[tuple[str, RaftMessage]]:
        """Messages to send while long work holds this member up: due heartbeats of a leader, or a
        sign of life of a follower, if its leader has not heard from it for a while."""
        if self.role is RaftRole.LEADER:
            if now < self.beat:
                return []
            self.now = now
            return leader.heartbeats(self)
        if now < self._signed + 2 * self.config.heartbeat_ms:
            return []
        self._signed = now
        # About no snapshot at all: the leader takes it as a sign of life, and answers nothing.
        sign = SnapshotReply(self.term, self.node, 0, 0, 0)
        return [(self.leader, sign)] if self.leader else []

    def take_heartbeats(self) -> list[tuple[str, RaftMessage]]:
        """Takes the heartbeats, and answers to heartbeats, out of `messages`. They may be sent
        before the output is stored, since they do not depend on that."""
        found = [one for one in self.out.messages if isinstance(one[1], Heartbeat | HeartbeatReply)]
        if found:
            self.out.messages = [one for one in self.out.messages if one not in found]
        return found

    @property
    def lacks_acked_entries(self) -> bool:
        """Whether this member lacks entries that it once acknowledged. A quorum may count on
        them."""
        return self.log.last < self.owes

    @property
    def _may_campaign(self) -> bool:
        return not (self.lacks_acked_entries or self.divergence)

    def wakeup(self) -> int:
        """When `tick` has something to do next."""
        if self.role is RaftRole.LEADER:
            times = [self.beat, self.quorum_check]
            if self.transferee:
                times.append(self.transfer_deadline)
            return min(times)
        return self.deadline

    def tick(self, now: int) -> None:
        """Time has passed."""
        self.now = now
        if self.role is RaftRole.LEADER:
            leader.tick(self)
        elif now >= self.deadline:
            self.reset_deadline()
            if self._is_promotable() and self._may_campaign:
                self.campaign(pre=True)
            else:
                self.leader = ""  # a learner that hears nothing knows of no leader

    def _is_promotable(self) -> bool:
        """Whether this member may stand for election. Voters may, and so may those that lose their
        vote by a change which is not known to be committed. Such a member may be the only one with
        that change in its log, so that no other can be elected; its own vote does not count
        (§4.2.2)."""
        log = self.log
        if log.last_configuration_index > self.commit:
            before = log.configuration(log.last_configuration_index - 1)
            return before.votes(self.node) or self.configuration.votes(self.node)
        return self.configuration.votes(self.node)

    def propose(self, data: bytes, now: int) -> int | None:
        """Appends an entry, and returns its index; None if this member does not lead, or is handing
        over."""
        self.now = now
        if self.role is not RaftRole.LEADER or self.transferee:
            return None
        return leader.append(self, Entry(self.log.last + 1, self.term, "data", data))

    def change_configuration(
        self, voters: tuple[str, ...], learners: tuple[str, ...], now: int
    ) -> int | None:
        """Begins to change the configuration by joint consensus (§4.3), and returns the index of
        the entry; None if this member does not lead, or another change is not finished."""
        self.now = now
        current = self.configuration
        busy = current.is_joint or self.log.last_configuration_index > self.commit
        if self.role is not RaftRole.LEADER or self.transferee or busy or not voters:
            return None
        learners = tuple(node for node in learners if node not in voters)
        wanted = Configuration(voters, (), learners)
        if set(voters) != set(current.voters):
            wanted = Configuration(voters, current.voters, learners)
        return leader.configure(self, wanted)

    def read(self, number: int, now: int) -> None:
        """Asks for an index at which a read is linearizable (§6.4); see `RaftOutput.reads`."""
        self.now = now
        if self.role is RaftRole.LEADER:
            leader.read(self, self.node, number)
        elif self.leader:
            self.send(self.leader, ReadRequest(self.term, self.node, number))
        else:
            self.out.reads.append((number, 0))

    def transfer(self, to: str, now: int) -> bool:
        """Hands over the leadership as soon as `to` has the whole log (§3.10). False if that cannot
        be."""
        self.now = now
        if self.role is not RaftRole.LEADER or to not in self.progress or to == self.node:
            return False
        if not self.configuration.votes(to):
            return False
        self.transferee, self.transfer_deadline = to, now + self.config.election_ms
        leader.transfer_leadership(self)
        return True

    def persisted(self, index: int, term: int, now: int) -> None:
        """The log is durable up to the entry with this index and term, unless that one has been
        replaced."""
        self.now = now
        if self.log.term(index) == term and index > self.stable:
            self.stable = index
        if self.role is RaftRole.LEADER:
            leader.persisted(self)

    def send_snapshot_chunk(self, to: str, chunk: SnapshotChunk, now: int) -> None:
        """A piece of a snapshot that was asked for in `RaftOutput.snapshots`."""
        self.now = now
        if self.role is RaftRole.LEADER:
            leader.send_chunk(self, to, chunk)

    def lacks(self, chunk: SnapshotChunk) -> bool:
        """Whether the snapshot has entries that this log lacks. If not, it must not replace
        anything, since later entries in the log may have been acknowledged."""
        return chunk.index > self.commit and self.log.term(chunk.index) != chunk.index_term

    def on_snapshot_installed(self, chunk: SnapshotChunk, now: int) -> None:
        """The snapshot that ended with this chunk is durable, and so is its state. To be called
        only if the log `lacks` it."""
        self.now = now
        assert self.lacks(chunk), "a snapshot never replaces what was acknowledged"
        self.log.reset(chunk.index, chunk.index_term, chunk.configuration)
        self.stable = self.commit = self.applied = chunk.index
        self.out.truncate, self.out.entries, self.out.apply = None, [], []
        reply = AppendReply(self.term, self.node, True, chunk.index, 0, 0, chunk.round)
        self.send(chunk.sender, reply)

    def compact(self, index: int) -> None:
        """Forgets the entries up to an applied index, which the stored state contains."""
        if self.log.snapshot_index < index <= self.applied:
            self.log.compact(index)

    # --- messages --------------------------------------------------------------------------------

    def step(self, message: RaftMessage, now: int) -> None:
        """A message has come in."""
        self.now = now
        if self.divergence:
            return
        if message.term > self.term and not self._handle_higher_term(message):
            return
        if message.term < self.term:
            self._handle_stale_term(message)
            return
        self.divergence = self._find_divergence(message)
        if self.divergence:
            self.become_follower(self.term, "")
        else:
            self._dispatch(message)

    def _dispatch(self, message: RaftMessage) -> None:
        match message:
            case VoteRequest():
                if not self.lacks_acked_entries:
                    self._handle_vote_request(message)
            case VoteReply():
                self._handle_vote_reply(message)
            case Append():
                self._accept_leader(message)
                self._handle_append(message)
            case Heartbeat():
                self._accept_leader(message)
                self._advance_commit(min(message.commit, self.log.last))
                if message.round != NO_ANSWER:
                    self._signed = self.now
                    reply = HeartbeatReply(self.term, self.node, message.round, self.log.last)
                    self.send(message.sender, reply)
            case SnapshotChunk():
                self._accept_leader(message)
                self._handle_snapshot_chunk(message)
            case ReadReply():
                self.out.reads.append((message.number, message.index))
            case TimeoutNow():
                able = self.configuration.votes(self.node) and not self.lacks_acked_entries
                if self.role is not RaftRole.LEADER and able:
                    self.campaign(pre=False, transfer=True)
            case _:
                if self.role is RaftRole.LEADER:
                    leader.step(self, message)
                elif isinstance(message, ReadRequest):
                    self.send(message.sender, ReadReply(self.term, self.node, message.number, 0))

    def _handle_higher_term(self, message: RaftMessage) -> bool:
        """Whether to go on with a message of a later term. Takes over that term, unless it is only
        that of a pre-vote."""
        if isinstance(message, VoteRequest):
            if not message.transfer and self._has_leader():
                return False  # a member that was cut off must not disturb (§4.2.3)
            if message.pre:
                return True
        if isinstance(message, VoteReply) and message.pre and message.granted:
            return True
        known = isinstance(message, Append | Heartbeat | SnapshotChunk)
        self.become_follower(message.term, message.sender if known else "")
        return True

    def _has_leader(self) -> bool:
        if self.role is RaftRole.LEADER or self.now < self.promised:
            return True
        return bool(self.leader) and self.now - self.contact < self.config.election_ms

    def _handle_stale_term(self, message: RaftMessage) -> None:
        """Tells a former leader, or a candidate, that there is a later term."""
        if isinstance(message, VoteRequest):
            self.send(message.sender, VoteReply(self.term, self.node, False, message.pre))
        elif isinstance(message, Append | Heartbeat | SnapshotChunk):
            reply = AppendReply(self.term, self.node, False, 0, self.log.last, 0, 0)
            self.send(message.sender, reply)

    # --- elections (§3.4, §9.6) ------------------------------------------------------------------

    def campaign(self, pre: bool, transfer: bool = False) -> None:
        """Asks for votes; with `pre` only asks whether the others would vote for this member."""
        self.leader, self.votes = "", {}
        self.transferee = ""
        self.reset_deadline(self.config.election_ms // 2)  # a split vote is soon tried again
        term = self.term + 1
        if pre:
            self.role = RaftRole.PRECANDIDATE
        else:
            self.role = RaftRole.CANDIDATE
            self.term, self.vote = term, self.node
        request = VoteRequest(term, self.node, self.log.last, self.log.last_term, pre, transfer)
        for node in self.configuration.members():
            if node != self.node and self.configuration.votes(node):
                self.send(node, request)
        self._tally_vote(self.node, granted=True)

    def _handle_vote_request(self, request: VoteRequest) -> None:
        last = (self.log.last_term, self.log.last)
        fresh = (request.last_term, request.last_index) >= last
        if request.pre:
            free = request.term > self.term
        else:
            free = self.vote in ("", request.sender) and not self.leader
        granted = free and fresh
        if granted and not request.pre:
            self.vote = request.sender
            self.reset_deadline()
        term = request.term if granted else self.term
        self.send(request.sender, VoteReply(term, self.node, granted, request.pre))

    def _handle_vote_reply(self, reply: VoteReply) -> None:
        wanted = RaftRole.PRECANDIDATE if reply.pre else RaftRole.CANDIDATE
        expected = self.term + 1 if reply.pre and reply.granted else self.term
        if self.role is wanted and reply.term == expected:
            self._tally_vote(reply.sender, reply.granted)

    def _tally_vote(self, node: str, granted: bool) -> None:
        self.votes.setdefault(node, granted)
        yes = {name for name, vote in self.votes.items() if vote}
        if self.configuration.is_quorum(yes):
            if self.role is RaftRole.PRECANDIDATE:
                self.campaign(pre=False)
            else:
                leader.begin(self)
            return
        rest = {n for n in self.configuration.members() if n not in self.votes}
        if not self.configuration.is_quorum(yes | rest):
            self.become_follower(self.term, "")

    def become_follower(self, term: int, leader: str) -> None:
        """Steps down, or takes over a later term."""
        if term > self.term:
            self.term, self.vote = term, ""
        for waiting in self.rounds:
            self._reject_reads(waiting.reads)
        self._reject_reads(self.early_reads)
        self.rounds, self.early_reads = [], []
        self.role, self.leader, self.transferee = RaftRole.FOLLOWER, leader, ""
        self.progress = {}
        self.reset_deadline()

    def _reject_reads(self, reads: list[tuple[str, int]]) -> None:
        for node, number in reads:
            self.reply_read_index(node, number, 0)

    # --- following (§3.5) ------------------------------------------------------------------------

    def _accept_leader(self, message: Append | Heartbeat | SnapshotChunk) -> None:
        if self.role is not RaftRole.FOLLOWER:
            self.become_follower(message.term, message.sender)
        self.leader, self.contact = message.sender, self.now
        if self.lacks_acked_entries and not self.vote:
            self.vote = message.sender  # it may have voted in this term, and have forgotten it
        self.reset_deadline()

    def _find_divergence(self, message: RaftMessage) -> str:
        """Return how a message of the current leader contradicts this log, or an empty string."""
        index: int | None = None
        match message:
            case Append():
                index = self._first_contradiction(message)
            case SnapshotChunk() if self._contradicts(message.index, message.index_term):
                index = message.index
            case ReadReply() if message.index and self._contradicts(message.index, message.term):
                index = message.index  # a read index is an entry of the leader's term
            case Heartbeat(diverged=True):
                index = self.commit
        if index is None:
            return ""
        return f"entry {index} differs from that of the leader in term {message.term}"

    def _first_contradiction(self, message: Append) -> int | None:
        if self._contradicts(message.previous, message.previous_term, message.previous_checksum):
            return message.previous
        for entry in message.entries:
            if entry.index > self.log.last:
                break
            if self._contradicts(entry.index, entry.term, entry.checksum()):
                return entry.index
        return None

    def _contradicts(self, index: int, term: int, checksum: int = 0) -> bool:
        """Whether Raft rules out that a leader has this entry (`checksum` 0: any data)."""
        if index < self.log.snapshot_index:
            return term > self.log.snapshot_term  # terms never decrease along a log
        if self.log.term(index) != term:
            return index <= self.commit
        return checksum != 0 and self.log.checksum(index) not in (0, checksum)

    def _handle_append(self, message: Append) -> None:
        if message.previous < self.commit:  # old: what is committed agrees
            if not message.entries or message.entries[-1].index <= self.commit:
                self._ack_append(message, self.commit)
                return
        elif self.log.term(message.previous) != message.previous_term:
            hint, term = self.log.find_conflict_by_term(message.previous, message.previous_term)
            reply = AppendReply(
                self.term, self.node, False, message.previous, hint, term, message.round
            )
            self.send(message.sender, reply)
            return
        self._store(message.entries)
        last = message.entries[-1].index if message.entries else message.previous
        self._ack_append(message, last)

    def _ack_append(self, message: Append, match: int) -> None:
        self._advance_commit(min(message.commit, match))
        reply = AppendReply(self.term, self.node, True, match, 0, 0, message.round)
        self.send(message.sender, reply)

    def _store(self, entries: tuple[Entry, ...]) -> None:
        """Adds new entries. If one conflicts with the log, the log is cut before it, which never
        happens below the commit index."""
        for position, entry in enumerate(entries):
            if entry.index <= self.log.snapshot_index:
                continue
            known = self.log.term(entry.index)
            if known == entry.term:
                continue
            if known is not None:
                self._truncate(entry.index)
            self.keep(entries[position:])
            return

    def _truncate(self, index: int) -> None:
        assert index > self.commit, "a committed entry never changes"
        self.log.truncate(index)
        self.stable = min(self.stable, index - 1)
        self.out.entries = [entry for entry in self.out.entries if entry.index < index]
        before = self.out.truncate
        self.out.truncate = index if before is None else min(before, index)

    def keep(self, entries: tuple[Entry, ...]) -> None:
        """Adds entries to the log, and to those that the driver has to store."""
        self.log.append(entries)
        self.out.entries.extend(entries)

    def _advance_commit(self, index: int) -> None:
        self.commit = max(self.commit, index)

    def _handle_snapshot_chunk(self, chunk: SnapshotChunk) -> None:
        if not self.lacks(chunk):
            self._advance_commit(chunk.index)
            reply = AppendReply(self.term, self.node, True, self.commit, 0, 0, chunk.round)
            self.send(chunk.sender, reply)
            return
        index, offset = self._incoming
        if chunk.offset == 0:
            index, offset = chunk.index, 0
        if chunk.index != index or chunk.offset != offset:
            wanted = offset if chunk.index == index else 0
            self.send(chunk.sender, self._snapshot_reply(chunk, wanted))
            return
        self._incoming = (index, offset + len(chunk.data))
        self.out.chunks.append(chunk)
        if not chunk.done:
            self.send(chunk.sender, self._snapshot_reply(chunk, self._incoming[1]))

    def _snapshot_reply(self, chunk: SnapshotChunk, offset: int) -> SnapshotReply:
        return SnapshotReply(self.term, self.node, chunk.index, offset, chunk.round)

    # --- shared ----------------------------------------------------------------------------------

    def send(self, to: str, message: RaftMessage) -> None:
        self.out.messages.append((to, message))

    def reply_read_index(self, node: str, number: int, index: int) -> None:
        if node == self.node:
            self.out.reads.append((number, index))
            return
        progress = self.progress.get(node)
        if progress is not None and not progress.match:
            index = 0  # its log is not compared yet: it may have applied other entries up to there
        self.send(node, ReadReply(self.term, self.node, number, index))

    def reset_deadline(self, span: int | None = None) -> None:
        span = max(1, self.config.election_ms if span is None else span)
        self.deadline = self.now + span + self.rng.randrange(span)


def bootstrap(voters: tuple[str, ...]) -> RaftLog:
    """The log with which all first members of a cluster begin."""
    return RaftLog(entries=(configuration_entry(1, 0, Configuration(voters)),))
