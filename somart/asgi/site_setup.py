"""Construction of the `Site` under ASGI, from the manifest and the environment."""

from collections.abc import Mapping

from ..core.backends.sqlite.engine import StandaloneEngine
from ..core.errors import SomaError
from ..core.http.access.idempotency import IdempotencyStore
from ..core.http.auth.credentials import Credentials, credentials_of
from ..core.http.auth.secrets import MissingSecret
from ..core.http.servers.application import SiteOptions
from ..core.http.servers.site_startup import NodeStatusSource
from ..core.node.lifespan import LOG, log_line
from ..core.node.options import DEFAULT_HOST, PEER_VARIABLE, limits_of, peer_address_of
from ..core.node.single_node import NodeAddresses, StandaloneStatus
from ..core.operations.access_log import ServerLog
from ..core.operations.log_format import WARNING
from ..core.operations.site import Site, dashboard_warning
from ..core.txn.program import ProgramSpec, served_cell
lazy from ..core.executor.app import App
lazy from ..core.node.backend_interface import DatabaseStorage


class _HostLog(ServerLog):
    """A server log that writes failures to the host application's logging."""

    def line(self, text: str) -> None:
        LOG.error("%s", text)

    def error(self, text: str) -> None:
        LOG.error("%s", text)


class SiteBuilder:
    """Create it before the app, so that the store has the table of idempotent responses."""

    def __init__(
        self,
        spec: ProgramSpec,
        storage: StandaloneEngine | DatabaseStorage,
        environment: Mapping[str, str],
    ) -> None:
        cell = served_cell(spec)
        if cell is None:
            raise SomaError("no cell found: there is nothing to serve")
        self._cell = cell
        self._spec = spec
        self._storage = storage
        self._environment = environment
        self._status: NodeStatusSource
        if isinstance(storage, StandaloneEngine):
            name = environment.get("SOMA_NODE_ID") or spec.manifest.node_id or spec.name
            self._status = StandaloneStatus(name, NodeAddresses("", ""), storage.health_problem)
            self._idempotency = IdempotencyStore(spec, storage)
        else:
            self._status, self._idempotency = storage, storage.idempotency

    async def open(self, app: App) -> Site:
        """Create and open the site. Raises SomaError if a secret is missing."""
        spec = self._spec
        options = SiteOptions(
            static_root=spec.folder and spec.folder / "static",
            cors=spec.manifest.cors,
            page_everywhere=self._environment.get("SOMA_DASHBOARD_EVERYWHERE") == "1",
            page_behind_proxy=self._environment.get("SOMA_DASHBOARD_BEHIND_PROXY") == "1",
            limits=limits_of(spec.manifest.serve),
            credentials=await self._credentials(),
        )
        site = Site(
            app, self._cell, options, _HostLog(requests=False), self._status, self._idempotency
        )
        app.output_log = site.log
        if not isinstance(self._storage, StandaloneEngine):
            self._storage.attach(site)
            try:
                address = peer_address_of(self._environment.get(PEER_VARIABLE), DEFAULT_HOST)
            except ValueError as error:
                raise SomaError(f"{PEER_VARIABLE}: {error}") from None
            await self._storage.link_peers(site, address)
        if warning_text := dashboard_warning(app, options):
            site.log.record(WARNING, f"{warning_text} (SOMA_DASHBOARD_BEHIND_PROXY=1)")
        site.open()
        return site

    async def _credentials(self) -> Credentials:
        try:
            if isinstance(self._storage, StandaloneEngine):
                return credentials_of(self._spec, self._storage.data_dir, log=log_line)
            return await self._storage.credentials()
        except MissingSecret as error:
            raise SomaError(str(error)) from error
