"""Membership, replication and consensus of one node as one thing that the bus drives.

Sans-I/O like its parts; the simulator drives the same object. Members are known by their ids,
consensus by identities of data directories (`{id}~{life}`): one that was wiped is another voter.
"""

from __future__ import annotations

import random
from collections.abc import Collection
from typing import get_args

from ..backends.cluster_engine import ClusterEngine
from ..backends.sqlite.disk_health import REBUILD, WAY_OUT, storage_error
from ..base.timer_ticks import BACKUP_TIME, RESTORED_TICKS
from ..errors import SomaError
from ..protocols.raft.core import HardState, Raft, RaftConfig
from ..protocols.raft.log import RaftLog
from ..protocols.raft.log_storage import (
    Changes,
    DamagedLog,
    RecoveredState,
    load,
    write_applied,
    write_snapshot,
)
from ..protocols.raft.messages import Configuration, Here, ServiceMessage
from ..protocols.raft.service import ConsensusService, ServiceConfig
from ..protocols.raft.state_machine import ReplicatedState
from ..protocols.wire.clocks import Clock
from ..protocols.wire.handshake import Hello
from ..protocols.wire.io_actions import LogLine, Output, Send
from ..protocols.wire.messages import Message, Signal, ValuesReply
from .event_broadcast import ClusterEventFeed
from .host_interface import NodeHost
from .membership.member_table import READY
from .quorum_phase import QuorumState
from .raft_voters import VoterManager
from .replication.core import ClusterCore
from .replication.version_vector import member_of

AUTOPILOT_MS = 500
UNKNOWN_DEBT = 1 << 62
"""What a voter may owe until others have said what they know of it."""

MAIL_MS = 10
"""For a node that was held up to read what has arrived: some turns of the event loop."""

_CONSENSUS = get_args(ServiceMessage)


