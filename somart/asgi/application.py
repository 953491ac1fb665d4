"""The ASGI application, which starts the program at server startup or on the first request."""

import threading
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

lazy import anyio.to_thread

from ..core.errors import SomaError
from ..core.node.database_url import VARIABLE
from ..core.node.store_choice import choose_store, load_variables
from .handover import STOPPING, is_stopping, mark, on_sigterm, unmark
lazy from ..core.executor.app import App, configured
lazy from ..core.node.lifespan import app_lifespan, storage_of
lazy from ..core.operations.site import Site
lazy from ..core.txn.program import ProgramSpec
lazy from ..embedded import EmbeddedApp
lazy from .messages import Receive, Scope, Send
lazy from .request_handler import AsgiExchange
lazy from .site_setup import SiteBuilder
lazy from .websocket_session import AsgiSocketSession

ONE_PROCESS = "only one process can use a data directory: start the server with one worker"


class AsgiApp:
    """A complete service under ASGI: handlers, static files, events, WebSocket and timers.

    Environment variables replace a node's command-line options. `SOMA_DATA` names the data
    directory (default `.soma_data`), `SOMA_DATABASE_URL` a PostgreSQL database, and
    `SOMA_DASHBOARD_EVERYWHERE=1` and `SOMA_DASHBOARD_BEHIND_PROXY=1` act as a node's options do.
    """

    def __init__(self, spec: ProgramSpec) -> None:
        self._spec = spec
        self._opening = threading.Lock()
        self._app: EmbeddedApp | None = None
        self._site: Site
        self._stopping = False

    @property
    def app(self) -> EmbeddedApp:
        """The running program, for direct calls: `await asgi.app.acall("Orders", "place", …)`.

        Raises SomaError if the program cannot be started.
        """
        if self._app is None:
            with self._opening:
                if self._app is None:
                    self._app = self._open(load_variables(self._spec))
        return self._app

    @asynccontextmanager
    async def lifespan(self, _application: object = None) -> AsyncIterator[None]:
        """Start and stop the service when it is mounted in a framework.

        Frameworks forward requests to a mounted application, but not lifespan events.
        """
        self._stopping = False
        marker = choose_store(self._spec).data / STOPPING
        with on_sigterm(lambda: self._begin_to_stop(marker)):
            await anyio.to_thread.run_sync(self._take_over, marker)
            if not self._stopping:
                unmark(marker)  # left by a worker that was killed
            try:
                yield
            finally:
                app, self._app = self._app, None
                if app is not None:
                    await app.aclose()
                    unmark(marker)

    def _begin_to_stop(self, marker: Path) -> None:
        """Ask a successor to wait, and end the event streams, which would hold up the server."""
        self._stopping = True
        mark(marker)
        if self._app is not None:
            self._app.portal.call_soon(self._site.app.events.end_subscriptions)

    def _take_over(self, marker: Path) -> EmbeddedApp | None:
        """Open the program once a stopping worker has closed it, unless this one stops first."""
        while not self._stopping:
            was_stopping = is_stopping(marker)
            try:
                return self.app
            except SomaError as error:
                if not _is_locked(error.__cause__) or not (was_stopping or is_stopping(marker)):
                    raise
        return None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            await self._run_lifespan(receive, send)
            return
        if self._app is None:
            await anyio.to_thread.run_sync(lambda: self.app)
        portal = self.app.portal
        if scope["type"] == "http":
            await AsgiExchange(self._site, portal, scope, send).run(receive)
        elif scope["type"] == "websocket" and not self._site.has_socket:
            await receive()  # websocket.connect
            await send({"type": "websocket.close"})  # the server responds with 403
        elif scope["type"] == "websocket":
            await AsgiSocketSession(self._site, portal, scope, send).run(receive)
        else:
            raise ValueError(f"unsupported ASGI scope type '{scope['type']}'")

    async def _run_lifespan(self, receive: Receive, send: Send) -> None:
        """Run the ASGI lifespan protocol."""
        await receive()
        lifespan = self.lifespan()
        try:
            await lifespan.__aenter__()
        except SomaError as error:
            await send({"type": "lifespan.startup.failed", "message": str(error)})
            return
        await send({"type": "lifespan.startup.complete"})
        await receive()
        await lifespan.__aexit__(None, None, None)
        await send({"type": "lifespan.shutdown.complete"})

    # --- program startup --------------------------------------------------------------------------

    def _open(self, environment: Mapping[str, str]) -> EmbeddedApp:
        seeds = self._spec.manifest.seeds and not environment.get(VARIABLE)
        if seeds or environment.get("SOMA_SEEDS"):
            raise SomaError("a cluster member cannot run under an ASGI server: start it as a node")
        try:
            return EmbeddedApp(self._spec, self._serving(environment))
        except SomaError as error:
            if _is_locked(error):
                raise SomaError(f"{error}; {ONE_PROCESS}", error.kind) from error
            raise

    @asynccontextmanager
    async def _serving(self, environment: Mapping[str, str]) -> AsyncIterator[App]:
        """Open the program and its site. Runs in the program's event loop."""
        spec = configured(self._spec)
        storage = storage_of(spec)
        builder = SiteBuilder(spec, storage, environment)
        async with app_lifespan(spec, storage, timers=True) as app:
            self._site = await builder.open(app)
            yield app
            self._site.stop()


def _is_locked(error: BaseException | None) -> bool:
    """Return whether SQLite has caused an error, because another process uses the data."""
    return error is not None and type(error.__cause__).__name__ in ("BusyError", "LockedError")
