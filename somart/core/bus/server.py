"""The bus server: accepts connections, dials peers with backoff and drives the cluster core.

It makes no protocol decisions: `protocols/wire/handshake.py` authenticates peers, and the core
decides what to send. This module moves bytes and bounds the send queues, the number of
unauthenticated connections and the log lines that they cause.
"""

import random
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Protocol

import trio

from ..base.listeners import RetryingListener
from ..base.log_escaping import printable
from ..errors import SomaError
from ..jobs.job_commands import LIST
from ..protocols.wire.backoff import Backoff
from ..protocols.wire.clocks import Clock
from ..protocols.wire.cluster_config import ClusterConfig
from ..protocols.wire.cluster_options import bus_address_for
from ..protocols.wire.frames import Received
from ..protocols.wire.handshake import NOT_AUTHENTICATED, Hello
from ..protocols.wire.io_actions import Dial, DropLink, LogLine, Output, Send, Undial
from ..protocols.wire.log_throttle import RateLimitedLog
from ..protocols.wire.messages import (
    BACKUP,
    Chunk,
    Command,
    Done,
    Message,
    Status,
    Traffic,
)
from ..protocols.wire.traffic_tap import TrafficWatchers
from ..protocols.wire.transport_security import BusSecurity, is_loopback
from .channel import (
    FAREWELL_SECONDS,
    HUNG_UP,
    CertificateError,
    Channel,
    LinkError,
    innermost_error,
    perform_handshake,
)
from .operator_key import OperatorKey, dial_with_key
from .program_fingerprint import ITSELF, peer_rejection_reason
from .program_links import Links

LONGEST_SLEEP_MS = 60_000
STRANGERS = 1_000
"""The maximum number of rejection reasons remembered to deduplicate log lines."""
REMINDER_SECONDS = 3_600
"""The interval at which a recurring rejection is logged again."""

Listeners = Sequence[trio.SocketListener]
Log = Callable[[str], None]


class BusDriver(Protocol):
    """The interface through which the bus drives the cluster core.

    No method blocks. Times are `clock.monotonic()` values.
    """

    def admit(self, hello: Hello) -> str:
        """Return why an authenticated node is rejected, or "" to admit it."""

    def connected(self, hello: Hello, dialled: str) -> None:
        """Handle a new link to a node. There is at most one link per node id.

        `dialled` is the address of the `Dial` that opened it, or "" for an incoming link.
        """

    def disconnected(self, peer: str) -> None:
        """Handle the loss of a link. The last messages sent over it may have been lost."""

    def receive(self, peer: str, message: Message) -> None:
        """Handle a message from a node. Messages arrive in the order they were sent."""

    def tick(self) -> None:
        """Run the timers that are due. Called at the time given by `next_wakeup`."""

    def next_wakeup(self) -> int | None:
        """Return when to call `tick`, or None if no timer is pending."""

    def take(self) -> list[Output]:
        """Return and clear the outputs that the bus must execute, in order."""

    def store(self) -> bool:
        """Store pending data if that does not block, and return whether there are new outputs.

        Called after all outputs have been executed.
        """


class BusIdentity(Protocol):
    """The cluster that a node belongs to, as the bus consults it in each handshake."""

    def introduce(self, hello: Hello, address: str = "") -> Hello:
        """Return the handshake message for an incoming connection, or for dialling `address`."""

    def judge(self, hello: Hello, peer: Hello, dialled: str = "") -> str | None:
        """Return why an authenticated peer is rejected, or None to admit it."""


