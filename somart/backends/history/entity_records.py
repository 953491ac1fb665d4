"""The embedded backends' implementation of `Entities`: histories and state counts together."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from ...storage.entities import HistoryRecord, MachineLayout, OverdueEntities, StateSummary
from ...storage.interface import Reader, TableHandle
from ...storage.overlay import Overlay
from ...storage.rows import Move, TableEntry
from ..tables.table import Table
from .disk_state_counts import DiskStateCounts
from .entity_history import EntityHistory, TableSource
from .state_counts import InitialStateTracker


class EntityRecords:
    """The histories and counts of the entities whose states `table` holds."""

    def __init__(self, store: TableSource, table: Table, layout: MachineLayout) -> None:
        self._table = table
        self._clock: Callable[[], int] = store.clock
        self._initial = layout.initial
        table.by_key = True
        self.past = EntityHistory(store, table, layout.cell, layout.history)
        self.counts = counts = DiskStateCounts(
            table, store.clock, layout.initial, layout.states, layout.final, self.past.is_manual
        )
        self._home = home = cast("Table | None", layout.home)
        if home is not None and home.state_counts is None:
            home.state_counts = InitialStateTracker(counts, counts.excludes_initial, store.clock)

    @property
    def loading(self) -> bool:
        return self._table.loading or self.past.table.loading

    def entry(self, transaction: Overlay[TableHandle], move: Move) -> TableEntry:
        return self.past.entry(transaction, move)

    def forget(self, transaction: Overlay[TableHandle], entity: str) -> None:
        self.past.forget(transaction, entity)

    def history(self, reader: Reader, entity: str) -> list[HistoryRecord]:
        reader.get(self._table, entity)  # each transition writes this row, so it covers them all
        return self.past.of(entity, self._clock())

    def is_new(self, entity: str) -> bool:
        return self.counts.is_new(entity)

    def summaries(self) -> dict[str, StateSummary]:
        self._table.ready()
        return {state: self._summary(state, n) for state, n in list(self.counts.counts.items())}

    def _summary(self, state: str, number: int) -> StateSummary:
        counts, home = self.counts, self._home
        # On disk, entities without a transition are not counted.
        on_disk = home is not None and not (home.resident and self._table.resident)
        at_least = (on_disk and state == self._initial) or not counts.counted
        oldest = counts.oldest(state)
        if oldest is None:
            return StateSummary(number, at_least, None, None)
        self.sample_durations(state)
        return StateSummary(number, at_least, oldest, counts.usual(state))

    def sample_durations(self, state: str) -> None:
        """Estimate the usual time in each state from a sample of histories.

        This runs at most once, and only if no entity has left `state` since the process started.
        """
        counts = self.counts
        if counts.usual(state) is not None or counts.learnt:
            return
        for known, times in self.past.stays(sorted(counts.sample()), self._clock()).items():
            counts.learn(known, times)
        counts.learnt = True

    def overdue(self, state: str, before: int) -> OverdueEntities:
        return self.counts.late(state, before)
