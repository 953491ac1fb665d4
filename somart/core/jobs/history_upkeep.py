"""Moves versions of format 1 to their rows, and removes old ones (design/serving.md)."""

from contextlib import suppress
from functools import partial

import trio

from ..base import limits
from ..errors import SomaError
from ..storage.hints import hinted, yield_to_requests
from ..storage.interface import KeyRange, TableHandle
from ..storage.rows import TableEntry
from ..storage.value_codec import encode
from ..txn.slots.slot_history import Position, SlotHistory, newest, prefix_of, version_key
from ..txn.transaction import CURRENT
lazy from ..executor.app import App
lazy from ..txn.cell import Cell


class HistoryUpkeep:
    """Maintains one slot's history in small transactions, also on several nodes at once.

    All methods but `run` may raise SomaError.
    """

    def __init__(self, app: App, cell: Cell, history: SlotHistory) -> None:
        self._app = app
        self._transact = partial(app.run, cell, False)
        self.history = history

    async def run(self) -> None:
        """Work until cancelled. After a failure of the store, the next round continues."""
        history, clock = self.history, self._app.engine.clock
        next_expiry = 0
        while True:
            await trio.sleep(limits.SWEEP_SECONDS)
            with suppress(SomaError):
                # Records of format 1 may arrive late, from a member or the replay of a log.
                if await self._keys(history.log, KeyRange(limit=1)):
                    await self.adopt_log()
                await self.trim_grown_rows()
                if history.retention is not None and clock() >= next_expiry:
                    await self.remove_expired(limits.VERSION_PAUSE_SECONDS)
                    next_expiry = clock() + min(history.retention, limits.VERSION_EXPIRY_MS)

    async def adopt_log(self) -> None:
        """Move all records of format 1 to format 2."""
        while await self._transact(self._adopt_page):
            await yield_to_requests()

    def _adopt_page(self) -> bool:
        """Move the oldest records, and return whether more may remain."""
        transaction = CURRENT.get()
        page = transaction.scan(self.history.log, KeyRange(limit=limits.VERSION_STEP_ROWS))
        moved = size = 0
        while moved < len(page) and size < limits.VERSION_STEP_BYTES:
            size += len(encode(page[moved][1].value)[1])
            moved += 1
        self.history.adopt(transaction, page[:moved])
        return moved < len(page) or moved == limits.VERSION_STEP_ROWS

    async def trim_grown_rows(self) -> None:
        """Remove the oldest versions of the sampled rows that have too many."""
        table, most = self.history.table, limits.VERSIONS_PER_ROW
        for prefix in sorted(self.history.grown):
            keys = await self._keys(table, newest(prefix, most))
            self.history.grown.discard(prefix)
            if len(keys) == most:
                await self._remove_before(keys[0])
            await yield_to_requests()

    async def remove_expired(self, pause: float = 0) -> None:
        """Remove the versions that are older than the retention, with a pause after each page."""
        # The other version of a deploy may retain more, and may be the one that stays.
        if self.history.retention is None or self._app.deploy.is_open:
            return
        retained_from = self.history.retained_from()
        page = KeyRange(limit=limits.VERSION_SCAN_KEYS)
        while keys := await self._keys(self.history.table, page):
            expired = (key for key in keys if 0 <= Position.of(key).at < retained_from)
            last_of_each_row = {prefix_of(key): key for key in expired}
            for key in last_of_each_row.values():
                await self._remove_before(f"{key}~")
            page = page._replace(after=keys[-1])
            await trio.sleep(pause)

    async def _remove_before(self, bound: str) -> None:
        while await self._transact(self._remove_page, (bound,)):
            await yield_to_requests()

    def _remove_page(self, bound: str) -> bool:
        """Replace a row's oldest records below `bound` by a gap. Return whether more may remain."""
        transaction, table, prefix = CURRENT.get(), self.history.table, prefix_of(bound)
        keys = transaction.keys(table, KeyRange(prefix, bound, limits.VERSION_STEP_ROWS))
        last = transaction.get(table, keys[-1]) if keys else None
        if last is None or (position := Position.of(keys[-1])).is_gap:
            return False
        has_newer = transaction.keys(table, KeyRange(keys[-1], f"{prefix}~", 1))
        is_needed = has_newer or self.history.current_row(transaction, last.value)
        for key in keys:
            transaction.write(table, key, None)
        if is_needed:  # of a deleted row, not even the key outlives the retention
            row = last.value["key"]
            # Its position stays unique in the slot, since `convert keys` may swap two rows.
            gap_key = version_key(row, position._replace(at=-1 - position.at))
            gap = self.history.migrated({"key": row}, self.history.migration_of(last.value))
            transaction.write(table, gap_key, TableEntry(gap))
        return len(keys) == limits.VERSION_STEP_ROWS

    async def _keys(self, table: TableHandle, wanted: KeyRange) -> list[str]:
        return await hinted(self._app.engine, lambda reader: reader.keys(table, wanted))


def upkeeps_of(app: App) -> list[HistoryUpkeep]:
    """Return the upkeep of each `versioned` slot."""
    views = app.edit_log.views.values()
    return [HistoryUpkeep(app, view.cell, view.slot.history) for view in views if view.slot.history]
