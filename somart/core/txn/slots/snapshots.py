"""What straight-line code reads from: the rows that one statement has fetched (design/postgres.md).

Only the usual reads are answered here. Any other is passed to its slot or state machine, which
gives the same result more slowly, or abandons the run.
"""

from collections.abc import Callable, Sequence
from time import perf_counter
from typing import Any

from ...context.call_context import SYSTEM
from ...errors import FAILURES
from ...model.query import Shape
from ...storage.index_ranges import IndexRange, IndexUnusable
from ...storage.rows import Item, TableEntry
from ...values import Value, text
from ...values.slot_keys import plain_key
from ..machines.entity_state_machine import Machine
from ..prefetch.fetched_tables import Listing, fetched_table
from ..prefetch.row_decoder import RowDecoder
from ..transaction import Transaction
from .slot import Slot

_STATES = RowDecoder()
_NOT_COUNTED: tuple[type[Exception], ...] = (IndexUnusable, *FAILURES)


class Snapshot(dict[Any, "SlotSnapshot"]):
    """The shared slots and the state machines of a run that writes nothing."""

    def __init__(self, transaction: Transaction, call_as: Callable[..., Any]) -> None:
        self._transaction, self._call_as = transaction, call_as
        self.began = perf_counter()
        self._machines: dict[tuple[object, str], _MachineSnapshot] = {}

    def __missing__(self, slot: Any) -> SlotSnapshot:
        local = slot if isinstance(slot, Slot) else slot.local
        rows = self[slot] = self[local] = self.get(local) or SlotSnapshot(self._transaction, local)
        return rows

    def status(self, cell: Any, entity: Value, name: str = "") -> str:
        """See `Cell.get_status`."""
        if (states := self._machines.get((cell, name))) is None:
            machine: Machine = cell.soma_machine(name)
            rows = None if machine.policy is None else self[machine.policy.slot]
            states = self._machines[cell, name] = _MachineSnapshot(self._transaction, machine, rows)
        return states.status(entity)

    def as_system(self, helper: Callable[..., Any], *args: Value) -> Any:
        """Call the straight-line code of a `[bypass_policies]` helper."""
        return self._call_as(SYSTEM, self._transaction.cause, helper, *args)


