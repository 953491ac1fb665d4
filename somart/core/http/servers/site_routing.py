"""Where a request goes: to a handler, a page, a static file or the front end."""

from functools import partial
from pathlib import Path

from ...model.program_spec import FRONTEND_FOLDER, HandlerInfo, HttpRoute
from ...validation.dispatcher import Dispatcher
from ...validation.handler_signature import CATCH_ALL, ContractRegistry
from ..messages.message import Request, RequestRejected, Response
from ..messages.oauth import is_token_endpoint
from ..messages.request_head_cache import FastPath
from ..messages.site_log import SiteLog
from ..routes.frontend import Frontend
from ..routes.route_parameters import RouteParameters
from ..routes.route_table import Endpoint, RouteTable
from ..routes.routing import DOCS, GuardedRoute, HandlerCall, Route, Router, StaticFile, SystemPage
from ..routes.static_files import StaticFolder
from ..routes.ui_assets import ui_asset
lazy from ...executor.app import App

CALLS = (HandlerCall, GuardedRoute)
SOCKET = "ws"
"""The handler of WebSocket messages, which has no path."""


class SiteRouting:
    """A site's handlers and files, and which of them a request has matched."""

    def __init__(self, app: App, dispatcher: Dispatcher, static_root: Path | None) -> None:
        self._spec = app.spec
        self._cell = dispatcher.served
        self._published = dispatcher.for_clients
        self.handlers = {
            (cell.soma_name, name): app.lookup(cell.soma_name, name)[0]
            for cell in app.spec.live
            for name in cell.soma_handlers
        }
        self.table = make_route_table(self.handlers, dispatcher.contracts)
        self.router = make_router(dispatcher, self.table)
        self.static = StaticFolder(static_root)
        self._frontend: Frontend | None = None

    def open_frontend(self, root: Path | None, log: SiteLog) -> None:
        """Serve the front end in `root`, or else that of the package, if it has one."""
        spec = self._spec
        if root is None and spec.manifest.serve.frontend and spec.folder is not None:
            root = spec.folder / FRONTEND_FOLDER
        if root is not None:
            self._frontend = Frontend(root, self._published, self.table)
            if warning := self._frontend.warning():
                log.line(f"warning: {warning}")

    def route(self, request: Request) -> Route:
        """Route a request. The front end gets what nothing else takes."""
        if asset := ui_asset(request):
            return asset
        if self._frontend is None:
            return self.router.route(request)
        try:
            route = self.router.route(request)
        except RequestRejected as rejected:
            # 405: the page `/login` may share its path with `POST /login`.
            if rejected.status in (404, 405) and (response := self._frontend.respond(request)):
                return response
            raise
        if isinstance(route, StaticFile):  # some bundlers write to a `static/` of their own
            is_missing = self.static.find(route.name) is None
        elif isinstance(route, SystemPage):
            is_missing = route.name == DOCS and not self._spec.manifest.serve.docs
        else:
            is_missing = isinstance(route, Response) and route.status == 404
        if is_missing:
            return self._frontend.respond(request) or route
        return route

    def route_of(self, request: Request) -> HttpRoute | None:
        """Return the declared route that a request has matched, or None."""
        call = request.route
        if self.table is None or not isinstance(call, CALLS):
            return None
        return self.handlers[call.cell or self._cell, call.handler].route

    def success_status(self, request: Request) -> int:
        route = None if self.table is None else self.route_of(request)
        return 200 if route is None else route.status

    def handler_of(self, request: Request) -> str | None:
        """Return the request's handler as `Cell.handler`, or None for pages and files."""
        route = request.route
        if isinstance(route, FastPath) and route.contract is not None:
            return f"{self._cell}.{route.contract.name}"
        if not isinstance(route, HandlerCall | GuardedRoute):
            return None
        return f"{route.cell or self._cell}.{route.handler}"

    def info_of(self, request: Request) -> HandlerInfo | None:
        """Return the declaration of the handler that `route` has selected, if any."""
        call = request.route
        if not isinstance(call, CALLS):
            return None
        return self.handlers[call.cell or self._cell, call.handler]

    def may_have_written(self, request: Request) -> bool:
        """Return whether a request's method or handler allows effects."""
        info = self.info_of(request)
        return request.method != "GET" or (info is not None and info.effects)


def make_route_table(
    handlers: dict[tuple[str, str], HandlerInfo], contracts: ContractRegistry
) -> RouteTable | None:
    """Return the routes that the handlers declare, if any."""
    endpoints, token_paths = [], set()
    for (cell, _), info in handlers.items():
        if info.route is not None:
            endpoints.append(Endpoint(info.route, cell, partial(RouteParameters, info, contracts)))
            if is_token_endpoint(info, contracts):
                token_paths.add(info.route.path)
    return RouteTable(endpoints, token_paths) if endpoints else None


def make_router(dispatcher: Dispatcher, routes: RouteTable | None) -> Router:
    """Return the router for the handlers that clients can call."""
    infos, served, contracts = dispatcher.for_clients, dispatcher.served, dispatcher.contracts
    guarded = {
        handler_id: bool(info.requests)
        for handler_id, info in infos.items()
        if info.identifies_caller or info.access or info.rate_limits
    }
    signed = {
        handler_id for handler_id, info in infos.items() if info.access and info.access.signed
    }
    if routes is not None:
        infos = {handler_id: info for handler_id, info in infos.items() if info.name == CATCH_ALL}
    else:
        infos.pop((served, SOCKET), None)
    unsafe = {handler_id for handler_id, info in infos.items() if not info.is_safe}
    own = [info.given for (cell, _), info in infos.items() if cell == served]
    others = [(cell, info.given) for (cell, _), info in infos.items()]
    return Router(served, own, contracts.codecs, others, guarded, signed, unsafe, routes)
