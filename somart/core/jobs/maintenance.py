"""The background work that every app has, with or without timers."""

lazy import trio

from ..base import limits
lazy from ..executor.app import App
lazy from .file_collector import FileCollector
lazy from .history_upkeep import upkeeps_of
lazy from .state_sweep import state_sweeps


async def sweep(app: App) -> None:
    """Periodically delete expired rows and states, old versions and unused files; build indexes."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(app.engine.maintain)
        if app.files is not None:
            nursery.start_soon(FileCollector(app, app.files).run)
        for upkeep in upkeeps_of(app):
            nursery.start_soon(upkeep.run)
        if app.row_ends is not None:
            for states in state_sweeps(app):
                nursery.start_soon(states.run)
        while True:
            await trio.sleep(limits.SWEEP_SECONDS)
            app.call_metrics.mark()
