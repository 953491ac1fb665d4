"""One HTTP connection: the inline fast path, the connection's task, deadlines and ordering."""

from __future__ import annotations

import math
import time
from functools import partial
from typing import Protocol
lazy from collections import OrderedDict

import trio

from ...base.limits import LIGHT_BYTES
from ...errors import SomaError, type_error
from ...executor.call_queue import Permit
from ...storage.interface import DURABLE, Conflict
from ..access.exchange import Driver, Exchange
from ..messages.asgi_types import Application
from ..messages.incoming_body import no_room
from ..messages.message import (
    LAST_ID,
    Request,
    RequestRejected,
    Response,
    encode,
    encode_stream_head,
)
from ..messages.request_parser import RequestParser
from ..routes.file_response import FileResponse
from ..routes.response_builder import RETRY_LATER, error_reply, rejection_reply
from ..routes.streamed_body import StreamedResponse
from .asgi_adapter import HostedResponse
from .body_receiver import CONTINUE, BodyReceiver
from .socket_streams import HOLD, LEAVE, LINGER_SECONDS, MORE, Disconnected, Pipe
from .sse import EventStream
lazy from ...base.byte_budget import Lease
lazy from ...executor.transaction_loop import Ended
lazy from ..messages.limits import ServeLimits
lazy from .application import ProgramSite
lazy from .commit_waiter import CommitWaiter
lazy from .inline_calls import InlineCall, InlineCalls

_LATE_LINGER_SECONDS = 1.0
"""A shorter linger time for a client that has already timed out."""

Responded = tuple[Exchange, Response, float]
"""An exchange, its response and the time when processing started."""


class ConnectionHost(Protocol):
    """What the connections of a server share. `now` is a coarse clock for their deadlines."""

    site: ProgramSite
    inline: InlineCalls
    limits: ServeLimits
    commit_waiter: CommitWaiter
    streams: set[HttpConnection]
    evicted: set[HttpConnection]
    idle_order: OrderedDict[HttpConnection, None]
    stopping: bool
    now: float

    def log_request(self, exchange: Exchange, response: Response, started: float) -> None:
        """Record a finished request."""


