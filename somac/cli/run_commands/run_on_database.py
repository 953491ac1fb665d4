"""`soma run --database`: one call on PostgreSQL, beside any nodes that serve it."""

import trio

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.base.debugging import event_loop_clock
from somart.core.context.call_context import PYTHON, call_scope
from somart.core.errors import SomaError, ungrouped
from somart.core.executor.app import App
from somart.core.executor.command_line_arguments import EntryCall
from somart.core.node.backend_interface import DatabaseStorage
from somart.core.node.lifespan import loaded_app
from somart.core.txn.outcomes.error_responses import with_error_rollback
from somart.core.txn.program import ProgramSpec
from somart.core.values import Value


def call_on_database(
    spec: ProgramSpec,
    entry: EntryCall,
    storage: StandaloneEngine | DatabaseStorage,
) -> Value:
    """Return the result of a call, without running `on init`, jobs or timers. Raises SomaError."""

    async def call() -> Value:
        async with loaded_app(spec, storage, timers=False) as (app, work):
            await work.deploy.build_indexes()
            return await _invoke(app, entry)

    try:
        return trio.run(call, clock=event_loop_clock())
    except ExceptionGroup as group:
        error = ungrouped(group)
        if not isinstance(error, SomaError):
            raise
    raise error


async def _invoke(app: App, entry: EntryCall) -> Value:
    cell = app.cells.get(entry.cell)
    if "." not in entry.cell or cell is None:
        return await app.invoke(entry.cell, entry.handler, entry.args, PYTHON, entry.caller)
    info, method = app.lookup(cell.soma_name, entry.handler, near=cell)  # of an interior cell
    with call_scope(entry.cell, entry.handler, PYTHON, entry.caller):
        return await app.run(cell, info.is_async, with_error_rollback(info, method), entry.args)
