"""Rewrites the files of a data directory without what was deleted from them (design/schemas.md)."""

from contextlib import suppress
from typing import cast

import trio

from ...base import limits
from ...errors import SomaError
from ...model.slot_properties import PLAIN
from ..tables.table import Table
lazy from .database import Database
lazy from .disk_writer import LocalDisk
lazy from .engine import StandaloneEngine


def size_on_disk(engine: StandaloneEngine) -> int:
    """Return the bytes in the database and its WAL."""
    path = engine.database_path
    return sum(file.stat().st_size for file in path.parent.glob("soma.*")) if path else 0


async def empty_table(engine: StandaloneEngine, name: str) -> None:
    """Delete the rows of a table that the program does not declare. Raises SomaError."""
    rows = engine.database and engine.database.rows_of(Table(name, PLAIN))
    while rows and (page := rows.keys(None, limits.ROWS_PER_PAGE, False, 0)):
        await engine.wait_durable(engine.enqueue({(name, key): None for key, _ in page}, []))


async def rewrite_files(engine: StandaloneEngine) -> None:
    """Rewrite the histories and the database. Commits wait meanwhile. Raises SomaError."""
    if engine.database is None:
        return
    database, disk = cast("Database", engine.database), cast("LocalDisk", engine.disk)
    engine.sweep()
    await engine.wait_durable(engine.last_ticket)
    async with disk.paused():
        for table in engine.stored():
            if table.beside is not None:
                for _ in table.beside.purge(database.write):
                    await trio.lowlevel.checkpoint()
        while database.purge_replaced_rows():
            await trio.lowlevel.checkpoint()
        engine.save_indexes()
        database.drop_outdated_snapshots()
        await trio.to_thread.run_sync(database.vacuum)


async def prepare_files_for_stop(engine: StandaloneEngine) -> None:
    """Save the indexes of a node that is stopping, and rewrite its files unless they are large."""
    if engine.database is None or engine.health_problem() or engine.is_disk_full():
        return
    with suppress(SomaError, OSError):
        if cast("Database", engine.database).live_bytes() <= limits.STOP_PURGE_BYTES:
            await rewrite_files(engine)
        else:
            engine.save_indexes()
