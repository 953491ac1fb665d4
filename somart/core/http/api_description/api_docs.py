"""Serves the OpenAPI document and the page that shows it."""

from typing import Any

from ...txn.program import ProgramSpec
from ...validation.dispatcher import Dispatcher
from ...values.json_codec import to_json
from ..messages.message import Request, Response
from ..routes.routing import DOCS, DOCUMENT, Router
lazy from .api_docs_page import docs_reply
lazy from .openapi import document, mounted_at


def document_of(spec: ProgramSpec, dispatcher: Dispatcher, router: Router) -> dict[str, Any]:
    """Return the OpenAPI document of the handlers that `router` serves."""
    handlers = dispatcher.handlers
    public = {path: (cell, handlers[cell, name]) for path, (cell, name) in router.paths.items()}
    public |= {
        f"/{name}" if cell == dispatcher.served else f"/{cell}/{name}": (cell, info)
        for (cell, name), info in handlers.items()
        if info.route is not None and not info.route.page
    }
    return document(spec, public, dispatcher.contracts)


class ApiDocs:
    """Describes the routes of a program. The document is built on the first request."""

    def __init__(self, spec: ProgramSpec, dispatcher: Dispatcher, router: Router) -> None:
        self._spec = spec
        self._dispatcher = dispatcher
        self._router = router
        self._document: dict[str, Any] | None = None

    def respond(self, name: str, request: Request) -> Response:
        """Serve the OpenAPI document or the docs page, unless `[serve] docs` is off."""
        if not self._spec.manifest.serve.docs:
            return self._router.not_found(request)
        if self._document is None:
            self._document = document_of(self._spec, self._dispatcher, self._router)
        if name == DOCUMENT:
            return Response(200, to_json(mounted_at(self._document, request.root)).encode())
        top = request.path == f"/{DOCS}"
        return docs_reply(self._document, "./" if top else "../", DOCUMENT)
