"""The bus under trio: listens, dials with back-off, and drives the core of a cluster.

Decisions are made elsewhere: `protocols/wire/handshake.py` says who is trusted, the core what to
send to whom. This file moves bytes, and bounds what waits for a link, how many connections have not
proved themselves yet, and how many lines they cause in the log.
"""

from __future__ import annotations

import random
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Protocol

import trio

from ...base.log_escaping import printable
from ...errors import SomaError
from ...protocols.wire.backoff import Backoff
from ...protocols.wire.clocks import Clock
from ...protocols.wire.cluster_config import ClusterConfig
from ...protocols.wire.cluster_options import bus_address_for
from ...protocols.wire.frames import Received
from ...protocols.wire.handshake import NOT_AUTHENTICATED, Hello
from ...protocols.wire.io_actions import Dial, DropLink, LogLine, Output, Send, Undial
from ...protocols.wire.log_throttle import RateLimitedLog
from ...protocols.wire.messages import (
    BACKUP,
    Chunk,
    Command,
    Done,
    Message,
    Status,
    Traffic,
)
from ...protocols.wire.traffic_tap import TrafficWatchers
from ...protocols.wire.transport_security import BusSecurity, is_loopback
from ..membership.cluster_id import ClusterIdentity
from ..membership.program_fingerprint import ITSELF, peer_rejection_reason
from .channel import (
    FAREWELL_SECONDS,
    HUNG_UP,
    Channel,
    LinkError,
    dial,
    innermost_error,
    is_certificate_failure,
    perform_handshake,
)
from .program_links import Links

LONGEST_SLEEP_MS = 60_000
STRANGERS = 1_000
"""How many reasons for keeping nodes out are remembered, so that the log has each of them once."""
REMINDER_SECONDS = 3_600
"""A node that is still kept out after so long gets another line in the log."""

Listeners = Sequence[trio.SocketListener]
Log = Callable[[str], None]


class BusDriver(Protocol):
    """The core of a cluster, as the bus drives it. Never waits; times are `clock.monotonic()`."""

    def admit(self, hello: Hello) -> str:
        """Why a node that has proved itself may not have a link; empty if it may."""

    def connected(self, hello: Hello, dialled: str) -> None:
        """There is a link with a node, one at a time for each id. `dialled` is the address of the
        `Dial` that led to it, empty when the other side dialled."""

    def disconnected(self, peer: str) -> None:
        """The link with that node has gone; what was sent last may be lost."""

    def receive(self, peer: str, message: Message) -> None:
        """A message from a node, in the order in which it was sent."""

    def tick(self) -> None:
        """The time of `next_wakeup` has come."""

    def next_wakeup(self) -> int | None:
        """When to tick; None: not until something else happens."""

    def take(self) -> list[Output]:
        """What the bus is to do, in this order. Each output is given once."""

    def store(self) -> bool:
        """Called when all outputs have been carried out. Stores what others wait for, if that can
        be done at once. True if there are outputs again."""


