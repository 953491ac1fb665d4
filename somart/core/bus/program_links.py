"""Links between programs, opened by `link("host:port")`, by `[peers]` or by the other program.

A program sends each emitted signal over all its links. An incoming signal calls the public handler
of the same name. If that handler emits the same signal again, it is forwarded with its original
origin and number, so no program handles it twice and it is not sent back over the link it came
from. A chain of signals that trigger each other ends after `config.hops` links.
"""

from __future__ import annotations

import random
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from typing import NamedTuple

import trio

from ..base.log_escaping import printable
from ..errors import SomaError, error_status
from ..protocols.wire.backoff import Backoff
from ..protocols.wire.cluster_config import ClusterConfig
from ..protocols.wire.frames import Received
from ..protocols.wire.handshake import Hello
from ..protocols.wire.messages import Handled, Message, Signal
from ..protocols.wire.transport_security import BusSecurity
from ..storage.interface import DURABLE, Conflict
from ..txn.outcomes.failure_reports import report_failure
from ..validation.dispatcher import Dispatcher, Principal
from ..validation.handler_signature import ValidationError
from ..validation.request_type import BUS
from ..values.json_codec import InvalidJSON, keeping_digits, parse_json, to_json
from .channel import Channel, LinkError, dial, innermost_error
lazy from ..executor.app import App
lazy from ..executor.transaction_loop import Ended
lazy from ..txn.event_hub import Event
lazy from ..values import Value

ACK_EVERY = 64
"""Acknowledge after this many handled signals, even if later commits are not yet durable."""

Log = Callable[[str], None]
Observe = Callable[[str, str, Message, int], None]
"""A `bus tail` callback that takes the direction, peer, message and size in bytes."""


class SignalDeduplicator:
    """Tracks the last `memory` signal numbers of each of the last `origins` origins."""

    def __init__(self, memory: int = 8_192, origins: int = 1_024) -> None:
        self._memory = memory
        self._origins = origins
        self._seen: OrderedDict[str, tuple[set[int], deque[int]]] = OrderedDict()

    def is_new(self, origin: str, number: int) -> bool:
        """Record a signal and return whether it is new."""
        found = self._seen.get(origin)
        if found is None:
            found = self._seen[origin] = (set(), deque())
            if len(self._seen) > self._origins:
                self._seen.popitem(last=False)
        else:
            self._seen.move_to_end(origin)
        numbers, order = found
        if number in numbers:
            return False
        numbers.add(number)
        order.append(number)
        if len(order) > self._memory:
            numbers.discard(order.popleft())
        return True


class _SignalContext(NamedTuple):
    """The signal whose handler is running."""

    signal: Signal
    args: list[Value]
    channel: Channel


_CAUSE: ContextVar[_SignalContext | None] = ContextVar("somart_cause", default=None)
"""Set and reset manually, because a context manager would add 10% to the cost of a signal."""


