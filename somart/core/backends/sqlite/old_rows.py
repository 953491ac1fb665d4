"""Encrypts the rows of a data directory that are older than their `encrypted` (design/storage.md).

`soma_meta.encrypted` has the number of the last start that did so, and its encrypted tables. If
there was another start since, a release that encrypts less may have written to them.
"""

import json
from collections.abc import Sequence
from typing import Any

from ...base import limits
from ...model.slot_properties import PLAIN
from ...storage.rows import TableEntry
from ...storage.value_codec import decode
from ..tables.table import Table
from ..version_rows import STAMPS, row_checksum
from .database import Changes, Database
from .encryption import SEALED

_CHECKED = "encrypted"
_BINARY_ROWS = 8
"""How many rows are read at a time if each is a chunk of a file."""


def encrypt_old_rows(database: Database, declared: Sequence[Table]) -> None:
    """Leave no plain text of the encrypted ones among the `declared` tables. Raises SomaError."""
    tables = [table for table in declared if table.rules.encrypted]
    last_start, checked = json.loads(database.meta(_CHECKED) or "[0, []]")
    has_plain_text = False
    for table in tables:
        is_new = table.name not in checked
        if is_new or last_start != database.opens - 1:
            # Even without a plain row, a table that was not encrypted has left some in free pages.
            has_plain_text |= _encrypt_table(database, table) or is_new
    if has_plain_text:
        database.drop_indexes(tables)
        database.vacuum()
    undeclared = set(checked).difference(table.name for table in declared)
    checked = sorted(undeclared.union(table.name for table in tables))
    database.set_meta(_CHECKED, json.dumps([database.opens, checked]))


def _encrypt_table(database: Database, table: Table) -> bool:
    """Encrypt a table's plain rows, and return whether it had any."""
    page_rows = _BINARY_ROWS if table.rules.binary else limits.ROWS_PER_PAGE
    after, has_plain_rows = None, False
    while page := database.stored_page(table, after, page_rows):
        after = page[-1][0]
        if plain := [row for row in page if row[2] != SEALED]:
            database.write(_encrypted(database, table, plain))
            has_plain_rows = True
    return has_plain_rows


def _encrypted(database: Database, table: Table, rows: list[Any]) -> Changes:
    """Return the changes that replace plain rows."""
    changes: Changes = {}
    stamps = database.rows_of(Table(table.name + STAMPS, PLAIN))
    for row in rows:
        key, value, tag, written, expires = row
        sealed = database.row(table, key, TableEntry(decode(tag, value), written, expires))
        changes[table.name, key] = sealed
        # With the old checksum in its version, a cluster would later take the row for a new write.
        stamp = stamps.read(key) if stamps else None
        if stamp is not None and stamp.written == row_checksum(row):
            checksum = row_checksum(sealed)
            changes[table.name + STAMPS, key] = key, stamp.value, "string", checksum, stamp.expires
    return changes
