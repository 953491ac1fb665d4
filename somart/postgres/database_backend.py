"""The backend of a server process on PostgreSQL. It has no bus, but can link to other programs."""

import random
import secrets

import trio

from ..core.node.backend_interface import advertised_address
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.transport_security import bus_security_of
from .database_node import DatabaseNode, DatabaseSettings
lazy from ..core.bus.program_links import Links
lazy from ..core.executor.app import App
lazy from ..core.http.auth.credentials import Credentials
lazy from ..core.http.servers.site_startup import NodeStatusSource
lazy from ..core.node.database_url import DatabaseUrl
lazy from ..core.node.options import ServeOptions
lazy from ..core.operations.access_log import ServerLog
lazy from ..core.operations.site import Site
lazy from ..core.txn.program import ProgramSpec
lazy from .lease_policy import LeasePolicy

_FLUSH_SECONDS = 1.0
"""How long a stopping node waits for its links to send their last signals."""


class DatabaseBackend:
    """See `NodeBackend`."""

    def __init__(
        self,
        spec: ProgramSpec,
        url: DatabaseUrl,
        options: ServeOptions,
        log: ServerLog,
        http_port: int,
    ) -> None:
        self._cluster = options.cluster
        self._peer_address = options.peer_address
        self._log = log
        self._address = advertised_address(options, http_port)
        self.name = log.node = options.node_id or self._address
        self.location = ", ".join(map(str, url.all))
        settings = DatabaseSettings(
            url, options.data, options.key_file, options.cache, options.database_connections
        )
        self._node = DatabaseNode(spec, settings, log.line, self.name, self._address)
        self.store, self.idempotency = self._node.store, self._node.idempotency
        self._stopped = trio.Event()

    async def prepare(self, app: App) -> str:
        instance = f"{self.name}-{secrets.token_hex(8)}"
        app.links = Links(
            app,
            Hello("link", self.name, instance, "", self._address),
            config=self._cluster.config,
            protection=bus_security_of(self._cluster),
            rng=random.Random(instance),
            log=self._log.line,
        )
        return "bus: off; a node on PostgreSQL accepts no links from other programs"

    async def credentials(self) -> Credentials:
        return await self._node.credentials(self._cluster.secret)

    def status_source(self) -> NodeStatusSource:
        return self._node

    async def start(self, site: Site, nursery: trio.Nursery) -> bool:
        self._node.attach(site)
        await nursery.start(self._run, site.app)
        await self._node.link_peers(site, self._peer_address, self._cluster.advertise)
        return True

    async def _run(
        self, app: App, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        async with self._node.running(app), trio.open_nursery() as nursery:
            app.links.running = True
            nursery.start_soon(app.links.run)
            task_status.started()
            await self._stopped.wait()
            with trio.move_on_after(_FLUSH_SECONDS):
                await app.links.wait_closed()
            nursery.cancel_scope.cancel()

    def gate(self) -> LeasePolicy:
        return self._node.policy

    def job_ownership(self) -> None:
        return None

    async def stop(self) -> None:
        self._stopped.set()

    def successor(self) -> None:
        return None
