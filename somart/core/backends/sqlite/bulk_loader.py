"""Publishes a bulk load on a single node, by swapping in staging tables."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Generator, Iterator, Sequence
from typing import Any, Protocol
lazy from pathlib import Path

from ...errors import SomaError
from ...storage.hints import pages
from ...storage.rows import Item
from ..staged_rows import BulkLoader, StagedRows
from ..tables.durable_table import StoredTable
from .staging_tables import NEXT, STEPS, Step, staging_step
lazy from .database import Changes, Storage


class LoadedEngine(Protocol):
    """What a bulk load uses of `StandaloneEngine`."""

    data_dir: Path | None
    database: Storage | None
    revision: int

    def write(self, changes: Changes) -> None: ...

    def flush(self) -> bool: ...

    def index_some(self) -> bool: ...


class EmbeddedLoader(BulkLoader):
    """The `BulkLoader` of an engine with a data directory."""

    identity = ""

    def __init__(self, engine: LoadedEngine) -> None:
        self._engine, self.folder = engine, engine.data_dir
        self._versions: dict[StoredTable, int] = {}

    def accepts(self, table: StoredTable) -> bool:
        return table.durable

    async def watched_pages(self, table: StoredTable) -> AsyncGenerator[list[Item]]:
        table.ready()
        self._versions[table] = table.version
        store: Any = self._engine
        async for page in pages(store, table):
            yield page

    def write(self, staged: StagedRows, tables: Sequence[StoredTable]) -> Generator[int]:
        self._step(tables, "begin")
        for table in tables:
            name = table.name + NEXT
            for page in filter(None, staged.row_pages(table)):
                self._engine.write({(name, key): (key, row, kind, 0, 0) for key, kind, row in page})
                yield len(page)

    def _step(self, tables: Sequence[StoredTable], step: Step) -> None:
        self._engine.write(
            {(STEPS, table.name): staging_step(table.name, step) for table in tables}
        )

    def publish(self, tables: Sequence[StoredTable]) -> None:
        engine = self._engine
        assert engine.database is not None
        engine.flush()
        is_outdated = any(table.version != seen for table, seen in self._versions.items())
        if is_outdated or any(table.total() for table in tables):
            self._step(tables, "give up")
            raise SomaError("the service has written to the slots meanwhile")
        self._step(tables, "take")
        engine.revision += 1
        for table in tables:
            rows = engine.database.rows_of(table)
            assert rows is not None
            table.replace(rows, engine.revision, lambda: None)

    def build_indexes(self) -> Iterator[str]:
        assert self._engine.database is not None
        storage = self._engine.database.index_storage()
        before = storage.built_entries
        while self._engine.index_some():
            entries = storage.built_entries - before
            yield f"building indexes: {entries:,} entries" if entries else "building indexes"
