"""Construction of the `Site` under ASGI, from the manifest and the environment."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from ..cluster.single_node import NodeAddresses, StandaloneStatus
from ..errors import SomaError
from ..http.access_log import ServerLog
from ..http.application import Site, SiteOptions
from ..http.auth.credentials import Credentials, credentials_of
from ..http.auth.secrets import MissingSecret
from ..node.lifespan import LOG
from ..node.options import limits_of
from ..txn.program import served_cell

if TYPE_CHECKING:
    from ..backends.sqlite.engine import StandaloneEngine
    from ..executor.app import App
    from ..http.idempotency import IdempotencyStore
    from ..txn.program import ProgramSpec


class _HostLog(ServerLog):
    """A server log that writes failures to the host application's logging."""

    def line(self, text: str) -> None:
        LOG.error("%s", text)


def _credentials_of(spec: ProgramSpec, engine: StandaloneEngine) -> Credentials:
    try:
        return credentials_of(spec, engine.data_dir, log=_HostLog().line)
    except MissingSecret as error:
        raise SomaError(str(error)) from error


def site_of(
    app: App, engine: StandaloneEngine, answers: IdempotencyStore, environment: Mapping[str, str]
) -> Site:
    """Create and open the site. Raises SomaError if the program has no cell to serve."""
    spec = app.spec
    cell = served_cell(spec)
    if cell is None:
        raise SomaError("no cell found: there is nothing to serve")
    options = SiteOptions(
        static_root=spec.folder and spec.folder / "static",
        cors=spec.manifest.cors,
        page_everywhere=environment.get("SOMA_DASHBOARD_EVERYWHERE") == "1",
        limits=limits_of(spec.manifest.serve),
        credentials=_credentials_of(spec, engine),
    )
    name = environment.get("SOMA_NODE_ID") or spec.manifest.node_id or spec.name
    standing = StandaloneStatus(name, NodeAddresses("", ""), engine.health_problem)
    site = Site(app, cell, options, _HostLog(requests=False), standing, answers)
    site.open()
    return site
