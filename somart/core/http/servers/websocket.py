"""The WebSocket server (RFC 6455): passes messages to `on ws(message)` and sends events."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

import trio
from wsproto import ConnectionType, WSConnection
from wsproto.connection import ConnectionState
from wsproto.events import (
    AcceptConnection,
    BytesMessage,
    CloseConnection,
    Message,
    Ping,
    Pong,
    RejectConnection,
    TextMessage,
)
from wsproto.events import Event as SocketEvent
from wsproto.events import Request as Handshake
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import ProtocolError, RemoteProtocolError

from ...base.byte_budget import Lease
from ...base.listeners import RetryingListener
from ...base.log_escaping import printable
from ...context import trace_context
from ...context.call_context import name_of_user
from ...errors import SomaError, as_soma_error
from ...txn.event_hub import GAP, Event, Subscription
from ...txn.sessions import CURRENT_SESSIONS
from ...validation.handler_signature import ValidationError
from ...values import Value
from ...values.json_codec import json_or_text, to_json
from ..access.admission import Step, complete
from ..access.authenticator import NOBODY
from ..access.exchange import Driver, Exchange
from ..access.rate_limiter import CounterUnavailable, RateLimited
from ..access.stream_access import StreamAccess
from ..messages.limits import ServeLimits
from ..messages.message import Request, RequestRejected, encode
from ..routes.response_builder import is_stream, rejection_reply, stream_reply, validation_message
from ..routes.routing import HandlerRoute
from ..routes.site_routing import NO_HANDLER, SOCKET
from .application import ProgramSite
from .socket_poller import pipe_for
from .socket_streams import Disconnected, Pipe, send_within


def broadcast(event: Event) -> str:
    """Encode an event as a message, which is always valid JSON."""
    if event is GAP:
        return '{"event":"gap","data":{}}'
    return f'{{"event":{to_json(event.name)},"data":{to_json(event.payload)}}}'


class SocketDenied(RequestRejected):
    """The client is not authorized, or no longer is."""


class SocketAccess:
    """Authorizes a WebSocket client by its opening request, and dispatches its messages."""

    def __init__(self, site: ProgramSite, request: Request) -> None:
        self._site = site
        handler = site.routing.served.get((site.cell, SOCKET), NO_HANDLER)
        # A limit by address alone does not tie a socket to its client's session.
        needs_caller = bool(handler.info.identifies_caller or handler.info.access)
        self._exchange = exchange = Exchange(request, driver=Driver.SOCKET, route=self._route(""))
        exchange.handler = handler._replace(needs_caller=needs_caller)
        self._trace = trace_context.trace_of(request.headers)
        self._check = site.streams.access_check(handler.info, exchange)
        self._exposure = site.app.spec.exposure
        self._stream: tuple[str, ...] | None = None
        """The channels in the last `sse(…)` that the handler returned, where none means all."""
        self._stream_access: StreamAccess | None = None
        self._feed: Subscription | None = None
        self.is_denied = False
        self._admits = site.streams.event_filter(None, None, exchange)
        self._screen = site.streams.row_screen(exchange)

    @property
    def _channels(self) -> tuple[str, ...] | None:
        """The channels that are chosen for this client, or None for all."""
        if self._stream == ():
            return None
        return (*self._exposure.socket_events, *(self._stream or ()))

    @contextmanager
    def subscribed(self) -> Iterator[Subscription]:
        """Subscribe to the client's channels, which follow the results of its messages."""
        with self._site.app.events.subscribe(self._channels, gaps=True) as self._feed:
            yield self._feed

    def new_lease(self) -> Lease:
        """Return an empty lease for the client's messages in one direction."""
        return self._site.lease_for(self._exchange.request)

    def _listen_on(self, channels: tuple[str, ...] | None) -> None:
        if self._feed is not None:
            self._site.app.events.choose(self._feed, channels)

    async def receives(self, event: Event) -> Event | None:
        """Return what the client receives for an event: the event, `GAP` or nothing."""
        return await self._screen(event) if await self._is_chosen(event) else None

    async def _is_chosen(self, event: Event) -> bool:
        if self._channels == ():
            return False
        if event is GAP:  # concerns every client that can receive any event
            return True
        if not event.channels.isdisjoint(self._exposure.socket_events):
            return True
        may_have_others = self._stream is not None
        return may_have_others and await self._admits(event)

    def _route(self, message: str) -> HandlerRoute:
        return HandlerRoute(self._site.cell, SOCKET, partial(self._bind, message))

    def _bind(self, message: str, _handshake: Request) -> list[Value]:
        contract = self._site.routing.contracts.of(self._exchange.handler.info)
        with contract.reading():
            return contract.texts([message])

    async def admit(self) -> None:
        """Admit the handshake, which only the limits by address count. Raises RequestRejected."""
        site, admission, exchange = self._site, self._site.admission, self._exchange
        await complete(exchange, admission.routing_steps)
        try:
            await site.startup.wait_until_open()
        except SomaError as error:
            raise RequestRejected(503, error.message, headers=(("Retry-After", "1"),)) from None
        await site.app.events.catch_up()
        try:
            await complete(
                exchange, admission.between(admission.find_route, admission.limit_by_address)
            )
        except SomaError as error:
            raise RequestRejected(503, "service unavailable") from error
        exchange.charges = None
        await self._authorize(after=admission.limit_by_address)

    async def _authorize(self, after: Step) -> None:
        """Run the steps up to the access rule. Raises RequestRejected or CounterUnavailable."""
        admission = self._site.admission
        try:
            await complete(self._exchange, admission.between(after, admission.check_access))
        except CounterUnavailable, RateLimited:
            raise
        except SomaError as error:
            raise SocketDenied(503, error.public_message) from error
        except RequestRejected as rejection:
            self._site.log.denial(self._exchange.request.path, rejection.detail)
            status, reason, headers = rejection.status, rejection.reason, rejection.headers
            raise SocketDenied(status, reason, headers=headers) from rejection

    async def _admit_message(self, message: str) -> None:
        admission, exchange = self._site.admission, self._exchange
        exchange.route, exchange.args = self._route(message), None
        try:
            await self._authorize(after=admission.find_route)
            await complete(exchange, admission.between(after=admission.check_access))
        except Exception as error:
            if exchange.charges is not None:
                await exchange.charges.settle(error)
            raise
        finally:
            exchange.charges = None

    async def is_authorized(self, event: Event | None = None) -> bool:
        """Return whether the client is still authorized to receive events."""
        if not await self._check(None if event is None or event is GAP else event.number):
            return False
        return self._stream_access is None or await self._stream_access.holds()

    async def next_event(self, feed: Subscription) -> Event | None:
        """Return the client's next event, or None once the feed has ended or it `is_denied`."""
        while True:
            event = None
            try:
                with trio.move_on_after(self._site.limits.keepalive_seconds):
                    event = await feed.receive()
            except trio.EndOfChannel:
                return None
            if not await self.is_authorized(event):
                self.is_denied = True
                return None
            if event is not None and (shown := await self.receives(event)) is not None:
                return shown

    async def handle_message(self, message: str) -> str | None:
        """Handle a message and return the response, if any. Raises SocketDenied."""
        site, exchange = self._site, self._exchange
        try:
            await self._admit_message(message)
            return await self._run_handler()
        except SocketDenied:
            raise
        except RateLimited as limited:
            return to_json({"error": limited.reason, "retry_after": limited.seconds})
        except ValidationError as invalid:
            return validation_message(invalid)
        except Exception as error:  # from the program or the runtime; sent to the client
            failure = as_soma_error(error)
            location = site.errors.location(failure)
            site.log.error(f"websocket: {printable(str(failure))}")
            if location is not None:
                site.log.location(location)
            shown = site.errors.disclosure.socket_error(failure, exchange.request)
            site.errors.report(failure, exchange, shown, "websocket")
            return to_json(shown) if shown else f'{{"error":{to_json(str(failure))}}}'

    async def _run_handler(self) -> str | None:
        site, exchange = self._site, self._exchange
        caller = (exchange.caller if exchange.handler.needs_caller else None) or NOBODY
        name = f"WS {exchange.handler.name}"
        by, args = name_of_user(caller.user) or exchange.request.sender, exchange.args or ()
        CURRENT_SESSIONS.set(site.gate.sessions(exchange))
        # The handler may send an event to a channel that only its result subscribes to.
        self._listen_on(None)
        try:
            with trace_context.start_span(name, trace_context.SERVER, self._trace):
                result = await site.calls.invoke_queued(site.cell, SOCKET, args, by, caller)
            if is_stream(result) and (stream := stream_reply(result)).progress is None:
                access = site.streams.stream_access(stream, exchange)
                self._stream, self._stream_access = stream.stream, access
                self._admits = site.streams.event_filter(
                    exchange.handler.key, stream.stream, exchange
                )
                await access.begin()
                return to_json({"subscribed": list(stream.stream or ())})
            return None if result is None else json_or_text(result)
        finally:
            self._listen_on(self._channels)


