"""A simulated network with TCP-like connections and injectable faults.

A node sees the same events as on the real bus: a link comes up, messages arrive in order, and the
link goes down. Messages held up by a partition are delivered if it heals in time; otherwise the
connection breaks, at each end separately. Messages pass through the real codec, so nodes share no
objects.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Protocol

from ..core.protocols.wire.cluster_config import ClusterConfig
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.messages import Message, decode, encode
from .virtual_time import SimulatedWorld, VirtualTimer

Pair = tuple[str, str]
"""A directed link, as the names of the source and destination machines."""

REFUSED_MS = 20
"""The delay until a connection is refused at a reachable address with no listener."""
DIAL_TIMEOUT_MS = 2_000
BREAK_MS = (5_000, 20_000)
"""The range of times after which unacknowledged data breaks a connection."""


class NetworkHost(Protocol):
    """The network's interface to a machine. `incarnation` counts its starts."""

    name: str
    address: str
    incarnation: int

    @property
    def identity(self) -> str | None:
        """The member id, or None while the machine is down."""

    @property
    def paused(self) -> bool: ...

    def hello(self, address: str) -> Hello:
        """Return the process's handshake message. `address` is the one it dials, if any."""

    def admit(self, peer: Hello, dialled: str) -> bool:
        """Return whether to accept a link with `peer`. `dialled` is empty if it is inbound."""

    def link_up(self, peer: str, dialled: str) -> None: ...

    def link_down(self, peer: str) -> None: ...

    def receive(self, peer: str, message: Message) -> None: ...


def _handshake(dialler: NetworkHost, acceptor: NetworkHost, address: str) -> bool:
    """Return whether both ends accept the link. The acceptor decides first."""
    return acceptor.admit(dialler.hello(address), "") and dialler.admit(acceptor.hello(""), address)


@dataclass
class NetworkConditions:
    """The active network faults. The counters hold the number of faults on each link."""

    cut: Counter[Pair] = field(default_factory=Counter)
    """Links that deliver nothing."""
    slow: Counter[Pair] = field(default_factory=Counter)
    """Links whose delays are multiplied by 50."""
    loss: float = 0.0
    """The fraction of messages that break their connection."""
    drop: float = 0.0
    """The fraction of messages that are silently lost, which TCP never allows."""
    duplicate: float = 0.0
    reorder: float = 0.0


class ConnectionEnd:
    """One end of a connection."""

    __slots__ = (
        "breaking",
        "dialled",
        "host",
        "incarnation",
        "last",
        "open",
        "other",
        "peer",
        "stalled",
    )

    def __init__(self, host: NetworkHost, peer: str, dialled: str) -> None:
        self.host = host
        self.dialled = dialled  # the dialled address; empty at the acceptor
        self.incarnation = host.incarnation
        self.peer = peer
        self.open = False
        self.other: ConnectionEnd = self
        self.last = 0  # when the last message sent arrives at the other end
        self.stalled: list[bytes] = []  # held up by a partition
        self.breaking: VirtualTimer | None = None

    @property
    def pair(self) -> Pair:
        return self.host.name, self.other.host.name

    @property
    def alive(self) -> bool:
        """Whether the process that owns this end is still running."""
        return self.host.incarnation == self.incarnation and self.host.identity is not None


