"""Serves the requests of a `serve` case as a node would, without sockets."""

import json
from pathlib import Path
from typing import Any

import trio

from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from somart.core.http.messages.message import Request, Response
from somart.core.http.servers.application import SiteOptions, served_cell
from somart.core.http.servers.asgi_adapter import Application, HostedResponse
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from tests.support.exchanges import respond
from tests.support.faces import add_faces


def check_served(argv: list[str], requests: list[dict[str, Any]], folder: Path) -> None:
    """Start the program in `folder`, send the requests in order and check each response."""
    add_faces(argv[1])
    unit = read_runnable(argv[1])
    assert unit is not None
    spec = compile_in_memory(unit)
    app = (spec.app_class or App)(spec, StandaloneEngine(folder / ".soma_data"))
    try:
        trio.run(_converse, app, requests, folder)
    finally:
        app.close()


async def _converse(app: App, requests: list[dict[str, Any]], folder: Path) -> None:
    cell = served_cell(app.spec)
    assert cell is not None
    log = ServerLog(requests=False, verbose=False)
    site = Site(app, cell, SiteOptions(static_root=folder / "static"), log)
    site.open()
    if "init" in cell.soma_handlers:
        await app.invoke(cell.soma_name, "init", [])
    for wanted in requests:
        body = wanted.get("body", "").encode()
        request = Request(wanted["method"], wanted["path"], {}, body)
        response = await respond(site, request, local=True)
        if response.application is not None:
            response.status, response.body = await collect_response(response.application, request)
        _compare(wanted, response)


def _compare(wanted: dict[str, Any], response: Response) -> None:
    what = f"{wanted['method']} {wanted['path']}"
    text = response.body.decode()
    assert response.status == wanted["status"], f"{what}: {response.status} {text}"
    if "response" in wanted:
        assert text == wanted["response"], what
    for part in wanted.get("contains", ()):
        assert part in text, f"{what}: {part!r} not in {text!r}"
    headers = {"Content-Type": response.content_type, **dict(response.headers)}
    for name, value in wanted.get("headers", {}).items():
        assert headers.get(name) == value, f"{what}: {json.dumps(headers)}"


async def collect_response(application: Application, request: Request) -> tuple[int, bytes]:
    """Run an ASGI application and return the status and body of its response."""
    parts: list[bytes] = []

    async def write(data: bytes) -> None:
        parts.append(data)

    hosting = HostedResponse(request, write, False)
    await hosting.run(application)
    return hosting.status, b"".join(parts).partition(b"\r\n\r\n")[2]
