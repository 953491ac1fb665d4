"""Startup and shutdown of a program that is embedded in another application."""

from __future__ import annotations

import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import trio

from ..base import limits
from ..base.build_certificate import mismatch
from ..errors import SomaError
from ..executor.app import App
from ..http.routing import start_hook
from ..jobs.dispatcher import JobDispatcher
from ..jobs.timers import run_timers, sweep
from ..txn.program import served_cell

if TYPE_CHECKING:
    from ..backends.sqlite.engine import StandaloneEngine
    from ..txn.program import ProgramSpec

LOG = logging.getLogger("soma")
"""Receives the messages that a node would write to stderr; the host application routes them."""


@asynccontextmanager
async def app_lifespan(
    spec: ProgramSpec, engine: StandaloneEngine, timers: bool
) -> AsyncIterator[App]:
    """Start an app as a node would: load its data, call `on init`, and optionally run timers.

    Raises SomaError if the data cannot be used.
    """
    if spec.manifest.etcd is not None and engine.data_dir is not None:
        raise SomaError(
            "the memory of this program lies in etcd: start it as a node, and call that"
        )
    _check_certificate(spec)
    engine.tell = LOG.warning
    app = (spec.app_class or App)(spec, engine)
    try:
        await engine.load()
        await _initialise(app)
        async with trio.open_nursery() as beside:
            if timers:
                beside.start_soon(run_timers, app, LOG.error, None, LOG.info)
            else:
                beside.start_soon(sweep, app)
            async with _run_jobs(app, timers):
                yield app
            beside.cancel_scope.cancel()
    finally:
        app.events.close()
        app.close()


@asynccontextmanager
async def _run_jobs(app: App, wanted: bool) -> AsyncIterator[None]:
    """Run jobs for the duration of the block, then give running jobs time to finish."""
    if not (wanted and app.outboxes):
        yield
        return
    grace = app.spec.manifest.serve.grace
    calls = JobDispatcher(app, LOG.error, limits.GRACE_SECONDS if grace is None else grace)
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
