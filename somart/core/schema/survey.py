"""Counts the stored rows that the differences between two schemas affect."""

from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from ..backends.placement import SCHEMA
from ..backends.sqlite.closed_directory import closed_directory
from ..errors import SomaError
from ..storage.hints import checkpoint, hinted, pages
from ..storage.interface import Reader, TableHandle
from ..storage.lifetime import outlives
from ..storage.rows import Item
from .comparison import differences
from .difference import Difference, Impact
from .lifetimes import replica_of
from .model import KEY, Schema, decode_record
lazy from ..executor.app import App


class Finding(NamedTuple):
    """A difference, and the number of rows that it affects."""

    difference: Difference
    rows: int

    def __str__(self) -> str:
        rows = "1 row" if self.rows == 1 else f"{self.rows} rows"
        return f"{self.difference.text} ({rows}): {self.difference.hint}"


class Survey:
    """Reads the tables of an open app. Its methods raise SomaError if the store fails."""

    def __init__(self, app: App) -> None:
        self._store = app.engine
        self.tables: dict[str, list[TableHandle]] = {t.name: [t] for t in app.outboxes.values()}
        """The handles of each table of the program; a slot has a second one for its log."""
        self._homes: dict[str, TableHandle | None] = {}
        for cell in app.cells.values():
            for decl in cell.soma_slots.values():
                slot = getattr(cell, decl.attribute)
                self.tables[decl.table] = [slot.table, getattr(slot, "local", slot).log]
            for machine in cell.soma_bound:
                self.tables[machine.table.name] = [machine.table]
                self._homes[machine.table.name] = machine.home
                if machine.workflow is not None:
                    self.tables[machine.workflow.records.name] = [machine.workflow.records]

    async def findings(self, changes: Sequence[Difference]) -> list[Finding]:
        """Return the differences that affect any row. Each table is scanned at most once."""
        rows = Counter(dict.fromkeys(changes, 0))
        for name in dict.fromkeys(change.table + change.table_suffix for change in changes):
            own = [change for change in changes if change.table + change.table_suffix == name]
            tests = [(change, change.affects) for change in own if change.affects is not None]
            for change in (change for change in own if change.affects is None):
                if change.ttl is not None:
                    rows[change] = await self._outliving(name, change.ttl)
                elif change.impact == Impact.NEW_INITIAL_STATE:
                    rows[change] = await self._without_state(name)
                else:
                    rows[change] = await self.size(name)
            async for page in self._pages(name if tests else ""):
                rows.update(
                    change
                    for key, entry in page
                    for change, affects in tests
                    if affects(key, entry.value)
                )
        return [Finding(change, count) for change, count in rows.items() if count]

    async def _pages(self, name: str) -> AsyncIterator[list[Item]]:
        for table in self.tables.get(name, ()):
            async for page in pages(self._store, table):
                yield page

    async def _own_pages(self, name: str) -> AsyncIterator[list[Item]]:
        """Yield this node's rows only, because nodes with another `ttl` do not connect to it."""
        for table in self.tables[name]:
            after = None
            while page := replica_of(self._store).page(table.name, after):
                yield page
                after = page[-1][0]
                await checkpoint()

    async def _outliving(self, name: str, lifetime: int) -> int:
        count, is_merged = 0, self.tables[name][0].merges_increments
        async for page in (self._own_pages if is_merged else self._pages)(name):
            count += sum(outlives(entry, lifetime) for _, entry in page)
        return count

    async def size(self, name: str) -> int:
        """Count the rows and the records of a table."""
        return sum([await self._store.stored_rows(one) for one in (name, f"{name}#log")])

    async def _without_state(self, machine: str) -> int:
        """Count the entities that exist in a slot, and have made no transition."""
        home, count = self._homes[machine], 0
        if home is not None:
            async for page in pages(self._store, home):
                states = self.tables[machine][0]
                count += await hinted(self._store, partial(_missing, states, page))
        return count


def abandoned_rows(folder: Path, schema: Schema) -> list[Finding]:
    """Return what the cells of a program that keeps nothing have left in a closed directory."""
    with suppress(SomaError), closed_directory(folder) as directory:  # it may be another's
        stored = directory.string(SCHEMA, KEY)
        if not stored:
            return []
        findings = [
            Finding(change, directory.count(change.table) + directory.count(f"{change.table}#log"))
            for old in decode_record(stored).schemas
            for change in differences(old, schema)
            if old.tables[change.table].cell in schema.cells
        ]
        return [finding for finding in findings if finding.rows]
    return []


def _missing(table: TableHandle, page: list[Item], reader: Reader) -> int:
    return sum(reader.get(table, key) is None for key, _ in page)
