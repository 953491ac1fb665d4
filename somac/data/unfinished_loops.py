"""Finds the half-finished `each` loops in stored data that a program cannot continue."""

from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import cast

from somart.core.base import limits
from somart.core.executor.job_binding import cell_of, find_handler
from somart.core.executor.timer_tables import runs_table, timer_tables
from somart.core.jobs.resumable_runs import stored_runs
from somart.core.schema.model import Schema
from somart.core.storage.hints import pages
from somart.core.txn.outbox.job_outbox import decode_job
from somart.core.txn.outbox.job_runs import JobRun
from somart.core.txn.outbox.job_status import STATUSES
from somart.core.values.each_steps import loops_of
lazy from somart.core.backends.sqlite.engine import StandaloneEngine
lazy from somart.core.executor.app import App
lazy from somart.core.storage.interface import TableHandle
lazy from somart.core.txn.cell import Cell

from .background_findings import FINISH_FIRST, loop_obstacle
from .findings import MigrationFinding


async def unfinished_loops(app: App, old: Schema) -> list[MigrationFinding]:
    """Return a finding for each job or timer that has such loops. Raises SomaError."""
    counts: Counter[str] = Counter()
    async for title, cell, digest in _stored_loops(app):
        loop = next((loop for loop in loops_of(cell).values() if loop.digest == digest), None)
        if reason := loop_obstacle(loop, old, app.spec):
            counts[f"the half-finished `each` of {title} cannot continue: {reason}"] += 1
    return [MigrationFinding("breaks", text, FINISH_FIRST, rows=n) for text, n in counts.items()]


def _former_statuses(app: App, cell: Cell) -> TableHandle:
    """Open the table with the positions, which a program without an `each` may no longer have."""
    engine = cast("StandaloneEngine", app.engine)  # a dry run uses a copy
    rules = replace(app.outboxes[cell].rules, ttl=limits.JOB_STATUS_MS)
    engine.open_late(table := engine.table(f"{cell.soma_path}.{STATUSES}", rules))
    return table


async def _stored_loops(app: App) -> AsyncIterator[tuple[str, Cell, str]]:
    """Yield the owner of each loop, the cell that would continue it, and its digest."""
    for cell, outbox in app.outboxes.items():
        statuses = app.status_tables.get(outbox) or _former_statuses(app, cell)
        async for page in pages(app.engine, outbox):
            for key, entry in page:
                job = decode_job(entry.value)
                position = JobRun(statuses, key).position(app.engine.hints())
                handler = find_handler(app, job, job.handler)
                if position and handler and not job.cancelled:
                    yield f"job '{handler[0].name}'", cell_of(handler[1]), position.code
    for cell in (cell for cell in app.top_level if cell.soma_timers):
        name = runs_table(app, cell)
        for run in stored_runs(
            app.engine.hints(), app.engine.table(name, timer_tables(app, cell)[name])
        ):
            if not run.finished:
                yield f"`{run.title}` in '{cell.soma_name}'", cell, run.code
