"""The background work that every app has, with or without timers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..base import limits

if TYPE_CHECKING:
    from ..executor.app import App


async def sweep(app: App) -> None:
    """Periodically delete expired rows, old versions and unused files, and build indexes."""
    import trio

    from .history_upkeep import upkeeps_of

    async with trio.open_nursery() as nursery:
        nursery.start_soon(app.engine.maintain)
        if app.files is not None:
            from .file_collector import FileCollector

            nursery.start_soon(FileCollector(app, app.files).run)
        for upkeep in upkeeps_of(app):
            nursery.start_soon(upkeep.run)
        while True:
            await trio.sleep(limits.SWEEP_SECONDS)
            app.call_metrics.mark()
