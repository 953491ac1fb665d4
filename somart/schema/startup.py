"""Runs the schema check when a program opens its data."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from ..base import limits
from ..errors import SomaError
from ..model.migration_spec import WrongVersion
from .check import Log, SchemaCheck, SchemaMismatch

if TYPE_CHECKING:
    import trio

    from ..executor.app import App


async def check_schema(app: App, log: Log, nursery: trio.Nursery) -> None:
    """Start the check in `nursery`, and return when the program may serve.

    A failed check is repeated, as a cluster may have no quorum yet. Only a changed program with an
    edition waits for that. A mismatch is raised as SchemaMismatch in the nursery.
    """
    import trio

    check = SchemaCheck(app, log)
    check.report_abandoned_data()
    if check.is_settled:
        return
    tried, done, is_known = trio.Event(), trio.Event(), check.ran_last

    async def keep_trying() -> None:
        while not done.is_set():
            try:
                await check.run()
                done.set()
            except (SchemaMismatch, WrongVersion):
                raise
            except SomaError as error:
                if not (tried.is_set() or is_known or app.spec.edition is None):
                    log(f"waiting to compare the program with the stored schema: {error}")
                tried.set()
                await trio.sleep(limits.SCHEMA_RETRY_SECONDS)
        tried.set()

    nursery.start_soon(keep_trying)
    if not is_known:
        await (tried if app.spec.edition is None else done).wait()
    elif check.has_warnings:
        with trio.move_on_after(limits.SCHEMA_RECHECK_SECONDS):
            await tried.wait()
        if not done.is_set():
            check.repeat_warnings()


def check_schema_blocking(app: App, log: Log) -> None:
    """Check the schema of a standalone app without a running event loop. Raises SomaError."""
    check = SchemaCheck(app, log)
    check.report_abandoned_data()
    if check.is_settled:
        return
    with suppress(SomaError):  # reading needs no room on the disk
        if check.adopt():
            return
    import trio

    trio.run(_run_once, check, app)


async def check_schema_once(app: App, log: Log) -> None:
    """Check the schema of an app that needs no quorum. Raises SomaError."""
    check = SchemaCheck(app, log)
    check.report_abandoned_data()
    if not check.is_settled:
        await _run_once(check, app)


async def _run_once(check: SchemaCheck, app: App) -> None:
    import trio

    try:
        with trio.move_on_after(limits.SCHEMA_RECHECK_SECONDS if check.ran_last else float("inf")):
            return await check.run()
        check.repeat_warnings()
    except SomaError as error:
        if isinstance(error, SchemaMismatch) or app.spec.edition is not None:
            raise
