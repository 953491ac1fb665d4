"""The site of a program that an ASGI server serves: what a node would be told by its options."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from ..auth.credentials import Credentials, credentials_of
from ..auth.secrets import MissingSecret
from ..cluster.alone import Addresses, Alone
from ..errors import SomaError
from ..inside import LOG
from ..options import limits_of
from ..program.spec import served_cell
from ..serve.log import ServerLog
from ..serve.site import Site, SiteOptions

if TYPE_CHECKING:
    from ..engines.standalone import StandaloneEngine
    from ..idempotency import Answers
    from ..program.spec import ProgramSpec
    from ..running.app import App


class _Log(ServerLog):
    """Failures go where the logs of the program around it go."""

    def line(self, text: str) -> None:
        LOG.error("%s", text)


def _credentials_of(spec: ProgramSpec, engine: StandaloneEngine) -> Credentials:
    try:
        return credentials_of(spec, engine.data_dir)
    except MissingSecret as error:
        raise SomaError(str(error)) from error


def site_of(
    app: App, engine: StandaloneEngine, answers: Answers, environment: Mapping[str, str]
) -> Site:
    """An open site. Raises SomaError for a program without handlers."""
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
    standing = Alone(name, Addresses("", ""), engine.trouble)
    site = Site(app, cell, options, _Log(requests=False), standing, answers)
    site.open()
    return site
