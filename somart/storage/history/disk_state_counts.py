"""The census of a lifecycle with more entities than the memory holds.

While the table of states lies in memory, a census is told of each row as it is loaded. Once the
table lies on disk, its rows are counted beside the requests, a page at a time in the order of their
keys, and changes count from the moment at which their key has been passed.

Of those who wait in a state, only the ones that came first are remembered. When most of these have
gone on and somebody looks, the rows are gone through again for the next ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice

from ...base import limits
from ...errors import SomaError
from ..table import Key, Table, TableEntry
from .state_counts import StateCounts


class DiskStateCounts(StateCounts):
    """See above. It is kept up as indexes are (`memory.table.Indexed`), and has no file."""

    def __init__(
        self,
        table: Table,
        clock: Callable[[], int],
        initial: str,
        states: Iterable[str],
        final: frozenset[str],
        by_hand: Callable[[Key, int], bool],
    ) -> None:
        super().__init__(initial, states, final, by_hand)
        self._table = table
        self._clock = clock
        self.counted = True
        """Whether all rows of the table are in the numbers."""
        self._reading = False
        self._last: Key | None = None
        """The rows up to this one have been read."""
        self._read_at = 0
        self._cuts: dict[str, int] = {}
        """Of those who came to a state after that time, some are forgotten."""
        table.state_counts = table.indexes = self

    def clear(self) -> None:
        """All entries are about to be read anew: by the table, or here if it lies on disk."""
        super().clear()
        table = self._table
        self.counted, self._reading = table.resident, not table.resident
        self._last, self._cuts = None, {}
        others = tuple(watcher for watcher in table.watchers if watcher != self._watch)
        table.watchers = others if table.resident else (*others, self._watch)

    def excludes_initial(self, key: Key) -> bool:
        """Whether an entity is not to be counted as one that has never moved. On disk nobody is:
        it would take a read for each."""
        return not self._table.resident or self._table.has(key)

    def _watch(
        self, _table: Table, key: Key, old: TableEntry | None, new: TableEntry | None
    ) -> None:
        if old is None and new is None:
            self.clear()
        elif self.counted or (self._last is not None and key <= self._last):
            if old is not None:
                self._restore_waiting(key, old)  # how long it has stayed is to be known
            self.changed(key, old, new)
            if new is not None:
                self._trim_waiting(new.value)

    # --- reading the rows ------------------------------------------------------------------------

    def index_some(self) -> bool:
        """Reads a page. Whether there are others."""
        if not self._reading:
            return False
        try:
            rows = self._table.items(self._last, limits.ROWS_PER_PAGE)
        except SomaError:  # the table is damaged, and says so to whoever uses it
            self._reading = False
            return False
        for key, entry in rows:
            if self.counted:
                self._restore_waiting(key, entry)
            else:
                self.changed(key, None, entry)
        for state in self._waiting:
            self._trim_waiting(state)
        if len(rows) == limits.ROWS_PER_PAGE:
            self._last = rows[-1][0]
        else:
            self.counted, self._reading, self._read_at = True, False, self._clock()
        return self._reading

    def adopt(self) -> None:
        """The last process has left nothing."""

    def moved(self) -> None:
        """The table has told `clear`."""

    def leave(self) -> None:
        """Nothing is left for the next process."""

    # --- those who wait --------------------------------------------------------------------------

    def _restore_waiting(self, key: Key, entry: TableEntry) -> None:
        """An entity that is counted may have been forgotten among those who wait."""
        state = entry.value
        if entry.written and state not in self._final:
            self._waiting.setdefault(state, {})[key] = entry.written
            self._mixed[state] = True

    def _trim_waiting(self, state: str) -> None:
        if len(self._waiting.get(state, ())) > 2 * limits.LATE_COUNTED:
            self._mixed[state] = True
            first = dict(islice(self._in_order(state).items(), limits.LATE_COUNTED))
            self._waiting[state], cut = first, next(reversed(first.values()))
            self._cuts[state] = min(cut, self._cuts.get(state, cut))

    def oldest(self, state: str) -> tuple[Key, int] | None:
        """See `StateCounts.oldest`. Who asks has the rows read again, if too few of the first are
        left and that has not just been done."""
        cut = self._cuts.get(state)
        rested = not self._reading and self._clock() >= self._read_at + limits.RECOUNT_MS
        if (
            cut is not None
            and rested
            and 2 * self.late(state, cut + 1).number < limits.LATE_COUNTED
        ):
            self._reading, self._last, self._cuts = True, None, {}
        return super().oldest(state)