class SimulatedNetwork:
    """All machines by address, and the open ends of connections by machine and peer id."""

    def __init__(self, world: SimulatedWorld, config: ClusterConfig) -> None:
        self.conditions = NetworkConditions()
        self.messages = 0
        self.bytes = 0
        self._world = world
        self._config = config
        self._rng = world.stream("network")
        self._hosts: dict[str, NetworkHost] = {}
        self._ends: dict[str, dict[str, ConnectionEnd]] = {}

    def attach(self, host: NetworkHost) -> None:
        """Register a machine at its current address, replacing any other machine there."""
        self._hosts = {at: known for at, known in self._hosts.items() if known is not host}
        self._hosts[host.address] = host
        self._ends.setdefault(host.name, {})

    # --- Connections ------------------------------------------------------------------------------

    def connected(self, host: NetworkHost, peer: str) -> bool:
        """Return whether `host` considers its link with `peer` open."""
        return peer in self._ends[host.name]

    def dial(self, host: NetworkHost, address: str, done: Callable[[str | None], None]) -> None:
        """Make one connection attempt, and call `done` with the peer's id, or None on failure."""
        epoch, delay = host.incarnation, self._delay((host.name, address))
        self._world.after(delay, partial(self._arrive, host, epoch, address, done))

    def _arrive(
        self, host: NetworkHost, epoch: int, address: str, done: Callable[[str | None], None]
    ) -> None:
        if host.incarnation != epoch or host.identity is None:
            return
        target = self._hosts.get(address)
        cut = self.conditions.cut
        if target is None or target is host:
            done(None)
        elif cut[host.name, target.name] or cut[target.name, host.name] or target.paused:
            self._world.after(DIAL_TIMEOUT_MS, partial(done, None))
        elif target.identity is None or not _handshake(host, target, address):
            self._world.after(REFUSED_MS, partial(done, None))
        else:
            self._connect(host, target, address)
            done(target.identity)

    def _connect(self, host: NetworkHost, target: NetworkHost, address: str) -> None:
        mine, theirs = host.identity, target.identity
        assert mine is not None
        assert theirs is not None
        old = self._ends[host.name].get(theirs)
        if old is not None and old.other.open and old.other.alive and old.alive:
            return  # already connected
        for known, peer in ((host, theirs), (target, mine)):
            half = self._ends[known.name].get(peer)
            if half is not None:
                self._close(half)
        near, far = ConnectionEnd(host, theirs, address), ConnectionEnd(target, mine, "")
        near.other, far.other = far, near
        self._open(far)
        far.last = self._world.now + self._delay(far.pair)
        self._world.after(far.last - self._world.now, partial(self._open, near))

    def _open(self, end: ConnectionEnd) -> None:
        if not end.alive:
            self._world.after(REFUSED_MS, partial(self._close, end.other))
            return
        former = self._ends[end.host.name].get(end.peer)
        if former is not None:
            self._close(former)
        end.open = True
        self._ends[end.host.name][end.peer] = end
        end.host.link_up(end.peer, end.dialled)
        if not (end.other.alive or end.other.open):
            self._world.after(REFUSED_MS, partial(self._close, end))

    def _close(self, end: ConnectionEnd) -> None:
        """Close one end of a connection and notify its process."""
        if not end.open:
            return
        end.open = False
        end.stalled.clear()
        if self._ends[end.host.name].get(end.peer) is end:
            del self._ends[end.host.name][end.peer]
        if end.alive:
            end.host.link_down(end.peer)

    def hang_up(self, host: NetworkHost, peer: str) -> None:
        """Close a link. The peer notices after a network delay, or a timeout if partitioned."""
        end = self._ends[host.name].get(peer)
        if end is not None:
            self._close(end)
            self._finish(end)

    def _finish(self, end: ConnectionEnd) -> None:
        other = end.other
        if self.conditions.cut[end.pair]:
            timeout = self._rng.randint(*BREAK_MS)
            self._world.after(timeout, partial(self._close, other))
        else:
            at = max(end.last, self._world.now + self._delay(end.pair))
            self._world.after(at - self._world.now, partial(self._close, other))

    def crashed(self, host: NetworkHost, silent: bool) -> None:
        """Close the links of a dead process. If `silent`, peers notice only after a timeout."""
        ends = list(self._ends[host.name].values())
        self._ends[host.name].clear()
        for end in ends:
            end.open = False
            end.stalled.clear()
            if silent:
                timeout = self._rng.randint(*BREAK_MS)
                self._world.after(timeout, partial(self._close, end.other))
            else:
                self._finish(end)

    # --- Messages ---------------------------------------------------------------------------------

    def send(self, host: NetworkHost, peer: str, message: Message) -> None:
        """Send a message if the link is open. Raises ValueError if it cannot be encoded."""
        end = self._ends[host.name].get(peer)
        if end is None:
            return
        self.messages += 1
        data = encode(self.messages, message)
        self.bytes += len(data)
        faults = self.conditions
        if faults.drop and self._rng.random() < faults.drop:
            return
        if faults.loss and self._rng.random() < faults.loss:
            for side in (end, end.other):
                self._world.after(0, partial(self._close, side))
        elif end.stalled or faults.cut.get(end.pair):
            self._stall(end, data)
        else:
            self._transmit(end, data)
            if faults.duplicate and self._rng.random() < faults.duplicate:
                self._transmit(end, data)

    def _stall(self, end: ConnectionEnd, data: bytes) -> None:
        if len(end.stalled) < self._config.queue_frames:
            end.stalled.append(data)
        if end.breaking is None:
            end.breaking = self._world.after(
                self._rng.randint(*BREAK_MS), partial(self._break, end)
            )

    def _break(self, end: ConnectionEnd) -> None:
        end.breaking = None
        if end.stalled and end.open:
            self._close(end)
            self._finish(end)

    def healed(self, pairs: Iterable[Pair]) -> None:
        """Retransmit the messages stalled on those of `pairs` that are no longer cut."""
        for name, peer in pairs:
            if self.conditions.cut[name, peer]:
                continue
            for end in list(self._ends[name].values()):
                if end.other.host.name == peer and end.stalled:
                    self._retransmit(end)

    def _retransmit(self, end: ConnectionEnd) -> None:
        end.last = max(end.last, self._world.now + self._rng.randint(50, 1_000))
        held, end.stalled = end.stalled, []
        if end.breaking is not None:
            end.breaking.cancel()
            end.breaking = None
        for data in held:
            self._transmit(end, data)

    def _transmit(self, end: ConnectionEnd, data: bytes) -> None:
        at = self._world.now + self._delay(end.pair)
        reorder = self.conditions.reorder
        if not (reorder and self._rng.random() < reorder):
            end.last = at = max(at, end.last)
        self._world.after(at - self._world.now, partial(self._deliver, end.other, data))

    def _deliver(self, end: ConnectionEnd, data: bytes) -> None:
        if end.open and end.alive:
            end.host.receive(end.peer, decode(data)[1])
        elif end.host.identity is not None:  # a running machine resets unknown connections
            self._world.after(REFUSED_MS, partial(self._close, end.other))

    def _delay(self, pair: Pair) -> int:
        rng = self._rng
        delay = 1 + int(rng.random() * 4)
        if rng.random() < 0.01:
            delay += rng.randint(20, 300)
        return delay * 50 if self.conditions.slow.get(pair) else delay


