"""Predicts the rows that a call will read from its arguments, so that one round trip fetches all.

A wrong prediction costs only the fetch of a row that is not used.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence

from ...model.migration_spec import FENCE, MIGRATIONS
from ...storage.interface import RunPlan
from .cache import RowId
from .table import PostgresTable

_MOST = 8
"""The predictions of one handler."""
_FENCE = -1
"""The position that stands for the key of a fence, which no argument has."""


class Predictions:
    """Remembers, for each handler, which of its arguments have been keys of which tables."""

    def __init__(self) -> None:
        self._known: dict[Hashable, set[tuple[PostgresTable, int]]] = {}

    def learn(self, plan: RunPlan, reads: Iterable[RowId]) -> None:
        """Take note of the rows that a call has read."""
        known, positions = self._known.setdefault(plan.name, set()), keys_of(plan)
        for table, key in reads:
            if key == FENCE and table.name.endswith(MIGRATIONS):
                known.add((table, _FENCE))
            elif len(known) < _MOST:
                known.update((table, position) for position in positions.get(key, ()))

    def rows_of(self, name: Hashable, args: Sequence[object]) -> list[RowId]:
        """Return the rows that a call is likely to read."""
        return [
            (table, FENCE if position == _FENCE else str(args[position]))
            for table, position in self._known.get(name, ())
            if position == _FENCE or (position < len(args) and _is_key(args[position]))
        ]


def _is_key(value: object) -> bool:
    if type(value) is str:
        return len(value) <= 256
    return type(value) is int and value.bit_length() <= 64


def keys_of(plan: RunPlan) -> dict[str, list[int]]:
    """Return the positions of a call's arguments, by the key that each would be."""
    found: dict[str, list[int]] = {}
    for position, value in enumerate(plan.args):
        if _is_key(value):
            found.setdefault(str(value), []).append(position)
    return found
