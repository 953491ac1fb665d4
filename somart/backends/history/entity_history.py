"""Entity histories: when an entity entered each state, by which handler and caller, on which node.

Each transition writes one line (`line_codec.py`) and reads none. The line is stored in the same
commit as the state (see `write_buffer.py`) and is replicated with it. The newest lines of each
entity are retained for a limited time.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Protocol

from ...context.call_context import BY_HAND
from ...model.slot_properties import SlotRules
from ...storage.entities import HistoryRecord, parse_history_row, parse_record
from ...storage.interface import TableHandle
from ...storage.overlay import Overlay
from ...storage.rows import Move, TableEntry, TransitionEntry
from ..tables.table import Table
from .history_rows import HistoryRows, durations_by_state
from .line_codec import line_timestamp, time_of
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
        self._backlog = HistoryBuffer(states.name, cell, rows.keep, rows.life, engine.clock)
        if not states.rows_only:
            states.beside = self._backlog

    def entry(self, transaction: Overlay[TableHandle], move: Move) -> TableEntry:
        """Return the entry to write for an entity's transition.

        The history record is either attached to the entry or written to the transaction here.
        """
        instance, state, now, _, _ = move
        states = self._states
        if states.rows_only or self._keep < 1:
            return self._rows.append(transaction, move)
        if self._backlog.unread:
            self._backlog.ready()  # report any corruption to this call
        pending = transaction.writes.get(states)
        if pending is not None and isinstance(own := pending.data.get(instance), TransitionEntry):
            return TransitionEntry(state, now, (*own.news[:1], *own.news[1:][-self._keep :], move))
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

    def stays(self, instances: Iterable[str], now: int) -> dict[str, list[int]]:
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
