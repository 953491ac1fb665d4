"""Due times of schedules, and the scheduled runs that the nodes of a cluster agree on."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple

DUE = ".#due"
TICKS = ".#ticks"
"""The name suffix of the strong table that records which due times a cell's timers have served."""
RUNS = ".#runs"
"""The name suffix of the table that holds the progress of `each` loops in a cell's timers."""

RESTORED_TICKS = "ticks"
"""The system table in which a restore records the last due time that each strong schedule served.
"""
BACKUP_TIME = "#backup"
"""The key of that table's only row if the backup lacks those times; it holds the backup's time."""


def due_table(cell: str) -> str:
    """Return the name of the table that holds a cell's due times, in ms since the Unix epoch."""
    return cell + DUE


class Tick(NamedTuple):
    """One run of a schedule in a cell that uses consensus.

    `due` is in ms since the Unix epoch, and `term` is the leadership term in which it runs. `since`
    is the sequencer's last due time for `schedule` when the run was decided (0: none; -1: do not
    check).
    """

    schedule: str
    due: int
    term: int
    since: int = -1

    @property
    def advances(self) -> bool:
        """Whether the sequencer can accept the tick, as its due times only increase."""
        return self.due > self.since


TICK: ContextVar[Tick | None] = ContextVar("somart_tick", default=None)
"""The running tick, for the engine that commits it."""


@contextmanager
def ticking(tick: Tick | None) -> Iterator[None]:
    """Have the commits in this context carry `tick`, unless the sequencer is already past it."""
    token = TICK.set(tick if tick is not None and tick.advances else None)
    try:
        yield
    finally:
        TICK.reset(token)


def operator_actions_table(cell: str) -> str:
    """Return the name of the table that records operator actions on a cell's timers and jobs."""
    return f"{cell}.#steering"