class Links:
    """An app's links to other programs. `me` is the handshake message; `log` receives errors.

    Subscribes to the app's events and forwards emitted signals. `run` opens and reconnects outgoing
    links. Incoming links are passed to `serve`.
    """

    def __init__(
        self,
        app: App,
        me: Hello,
        *,
        config: ClusterConfig,
        protection: BusSecurity,
        rng: random.Random,
        log: Log,
    ) -> None:
        self._app = app
        self._me = me
        self._config = config
        self._protection = protection
        self._rng = rng
        self._log = log
        self._channels: dict[Channel, None] = {}
        self._dialled: dict[str, Channel | None] = {}
        self._wanted: deque[tuple[str, Channel | None]] = deque()
        self._more = trio.Event()
        self._link_ended = trio.Event()
        self._number = 0
        self._duplicates = SignalDeduplicator()
        self._logged: set[str] = set()
        self.observe: Observe | None = None
        self.running = False
        self._closing = False
        self._dispatcher = Dispatcher(app.spec)
        app.events.attach(self)

    @property
    def instance(self) -> str:
        """The random name that identifies this process to other programs."""
        return self._me.instance

    @property
    def open(self) -> int:
        """The number of open links."""
        return len(self._channels)

    # --- outgoing signals -------------------------------------------------------------------------

    def offer(self, event: Event) -> bool:
        """Send an app event over all links. Always return True, to stay subscribed."""
        if event.published or not self._channels:
            return True
        try:
            signal, source = self._signal(event)
        except ValueError as error:
            self._log(f"warning: [bus] cannot send '{event.name}': {error}")
            return True
        if signal.hops > self._config.hops:
            self._log_once(
                f"warning: [bus] '{event.name}' was not forwarded: the chain of signals reached "
                f"the limit of {self._config.hops} hops"
            )
            return True
        for channel in list(self._channels):
            if channel is not source:
                self._send(channel, signal)
        return True

    def close(self) -> None:
        """Close all links once their queues are sent, and stop reconnecting."""
        self._closing = True
        for channel in list(self._channels):
            channel.finish()

    async def wait_closed(self) -> None:
        """Wait until `close` has ended all links."""
        while self._channels:
            await self._link_ended.wait()

    def _signal(self, event: Event) -> tuple[Signal, Channel | None]:
        """Return the signal for `event` and the link, if any, that it must not return over."""
        args = to_json(list(event.args))
        cause = _CAUSE.get()
        if cause is None:
            self._number += 1
            return Signal(self._me.instance, self._number, event.name, args), None
        hops = cause.signal.hops + 1
        if cause.signal.name == event.name and to_json(cause.args) == args:
            known = cause.signal
            return Signal(known.origin, known.number, event.name, args, hops=hops), cause.channel
        self._number += 1
        return Signal(self._me.instance, self._number, event.name, args, hops=hops), None

    def _send(self, channel: Channel, message: Message, at_once: bool = False) -> None:
        try:
            size = channel.post(message) if at_once else channel.send(message)
        except ValueError as error:
            self._log(
                f"warning: [bus] cannot send to {_peer_label(channel)}: {printable(str(error))}"
            )
            return
        if at_once:
            channel.flush()
        if self.observe is not None and size:
            self.observe("out", channel.peer.id, message, size)

    # --- incoming signals -------------------------------------------------------------------------

    async def serve(self, channel: Channel) -> None:
        """Serve a link until it closes."""
        link = _Link(self, channel)
        self._channels[channel] = None
        try:
            await link.run()
        except Exception as error:  # a runtime bug must only affect this link
            self._log(f"error: [bus] internal error: {printable(repr(innermost_error(error)))}")
            channel.close("an internal error")
        finally:
            self._channels.pop(channel, None)
            self._link_ended.set()
            self._link_ended = trio.Event()
        if channel.reason is not None:
            self._log(
                f"warning: [bus] link with {_peer_label(channel)} closed: "
                f"{printable(channel.reason)}"
            )

    def find(self, signal: Signal, dialled: bool) -> str:
        """Return the cell that handles `signal`. Raises SomaError if there is none.

        On an outgoing link this is the first cell with a matching handler. On an incoming link only
        the served cell may be called.
        """
        return self._dispatcher.find(signal.name, any_cell=dialled)

    @keeping_digits()
    def arguments(self, cell: str, signal: Signal) -> list[Value]:
        """Authorize the sender of `signal` and return the validated arguments for its handler.

        Without a secret or TLS, the sender could be any local process, so it is anonymous.
        Raises InvalidJSON, ValidationError or SomaError.
        """
        args = parse_json(signal.args, exact=True)
        if type(args) is not list:
            raise InvalidJSON("arguments must be a list")
        sender = Principal(is_peer=self._protection.authenticates)
        return self._dispatcher.admit(cell, signal.name, sender, args)

    def is_new(self, signal: Signal) -> bool:
        """Return whether this process has neither sent nor handled `signal`."""
        if signal.origin == self._me.instance:
            return False
        return self._duplicates.is_new(signal.origin, signal.number)

    def failed(self, signal: Signal, reason: str | None) -> None:
        """Log why a signal was not handled. A `reason` of None means that it has no handler."""
        name = printable(signal.name)
        if reason is None:
            self._log_once(f"warning: [bus] no handler for '{name}'")
        else:
            self._log(f"error: [bus] error in '{name}': {printable(reason)}")

    def _log_once(self, line: str) -> None:
        if line not in self._logged and len(self._logged) < 1_000:
            self._logged.add(line)
            self._log(line)

    # --- outgoing links ---------------------------------------------------------------------------

    async def connect(self, address: str) -> None:
        """Connect to the bus at `address`, and reconnect whenever the link breaks.

        Raises LinkError if the first attempt fails.
        """
        if address in self._dialled:
            return
        channel = await self._dial(address)
        if address not in self._dialled:
            self._maintain_link(address, channel)
        else:  # another task connected first
            channel.finish()
            self._maintain_link("", channel)

    def keep(self, address: str) -> None:
        """Connect to the bus at `address` in the background, and reconnect as needed."""
        if address not in self._dialled:
            self._maintain_link(address, None)

    def _maintain_link(self, address: str, channel: Channel | None) -> None:
        if address:
            self._dialled[address] = channel
        if channel is not None:
            self._channels[channel] = None  # receives the signals emitted from now on
        self._wanted.append((address, channel))
        self._more.set()

    async def run(self) -> None:
        """Open and serve outgoing links until cancelled."""
        self.running = True
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    while self._wanted:
                        address, channel = self._wanted.popleft()
                        if address:
                            nursery.start_soon(self._reconnect_loop, address, channel)
                        elif channel is not None:
                            nursery.start_soon(self.serve, channel)
                    self._more = trio.Event()
                    await self._more.wait()
        finally:
            self.running = False
            self._dialled.clear()
            self._wanted.clear()
            self._channels.clear()

    async def _reconnect_loop(self, address: str, channel: Channel | None) -> None:
        backoff = Backoff(self._config, self._rng)
        logged = False
        while not self._closing:
            if channel is not None:
                backoff.reset()
                await self.serve(channel)
                await trio.sleep(backoff.pause())
                channel = None
                continue
            try:
                channel = await self._dial(address)
            except LinkError as error:
                channel = None
                if not logged:
                    self._log(f"warning: [bus] cannot connect to {address}: {error}; retrying")
                logged = True
                await trio.sleep(backoff.pause())
            else:
                logged = False
                self._log(f"[bus] connected to {address}")

    async def _dial(self, address: str) -> Channel:
        return await dial(address, self._me, self._protection, self._config, self._rejection_reason)

    def _rejection_reason(self, peer: Hello) -> str | None:
        return "a process cannot connect to itself" if peer.instance == self._me.instance else None


