"""Decides when a transaction runs and what it reads from, so that it is unlikely to run in vain.

* A rerun first waits for the pending writes that it cannot read.
* A handler that keeps losing against other nodes waits for this node's turn (`turns.py`), and a
  call that keeps losing at all gets a turn of its own.
* A handler that only reads gets a snapshot if it has lost or has read much (`snapshots.py`).
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from time import monotonic

from ...base import limits
from ...storage.interface import Busy, RunPlan
from .cache import Cache
from .committer import Committer
from .local_writes import LocalBusy
from .member import RangeBusy
from .reader import PostgresReader, Ranges
from .snapshots import Snapshot, Snapshots
from .table import PostgresTable
from .turns import Turn

_LOSSES_BEFORE_TURNS = 2
_RUNS_BEFORE_OWN_TURN = 4


class Grant:
    """What a call was admitted with, and what its earlier runs have shown.

    Rows cached after the tick `since` were read for this call or later. `ranges` are the results
    that its next run may reuse. `stays` means that it is going to run again within its turn.
    """

    __slots__ = ("lost", "ranges", "reads", "since", "snapshot", "stays", "turn")

    def __init__(self, since: int) -> None:
        self.since = since
        self.ranges: Ranges = {}
        self.reads = 0
        self.lost: set[PostgresTable] = set()
        self.snapshot: Snapshot | None = None
        self.turn: Turn | None = None
        self.stays = False

    @property
    def is_alone(self) -> bool:
        """Whether it has a turn of its own."""
        return self.turn is not None and self.turn.alone and not self.turn.is_over


class Admission:
    """Admits the runs of one node."""

    def __init__(
        self,
        tables: Mapping[str, PostgresTable],
        cache: Cache,
        committer: Committer,
        snapshots: Snapshots,
    ) -> None:
        self._tables = tables
        self._cache = cache
        self._committer = committer
        self._snapshots = snapshots
        self._contended: dict[Hashable, tuple[float, set[PostgresTable]]] = {}
        """The handlers that take turns: until when, and on which tables."""
        self._large: dict[Hashable, float] = {}
        """The handlers that read from a snapshot, and until when."""

    def _contended_tables(self, plan: RunPlan) -> set[PostgresTable]:
        until, tables = self._contended.get(plan.name, (0, set()))
        return tables if until and monotonic() < until else set()

    def _wants_snapshot(self, plan: RunPlan) -> bool:
        return plan.name in self._large and monotonic() < self._large[plan.name]

    def note_large(self, plan: RunPlan) -> None:
        """Record that a run without writes would have been better off with a snapshot."""
        self._large[plan.name] = monotonic() + limits.POSTGRES_CONTENDED_SECONDS

    def admits(self, plan: RunPlan) -> bool:
        """See `Store.admits`."""
        return not (self._wants_snapshot(plan) if plan.read_only else self._contended_tables(plan))

    async def admit(self, plan: RunPlan) -> None:
        """See `Store.admit`."""
        grant = plan.admission = plan.admission or Grant(self._cache.tick())
        if plan.conflict is not None:
            await self._recover(plan, grant)
        if plan.read_only:
            if plan.conflict is not None and grant.reads > 1:
                self.note_large(plan)
            if self._wants_snapshot(plan):
                grant.snapshot = await self._snapshots.share()
        elif not plan.nested and (grant.turn is None or grant.turn.is_over):
            await self._take_turn(plan, grant)

    async def _recover(self, plan: RunPlan, grant: Grant) -> None:
        """Learn from the last run's conflict, and wait for what it cannot get past."""
        conflict = plan.conflict
        if conflict is not None and conflict.table in self._tables:
            grant.lost.add(self._tables[conflict.table])
        if grant.stays:
            return
        grant.ranges = {}
        if isinstance(conflict, LocalBusy):
            await conflict.wait()
        elif isinstance(conflict, Busy):
            if isinstance(conflict, RangeBusy) or not plan.memory_only:
                await self._committer.drain()
        else:
            grant.since = self._cache.tick()
            if plan.conflicts >= _LOSSES_BEFORE_TURNS and not plan.read_only:
                until = monotonic() + limits.POSTGRES_CONTENDED_SECONDS
                self._contended[plan.name] = until, self._contended_tables(plan) | grant.lost

    async def _take_turn(self, plan: RunPlan, grant: Grant) -> None:
        alone = plan.runs >= _RUNS_BEFORE_OWN_TURN and bool(grant.lost)
        tables = self._contended_tables(plan) if plan.memory_only or alone else set()
        if alone or tables:
            turn = grant.turn = self._committer.next_turn(alone)
            turn.join(tables | grant.lost, plan.runs)
            grant.stays, grant.ranges = False, {}
            await turn.begun.wait()
            grant.since = max(grant.since, turn.since)

    def equip(self, reader: PostgresReader, plan: RunPlan) -> None:
        """Set up the reader of a run."""
        grant: Grant | None = plan.admission
        reader.plan = plan
        if grant is not None:
            grant.stays = False
            if grant.snapshot is not None:
                reader.fetcher = grant.snapshot.fetcher
                return
            reader.fetched_ranges = grant.ranges
            if grant.ranges:
                reader.sources.add(grant)
        # Other handlers could pass an outdated value on, and a reader must not lose again.
        if plan.memory_only and not (plan.read_only and plan.conflicts):
            reader.cache = self._cache
            reader.since = self._cache.tick() if grant is None else grant.since
            reader.trusting = plan.conflicts < _LOSSES_BEFORE_TURNS
            reader.speculates = not (plan.read_only or (grant is not None and grant.is_alone))

    def leave(self, plan: RunPlan) -> None:
        """See `Store.leave`."""
        grant: Grant | None = plan.admission
        if grant is None:
            return
        if grant.snapshot is not None:
            grant.snapshot.release()
            grant.snapshot = None
        if grant.turn is not None and not grant.stays:
            grant.turn.leave()
            grant.turn = None
