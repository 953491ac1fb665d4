"""The banner that a node logs at startup."""

import re
from functools import partial

from ..base.dashboard_token import dashboard_token
from ..base.short_secrets import SHORTEST
from ..base.version import VERSION
from ..executor.job_switch import ALL, WEB
from ..model.workflow_spec import is_generated
from ..operations.log_format import INFO, WARNING
from ..validation.dispatcher import HOW_TO_SERVE, Dispatcher
lazy from ..executor.app import App
lazy from ..operations.access_log import ServerLog
lazy from ..txn.cell import Cell
lazy from .options import ServeOptions

_GENERATED_HANDLER = re.compile(r"_(policy|migrate)_[0-9]+_")


def display_host(host: str) -> str:
    """Format the listening host for use in a URL."""
    if host in ("127.0.0.1", "::1", "localhost"):
        return "localhost"
    return f"[{host}]" if ":" in host else host


def dashboard_path(app: App) -> str:
    """Return the path at which a local client can open the dashboard."""
    return f"/__soma/?token={dashboard_token()}"


def banner(
    log: ServerLog, app: App, cell: type[Cell], options: ServeOptions, port: int, database: str
) -> None:
    """Log what is served and where, and warn about risky settings."""
    line, host = partial(log.record, INFO), display_host(options.host)
    line(f"soma serve v{VERSION}")
    routed = (one for one in app.spec.live if any(x.route for x in one.soma_handlers.values()))
    for one in dict.fromkeys((cell, *routed)):
        _describe_cell(log, one)
    dispatcher = Dispatcher(app.spec)
    handlers = dispatcher.for_clients.values()
    if not handlers:
        _warn_of_nothing_served(log, dispatcher)
    elif not any(info.route for info in handlers):
        names = (
            name if owner == dispatcher.served else f"{owner}/{name}"
            for owner, name in dispatcher.for_clients
        )
        line(f"serving: {', '.join(names)} ({HOW_TO_SERVE})")
    line(f"database: {database}")
    line(f"listening on http://{host}:{port}")
    line(f"dashboard: http://{host}:{port}{dashboard_path(app)}")
    if app.spec.folder is None:
        remedy = "to hide them, set X-Forwarded-For in the proxy or use `soma build`"
        line(f"error details: shown to clients on this machine ({remedy})")
    if host != "localhost" and (public := [one.name for one in handlers if one.access is None]):
        text = f"other machines can reach {options.host} and call these without authentication"
        log.record(WARNING, f"{text}: {', '.join(public)}")
    _warn_about_short_secrets(log, app)
    _describe_jobs(log, app)
    line("---")


def _describe_cell(log: ServerLog, cell: type[Cell]) -> None:
    line = partial(log.record, INFO)
    line(f"cell: {cell.soma_name}")
    line(f"handlers: [{', '.join(filter(_is_written, cell.soma_handlers))}]")
    if (scale := cell.soma_scale) is not None:
        shard = ",".join(scale.shards) or "none"
        line(f"scale: replicas={scale.replicas} shard={shard} consistency={scale.consistency}")


def _warn_of_nothing_served(log: ServerLog, dispatcher: Dispatcher) -> None:
    """Show both ways to serve a handler, on the first that the program has written."""
    written = (pair for pair in dispatcher.handlers.items() if _is_written(pair[1].name))
    if (first := next(written, None)) is None:
        log.record(WARNING, f"this program serves no handler: {HOW_TO_SERVE}")
        return
    (cell, name), info = first
    given = zip(info.given.params, info.given.types, strict=False)
    params = ", ".join(f"{param}: {declared}" for param, declared in given)
    method = "POST" if info.changes else "GET"
    log.record(WARNING, "this program serves no handler, so every call gets 404. Add one of these:")
    log.record(WARNING, f'  a route:  on {name}(…) [{method} "/{name}"] {{ … }}')
    log.record(WARNING, f"  a face:   cell {cell} {{ face {{ signal {name}({params}) }} … }}")


def _is_written(handler: str) -> bool:
    return not (_GENERATED_HANDLER.match(handler) or is_generated(handler))


def _warn_about_short_secrets(log: ServerLog, app: App) -> None:
    """Masking an error that quotes a client's input confirms a correct guess of a secret."""
    for name in (one.name for one in app.spec.settings if one.secret):
        value = (app.spec.setting_values or {}).get(name)
        parts = value if type(value) is list else [value]
        if any(type(part) is str and len(part) < SHORTEST for part in parts):
            remedy = f"use at least {SHORTEST} random characters"
            log.record(WARNING, f"the secret {name} is short enough to be guessed: {remedy}")


def _describe_jobs(log: ServerLog, app: App) -> None:
    switch = app.job_switch
    if switch.role != ALL:
        log.record(INFO, f"role: {switch.role}")
    if switch.role == WEB:
        for cell in (
            cell for cell, jobs in app.outboxes.items() if not (cell.soma_scale or jobs.remote)
        ):
            text = f"no node runs the jobs that '{cell.soma_path}' enqueues here: it has no `scale`"
            log.record(WARNING, text)
    elif switch.paused:
        log.record(WARNING, switch.idle_reason)
