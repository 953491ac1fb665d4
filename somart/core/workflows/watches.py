"""Wakes the runs whose conditions have read a row that changes.

A watch is a marker row, which writers look up, followed by a row for each run that waits. Both
sides read what the other writes, so the store orders them and no change is missed. A change
consumes the watch, and a run whose condition is still false registers again.
"""

from collections.abc import Collection, Sequence
from functools import partial

from ..base import limits
from ..base.key_digest import key_digest
from ..model.workflow_spec import WorkflowSpec, generated_name
from ..storage.fetching import gather
from ..storage.interface import KeyRange, TableHandle
from ..storage.rows import Item, Key
from ..txn.transaction import CURRENT
from ..values import Value, text
from .condition_reads import ConditionReads
from .run_jobs import RunJobs
from .run_table import RunRecord, RunTable, key_beside, uncounted


def _waiter(watch: str, run: Value) -> str:
    return f"{watch}'{key_digest(text(run), 12)} "


class Watches:
    """The watches of a workflow's runs. Reads may raise `NotFetched`."""

    def __init__(self, spec: WorkflowSpec, table: RunTable, jobs: RunJobs) -> None:
        self._table, self._jobs, self._awaited = table, jobs, spec.awaited
        self._timed, self._has_secret_keys = spec.timed, spec.secret_keys
        self._wake, self._notify = spec.handlers["wake"], generated_name(spec.name, "notify")

    def is_awaited(self, table: TableHandle) -> bool:
        """Return whether the writers of a table look for watches."""
        return table.name in self._awaited

    def _watch(self, table: TableHandle, key: Key | None) -> str:
        """Return the key of the marker for a row, or for a whole table."""
        is_encrypted = table.rules.encrypted or self._table.handle.rules.encrypted  # keys never are
        place = "" if key is None or is_encrypted or self._has_secret_keys else key
        return key_beside(place, key_digest(ascii((table.name, key)), 12))

    def _is_reliable(self, table: TableHandle) -> bool:
        """Return whether each change of a table is ordered with the registration of a run."""
        own = self._table.handle
        return self.is_awaited(table) and (table.strong, table.remote) == (own.strong, own.remote)

    def _may_appear(self, table: TableHandle, key: Key | None) -> bool:
        """Return whether a policy may show or hide a row merely because time passes."""
        return table.name in self._timed and (key is None or bool(uncounted().get(table, key)))

    def register(self, run: Value, record: RunRecord, reads: ConditionReads, now: int) -> RunRecord:
        """Have a change of what a condition has read wake its run. Return the run's new record."""
        rows: Collection[tuple[TableHandle, Key | None]] = reads.rows
        if len(rows) > limits.WATCHES_PER_RUN:
            rows = {(table, None) for table, _ in rows}
        watches = sorted(self._watch(*row) for row in rows if self.is_awaited(row[0]))
        times = reads.expiries()
        if any(not self._is_reliable(table) or self._may_appear(table, key) for table, key in rows):
            times.append(now + limits.WAIT_POLL_MS)
        wanted = dict.fromkeys(watches, True) | {_waiter(watch, run): run for watch in watches}
        stored = gather(partial(self._table.get, key) for key in wanted)
        due = self._jobs.due_time(record.timer)
        self.remove(run, [watch for watch in record.watches if watch not in wanted])
        for (key, value), before in zip(wanted.items(), stored, strict=True):
            if before is None:
                self._table.put(key, value)
        if times and (due is None or min(times) < due):
            record = record._replace(timer=self._jobs.schedule(self._wake, run, due=min(times)))
        return record._replace(watches=watches or ())

    def remove(self, run: Value, watches: Sequence[str]) -> None:
        """Take a run off some watches, and delete those that no other run needs."""
        stored = gather(partial(self._table.get, _waiter(watch, run)) for watch in watches)
        held = [watch for watch, row in zip(watches, stored, strict=True) if row is not None]
        waiters = gather(partial(self._waiters, watch, watch, 2) for watch in held)
        for watch, rows in zip(held, waiters, strict=True):
            self._table.delete(_waiter(watch, run))
            if len(rows) == 1:
                self._table.delete(watch)

    def _waiters(self, watch: str, after: str, limit: int) -> list[Item]:
        return uncounted().scan(self._table.handle, KeyRange(after, f"{watch}~", limit))

    def signal(self) -> None:
        """Wake the runs that wait for the current transaction's writes."""
        watches = [
            self._watch(table, key)
            for table, pending in CURRENT.get().writes.items()
            if pending.data and self.is_awaited(table)
            for key in (None, *(() if table.log else pending.data))
        ]
        markers = gather(partial(self._table.get, watch) for watch in watches)
        changed = [watch for watch, marker in zip(watches, markers, strict=True) if marker]
        most = limits.WAKE_BATCH
        self.notify(changed[:most], "")
        for start in range(most, len(changed), most):
            self._jobs.schedule(self._notify, changed[start : start + most], "")

    def notify(self, watches: Sequence[str], after: str) -> None:
        """Wake a batch of each watch's runs, and leave the others to a job."""
        most = limits.WAKE_BATCH
        batches = gather(partial(self._waiters, x, after or x, most + 1) for x in watches)
        runs: dict[Value, None] = {}
        for watch, rows in zip(watches, batches, strict=True):
            if not after:  # by the later batches, woken runs may have registered again
                self._table.delete(watch)
            for key, entry in rows[:most]:
                self._table.delete(key)
                runs[entry.value] = None
            if rows[most:]:
                self._jobs.schedule(self._notify, [watch], rows[most - 1][0])
        for run in runs:
            self._jobs.schedule_stored(self._wake, run)
