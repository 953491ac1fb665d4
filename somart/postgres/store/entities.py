"""The histories and statistics of a state machine whose entities are in the database.

Statistics are read from the index on state and arrival time, a bounded number of rows per state.
They are cached for so long that a node's queries occupy one connection a twentieth of the time.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, Protocol

import trio

from ...core.backends.history.history_rows import HistoryRows, durations_by_state
from ...core.backends.history.state_counts import SAMPLE, typical_duration
from ...core.base import limits
from ...core.errors import SomaError
from ...core.storage.entities import (
    HistoryRecord,
    MachineLayout,
    OverdueEntities,
    StateSummary,
    parse_history_row,
)
from ...core.storage.index_ranges import select
from ...core.storage.indexes import index_of
from ...core.storage.interface import Catalog, HintSourceOf, NotFetched, Reader, TableHandle
from ...core.storage.overlay import Overlay
from ...core.storage.rows import Key, Move, TableEntry
from ...core.txn.transaction import fetched
from .connections.connection import BEGIN_SNAPSHOT, BY_INDEX, COMMIT, Pool, Rows, Statement
from .layout.table import PostgresTable

_FRESH_SECONDS = 1.0
_REST_FACTOR = 20
_BY_STATE = index_of(":String, |written:Int")


class EntityStore(Catalog[Any], HintSourceOf[Any], Protocol):
    """The parts of a `DatabaseStore` that a state machine uses."""

    def parts(self, table: Any) -> Sequence[tuple[Pool, PostgresTable]]: ...


class PostgresEntities:
    """The `Entities` of one state machine. Statistics raise `NotFetched` when they are outdated."""

    def __init__(self, store: EntityStore, table: TableHandle, layout: MachineLayout) -> None:
        self._store = store
        self._table = table
        self._layout = layout
        self._rows = HistoryRows(store.table, table, layout.cell, layout.history)
        store.index(table, [_BY_STATE])
        self._summaries: dict[str, StateSummary] = {}
        self._oldest: dict[str, list[tuple[Key, int]]] = {}
        self._overdue: dict[str, int] = {}
        self._fresh_until = float("-inf")
        self._refreshing = trio.Lock()
        self._found: tuple[str, bool] | None = None
        """The result of a fetch for `is_new`, until the call is repeated."""

    @property
    def loading(self) -> bool:
        return trio.current_time() >= self._fresh_until

    def entry(self, transaction: Overlay[TableHandle], move: Move) -> TableEntry:
        return self._rows.append(transaction, move)

    def forget(self, transaction: Overlay[TableHandle], entity: str) -> None:
        self._rows.delete(transaction, entity)

    def history(self, reader: Reader, entity: str) -> list[HistoryRecord]:
        return self._rows.read(reader, entity, self._store.clock())

    def is_new(self, entity: str) -> bool:
        found, self._found = self._found, None
        if found is None or found[0] != entity:
            raise NotFetched(partial(self._find, entity))
        return found[1]

    async def _find(self, entity: str) -> None:
        hints, home = self._store.hints(), self._layout.home
        exists = home is not None and await fetched(hints.get, home, entity) is not None
        self._found = entity, exists and await fetched(hints.get, self._table, entity) is None

    def summaries(self) -> dict[str, StateSummary]:
        parts = self._store.parts(self._table)
        if not all(part.has_complete(_BY_STATE) for _, part in parts):
            raise SomaError(f"the index of '{self._table.name}' is still being built")
        if self.loading:
            raise NotFetched(self._refresh)
        return self._summaries

    def overdue(self, state: str, before: int) -> OverdueEntities:
        oldest = [one for one in self._oldest.get(state, ()) if one[1] < before]
        if len(oldest) < limits.LATE_SHOWN:
            return OverdueEntities(len(oldest), oldest)
        if state not in self._overdue:
            raise NotFetched(partial(self._count_overdue, state, before))
        return OverdueEntities(max(self._overdue[state], len(oldest)), oldest)

    # --- queries ----------------------------------------------------------------------------------

    async def _count_overdue(self, state: str, before: int) -> None:
        count = 0
        for pool, part in self._store.parts(self._table):
            query = f"select count(*) from {_entities(part, state, limits.LATE_COUNTED, before)}"
            count += (await _query(pool, query))[0][0][0]
        self._overdue[state] = min(count, limits.LATE_COUNTED)

    async def _refresh(self) -> None:
        async with self._refreshing:
            if not self.loading:
                return
            started = trio.current_time()
            await self._read_statistics()
            rest = _REST_FACTOR * (trio.current_time() - started)
            self._fresh_until = trio.current_time() + max(_FRESH_SECONDS, rest)

    async def _read_parts(self) -> tuple[int, list[Rows]]:
        """Return the number of entities, and three results for each state, of all databases."""
        layout, total = self._layout, 0
        results: list[Rows] = [[] for _ in range(3 * len(layout.states))]
        histories = dict(self._store.parts(self._rows.table))
        for pool, part in self._store.parts(self._table):
            history = histories[pool].id if pool in histories else 0
            queries = [f"select sum(rows)::bigint from soma.counts where table_id = {part.id}"]
            for state in layout.states:
                shown = 0 if state in layout.final else limits.LATE_SHOWN
                queries += (
                    f"select count(*) from {_entities(part, state, limits.STATES_COUNTED)}",
                    f"select written, key from {_entities(part, state, shown)} where written > 0",
                    f"select (select value from soma.rows where table_id = {history} and "
                    f"key = e.key) from {_entities(part, state, SAMPLE, newest=True)}",
                )
            ((count,),), *found = await _query(pool, *queries)
            total += count or 0
            results = [earlier + rows for earlier, rows in zip(results, found, strict=True)]
        return total, results

    async def _read_statistics(self) -> None:
        layout = self._layout
        total, results = await self._read_parts()
        counts = {
            state: sum(count for (count,) in rows)
            for state, rows in zip(layout.states, results[::3], strict=True)
        }
        capped = {state for state, count in counts.items() if count >= limits.STATES_COUNTED}
        if len(capped) == 1:  # it has all the remaining entities
            counts[capped.pop()] += total - sum(counts.values())
        if layout.home is not None:  # entities without a transition have no row
            capped.add(layout.initial)
        self._overdue = {}
        self._oldest = {
            state: [(key.decode(), since) for since, key in sorted(rows)[: limits.LATE_SHOWN]]
            for state, rows in zip(layout.states, results[1::3], strict=True)
        }
        lines = (row.decode(errors="replace") for rows in results[2::3] for (row,) in rows if row)
        durations = durations_by_state(map(parse_history_row, lines))
        self._summaries = {
            state: StateSummary(
                counts[state],
                state in capped,
                oldest[0] if oldest else None,
                typical_duration(durations.get(state, ())) if oldest else None,
            )
            for state, oldest in self._oldest.items()
        }


def _entities(
    table: PostgresTable, state: str, limit: int, before: int = 0, newest: bool = False
) -> str:
    """Return the SQL for the first entities in a state, by the time at which they entered."""
    wanted = select(_BY_STATE, [state], [("<", before)] if before else [])
    low, high = ((table.index_id(_BY_STATE) + end).hex() for end in (wanted.low, wanted.high))
    written = (
        f"select written from soma.rows where table_id = {table.id} and key = substr(owner, 9)"
    )
    return (
        f"(select substr(owner, 9) as key, ({written}) from soma.entries where entry >= '\\x{low}' "
        f"and entry < '\\x{high}' order by entry {'desc' if newest else ''} limit {limit}) e"
    )


async def _query(pool: Pool, *queries: str) -> list[Rows]:
    return (await pool.run(BEGIN_SNAPSHOT, BY_INDEX, *map(Statement, queries), COMMIT))[2:-1]
