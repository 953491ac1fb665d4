"""Builds the indexes of a restore in bulk, while no node can see the database."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import groupby
from operator import itemgetter
from typing import Any

from psycopg import RawCursor

from ....core.backends.backup_file import Report
from ....core.backends.backup_indexes import indexing_progress, restorable_indexes
from ....core.errors import SomaError
from ....core.model.slot_properties import SlotRules
from ....core.storage.rows import TableEntry
from ..connections.connection import Blocking
from ..layout.table import PostgresTable
from .bulk_loader import copy_entries
from .index_maintenance import ROWS_FROM_KEY

# Sorting all entries once costs a fraction of inserting each into two B-trees.
_DROP_TREES = """alter table soma.entries drop constraint entries_pkey;
    drop index soma.entries_owner_idx"""
_CREATE_TREES = """alter table soma.entries add primary key (entry);
    create index on soma.entries (owner)"""
_REGISTER = """insert into soma.indexes (id, table_id, definition, machine_id, initial)
    values (%s, %s, %s, %s, %s)"""
_STATES = "select key, value from soma.rows where table_id = $1 and key = any($2)"


def build_indexes(connection: Blocking, header: Mapping[str, Any], report: Report) -> None:
    """Add the indexes of a backup whose rows are loaded."""
    ids: dict[str, int] = dict(connection.execute("select name, id from soma.tables").fetchall())
    connection.execute(_DROP_TREES)
    total = 0
    for name, named in groupby(restorable_indexes(header), itemgetter(0)):
        if name not in ids:
            continue
        table = PostgresTable(name, SlotRules(), log=False)
        table.id = ids[name]
        indexes = [index for _, index in named if not index.machine or index.machine in ids]
        # If a row is encrypted or damaged, the table's indexes are left to the nodes.
        with suppress(SomaError), connection.transaction():
            for index in indexes:
                initial = index.initial.encode() if index.machine else None
                identity = table.index_id(index), table.id, index.text
                connection.execute(_REGISTER, (*identity, ids.get(index.machine), initial))
            for rows in _row_pages(connection, table):
                states = {x: _states(connection, ids.get(x.machine), rows) for x in indexes}
                total += copy_entries(connection, table, rows, states)
                report(indexing_progress(name, total))
    report(f"sorting {total:,} index entries")
    connection.execute(_CREATE_TREES)


def _row_pages(connection: Blocking, table: PostgresTable) -> Iterator[dict[str, TableEntry]]:
    """Yield the rows of a table by their keys, a page at a time."""
    cursor = RawCursor(connection)
    next_key = b""
    while page := cursor.execute(ROWS_FROM_KEY, (table.id, next_key), binary=True).fetchall():
        keys = [table.decode_key(row[0]) for row in page]
        yield {key: table.decode(key, *row[2:]) for key, row in zip(keys, page, strict=True)}
        next_key = page[-1][0] + b"\0"


def _states(
    connection: Blocking, machine: int | None, keys: Iterable[str]
) -> dict[str, TableEntry]:
    """Return the states of some entities from the table `machine`, if there is one."""
    if machine is None:
        return {}
    stored_keys = [key.encode() for key in keys]
    stored = RawCursor(connection).execute(_STATES, (machine, stored_keys), binary=True)
    return {key.decode(): TableEntry(state.decode()) for key, state in stored}