class HttpConnection:
    """One client's connection. Requests are handled one at a time, in order of arrival.

    A single request for a handler that does not wait is handled inline when it is read, and
    responded to there or by the `CommitWaiter` once its commit is durable. The connection's task
    does everything else. The server's reaper cancels `scope` when `deadline` passes. There is no
    deadline while a handler runs, so a timeout never interrupts a transaction.
    """

    __slots__ = (
        "_attempted",
        "_done",
        "_ended",
        "_fault",
        "_fresh",
        "_lease",
        "_parser",
        "_permit",
        "_pipe",
        "_postponed",
        "_running",
        "_server",
        "_unsent",
        "deadline",
        "idle",
        "scope",
    )

    def __init__(self, server: ConnectionHost, pipe: Pipe) -> None:
        self._server = server
        self._pipe = pipe
        defer = server.site.uploads.deferred_limit
        self._parser = RequestParser(server.limits, defer, pipe.address, pipe.local)
        self._ended = False
        self._fault: Exception | None = None
        self._fresh = True  # no request has been received yet
        self._running: tuple[Exchange, Ended, float] | None = None
        self._attempted: Exchange | None = None  # of the first request, if it was begun inline
        self._permit = Permit(server.limits.queue_seconds, pipe.has_ended)
        self._postponed = False  # the request is queued, or its data is being fetched
        self._done: Responded | None = None
        self._unsent: bytes | memoryview = b""
        self._lease: Lease | None = None  # only for a request or response that is not light
        self.scope = trio.CancelScope()
        self.deadline = math.inf
        self.idle = False

    async def run(self) -> None:
        """Serve the client until either side closes. Client behavior never raises."""
        try:
            with self.scope:
                if self._server.stopping:
                    await self._serve_last()
                else:
                    await self._serve()
            if self.scope.cancelled_caught:
                await self._end()
        except* Disconnected:
            pass  # a normal close, also from the tasks of an event stream
        finally:
            self._running, self._postponed = None, False
            self._server.site.queue.release(self._permit)
            self._done, self._unsent = None, b""
            self._attempted = None
            self._parser.requests.clear()
            self._parser.incoming.clear()
            self._abandon(RequestRejected(400, "the connection has closed"))

    def _lease_for(self, request: Request) -> Lease:
        if self._lease is None:
            self._lease = self._server.site.lease_for(request)
        return self._lease

    def _release(self) -> None:
        if self._lease is not None:
            self._lease.release()
            self._lease = None

    def _abandon(self, rejection: RequestRejected) -> None:
        """Give up an unfinished request, whose client may take long to close the connection."""
        self._parser.abandon(rejection)
        self._release()

    @property
    def awaits_first_request(self) -> bool:
        """Whether this idle connection is so new that a request is probably on its way."""
        limits = self._server.limits
        idle_since = self.deadline - limits.idle_seconds
        return self._fresh and self._server.now < idle_since + limits.newcomer_seconds

    async def _end(self) -> None:
        """After a deadline or at shutdown, respond to the requests that have fully arrived."""
        self._postponed = False
        if self._parser.receiving:
            await self._reject(RequestRejected(408, "the request took too long"))
        elif self._fresh and self._server.stopping:
            await self._serve_last()
        elif self.idle or self._parser.requests:
            self._parser.feed(self._pipe.try_receive(self._server.limits.receive_bytes))
            await self._respond_all(last=True)

    async def _serve_last(self) -> None:
        """Serve the pending request of a client that connected just before shutdown."""
        limits = self._server.limits
        with trio.move_on_after(limits.newcomer_seconds) as timeout:
            while not self._parser.requests and self._parser.rejection is None:
                data = await self._pipe.receive(limits.receive_bytes)
                if not data:
                    return
                if not self._parser.receiving:
                    timeout.deadline = trio.current_time() + limits.request_seconds
                self._parser.feed(data)
                self._hold_body()
        await self._respond_all(last=True)

    async def _serve(self) -> None:
        server, parser = self._server, self._parser
        while True:
            if not parser.receiving:
                if server.stopping or self in server.evicted:
                    return
                self._idle()
            elif self.deadline is math.inf:
                self.deadline = server.now + server.limits.request_seconds
            await self._pipe.serve(server.limits.receive_bytes, self._on_data)
            if self._fault is not None:
                raise self._fault
            if (self._done is not None or self._unsent) and not await self._send_rest():
                return
            if self.scope.cancel_called:
                await trio.lowlevel.checkpoint_if_cancelled()
            if self._ended:
                return
            if (parser.requests or parser.rejection) and not await self._respond_all():
                return
            if parser.expects_continue:
                parser.expects_continue = False
                await self._send(CONTINUE)

    async def _send_rest(self) -> bool:
        """Send what `_finish` has left. Return False if the connection must be closed."""
        responded, self._done = self._done, None
        unsent, self._unsent = self._unsent, b""
        if responded is None:
            await self._send(unsent)
        elif not await self._deliver(responded, True):
            return False
        self._release()
        return True

    def _hold_body(self) -> None:
        """Count an unfinished body against the budget, or reject it."""
        parser = self._parser
        if parser.buffered > LIGHT_BYTES:
            has_room = self._lease_for(parser.unfinished()).resize(parser.buffered)
            if not has_room:
                self._abandon(no_room())

    def _idle(self) -> None:
        """Mark the connection as idle and start the idle timeout."""
        server = self._server
        self.idle = True
        self.deadline = server.now + server.limits.idle_seconds
        if self in server.idle_order:
            del server.idle_order[self]
        server.idle_order[self] = None

    # --- inline, outside the task -----------------------------------------------------------------

    def _on_data(self, data: bytes) -> int:
        """Handle received data. Errors and disconnects are left to the connection's task."""
        try:
            return self._parse_data(data)
        except Exception as error:
            self._fault = error
            return LEAVE

    def _parse_data(self, data: bytes) -> int:
        parser = self._parser
        if not data:
            self._ended = True
            return LEAVE
        parser.feed(data)
        if parser.requests or parser.rejection is not None:
            self._fresh = False
            self.idle = False
            self.deadline = math.inf
            is_alone = len(parser.requests) == 1 and parser.between and not parser.incoming
            if is_alone and self._pipe.is_inline and self._lease is None:  # a large body may pause
                self._permit.began = time.perf_counter()
                return self._begin(parser.requests[0])
            return LEAVE
        if parser.receiving and self.idle:
            self.idle = False
            self.deadline = self._server.now + self._server.limits.request_seconds
        self._hold_body()
        return LEAVE if parser.expects_continue or parser.rejection else MORE

    def _begin(self, request: Request) -> int:
        """Admit a request inline, and run its handler, as far as that requires no waiting."""
        if not request.keep_alive:
            return LEAVE
        exchange = self._attempted = Exchange(request, self._permit, Driver.INLINE)
        if (call := self._server.inline.admit(exchange)) is None:
            return LEAVE
        return self._start(call, may_postpone=True)

    def _start(self, call: InlineCall, may_postpone: bool) -> int:
        server, exchange = self._server, call[0]
        if server.stopping or self in server.evicted:
            return LEAVE
        started, alone = self._permit.began, server.commit_waiter.is_alone(self)
        if may_postpone and self._postpone(call):
            return HOLD if self._postponed else LEAVE
        if (ended := server.inline.start(call)) is None:
            return LEAVE
        self._parser.requests.clear()
        self._attempted = None
        ticket = ended[2]
        settled, failure = ticket == DURABLE, None
        if alone and ticket > DURABLE:  # lower tickets wait for other nodes
            settled, failure = server.commit_waiter.at_once(ticket)
        if settled:
            return self._finish((exchange, server.inline.finish(exchange, ended, failure), started))
        self._running = (exchange, ended, started)
        server.commit_waiter.add(ticket, self)
        return HOLD

    def _postpone(self, call: InlineCall) -> bool:
        """Return whether a call cannot start now. Unless it is `_postponed`, the task takes it."""
        site, permit = self._server.site, self._permit
        exchange, ready, _ = call
        if permit.queue is None and not site.queue.try_acquire(permit, ready):
            self._postponed = site.queue.enqueue(permit, ready, partial(self._resume, call, True))
            return True
        forwarding, args = site.calls.forwarding, exchange.args or ()
        if forwarding is not None and forwarding.is_remote(ready, args, permit):
            return True
        if site.app.loop.prefetcher is not None:
            self._postponed = self._server.inline.prefetch(call, partial(self._on_fetched, call))
        return self._postponed

    def _on_fetched(self, call: InlineCall) -> None:
        self._resume(call, may_postpone=False)

    def _resume(self, call: InlineCall, may_postpone: bool) -> bool:
        """Start a postponed call. Return False if it is left to the task."""
        if not self._postponed:
            return True  # the connection has closed
        self._postponed, step = False, LEAVE
        try:
            if self._permit.queue is not None and not self._permit.rejection():
                step = self._start(call, may_postpone)
        except Exception as error:
            self._fault = error
        if step is not HOLD:
            self._pipe.release(step)
        return step is not LEAVE

    def settled(self, failure: Exception | None) -> None:
        """Send the pending response, now that its commit is durable or has failed."""
        if self._running is None:
            return  # the connection has closed
        (exchange, ended, started), self._running = self._running, None
        if isinstance(failure, Conflict):  # the task retries it, since a retry may wait
            self._server.site.app.count_conflict(ended, failure)
            if self._permit.on_conflict is not None:
                self._permit.on_conflict(failure)
            self._parser.requests.append(exchange.request)
            self._attempted = exchange
            self._pipe.release(LEAVE)
            return
        try:
            response = self._server.inline.finish(exchange, ended, failure)
            step = self._finish((exchange, response, started))
        except Exception as error:
            self._fault = error
            step = LEAVE
        self._pipe.release(step)

    def _finish(self, responded: Responded) -> int:
        """Send as much as possible without blocking, and leave the rest to the task."""
        exchange, response, started = responded
        server = self._server
        server.site.queue.release(self._permit)
        waits = response.stream is not None or response.application or response.shaped
        if waits or response.close or server.stopping:
            self._done = exchange, self._within_budget(exchange, response), started
            return LEAVE
        if len(response.body) > LIGHT_BYTES:
            response = self._within_budget(exchange, response)
        data = _encode_response(exchange.request, response, True)
        sent = self._pipe.try_send(data)
        server.log_request(exchange, response, started)
        if sent < len(data):
            self._unsent = memoryview(data)[sent:]
            return LEAVE
        if self._lease is not None:
            self._release()
        self._idle()
        return MORE

    def _within_budget(self, exchange: Exchange, response: Response) -> Response:
        if len(response.body) <= LIGHT_BYTES and response.stream is None:
            return response
        return self._server.site.within_budget(
            exchange, response, self._lease_for(exchange.request)
        )

    # --- in the task -----------------------------------------------------------------------------

    async def _respond_all(self, last: bool = False) -> bool:
        """Respond to all received requests. Return False if the connection must be closed."""
        parser = self._parser
        self.deadline = math.inf
        self.idle = False
        last = last or self in self._server.evicted
        while parser.requests:
            if not await self._respond(parser.requests.popleft(), last):
                return False
            self._release()
        if parser.rejection is not None:
            await self._reject(parser.rejection)
            return False
        return True

    async def _respond(self, request: Request, last: bool) -> bool:
        ends = (last or self._parser.upgrade) and not self._parser.requests
        keep_alive = request.keep_alive and not ends
        pipe, started = self._pipe, self._permit.began or time.perf_counter()
        exchange, self._attempted = self._attempted or Exchange(request, self._permit), None
        body = exchange.incoming = self._parser.incoming.pop(request, None)
        if body is not None:
            body.pull = BodyReceiver(self._parser, pipe, self._server.limits, body).pull
            body.lease = self._lease_for(request)
        response = await self._server.site.respond(exchange)
        if body is not None:
            body.close()
            if not body.is_complete:  # nothing of it remains while the connection lingers
                response.close = True
                self._release()
        response = self._within_budget(exchange, response)
        return await self._deliver((exchange, response, started), keep_alive)

    async def _deliver(self, responded: Responded, keep_alive: bool) -> bool:
        """Send a response of any kind. Return False if the connection must be closed."""
        exchange, response, started = responded
        server, request = self._server, exchange.request
        if response.shaped is not None:
            response = self._within_budget(exchange, await response.shaped())
        if type(response) is FileResponse and response.is_sent_for(request.method):
            response = await server.site.checked_download(exchange, response)
            if type(response) is FileResponse:
                keep_alive = keep_alive and not server.stopping
                return await self._send_body((exchange, response, started), keep_alive)
        is_stream = response.stream is not None and request.method != "HEAD"
        if is_stream and len(server.streams) >= server.limits.streams:
            response = rejection_reply(503, "too many event streams", headers=RETRY_LATER)
            server.site.add_common_headers(exchange, response)
            keep_alive = False
        elif is_stream:
            server.streams.add(self)
            server.evicted.discard(self)
            if isinstance(response, StreamedResponse):
                await self._send_body((exchange, response, started), False)
            else:
                server.log_request(exchange, response, started)
                await self._stream(request, response)
            return False
        keep_alive = keep_alive and not server.stopping and not response.close
        if response.application is not None:
            return await self._host(response.application, responded, keep_alive)
        await self._send(_encode_response(request, response, keep_alive))
        server.log_request(exchange, response, started)
        if response.close:
            await self._linger()
        return keep_alive

    async def _send_body(
        self, responded: tuple[Exchange, StreamedResponse, float], keep_alive: bool
    ) -> bool:
        """Send a streamed response, and log it with all of its work."""
        exchange, response, started = responded
        hosting = HostedResponse(exchange.request, self._send, keep_alive, response.headers)
        try:
            await response.send(response.next_chunk, hosting.send, self._server.site.log.line)
        finally:
            response.count_reads(exchange.call)
            self._server.log_request(exchange, response, started)
        return hosting.complete and hosting.keep_alive

    async def _host(self, application: Application, responded: Responded, keep_alive: bool) -> bool:
        exchange, response, started = responded
        hosting = HostedResponse(exchange.request, self._send, keep_alive, response.headers)
        await hosting.run(application)
        response.status = hosting.status
        self._server.log_request(exchange, response, started)
        return hosting.complete and hosting.keep_alive

    async def _stream(self, request: Request, response: Response) -> None:
        if self._server.stopping:
            await self._reject(RequestRejected(503, "the server is stopping"))
            return
        head = encode_stream_head(response, request)
        stream = EventStream(
            self._server.site,
            self._pipe,
            response,
            not request.http10,
            request.headers.get(LAST_ID, b"").decode("latin-1"),
            self._lease_for(request),
        )
        await stream.run(head)

    async def _reject(self, rejection: RequestRejected) -> None:
        """Send an error response, then briefly discard further input before closing."""
        self._abandon(rejection)
        status = rejection.status
        response = rejection_reply(status, rejection.reason, headers=rejection.headers)
        head = self._parser.unfinished()
        response = self._server.site.errors.pages.for_unread_body(head, response)
        self._server.site.add_common_headers(Exchange(head), response)
        if not rejection.silent:
            self._server.site.log.request(*self._parser.request_line(), status, 0.0, None)
        with trio.move_on_after(self._server.limits.reap_seconds * 4):
            await self._pipe.send(encode(response, None, False))
        await self._pipe.linger(_LATE_LINGER_SECONDS if status == 408 else LINGER_SECONDS)

    async def _linger(self) -> None:
        self.deadline = math.inf
        await self._pipe.linger()

    async def _send(self, data: bytes | memoryview) -> None:
        sent = self._pipe.try_send(data)
        if sent == len(data):
            return
        limits = self._server.limits
        view = memoryview(data)
        while sent < len(data):
            self.deadline = trio.current_time() + limits.send_seconds
            await self._pipe.send(view[sent : sent + limits.send_block])
            sent += limits.send_block
        self.deadline = math.inf


def _encode_response(request: Request, response: Response, keep_alive: bool) -> bytes:
    try:
        return encode(response, request, keep_alive)
    except ValueError as error:  # a header that `response_builder` did not validate
        return encode(error_reply(_bad_header_error(error)), request, keep_alive)


def _bad_header_error(error: ValueError) -> SomaError:
    return type_error(str(error))
