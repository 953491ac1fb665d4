"""Where a request goes: to a handler, a page, a static file or the front end."""

from functools import partial
from pathlib import Path
from typing import NamedTuple

from ...model.program_spec import FRONTEND_FOLDER, HandlerInfo
from ...validation.dispatcher import Dispatcher
from ...validation.handler_signature import CATCH_ALL, ContractRegistry
from ..messages.message import Request, RequestRejected, Response
from ..messages.oauth import is_token_endpoint
from ..messages.site_log import SiteLog
from .frontend import Frontend
from .route_parameters import RouteParameters
from .route_table import Endpoint, RouteTable
from .routing import DOCS, UI_ASSET, Route, Router, StaticFile, SystemPage
from .static_files import StaticFolder
from .ui_assets import is_ui_asset
lazy from ...executor.app import App

SOCKET = "ws"
"""The handler of WebSocket messages, which has no path."""


class Handler(NamedTuple):
    """A handler that clients can call.

    * `name`: `Cell.handler`.
    * `needs_caller`: whether an access rule, a rate limit or the handler itself asks who calls.
    * `records_caller`: whether a history, a job or a run may depend on a caller who is logged in.
    * `status`: that of a successful response.
    """

    cell: str
    info: HandlerInfo
    name: str = ""
    needs_caller: bool = False
    records_caller: bool = False
    status: int = 200

    @property
    def key(self) -> tuple[str, str]:
        return self.cell, self.info.name

    @classmethod
    def of(cls, cell: str, info: HandlerInfo) -> Handler:
        needs_caller = bool(info.identifies_caller or info.access or info.rate_limits)
        records_caller = bool(info.changes or info.is_async or info.runs_as)
        status = 200 if info.route is None else info.route.status
        return cls(cell, info, f"{cell}.{info.name}", needs_caller, records_caller, status)


NO_HANDLER = Handler("", HandlerInfo("", (), "", changes=False))
"""Stands for the handler of a request that has none, such as one for a file."""


class SiteRouting:
    """A site's handlers and files. `handlers` has all handlers, and `served` those for clients."""

    def __init__(self, app: App, dispatcher: Dispatcher, static_root: Path | None) -> None:
        self._spec = app.spec
        self.contracts = dispatcher.contracts
        self._published = dispatcher.for_clients
        self.handlers = {
            (cell.soma_name, name): app.lookup(cell.soma_name, name)[0]
            for cell in app.spec.live
            for name in cell.soma_handlers
        }
        self.served = {key: Handler.of(key[0], self.handlers[key]) for key in dispatcher.handlers}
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
        """Route a request, without looking at the front end's files. Raises RequestRejected."""
        return SystemPage(UI_ASSET) if is_ui_asset(request) else self.router.route(request)

    def frontend_page(self, request: Request, outcome: Route | RequestRejected) -> Response | None:
        """Return the front end's response, if the `outcome` of routing leaves the request to it."""
        if self._frontend is None:
            return None
        if isinstance(outcome, RequestRejected):
            # 405: the page `/login` may share its path with `POST /login`.
            is_missing = outcome.status in (404, 405)
        elif isinstance(outcome, StaticFile):  # some bundlers write to a `static/` of their own
            is_missing = self.static.find(outcome.name) is None
        elif isinstance(outcome, SystemPage):
            is_missing = outcome.name == DOCS and not self._spec.manifest.serve.docs
        else:
            is_missing = isinstance(outcome, Response) and outcome.status == 404
        return self._frontend.respond(request) if is_missing else None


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
    reads_request = {handler_id for handler_id, info in infos.items() if info.requests}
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
    return Router(served, own, contracts.codecs, others, reads_request, signed, unsafe, routes)
