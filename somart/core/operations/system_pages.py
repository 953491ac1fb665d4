"""The endpoints for operators and their tools: probes, metrics and the dashboard."""

import json
from collections.abc import Awaitable, Callable

from ..base.metrics import MetricFamily
from ..errors import without_database
from ..http.messages.message import Request, Response
from ..http.routes.disclosure import Disclosure
from ..http.routes.response_builder import not_ready, plain
from ..values.json_codec import to_json
from .dashboard.routes import Dashboard
from .dashboard.signed_commands import NO_BUS_HEADER
from .prometheus import metrics_response
from .status.error_stats import failing_work
lazy from ..executor.app import App
lazy from ..http.access.exchange import Exchange

HEALTH, READY, METRICS, CLUSTER = "health", "ready", "metrics", "cluster"
ALIVE = b'{"status": "ok"}'


class SystemPages:
    """Serves the pages under `/__soma/`.

    With `is_public`, any client may read those that hold no stored value.
    """

    def __init__(
        self,
        app: App,
        dashboard: Dashboard,
        disclosure: Disclosure,
        status: Callable[[], dict[str, object]],
        unready_reason: Callable[[], str | None],
        metrics: Callable[[], Awaitable[list[MetricFamily]]],
        is_public: bool,
    ) -> None:
        self._app = app
        self._dashboard = dashboard
        self._disclosure = disclosure
        self._status = status
        self._unready_reason = unready_reason
        self._is_public = is_public
        self.metrics = metrics
        """The source of `/__soma/metrics`. In a worker it covers all workers."""

    async def respond(self, name: str, exchange: Exchange) -> Response:
        """Return the page with this name. Raises RequestRejected or SomaError."""
        request = exchange.request
        if name == HEALTH:
            return self.health()
        if name == READY:
            return self.readiness(self._is_public or self._disclosure.shows_errors(request))
        if name not in (METRICS, CLUSTER):
            return await self._dashboard.respond(name, exchange)
        if name == METRICS:
            is_local = self._disclosure.shows_metrics(request)
        else:
            is_local = self._disclosure.shows_dashboard(request)
        if not (is_local or self._is_public or await self._dashboard.is_operator(exchange)):
            return plain(403, "forbidden: authenticate as an operator, or scrape --metrics-port")
        if name == METRICS:
            return await self.scrape(request)
        return Response(200, to_json(self._status()).encode())

    def health(self) -> Response:
        """Respond to the probe of whether the process is alive, or should be restarted."""
        headers = () if self._dashboard.commands is None else ((NO_BUS_HEADER, "http"),)
        if self._app.loops.needs_restart():
            return Response(503, b'{"status": "needs a restart"}', headers=headers)
        return Response(200, ALIVE, headers=headers)

    def readiness(self, shows_details: bool) -> Response:
        """Respond to the probe. A bug in a timer or job is reported, but must not stop traffic."""
        if (reason := self._unready_reason()) is not None:
            return not_ready(without_database(reason) if shows_details else "")
        body: dict[str, object] = {"status": "ready"}
        if failing := failing_work(self._app):
            body |= {"degraded": True, **({"failing": failing} if shows_details else {})}
        return Response(200, json.dumps(body).encode())

    async def scrape(self, request: Request) -> Response:
        """Return the metrics, in a format that the client accepts."""
        accepted = request.headers.get(b"accept", b"").decode("latin-1")
        return metrics_response(await self.metrics(), accepted)