class SimulatedDialler:
    """Dials the addresses that one process wants links with, and retries with backoff."""

    def __init__(
        self,
        world: SimulatedWorld,
        network: SimulatedNetwork,
        host: NetworkHost,
        config: ClusterConfig,
        rng: Random,
    ) -> None:
        self._world = world
        self._network = network
        self._host = host
        self._config = config
        self._rng = rng
        self._wanted: dict[str, int] = {}  # address -> next backoff
        self._peers: dict[str, str] = {}  # peer id -> address
        self._busy: set[str] = set()
        self._stopped = False

    def want(self, address: str) -> None:
        """Keep dialling `address` until `give_up` is called."""
        if address not in self._wanted and address != self._host.address:
            self._wanted[address] = self._config.dial_first_ms
            self._attempt(address)

    def give_up(self, address: str) -> None:
        self._wanted.pop(address, None)

    def stop(self) -> None:
        """Stop all dialling, because the process has ended."""
        self._stopped = True
        self._wanted.clear()

    def lost(self, peer: str) -> None:
        """Redial a peer whose link went down, if its address is still wanted."""
        address = self._peers.get(peer)
        if address is not None:
            self._schedule_retry(address)

    def _attempt(self, address: str) -> None:
        if address in self._wanted and address not in self._busy and not self._stopped:
            self._busy.add(address)
            self._network.dial(self._host, address, partial(self._on_attempt_done, address))

    def _on_attempt_done(self, address: str, peer: str | None) -> None:
        self._busy.discard(address)
        if self._stopped or address not in self._wanted:
            return
        if peer is not None:
            self._peers[peer] = address
            self._wanted[address] = self._config.dial_first_ms
        else:
            self._schedule_retry(address)

    def _schedule_retry(self, address: str) -> None:
        pause = self._wanted.get(address)
        if pause is None or self._stopped:
            return
        self._wanted[address] = min(2 * pause, self._config.dial_most_ms)
        wait = pause + int(pause * self._rng.random() / 2)
        self._world.after(wait, partial(self._attempt, address))
