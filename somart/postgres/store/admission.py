"""Decides when a transaction runs and what it reads from, so that it is unlikely to run in vain.

* A first run of a handler with a read plan gets all its data from one statement (`statements`).
* A run that may write queues for the rows that other runs are updating (`row_holds.py`).
* A rerun first waits for the pending writes that it cannot read.
* A call that keeps losing gets a turn at its rows, so that it cannot starve (`turns.py`).
* Calls that consume the same range rerun one by one, and newcomers queue behind them.
* A call that only reads gets a snapshot if it has lost or has read much (`snapshots.py`). After a
  loss, its handler's next calls read pending writes and are validated in the commit queue.
* A rerun gets what the last run read in one round trip, so it leaves little time for conflicts.
  A first run gets the rows that its arguments name (`RunPlan.keys`).
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from time import monotonic
from typing import Any, Protocol

from ...core.base import limits
from ...core.context.call_context import CAUSE, CallerIdentity
from ...core.errors import SomaError
from ...core.storage.interface import QUICK_MODES, Busy, Conflict, Mode, Prefetching, RunPlan
from .batches.local_writes import LocalBusy
from .batches.locks import turn_lock
from .batches.member import Member, Outcome, Overtaken, Rivalry
from .batches.turns import Queued, Turn
from .cached.cache import RISK
from .layout.table import PostgresTable, RowId, in_table
from .reads.fetcher import Fetch, Fetcher
from .reads.reader import PostgresReader
from .reads.snapshots import Snapshot, Snapshots
lazy from ...core.txn.host import Host
lazy from .batches.node_state import NodeState
lazy from .commits.committer import Committer
lazy from .connections.connection import Pool
lazy from .statements.handlers import Fetched, HandlerStatements

_LOSSES_WITH_CACHE = 2
_RUNS_BEFORE_TURN = 4
"""Twice as many while another call has one, whose commit usually lets the node's others win too."""


class DatabaseServices(Protocol):
    """The parts of a `Database` that admission uses."""

    tables: dict[str, PostgresTable]
    guards: list[RowId]
    node: NodeState
    fetcher: Fetcher
    committer: Committer
    snapshots: Snapshots
    snapshot_pool: Pool
    statements: HandlerStatements


