"""Admits a run to the databases that it is likely to use. Each has its own `Admission`.

A first run that only reads gets one statement if its read plan has a shard key.
Any other is expected in the database of the first sharded key that its arguments name, and a
rerun in those of the last run. A wrong guess costs only time.
"""

from collections.abc import Callable, Hashable, Sequence
from typing import Any

from ...core.context.call_context import CAUSE, CallerIdentity
from ...core.errors import SomaError
from ...core.storage.interface import Prefetching, RunPlan
from ..store.administration.catalog import PLACEMENT
from ..store.batches.local_writes import LocalBusy
from ..store.reads.reader import PostgresReader
from ..store.statements.reader import StatementReader
from .layout import Names, in_order
from .reader import ShardedReader
from .statement_reader import ShardStatementReader
from .statement_routing import StatementRouting
lazy from ..store.statements.handlers import Fetched, HandlerStatements
lazy from .databases import Databases


class ShardedAdmission(Prefetching):
    """Admission to several databases. `RunPlan.admission` has the last reader under this key."""

    def __init__(self, databases: Databases) -> None:
        self._databases = databases
        self._node = databases.node
        self._prefetched = ""
        """The database of the inline run that is about to begin."""
        self._routings: dict[Hashable, StatementRouting] = {}
        self._planned: dict[RunPlan, tuple[str, Fetched]] = {}
        """The database and the statement's result for each run that is about to begin with one."""

    def attach(self, app: Any) -> None:
        """See `UsesReadPlans.attach`."""
        self._databases.first.statements.app = app
        self._databases.shard_fields = lambda name: (
            app.rules.shard_fields(name) if app.rules else ()
        )

    def _statement_target(
        self, plan: RunPlan, args: Sequence[Any], caller: CallerIdentity | None
    ) -> str:
        """Return the available database that should get a call's statement, or ""."""
        databases = self._databases
        first = databases.first.statements
        if first.app is None or (handler := first.handler(plan)) is None:
            return ""
        if plan.name not in self._routings:
            self._routings[plan.name] = StatementRouting(first.app, handler.terms)
        values = handler.given.values(args, caller)
        routing = self._routings[plan.name]
        name = routing.database(databases.placement, values, databases.shard_fields)
        return name if databases.available([name]) else ""

    def _statements_of(self, name: str) -> HandlerStatements:
        statements = self._databases.shards[name].statements
        statements.app = self._databases.first.statements.app  # a shard can join at any time
        return statements

    def send_statement(
        self,
        plan: RunPlan,
        args: Sequence[Any],
        caller: CallerIdentity | None,
        then: Callable[[], None],
    ) -> bool:
        """See `UsesReadPlans.send_statement`."""

        def begin(fetched: Fetched) -> None:
            self._planned[plan] = name, fetched
            try:
                then()
            finally:
                self._planned.pop(plan, None)

        self._planned.pop(plan, None)  # inline calls share their plan, and this one is later
        name = self._statement_target(plan, args, caller) if self.admits(plan) else ""
        return bool(name) and self._statements_of(name).submit(plan, args, caller, begin)

    async def _fetch_statement(self, plan: RunPlan, caller: CallerIdentity | None) -> bool:
        """Return whether a run can begin with the result of a statement. Raises SomaError."""
        if not (name := self._statement_target(plan, plan.args, caller)):
            return False
        fetched = await self._statements_of(name).fetch(plan, caller)
        if isinstance(fetched, SomaError):
            raise fetched
        self._planned[plan] = name, fetched
        return fetched is not None and fetched.placement == self._databases.placement.number

    def _guess(self, plan: RunPlan, args: Sequence[Any]) -> str:
        """Return the available database that a call will probably use, or ""."""
        placement = self._databases.placement
        if plan.keys and args:
            for table, key in plan.keys(args):
                if placement.is_sharded(table.name):
                    owner = placement.sources(table.name, key)[0]
                    return owner if self._databases.available([owner]) else ""
        return ""

    def admits(self, plan: RunPlan) -> bool:
        """See `AdmissionControl.admits`."""
        return all(shard.admission.admits(plan) for shard in self._databases.shards.values())

    def prefetch(self, plan: RunPlan, args: Sequence[Any], then: Callable[[], None]) -> bool:
        """See `Prefetching.prefetch`."""
        if not (name := self._guess(plan, args)):
            return False

        def done() -> None:
            self._prefetched = name
            try:
                then()
            finally:
                self._prefetched = ""

        return self._databases.shards[name].admission.prefetch(plan, args, done)

    async def admit(self, plan: RunPlan) -> None:
        """See `AdmissionControl.admit`."""
        cause = CAUSE.get() if plan.read_only and not plan.runs else None
        if cause is not None and await self._fetch_statement(plan, cause.caller):
            return
        if plan.admission is None:
            plan.admission = {}
        last: ShardedReader | None = plan.admission.get(self)
        if last is not None and plan.conflict is not None:
            await self._learn(last, plan.conflict.table)
        names = self._first_names(plan) if last is None else self._next_names(last)
        admissions = [self._databases.shards[name].admission for name in names]
        for unused in set(plan.admission).difference(admissions, [self]):
            del plan.admission[unused]
        if isinstance(plan.conflict, LocalBusy):
            await plan.conflict.wait()
        for admission in admissions:
            await admission.recover(plan)
        local_commits, snapshot = self._node.local_writes.applied, None
        if any(admission.wants_snapshot(plan) for admission in admissions):
            is_expensive = any(admission.is_expensive(plan) for admission in admissions)
            snapshot = await self._databases.snapshots(names).share(is_expensive)
        try:
            for admission in admissions:
                await admission.prepare(plan, snapshot and snapshot.retained(), local_commits)
        finally:
            if snapshot is not None:
                snapshot.release()

    def _first_names(self, plan: RunPlan) -> Names:
        if name := self._guess(plan, plan.args):
            return (name,)
        databases = self._databases
        names = databases.available(databases.placement.members) if plan.read_only else []
        return tuple(name for name in names if databases.shards[name].admission.is_large(plan))

    def _next_names(self, last: ShardedReader) -> Names:
        return in_order((*self._databases.available(last.anchors or last.parts),))

    async def _learn(self, last: ShardedReader, table: str) -> None:
        """Drop what has made a run lose on a table, if no database's admission knows of it."""
        if table == PLACEMENT:
            await self._databases.refresh(last.parts)
        elif last.placement.is_reference(table) and last.home in last.parts:
            for row in last.parts[last.home].reads:
                if row[0].name == table:
                    self._node.cache.forget(row)

    def begin(self, plan: RunPlan) -> ShardedReader:
        """See `Store.begin`."""
        databases = self._databases
        target, fetched = self._planned.pop(plan, ("", None))
        if isinstance(fetched, StatementReader) and fetched.placement == databases.placement.number:
            fetched.local = self._node.local_reader()
            plan.prefetches += 1
            return ShardStatementReader(databases, fetched, plan, target)
        own = PostgresReader(databases.first.fetcher, self._node.local_writes.applied)
        own.local = self._node.local_reader()
        last = None if plan.admission is None else plan.admission.get(self)
        home = next(iter(last.anchors), "") if last else self._guess(plan, plan.args)
        reader = ShardedReader(databases, own, plan, home or target or self._prefetched)
        if plan.admission is not None:
            plan.admission[self] = reader
        return reader

    def hints(self) -> ShardedReader:
        """See `Store.hints`."""
        own = PostgresReader(self._databases.first.fetcher)
        own.local = self._node.local.hints()
        return ShardedReader(self._databases, own, None)

    def leave(self, plan: RunPlan) -> None:
        """See `AdmissionControl.leave`."""
        self._planned.pop(plan, None)
        for admission in plan.admission or ():
            if admission is not self:
                admission.leave(plan)
