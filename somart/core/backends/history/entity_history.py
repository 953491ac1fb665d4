"""Entity histories: when an entity entered each state, by which handler and caller, on which node.

Each transition writes one line (`line_codec.py`) and reads none. The line is stored in the same
commit as the state (see `write_buffer.py`) and is replicated with it. The newest lines of each
entity are retained for a limited time.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Protocol, cast

from ...context.call_context import BY_HAND
from ...model.slot_properties import SlotRules
from ...storage.entities import (
    HistoryRecord,
    MachineLayout,
    OverdueEntities,
    StateSummary,
    parse_history_row,
    parse_record,
)
from ...storage.interface import Reader, TableHandle
from ...storage.overlay import Overlay
from ...storage.rows import Move, TableEntry, TransitionEntry
from ..tables.table import Table
from .disk_state_counts import DiskStateCounts
from .history_rows import HistoryRows, durations_by_state
from .line_codec import line_timestamp, time_of
from .state_counts import InitialStateTracker
from .write_buffer import HistoryBuffer


class TableSource(Protocol):
    """The engine that creates a history's tables."""

    def clock(self) -> int: ...

    def table(self, name: str, rules: SlotRules) -> Table: ...


class EntityHistory:
    """The histories of the entities of one state machine, whose states are stored in `states`."""

    def __init__(
        self, engine: TableSource, states: Table, cell: str, settings: Mapping[str, Any]
    ) -> None:
        self._states = states
        rows = self._rows = HistoryRows(engine.table, states, cell, settings)
        self._keep = rows.keep
        self.table: Table = rows.table
        self._backlog = HistoryBuffer(states.name, cell, rows.keep, rows.retention_ms, engine.clock)
        states.beside = self._backlog

    def entry(self, transaction: Overlay[TableHandle], move: Move) -> TableEntry:
        """Return the entry to write for an entity's transition.

        The history record is either attached to the entry or written to the transaction here.
        """
        instance, state, now, _, _ = move
        states = self._states
        if self._keep < 1:
            return self._rows.append(transaction, move)
        if self._backlog.unread:
            self._backlog.ready()  # report any corruption to this call
        pending = transaction.writes.get(states)
        if pending is not None and isinstance(own := pending.data.get(instance), TransitionEntry):
            return TransitionEntry(
                state, now, (*own.transitions[:1], *own.transitions[1:][-self._keep :], move)
            )
        if pending is not None and instance in pending.data and pending.data[instance] is None:
            return TransitionEntry(state, now, (self._backlog.ending(instance), move))
        return TransitionEntry(state, now, (move,))

    def forget(self, transaction: Overlay[TableHandle], instance: str) -> None:
        """Delete an entity's row. Its lines are ended by the commit that deletes its state."""
        self._backlog.ready()
        self._rows.delete(transaction, instance)

    def of(self, instance: str, now: int) -> list[HistoryRecord]:
        """Return an entity's known transitions, oldest first.

        Concurrent transitions on different nodes are all included, with the winning one last.
        """
        self.table.ready()
        self._states.ready()
        row, state = self.table.entry(instance), self._states.entry(instance)
        found = [] if row is None else parse_history_row(row.value)
        found += _parse_lines(self._backlog.lines(instance))
        if state is not None:
            last = (state.written, state.value)
            if found and found[-1][:2] != last:
                found.sort(key=lambda step: step[:2] == last)
        return self._rows.retained(found, now)

    def is_manual(self, instance: str, at: int) -> bool:
        """Return whether an operator made the entity's transition at time `at`."""
        return any(step.at == at and step.handler == BY_HAND for step in self.of(instance, at))

    def durations(self, instances: Iterable[str], now: int) -> dict[str, list[int]]:
        """Return the time (ms) that these entities spent in each state.

        Periods ended by a manual transition are excluded.
        """
        return durations_by_state(self.of(instance, now) for instance in instances)


def _parse_lines(lines: str) -> list[HistoryRecord]:
    found = []
    for line in lines.split("\n"):
        ahead, *words = line.split("\t")[2:] or [""]
        if words and words[0] and ahead.isdecimal():
            found.append(parse_record(time_of(line_timestamp(line)) - int(ahead), words))
    return found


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
        if earlier := getattr(getattr(reader, "base", reader), "earlier", None):
            earlier.require_current(self._table, entity)  # a snapshot has no histories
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
        for known, times in self.past.durations(sorted(counts.sample()), self._clock()).items():
            counts.learn(known, times)
        counts.learnt = True

    def overdue(self, state: str, before: int) -> OverdueEntities:
        return self.counts.late(state, before)