class Bus:
    """The bus of one node. `me` is its handshake message.

    Without `core` it serves only program links and watchers. `cluster_identity` rejects nodes of
    other clusters. `concealed` selects the tables whose values `bus tail` must hide, `status`
    returns the JSON for `cluster status`, `backup` returns the chunks of a backup, and `fault` logs
    an internal error. Operators and members need the `operator_key`, if there is one.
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
        cluster_identity: BusIdentity | None = None,
        links: Links | None = None,
        concealed: Callable[[str], bool] = lambda _table: False,
        status: Callable[[], str] | None = None,
        command: Callable[[Command], Awaitable[Done | Status]] | None = None,
        backup: Callable[[], Awaitable[Iterator[bytes]]] | None = None,
        fault: Callable[[BaseException], None] | None = None,
        operator_key: OperatorKey | None = None,
    ) -> None:
        self._me = me
        self._operator_key = operator_key
        self._config = config
        self._protection = protection
        self._clock = clock
        self._rng = rng
        self._log = log
        self._core = core
        self._cluster_identity = cluster_identity
        self._strangers: dict[str, float] = {}
        """Per rejection reason, the earliest time at which it may be logged again."""
        self.rejected_by = ""
        """Which member last rejected this node, and why. Cleared by a successful dial."""
        self.distrust = ""
        """Like `rejected_by`, for a mismatched cluster secret or certificate."""
        self._links = links
        self._status = status
        self._command = command
        self._backup = backup
        self._fault = fault or (
            lambda error: log(f"error: internal error: {printable(repr(error))}")
        )
        self._watchers = TrafficWatchers(clock, concealed)
        self._peers: dict[str, Channel] = {}
        self._posted: dict[Channel, None] = {}
        self._authenticated = 0
        self._pending: OrderedDict[trio.CancelScope, None] = OrderedDict()
        self._dialling: dict[str, trio.CancelScope] = {}
        self.dial_failures: dict[str, str] = {}
        """Why the last dial of each address has failed, or "" if it has succeeded."""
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
        """The ids of the connected nodes."""
        return tuple(self._peers)

    def has_tried(self, address: str) -> bool:
        """Return whether `address` has been dialled at least once, successfully or not."""
        return address in self.dial_failures

    @property
    def pending(self) -> int:
        """The number of connections that have not yet authenticated."""
        return len(self._pending)

    def backlog(self, peer: str) -> tuple[int, int]:
        """Return the frames and bytes queued for `peer`, or (0, 0) if it is not connected."""
        channel = self._peers.get(peer)
        return (0, 0) if channel is None else channel.backlog

    # --- lifecycle --------------------------------------------------------------------------------

    async def run(self, listeners: Listeners) -> None:
        """Run until cancelled, or until all links close after `stop`. Closes the listeners."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                if self._core is not None:
                    nursery.start_soon(self._drive, self._core)
                if self._links is not None:
                    nursery.start_soon(self._links.run)
                with self._accepting:
                    if not listeners:  # outgoing connections only
                        await trio.sleep_forever()
                    retrying = [RetryingListener(listener, self._log) for listener in listeners]
                    await trio.serve_listeners(self._accept, retrying, handler_nursery=nursery)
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

    def stop(self) -> None:
        """Stop accepting connections, and close each link once its queue is sent."""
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
        """Execute the core's pending outputs. Call this after every input to the core."""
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
        """Execute `outputs` immediately. Safe to call from within the core."""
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
            self._complaints.say(
                f"warning: bus: cannot send to '{printable(to)}': {printable(str(error))}"
            )
            return
        self._posted[channel] = None
        if self._watchers.sinks and size:
            self._watchers.note("out", to, message, size)

    # --- incoming connections ---------------------------------------------------------------------

    async def _accept(self, stream: trio.SocketStream) -> None:
        try:
            host, port = str(stream.socket.getpeername()[0]), stream.socket.getsockname()[1]
        except OSError:
            host, port = "somebody", 0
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
                    lambda peer: self._judge(peer, host, port),
                    dials=False,
                )
        except LinkError as error:
            if not error.key_file:  # every command and member begins with that rejection
                self._log_rejection(host, str(error))
        except Exception as error:  # an internal error must only affect this connection
            self._fault(innermost_error(error))
        finally:
            self._pending.pop(scope, None)
        if channel is not None:
            await self._serve(channel)
        elif scope.cancelled_caught and not self._stopping:
            self._complaints.say(
                f"warning: bus: rejected {host}: too many unauthenticated connections"
            )

    def _log_rejection(self, host: str, reason: str) -> None:
        """Log a rejected connection. Rejected nodes retry, so each reason is logged hourly."""
        now = trio.current_time()
        if reason in (DUPLICATE, HUNG_UP) or now < self._strangers.get(reason, 0):
            return  # a duplicate link, a port probe, or already logged
        if reason in self._strangers:
            self._strangers[reason] = now + REMINDER_SECONDS
        self._complaints.say(f"warning: bus: rejected {host}: {printable(reason)}")

    def _judge(self, peer: Hello, host: str, port: int) -> str | None:
        """Return why an authenticated peer is rejected, or None to accept it."""
        if self._authenticated >= self._config.links:
            return "too many links"
        if peer.role == "node":  # a member gets all data, and takes the commands of its own user
            reason = self._operator_key and self._operator_key.rejection(peer, port)
            return reason or self._validate_peer(peer)
        if peer.role == "link":
            if self._links is None:
                return "this node does not accept links"
            mine = peer.instance in (self._me.instance, self._links.instance)
            return "a process cannot connect to itself" if mine else None
        if not self._protection.authenticates and not is_loopback(host):
            action = "administer" if peer.role == "admin" else "watch"
            return f"only local clients may {action} a bus that has neither a secret nor TLS"
        if self._operator_key is not None and (reason := self._operator_key.rejection(peer, port)):
            return reason
        offered = self._backup if peer.role == "admin" else self._status
        if peer.role in ("status", "admin") and offered is None:
            return "not a cluster node"
        return None

    async def _serve(self, channel: Channel, dialled: str = "") -> None:
        """Serve a link until it closes. An exception is logged and closes only this link."""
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
        """Respond to one command and close the link. A backup takes one request per chunk."""
        backup: Iterator[bytes] | None = None

        async def receive(batch: Sequence[Received]) -> None:
            nonlocal backup
            for message, _ in batch:
                if not isinstance(message, Command):
                    continue
                if message.name in (BACKUP, LIST) and backup is None:
                    action = "job list" if message.name == LIST else "backup or export"
                    self._log(
                        f"audit: {action} by {printable(message.payload[:100]) or 'operator'}"
                    )
                if message.name == BACKUP and self._backup is not None:
                    try:
                        backup = backup or await self._backup()
                        channel.send(Chunk(next(backup, b"")))
                    except SomaError as error:
                        channel.send(Done(str(error), True))
                        channel.finish()
                        return
                    await trio.lowlevel.checkpoint()  # let client requests run between chunks
                    continue
                rejected = Done("this is not a cluster node", True)
                done = rejected if self._command is None else await self._command(message)
                channel.send(done)
                channel.finish()
                self.pump()

        await channel.run(receive)

    async def _serve_watcher(self, channel: Channel) -> None:
        def sink(copy: Traffic) -> bool:
            return channel.backlog[0] < self._config.watch_frames and channel.send(copy) > 0

        self._log("audit: bus traffic watched by operator")
        self._watchers.add(sink)
        try:
            await channel.run(_ignore)
        finally:
            self._watchers.remove(sink)

    def _observe(self, direction: str, peer: str, message: Message, size: int) -> None:
        if self._watchers.sinks:
            self._watchers.note(direction, peer, message, size)

    # --- links to nodes ---------------------------------------------------------------------------

    def _hello_for(self, address: str = "") -> Hello:
        """Return the handshake message for an incoming connection, or for dialling `address`."""
        return (
            self._me
            if self._cluster_identity is None
            else self._cluster_identity.introduce(self._me, address)
        )

    def _validate_peer(self, peer: Hello, dialled: str = "") -> str | None:
        if self._core is None:
            return "not a cluster node"
        if peer.role != "node":
            return f"expected a node, found '{peer.role}'"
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
        """Return whether a new link to a node should replace the existing one, if any.

        If both nodes dial at once, both keep the link dialled by the lower id. Otherwise a node
        that dials despite an existing link has lost that link or has restarted.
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
            self._log(
                f"warning: bus: link with '{printable(peer)}' closed: {printable(channel.reason)}"
            )

    def _on_link_lost(self, channel: Channel) -> None:
        assert self._core is not None
        del self._peers[channel.peer.id]
        self._core.disconnected(channel.peer.id)
        self.pump()

    # --- outgoing connections ---------------------------------------------------------------------

    def _start_dialling(self, address: str) -> None:
        if address not in self._dialling and not self._stopping and self._nursery is not None:
            scope = self._dialling[address] = trio.CancelScope()
            self._nursery.start_soon(self._dial_loop, address, scope)

    async def _dial_loop(self, address: str, scope: trio.CancelScope) -> None:
        """Keep a link to `address` open, redialling as needed, until `Undial`.

        An existing link to a node that advertises this address counts, whichever side dialled.
        """
        backoff = Backoff(self._config, self._rng)
        target, known, last_error = address, "", ""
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
                    self._record_rejection(address, error)
                    if error.speaks_http and target == address:
                        target = bus_address_for(address) or address
                        continue
                    self.dial_failures[address] = str(error)
                    if str(error) in (ITSELF, f"refused: {ITSELF}"):
                        await trio.sleep_forever()  # our own address: wait for `Undial`
                    if str(error) not in (last_error, DUPLICATE_SEEN, DUPLICATE):
                        last_error = str(error)
                        self._log(
                            f"warning: bus: cannot link with {address}: {printable(last_error)}"
                        )
                except Exception as error:
                    self._fault(innermost_error(error))
                else:
                    self.dial_failures[address] = ""
                    known, last_error = channel.peer.id, ""
                    self.rejected_by = self.distrust = ""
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

    def _record_rejection(self, address: str, error: LinkError) -> None:
        """Record why a dial was rejected, for the readiness status. Ignore unreachable peers."""
        reason = str(error)
        rejection = reason.removeprefix("refused: ")
        if rejection == NOT_AUTHENTICATED:
            self.distrust = f"{address} uses a different cluster secret"
        elif isinstance(error, CertificateError):
            self.distrust = f"{address}: {reason}"
        elif reason == HUNG_UP and self._protection.tls is not None:
            self.distrust = (
                f"{address} closed the connection; it may not trust this node's certificate"
            )
        elif rejection != reason and rejection not in (DUPLICATE, ITSELF):
            self.rejected_by = f"{address} rejected this node: {rejection}"

    async def _dial(self, target: str, address: str) -> Channel:
        """Dial `target`: `address` itself, or its bus address if it is an HTTP port."""
        return await dial_with_key(
            target,
            self._hello_for(address),
            self._protection,
            self._config,
            lambda peer: self._validate_peer(peer, address),
        )


DUPLICATE = "there is another link already"
DUPLICATE_SEEN = f"refused: {DUPLICATE}"


async def _ignore(_batch: Sequence[Received]) -> None:
    """Discard messages from a peer that is only expected to listen."""
