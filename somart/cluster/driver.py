"""Membership, replication and consensus of one node as one thing that the bus drives.

Sans-I/O like its parts; the simulator drives the same object. Members are known by their ids,
consensus by identities of data directories (`{id}~{life}`): one that was wiped is another voter.
"""

from __future__ import annotations

import random
from typing import Protocol, get_args

from ..consensus.core import HardState, Raft, RaftConfig
from ..consensus.log import Log
from ..consensus.messages import Configuration, Here, ServiceMessage
from ..consensus.service import Service, ServiceConfig
from ..consensus.state import State
from ..consensus.storage import Changes, Loaded, load, write_applied, write_snapshot
from ..engines.cluster import ClusterEngine
from .agreement import Agreement
from .clocks import Clock
from .core import ClusterCore
from .feed import Feed
from .handshake import Hello
from .members import READY
from .messages import Message, Signal
from .origins import member_of
from .outputs import Note, Output, Send
from .voting import Voting

AUTOPILOT_MS = 500
UNKNOWN_DEBT = 1 << 62
"""What a voter may owe until others have said what they know of it."""

MAIL_MS = 10
"""For a node that was held up to read what has arrived: some turns of the event loop."""

_CONSENSUS = get_args(ServiceMessage)


class Leaders(Protocol):
    """Who wants to know which member leads the consensus."""

    def led(self, leader: str) -> None:
        """Another member leads now; empty: nobody that is known here."""