class _SocketClosed(Exception):
    """The connection has closed."""


class SocketSession:
    """One WebSocket connection. Its messages are handled one at a time."""

    def __init__(self, site: ProgramSite, pipe: Pipe) -> None:
        self._site = site
        self._limits = site.limits
        self._pipe = pipe
        self._protocol = WSConnection(ConnectionType.SERVER)
        self._parts: list[str] = []
        self._size = 0
        self._unanswered_pings = 0
        self._sending = trio.Lock()
        self._access = SocketAccess(site, Request("GET", "/", sender=pipe.address))

    async def run(self) -> None:
        """Run the connection from handshake to close. Client behavior never raises."""
        try:
            acceptance = None
            with trio.move_on_after(self._limits.handshake_seconds):
                acceptance = await self._negotiate()
            if acceptance is not None:
                await self._run_session(acceptance)
        except* Disconnected, _SocketClosed:
            pass  # a normal close

    # --- handshake -------------------------------------------------------------------------------

    async def _negotiate(self) -> AcceptConnection | None:
        """Return the response that accepts the client, or reject it and return None."""
        handshake = await self._handshake()
        if handshake is None:
            rejection = rejection_reply(426, "this port accepts only WebSocket connections")
            rejection.headers = (("Sec-WebSocket-Version", "13"),)
            await self._pipe.send(encode(rejection, None, False))
            await self._pipe.linger()
            return None
        headers = {name.lower(): value for name, value in handshake.extra_headers}
        host = handshake.host.encode("latin-1", "replace")
        known_headers = {**headers, b"host": host, b"upgrade": b"websocket"}
        if handshake.subprotocols:
            known_headers[b"sec-websocket-protocol"] = ", ".join(handshake.subprotocols).encode()
        sender, is_local = self._pipe.address, self._pipe.local
        request = Request("GET", handshake.target, known_headers, sender=sender, is_local=is_local)
        self._access = SocketAccess(self._site, request)
        try:
            await self._access.admit()
        except RequestRejected as rejection:
            await self._reject(rejection)
            return None
        # A browser that offers subprotocols fails if the response picks none (RFC 6455, 4.2.2).
        chosen = next(iter(handshake.subprotocols), None)
        return AcceptConnection(subprotocol=chosen)

    async def _reject(self, rejection: RequestRejected) -> None:
        headers = [(name.encode(), value.encode()) for name, value in rejection.headers]
        await self._send_event(RejectConnection(status_code=rejection.status, headers=headers))

    async def _handshake(self) -> Handshake | None:
        """Return the client's opening handshake, or None if it is invalid."""
        while True:
            data = await self._pipe.receive(self._limits.receive_bytes)
            if not data:
                raise _SocketClosed
            try:
                self._protocol.receive_data(data)
                for event in self._protocol.events():
                    return event if isinstance(event, Handshake) else None
            except ProtocolError:
                return None

    # --- messages ---------------------------------------------------------------------------------

    async def _run_session(self, acceptance: AcceptConnection) -> None:
        with self._access.subscribed() as feed:
            await self._send_event(acceptance)  # only now, so that an open socket misses no event
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._ping)
                nursery.start_soon(self._read, nursery.cancel_scope)
                while (event := await self._access.next_event(feed)) is not None:
                    await self._send_event(TextMessage(broadcast(event)))
                await self._leave(feed.dropped)
                nursery.cancel_scope.cancel()

    async def _leave(self, too_slow: bool) -> None:
        """Send a close frame: the server is stopping, or the client is too slow or unauthorized."""
        code = CloseReason.TRY_AGAIN_LATER if too_slow else CloseReason.GOING_AWAY
        if self._access.is_denied:
            code = CloseReason.POLICY_VIOLATION
        await self._send_event(CloseConnection(code=code))

    async def _read(self, scope: trio.CancelScope) -> None:
        try:
            with self._access.new_lease() as lease:
                while True:
                    data = await self._pipe.receive(self._limits.receive_bytes)
                    await self._on_data(data or None, lease)
        except Disconnected, _SocketClosed:
            scope.cancel()

    async def _on_data(self, data: bytes | None, lease: Lease) -> None:
        try:
            self._protocol.receive_data(data)
            for event in self._protocol.events():
                await self._on_event(event, lease)
        except RemoteProtocolError as error:
            code = CloseReason.PROTOCOL_ERROR
            if isinstance(error.event_hint, CloseConnection):
                code = CloseReason(error.event_hint.code)
            await self._close(code)

    async def _on_event(self, event: SocketEvent, lease: Lease) -> None:
        if isinstance(event, TextMessage):
            await self._text(event, lease)
        elif isinstance(event, BytesMessage):
            await self._close(CloseReason.UNSUPPORTED_DATA)
        elif isinstance(event, Ping):
            await self._send_event(event.response())
        elif isinstance(event, Pong):
            self._unanswered_pings = 0
        elif isinstance(event, CloseConnection):
            if self._protocol.state is ConnectionState.REMOTE_CLOSING:
                await self._send_event(event.response())
            elif self._protocol.state is ConnectionState.OPEN:  # the peer sent an invalid frame
                await self._close(CloseReason(event.code))
            raise _SocketClosed

    async def _text(self, event: Message[str], lease: Lease) -> None:
        if event.data:  # empty fragments would grow the list without limit
            self._parts.append(event.data)
        self._size += len(event.data)
        if self._size > self._limits.message_bytes:
            await self._close(CloseReason.MESSAGE_TOO_BIG)
        if not lease.resize(self._size):
            self._parts = []
            await self._close(CloseReason.TRY_AGAIN_LATER)
        if event.message_finished:
            message = "".join(self._parts)
            self._parts, self._size = [], 0
            await self._handle(message)
            lease.release()

    async def _handle(self, message: str) -> None:
        try:
            response = await self._access.handle_message(message)
        except RequestRejected:  # the session has expired or the key was revoked
            return await self._close(CloseReason.POLICY_VIOLATION)
        if response is not None:
            await self._send_event(TextMessage(response))

    async def _ping(self) -> None:
        while True:
            await trio.sleep(self._limits.ping_seconds)
            if self._unanswered_pings >= 2:
                await self._pipe.close()
                return
            self._unanswered_pings += 1
            await self._send_event(Ping())

    async def _close(self, code: CloseReason) -> None:
        await self._send_event(CloseConnection(code=code))
        await self._pipe.linger()
        raise _SocketClosed

    async def _send_event(self, event: SocketEvent) -> None:
        """Send an event in one piece. Raises Disconnected if the client does not read it."""
        async with self._sending:
            try:
                data = self._protocol.send(event)
            except ProtocolError as error:  # already closed
                raise Disconnected from error
            await send_within(self._pipe, data, self._access.new_lease(), self._limits.send_seconds)