class Grant:
    """What a call was admitted with, and what its earlier runs have shown.

    Rows cached after the tick `since` were read for this call or later. `reader` is that of
    its last run, and `lost` has the tables on which it has conflicted.
    """

    __slots__ = ("had_turn", "lost", "reader", "since", "snapshot", "turn")

    def __init__(self, since: int) -> None:
        self.since = since
        self.reader: PostgresReader | None = None
        self.lost: set[PostgresTable] = set()
        self.snapshot: Snapshot | None = None
        self.turn: Turn | None = None
        self.had_turn = False

    @property
    def has_turn(self) -> bool:
        return self.turn is not None and not self.turn.ended.is_set()

    def contested_rows(self) -> list[RowId]:
        """Return what the last run has read of the `lost` tables, for a `Turn`.

        That is a prefix or a whole table if the next run may depend on other rows of it.
        """
        if self.reader is None or self.had_turn:
            return [(table, None) for table in self.lost]
        rows = [row for row in self.reader.reads if row[0] in self.lost]
        ranged: set[PostgresTable] = set()
        for read in self.reader.ranges.values():
            if read.scope is None or not read.scope.prefix or len(read.tables) > 1:
                ranged.update(read.tables)
            elif (table := read.tables[0]) in self.lost:
                rows += [(table, key) for key in (read.scope.name, *read.seen)]
        keyed = {table for table, _ in rows if len(rows) <= limits.POSTGRES_KEY_LOCKS} - ranged
        return [
            *(row for row in rows if row[0] in keyed),
            *((table, None) for table in self.lost - keyed),
        ]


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
        self._holds = database.node.holds
        self._queued: dict[Hashable, float] = {}
        """The read-only handlers that are validated in the commit queue, and until when."""
        self._prefetched: tuple[Fetch, int, int] | None = None
        """For the inline run that is about to begin: its rows, and from before their fetch the tick
        and the number of local commits.
        """
        self._reruns: dict[Hashable, RunPlan] = {}
        """The call that is running again for each `Rivalry`."""
        self._large: dict[Hashable, float] = {}
        """The handlers that read from a snapshot, and until when."""
        self._statements = database.statements
        self._planned: dict[RunPlan, PostgresReader] = {}
        """The readers of the runs that are about to begin with the result of a statement."""

    def attach(self, app: Host) -> None:
        """See `UsesReadPlans.attach`."""
        self._statements.app = app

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

    def is_large(self, plan: RunPlan) -> bool:
        """Return whether a handler has recently read much without writing."""
        return plan.name in self._large and monotonic() < self._large[plan.name]

    def wants_snapshot(self, plan: RunPlan) -> bool:
        return plan.read_only and (plan.conflicts > 0 or self.is_large(plan))

    def is_expensive(self, plan: RunPlan) -> bool:
        """Return whether a call's next run is likely to keep a connection busy for long."""
        grant = self.grant_of(plan)
        ranges = grant.reader.ranges.values() if grant and grant.reader else ()
        return self.is_large(plan) or self._fetcher.is_slow(ranges)

    def note_large(self, plan: RunPlan) -> None:
        """Record that a run without writes has read too much to validate it cheaply."""
        self._large[plan.name] = monotonic() + limits.POSTGRES_CONTENDED_SECONDS

    def validate(self, plan: RunPlan, member: Member) -> Outcome:
        """Validate a run without effects beside the commit queue."""

        def note_loss() -> None:
            if isinstance(member.outcome.failure, Conflict):
                self._queued[plan.name] = monotonic() + limits.POSTGRES_CONTENDED_SECONDS

        # In the commit queue, a slow range would hold up all writes.
        if member.ranges and not self._fetcher.is_slow(member.ranges):
            member.outcome.when_done(note_loss)
        return self._fetcher.validate(member)

    def admits(self, plan: RunPlan) -> bool:
        """See `AdmissionControl.admits`."""
        return not (plan.read_only and self.is_large(plan))

    async def admit(self, plan: RunPlan) -> None:
        """See `AdmissionControl.admit`."""
        if plan.read_only and not plan.runs and (cause := CAUSE.get()) is not None:
            fetched = await self._statements.fetch(plan, cause.caller)
            if isinstance(fetched, SomaError):
                raise fetched
            if fetched is not None:
                self._planned[plan] = fetched
                return
        await self.recover(plan)
        local_commits = self._local.applied  # from before anything is read
        snapshot = None
        if self.wants_snapshot(plan):
            snapshot = await self._snapshots.share(self.is_expensive(plan))
        await self.prepare(plan, snapshot, local_commits)

    async def prepare(self, plan: RunPlan, snapshot: Snapshot | None, local_commits: int) -> None:
        """Wait for a turn if one is needed, and get the reader of the next run ready."""
        grant = self.grant(plan)
        grant.snapshot = snapshot
        if grant.lost and not (plan.read_only or plan.nested):
            await self._take_turn(plan, grant)
        at_once = isinstance(plan.conflict, Overtaken) and grant.turn is None
        at_once = at_once and plan.mode in QUICK_MODES and snapshot is None
        last = grant.reader
        fetcher = self._fetcher if snapshot is None else snapshot.fetchers[self._snapshot_pool]
        reader = PostgresReader(fetcher, local_commits, () if snapshot is None else self._guards)
        if last is not None and at_once:
            if plan not in self._reruns.values():  # else rivals have consumed what it has fetched
                reader.inherit(last)
        elif last is not None and (plan.mode is not Mode.WAITING or snapshot is not None):
            await reader.prefetch(last)
        elif plan.mode in QUICK_MODES and (rows := self._to_fetch(plan, plan.args)):
            await reader.fetch(rows)
        plan.prefetches += bool(reader.sources) and not at_once
        grant.reader = reader

    async def _take_turn(self, plan: RunPlan, grant: Grant) -> None:
        """Give a call that starves its turn, or let a rival that has one go first."""
        turns = self._committer.turns
        if plan.runs < _RUNS_BEFORE_TURN and not turns.wanted:
            return
        rows = grant.contested_rows()
        locks = {turn_lock(*row) for row in rows}
        rivals = [turn for turn in turns.wanted if turn.locks & locks]
        if plan.runs >= _RUNS_BEFORE_TURN * (2 if rivals else 1):
            grant.turn, grant.had_turn = turns.request(rows), True
            await grant.turn.begun.wait()
            grant.since = self._cache.tick()
        elif rivals:
            await rivals[-1].ended.wait()

    def overtakes(self, plan: RunPlan, member: Member) -> bool:
        """Return whether a member would make a rerun that is still reading lose again."""
        rerun = self._reruns.get(member.rivalry, plan) if self._reruns else plan
        # A row's queue orders its runs already, and each of them would lose in turn.
        return rerun is not plan and not any(map(self._holds.has_queued, (plan, rerun)))

    def send_statement(
        self,
        plan: RunPlan,
        args: Sequence[Any],
        caller: CallerIdentity | None,
        then: Callable[[], None],
    ) -> bool:
        """See `UsesReadPlans.send_statement`."""

        def begin(fetched: Fetched) -> None:
            if isinstance(fetched, PostgresReader):
                self._planned[plan] = fetched
            try:
                then()
            finally:
                self._planned.pop(plan, None)

        self._planned.pop(plan, None)  # inline calls share their plan, and this one is later
        return self.admits(plan) and self._statements.submit(plan, args, caller, begin)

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
        rows = [in_table(self._tables[row[0].name], row) for row in plan.keys(args)]
        return self._cache.untrusted(rows, RISK)

    async def recover(self, plan: RunPlan) -> None:
        """Learn from the last run's conflict, and wait for what it cannot get past."""
        conflict, grant = plan.conflict, self.grant(plan)
        if conflict is None:
            return
        if conflict.table in self._tables:
            grant.lost.add(self._tables[conflict.table])
        if isinstance(conflict, LocalBusy):
            await conflict.wait()
        elif isinstance(conflict, Queued):
            await self._committer.turns.wait(conflict)
            grant.since = self._cache.tick()
        elif isinstance(conflict, Busy):
            if isinstance(conflict.row, Rivalry) and plan.mode in QUICK_MODES and not plan.nested:
                self._reruns[conflict.row] = plan
            if not isinstance(conflict, Overtaken):
                await self._committer.wait_for_writes(conflict.table)
        else:
            grant.since = self._cache.tick()

    def reader_for(self, plan: RunPlan) -> PostgresReader:
        """Return the reader of a run that has been admitted."""
        if (planned := self._planned.pop(plan, None)) is not None:
            planned.plan = plan
            plan.prefetches += 1
            return planned
        grant = self.grant_of(plan)
        reader = (grant and grant.reader) or PostgresReader(self._fetcher, self._local.applied)
        reader.plan = plan
        is_exact = reader.fetcher is not self._fetcher or (plan.read_only and plan.conflicts)
        # Other handlers could pass an outdated value on, and a reader must not lose again.
        if plan.mode is not Mode.WAITING and not is_exact:
            reader.cache = self._cache
            reader.since = self._cache.tick() if grant is None else grant.since
            if self._prefetched is not None:
                request, reader.since, reader.local_commits = self._prefetched
                self._prefetched = None
                reader.receive(request)
                plan.prefetches += 1
            has_turn = grant is not None and grant.has_turn
            reader.risk = 0.0 if has_turn or plan.conflicts >= _LOSSES_WITH_CACHE else RISK
            reader.assumes = not has_turn
            is_queued = not plan.read_only or monotonic() < self._queued.get(plan.name, 0)
            if is_queued and not (plan.mode is Mode.SLICED or has_turn):
                reader.pending = self._committer.pending
                # The holder of a row could be waiting for a nested or an exclusive run.
                if not (plan.read_only or plan.nested or plan.exclusive):
                    reader.holder = self._holds.holder(plan)
                    reader.holder.reads.append(reader.reads)
        return reader

    def leave(self, plan: RunPlan) -> None:
        """See `AdmissionControl.leave`."""
        self._planned.pop(plan, None)
        self._holds.release(plan)
        if isinstance(plan.conflict, Busy) and self._reruns.get(plan.conflict.row) is plan:
            del self._reruns[plan.conflict.row]
        if (grant := self.grant_of(plan)) is None:
            return
        if grant.snapshot is not None:
            grant.snapshot.release()
        if grant.turn is not None:
            grant.turn.leave()
        grant.snapshot = grant.turn = None
