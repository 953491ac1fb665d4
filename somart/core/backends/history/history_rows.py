"""Entity histories as one row of lines per entity, for backends that store nothing but rows."""

from collections.abc import Callable, Iterable, Mapping
from itertools import pairwise
from typing import Any

from ...base.limits import HISTORY_KEEP
from ...context.call_context import BY_HAND
from ...model.slot_properties import SlotRules
from ...storage.entities import DAYS, KEEP, HistoryRecord, parse_history_row
from ...storage.interface import Reader, TableHandle
from ...storage.overlay import Overlay
from ...storage.rows import Move, TableEntry
from .line_codec import encode_origin, join_lines

HISTORY = ".#history"
"""The name suffix of such a table."""

_DAY_MS = 86_400_000


def durations_by_state(histories: Iterable[list[HistoryRecord]]) -> dict[str, list[int]]:
    """Return the times (ms) spent in each state, except those ended by a manual transition."""
    found: dict[str, list[int]] = {}
    for history in histories:
        for step, after in pairwise(history):
            if after.handler != BY_HAND:
                found.setdefault(step.state, []).append(after.at - step.at)
    return found


class HistoryRows:
    """The history table of the machine whose states are in `states`, which `declare` creates.

    The newest `keep` transitions of each entity are retained for `retention_ms` milliseconds.
    """

    def __init__(
        self,
        declare: Callable[[str, SlotRules], Any],
        states: TableHandle,
        cell: str,
        settings: Mapping[str, Any],
    ) -> None:
        self._cell = cell
        self.keep = min(int(settings.get("keep", KEEP)), HISTORY_KEEP)
        self.retention_ms = int(settings.get("days", DAYS) * _DAY_MS)
        # rows set their own expiry
        rules = SlotRules(persistent=states.durable, ttl=DAYS * _DAY_MS)
        self.table = declare(states.name + HISTORY, rules)

    def append(self, transaction: Overlay[TableHandle], move: Move) -> TableEntry:
        """Add a transition to its entity's row, and return the entry of the new state."""
        instance, state, now, cause, node = move
        if self.keep >= 1:
            row = transaction.get(self.table, instance)
            past = f"{'' if row is None else row.value}{now}\t{state}\t"
            past += encode_origin(self._cell, cause.cell, cause.handler, cause.by, node)
            retained = join_lines(past.split("\n")[-self.keep - 1 : -1])
            end = (
                now // _DAY_MS + 1
            ) * _DAY_MS + self.retention_ms  # shared by all rows of one day
            transaction.write(self.table, instance, TableEntry(retained, now, end))
        return TableEntry(state, now)

    def delete(self, transaction: Overlay[TableHandle], instance: str) -> None:
        """Delete an entity's row, if it has one."""
        if transaction.get(self.table, instance) is not None:
            transaction.write(self.table, instance, None)

    def read(self, reader: Reader, instance: str, now: int) -> list[HistoryRecord]:
        """Return an entity's retained transitions, oldest first."""
        row = reader.get(self.table, instance)
        return self.retained([] if row is None else parse_history_row(row.value), now)

    def retained(self, steps: list[HistoryRecord], now: int) -> list[HistoryRecord]:
        """Return those of an entity's transitions that are still to be shown."""
        return [
            step
            for step in steps[max(0, len(steps) - self.keep) :]
            if step.at > now - self.retention_ms
        ]
