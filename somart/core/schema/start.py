"""The ways to bring a starting app and its stored schema together."""

from contextlib import suppress

lazy import trio

from ..base import limits
from ..errors import SomaError
from ..executor.old_data import UnconfirmedData
from ..model.migration_spec import StartHookFailed, WrongVersion
from .check import Log, SchemaMismatch
from .deploy import Deploy
lazy from ..executor.app import App
lazy from .start_hook import StartHook
lazy from .validation import Validation, suspect_stored_rows


def _begin(app: App, log: Log) -> Deploy:
    deploy = Deploy(app, log)
    if app.rules is not None:
        suspect_stored_rows(app)
    deploy.check.report_abandoned_data()
    deploy.check.watch_other_versions()
    if deploy.check.has_warnings:
        deploy.check.admit_known_runs()
    return deploy


async def check_schema(
    app: App, log: Log, nursery: trio.Nursery, hook: StartHook | None = None
) -> Deploy:
    """Start the check in `nursery`, and return when the program may serve.

    A failed check is repeated, as a cluster may have no quorum yet. Only a changed program waits
    for that. SchemaMismatch and UnconfirmedData are raised in the nursery.
    """
    deploy = _begin(app, log)
    check = deploy.check
    if check.is_settled:
        return deploy
    tried, done, is_known = trio.Event(), trio.Event(), check.ran_last

    async def keep_trying() -> None:
        while not done.is_set():
            try:
                await deploy.prepare(hook)
                done.set()
            except SchemaMismatch, UnconfirmedData, WrongVersion, StartHookFailed:
                raise
            except SomaError as error:
                if not (tried.is_set() or is_known):
                    log(f"waiting to compare the program with the stored schema: {error}")
                tried.set()
                await trio.sleep(limits.SCHEMA_RETRY_SECONDS)
        tried.set()

    nursery.start_soon(keep_trying)
    if not is_known:
        with app.startup.busy("the stored data is being checked", limits.START_CHECK_HOLD_SECONDS):
            await done.wait()
    elif check.has_warnings:
        with trio.move_on_after(limits.SCHEMA_RECHECK_SECONDS):
            await tried.wait()
        if not done.is_set():
            check.repeat_warnings()
    return deploy


def check_schema_blocking(app: App, log: Log) -> None:
    """Check the schema of a standalone app without a running event loop. Raises SomaError."""
    _compare_blocking(app, log)
    _report_backfills(app, log)
    if app.rules is not None:
        Validation(app, log).run_briefly()


def _report_backfills(app: App, log: Log) -> None:
    """Warn of unfinished backfills, whose rows are missing because no background task runs."""
    if app.migrations is None:
        return
    for cell in app.migrations.cells:
        for number, migration in cell.migrations.items():
            if migration.backfills and cell.fence(app.engine.hints())[0].done < number:
                title = f"migration {number} of {cell.cell.soma_name}"
                log(f"warning: the backfill in {title} has not finished; `soma serve` runs it")


def _compare_blocking(app: App, log: Log) -> None:
    deploy = _begin(app, log)
    check = deploy.check
    if check.is_settled:
        return
    with suppress(SomaError):  # reading needs no room on the disk
        if check.adopt():
            return
    trio.run(_run_once, deploy, app, StartHook(app, log, is_called=False))


async def check_schema_once(app: App, log: Log, hook: StartHook | None = None) -> Deploy:
    """Check the schema of an app that needs no quorum. Raises SomaError."""
    deploy = _begin(app, log)
    check = deploy.check
    if not check.is_settled:
        await _run_once(deploy, app, hook)
    return deploy


async def _run_once(deploy: Deploy, app: App, hook: StartHook | None) -> None:
    check = deploy.check
    is_known = check.ran_last and not check.is_shared
    with trio.move_on_after(limits.SCHEMA_RECHECK_SECONDS if is_known else float("inf")):
        return await deploy.prepare(hook)
    check.repeat_warnings()
