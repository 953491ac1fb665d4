"""Serves a test program without sockets. Each request carries its sender's address."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import trio

from somac.manifest import Manifest
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from somart.core.http.access.idempotency import IdempotencyStore
from somart.core.http.auth.credentials import credentials_of
from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions, served_cell
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from tests.support.exchanges import respond, whole_body
from tests.support.programs import compile_text


class Answer(NamedTuple):
    status: int
    headers: dict[str, str]
    body: str

    @property
    def json(self) -> Any:
        return json.loads(self.body)


def is_download(response) -> bool:
    return any(name.lower() == "content-disposition" for name, _ in response.headers)


class Served:
    """Serves a program's first cell, starting with empty memory."""

    def __init__(
        self,
        text: str,
        manifest: Manifest | None = None,
        environment: Mapping[str, str] | None = None,
        cors: tuple[str, ...] = (),
        data: Path | None = None,
        path: str = "app.cell",
    ) -> None:
        self.spec = compile_text(text, path=path, manifest=manifest or Manifest())
        engine = StandaloneEngine(data)
        self.answers = IdempotencyStore(self.spec, engine)
        self.app = App(self.spec, engine)
        cell = served_cell(self.spec)
        assert cell is not None
        options = SiteOptions(
            cors=cors, credentials=credentials_of(self.spec, data, environment=environment or {})
        )
        self.site = Site(
            self.app, cell, options, ServerLog(requests=False), idempotency_store=self.answers
        )
        self.site.open()

    def ask(
        self,
        method: str,
        target: str,
        body: bytes | str = b"",
        headers: Mapping[str, str] | None = None,
        sender: str = "127.0.0.1",
    ) -> Answer:
        """Send one request through the general (non-inline) path and return the response."""
        raw = body.encode() if isinstance(body, str) else body
        named = {k.lower().encode(): v.encode() for k, v in (headers or {}).items()}
        request = Request(method, target, {b"host": b"shop.example", **named}, raw)
        response = trio.run(respond, self.site, request, False, sender)
        content = trio.run(whole_body, response) if is_download(response) else response.body
        found = {name.lower(): value for name, value in response.headers}
        return Answer(response.status, found, content.decode(errors="surrogateescape"))
