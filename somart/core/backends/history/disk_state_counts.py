"""State counts for a state machine with more entities than fit in memory.

While the state table is in memory, each row is counted as it is loaded. Once the table is on disk,
its rows are counted in the background, a page at a time in key order, and a change is counted only
if the scan has passed its key.

Only the oldest entities in each state are tracked. When most of them have left the state and the
data is queried, the rows are scanned again to find the next oldest.
"""

from collections.abc import Callable, Iterable
from itertools import islice

from ...base import limits
from ...errors import SomaError
from ...storage.rows import Key, TableEntry
from ..tables.table import Table
from .state_counts import StateCounts


class DiskStateCounts(StateCounts):
    """State counts that a background scan completes while the table is on disk."""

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
        """Whether all rows of the table have been counted."""
        self._reading = False
        self._last: Key | None = None
        """The last key that the scan has read."""
        self._read_at = 0
        self._cuts: dict[str, int] = {}
        """For each state, the time after which some of the entities that entered it are not
        tracked.
        """
        table.state_counts, table.count_some = self, self.count_some

    def clear(self) -> None:
        """Reset the counts before a reload by the table or, if it is on disk, by a scan here."""
        super().clear()
        table = self._table
        self.counted, self._reading = table.resident, not table.resident
        self._last, self._cuts = None, {}
        others = tuple(watcher for watcher in table.watchers if watcher != self._watch)
        table.watchers = others if table.resident else (*others, self._watch)

    def excludes_initial(self, key: Key) -> bool:
        """Return whether an entity must not be counted as still in its initial state.

        On disk this is always true, since checking would take one read per entity.
        """
        return not self._table.resident or self._table.has(key)

    def _watch(
        self, _table: Table, key: Key, old: TableEntry | None, new: TableEntry | None
    ) -> None:
        if old is None and new is None:
            self.clear()
        elif self.counted or (self._last is not None and key <= self._last):
            if old is not None:
                self._restore_waiting(key, old)  # needed to measure its time in the state
            self.changed(key, old, new)
            if new is not None:
                self._trim_waiting(new.value)

    # --- background scan --------------------------------------------------------------------------

    def count_some(self) -> bool:
        """Scan one page, and return whether more remain."""
        if not self._reading:
            return False
        try:
            rows = self._table.items(self._last, limits.ROWS_PER_PAGE)
        except SomaError:  # corrupt: the table reports that when it is used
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

    # --- oldest entities per state ----------------------------------------------------------------

    def _restore_waiting(self, key: Key, entry: TableEntry) -> None:
        """Track a counted entity again, in case it was trimmed from the oldest entities."""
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
        """See `StateCounts.oldest`.

        Starts a rescan if too few of the oldest entities are still tracked and no scan has just
        finished.
        """
        cut = self._cuts.get(state)
        rested = not self._reading and self._clock() >= self._read_at + limits.RECOUNT_MS
        if (
            cut is not None
            and rested
            and 2 * self.late(state, cut + 1).number < limits.LATE_COUNTED
        ):
            self._reading, self._last, self._cuts = True, None, {}
        return super().oldest(state)
