"""The site that a node serves: the program's routes, and the pages for its operators."""

from ..base.metrics import MetricFamily
from ..http.auth.credentials import needs_sessions
from ..http.messages.message import Response
from ..http.servers.application import ProgramSite, SiteOptions
from ..txn.sessions import issues_credentials
from .dashboard.routes import Dashboard
from .prometheus import metrics, queue_metrics
from .system_pages import SystemPages
lazy from ..executor.app import App
lazy from ..http.access.exchange import Exchange
lazy from ..http.access.idempotency import IdempotencyStore
lazy from ..http.servers.site_startup import NodeStatusSource
lazy from ..txn.cell import Cell
lazy from .access_log import ServerLog


class Site(ProgramSite):
    """A `ProgramSite` with probes, metrics and a dashboard."""

    log: ServerLog

    def __init__(
        self,
        app: App,
        cell: type[Cell],
        options: SiteOptions,
        log: ServerLog,
        node: NodeStatusSource | None = None,
        idempotency_store: IdempotencyStore | None = None,
    ) -> None:
        super().__init__(app, cell, options, log, node, idempotency_store)
        self._node = node
        is_public = options.page_everywhere or options.page_behind_proxy
        shows_data = options.page_behind_proxy or (is_public and not protects_data(app))
        self.dashboard = Dashboard(
            app,
            self.cell,
            self.gate,
            self.errors.disclosure,
            self.status,
            self.startup.unready_reason,
            self.credentials.for_operator,
            log,
            shows_data,
        )
        self.pages = SystemPages(
            app,
            self.dashboard,
            self.errors.disclosure,
            self.status,
            self.startup.unready_reason,
            self.metrics,
            is_public,
        )

    def open(self) -> None:
        self.dashboard.prepare()
        super().open()

    def stop(self) -> None:
        super().stop()
        self.dashboard.stopping = True

    async def _operations_page(self, name: str, exchange: Exchange) -> Response:
        return await self.pages.respond(name, exchange)

    def status(self) -> dict[str, object]:
        """Return the node's view of its cluster."""
        return {} if self._node is None else self._node.status()

    async def metrics(self) -> list[MetricFamily]:
        """Return the node's metrics."""
        families = await metrics(self.app, self.startup.unready_reason() is None, self.status())
        families += queue_metrics(self.queue, self.budget)
        if self.calls.forwarding is not None:
            families += self.calls.forwarding.metrics()
        if self.routing.table is not None:
            families.append(self.routing.table.metrics())
        return families


def protects_data(app: App) -> bool:
    """Return whether a program may tell its callers apart, so that not all may see everything."""
    spec = app.spec
    authenticates = needs_sessions(spec) or issues_credentials(spec) or bool(spec.manifest.auth)
    return authenticates or app.policies is not None


def dashboard_warning(app: App, options: SiteOptions) -> str | None:
    """Return a warning if the options open less of the dashboard than they seem to."""
    if not options.page_everywhere or options.page_behind_proxy or not protects_data(app):
        return None
    return (
        "this program has authentication or policies, so --dashboard-everywhere opens only its"
        " metrics and status, and other machines need an operator's key for the dashboard. If a"
        " proxy authenticates every request to /__soma/, use --dashboard-behind-proxy"
    )
