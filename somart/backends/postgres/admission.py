"""Decides when a transaction runs and what it reads from, so that it is unlikely to run in vain.

* A rerun first waits for the pending writes that it cannot read.
* A handler that keeps losing against other nodes waits for this node's turn (`turns.py`), and a
  call that keeps losing at all gets a turn of its own.
* A handler that only reads gets a snapshot if it has lost or has read much (`snapshots.py`).
* A rerun gets what the last run read in one round trip, so it leaves little time for conflicts.
  A first run gets the rows that its arguments name (`RunPlan.keys`).
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from time import monotonic
from typing import TYPE_CHECKING, Any, Protocol

from ...base import limits
from ...storage.interface import Busy, Prefetching, RunPlan
from .cache import RISK, RowId
from .fetcher import Fetch
from .local_writes import LocalBusy
from .member import ForeignConflict, RangeBusy
from .reader import PostgresReader
from .snapshots import Snapshot
from .table import PostgresTable
from .turns import Turn

if TYPE_CHECKING:
    from .committer import Committer
    from .connection import Pool
    from .fetcher import Fetcher
    from .node_state import NodeState
    from .snapshots import Snapshots

_LOSSES_BEFORE_TURNS = 2
_RUNS_BEFORE_OWN_TURN = 4
_SOURCES_OF_SHORT_RUN = 4


class DatabaseServices(Protocol):
    """The parts of a `Database` that admission uses."""

    tables: dict[str, PostgresTable]
    guards: list[RowId]
    node: NodeState
    fetcher: Fetcher
    committer: Committer
    snapshots: Snapshots
    snapshot_pool: Pool


class Grant:
    """What a call was admitted with, and what its earlier runs have shown.

    Rows cached after the tick `since` were read for this call or later. `reader` is that of
    its last run. `reruns_at_once` means it lost only against a write which it can read, so it
    runs again at once, within its turn and with the ranges that it has.
    """

    __slots__ = ("lost", "reader", "reruns_at_once", "since", "snapshot", "turn")

    def __init__(self, since: int) -> None:
        self.since = since
        self.reader: PostgresReader | None = None
        self.lost: set[PostgresTable] = set()
        self.snapshot: Snapshot | None = None
        self.turn: Turn | None = None
        self.reruns_at_once = False

    @property
    def is_alone(self) -> bool:
        """Whether it has a turn of its own."""
        return self.turn is not None and self.turn.alone and not self.turn.is_over


class Admission(Prefetching):
    """Admits a node's runs to one database. `RunPlan.admission` has a grant for each admission."""

    def __init__(self, database: DatabaseServices) -> None:
        self._tables = database.tables
        self._cache = database.node.cache
        self._fetcher = database.fetcher
        self._committer = database.committer
        self._snapshots = database.snapshots
        self._snapshot_pool = database.snapshot_pool
        self._guards = database.guards
        self._local = database.node.local_writes
        self._contended: dict[Hashable, tuple[float, set[PostgresTable]]] = {}
        """The handlers that take turns: until when, and on which tables."""
        self._slow: set[Hashable] = set()
        """The handlers whose last first run waited for many reads. Only their reruns take turns."""
        self._prefetched: tuple[Fetch, int, int] | None = None
        """For the inline run that is about to begin: its rows, and from before their fetch the tick
        and the number of local commits.
        """
        self._large: dict[Hashable, float] = {}
        """The handlers that read from a snapshot, and until when."""

    def grant_of(self, plan: RunPlan) -> Grant | None:
        grant: Grant | None = plan.admission.get(self) if plan.admission else None
        return grant

    def grant(self, plan: RunPlan) -> Grant:
        """Return a call's grant, which is created if it has none."""
        if plan.admission is None:
            plan.admission = {}
        if (grant := self.grant_of(plan)) is None:
            grant = plan.admission[self] = Grant(self._cache.tick())
        return grant

    def _contended_tables(self, plan: RunPlan) -> set[PostgresTable]:
        until, tables = self._contended.get(plan.name, (0, set()))
        return tables if until and monotonic() < until else set()

    def is_large(self, plan: RunPlan) -> bool:
        """Return whether a handler has recently read much without writing."""
        return plan.name in self._large and monotonic() < self._large[plan.name]

    def wants_snapshot(self, plan: RunPlan) -> bool:
        return plan.read_only and (plan.conflicts > 0 or self.is_large(plan))

    def note_large(self, plan: RunPlan) -> None:
        """Record that a run without writes has read too much to validate it cheaply."""
        self._large[plan.name] = monotonic() + limits.POSTGRES_CONTENDED_SECONDS

    def admits(self, plan: RunPlan) -> bool:
        """See `AdmissionControl.admits`."""
        return not (self.is_large(plan) if plan.read_only else self._contended_tables(plan))

    async def admit(self, plan: RunPlan) -> None:
        """See `AdmissionControl.admit`."""
        await self.recover(plan)
        local_commits = self._local.applied  # from before anything is read
        snapshot = await self._snapshots.share() if self.wants_snapshot(plan) else None
        await self.prepare(plan, snapshot, local_commits)

    async def prepare(self, plan: RunPlan, snapshot: Snapshot | None, local_commits: int) -> None:
        """Wait for a turn if one is needed, and get the reader of the next run ready."""
        grant = self.grant(plan)
        grant.snapshot = snapshot
        if not (plan.read_only or plan.nested) and (grant.turn is None or grant.turn.is_over):
            await self._take_turn(plan, grant)
        last = grant.reader
        fetcher = self._fetcher if snapshot is None else snapshot.fetchers[self._snapshot_pool]
        reader = PostgresReader(fetcher, local_commits, () if snapshot is None else self._guards)
        if last is not None and grant.reruns_at_once:
            reader.inherit(last)
        elif last is not None and (plan.memory_only or plan.sliced or snapshot is not None):
            await reader.prefetch(last)
        elif plan.memory_only and (rows := self._to_fetch(plan, plan.args)):
            await reader.fetch(rows)
        plan.prefetches += bool(reader.sources) and not grant.reruns_at_once
        grant.reader, grant.reruns_at_once = reader, False

    def prefetch(self, plan: RunPlan, args: Sequence[Any], then: Callable[[], None]) -> bool:
        """See `Prefetching.prefetch`."""
        if not (rows := self._to_fetch(plan, args)) or not self.admits(plan):
            return False

        def done() -> None:
            self._prefetched = request, since, local_commits
            try:
                then()
            finally:
                self._prefetched = None

        since, local_commits = self._cache.tick(), self._local.applied
        self._fetcher.submit(request := Fetch(rows, (), done))
        return True

    def _to_fetch(self, plan: RunPlan, args: Sequence[Any]) -> list[RowId]:
        """Return the rows of `RunPlan.keys` that a first run would not take from the cache."""
        if plan.keys is None:
            return []
        rows = [(self._tables[table.name], key) for table, key in plan.keys(args)]
        return self._cache.untrusted(rows, RISK)

    async def recover(self, plan: RunPlan) -> None:
        """Learn from the last run's conflict, and wait for what it cannot get past."""
        conflict, grant = plan.conflict, self.grant(plan)
        if conflict is None:
            return
        if conflict.table in self._tables:
            grant.lost.add(self._tables[conflict.table])
        if grant.reruns_at_once:
            return
        if isinstance(conflict, LocalBusy):
            await conflict.wait()
        elif isinstance(conflict, Busy):
            if isinstance(conflict, RangeBusy) or not plan.memory_only:
                await self._committer.drain()
        else:
            grant.since = self._cache.tick()
            if isinstance(conflict, ForeignConflict):
                self._note_loss(plan, grant)

    def _note_loss(self, plan: RunPlan, grant: Grant) -> None:
        """Start taking turns after two losses, or after one if the last turns have just ended."""
        now, period = monotonic(), limits.POSTGRES_CONTENDED_SECONDS
        until, tables = self._contended.get(plan.name, (0, set()))
        tables = tables if now < until + period else set()
        if (tables or plan.conflicts >= _LOSSES_BEFORE_TURNS) and not plan.read_only:
            self._contended[plan.name] = now + period, tables | grant.lost

    def awaited_turn(self, plan: RunPlan) -> PostgresTable | None:
        """Return a contended table if a first run should leave the commit to a rerun in a turn.

        Its writes would wait for the other nodes' turns, be rejected, and take their readers along.
        """
        grant = self.grant_of(plan)
        if grant is None or grant.turn is not None or plan.runs or plan.nested:
            return None
        return next(iter(self._contended_tables(plan)), None) if plan.memory_only else None

    async def _take_turn(self, plan: RunPlan, grant: Grant) -> None:
        alone = plan.runs >= _RUNS_BEFORE_OWN_TURN and bool(grant.lost)
        is_short = plan.memory_only and (plan.runs or plan.name not in self._slow)
        tables = self._contended_tables(plan) if is_short or alone else set()
        if alone or tables:
            turn = grant.turn = self._committer.next_turn(alone)
            turn.join(tables | grant.lost)
            grant.reruns_at_once = False
            await turn.begun.wait()
            grant.since = max(grant.since, turn.since)

    def reader_for(self, plan: RunPlan) -> PostgresReader:
        """Return the reader of a run that has been admitted."""
        grant = self.grant_of(plan)
        reader = (grant and grant.reader) or PostgresReader(self._fetcher, self._local.applied)
        reader.plan = plan
        is_exact = reader.fetcher is not self._fetcher or (plan.read_only and plan.conflicts)
        # Other handlers could pass an outdated value on, and a reader must not lose again.
        if (plan.memory_only or plan.sliced) and not is_exact:
            reader.cache = self._cache
            reader.since = self._cache.tick() if grant is None else grant.since
            if self._prefetched is not None:
                request, reader.since, reader.local_commits = self._prefetched
                self._prefetched = None
                reader.receive(request)
                plan.prefetches += 1
            reader.risk = RISK if plan.conflicts < _LOSSES_BEFORE_TURNS else 0.0
            is_alone = grant is not None and grant.is_alone
            reader.speculates = not (plan.read_only or plan.sliced or is_alone)
        return reader

    def dismiss(self, plan: RunPlan) -> None:
        """Forget a call that has left, and whose next run is not expected in this database."""
        if (turn := plan.admission.pop(self).turn) is not None:
            turn.leave()

    def leave(self, plan: RunPlan) -> None:
        """See `AdmissionControl.leave`."""
        grant = self.grant_of(plan)
        if grant is None:
            return
        if grant.reader is not None and not plan.runs:
            is_slow = len(grant.reader.sources) > _SOURCES_OF_SHORT_RUN
            (self._slow.add if is_slow else self._slow.discard)(plan.name)
        if grant.snapshot is not None:
            grant.snapshot.release()
            grant.snapshot = None
        if grant.turn is not None and not grant.reruns_at_once:
            grant.turn.leave()
            grant.turn = None
