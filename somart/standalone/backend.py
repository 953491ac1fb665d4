"""The backend of a server process that stores its own data and runs alone."""

from collections.abc import Iterator
from functools import partial
from importlib import import_module

import trio

from ..core.backends.sqlite.engine import StandaloneEngine
from ..core.backends.sqlite.file_rewrite import prepare_files_for_stop
from ..core.http.access.idempotency import IdempotencyStore
from ..core.http.auth.credentials import Credentials, credentials_of
from ..core.node.backend_interface import NodeContext, StartupError
from ..core.node.purge import run_purge
from ..core.node.single_node import StandaloneStatus
from ..core.protocols.wire.messages import PURGE_STEPS, Command, Done
from .bus_host import BusHost, OperatorServices
lazy from ..core.executor.app import App
lazy from ..core.http.servers.site_startup import NodeStatusSource
lazy from ..core.operations.site import Site
lazy from .backup import standalone_backup


async def load_data(engine: StandaloneEngine) -> None:
    """Load the stored data while health probes are already being served. Raises StartupError."""
    try:
        await engine.load()
    except MemoryError:
        raise StartupError("out of memory: make `[storage] cache` smaller") from None


class StandaloneBackend:
    """See `NodeBackend`. A standalone node runs without the data that is damaged."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._host = BusHost(context)
        options = context.options
        self.store = StandaloneEngine(options.data, cache=options.cache)
        self.store.notify = context.log.line
        self.idempotency = IdempotencyStore(context.spec, self.store)

    @property
    def name(self) -> str:
        return self._host.name

    @property
    def location(self) -> str:
        return str(self.store.database_path or self._context.options.data / "soma.db")

    async def prepare(self, app: App) -> str:
        line = await self._host.listen()
        self._context.log.node = self.name
        command = partial(self._run_command, app)
        self._host.open(app, OperatorServices(self.status_source().status, command, self._backup))
        return line

    async def credentials(self) -> Credentials:
        spec, options, log = self._context.spec, self._context.options, self._context.log
        return credentials_of(spec, options.data, options.cluster.secret, log=log.line)

    def status_source(self) -> NodeStatusSource:
        return StandaloneStatus(self.name, self._host.addresses, self.store.health_problem)

    async def start(self, site: Site, nursery: trio.Nursery) -> bool:
        if self._context.options.preloads:
            await load_data(self.store)
        self._host.start(site, nursery)
        return True

    def gate(self) -> None:
        return None

    def job_ownership(self) -> None:
        return None

    async def stop(self) -> None:
        self._host.bus.stop()
        await prepare_files_for_stop(self.store)

    def successor(self) -> None:
        return None

    async def _backup(self) -> Iterator[bytes]:
        """Take an online backup. Its modules load in a thread, so requests are not blocked."""
        await trio.to_thread.run_sync(import_module, ".backup", __package__)
        return await standalone_backup(self._context.spec, self.store, self.name)

    async def _run_command(self, app: App, command: Command) -> Done:
        if command.name in PURGE_STEPS:
            return await run_purge(app, command, self.idempotency, self.store)
        return Done("this node is not part of a cluster", True)
