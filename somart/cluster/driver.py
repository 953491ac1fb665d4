"""Combines a node's membership, replication and consensus into one state machine.

It performs no I/O, so the bus and the simulator drive the same object. Membership identifies nodes
by id. Raft identifies them by origin (`{id}~{epoch}`), so a node with a wiped data directory is a
different voter.
"""

import random
from collections.abc import Collection, Container
from typing import get_args

from ..core.backends.sqlite.disk_health import REBUILD, REMEDY, storage_error
from ..core.base.timer_ticks import BACKUP_TIME, RESTORED_TICKS
from ..core.errors import SomaError
from ..core.protocols.wire.clocks import Clock
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.io_actions import LogLine, Output, Send
from ..core.protocols.wire.messages import Message, Signal, ValuesReply
from ..core.protocols.wire.raft_messages import Configuration, RaftAnnouncement, ServiceMessage
from ..core.txn.outbox.progress_log import PROGRESS
from .engine import ClusterEngine
from .event_broadcast import ClusterEventFeed
from .host_interface import NodeHost
from .membership.member_table import READY
from .quorum_phase import QuorumState
from .raft.core import HardState, Raft, RaftConfig
from .raft.log import RaftLog
from .raft.log_storage import (
    Changes,
    DamagedLog,
    RecoveredState,
    load,
    write_applied,
    write_snapshot,
)
from .raft.replicated_state import ReplicatedState
from .raft.service import ConsensusService, ServiceConfig
from .raft_voters import VoterManager
from .replication.core import ClusterCore
from .replication.version_vector import member_of

AUTOPILOT_MS = 500
"""The interval at which the leader reconciles the voters with the membership."""
UNKNOWN_ACKED_INDEX = 1 << 62
"""The log index that a restarted voter assumes it has acknowledged until peers report the real one.
No log is that long, so the voter neither votes nor campaigns meanwhile.
"""

INBOX_DRAIN_MS = 10
"""The time a stalled node gets to read its pending messages: a few event loop iterations."""

_CONSENSUS = get_args(ServiceMessage)


