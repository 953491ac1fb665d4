"""The backend of `soma verify`, which loads a state into tables and runs calls without committing.

The explorer switches states millions of times, so it writes rows directly through `StateTable`.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from random import Random
from typing import Any, Protocol

from ..model.slot_properties import SlotRules
from ..storage.interface import TableHandle
from ..storage.rows import Key, TableEntry, is_reserved_key
from .sqlite.engine import StandaloneEngine
from .tables.log_tables import final_key
from .tables.read_set import ReadSet
from .tables.reader import TableReader
from .tables.table import Table


class StateTable(TableHandle, Protocol):
    """A table whose rows the explorer sets outside of transactions."""

    entry: Callable[[Key], TableEntry | None]

    def put(self, key: Key, entry: TableEntry) -> object: ...

    def drop(self, key: Key) -> object: ...


class TrialReader(TableReader):
    """The reader of one explored call."""

    __slots__ = ()

    def keys_read(self) -> Iterable[tuple[StateTable, Key]] | None:
        """Return the keys that were read; None if they are not recorded or a range was read."""
        reads = self.reads
        return None if reads is None or reads.shapes or reads.parts else reads.keys

    def stop_recording(self) -> None:
        self.reads = None


class ExplorationStore(StandaloneEngine):
    """An in-memory store. It records increments to the `merged` tables as a cluster node does."""

    def __init__(self, clock: Callable[[], int], merged: Collection[str] = ()) -> None:
        super().__init__(None, clock=clock)
        self._merged = merged
        self._logs: list[Table] = []
        self.evicting: list[StateTable] = []
        """The tables with an eviction order, which is part of the state but in no entry."""

    def table(self, name: str, rules: SlotRules, log: bool = False, **options: Any) -> Table:
        if (table := self.known(name)) is None:
            table = super().table(name, rules, log, **options)
            table.merges_increments = name in self._merged
            if log:
                self._logs.append(table)
            if table.order is not None:
                self.evicting.append(table)
        return table

    def record_key(self, table: Table) -> Key:
        """Return a final key at once, because the explorer never commits."""
        return final_key(table)

    def scratch_table(self, name: str) -> StateTable:
        """Return a new table for the explorer's own facts. It is not among `tables`."""
        return Table(name)

    def trial_reader(self, recording: bool) -> TrialReader:
        """Return the reader for one call, which records the keys it reads if `recording` is set."""
        return TrialReader(self.clock, ReadSet() if recording else None)

    def reset_record_numbers(self) -> None:
        """Reset each log's next record number, so that a repeated call numbers records alike."""
        for log in self._logs:
            keys = log.keys()
            log.next_key = keys[-1] + 1 if keys else 1


def eviction_order_after(table: StateTable, written: Mapping[Key, TableEntry | None]) -> list[Key]:
    """Return the table's keys in the eviction order that committing `written` would produce.

    This modifies the table's own order; restore it with `set_eviction_order`.
    """
    assert isinstance(table, Table)
    order = table.order
    assert order is not None
    for key, entry in written.items():
        if entry is None:
            order.gone(key)
        elif not is_reserved_key(key):
            order.wrote(key, entry.written)
    keys = {key for key in (*table.keys(), *written) if order.rank(key) is not None}
    line = sorted(keys, key=lambda key: order.rank(key) or 0)
    for key in written:
        order.gone(key)
    return line


def set_eviction_order(table: StateTable, line: Sequence[Key]) -> None:
    """Set the table's eviction order to `line`. Keys that are not listed are evicted last."""
    assert isinstance(table, Table)
    order, entries = table.order, dict(table.items())
    assert order is not None
    table.rng = Random(0)
    for key in entries:
        order.gone(key)
    for key in dict.fromkeys((*line, *entries)):
        if key in entries:
            order.wrote(key, entries[key].written)
