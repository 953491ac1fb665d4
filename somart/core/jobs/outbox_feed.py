"""Feeds the dispatcher's queue with the jobs of an outbox that are due next (design/jobs.md).

Jobs are found through the index on their ranks and through change notifications. All reads happen
in `update`, a bounded number between checkpoints, so a backlog does not stall the node.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple, Protocol

from ..base import limits
from ..storage.hints import checkpoint, hinted, read_changed, scan_page, yield_to_requests
from ..storage.index_ranges import IndexUnusable, select
from ..storage.interface import HintSource, TableHandle
from ..storage.internal_queries import first_rows, indexed_rows
from ..storage.rows import Item, Key, TableEntry
from ..txn.outbox.job_outbox import BY_RANK, Job
from ..txn.outbox.job_ranks import RANK, family_end, family_of, lane_end, lane_of
from .due_queue import JobQueue, JobSchedule
from .job_window import JobWindow, Lane, Overflow


class JobRef(NamedTuple):
    """The table and key under which a job is stored."""

    table: TableHandle
    key: Key


class JobPolicy(Protocol):
    """The dispatcher's decisions about single jobs."""

    def job_of(self, ref: JobRef, entry: TableEntry | None) -> Job | None:
        """Return the job in a row, or None if there is none that this version can read."""

    async def runs_here(self, job: Job) -> bool:
        """Return whether this node may run a job. The result is the same for its whole family."""

    def schedule_of(self, ref: JobRef, job: Job) -> JobSchedule:
        """Return a job's due time and limits."""

    def is_claimed(self, ref: JobRef) -> bool:
        """Return whether some node runs a job."""

    def is_rescheduled(self, ref: JobRef) -> bool:
        """Return whether a job's due time is not in its row, so that its rank is outdated."""

    @property
    def on_claimed_job(self) -> Callable[[JobRef, Job | None], None]:
        """Receives the state of each running job that is read, or None if the job is gone."""


class _Search(NamedTuple):
    """The position of a pass over an outbox: a rank, or a key if it cannot use the index."""

    after: Key | None = None
    by_key: bool = False