class _Link:
    """The receiving side of one link. Signals are handled and acknowledged in order.

    A handler that does not block runs in the reader task. Its commit becomes durable while later
    handlers run, which allows group commit.
    """

    def __init__(self, links: Links, channel: Channel) -> None:
        self._links = links
        self._app = links._app
        self._channel = channel
        self._running: deque[tuple[_SignalContext, Ended]] = deque()
        self._room = trio.Semaphore(links._config.signals)
        self._more: trio.Event | None = None
        self._drained = trio.Event()
        self._count = self._failed = 0

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._complete_runs)
            await self._channel.run(self._receive)
            await self._drain()
            nursery.cancel_scope.cancel()

    async def _receive(self, batch: Sequence[Received]) -> None:
        links = self._links
        for message, size in batch:
            if links.observe is not None:
                links.observe("in", self._channel.peer.id, message, size)
            if isinstance(message, Signal):
                await self._handle(message)
            elif not isinstance(message, Handled):
                self._channel.close(f"unexpected message {type(message).__name__} on a link")
                return
        if not self._running:
            self._send_ack()

    async def _handle(self, signal: Signal) -> None:
        if not self._links.is_new(signal):
            return await self._mark_handled()
        try:
            cell = self._links.find(signal, self._channel.dialled)
        except SomaError:
            return await self._mark_handled(signal, None)
        try:
            args = self._links.arguments(cell, signal)
        except (InvalidJSON, ValidationError, SomaError) as error:
            return await self._mark_handled(signal, str(error))
        cause = _SignalContext(signal, args, self._channel)
        token = _CAUSE.set(cause)
        try:
            ended = self._app.begin(cell, signal.name, args, BUS)
            if ended is None:
                await self._drain()
                await self._app.invoke(cell, signal.name, args, BUS)
            elif self._running or ended[2] != DURABLE:
                return await self._defer_completion(cause, ended)
            else:
                return self._complete_run(signal, ended, None)
        except SomaError as error:
            self._report(signal, error)
            return await self._mark_handled(signal, str(error))
        finally:
            _CAUSE.reset(token)
        await self._mark_handled()

    async def _mark_handled(self, signal: Signal | None = None, reason: str | None = None) -> None:
        """Wait for earlier signals, then count one as handled, or as failed if `signal` is set."""
        await self._drain()
        if signal is not None:
            self._links.failed(signal, reason)
            self._failed += 1
        self._count += 1

    async def _defer_completion(self, cause: _SignalContext, ended: Ended) -> None:
        try:
            self._room.acquire_nowait()  # avoids yielding to the event loop
        except trio.WouldBlock:
            await self._room.acquire()
        self._running.append((cause, ended))
        if self._more is not None:
            self._more.set()

    async def _drain(self) -> None:
        """Wait until the commits of all pending runs are durable."""
        while self._running:
            self._drained = trio.Event()
            await self._drained.wait()

    async def _complete_runs(self) -> None:
        running = self._running
        while True:
            if not running:
                self._drained.set()
                self._send_ack()
                self._more = trio.Event()
                await self._more.wait()
                self._more = None
            cause, ended = running[0]
            await self._wait_durable(cause, ended)
            running.popleft()
            self._room.release()
            if self._count >= ACK_EVERY:
                self._send_ack()

    async def _wait_durable(self, cause: _SignalContext, ended: Ended) -> None:
        """Wait until a handler's commit is durable. Retry the handler after a conflict."""
        lost: SomaError | None = None
        again = False
        try:
            if ended[2] != DURABLE:
                await self._app.engine.wait_durable(ended[2])
        except SomaError as error:
            lost = error
        except Conflict as conflict:
            self._app.count_conflict(ended, conflict)
            again = True
        token = _CAUSE.set(cause)
        try:
            if again:
                await self._retry_handler(cause)
            else:
                self._complete_run(cause.signal, ended, lost)
        finally:
            _CAUSE.reset(token)

    async def _retry_handler(self, cause: _SignalContext) -> None:
        self._count += 1
        signal = cause.signal
        try:
            cell = self._links.find(signal, self._channel.dialled)
            await self._app.invoke(cell, signal.name, cause.args, BUS)
        except SomaError as error:
            self._report(signal, error)
            self._links.failed(signal, str(error))
            self._failed += 1

    def _complete_run(self, signal: Signal, ended: Ended, lost: SomaError | None) -> None:
        self._count += 1
        try:
            if lost is not None:
                raise lost
            self._app.end(ended)
        except SomaError as error:
            self._report(signal, error)
            self._links.failed(signal, str(error))
            self._failed += 1

    def _report(self, signal: Signal, error: SomaError) -> None:
        if error_status(error) >= 500:
            report_failure(error, self._app.spec.source_map, f"signal {signal.name}")

    def _send_ack(self) -> None:
        if self._count:
            self._links._send(self._channel, Handled(self._count, self._failed), at_once=True)
            self._count = self._failed = 0


def _peer_label(channel: Channel) -> str:
    return printable(channel.peer.id or channel.peer.address or "a peer")
