"""The endpoints that the runtime serves itself: probes, metrics, docs, logins and the dashboard."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Container, Mapping
from typing import TYPE_CHECKING, Any, Protocol

from ..errors import without_database
from ..executor.admin.error_stats import failing_work
from ..model.program_spec import HandlerInfo
from ..validation.handler_signature import ContractRegistry
from ..values.json_codec import to_json
from .dashboard.routes import Dashboard
from .dashboard.signed_commands import NO_BUS_HEADER
from .disclosure import Disclosure
from .message import Request, Response
from .prometheus import MetricFamily, metrics_response
from .response_builder import not_ready, plain
from .routing import DOCS, DOCUMENT, Router

if TYPE_CHECKING:
    from ..executor.app import App


class LoginPages(Protocol):
    """The pages of the `login` part."""

    @property
    def paths(self) -> Container[str]: ...

    async def respond(self, path: str, request: Request, sender: str) -> Response: ...


class ApiDocs:
    """Describes the routes of the served `cell`. The document is built on the first request."""

    def __init__(
        self,
        app: App,
        cell: str,
        handlers: Mapping[tuple[str, str], HandlerInfo],
        contracts: ContractRegistry,
        router: Router,
    ) -> None:
        self._spec = app.spec
        self._cell = cell
        self._handlers = handlers
        self._contracts = contracts
        self._router = router
        self._document: dict[str, Any] | None = None

    def respond(self, name: str, request: Request) -> Response:
        """Serve the OpenAPI document or the docs page, unless `[serve] docs` is off."""
        if not self._spec.manifest.serve.docs:
            return self._router.not_found(request)
        from .api_docs_page import docs_reply  # lazy: rarely requested
        from .openapi import document, mounted_at

        if self._document is None:
            public = {path: (at[0], self._handlers[at]) for path, at in self._router.paths.items()}
            public |= {
                f"/{name}" if cell == self._cell else f"/{cell}/{name}": (cell, info)
                for (cell, name), info in self._handlers.items()
                if info.route is not None
            }
            shapes_errors = any(info.error_handler for info in self._handlers.values())
            self._document = document(self._spec, public, self._contracts, shapes_errors)
        if name == DOCUMENT:
            return Response(200, to_json(mounted_at(self._document, request.root)).encode())
        top = request.path == f"/{DOCS}"
        return docs_reply(self._document, "./" if top else "../", DOCUMENT)


class SystemPages:
    """Serves each `SystemPage`. Details are shown only to this machine unless `is_public`."""

    def __init__(
        self,
        app: App,
        dashboard: Dashboard,
        docs: ApiDocs,
        disclosure: Disclosure,
        status: Callable[[], dict[str, object]],
        unready_reason: Callable[[], str | None],
        metrics: Callable[[], Awaitable[list[MetricFamily]]],
        is_public: bool,
    ) -> None:
        self._app = app
        self._dashboard = dashboard
        self._docs = docs
        self._disclosure = disclosure
        self._status = status
        self._unready_reason = unready_reason
        self._is_public = is_public
        self.logins: LoginPages | None = None
        self.metrics = metrics
        """The source of `/__soma/metrics`. In a worker it covers all workers."""

    async def respond(self, name: str, request: Request, local: bool, sender: str) -> Response:
        """Return the page with this name. Raises RequestRejected or SomaError."""
        if self.logins is not None and name in self.logins.paths:
            return await self.logins.respond(name, request, sender)
        if name in (DOCUMENT, DOCS):
            return self._docs.respond(name, request)
        if name == "health":
            headers = () if self._dashboard.commands is None else ((NO_BUS_HEADER, "http"),)
            return Response(200, b'{"status": "ok"}', headers=headers)
        if name == "ready":
            return self._readiness(self._is_public or self._disclosure.shows_errors(request, local))
        if name == "cluster":
            if not (self._disclosure.shows_dashboard(request, local) or self._is_public):
                return plain(403, "forbidden")
            return Response(200, to_json(self._status()).encode())
        if name == "metrics":
            if not (self._disclosure.shows_metrics(request, local) or self._is_public):
                return plain(403, "forbidden")
            accepted = request.headers.get(b"accept", b"").decode("latin-1")
            return metrics_response(await self.metrics(), accepted)
        return await self._dashboard.respond(name, request, local, sender)

    def _readiness(self, shows_details: bool) -> Response:
        """Respond to the probe. A bug in a timer or job is reported, but must not stop traffic."""
        if (reason := self._unready_reason()) is not None:
            return not_ready(without_database(reason) if shows_details else "")
        body: dict[str, object] = {"status": "ready"}
        if failing := failing_work(self._app):
            body |= {"degraded": True, **({"failing": failing} if shows_details else {})}
        return Response(200, json.dumps(body).encode())
