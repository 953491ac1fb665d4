"""The due times that the timers of strong cells have served (design/jobs.md).

Each block has a row, named after its schedule, that the block's own transaction checks and
advances. So a due time takes effect once, whichever nodes attempt it.

The log also has a `Tick`, which is named after the block's position, and fences former leaders. A
run advances that tick where it can, and a mirror row records the value. A tick that differs from
its mirror was therefore stored by Soma 0.1, and counts for the block at that position.
Soma 0.9.0 reads the mirror in the same way.
"""

from ..base import limits
from ..base.timer_ticks import Tick
from ..errors import DEPOSED, SomaError
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT
lazy from ..executor.app import App
lazy from ..storage.interface import Reader, TableHandle


class ServedTicks:
    """The served due times of the block with the stable name `key`, at position `position`."""

    def __init__(self, app: App, table: TableHandle, key: str, position: str) -> None:
        self._app = app
        self._table = table
        self._key = f"served {key}"
        self._mirror = f"mirror {position}"
        self.remote = table.remote

    def last(self, hints: Reader, positional: int, now: int) -> int:
        """Return the last served due time, or 0. This is a hint, which `claim` checks.

        `positional` is the due time of the sequencer's tick.
        """
        return _latest_plausible(self._marks(hints, positional), now)

    def claim(self, tick: Tick) -> None:
        """Serve a due time in the current transaction. Raises SomaError if it has been served."""
        transaction, now = CURRENT.get(), self._app.engine.clock()
        marks = self._marks(transaction, tick.since)
        if tick.due <= _latest_plausible(marks, now):
            raise SomaError("this tick was served by another node", DEPOSED)
        # The wrong clock may be this node's, so a later mark is kept for when it is corrected.
        retained = sorted({tick.due, max(tick.due, *marks)})
        transaction.write(self._table, self._key, TableEntry(retained))
        if tick.advances:
            transaction.write(self._table, self._mirror, TableEntry(tick.due))

    def _marks(self, reader: Reader, positional: int) -> list[int]:
        served, mirror = reader.get(self._table, self._key), reader.get(self._table, self._mirror)
        marks = [0] if served is None else list(served.value)
        return marks if mirror is not None and mirror.value == positional else [*marks, positional]


def _latest_plausible(marks: list[int], now: int) -> int:
    """Return the latest mark, ignoring those too far in the future to be ordinary clock skew."""
    return max((mark for mark in marks if mark <= now + limits.CLOCK_SKEW_MS), default=0)