class NodeDriver:
    """The `BusDriver` of a cluster node.

    `replicas` is the number of voters, or 0 without strong cells. `schedules` names the `every`
    blocks of strong cells.
    """

    def __init__(
        self,
        core: ClusterCore,
        engine: ClusterEngine,
        clock: Clock,
        rng: random.Random,
        feed: ClusterEventFeed,
        host: NodeHost,
        *,
        replicas: int = 0,
        raft: RaftConfig | None = None,
        service: ServiceConfig | None = None,
        schedules: Collection[str] = (),
    ) -> None:
        self._schedules = schedules
        self.core = core
        self.engine = engine
        self.log = engine.log
        self._feed = feed
        self._host = host
        self.replicas = replicas
        self._clock = clock
        self._rng = rng
        self._raft_config = raft or RaftConfig()
        self._service_config = service or ServiceConfig()
        self._timer_queues = core.timer_queues
        self._autopilot_at = 0
        self._timeouts_deferred_until = 0
        """After a stall, the time until which Raft timeouts are deferred. Otherwise 0."""
        self._outputs: list[Output] = []
        self._known_leader = ""
        """The Raft leader that was last reported to the host, or "" for none."""
        self._match_indexes: dict[str, int] = {}
        """Per origin, the match index from when this node was last the leader."""
        self._reported_acked_index = 0
        """The highest log index that any peer has reported this node to have had."""
        self._identity = engine.shared.origin
        self._bootstrapped = False
        self.quorum: QuorumState | None = None
        """This node's view of the quorum, or None without strong cells."""
        self.voting: VoterManager | None = None
        """The manager of the voter set, or None without strong cells."""

    # --- lifecycle --------------------------------------------------------------------------------

    def start(self) -> None:
        """Start the node. The engine must be open."""
        self.core.start()
        self._begin_consensus()

    def _begin_consensus(self) -> None:
        """Start Raft once it is known whether this node founds a group or rejoins after data loss.

        Starting earlier could mix the entries of two Raft groups.
        """
        startup_gate, local = self.core.startup_gate, self.engine.local
        if startup_gate.founding:
            return
        if self.replicas and self.log.service is None:
            if local.disk.busy:  # a founder's first entry must be stored synchronously
                local.commits.on_durable(local.commits.last, lambda _: self._host.wake())
                return
            self._start_consensus(startup_gate.founds and self.core.membership.me.ring == READY)
        startup_gate.on_bootstrapped()
        self._bootstrapped = True

    def _start_consensus(self, founds: bool) -> None:
        """Load the Raft state and start the service. With `founds`, an empty log starts a group.

        Raises SomaError if the stored log is damaged.
        """
        engine, log = self.engine, self.log
        now = self._clock.monotonic()
        state = ReplicatedState(
            log.tables, send_keepalives=log.send_keepalives, before_large_write=log.tables.expect
        )
        loaded = RecoveredState(HardState(), RaftLog(), 0, fresh=True)
        if engine.local.database is not None:
            try:
                loaded = load(engine.log, state)
            except DamagedLog as error:
                where = f"the Raft log in '{engine.local.database.path}'"
                raise storage_error(f"{where} is damaged ({error}): {REMEDY}") from error
        if loaded.fresh and founds:
            # Treat existing data as a snapshot, so that it is replicated to the followers.
            loaded.log = RaftLog(1, 0, Configuration((engine.shared.origin,)))
            loaded.applied = 1
            state.ticks = self._restored_ticks()
            changes: Changes = {}
            write_snapshot(changes, loaded.log, 1)
            write_applied(changes, state, 1)
            log.store_now(changes)
        raft = Raft(
            engine.shared.origin,
            self._raft_config,
            self._rng,
            now,
            state=loaded.state,
            log=loaded.log,
            applied=loaded.applied,
        )
        config = self._service_config
        service = ConsensusService(raft, state, log.tables, engine.shared.boot, config)
        service.on_events = self._feed.applied
        service.urgent_tables = frozenset(
            name for name in log.tables.tables if name.endswith(PROGRESS)
        )
        # The directory may be an older copy that lacks entries which this voter has acknowledged.
        if self.core.restore_guard.awaits_reports:
            raft.acked_index = UNKNOWN_ACKED_INDEX
        self.voting = VoterManager(self.core, service, self.replicas, self._outputs.append)
        self.quorum = QuorumState(
            service, self._count_recent_voters, self.core.membership.count_reachable
        )
        log.start(service, self.quorum)
        for peer in self.core.context.linked:  # connected before Raft started, so not yet greeted
            self.voting.greet(peer, last=raft.stable)

    def _restored_ticks(self) -> dict[str, tuple[int, int]]:
        """Return the schedule positions from the backup that this node was restored from.

        They let runs that fell due since be made up. Terms restart with the new cluster.
        """
        if not self._schedules:
            return {}
        stored = dict(self.engine.shared.stored_rows(RESTORED_TICKS))
        ticks: dict[str, tuple[int, int]] = {}
        for name in self._schedules:
            due = stored.get(name, stored.get(BACKUP_TIME))
            if due is not None:
                ticks[name] = (int(due), 0)
        return ticks

    def missing_data(self) -> str:
        """Return why this node lacks a part of its share of the data, or an empty string."""
        core, service = self.core, self.log.service
        if core.startup_gate.founding:
            return "it is still bootstrapping its cluster"
        if core.membership.me.ring != READY or not core.fetcher.complete:
            return "it is still fetching its data from the other members"
        if self.replicas and (service is None or not service.raft.applied):
            return "it has not received the cluster's strong memory yet"
        return ""

    def leave(self, permanently: bool = False) -> None:
        """Prepare to stop, first transferring leadership if possible."""
        service = self.log.service
        if service is not None and self.voting is not None and service.leads:
            self.voting.transfer_leadership(self._clock.monotonic())
        self.core.leave(permanently)

    def transfer_leadership_to(self, capable: Container[str]) -> None:
        """Hand the leadership, and with it the timers, to one of the `capable` members."""
        if self.voting is not None:
            self.voting.transfer_leadership(self._clock.monotonic(), capable)

    @property
    def is_transferring_leadership(self) -> bool:
        """Whether a leadership transfer is in progress."""
        service = self.log.service
        return service is not None and bool(service.raft.transferee)

    # --- inputs from the bus ----------------------------------------------------------------------

    def admit(self, hello: Hello) -> str:
        """Return why an authenticated node is rejected, or "" to admit it."""
        return self.core.membership.admit(hello.id, hello.instance)

    def connected(self, hello: Hello, dialled: str) -> None:
        """Handle a new link to a node."""
        self.core.connected(hello.id, dialled)
        service = self.log.service
        if service is not None and self.voting is not None:
            self.voting.greet(hello.id, last=service.raft.stable)

    def disconnected(self, peer: str) -> None:
        """Handle the loss of the link to `peer`."""
        if self.log.service is not None:
            # Record what the peer has stored now, to notice if it returns with less.
            self._record_match_indexes(self.log.service)
        self.core.disconnected(peer)
        if self.voting is not None:
            self.voting.lost(peer)

    def receive(self, peer: str, message: Message) -> None:
        """Dispatch a message. Consensus messages that claim another sender are dropped."""
        if self.engine.halted and not isinstance(message, ValuesReply):
            return  # `cluster recover` still reads the shards of other survivors
        if isinstance(message, RaftAnnouncement):
            if self.voting is not None and member_of(message.sender) == peer:
                self.voting.on_announcement(peer, message)
                self._compare_logs(peer, message, self.voting)
        elif isinstance(message, _CONSENSUS):
            service = self.log.service
            if service is not None and member_of(message.sender) == peer:
                now = self._clock.monotonic()
                self.core.membership.members.record_contact(peer, now)
                service.receive(message, now)
        elif isinstance(message, Signal):
            self._feed.receive(message)
        else:
            try:
                self.core.receive(peer, message)
            except SomaError as error:
                self._halt_or_raise(error)

    def tick(self) -> None:
        """Run the timers that are due."""
        now = self._clock.monotonic()
        if self.core.next_wakeup() <= now:
            try:
                self.core.tick()
            except SomaError as error:
                self._halt_or_raise(error)
            self._begin_consensus()  # also retries if the bootstrap record failed to persist
        service = self.log.service
        if service is None or self.engine.halted:
            return
        if service.wakeup() <= now and self._has_drained_inbox(service, now):
            service.tick(now)
        if now >= self._autopilot_at:
            self._autopilot_at = now + AUTOPILOT_MS
            if service.leads:
                self._record_match_indexes(service)
            if self.voting is not None:
                self.voting.reconcile(now)

    def _has_drained_inbox(self, service: ConsensusService, now: int) -> bool:
        """Return whether Raft timeouts may fire.

        After a stall, they are deferred once so that messages received meanwhile are read first.
        """
        if now < self._timeouts_deferred_until:
            return False
        has_stalled = now - service.wakeup() > service.raft.config.heartbeat_ms
        if has_stalled and not self._timeouts_deferred_until:
            self._timeouts_deferred_until = now + INBOX_DRAIN_MS
            return False
        self._timeouts_deferred_until = 0
        return True

    def next_wakeup(self) -> int:
        """Return when to call `tick`."""
        membership_timers, replication_timers = self._timer_queues
        at = min(membership_timers.next_deadline, replication_timers.next_deadline)
        service = self.log.service
        if service is None or self.engine.halted or self.log.is_paused:
            return at
        has_candidates = self.core.context.linked or service.raft.has_followers
        if self._known_leader == service.node and has_candidates:
            at = min(at, self._autopilot_at)
        return min(at, max(service.wakeup(), self._timeouts_deferred_until), self.log.retry_at)

    def take(self) -> list[Output]:
        """Return the pending outputs, polling only components that have work or a timer due."""
        try:
            return self._take()
        except SomaError as error:
            self._halt_or_raise(error)
            self._host.wake()  # to send its leave announcement
            return []

    def _take(self) -> list[Output]:
        """Drive consensus, and return its outputs after those of the replication core."""
        if not self._bootstrapped:
            self._begin_consensus()
        log, service = self.log, self.log.service
        if self._halt_on_fault() or service is None:
            return self.core.take()
        now = self._clock.monotonic()
        raft = service.raft
        if raft.acked_index == UNKNOWN_ACKED_INDEX and not self.core.restore_guard.awaits_reports:
            # The peers have reported. If the log has all that they know of, this node may vote
            # again.
            raft.acked_index = self._reported_acked_index
        if self.quorum is not None and now >= self.quorum.refresh_at:
            self.quorum.refresh(now)
        log.drive(now)
        if raft.leader != self._known_leader:
            self._notify_leader_change(raft)
        context = self.core.context
        outputs = self.core.take() if context.wakeup_flag.is_set or context.outputs else []
        if self._outputs:
            outputs += self._outputs
            self._outputs.clear()
        for to, message in log.outbox:
            outputs.append(Send(member_of(to), message))
        log.outbox.clear()
        return outputs

    def _halt_or_raise(self, error: SomaError) -> None:
        """Halt on damaged data, else re-raise `error`.

        Replication may be the first to read a damaged row, which must not crash the process.
        """
        if not self._halt_on_fault():
            raise error

    def _halt_on_fault(self) -> bool:
        """Halt the node if its data are damaged or have diverged; return whether it is halted.

        It leaves the membership, too, so that the others no longer count on it
        (design/consensus.md).
        """
        engine, service = self.engine, self.log.service
        if engine.halted:
            return True
        database = engine.local.database
        if database is not None and database.condition.damaged:
            engine.halt(f"{database.condition.damage}; {REMEDY}")
        elif service is not None and service.raft.divergence:
            engine.halt(
                f"its Raft log has diverged from the cluster's ({service.raft.divergence}), so "
                "some member's disk has lost acknowledged writes; keep this data directory, which "
                f"may have the only copy of them, and {REBUILD}"
            )
        else:
            return False
        self.core.context.log(f"error: cluster: {engine.halted}")
        self.core.leave()
        return True

    def store(self) -> bool:
        """Persist queued log entries if that does not block. If True, call `take` again."""
        return self.log.queued and self.log.store()

    def _count_recent_voters(self, voters: Collection[str]) -> int:
        """Count the voters that are alive and still in the epoch in which they became voters."""
        is_reachable = self.core.membership.members.is_reachable
        identities = {} if self.voting is None else self.voting.identities
        count = 0
        for voter in voters:
            member = member_of(voter)
            if voter in (self._identity, identities.get(member)) and is_reachable(member):
                count += 1
        return count

    def _notify_leader_change(self, raft: Raft) -> None:
        self._known_leader = raft.leader
        leader = member_of(self._known_leader) if self._known_leader else ""
        shown = f"'{leader}' leads" if leader else "no leader"
        self._outputs.append(LogLine(f"cluster: {shown} in term {raft.term}"))
        self._host.on_leader_change(leader)

    # --- stale data directories (design/replicas.md) ----------------------------------------------

    def _record_match_indexes(self, service: ConsensusService) -> None:
        """Remember the committed entries of each follower, which may return without them."""
        raft = service.raft
        for identity, progress in raft.progress.items():
            self._match_indexes[identity] = min(progress.match, raft.commit)

    def _compare_logs(self, peer: str, message: RaftAnnouncement, voting: VoterManager) -> None:
        """Detect lost log entries, on either side, from a peer's announcement.

        `message.known` is the index up to which the peer saw this node store entries, and
        `message.last` is the end of the peer's own log.
        """
        service = self.log.service
        if service is None:
            return
        raft = service.raft
        # This node has fewer entries than it once acknowledged: its directory is an older copy.
        if message.known > max(raft.log.last, self._reported_acked_index):
            self._reported_acked_index = message.known
            raft.acked_index = max(raft.acked_index, self._reported_acked_index)
            self.core.on_stale_evidence(
                f"'{peer}' reports that this node had {message.known} log entries, but it has "
                f"{raft.log.last}"
            )
        if message.last < 0:  # only the greeting of a new link reports the log
            return
        self._record_match_indexes(service)
        progress = raft.progress.get(message.sender)
        if progress is not None and message.last < progress.match:
            progress.match = message.last  # stop counting the lost entries, and resend them
            progress.probe()
        former_match = self._match_indexes.get(message.sender, 0)
        if message.last < former_match:
            voting.greet(peer, known=former_match)  # tell the peer that it has lost entries
            self._match_indexes[message.sender] = message.last
