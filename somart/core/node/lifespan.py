"""Startup and shutdown of a program that is embedded in another application."""

import logging
import os
import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
lazy from types import EllipsisType

import trio

from .. import parts
from ..backends.sqlite.engine import StandaloneEngine
from ..base import limits
from ..errors import SomaError
from ..executor.app import App
from ..executor.job_switch import JobSwitch
from ..operations.log_format import split_level
from ..schema.start import check_schema_once
from ..schema.start_hook import StartHook
from .startup import BackgroundWork, check_certificate, create_app
from .store_choice import StoreChoice, choose_store
lazy from ..rules.proofs import check_proofs
lazy from ..txn.program import ProgramSpec
lazy from .backend_interface import DatabaseStorage
lazy from .options import limits_of

LOG = logging.getLogger("soma")
"""Receives the messages that a node would write to stderr; the host application routes them."""


def storage_of(
    spec: ProgramSpec,
    data: str | Path | EllipsisType | None = ...,
    database: str | Sequence[str] | None = None,
    key_file: str | Path | None = None,
) -> StandaloneEngine | DatabaseStorage:
    """Return the storage of an embedded program. Raises SomaError.

    `data` is `...` for the default directory. With None and no `database`, it runs in memory.
    """
    in_memory = data is None and database is None
    named = None if data is ... else data
    store = None if in_memory else choose_store(spec, named, database, key_file)
    if key_file is not None and (store is None or store.database is None):
        raise SomaError("`key_file` needs `database`; otherwise the key is soma.key in `data`")
    if store is None:
        return StandaloneEngine(cache=spec.manifest.cache or limits.CACHE_BYTES)
    return open_store(spec, store, has_directory=data is not None)


def open_store(
    spec: ProgramSpec, store: StoreChoice, has_directory: bool = True
) -> StandaloneEngine | DatabaseStorage:
    """Return the storage of a store that has been chosen. Raises SomaError."""
    cache = spec.manifest.cache or limits.CACHE_BYTES
    if store.database is None:
        engine: StandaloneEngine = parts.load("standalone").open_data_directory(store.data, cache)
        return engine
    folder = store.data if has_directory else None
    name = f"{os.environ.get('SOMA_NODE_ID') or socket.gethostname()}-{os.getpid()}"
    postgres = parts.load("postgres")
    settings = postgres.DatabaseSettings(store.database, folder, store.key_file, cache)
    storage: DatabaseStorage = postgres.open_storage(spec, settings, log_line, name)
    return storage


def log_line(line: str) -> None:
    level, text = split_level(line)
    LOG.log(logging.getLevelNamesMapping()[level.upper()], "%s", text)


@asynccontextmanager
async def app_lifespan(
    spec: ProgramSpec, storage: StandaloneEngine | DatabaseStorage, timers: bool
) -> AsyncIterator[App]:
    """Start an app as a node would: load its data, call `on init`, and optionally run timers.

    Raises SomaError if the data cannot be used.
    """
    if spec.proved_rules:
        check_proofs(spec, log_line)
    policy = None if isinstance(storage, StandaloneEngine) else storage.policy
    async with loaded_app(spec, storage, timers, may_call_hook=True) as (app, work):
        if timers:
            await work.start(limits_of(spec.manifest.serve).grace_seconds, policy, LOG.error)
        else:
            await work.start_passive()
        yield app


@asynccontextmanager
async def loaded_app(
    spec: ProgramSpec,
    storage: StandaloneEngine | DatabaseStorage,
    timers: bool,
    may_call_hook: bool = False,
) -> AsyncIterator[tuple[App, BackgroundWork]]:
    """Load an app's data, and leave it to the caller to start its work.

    With `may_call_hook`, `on init` runs here if rows have to be rewritten.
    """
    if spec.folder is not None:
        unverified = os.environ.get("SOMA_UNVERIFIED") == "1"
        check_certificate(spec, unverified, "set SOMA_UNVERIFIED=1", log_line)
    async with _open_app(spec, storage, timers) as app:
        hook = StartHook(app, log_line) if may_call_hook else None
        deploy = await check_schema_once(app, log_line, hook)
        if timers and app.outboxes:
            _apply_job_switch(app)
        async with trio.open_nursery() as nursery:
            work = BackgroundWork(app, log_line, LOG.error, nursery, hook)
            work.deploy = deploy
            yield app, work
            work.stop()


@asynccontextmanager
async def _open_app(
    spec: ProgramSpec, storage: StandaloneEngine | DatabaseStorage, timers: bool
) -> AsyncIterator[App]:
    if not isinstance(storage, StandaloneEngine):
        with create_app(spec, storage.store) as app:
            async with storage.running(app, is_member=timers):
                yield app
        return
    storage.notify = log_line
    with create_app(spec, storage) as app:
        await storage.load()
        yield app


def _apply_job_switch(app: App) -> None:
    try:
        JobSwitch.of(os.environ).apply(app)
    except ValueError as error:
        raise SomaError(str(error)) from None
    if not app.runs_jobs:
        LOG.warning("%s", app.job_switch.idle_reason)
