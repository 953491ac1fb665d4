"""Builds the indexes of a restore in bulk, while no node can see the database."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from psycopg import RawCursor

from ....core.backends.backup_file import Report
from ....core.backends.backup_indexes import indexing_progress, restorable_indexes
from ....core.errors import SomaError
from ....core.model.slot_properties import SlotRules
from ....core.storage.indexes import Index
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
    for name, index in restorable_indexes(header):
        if name not in ids or (index.machine and index.machine not in ids):
            continue
        table = PostgresTable(name, SlotRules(), log=False)
        table.id = ids[name]
        index_id = table.index_id(index.text)
        machine_id = ids.get(index.machine)
        initial = index.initial.encode() if index.machine else None
        pages = _entry_pages(connection, table, index, machine_id)
        # If a row is encrypted or damaged, the index is left to the nodes.
        with suppress(SomaError), connection.transaction():
            connection.execute(_REGISTER, (index_id, table.id, index.text, machine_id, initial))
            for count in copy_entries(connection, index_id, pages):
                total += count
                report(indexing_progress(name, total))
    report(f"sorting {total:,} index entries")
    connection.execute(_CREATE_TREES)


def _entry_pages(
    connection: Blocking, table: PostgresTable, index: Index, machine_id: int | None
) -> Iterator[list[bytes]]:
    cursor = RawCursor(connection)
    next_key = b""
    while rows := cursor.execute(ROWS_FROM_KEY, (table.id, next_key), binary=True).fetchall():
        states = {}
        if machine_id is not None:
            stored = cursor.execute(_STATES, (machine_id, [row[0] for row in rows]), binary=True)
            states = {key: TableEntry(state.decode()) for key, state in stored}
        entries = []
        for encoded, _digest, *row in rows:
            key = table.decode_key(encoded)
            entries += index.entries(key, table.decode(key, *row), states.get(encoded))
        yield entries
        next_key = rows[-1][0] + b"\0"
