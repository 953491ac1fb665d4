"""The order of the jobs that share a concurrency key (design/jobs.md). No I/O.

A job gets a sequence number just before its transaction commits. The index on its position then
finds the job before it, which a claim requires to have started.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial

from ...base import limits
from ...storage.fetching import gather
from ...storage.index_questions import RowsOf
from ...storage.index_ranges import IndexUnusable, select
from ...storage.indexes import key_of
from ...storage.interface import KeyRange, Reader, RowKey, TableHandle
from ...storage.rows import Key, TableEntry
from ..loop_extension import LoopExtension, Stage
from ..owner import StorageHost
from ..transaction import Transaction, fetched
from .job_outbox import BY_POSITION, UNNUMBERED, Job, decode_job, job_entry
from .job_ranks import PER_MILLISECOND, POSITION, order_end, order_key_of

COUNTER = "o"
"""The kind of row in a table of attempts that holds the last sequence number of an order key."""
_ANY_KEY = f"{COUNTER} *"
"""The counter of the transactions that have too many keys to write a counter for each.

A remote store does without it: it has no limit on rows, and would lock this one for each hot key.
"""


class PositionReader:
    """Looks up jobs by their positions. Reads may raise `NotFetched`.

    `truncated` has the outboxes without an index that were too large to be searched in full.
    """

    def __init__(self, reader: Reader, outboxes: Iterable[TableHandle]) -> None:
        self._reader = reader
        self._outboxes = list(outboxes)
        self._scanned: dict[TableHandle, list[tuple[str, Key]]] = {}
        self.truncated: set[TableHandle] = set()

    def last_before(self, position: str) -> RowKey | None:
        """Return the job with the same order key that directly precedes a position."""
        low = order_key_of(position)
        reads = (partial(self._last_in, outbox, low, position) for outbox in self._outboxes)
        rows = [(*row, box) for row, box in zip(gather(reads), self._outboxes, strict=True) if row]
        if not rows:
            return None
        _, key, outbox = max(rows, key=lambda row: row[0])
        return outbox, key

    def _last_in(self, outbox: TableHandle, low: str, high: str) -> tuple[str, Key] | None:
        if outbox not in self._scanned:
            wanted = select(BY_POSITION, (), [(">", low), ("<", high)])
            try:
                matches = self._reader.read_index(outbox, RowsOf(wanted, 1, backwards=True)).value
                return next(((row.value[POSITION], key_of(at)) for at, row in matches), None)
            except IndexUnusable:  # the table is small or encrypted, or the index is being built
                rows = self._reader.scan(outbox, KeyRange(limit=limits.ORDER_SCAN_ROWS + 1))
                if len(rows) > limits.ORDER_SCAN_ROWS:
                    self.truncated.add(outbox)
                self._scanned[outbox] = [(row.value.get(POSITION, ""), key) for key, row in rows]
        return max((row for row in self._scanned[outbox] if low < row[0] < high), default=None)


class JobSequencer(LoopExtension):
    """Numbers the ordered jobs that a transaction enqueues.

    A number is a time in microseconds, raised above the earlier numbers that are known. For jobs
    that run one at a time, those include a counter, whose read the commit validates.
    """

    stage = Stage.SEQUENCE

    def __init__(self, app: StorageHost) -> None:
        self._app = app
        self._last = 0

    async def before_commit(self, transaction: Transaction) -> None:
        ledgers = self._app.attempt_tables
        if ledgers.keys().isdisjoint(transaction.writes):
            return
        jobs = {
            (outbox, key): decode_job(entry.value)
            for outbox, pending in transaction.writes.items()
            if outbox in ledgers
            for key, entry in pending.data.items()
            if entry is not None and entry.value.get("sequence") == UNNUMBERED
        }
        if not jobs:
            return
        counters = self._counters_of(transaction, jobs)
        shared = list(dict.fromkeys((table, _ANY_KEY) for table, _ in counters if not table.remote))
        reads = [partial(transaction.base.get, *row) for row in (*counters, *shared)]
        counted = [entry.value for entry in await fetched(gather, reads) if entry is not None]
        now = self._app.engine.clock()
        stored = self._last_stored(transaction, jobs)
        self._last = max(self._last, now * PER_MILLISECOND, *counted, *stored)
        for (outbox, key), job in jobs.items():
            self._last += 1
            transaction.write(outbox, key, job_entry(key, replace(job, sequence=self._last)))
        # A counter is needed only until every clock has passed its number.
        expires = self._last // PER_MILLISECOND + limits.ORDER_RETENTION_MS
        written = shared if shared and len(counters) > limits.ORDER_COUNTERS else counters
        for table, key in written:
            transaction.write(table, key, TableEntry(self._last, now, expires))

    def _counters_of(self, transaction: Transaction, jobs: Mapping[RowKey, Job]) -> list[RowKey]:
        if transaction.final:  # a conflict at a counter would repeat its external effect
            return []
        rows = (
            (self._app.attempt_tables[outbox], f"{COUNTER} {job.order_key}")
            for (outbox, _), job in jobs.items()
            if job.policy.at_once == 1 and (outbox.strong or outbox.remote)
        )
        return list(dict.fromkeys(rows))

    def _last_stored(self, transaction: Transaction, jobs: Mapping[RowKey, Job]) -> list[int]:
        """Return the numbers of the jobs that these will follow, where no round trip is needed."""
        reader = transaction.app.hints()
        positions = PositionReader(reader, (t for t in self._app.attempt_tables if not t.remote))
        ends = {order_end(job.order_key) for job in jobs.values()}
        rows = filter(None, map(positions.last_before, sorted(ends)))
        return [entry.value["sequence"] for row in rows if (entry := reader.get(*row))]
