"""The ids that one batch of a backfill draws, and the keys that it takes without drawing them."""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from ..model.stored_types import IN_VALUES
from ..protocols.id_ranges import ids_in
from ..storage.rows import TableEntry
from ..txn.cell import Cell
from ..txn.slots.int_slot import IntSlot
from ..txn.transaction import CURRENT
from .backfill_slot import BackfillSlot


class BackfillIds:
    """`taken` has, by table, the highest new key that its counters have yet to skip."""

    def __init__(self, cell: Cell, sources: Mapping[str, Mapping[str, str]]) -> None:
        self._cell = cell
        self._sources = sources
        self._drawn: defaultdict[str, dict[int, None]] = defaultdict(dict)
        """The ids from each counter, in ascending order."""
        self.taken: dict[str, int] = {}

    def draw(self, keyed: Sequence[BackfillSlot], holders: Sequence[BackfillSlot]) -> int:
        """Return an id for the keys of the `keyed` slots, and for the rows of the `holders`."""
        # In a tuple key, the id usually refers to the row that has it as its whole key.
        identified = [used for used in keyed if isinstance(used.snapshot(), IntSlot)]
        counter = self._counter_of(identified or keyed or holders)
        while True:
            number = self._next(counter)
            if not any(used.has(number) for used in identified):  # clients may choose keys too
                return number

    def _counter_of(self, slots: Sequence[BackfillSlot]) -> str:
        """Return the counter that handlers use for some slots, or else that of their cell."""
        for suffix in ("", IN_VALUES):
            for used in slots:
                for counter in self._sources.get(used.slot.table.name + suffix, ()):
                    return counter
        return slots[0].owner.cell.soma_path if slots else self._cell.soma_path

    def _next(self, counter: str) -> int:
        drawn = self._drawn[counter]
        # A row that awaits a fetch is rolled back. If the next row got its id again, each would
        # need a round trip of its own.
        if drawn:
            latest = TableEntry(next(reversed(drawn)))
            CURRENT.get().write(self._cell.app.counters[counter], "next_id", latest)
        number = self._cell.next_id(counter)
        drawn[number] = None
        return number

    def note_new_keys(self, used: BackfillSlot) -> None:
        """Add the keys that a slot has gained for the current row to `taken`."""
        table = used.slot.table.name
        counters = self._sources.get(table, ())
        new_keys = (key for key, replaced in used.replaced.items() if replaced is None)
        for key in new_keys:
            for number in ids_in(used.snapshot().visible_key(key)):
                if not counters or any(number not in self._drawn[path] for path in counters):
                    self.taken[table] = max(number, self.taken.get(table, 0))