class SlotSnapshot:
    """The rows of one slot. Its policies test each row once, and only if the program reads it."""

    def __init__(self, transaction: Transaction, slot: Slot) -> None:
        assert transaction.cause is not None
        self._transaction, self._cause, self._slot = transaction, transaction.cause, slot
        self._key_of, self._policy, self._table = slot.plain_key, slot.policy, slot.table
        decoder = slot.decoder
        self._fetched = fetched = fetched_table(transaction, slot.table) if decoder else None
        self._rows = fetched.values(decoder) if fetched and decoder else {}
        self._tested: dict[int, tuple[object, dict[str, Value]]] = {}
        """By its id, a caller and the rows that the policies have tested. A hidden row is None.

        Holding the caller keeps a later one from getting its id.
        """
        self._rights: object = self
        self._visible = self._rows

    def _rows_for_caller(self) -> dict[str, Value]:
        """Return the rows that are known to be right for the running code, whose rights change."""
        if self._rights is not self._cause.caller:
            self._rights = self._cause.caller
            is_tested = self._policy is not None and self._policy.needs_rows()
            self._visible = self._rows
            if is_tested:
                _, self._visible = self._tested.setdefault(id(self._rights), (self._rights, {}))
        return self._visible

    def get(self, key: Value) -> Value:
        """See `Slot.get`."""
        stored = self._key_of(key)
        rows = self._visible if self._rights is self._cause.caller else self._rows_for_caller()
        if stored not in rows:
            if (row := self._rows.get(stored, self)) is self:
                return self._slot.get(key)
            is_shown = row is not None and self._readable([(stored, TableEntry(row))])
            rows[stored] = row if is_shown else None
        self._transaction.count_row(self._table)
        return rows[stored]

    def has(self, key: Value) -> bool:
        """See `Slot.has`."""
        stored = self._key_of(key)
        rows = self._visible if self._rights is self._cause.caller else self._rows_for_caller()
        if rows is not self._rows:
            return self.get(key) is not None if stored in self._rows else self._slot.has(key)
        if self._fetched is None or not stored or (exists := self._fetched.has(stored)) is None:
            return self._slot.has(key)
        self._transaction.count_row(self._table)
        return exists

    def count(self, part: str, shape: Shape, operands: Callable[[], Sequence[Value]]) -> int | None:
        """Return the result of a `DirectQuery` if that is the size of a fetched range."""
        select = self._slot.queries.shaped(part, shape).counted_range
        rows = self._visible if self._rights is self._cause.caller else self._rows_for_caller()
        if select is None or self._fetched is None or rows is not self._rows:
            return None
        try:
            wanted = select([None, *operands()])
        except _NOT_COUNTED:
            return None
        if not wanted.exact or (number := self._fetched.count(wanted)) is None:
            return None
        self._transaction.count_row(self._table)
        return number

    def total(self, ranges: Sequence[IndexRange]) -> int | None:
        """Return the number of entries in ranges that do not overlap, if all were counted."""
        if self._fetched is None or None in (sizes := list(map(self._fetched.count, ranges))):
            return None
        self._transaction.counted(self._table, sizes)
        return sum(filter(None, sizes))

    def listing(self, ranges: Sequence[IndexRange], order: int | None) -> Listing | None:
        """See `FetchedTable.listing`."""
        return None if self._fetched is None else self._fetched.listing(ranges, order)

    def first_rows(self, listing: Listing, most: int, skip: int) -> list[Value]:
        """Return the rows `[skip:most]` of those that the caller may read. A miss raises Unplanned.

        Unless policies must test them, the skipped rows need not have been fetched.
        """
        keys, rows = listing.keys, list[Value]()
        if skip and self._rows_for_caller() is self._rows:
            rows, keys = self._transaction.counted(self._table, keys[:skip]), keys[skip:]
        while keys and (missing := most - len(rows)):
            page, keys = self._transaction.counted(self._table, keys[:missing]), keys[missing:]
            values = list(map(self._rows.get, page))
            if None in values or self._rows_for_caller() is not self._rows:
                values = [row.value for _, row in self.visible(page)]
            rows += values
        if len(rows) < most and not listing.is_complete:
            reader: Any = self._transaction.base
            reader.abandon()
        return rows[skip:]

    def shows(self, stored: str) -> bool:
        """Return whether a row is known to exist for the caller, or policies do not apply."""
        rows = self._rows_for_caller()
        return rows is self._rows or rows.get(stored) is not None

    def visible(self, keys: Sequence[str]) -> Sequence[Item]:
        """Return the rows of some stored keys, as `Slot.translated` does."""
        values = list(map(self._rows.get, keys))
        if None in values:
            reader: Any = self._transaction.base
            stored = [(key, reader.get(self._table, key) or reader.abandon()) for key in keys]
            return self._slot.translated_entries(stored, self._table)
        rows = list(zip(keys, map(TableEntry, values), strict=True))
        if (tested := self._rows_for_caller()) is not self._rows:
            rows = self._readable(rows)
            tested.update({key: row.value for key, row in rows})
        return rows

    def _readable(self, rows: list[Item]) -> list[Item]:
        return rows if self._policy is None else self._policy.visible(rows)


class _MachineSnapshot:
    """The states of one machine, whose entities may follow the `rows` of a slot with policies."""

    def __init__(
        self, transaction: Transaction, machine: Machine, rows: SlotSnapshot | None
    ) -> None:
        self._transaction, self._machine, self._rows = transaction, machine, rows
        fetched = fetched_table(transaction, machine.table)
        self._states = fetched.values(_STATES) if fetched else {}

    def status(self, entity: Value) -> str:
        key, machine = plain_key(text(entity)), self._machine
        may_have_expired = machine.rows is not None and machine.rows.expires
        if may_have_expired or key not in self._states:
            return machine.status(entity)
        if not (self._rows is None or self._rows.shows(key)):
            return machine.status(entity)
        self._transaction.entity = key
        self._transaction.count_row(machine.table)
        state = self._states[key]
        return machine.decl.state_of(None if state is None else TableEntry(state))