class NodeDriver:
    """What `Bus` asks of a node (`bus.Driven`). `replicas`: how many vote; 0: no strong cells.
    `schedules`: the names of the `every` blocks of strong cells."""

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
        self._agendas = core.agendas
        self._autopilot_at = 0
        self._judges_at = 0
        self._outputs: list[Output] = []
        self._led = ""
        self._matches: dict[str, int] = {}
        """By identity up to where it has acknowledged this node's log, when that last led."""
        self._debt = 0
        self._identity = engine.shared.origin
        self._begun = False
        self.agreement: QuorumState | None = None
        """How the node stands with the others that vote; None without strong cells."""
        self.voting: VoterManager | None = None
        """Who votes, likewise."""

    # --- life ------------------------------------------------------------------------------------

    def start(self) -> None:
        """The engine is open."""
        self.core.start()
        self._begin_consensus()

    def _begin_consensus(self) -> None:
        """Once it is known whether this node founds a group or comes back to one without its disk:
        entries of two groups must not meet."""
        beginning, local = self.core.beginning, self.engine.local
        if beginning.founding:
            return
        if self.replicas and self.log.service is None:
            if local.disk.busy:  # a founder's first entry has to be stored at once
                local.commits.on_durable(local.commits.last, lambda _: self._host.wake())
                return
            self._start_consensus(beginning.founds and self.core.membership.me.ring == READY)
        beginning.on_bootstrapped()
        self._begun = True

    def _start_consensus(self, founds: bool) -> None:
        engine, log, now = self.engine, self.log, self._clock.monotonic()
        state = ReplicatedState(log.tables, breathe=log.breathe, on_many=log.tables.expect)
        loaded = RecoveredState(HardState(), RaftLog(), 0, fresh=True)
        if engine.local.database is not None:
            try:
                loaded = load(engine.local.database, state)
            except DamagedLog as error:
                where = f"the Raft log in '{engine.local.database.path}'"
                raise storage_error(f"{where} is damaged ({error}): {WAY_OUT}") from error
        if loaded.fresh and founds:
            # What the node brings from before counts as a snapshot, so that others get it, too.
            loaded.log, loaded.applied = RaftLog(1, 0, Configuration((engine.shared.origin,))), 1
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
        if self.core.restore_guard.asking:
            raft.owes = UNKNOWN_DEBT
        self.voting = VoterManager(self.core, service, self.replicas, self._outputs.append)
        self.agreement = QuorumState(
            service, self._count_recent_voters, self.core.membership.count_reachable
        )
        log.start(service, self.agreement)
        for peer in self.core.context.linked:  # they came while a founder waited, and heard nothing
            self.voting.greet(peer, last=raft.stable)

    def _restored_ticks(self) -> dict[str, tuple[int, int]]:
        """Return where the schedules stood in the backup that this node was restored from, so that
        runs which fell due since are made up. Terms begin anew with the cluster."""
        stored = dict(self.engine.shared.stored_rows(RESTORED_TICKS)) if self._schedules else {}
        served = {name: stored.get(name, stored.get(BACKUP_TIME)) for name in self._schedules}
        return {name: (int(due), 0) for name, due in served.items() if due is not None}

    def missing_data(self) -> str:
        """Return why this node lacks a part of its share of the data, or an empty string."""
        core, service = self.core, self.log.service
        if core.beginning.founding:
            return "it is still founding its cluster"
        if core.membership.me.ring != READY or not core.fetching.complete:
            return "it is still fetching its data from the other members"
        if self.replicas and (service is None or not service.raft.applied):
            return "it has not received the cluster's strong memory yet"
        return ""

    def leave(self, for_good: bool = False) -> None:
        """The node is about to stop: leadership goes to another one first, if it may."""
        service = self.log.service
        if service is not None and self.voting is not None and service.leads:
            self.voting.transfer_leadership(self._clock.monotonic())
        self.core.leave(for_good)

    @property
    def is_transferring_leadership(self) -> bool:
        """Whether another member is about to take over the leadership."""
        service = self.log.service
        return service is not None and bool(service.raft.transferee)

    # --- what the bus tells ----------------------------------------------------------------------

    def admit(self, hello: Hello) -> str:
        """Why a node that has proved itself may not have a link; empty if it may."""
        return self.core.membership.admit(hello.id, hello.instance)

    def connected(self, hello: Hello, dialled: str) -> None:
        """There is a link with a node."""
        self.core.connected(hello.id, dialled)
        service = self.log.service
        if service is not None and self.voting is not None:
            self.voting.greet(hello.id, last=service.raft.stable)

    def disconnected(self, peer: str) -> None:
        """The link with that node has gone."""
        if self.log.service is not None:
            self._record_match_indexes(self.log.service)
        self.core.disconnected(peer)
        if self.voting is not None:
            self.voting.lost(peer)

    def receive(self, peer: str, message: Message) -> None:
        """A message from a node. Nobody speaks for another one's identity."""
        if self.engine.halted and not isinstance(message, ValuesReply):
            return  # `cluster recover` still reads the shards of other survivors
        if isinstance(message, Here):
            if self.voting is not None and member_of(message.sender) == peer:
                self.voting.heard(peer, message)
                self._compare_logs(peer, message, self.voting)
        elif isinstance(message, _CONSENSUS):
            service = self.log.service
            if service is not None and member_of(message.sender) == peer:
                now = self._clock.monotonic()
                self.core.membership.members.heard(peer, now)
                service.receive(message, now)
        elif isinstance(message, Signal):
            self._feed.receive(message)
        else:
            try:
                self.core.receive(peer, message)
            except SomaError as error:
                self._halt_or_raise(error)

    def tick(self) -> None:
        """The time of `next_wakeup` has come."""
        now = self._clock.monotonic()
        if self.core.next_wakeup() <= now:
            try:
                self.core.tick()
            except SomaError as error:
                self._halt_or_raise(error)
            self._begin_consensus()  # also again, if the disk has lost the word that it has begun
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
                self.voting.steer(now)

    def _has_drained_inbox(self, service: ConsensusService, now: int) -> bool:
        """Whether to judge others by their silence. A node that was held up has not read yet what
        they have said meanwhile: it does so first, once."""
        if now < self._judges_at:
            return False
        late = now - service.wakeup() > service.raft.config.heartbeat_ms
        if late and not self._judges_at:
            self._judges_at = now + MAIL_MS
            return False
        self._judges_at = 0
        return True

    def next_wakeup(self) -> int:
        """When to tick."""
        members, replication = self._agendas
        at = min(members.first, replication.first)
        service = self.log.service
        if service is None or self.engine.halted:
            return at
        if self._led == service.node:
            at = min(at, self._autopilot_at)
        return min(at, max(service.wakeup(), self._judges_at), self.log.retry_at)

    def take(self) -> list[Output]:
        """What is to be done now. Parts are asked only if they have said that they have something,
        or their time has come."""
        try:
            return self._take()
        except SomaError as error:
            self._halt_or_raise(error)
            self._host.wake()  # for its farewell
            return []

    def _take(self) -> list[Output]:
        if not self._begun:
            self._begin_consensus()
        log, service = self.log, self.log.service
        if self._halt_on_fault() or service is None:
            return self.core.take()
        now, raft = self._clock.monotonic(), service.raft
        if raft.owes == UNKNOWN_DEBT and not self.core.restore_guard.asking:
            raft.owes = self._debt  # others have said what they know: who owes nothing votes
        if self.agreement is not None and now >= self.agreement.look_at:
            self.agreement.look(now)
        log.drive(now)
        if raft.leader != self._led:
            self._notify_leader_change(raft)
        context = self.core.context
        outputs = self.core.take() if context.bell.rung or context.outputs else []
        if self._outputs:
            outputs += self._outputs
            self._outputs.clear()
        for to, message in log.outbox:
            outputs.append(Send(member_of(to), message))
        log.outbox.clear()
        return outputs

    def _halt_or_raise(self, error: SomaError) -> None:
        """Replication may be the first to read a damaged row; that must not end the process."""
        if not self._halt_on_fault():
            raise error

    def _halt_on_fault(self) -> bool:
        """Halt the node if its data are damaged or have diverged; return whether it is halted.

        It leaves the membership, too, so that the others no longer count on it (decision 049).
        """
        engine, service = self.engine, self.log.service
        if engine.halted:
            return True
        database = engine.local.database
        if database is not None and database.condition.damaged:
            engine.halt(f"{database.condition.damage}; {WAY_OUT}")
        elif service is not None and service.raft.divergence:
            engine.halt(
                f"its Raft log has diverged from the cluster's ({service.raft.divergence}), so "
                "some member's disk has lost acknowledged writes; keep this data directory, which "
                f"may have the only copy of them, and {REBUILD}"
            )
        else:
            return False
        self.core.context.note(f"error: cluster: {engine.halted}")
        self.core.leave()
        return True

    def store(self) -> bool:
        """Stores what the log waits for, if that takes no time; True: `take` again."""
        return self.log.queued and self.log.store()

    def _count_recent_voters(self, voters: Collection[str]) -> int:
        """How many voters, in the lives that vote, have been heard of lately."""
        own, hears = self._identity, self.core.membership.members.hears
        known = {} if self.voting is None else self.voting.identities
        peers = [member_of(one) for one in voters if one in (own, known.get(member_of(one)))]
        return sum(map(hears, peers))

    def _notify_leader_change(self, raft: Raft) -> None:
        self._led = raft.leader
        leader = member_of(self._led) if self._led else ""
        shown = f"'{leader}' leads" if leader else "no leader"
        self._outputs.append(LogLine(f"cluster: {shown} in term {raft.term}"))
        self._host.on_leader_change(leader)

    # --- older copies (decision 017) -------------------------------------------------------------

    def _record_match_indexes(self, service: ConsensusService) -> None:
        """Which committed entries members have, as this node knows from leading them: they may come
        back without."""
        raft = service.raft
        for identity, progress in raft.progress.items():
            self._matches[identity] = min(progress.match, raft.commit)

    def _compare_logs(self, peer: str, message: Here, voting: VoterManager) -> None:
        """A member says how long its log is, or that this node's was longer once."""
        service = self.log.service
        if service is None:
            return
        raft = service.raft
        if message.known > max(raft.log.last, self._debt):
            self._debt = message.known
            raft.owes = max(raft.owes, self._debt)
            self.core.judge(
                f"'{peer}' knows that it had {message.known} entries of the log, here are "
                f"{raft.log.last}"
            )
        if message.last < 0:
            return
        self._record_match_indexes(service)
        progress = raft.progress.get(message.sender)
        if progress is not None and message.last < progress.match:
            progress.match = message.last  # it counts for no more, and gets the rest again
            progress.probe()
        known = self._matches.get(message.sender, 0)
        if message.last < known:
            voting.greet(peer, known=known)
            self._matches[message.sender] = message.last
