"""The due times of schedules, and their runs that the nodes of a cluster agree on."""

from __future__ import annotations

from contextvars import ContextVar
from typing import NamedTuple

DUE = ".#due"

RESTORED_TICKS = "ticks"
"""The system table in which a restore leaves the last due time that each strong schedule served."""
BACKUP_TIME = "#backup"
"""Its only row if the backup does not have these times: when the backup was taken."""


def due_table(cell: str) -> str:
    """The table with the due times of the cell of that path, ms since the epoch."""
    return cell + DUE


class Tick(NamedTuple):
    """One run of a schedule in a cell with consensus: when it was due (ms since the epoch), in
    which term of leadership it runs, and which due time had been served last when that was decided
    (0: none; -1: it does not matter)."""

    schedule: str
    due: int
    term: int
    since: int = -1


TICK: ContextVar[Tick | None] = ContextVar("somart_tick", default=None)
"""The tick that is running, for the engine that commits it."""


def operator_actions_table(cell: str) -> str:
    """The name of the table with what people have done to timers and stored calls of a cell."""
    return f"{cell}.#steering"
