"""Writes the service's deleted rows over the copy of a backup, as their history last had them.

Filters and foreign keys then select among the newest versions, and unselected ones stay on disk.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import groupby, islice
from operator import attrgetter
from typing import NamedTuple

import trio

from somart.core.base import limits
from somart.core.jobs.history_upkeep import upkeeps_of
from somart.core.storage.rows import TableEntry
from somart.core.storage.value_codec import decode
from somart.core.txn.slots.slot import Slot
from somart.core.txn.slots.slot_history import prefix_of
from somart.core.txn.transaction import CURRENT
from somart.core.values import equal
from somart.data_commands.row_deletions import DeletedRow
from somart.data_commands.row_import import ImportRequest, ImportResponse
lazy from somart.core.executor.app import App

from .copied_tables import CopiedTable

_NOTE = "deleted "
"""Begins the keys under which the copy's history has the notes on overlaid rows."""


class Overlaid(NamedTuple):
    """A deleted row in the copy. Unless it `is_from_history`, it has the value of the backup.

    It `is_newer` if it was created or changed since the backup.
    """

    row: DeletedRow
    predates_backup: bool
    is_from_history: bool
    is_newer: bool


class HistoryOverlay:
    """The deleted rows of a node, in the copy `app`. Raises SomaError.

    `has_older_rows` includes those that were deleted before the backup.
    """

    def __init__(
        self,
        app: App,
        send: Callable[[ImportRequest], ImportResponse],
        warn: Callable[[str], None],
        has_older_rows: bool,
    ) -> None:
        self._app = app
        self._send, self._warn = send, warn
        self._has_older_rows = has_older_rows

    def apply(self, tables: Sequence[CopiedTable], node: ImportResponse) -> None:
        """Write the deleted rows of all `versioned` slots into the copy."""
        for upkeep in upkeeps_of(self._app):
            trio.run(upkeep.adopt_log)
        spread = {target.name for target in node.targets if target.is_spread}
        for table in filter(attrgetter("history"), tables):
            if table.name in spread:
                self._warn(f"{table.name}: this node may lack the history of other nodes' shards")
            self._overlay(table)

    def _overlay(self, table: CopiedTable) -> None:
        table.is_overlaid = True
        by_row = groupby(self._deletions(table), lambda row: prefix_of(row.changes[0].record))
        rows = (list(deletions)[-1] for _, deletions in by_row)
        unconverted = 0
        while page := list(islice(rows, limits.IMPORT_ROWS)):
            unconverted += trio.run(self._app.run, table.cell, False, self._write, (table, page))
        if unconverted:
            self._warn(
                f"{table.name}: a migration could not convert {unconverted:,} of the rows that were"
                " deleted since the backup; they are as of the backup, or left out if it lacks them"
            )

    def _deletions(self, table: CopiedTable) -> Iterator[DeletedRow]:
        request = ImportRequest("deletions", target=table.name)
        while True:
            response = self._send(request)
            yield from (DeletedRow.of(decode("json", row)) for _, row in response.records)
            if response.last is None:
                return
            request.after = response.last

    def _write(self, table: CopiedTable, rows: list[DeletedRow]) -> int:
        """Overlay some rows, and return how many have no usable version."""
        transaction, slot, unconverted = CURRENT.get(), table.target, 0
        assert isinstance(slot, Slot)
        assert slot.history is not None
        transaction.row_limit, transaction.unchecked = 0, True
        for row in rows:
            deletion = row.changes[0]
            # The backup's own history tells what came before it, whatever the clocks say.
            known = [transaction.get(slot.history.table, change.record) for change in row.changes]
            predates_backup = known[0] is not None
            key = None if row.key is None else slot.row_key(row.key)
            old = None if key is None else slot.view().get(slot.table, key)
            if predates_backup and (old is not None or not self._has_older_rows):
                continue
            unconverted += not (deletion.is_converted or predates_backup)
            # The copy's row has had all backfills, so it is the better one if nothing has changed.
            is_backup_better = deletion.may_lack_backfill and old is not None and all(known[1:])
            is_from_history = deletion.is_converted and not is_backup_better
            if key is None or not (is_from_history or old is not None):
                continue
            if is_from_history and (old is None or not equal(old.value, deletion.value)):
                # A version has no expiry, but its row was not written after its deletion.
                expires = 0 if slot.rules.ttl is None else deletion.at + slot.rules.ttl
                slot.view().write(slot.table, key, TableEntry(deletion.value, deletion.at, expires))
            is_newer = old is None or not any(equal(old.value, c.value) for c in row.changes)
            note = TableEntry([row.as_value(), predates_backup, is_from_history, is_newer])
            transaction.write(slot.history.table, _NOTE + key, note)
        return unconverted


async def overlaid_rows(app: App, table: CopiedTable) -> dict[str, Overlaid]:
    """Return those of a table's selected rows whose deletion is known, by their stored keys."""
    if (history := table.history) is None:
        return {}

    def read() -> dict[str, Overlaid]:
        transaction, rows = CURRENT.get(), {}
        transaction.row_limit = 0
        for key in table.selected:
            if note := transaction.get(history.table, _NOTE + key):
                row, *flags = note.value
                rows[key] = Overlaid(DeletedRow.of(row), *flags)
        return rows

    rows: dict[str, Overlaid] = await app.run(table.cell, False, read)
    return rows
