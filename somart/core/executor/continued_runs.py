"""Lets this version continue the workflow runs that another version has taken to a step.

Such a run keeps its stored position and the names of its jobs until it leaves that step, so that
the other version can still continue it. Generated code sees only the names of its own version.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

from ..model import workflow_spec as w
from ..storage.interface import TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.host import Host
from ..txn.loop_extension import LoopExtension, Stage
from ..txn.outbox.job_outbox import decode_job, job_entry
from ..txn.outbox.job_ranks import RANK, position_of
from ..txn.slots.slot import Slot
from ..txn.transaction import Transaction, fetched
from ..values import Value
from .transaction_loop import TransactionLoop

Flags = dict[str, dict[str, str]]
"""For each position, the stored names of the `undo` flags by this version's."""


class ContinuedRuns(LoopExtension):
    """The positions of other versions that fit this one, as the schema check has found."""

    stage = Stage.ENCODE

    def __init__(self, app: Host, loop: TransactionLoop) -> None:
        self._app, self._loop = app, loop
        self._positions: dict[TableHandle, dict[str, str]] = {}
        self._flags: dict[str, Flags] = {}
        self._own_stems: dict[str, str] = {}
        self._slots: dict[str, Slot] = {}
        """The slot of the runs, by this version's job stem of each step that continues some."""
        self._converted_tables: set[TableHandle] = set()
        self.on_change: Callable[[], None] = lambda: None

    def read_through(self, table: str, reader: Callable[[Value], Value]) -> None:
        """Have a function give the variables of the runs in a table the types of this version."""
        self._app.run_readers[table] = reader
        self._convert_reads(self._slot_of(table))

    def _convert_reads(self, slot: Slot) -> None:
        if slot.table not in self._converted_tables:
            self._converted_tables.add(slot.table)
            slot.convert_reads(partial(self._as_own, slot.table))

    def _as_own(self, table: TableHandle, run: Value) -> Value:
        """Return a stored run with this version's types, position and flags."""
        if reader := self._app.run_readers.get(table.name):
            run = reader(run)
        if (own := self._positions.get(table, {}).get(run[w.POSITION])) is None:
            return run
        flags = self._flags[table.name][run[w.POSITION]]
        renamed = {name: run.get(stored) for name, stored in flags.items()}
        return {**run, **renamed, w.POSITION: own}

    def admit(self, table: str, positions: Mapping[str, str], flags: Flags) -> None:
        """Continue the runs in a table at each of `positions` as if they were at its value."""
        self._flags.setdefault(table, {}).update(flags)
        slot = self._slot_of(table)
        if positions.keys() <= self._positions.get(slot.table, {}).keys():
            return
        if not self._positions:
            self._loop.attach(self)
        self._convert_reads(slot)
        self._positions.setdefault(slot.table, {}).update(positions)
        for other, own in positions.items():
            self._own_stems[w.queue_at(table, other)] = w.queue_at(table, own)
            self._slots[w.queue_at(table, own)] = slot
        self.on_change()

    def _slot_of(self, table: str) -> Slot:
        cells = self._app.cells.values()
        slots = (getattr(cell, x.attribute) for cell in cells for x in cell.soma_slots.values())
        slot = next(slot for slot in slots if slot.table.name == table)
        return slot if isinstance(slot, Slot) else slot.local

    def own_queue(self, queue: str) -> str:
        """Return the `Cell.handler` under which this version would have stored a job."""
        if not self._own_stems:
            return queue
        stem, role = w.split_role(queue)
        return self._own_stems.get(stem, stem) + role

    async def before_commit(self, transaction: Transaction) -> None:
        if not transaction.unchecked:  # a migration moves runs together with their jobs
            await fetched(self._keep_stored_names, transaction)

    def _keep_stored_names(self, transaction: Transaction) -> None:
        for table in (*self._positions, *self._app.outboxes.values()):
            keep = self._keep_position if table in self._positions else self._keep_job_name
            writes = transaction.writes.get(table)
            if writes:
                for key, entry in [*writes.data.items()]:
                    if entry is not None:
                        keep(transaction, table, key, entry.value)

    def _keep_position(
        self, transaction: Transaction, table: TableHandle, key: Key, run: Value
    ) -> None:
        """An abort rewrites the row of a run that stays at its step."""
        if run.get(w.ABORTING) and (stored := transaction.base.get(table, key)):
            position = stored.value[w.POSITION]
            if self._positions[table].get(position) == run[w.POSITION]:
                transaction.write(table, key, TableEntry({**stored.value, w.ABORTING: True}))

    def _keep_job_name(
        self, transaction: Transaction, outbox: TableHandle, key: Key, row: Value
    ) -> None:
        """The job of a step may enqueue another, such as a part or the report of its outcome."""
        stem, role = w.split_role(f"{row['cell']}.{row['handler']}")
        if (slot := self._slots.get(stem)) is None:
            return
        run = transaction.get(slot.table, slot.row_key(row["args"][0]))
        stored = w.queue_at(slot.table.name, run.value[w.POSITION]) if run else ""
        if self._own_stems.get(stored) == stem:
            job = replace(decode_job(row), handler=stored.rpartition(".")[2] + role)
            transaction.write(outbox, key, job_entry(key, job, position_of(row.get(RANK, ""))))
