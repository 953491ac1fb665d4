"""Serves the OpenAPI document and the page that shows it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from ..model.program_spec import HandlerInfo
from ..validation.handler_signature import ContractRegistry
from ..values.json_codec import to_json
from .message import Request, Response
from .routing import DOCS, DOCUMENT, Router

if TYPE_CHECKING:
    from ..executor.app import App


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
