"""The HTTP/1.1 server: listeners, connection limits, deadlines and shutdown."""

import math
import time
from collections import OrderedDict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

import trio

from ...base.listeners import WARNING_SECONDS, RetryingListener
from ...base.secret_text import MASK
from ...context.trace_context import ERROR_TYPE, TraceSpan, method_attributes
from ...executor.call_queue import CONNECTIONS, Overloaded
from ...values.masking import mask
from ..access.exchange import Exchange
from ..messages.limits import ServeLimits
from ..messages.message import Request, Response, encode
from ..messages.request_parser import RequestParser
from ..routes.response_builder import RETRY_LATER, rejection_reply
from .application import ProgramSite
from .batch_listener import BatchListener
from .commit_waiter import CommitWaiter
from .connection import HttpConnection
from .inline_calls import InlineCalls
from .listener_drain import block_new_connections
from .socket_poller import Poller, make_poller, pipe_for
from .socket_streams import Disconnected, Pipe

_PROBES = frozenset({"/__soma/health", "/__soma/ready", "/__soma/metrics"})
_TURN_AWAY_SECONDS = 1.0
_LATE_SECONDS = 1.0
_LAST_SECONDS = 0.1


class HttpServer:
    """Serves a site on a set of listeners until `stop` is called."""

    def __init__(self, site: ProgramSite, limits: ServeLimits) -> None:
        self.site = site
        self.inline = InlineCalls(site)
        self.limits = limits
        self.stopping = False
        self.now = 0.0
        self.commit_waiter = CommitWaiter(site.app.engine)
        self._poller: Poller | None = None
        self._connections: set[HttpConnection] = set()
        self.streams: set[HttpConnection] = set()
        self.evicted: set[HttpConnection] = set()
        """The connections that have made room for others, and serve at most one more request."""
        self.idle_order: OrderedDict[HttpConnection, None] = OrderedDict()
        """The connections by when they last became idle. Some may be busy again."""
        self._warned_at = -math.inf
        self._reserved: dict[trio.CancelScope, None] = {}
        self._accepting = trio.CancelScope()
        self._all_gone = trio.Event()
        self._reaper = trio.lowlevel.ParkingLot()

    @property
    def is_idle(self) -> bool:
        """Whether no request is being received, handled or responded to."""
        return all(connection.idle for connection in self._connections)

    def log_request(self, exchange: Exchange, response: Response, started: float) -> None:
        """End the request's span and log the request. `--verbose` adds the response body."""
        log, request = self.site.log, exchange.request
        if exchange.span is not None:
            self._end(exchange.span, exchange, response)
        if log.requests:
            seconds = time.perf_counter() - started
            fields = self._fields(exchange, response) if log.structured else None
            status, error, call = response.status, response.error, exchange.call
            log.request(
                request.method, request.target, status, seconds, error, fields, call, exchange.user
            )
            if response.location is not None and not log.structured:
                log.location(response.location, status)
        # The body of an error may quote a secret that only its message is known to be rid of.
        if log.verbose and response.error is not None:
            log.detail("error", log.shown_request(request.target, response.error)[1] or "")
        elif log.verbose:
            is_secret = exchange.call is not None and exchange.call.has_secrets
            body = response.body.decode("utf-8", "replace")
            log.detail("response body", MASK if is_secret else mask(body))

    def _end(self, span: TraceSpan, exchange: Exchange, response: Response) -> None:
        """End a request's span, with attributes named per OpenTelemetry's HTTP conventions."""
        request, route = exchange.request, exchange.handler.info.route
        handler = (exchange.handler.name or None) if route is None else route.path
        name, attributes = method_attributes(request.method)
        target, error = self.site.log.shown_request(request.target, response.error)
        path, _, query = target.partition("?")
        attributes |= {
            "http.response.status_code": response.status,
            "http.route": handler,
            "url.scheme": "https" if self.site.proxies.secure(request) else "http",
            "url.path": path,
            "url.query": query or None,
            "network.peer.address": request.sender or None,
            "soma.entity": exchange.entity,
            ERROR_TYPE: str(response.status) if response.status >= 500 else None,
        }
        span.end(f"{name} {handler}" if handler else name, attributes, error)

    def _fields(self, exchange: Exchange, response: Response) -> dict[str, object]:
        """Return the extra fields for a request's JSON log record."""
        location, *callers = (response.location or "").split("\n")
        return {
            "handler": exchange.handler.name or None,
            "entity": exchange.entity,
            "rows_read": exchange.call and exchange.call.rows_read,
            "round_trips": exchange.call and exchange.call.round_trips,
            "trace": None if exchange.trace is None else exchange.trace.id,
            "place": location or None,
            "callers": callers or None,
        }

    async def serve(self, listeners: Sequence[trio.abc.Listener[trio.abc.Stream]]) -> None:
        """Accept connections until `stop`, then wait until they close or the grace period ends."""
        self.now = trio.current_time()
        self._poller = make_poller(self.limits.turn_reads)
        try:
            await self._serve(listeners, self._poller)
        finally:
            if self._poller is not None:
                self._poller.close()

    async def _serve(
        self, listeners: Sequence[trio.abc.Listener[trio.abc.Stream]], poller: Poller | None
    ) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._reap)
            nursery.start_soon(self.commit_waiter.run)
            if poller is not None:
                nursery.start_soon(poller.run)
            with self._accepting:
                retained = [BatchListener(listener) for listener in listeners]
                retrying = [RetryingListener(listener, self.site.log.line) for listener in retained]
                await trio.serve_listeners(self.handle, retrying, handler_nursery=nursery)
            for listener in listeners:
                await self._drain_backlog(listener, nursery)
                await listener.aclose()
            with trio.move_on_after(self.limits.grace_seconds):
                while self._connections:
                    self._all_gone = trio.Event()
                    await self._all_gone.wait()
            nursery.cancel_scope.cancel()

    async def _drain_backlog(
        self, listener: trio.abc.Listener[trio.abc.Stream], nursery: trio.Nursery
    ) -> None:
        """Serve the connections that are waiting in the listener's backlog.

        Otherwise the kernel would reset them, and their clients could not know whether the requests
        ran. If new connections can be blocked, this drains the whole backlog; if not, it stops
        after a short time.
        """
        nobody_new = isinstance(listener, trio.SocketListener) and block_new_connections(
            listener.socket
        )
        retrying = RetryingListener(listener, self.site.log.line)
        latest = trio.current_time() + _LAST_SECONDS
        while nobody_new or trio.current_time() < latest:
            with trio.move_on_after(_LAST_SECONDS) as timeout:
                nursery.start_soon(self.handle, await retrying.accept())
            if timeout.cancelled_caught:
                return

    def stop(self) -> None:
        """Stop accepting connections. Close idle ones now, and the others after their response."""
        self.stopping = True
        self._accepting.cancel()
        for connection in self._connections:
            if connection.idle:
                connection.scope.cancel()

    async def handle(self, stream: trio.abc.Stream) -> None:
        """Serve one connection until it closes."""
        self.site.queue.has_new_clients = True
        if self._reaper.unpark():  # `now` has stood still while there were no connections
            self.now = trio.current_time()
        pipe = pipe_for(stream, self._poller)
        connection = HttpConnection(self, pipe)
        try:
            counted = len(self._connections) - len(self.streams) - len(self.evicted)
            if counted >= self.limits.connections and not self._make_room():
                await self._serve_probe(pipe)
                return
            self._connections.add(connection)
            await connection.run()
        except Exception as error:  # a server bug must affect only this client
            self.site.log.fault(error)
        finally:
            self._connections.discard(connection)
            self.streams.discard(connection)
            self.evicted.discard(connection)
            self.idle_order.pop(connection, None)
            if self.stopping and not self._connections:
                self._all_gone.set()
            await pipe.close()

    def _make_room(self) -> bool:
        """Evict the connection that has been idle the longest, and return whether there was one."""
        oldest = self._oldest_idle()
        if oldest is None or len(self.evicted) >= self.limits.connections:
            return False
        # Its client may just be sending a request, and after a reset could not know whether that
        # ran. So it stays open for a moment, unless that would take too many descriptors.
        if len(self.evicted) < self.limits.connections // 2:
            oldest.deadline = trio.current_time() + self.limits.newcomer_seconds
        elif oldest.awaits_first_request:
            return False
        else:
            oldest.scope.cancel()
        del self.idle_order[oldest]
        self.evicted.add(oldest)
        return True

    def _oldest_idle(self) -> HttpConnection | None:
        while self.idle_order:
            oldest = next(iter(self.idle_order))
            if oldest.idle:
                return oldest
            del self.idle_order[oldest]
        return None

    def _report_rejection(self) -> None:
        """Count a rejected connection, and log a warning unless there was one recently."""
        queue = self.site.queue
        queue.count_rejection(Overloaded(CONNECTIONS))
        if self.now - self._warned_at >= WARNING_SECONDS:
            self._warned_at = self.now
            self.site.log.line(
                f"warning: all {self.limits.connections} connections are busy, so new ones get 503 "
                f"({queue.rejected[CONNECTIONS]} so far): add nodes, or raise "
                "[serve] max_connections in soma.toml"
            )

    async def _serve_probe(self, pipe: Pipe) -> None:
        """Serve one request beyond the connection limit: a probe gets its response, others 503."""
        request = await self._receive_reserved(pipe)
        if request is not None and request.path in _PROBES:
            response = await self.site.respond(Exchange(request))
        else:
            self._report_rejection()
            response = rejection_reply(503, "too many connections", headers=RETRY_LATER)
            if request is not None:
                self.site.add_common_headers(Exchange(request), response)
        with suppress(Disconnected), trio.move_on_after(_TURN_AWAY_SECONDS):
            await pipe.send(encode(response, request, False))

    async def _receive_reserved(self, pipe: Pipe) -> Request | None:
        """Read a request on a reserved connection. The oldest silent client makes room for a new
        one, so that idle connections cannot keep probes out."""
        if len(self._reserved) >= self.limits.probe_connections:
            oldest = next(iter(self._reserved))
            del self._reserved[oldest]
            oldest.cancel()
        parser = RequestParser(replace(self.limits, body_bytes=0), None, pipe.address, pipe.local)
        with suppress(Disconnected), trio.move_on_after(self.limits.probe_seconds) as scope:
            self._reserved[scope] = None
            try:
                parser.feed(pipe.try_receive(self.limits.receive_bytes))
                while not parser.requests and parser.rejection is None:
                    if not (data := await pipe.receive(self.limits.receive_bytes)):
                        break
                    parser.feed(data)
            finally:
                self._reserved.pop(scope, None)
        return parser.requests[0] if parser.requests else None

    async def _reap(self) -> None:
        """Periodically cancel the connections whose deadline has passed."""
        while True:
            if not self._connections:
                await self._reaper.park()
            await trio.sleep(self.limits.reap_seconds)
            now = trio.current_time()
            late = now - self.now - self.limits.reap_seconds
            self.now = now
            for connection in self._connections:
                if late > _LATE_SECONDS:  # a handler blocked the loop; do not penalize clients
                    connection.deadline += late
                if connection.deadline < now:
                    connection.scope.cancel()