class SocketServer:
    """Accepts WebSocket clients until `stop` is called."""

    def __init__(self, site: ProgramSite, limits: ServeLimits) -> None:
        self._site = site
        self._limits = limits
        self._sessions = 0
        self._accepting = trio.CancelScope()
        self._all_gone = trio.Event()

    async def serve(self, listeners: Sequence[trio.abc.Listener[trio.abc.Stream]]) -> None:
        """Accept clients until `stop`, then wait until they close or the grace period ends."""
        async with trio.open_nursery() as nursery:
            with self._accepting:
                log = self._site.log.line
                retrying = [RetryingListener(listener, log) for listener in listeners]
                await trio.serve_listeners(self.handle, retrying, handler_nursery=nursery)
            for listener in listeners:
                await listener.aclose()
            with trio.move_on_after(self._limits.grace_seconds):
                if self._sessions:
                    await self._all_gone.wait()
            nursery.cancel_scope.cancel()

    def stop(self) -> None:
        """Stop accepting clients. Connected ones are closed when the event feed ends."""
        self._accepting.cancel()

    async def handle(self, stream: trio.abc.Stream) -> None:
        """Serve one client until it disconnects."""
        pipe = pipe_for(stream)
        self._sessions += 1
        try:
            if self._sessions <= self._limits.streams:
                await SocketSession(self._site, pipe).run()
        except Exception as error:  # a server bug must affect only this client
            self._site.log.fault(error)
        finally:
            self._sessions -= 1
            if not self._sessions:
                self._all_gone.set()
            await pipe.close()
