"""The histories and statistics of a state machine whose entities are in the database."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ...errors import SomaError
from ...storage.entities import HistoryRecord, MachineLayout, OverdueEntities, StateSummary
from ...storage.interface import Reader
from ...storage.overlay import Overlay
from ...storage.rows import Move, TableEntry
from ..history.history_rows import HistoryRows
from .index_layout import VALUE, WRITTEN
from .table import PostgresTable

if TYPE_CHECKING:
    from .store import PostgresStore


class PostgresEntities:
    """The `Entities` of one state machine."""

    loading = False

    def __init__(self, store: PostgresStore, table: PostgresTable, layout: MachineLayout) -> None:
        self._store = store
        self._table = table
        self._rows = HistoryRows(store.table, table, layout.cell, layout.history)
        store.index(table, [(VALUE,), (VALUE, WRITTEN)])

    def entry(self, transaction: Overlay, move: Move) -> TableEntry:
        return self._rows.append(transaction, move)

    def history(self, reader: Reader, entity: str) -> list[HistoryRecord]:
        return self._rows.read(reader, entity, self._store.clock())

    def is_new(self, entity: str) -> bool:
        return False

    def summaries(self) -> dict[str, StateSummary]:
        raise SomaError("statistics of state machines are not available on PostgreSQL")

    def overdue(self, state: str, before: int) -> OverdueEntities:
        raise SomaError("statistics of state machines are not available on PostgreSQL")
