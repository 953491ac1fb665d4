"""The first lines in the log of a served node (spec 3 §8.1)."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from .program.machine import forgotten_machines
from .serve.loglines import INFO, WARNING

if TYPE_CHECKING:
    from .options import ServeOptions
    from .program.cell import Cell
    from .running.app import App
    from .serve.log import ServerLog

VERSION = "0.1.0"


def shown_host(host: str) -> str:
    """The host that a node listens on, as it stands in a URL."""
    if host in ("127.0.0.1", "::1", "localhost"):
        return "localhost"
    return f"[{host}]" if ":" in host else host


def banner(log: ServerLog, app: App, cell: type[Cell], options: ServeOptions, port: int) -> None:
    """Says what is served and where, and warns of what may surprise."""
    line, host = partial(log.record, INFO), shown_host(options.host)
    line(f"soma serve v{VERSION}")
    line(f"cell: {cell.soma_name}")
    line(f"handlers: [{', '.join(cell.soma_handlers)}]")
    if (scale := cell.soma_scale) is not None:
        shard = scale.shard or "none"
        line(f"scale: replicas={scale.replicas} shard={shard} consistency={scale.consistency}")
    path = getattr(app.engine, "database_path", None)
    line(f"database: {path if isinstance(path, Path) else options.data / 'soma.db'}")
    line(f"listening on http://{host}:{port}")
    line(f"dashboard: http://{host}:{port}/__soma/")
    if host != "localhost":
        log.record(WARNING, f"other machines can reach {options.host}; nobody has to log in")
    if forgotten := " and ".join(f"'{name}'" for name in forgotten_machines(app)):
        text = f"the states of {forgotten} are gone at a restart: no slot is [persistent]"
        log.record(WARNING, text)
    line("---")
