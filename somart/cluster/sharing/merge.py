"""Writes the rows that a member has set aside to the shared tables: all of them, or none.

Nodes have drawn the same ids for different things. If order 1 of this node conflicts with the
cluster's, its state, its lines and its jobs must not attach to the other order either. That
holds even if the two orders are equal. Other equal rows may be one fact, like those that `init`
seeds, or two, like each node's revenue: they do not block the merge, but the operator is told.
"""

import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import islice
from typing import NamedTuple

import trio

from ...core.backends.placement import row_tables_of
from ...core.backends.sqlite.database import Database
from ...core.base.log_escaping import printable
from ...core.errors import SomaError
from ...core.executor.schema_tables import is_shared
from ...core.jobs.transactions import commit
from ...core.model.slot_properties import SlotRules
from ...core.storage.interface import TRANSIENT, TableHandle
from ...core.storage.rows import Key, TableEntry
from ...core.txn.outbox.job_outbox import OUTBOX
from ...core.txn.transaction import CURRENT, fetched
from ...core.values import equal
lazy from ...core.executor.app import App
lazy from ..engine import ClusterEngine
lazy from .set_aside import Ledger, SetAside

Rows = Sequence[tuple[TableHandle, Key, TableEntry]]

BATCH_ROWS = 40
"""The rows of one transaction."""
TURN_MS = 60_000
"""How long a node may make no progress before another one takes its turn to merge."""
_TURN_POLL_SECONDS = 0.1
_TURN = "merging"
"""The key, in the table of the schema, of the node that is merging and of its last step."""
_PROGRESS = "#merged_rows"


class _MergeProgress(NamedTuple):
    """How many rows were handled, and of those, skipped as conflicting or as already present."""

    done: int = 0
    conflicting: int = 0
    coinciding: int = 0


def declare_progress(engine: ClusterEngine) -> TableHandle:
    """Return the node's own table of each folder's `_MergeProgress`. Call it before `open`."""
    return engine.table(_PROGRESS, SlotRules(persistent=True))