class Driver:
    """What `Bus` asks of a node (`bus.Driven`). `replicas`: how many vote; 0: no strong cells."""

    def __init__(
        self,
        core: ClusterCore,
        engine: ClusterEngine,
        clock: Clock,
        rng: random.Random,
        feed: Feed,
        leaders: Leaders,
        *,
        replicas: int = 0,
        raft: RaftConfig | None = None,
        service: ServiceConfig | None = None,
    ) -> None:
        self.core = core
        self.engine = engine
        self.log = engine.log
        self._feed = feed
        self._leaders = leaders
        self.replicas = replicas
        self._clock = clock
        self._rng = rng
        self._raft_config = raft or RaftConfig()
        self._service_config = service or ServiceConfig()
        self._autopilot_at = 0
        self._judges_at = 0
        self._outputs: list[Output] = []
        self._led = ""
        self._matches: dict[str, int] = {}
        """By identity up to where it has acknowledged this node's log, when that last led."""
        self._debt = 0
        self.agreement: Agreement | None = None
        """How the node stands with the others that vote; None without strong cells."""
        self.voting: Voting | None = None
        """Who votes, likewise."""

    # --- life ------------------------------------------------------------------------------------

    def start(self) -> None:
        """The engine is open."""
        self.core.start()
        self._begin_consensus()

    def _begin_consensus(self) -> None:
        """Once it is known whether this node founds a group or comes back to one without its disk:
        entries of two groups must not meet."""
        beginning = self.core.beginning
        if not beginning.founding:
            if self.replicas and self.log.service is None:
                self._start_consensus(beginning.founds and self.core.membership.me.ring == READY)
            beginning.has_begun()

    def _start_consensus(self, founds: bool) -> None:
        engine, log, now = self.engine, self.log, self._clock.monotonic()
        state = State(log.tables, breathe=log.breathe, on_many=log.tables.expect)
        loaded = Loaded(HardState(), Log(), 0, fresh=True)
        if engine.local.database is not None:
            loaded = load(engine.local.database, state)
        if loaded.fresh and founds:
            # What the node brings from before counts as a snapshot, so that others get it, too.
            loaded.log, loaded.applied = Log(1, 0, Configuration((engine.shared.origin,))), 1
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
        service = Service(raft, state, log.tables, engine.shared.boot, config)
        service.on_events = self._feed.applied
        if self.core.continuity.asking:
            raft.owes = UNKNOWN_DEBT
        self.voting = Voting(self.core, service, self.replicas, self._outputs.append)
        self.agreement = Agreement(service, self._hears, self.core.membership.reach)
        log.start(service, self.agreement)
        for peer in self.core.context.linked:  # they came while a founder waited, and heard nothing
            self.voting.greet(peer, last=raft.stable)

    def leave(self, for_good: bool = False) -> None:
        """The node is about to stop: leadership goes to another one first, if it may."""
        service = self.log.service
        if service is not None and self.voting is not None and service.leads:
            self.voting.hand_over(self._clock.monotonic())
        self.core.leave(for_good)

    @property
    def handing_over(self) -> bool:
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
            self._remember(self.log.service)
        self.core.disconnected(peer)
        if self.voting is not None:
            self.voting.lost(peer)

    def receive(self, peer: str, message: Message) -> None:
        """A message from a node. Nobody speaks for another one's identity."""
        if isinstance(message, Here):
            if self.voting is not None and member_of(message.sender) == peer:
                self.voting.heard(peer, message)
                self._compare_logs(peer, message, self.voting)
        elif isinstance(message, _CONSENSUS):
            service = self.log.service
            if service is not None and member_of(message.sender) == peer:
                self.core.membership.heard(peer)
                service.receive(message, self._clock.monotonic())
        elif isinstance(message, Signal):
            self._feed.receive(message)
        else:
            self.core.receive(peer, message)

    def tick(self) -> None:
        """The time of `next_wakeup` has come."""
        now = self._clock.monotonic()
        if self.core.next_wakeup() <= now:
            self.core.tick()
        service = self.log.service
        if service is None:
            return
        if service.wakeup() <= now and self._has_read_its_mail(service, now):
            service.tick(now)
        if now >= self._autopilot_at:
            self._autopilot_at = now + AUTOPILOT_MS
            if service.leads:
                self._remember(service)
            if self.voting is not None:
                self.voting.steer(now)

    def _has_read_its_mail(self, service: Service, now: int) -> bool:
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
        at = self.core.next_wakeup()
        service = self.log.service
        if service is None:
            return at
        if service.leads:
            at = min(at, self._autopilot_at)
        return min(at, max(service.wakeup(), self._judges_at), self.log.retry_at())

    def take(self) -> list[Output]:
        """What is to be done now."""
        self._begin_consensus()
        self._settle_debt()
        if self.agreement is not None:
            self.agreement.look(self._clock.monotonic())
        self.log.drive()
        outputs = self.core.take()
        if self._outputs:
            outputs += self._outputs
            self._outputs.clear()
        if self.log.outbox:
            outputs += [Send(member_of(to), message) for to, message in self.log.outbox]
            self.log.outbox = []
        self._watch_leader()
        return outputs

    def store(self) -> bool:
        """Stores what the log waits for, if that takes no time; True: `take` again."""
        return self.log.store_at_once()

    def _hears(self, identity: str) -> bool:
        """Whether a voter, in the life that votes, has been heard of lately."""
        peer = member_of(identity)
        known = None if self.voting is None else self.voting.identities.get(peer)
        same = identity in (self.engine.shared.origin, known)
        return same and self.core.membership.members.hears(peer)

    def _watch_leader(self) -> None:
        service = self.log.service
        if service is not None and service.raft.leader != self._led:
            self._led = service.raft.leader
            leader = member_of(self._led) if self._led else ""
            term = service.raft.term
            shown = f"'{leader}' leads in term {term}" if leader else f"no leader in term {term}"
            self._outputs.append(Note(f"cluster: {shown}"))
            self._leaders.led(leader)

    # --- older copies (decision 017) -------------------------------------------------------------

    def _remember(self, service: Service) -> None:
        """Which committed entries members have, as this node knows from leading them: they may come
        back without."""
        raft = service.raft
        for identity, progress in raft.progress.items():
            self._matches[identity] = min(progress.match, raft.commit)

    def _compare_logs(self, peer: str, message: Here, voting: Voting) -> None:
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
        self._remember(service)
        progress = raft.progress.get(message.sender)
        if progress is not None and message.last < progress.match:
            progress.match = message.last  # it counts for no more, and gets the rest again
            progress.probe()
        known = self._matches.get(message.sender, 0)
        if message.last < known:
            voting.greet(peer, known=known)
            self._matches[message.sender] = message.last

    def _settle_debt(self) -> None:
        """Once others have said what they know, a voter that owes nothing votes."""
        service = self.log.service
        asking = self.core.continuity.asking
        if service is not None and service.raft.owes == UNKNOWN_DEBT and not asking:
            service.raft.owes = self._debt
