"""The server of `--metrics-port`, for probes and Prometheus.

It has no router and no access to the program's routes, so it cannot serve a row or an action. It
also shares no connection limit with the main port, which keeps it reachable under load.
The same server answers the probes of a node that is still waiting for its database.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace

import trio

from ..base.listeners import RetryingListener
from ..http.messages.limits import ServeLimits
from ..http.messages.message import Request, Response, encode
from ..http.messages.request_parser import RequestParser
from ..http.routes.response_builder import not_ready, plain
from ..http.routes.routing import method_not_allowed
from .access_log import ServerLog
from .site import Site
from .system_pages import ALIVE, HEALTH, METRICS, READY

_CONNECTIONS = 64
_BODY_BYTES = 4096
"""No page takes a body, but a client that sends a small one is told so with 405."""
_REQUEST_SECONDS = 5.0
"""How long a client may take to send its request."""
_RESPONSE_SECONDS = 30.0


class ProbeServer:
    """Responds to one request on each connection. `respond` gets None for an invalid one."""

    def __init__(
        self,
        respond: Callable[[Request | None], Awaitable[Response]],
        log: ServerLog,
        limits: ServeLimits,
    ) -> None:
        self._respond = respond
        self._log = log
        self._limits = limits
        self._waiting: dict[trio.CancelScope, None] = {}
        """The connections, oldest first."""

    async def serve(self, listeners: Sequence[trio.abc.Listener[trio.abc.Stream]]) -> None:
        """Accept connections until cancelled."""
        retrying = [RetryingListener(listener, self._log.line) for listener in listeners]
        await trio.serve_listeners(self._handle, retrying)

    async def _handle(self, stream: trio.abc.Stream) -> None:
        if len(self._waiting) >= _CONNECTIONS:  # Idle clients must not keep a probe out.
            oldest = next(iter(self._waiting))
            del self._waiting[oldest]
            oldest.cancel()
        scope = trio.move_on_after(_RESPONSE_SECONDS)
        self._waiting[scope] = None
        try:
            with scope, suppress(trio.BrokenResourceError):
                request = await self._receive(stream)
                response = await self._respond(request)
                await stream.send_all(encode(response, request, False))
        except Exception as error:  # A server bug must affect only this client.
            self._log.fault(error)
        finally:
            self._waiting.pop(scope, None)

    async def _receive(self, stream: trio.abc.Stream) -> Request | None:
        """Return the first request, or None if it is invalid or does not arrive in time."""
        parser = RequestParser(replace(self._limits, body_bytes=_BODY_BYTES))
        with trio.move_on_after(_REQUEST_SECONDS):
            while not parser.requests and parser.rejection is None:
                if not (data := await stream.receive_some()):
                    break
                parser.feed(bytes(data))
        return parser.requests[0] if parser.requests else None


def _page_of(request: Request) -> str:
    return request.path.removeprefix("/__soma").strip("/")


async def metrics_port_response(site: Site, request: Request | None) -> Response:
    """Respond to a request on `--metrics-port`."""
    if request is None:
        return plain(400, "bad request")
    pages, name = site.pages, _page_of(request)
    if name not in (HEALTH, READY, METRICS):
        return plain(404, "this port serves only /metrics, /health and /ready")
    if request.method not in ("GET", "HEAD"):
        return method_not_allowed("GET, HEAD")
    if name == METRICS:
        return await pages.scrape(request)
    # The reason why a node is not ready may quote an error of the program, and so a row.
    return pages.health() if name == HEALTH else pages.readiness(shows_details=False)


async def waiting_response(request: Request | None) -> Response:
    """Respond for a node that has not opened its database: it is alive, and not ready."""
    if request is not None and _page_of(request) == HEALTH:
        return Response(200, ALIVE)
    return not_ready("waiting for the database")