class RowMerge:
    """Merges one record of a ledger. It continues after a crash, and writes no row twice."""

    def __init__(self, app: App, engine: ClusterEngine, ledger: Ledger, record: SetAside) -> None:
        self._app = app
        self._engine = engine
        self._ledger = ledger
        self._record = record
        self._folder = ledger.data / record.folder
        cells = [app.cells[kind.soma_path] for kind in app.spec.all_cells]
        self._row_tables = {*row_tables_of(type(cell)) for cell in cells}
        slots = (
            getattr(cell, decl.attribute) for cell in cells for decl in cell.soma_slots.values()
        )
        self._slots = [getattr(slot, "local", slot) for slot in slots]
        storage = app.spec.storage
        self._keyed_by_ids = storage.id_sources.keys() - storage.seeded_id_tables
        tables = filter(None, map(engine.local.known, record.rows))
        # Jobs come last, because they need their rows.
        self._tables = sorted(tables, key=lambda table: OUTBOX in table.name)

    async def run(self, despite_conflicts: bool) -> str:
        """Merge the rows, and return a line for the log, or "" if a warning was recorded instead.

        It waits for a quorum. Raises OSError or SomaError, also if some rows conflict and
        `despite_conflicts` is false.
        """
        record = self._record
        with closing(Database(self._folder)) as archive:
            if record.state != "merging" and not despite_conflicts:
                conflicts: list[str] = []
                for rows in self._batches(archive):
                    conflicts += await self._in_turn(partial(self._conflicts, rows))
                if conflicts:
                    await self._record_conflicts(conflicts)
                    raise self._ledger.conflict_error(record)
            record.state = "merging"
            self._ledger.save()
            start = 0
            progress = _MergeProgress()
            for rows in self._batches(archive):
                progress = await self._in_turn(partial(self._write, rows, start))
                start += len(rows)
        return await self._finish(progress)

    def _batches(self, archive: Database) -> Iterator[Rows]:
        rows = ((table, *item) for table in self._tables for item in archive.load(table))
        while batch := list(islice(rows, BATCH_ROWS)):
            yield batch

    async def _in_turn[T](self, step: Callable[[], T], is_last: bool = False) -> T:
        """Run `step` as a transaction and return its result, waiting while another node merges.

        Each step renews this node's turn, and the one with `is_last` releases it.
        """
        app = self._app
        turns = app.schema_tables[0]

        def attempt() -> list[T]:
            """Return the step's result in a list, or an empty list if another node has the turn."""
            transaction = CURRENT.get()
            now = app.engine.clock()
            transaction.row_limit = 0
            transaction.unchecked = True
            if not is_shared(turns):
                return [step()]
            turn = transaction.get(turns, _TURN)
            if turn:
                holder, renewed_at = turn.value[0], turn.value[1]
                if holder != app.node and renewed_at + TURN_MS > now:
                    return []
            result = step()
            transaction.write(turns, _TURN, None if is_last else TableEntry([app.node, now]))
            return [result]

        while True:
            done: list[T] = await commit(app, app.top_level[0], partial(fetched, attempt))
            if done:
                return done[0]
            await trio.sleep(_TURN_POLL_SECONDS)

    def _conflicts(self, rows: Rows) -> list[str]:
        """Return the table of each row that conflicts with the cluster's."""
        return [row[0].name for row in rows if self._is_conflict(*row)]

    def _is_conflict(self, table: TableHandle, key: Key, entry: TableEntry) -> bool:
        """Return whether a row collides with a shared row's key or violates a unique constraint."""
        transaction = CURRENT.get()
        if table.name not in self._row_tables or self._has_expired(entry):
            return False
        if not table.log and (theirs := transaction.get(table, key)) is not None:
            # Under a generated id, even equal rows may stand for different things.
            return table.name in self._keyed_by_ids or not equal(theirs.value, entry.value)
        slots = (slot for slot in self._slots if table in (slot.table, slot.log))
        try:
            for unique in (*slot.unique for slot in slots):
                unique.check(transaction, table, "" if table.log else key, entry.value)
        except SomaError as error:
            if error.kind in TRANSIENT:
                raise
            return True
        return False

    def _has_expired(self, entry: TableEntry) -> bool:
        return 0 < entry.expires <= self._engine.clock()

    def _write(self, rows: Rows, start: int) -> _MergeProgress:
        """Write the rows from position `start`, and return the progress so far."""
        transaction = CURRENT.get()
        marker = (declare_progress(self._engine), self._record.folder)
        before = _MergeProgress(*(transaction.get(*marker) or TableEntry([])).value)
        if before.done > start:
            return before  # this batch was written before a crash
        # All reads come first, because one that must wait repeats this step.
        fitting = [row for row in rows if not self._is_conflict(*row)]
        missing = [row for row in fitting if row[0].log or transaction.get(*row[:2]) is None]
        for table, key, entry in missing:
            if not self._has_expired(entry):
                copy = TableEntry(entry.value, entry.written, entry.expires)
                transaction.write(
                    table, self._app.engine.record_key(table) if table.log else key, copy
                )
        coinciding = self._count_live(fitting) - self._count_live(missing)
        progress = _MergeProgress(
            start + len(rows),
            before.conflicting + len(rows) - len(fitting),
            before.coinciding + coinciding,
        )
        transaction.write(*marker, TableEntry(list(progress)))
        return progress

    def _count_live(self, rows: Rows) -> int:
        """Count the program's own rows, without expired ones and those that describe them."""
        own = (entry for table, _, entry in rows if table.name in self._row_tables)
        return sum(not self._has_expired(entry) for entry in own)

    async def _record_conflicts(self, conflicts: list[str]) -> None:
        """Release the turn, and record the conflicting tables."""
        await self._in_turn(lambda: None, is_last=True)
        self._record.state = "conflicting"
        self._record.conflicts = list(dict.fromkeys(conflicts))
        self._ledger.save()

    async def _finish(self, progress: _MergeProgress) -> str:
        """Record the merge as done. Return a line for the log, or "" if it leaves a warning.

        The folder is deleted only if no row was skipped and none can be overwritten.
        """

        def forget_unenforced_rules() -> None:
            """Make the rules be validated again, now against the merged rows too."""
            if self._app.rules is not None:
                self._app.rules.forget_unenforced(CURRENT.get())

        await self._in_turn(forget_unenforced_rules, is_last=True)
        record = self._record
        record.state = "merged"
        record.warning = ""
        originals = f"They are also in '{self._folder}', which --data can open, until you delete it"
        reasons = (
            (progress.conflicting, "that conflict with the cluster's"),
            (progress.coinciding, "that the cluster already had with the same key and value"),
        )
        if skipped := " and ".join(f"{count} {reason}" for count, reason in reasons if count):
            record.warning = f"{self._summary} were merged, except for {skipped}. {originals}"
        elif not all(table.strong for table in self._tables):
            record.warning = (
                f"{self._summary} were merged, but another node's row with the same key may "
                f"replace one. {originals}"
            )
        self._ledger.save()
        if record.warning:
            return ""
        shutil.rmtree(self._folder)
        return f"cluster: {self._summary} were merged"

    @property
    def _summary(self) -> str:
        rows = (
            (name, size) for name, size in self._record.rows.items() if name in self._row_tables
        )
        listed = ", ".join(f"{name}: {size}" for name, size in sorted(rows))
        return printable(f"this node's own rows ({listed})")
