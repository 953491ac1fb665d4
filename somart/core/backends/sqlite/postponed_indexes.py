"""Lets an import in ordinary transactions build the embedded indexes of words once, at its end.

The words of one batch are spread over the whole index, so each commit would rewrite most of it.
"""

from collections.abc import Iterable

import trio

from ...base import limits
from ...storage.hints import yield_to_requests
from ..tables.indexes import TableIndex
from ..tables.table import Table
from .engine import StandaloneEngine


class PostponedIndexes:
    """The indexes of words on this node. With PostgreSQL it has none."""

    def __init__(self, store: object) -> None:
        engine = getattr(store, "local", store)
        self._engine = engine if isinstance(engine, StandaloneEngine) else None
        self._indexes: list[TableIndex[Table]] = []
        tables = self._engine.tables if self._engine else ()
        for table in tables:
            indexes = (table.indexes or {}).values()
            self._indexes += (index for index in indexes if index.has_words)

    def postpone(self, tables: Iterable[str]) -> None:
        """Postpone the indexes of empty tables, on which no user relies yet.

        Each batch renews that, so the node builds them by itself if the importer dies.
        """
        names = set(tables)
        for index in self._indexes:
            if index.table.name in names:
                index.table.ready()
                if index.is_postponed or not index.table.total():
                    index.postpone(limits.INDEX_POSTPONEMENT_MS)

    def resume(self) -> bool:
        """End all postponements, and return whether a stored index needs a build."""
        for index in self._indexes:
            index.resume()
        stored = (index.stored() for index in self._indexes if not index.table.resident)
        return any(index is not None and not index.complete for index in stored)

    async def build_some(self) -> int | None:
        """Build for a while. Return the number of new entries, or None at the end."""
        storage = self._engine.index_storage() if self._engine else None
        if storage is None:
            return None
        before = storage.built_entries
        deadline = trio.current_time() + limits.BULK_STEP_SECONDS
        while any(index.build_some() for index in self._indexes):
            if trio.current_time() >= deadline:
                return storage.built_entries - before
            await yield_to_requests()
        return None