class Bus:
    """The bus of one node. `me` is how it introduces itself to other nodes.

    Without `core` it serves only links with other programs and watchers. `cluster_identity` says to
    which cluster the node belongs, and keeps those of others out. `concealed` tells the tables
    whose values `bus tail` must not show; `status` makes the JSON for `cluster status`, `backup`
    the pieces of a backup; `fault` logs a failure of the node itself.
    """

    def __init__(
        self,
        me: Hello,
        *,
        config: ClusterConfig,
        protection: BusSecurity,
        clock: Clock,
        rng: random.Random,
        log: Log,
        core: BusDriver | None = None,
        cluster_identity: ClusterIdentity | None = None,
        links: Links | None = None,
        concealed: Callable[[str], bool] = lambda _table: False,
        status: Callable[[], str] | None = None,
        command: Callable[[Command], Awaitable[Done | Status]] | None = None,
        backup: Callable[[], Awaitable[Iterator[bytes]]] | None = None,
        fault: Callable[[BaseException], None] | None = None,
    ) -> None:
        self._me = me
        self._config = config
        self._protection = protection
        self._clock = clock
        self._rng = rng
        self._log = log
        self._core = core
        self._cluster_identity = cluster_identity
        self._strangers: dict[str, float] = {}
        """By reason for keeping a node out, the time from which the log may tell it again."""
        self.refused_by = ""
        """Which member has refused the last link, and why; empty after a link that succeeded."""
        self.distrust = ""
        """The same where the reason was a wrong cluster secret or certificate."""
        self._links = links
        self._status = status
        self._command = command
        self._backup = backup
        self._fault = fault or (lambda error: log(f"internal error: {printable(repr(error))}"))
        self._watchers = TrafficWatchers(clock, concealed)
        self._peers: dict[str, Channel] = {}
        self._posted: dict[Channel, None] = {}
        self._authenticated = 0
        self._pending: OrderedDict[trio.CancelScope, None] = OrderedDict()
        self._dialling: dict[str, trio.CancelScope] = {}
        self._tried: set[str] = set()
        self._complaints = RateLimitedLog(clock, log)
        self._sleeping_until = 0
        self._woken = trio.Event()
        self._nursery: trio.Nursery | None = None
        self._stopping = False
        self._accepting = trio.CancelScope()
        self._all_gone = trio.Event()
        if links is not None:
            links.observe = self._observe

    @property
    def peers(self) -> tuple[str, ...]:
        """The ids of the nodes that there are links with."""
        return tuple(self._peers)

    def has_tried(self, address: str) -> bool:
        """Whether this node has dialled an address at least once, with or without success."""
        return address in self._tried

    @property
    def pending(self) -> int:
        """Connections that have not proved themselves yet."""
        return len(self._pending)

    def backlog(self, peer: str) -> tuple[int, int]:
        """Frames and bytes that wait for a node; (0, 0) without a link."""
        channel = self._peers.get(peer)
        return (0, 0) if channel is None else channel.backlog

    # --- life ------------------------------------------------------------------------------------

    async def run(self, listeners: Listeners) -> None:
        """Runs the bus until it is cancelled, or until `stop` was called and all links have ended.
        Closes the listeners."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                if self._core is not None:
                    nursery.start_soon(self._drive, self._core)
                if self._links is not None:
                    nursery.start_soon(self._links.run)
                with self._accepting:
                    if not listeners:  # it only dials
                        await trio.sleep_forever()
                    await trio.serve_listeners(
                        self._accept, list(listeners), handler_nursery=nursery
                    )
                for listener in listeners:
                    await listener.aclose()
                with trio.move_on_after(FAREWELL_SECONDS):
                    if self._authenticated:
                        await self._all_gone.wait()
                nursery.cancel_scope.cancel()
        finally:
            self._nursery = None
            for listener in listeners:
                await trio.aclose_forcefully(listener)

    def link(self, address: str) -> None:
        """Makes a link with another program's bus (`[peers]`) as soon as that answers, and keeps
        it."""
        if self._links is not None:
            self._links.keep(address)

    def stop(self) -> None:
        """Takes no more connections; links end when what is queued for them has been sent."""
        self.pump()
        self._stopping = True
        self._accepting.cancel()
        for scope in [*self._dialling.values(), *self._pending]:
            scope.cancel()
        for channel in self._peers.values():
            channel.finish()
        if self._links is not None:
            self._links.close()

    async def _drive(self, core: BusDriver) -> None:
        self.pump()
        while True:
            now = self._clock.monotonic()
            wakeup = core.next_wakeup()
            due = now + LONGEST_SLEEP_MS if wakeup is None else wakeup
            if due <= now:
                core.tick()
                self.pump()
                await trio.lowlevel.checkpoint()
                continue
            self._sleeping_until = due
            self._woken = trio.Event()
            with trio.move_on_after((due - now) / 1000):
                await self._woken.wait()

    def pump(self) -> None:
        """Does what the core asks for. To be called after anything that was told to the core."""
        core = self._core
        if core is None or self._nursery is None:
            return
        more = True
        while more:
            if outputs := core.take():
                self.say(outputs)
            more = core.store()
        wakeup = core.next_wakeup()
        if wakeup is not None and wakeup < self._sleeping_until:
            self._woken.set()

    def say(self, outputs: Iterable[Output]) -> None:
        """Carries out outputs at once, even while the core is at work on something else."""
        for output in outputs:
            self._execute_output(output)
        for channel in self._posted:
            channel.flush()
        self._posted.clear()

    def _execute_output(self, output: Output) -> None:
        match output:
            case Send(to, message):
                self._send(to, message)
            case Dial(address):
                self._start_dialling(address)
            case Undial(address):
                if (scope := self._dialling.pop(address, None)) is not None:
                    scope.cancel()
            case DropLink(peer, reason):
                if (channel := self._peers.get(peer)) is not None:
                    channel.close(reason)
            case LogLine(text):
                self._log(text)

    def _send(self, to: str, message: Message) -> None:
        channel = self._peers.get(to)
        if channel is None:
            return
        try:
            size = channel.post(message)
        except ValueError as error:
            self._complaints.say(f"bus: cannot send to '{printable(to)}': {printable(str(error))}")
            return
        self._posted[channel] = None
        if self._watchers.sinks and size:
            self._watchers.note("out", to, message, size)

    # --- connections that others make ------------------------------------------------------------

    async def _accept(self, stream: trio.SocketStream) -> None:
        try:
            host = str(stream.socket.getpeername()[0])
        except OSError:
            host = "somebody"
        scope = trio.CancelScope()
        channel = None
        self._pending[scope] = None
        if len(self._pending) > self._config.pending_links:
            self._pending.popitem(last=False)[0].cancel()
        try:
            with scope:
                channel = await perform_handshake(
                    stream,
                    self._hello_for(),
                    self._protection,
                    self._config,
                    lambda peer: self._judge(peer, host),
                    dials=False,
                )
        except LinkError as error:
            self._log_rejection(host, str(error))
        except Exception as error:  # a fault of the node: it costs this connection, nobody else
            self._fault(innermost_error(error))
        finally:
            self._pending.pop(scope, None)
        if channel is not None:
            await self._serve(channel)
        elif scope.cancelled_caught and not self._stopping:
            self._complaints.say(f"bus: refused {host}: too many connections wait to be trusted")

    def _log_rejection(self, host: str, reason: str) -> None:
        """Logs why a connection was refused. Strangers try again and again: of those each reason is
        logged once an hour."""
        now = trio.current_time()
        if reason in (DUPLICATE, HUNG_UP) or now < self._strangers.get(reason, 0):
            return  # it has another link, or only looked, or all is said
        if reason in self._strangers:
            self._strangers[reason] = now + REMINDER_SECONDS
        self._complaints.say(f"bus: refused {host}: {printable(reason)}")

    def _judge(self, peer: Hello, host: str) -> str | None:
        """Why a peer that has proved itself is refused, None if it is not."""
        if self._authenticated >= self._config.links:
            return "too many links"
        if peer.role == "node":
            return self._validate_peer(peer)
        if peer.role == "link":
            if self._links is None:
                return "no links here"
            mine = peer.instance in (self._me.instance, self._links.instance)
            return "it is this process itself" if mine else None
        if not self._protection.authenticates and not is_loopback(host):
            action = "command" if peer.role == "admin" else "watch"
            return f"only this machine may {action} a bus without secret and TLS"
        offered = self._backup if peer.role == "admin" else self._status
        if peer.role in ("status", "admin") and offered is None:
            return "not a node of a cluster"
        return None

    async def _serve(self, channel: Channel, dialled: str = "") -> None:
        """Serves a link until its end. An error in the code that it calls is logged and ends this
        link only."""
        self._authenticated += 1
        try:
            match channel.peer.role:
                case "node":
                    await self._serve_node(channel, dialled)
                case "link":
                    assert self._links is not None
                    await self._links.serve(channel)
                case "tail":
                    await self._serve_watcher(channel)
                case "status":
                    assert self._status is not None
                    channel.send(Status(self._status()))
                    channel.finish()
                    await channel.run(_ignore)
                case "admin":
                    await self._serve_operator(channel)
        except Exception as error:
            self._fault(innermost_error(error))
            channel.close("an internal error")
        finally:
            self._authenticated -= 1
            if not self._authenticated and self._stopping:
                self._all_gone.set()

    async def _serve_operator(self, channel: Channel) -> None:
        """Answers one command and ends the link. A backup is the exception: the client asks for it
        piece by piece."""
        backup: Iterator[bytes] | None = None

        async def receive(batch: Sequence[Received]) -> None:
            nonlocal backup
            for message, _ in batch:
                if not isinstance(message, Command):
                    continue
                if message.name == BACKUP and self._backup is not None:
                    try:
                        backup = backup or await self._backup()
                        channel.send(Chunk(next(backup, b"")))
                    except SomaError as error:
                        channel.send(Done(str(error), True))
                        channel.finish()
                        return
                    await trio.lowlevel.checkpoint()  # clients come in between
                    continue
                refused = Done("this is not a node of a cluster", True)
                done = refused if self._command is None else await self._command(message)
                channel.send(done)
                channel.finish()
                self.pump()

        await channel.run(receive)

    async def _serve_watcher(self, channel: Channel) -> None:
        def sink(copy: Traffic) -> bool:
            return channel.backlog[0] < self._config.watch_frames and channel.send(copy) > 0

        self._watchers.add(sink)
        try:
            await channel.run(_ignore)
        finally:
            self._watchers.remove(sink)

    def _observe(self, direction: str, peer: str, message: Message, size: int) -> None:
        if self._watchers.sinks:
            self._watchers.note(direction, peer, message, size)

    # --- links with nodes ------------------------------------------------------------------------

    def _hello_for(self, address: str = "") -> Hello:
        """How this node introduces itself to whoever dials it, or at the `address` that it
        dials."""
        return (
            self._me
            if self._cluster_identity is None
            else self._cluster_identity.introduce(self._me, address)
        )

    def _validate_peer(self, peer: Hello, dialled: str = "") -> str | None:
        if self._core is None:
            return "not a node of a cluster"
        if peer.role != "node":
            return f"'{peer.role}' instead of a node"
        if self._cluster_identity is None:
            reason = peer_rejection_reason(self._me, peer)
        else:
            reason = self._cluster_identity.judge(self._me, peer, dialled)
        reason = reason or self._core.admit(peer)
        if reason and len(self._strangers) < STRANGERS:
            self._strangers.setdefault(reason, 0)
        self.pump()
        if not reason and not self._prefers_new_link(peer, bool(dialled)):
            reason = DUPLICATE
        return reason or None

    def _prefers_new_link(self, peer: Hello, dialled: bool) -> bool:
        """Whether a new link with a node is better than the one there is, if any.

        If both nodes dialled at the same time, both sides keep the link that the node with the
        lower id has dialled. A node that dials although there is a link has lost that one, or has
        been started again.
        """
        old = self._peers.get(peer.id)
        if old is None or old.peer.instance != peer.instance or old.dialled == dialled:
            return True
        if trio.current_time() - old.since > 2 * self._config.handshake_ms / 1000:
            return True
        return dialled == (self._me.id < peer.id)

    async def _serve_node(self, channel: Channel, dialled: str) -> None:
        core, peer = self._core, channel.peer.id
        assert core is not None
        if not self._prefers_new_link(channel.peer, channel.dialled):
            channel.close(DUPLICATE)
        elif (old := self._peers.get(peer)) is not None:
            self._on_link_lost(old)
            old.close(DUPLICATE)
        if channel.reason is None:
            self._peers[peer] = channel
            core.connected(channel.peer, dialled)
            self.pump()

        async def receive(batch: Sequence[Received]) -> None:
            if self._peers.get(peer) is not channel:
                return
            for message, size in batch:
                if self._watchers.sinks:
                    self._watchers.note("in", peer, message, size)
                core.receive(peer, message)
            self.pump()

        try:
            await channel.run(receive)
        finally:
            if self._peers.get(peer) is channel:
                self._on_link_lost(channel)
        if channel.reason not in (None, DUPLICATE):
            self._log(f"bus: link with '{printable(peer)}' closed: {printable(channel.reason)}")

    def _on_link_lost(self, channel: Channel) -> None:
        assert self._core is not None
        del self._peers[channel.peer.id]
        self._core.disconnected(channel.peer.id)
        self.pump()

    # --- connections that this node makes --------------------------------------------------------

    def _start_dialling(self, address: str) -> None:
        if address not in self._dialling and not self._stopping and self._nursery is not None:
            scope = self._dialling[address] = trio.CancelScope()
            self._nursery.start_soon(self._dial_loop, address, scope)

    async def _dial_loop(self, address: str, scope: trio.CancelScope) -> None:
        """Keeps a link with whoever is at an address, dialling anew whenever it ends, until
        `Undial`. A link with a node that says that it listens there will do, whichever side
        dialled.
        """
        backoff = Backoff(self._config, self._rng)
        target, known, said = address, "", ""
        channel: Channel | None = None
        with scope:
            while True:
                present = self._find_link(known, address, target)
                if present is not None:
                    await present.ended.wait()
                    continue
                try:
                    channel = await self._dial(target, address)
                except LinkError as error:
                    self._record_rejection(address, str(error))
                    if error.speaks_http and target == address:
                        target = bus_address_for(address) or address
                        continue
                    self._tried.add(address)
                    if str(error) in (ITSELF, f"refused: {ITSELF}"):
                        await trio.sleep_forever()  # until `Undial`: it will not be another one
                    if str(error) not in (said, DUPLICATE_SEEN, DUPLICATE):
                        said = str(error)
                        self._log(f"bus: cannot link with {address}: {printable(said)}")
                except Exception as error:
                    self._fault(innermost_error(error))
                else:
                    self._tried.add(address)
                    known, said = channel.peer.id, ""
                    self.refused_by = self.distrust = ""
                    backoff.reset()
                    assert self._nursery is not None
                    self._nursery.start_soon(self._serve, channel, address)
                    await channel.ended.wait()
                await trio.sleep(backoff.pause())

    def _find_link(self, known: str, *addresses: str) -> Channel | None:
        found = self._peers.get(known)
        if found is not None:
            return found
        for channel in self._peers.values():
            if channel.peer.address in addresses or channel.peer.http in addresses:
                return channel
        return None

    def _record_rejection(self, address: str, reason: str) -> None:
        """Remembers why a link was refused, for the reason that a node gives when it is not ready.
        Addresses where nobody answers leave no reason."""
        refusal = reason.removeprefix("refused: ")
        if refusal == NOT_AUTHENTICATED:
            self.distrust = f"{address} has another cluster secret than this node"
        elif is_certificate_failure(reason):
            self.distrust = f"{address}: {reason}"
        elif reason == HUNG_UP and self._protection.tls is not None:
            self.distrust = f"{address} hangs up, as who does not trust a certificate"
        elif refusal != reason and refusal not in (DUPLICATE, ITSELF):
            self.refused_by = f"{address} refuses this node: {refusal}"

    async def _dial(self, target: str, address: str) -> Channel:
        """Dials `target`. That is `address` itself or, if a web server answered there, the bus
        beside it."""
        return await dial(
            target,
            self._hello_for(address),
            self._protection,
            self._config,
            lambda peer: self._validate_peer(peer, address),
        )


DUPLICATE = "there is another link already"
DUPLICATE_SEEN = f"refused: {DUPLICATE}"


async def _ignore(_batch: Sequence[Received]) -> None:
    """For links whose other side only listens: whatever it sends is ignored."""