class OutboxFeed:
    """Keeps the first jobs of each lane of `table` in `queue`."""

    def __init__(
        self, store: HintSource, table: TableHandle, queue: JobQueue[JobRef], policy: JobPolicy
    ) -> None:
        self._store = store
        self._table = table
        self._queue = queue
        self._policy = policy
        self._window = JobWindow()
        self._changed: dict[Key, None] = {}
        self._awaited: dict[Key, None] = {}
        self._search: _Search | None = None
        self._outdated = True

    @property
    def has_work(self) -> bool:
        """Whether `update` has more to read."""
        searching = self._outdated or self._search is not None
        return searching or bool(self._changed or self._awaited) or self._window.is_low

    def changed(self, key: Key | None) -> None:
        """Note that a job has changed, or with None that any may have become runnable or not."""
        if key is None:
            self._outdated = True
        else:
            self._changed[key] = None

    def admit(self, key: Key) -> None:
        """Read a job that others wait for, even if it is not its lane's turn."""
        self._awaited[key] = None

    def withdraw(self, key: Key) -> None:
        """Take a job out of the queue and the window."""
        self._window.discard(key)
        self._queue.note(JobRef(self._table, key), None)

    async def update(self) -> None:
        """Bring the queue up to date, or closer to it if `has_work` remains. Raises SomaError."""
        if self._outdated:
            self._outdated, self._search = False, _Search()
            known = (*self._queue.queued(), *self._queue.running)
            self._changed.update({ref.key: None for ref in known if ref.table is self._table})
        await read_changed(self._store, self._table, self._changed, self._offer)
        admit = partial(self._offer, is_turn=True)
        await read_changed(self._store, self._table, self._awaited, admit)
        for _ in range(limits.SEARCH_PAGES):
            if self._search is None:
                break
            self._search = await self._search_page(self._search)
            await (checkpoint() if self._search is None else yield_to_requests())
        for lane in self._window.to_refill(self._store.clock(), len(self._queue.queued())):
            await self._refill(lane)
            await yield_to_requests()
        for overflow in list(self._window.overflows.values()):
            await self._advance(overflow)

    async def _search_page(self, search: _Search) -> _Search | None:
        """Offer the next page of jobs, skipping the rest of a lane that needs no more."""
        if search.after is None and not await self._are_all_indexed():
            search = _Search(by_key=True)
        if search.by_key:
            page = await scan_page(self._store, self._table, search.after)
            await self._offer_all(sorted(page, key=_enqueue_order))
            return _Search(page[-1][0], True) if len(page) == limits.HINTS_PER_TURN else None
        page = await self._ranked(search.after or "", None, limits.HINTS_PER_TURN)
        runs_here = await self._offer_all(page)
        if len(page) < limits.HINTS_PER_TURN:
            return None
        last = page[-1][1].value[RANK]
        if not runs_here:
            return _Search(family_end(family_of(last)))
        if (overflow := self._window.overflows.get(family_of(last))) is not None:
            overflow.wraps = True  # it finds the rest
            return _Search(family_end(overflow.family))
        return _Search(self._position_after(last))

    def _position_after(self, rank: str) -> str:
        return lane_end(lane_of(rank)) if self._window.is_beyond(rank) else rank

    async def _advance(self, overflow: Overflow) -> None:
        """Read a family's next page if it fits, or if the jobs in memory have waited for long."""
        now, window = self._store.clock(), self._window
        if not window.has_room(overflow):
            if abs(now - overflow.since) < limits.FAMILY_TURN_MS:
                return
            for number, key in enumerate(window.drop_family(overflow), 1):
                self.withdraw(key)
                if not number % (4 * limits.HINTS_PER_TURN):
                    await yield_to_requests()
        end = family_end(overflow.family)
        page = await self._ranked(overflow.cursor, end, limits.HINTS_PER_TURN)
        runs_here = await self._offer_all(page, is_turn=True)
        overflow.since = now
        if runs_here and len(page) == limits.HINTS_PER_TURN:
            overflow.cursor = self._position_after(page[-1][1].value[RANK])
        elif runs_here and overflow.wraps:
            overflow.cursor, overflow.wraps = overflow.family, False
        else:
            del window.overflows[overflow.family]
        await yield_to_requests()

    async def _are_all_indexed(self) -> bool:
        """Return whether the index is complete and all jobs have ranks."""
        unranked = select(BY_RANK, [None])
        try:
            return not await hinted(
                self._store, lambda r: indexed_rows(r, self._table, unranked, 1)
            )
        except IndexUnusable:
            return False

    async def _refill(self, lane: Lane) -> None:
        assert lane.frontier is not None
        size = min(lane.size, limits.HINTS_PER_TURN)
        page = await self._ranked(lane.frontier, lane_end(lane.name), size)
        self._window.extend(lane, page[-1][1].value[RANK] if len(page) == size else None)
        try:
            if not await self._offer_all(page):
                self._window.extend(lane, None)  # a new search follows if that changes
        except BaseException:
            self._outdated = True
            raise

    async def _ranked(self, after: str, before: str | None, limit: int) -> list[Item]:
        bounds = [(">", after or "a"), *([] if before is None else [("<", before)])]
        return await first_rows(self._store, self._table, select(BY_RANK, (), bounds), limit)

    async def _offer_all(self, rows: Iterable[Item], is_turn: bool = False) -> bool:
        """Offer rows. Return False if the last one is in a lane that does not run here."""
        runs_here = True
        for key, entry in rows:
            runs_here = await self._offer(key, entry, is_turn)
        return runs_here

    async def _offer(self, key: Key, entry: TableEntry | None, is_turn: bool = False) -> bool:
        """Put a job into the queue or take it out. Return False if its lane does not run here."""
        ref = JobRef(self._table, key)
        job = self._policy.job_of(ref, entry)
        runs_here = job is None or await self._policy.runs_here(job)
        if is_claimed := ref in self._queue.running or self._policy.is_claimed(ref):
            self._policy.on_claimed_job(ref, job)
        if entry is None or job is None or not runs_here or is_claimed:
            self.withdraw(key)
            return runs_here
        rank = entry.value.get(RANK)
        if rank is None or self._policy.is_rescheduled(ref):  # the index cannot find it again
            self._window.discard(key)
            left_out = []
        elif not is_turn and self._window.overflows_with(rank, self._store.clock()):
            self._window.discard(key)
            left_out = [key]
        else:
            left_out = self._window.add(key, rank)
        if key not in left_out:
            self._queue.note(ref, self._policy.schedule_of(ref, job), self._store.clock())
        for other in left_out:
            self._queue.note(JobRef(self._table, other), None)
        return True


def _enqueue_order(row: Item) -> tuple[int, str]:
    value = row[1].value
    return value.get("made", 0), value.get(RANK, "")
