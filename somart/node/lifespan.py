"""Startup and shutdown of a program that is embedded in another application."""

from __future__ import annotations

import logging
import os
import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from ..backends.sqlite.engine import StandaloneEngine
from ..base import limits
from ..base.build_certificate import mismatch
from ..errors import SomaError
from ..executor.app import App
from ..executor.job_switch import JobSwitch
from ..http.log_format import split_level
from ..jobs.dispatcher import JobDispatcher
from ..jobs.maintenance import sweep
from ..jobs.migration_runner import run_migrations
from ..jobs.timers import run_timers
from ..schema.startup import check_schema_once
from ..txn.program import served_cell
from ..validation.handler_signature import start_hook
from .options import database_of, key_file_of

if TYPE_CHECKING:
    from ..txn.program import ProgramSpec
    from .database_node import DatabaseNode

LOG = logging.getLogger("soma")
"""Receives the messages that a node would write to stderr; the host application routes them."""


def storage_of(
    spec: ProgramSpec,
    data: str | Path | None,
    database: str | Sequence[str] | None = None,
    key_file: str | Path | None = None,
) -> StandaloneEngine | DatabaseNode:
    """Return the storage of an embedded program. Raises SomaError.

    The database in the environment is the default, except for a program that is to run in memory.
    """
    cache = spec.manifest.cache or limits.CACHE_BYTES
    try:
        url = None if data is None and database is None else database_of(database)
    except ValueError as error:
        raise SomaError(str(error)) from None
    if url is None:
        if key_file is not None:
            raise SomaError("`key_file` needs `database`; otherwise the key is soma.key in `data`")
        return StandaloneEngine(data, cache=cache)
    from .database_node import DatabaseNode, DatabaseSettings

    folder = None if data is None else Path(data)
    name = f"{os.environ.get('SOMA_NODE_ID') or socket.gethostname()}-{os.getpid()}"
    settings = DatabaseSettings(url, folder, key_file_of(key_file), cache)
    return DatabaseNode(spec, settings, _log_line, name)


def _log_line(line: str) -> None:
    level, text = split_level(line)
    LOG.log(logging.getLevelNamesMapping()[level.upper()], "%s", text)


@asynccontextmanager
async def app_lifespan(
    spec: ProgramSpec, storage: StandaloneEngine | DatabaseNode, timers: bool
) -> AsyncIterator[App]:
    """Start an app as a node would: load its data, call `on init`, and optionally run timers.

    Raises SomaError if the data cannot be used.
    """
    _check_certificate(spec)
    policy = None if isinstance(storage, StandaloneEngine) else storage.policy
    async with _open_app(spec, storage, timers) as app:
        app.enable_time_slicing()
        await check_schema_once(app, _log_line)
        await _initialise(app)
        async with trio.open_nursery() as beside:
            if timers and app.migrations is not None:
                await beside.start(run_migrations, app, _log_line, LOG.error)
            if timers and app.has_timers:
                beside.start_soon(run_timers, app, LOG.error, policy, LOG.info)
            else:
                beside.start_soon(sweep, app)
            async with _run_jobs(app, timers):
                yield app
            beside.cancel_scope.cancel()


@asynccontextmanager
async def _open_app(
    spec: ProgramSpec, storage: StandaloneEngine | DatabaseNode, timers: bool
) -> AsyncIterator[App]:
    if not isinstance(storage, StandaloneEngine):
        with (spec.app_class or App)(spec, storage.store) as app:
            async with storage.running(app, is_member=timers):
                yield app
        return
    if spec.manifest.etcd is not None and storage.data_dir is not None:
        raise SomaError(
            "the memory of this program lies in etcd: start it as a node, and call that"
        )
    storage.tell = LOG.warning
    with (spec.app_class or App)(spec, storage) as app:
        await storage.load()
        yield app


@asynccontextmanager
async def _run_jobs(app: App, wanted: bool) -> AsyncIterator[None]:
    """Run jobs for the duration of the block, then give running jobs time to finish."""
    if not (wanted and app.outboxes):
        yield
        return
    try:
        JobSwitch.of(os.environ).apply(app)
    except ValueError as error:
        raise SomaError(str(error)) from None
    if not app.runs_jobs:
        LOG.warning("%s", app.job_switch.idle_reason)
    grace = app.spec.manifest.serve.grace
    grace = limits.GRACE_SECONDS if grace is None else grace
    calls = JobDispatcher(app, LOG.error, grace)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(calls.run)
        yield
        calls.stop()


def _check_certificate(spec: ProgramSpec) -> None:
    """Reject a built package that does not match its certificate, as the command line does."""
    wrong = None if spec.folder is None else mismatch(spec.folder)
    if wrong is None:
        return
    if os.environ.get("SOMA_UNVERIFIED") != "1":
        raise SomaError(f"{wrong}; run `soma build` again, or set SOMA_UNVERIFIED=1")
    LOG.warning("%s; its proofs may not hold", wrong)


async def _initialise(app: App) -> None:
    """Call the start hook. As on a node, an error is logged and does not prevent startup."""
    cell = served_cell(app.spec)
    name = None if cell is None else start_hook(cell.soma_handlers)
    if cell is None or name is None:
        return
    try:
        await app.invoke(cell.soma_name, name)
    except SomaError as error:
        LOG.error("%s failed: %s", name, error)
