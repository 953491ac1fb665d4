"""Runs a node's migrations in the background, and watches the fence (design/schemas.md).

The progress is a stored row that each step reads and writes in its transaction, so any node can
continue after any other. A node leaves the work to the one that made the last step, until the
progress has stalled for a while.

A step's size adapts so that its computing time follows the latency of its commit. While there are
requests, the runner pauses as long as it has worked.
"""

import math
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from time import thread_time
from typing import Any, Protocol

import trio

from ..base import limits
from ..base.loop_health import LoopHealth
from ..context.call_context import SYSTEM, call_scope
from ..errors import UNAVAILABLE, SomaError
from ..model.migration_spec import WrongVersion
from ..storage.hints import hinted, yield_to_requests
from ..storage.interface import TRANSIENT, Reader
from ..txn.host import Host
from ..txn.transaction import CURRENT, Transaction
from .backfill_order import stages
from .cell_migrations import CellMigrations
from .constraints import Constraints
from .coordinator import Migrations
from .history import Fence, held_back, readiness_obstacle
from .progress import CHECKING, PROGRESS, REWRITING, WAITING, MigrationProgress
from .rule_check import NOT_VALIDATED, VALID, RuleCheck, RuleVerdict, affected_rules
from .steps import MigrationStep, awaits_rules, tables_of

Log = Callable[[str], None]
Gate = Callable[[], Awaitable[None]]
"""Returns once a migration may start, which excludes the previous version."""
State = tuple[Fence, MigrationProgress | None]
"""A cell's fence, and the progress of its running migration, or None if there is none."""


class MigrationHost(Host, Protocol):
    """An app with its migrations."""

    migrations: Migrations | None
    loops: LoopHealth


async def run_pending(app: MigrationHost, log: Log) -> None:
    """Run all pending migrations to their end, held ones too, on data that no node serves.

    Raises SomaError if a row fails.
    """
    runners = _runners(app, log)
    for runner in runners:
        await runner.poll()
    offline = _in_order(app, runners, lambda cell: cell.offline)
    for runner, number in (*offline, *_in_order(app, runners, lambda cell: cell.version)):
        while runner.done < number:
            await runner.step(limits.MIGRATION_ROWS, may_start=True)
            if runner.progress is not None and runner.progress.error:
                raise SomaError(runner.progress.error)


async def run_offline(
    app: MigrationHost, log: Log, is_rehearsal: bool = False, gate: Gate | None = None
) -> None:
    """Run the migrations that must finish before the program serves. Raises WrongVersion.

    `gate` is awaited between the check of the rows and the first write. `is_rehearsal` says that
    the data is a copy, so the original can still be repaired with the previous version.
    """
    runners = _runners(app, log)
    for runner in runners:
        await runner.adopt_begun_rewrite()
    for runner, number in _in_order(app, runners, lambda cell: cell.offline):
        await runner.finish_offline(number, is_rehearsal, gate)
    with trio.move_on_after(limits.MIGRATION_RULE_CHECK_SECONDS):
        for runner in runners:
            await runner.check_rules_before_serving()


async def run_migrations(
    app: MigrationHost,
    log: Log,
    on_fenced: Callable[[SomaError], None],
    gate: Gate | None = None,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run the migrations until cancelled, or until this version is fenced.

    It reports its start once it has read the fences. Until then, it raises WrongVersion instead of
    calling `on_fenced`.
    """
    runners = _runners(app, log)
    with trio.move_on_after(limits.MIGRATION_FIRST_POLL_SECONDS):
        for runner in runners:
            await runner.poll()
    task_status.started()
    async with trio.open_nursery() as nursery:

        async def until_fenced(work: Callable[[], Any]) -> None:
            try:
                await work()
            except WrongVersion as error:
                on_fenced(error)
                nursery.cancel_scope.cancel()

        nursery.start_soon(until_fenced, partial(_watch, runners))
        if gate is not None:
            await gate()
        for runner in runners:
            nursery.start_soon(until_fenced, runner.keep_working)


async def _watch(runners: list[CellRunner]) -> None:
    """Poll for as long as anything can change. Raises WrongVersion.

    The cells take turns, since concurrent polls would each open a connection to PostgreSQL.
    """
    while watched := [runner for runner in runners if runner.may_change]:
        await trio.sleep(limits.MIGRATION_POLL_SECONDS)
        for runner in watched:
            await runner.poll_if_due()


def _runners(app: MigrationHost, log: Log) -> list[CellRunner]:
    """Return a runner for each cell, or none if the app has no `Migrations`."""
    migrations = app.migrations
    return (
        [CellRunner(app, migrations, cell, log) for cell in migrations.cells] if migrations else []
    )


def _in_order(
    app: MigrationHost, runners: list[CellRunner], goal: Callable[[CellMigrations], int]
) -> list[tuple[CellRunner, int]]:
    """Return up to which migration each runner works in turn, so that none waits for another."""
    if (migrations := app.migrations) is None:
        return []
    goals = {cell.cell.soma_path: goal(cell) for cell in migrations.cells}
    by_path = dict(zip(goals, runners, strict=True))
    return [(by_path[path], number) for path, number in stages(migrations.declared, goals)]


class CellRunner:
    """Runs the migrations of one cell. Any node may make a step, but nodes avoid competing."""

    def __init__(
        self, app: MigrationHost, migrations: Migrations, cell: CellMigrations, log: Log
    ) -> None:
        self._app = app
        self._migrations = migrations
        self._cell = cell
        self._constraints = Constraints(migrations, cell)
        self._rules = RuleCheck(app, cell, migrations.cells)
        self._unvalidated = cell.version
        """The rules have yet to be validated for the migrations after this one."""
        self._log = log
        self._name = app.new_key()
        self._fence: Fence | None = None
        """The latest fence that this node has seen, or None before the first read."""
        self.progress: MigrationProgress | None = None
        self._progress_changed_at = -math.inf
        self._polled_at = -math.inf
        self._logged_at = -math.inf
        self._logged_state: object = None
        self._recheck = False
        """Whether the next step must restart the check of the rows."""
        self._step_seconds = 0.0
        """The computing time of the latest step, including an estimate for its writes."""
        self._step_rows = 0
        self._has_indexes = False
        self._has_run = False
        """Whether the current step has run already, so that another run is a retry."""
        self._max_step_rows = limits.MIGRATION_ROWS
        """The largest step to try. Large rows may not fit into one commit."""

    @property
    def done(self) -> int:
        """The last migration that is known to have finished."""
        return 0 if self._fence is None else self._fence.done

    @property
    def _is_finished(self) -> bool:
        return self._fence is not None and self._fence.done >= self._cell.version

    @property
    def _awaits_start(self) -> bool:
        """Whether the rows have been checked for a migration that has not started."""
        if self._fence is None or self.progress is None:
            return False
        return self.progress.phase == WAITING and self._fence.started < self.progress.number

    async def _transact(self, body: Callable[[Transaction], Any]) -> Any:
        """Return the result of `body`, in a transaction that sees rows in their stored form."""

        def unwrapped() -> Any:
            self._migrations.transactions -= 1  # The migration's own transactions are no traffic.
            self._migrations.unwrap(CURRENT.get())
            CURRENT.get().unchecked = True  # it sees rows in their stored form
            CURRENT.get().row_limit = 0
            return [body(CURRENT.get())]

        return (await self._app.run(self._cell.cell, False, unwrapped))[0]

    # --- watching ---------------------------------------------------------------------------------

    @property
    def may_change(self) -> bool:
        """Whether a poll can still find anything new."""
        return self._cell.is_shared or not self._is_finished

    async def poll_if_due(self) -> None:
        """Poll during a migration or a deploy, and seldom otherwise. Raises WrongVersion."""
        is_due = trio.current_time() - self._polled_at >= limits.MIGRATION_IDLE_POLL_SECONDS
        if is_due or not self._is_finished or self._migrations.awaits_deploy(self._cell):
            await self.poll()

    async def poll(self) -> None:
        """Read the fence and the progress, and report them. Store the fence if it is missing."""
        cell = self._cell
        self._polled_at = trio.current_time()
        try:
            (fence, is_stored), rows = await hinted(self._app.engine, self._read)
            # An old node that merely lingers must not make the new ones repeat a backfill.
            if not is_stored and not (fence.is_set_back and cell.is_shared):
                fence = await self._transact(self._store_fence)
            self._report_readiness(fence)
            progress = MigrationProgress(**rows[PROGRESS]) if PROGRESS in rows else None
            # Only this node advances the migrations of a local cell, so one read is enough.
            if self._fence is None or (cell.is_shared and not self._is_stale_poll(progress, fence)):
                self._observe(fence, progress)
            elif fence.done < self.done and self._cell.has_fills:
                # Only a transaction can tell a rollback from a replica that lags.
                self._observe(*await self._transact(self._state))
        except WrongVersion:
            raise
        except SomaError as error:
            if error.kind not in TRANSIENT:
                self._log(f"warning: the state of the migrations cannot be read: {error}")
        finally:
            self._report()

    def _read(self, hints: Reader) -> tuple[tuple[Fence, bool], dict[str, Any]]:
        """Return the fence with whether it is stored, and all rows of the migrations' table."""
        rows = {key: entry.value for key, entry in hints.scan(self._cell.table)}
        fence, is_stored = self._cell.fence(hints)
        # Readiness depends on the announcement, so do not wait for a request to notice it.
        if fence.announced > self._cell.announced:
            self._cell.on_announcement(hints)
        return (fence, is_stored), rows

    def _is_stale_poll(self, progress: MigrationProgress | None, fence: Fence) -> bool:
        """Return whether a poll shows only what this node's steps know at least as well."""
        is_older = self._fence is not None and fence.done < self._fence.done
        return is_older or (progress is not None and progress.runner == self._name)

    def _store_fence(self, transaction: Transaction) -> Fence:
        """Return the fence, after storing it if it or its history is missing."""
        fence, is_stored = self._cell.fence(transaction)
        if not is_stored:
            self._cell.store(transaction, fence)
        return fence

    # --- working ----------------------------------------------------------------------------------

    async def keep_working(self) -> None:
        """Do `work`, and again whenever a node of an earlier version has set the fence back."""
        await self.work()
        while self._cell.is_shared and self._cell.has_fills:
            await trio.sleep(limits.MIGRATION_POLL_SECONDS)
            await self.work()

    async def work(self) -> None:
        """Make steps until all migrations are done. Raises WrongVersion."""
        self._cell.is_serving = True
        is_shared = self._cell.is_shared
        min_rows = (
            limits.MIGRATION_FEWEST_SHARED_ROWS if is_shared else limits.MIGRATION_FEWEST_ROWS
        )
        size = min_rows
        busy_until = -math.inf
        seen_transactions = self._migrations.transactions
        # An earlier check may have tested another conversion, or have been followed by a rollback.
        self._recheck = True
        was_waiting = False
        while not self._is_finished:
            is_waiting = self._migrations.awaits_deploy(self._cell)
            if was_waiting and not is_waiting:
                self._recheck = True  # The previous version may have written rows since the check.
            was_waiting = is_waiting
            if self._must_wait():
                await trio.sleep(limits.MIGRATION_POLL_SECONDS)
                continue
            progress_before = self.progress
            began = trio.current_time()
            try:
                await self.step(size, may_start=not self._start_blocker())
            except SomaError as error:
                if isinstance(error, WrongVersion):
                    raise
                self._log(f"warning: a step of a migration failed, and is retried: {error}")
                size = max(1, size // 2)
            if self.progress == progress_before:
                # The migration is held or stuck at a row, or the step has failed.
                await trio.sleep(limits.MIGRATION_POLL_SECONDS)
                continue
            now = trio.current_time()
            has_traffic = self._migrations.transactions > seen_transactions
            seen_transactions = self._migrations.transactions
            if has_traffic:
                busy_until = now + limits.MIGRATION_POLL_SECONDS
            budget = _step_budget(now - began - self._step_seconds, now < busy_until)
            size = max(min_rows, _next_size(self._step_rows, self._step_seconds, budget))
            if _position_of(self.progress) != _position_of(progress_before):
                size = min_rows  # the rows that come next may cost far more
            if has_traffic:  # requests get at least half of the processor
                await trio.sleep(self._step_seconds)
            else:
                await yield_to_requests()

    async def finish_offline(self, number: int, is_rehearsal: bool, gate: Gate | None) -> None:
        """Make steps until migration `number` is done, before the cell serves.

        `gate` and `is_rehearsal` are as in `run_offline`. Raises WrongVersion if a row fails, or
        SomaError.
        """
        self._recheck = True
        while self.done < number:
            if self._must_wait():
                await trio.sleep(0 if self._fence is None else limits.MIGRATION_POLL_SECONDS)
                self._observe(*await self._transact(self._state))
                continue
            size = _next_size(self._step_rows, self._step_seconds, limits.MIGRATION_IDLE_SECONDS)
            await self.step(max(size, limits.MIGRATION_FEWEST_SHARED_ROWS), may_start=gate is None)
            if self._fence is not None and self.progress is not None and self.progress.error:
                advice = f"Correct the {self._kind_of(self.progress)}"
                if is_rehearsal or self._fence.started == self._fence.done:
                    advice += ", or the row with the version before this migration"
                raise WrongVersion(f"{self.progress.error}. {advice}", UNAVAILABLE)
            if gate is not None and self._awaits_start:
                await gate()
                gate = None
            await yield_to_requests()

    def _kind_of(self, progress: MigrationProgress) -> str:
        """Return what the advice for a failure calls the migration's code."""
        migration = self._cell.migrations[progress.number]
        if not migration.backfills:
            return "conversion"
        return "migration" if migration.conversions else "backfill"

    async def adopt_begun_rewrite(self) -> None:
        if self._cell.offline < self._cell.last_rewrite:
            await self._transact(self._resume_rewrite)

    def _resume_rewrite(self, transaction: Transaction) -> None:
        """Finish offline a conversion of jobs that Soma 0.5 has begun so, since it stamps none."""
        entry, cell = transaction.get(self._cell.table, PROGRESS), self._cell
        if entry is not None and entry.value["phase"] == REWRITING:
            cell.offline = max(cell.offline, min(entry.value["number"], cell.last_rewrite))

    async def check_rules_before_serving(self) -> None:
        """Raise WrongVersion if requests would be the first to see rows that violate a rule."""
        if not affected_rules(self._cell, 0):
            return
        (fence, _), rows = await hinted(self._app.engine, self._read)
        # Once the migration is under way, a node must be able to restart and take repairs.
        if PROGRESS in rows:
            return
        if violation := await self._rules.violation(fence.done + 1, fence.done):
            advice = "Correct the conversion, or the rows with the version before this migration"
            raise WrongVersion(f"{violation}. {advice}", UNAVAILABLE)

    async def _validate_rules(self, may_start: bool) -> RuleVerdict:
        """Validate the rules if the next step needs them, which takes several transactions."""
        cell = self._cell
        progress = self.progress
        if not affected_rules(cell, 0 if progress is None else self._unvalidated):
            return VALID
        if progress is None or not awaits_rules(cell, progress, may_start):
            return NOT_VALIDATED
        # An online migration is validated before it starts, and offline ones together at their end.
        done = progress.number - 1 if progress.number > cell.offline else self._unvalidated
        violation = await self._rules.violation(progress.number, done)
        return RuleVerdict(is_validated=True, violation=violation)

    def _state(self, transaction: Transaction) -> State:
        """Return the stored fence and progress.

        Progress with an error counts as None, because the node that stored it has stopped.
        """
        entry = transaction.get(self._cell.table, PROGRESS)
        progress = (
            None if entry is None or entry.value["error"] else MigrationProgress(**entry.value)
        )
        return self._store_fence(transaction), progress

    def _must_wait(self) -> bool:
        """Return whether the fence is still unread, or another node has made progress recently.

        A migration that cannot advance anyway is taken over after twice the usual time.
        """
        if self._fence is None:
            return True
        if self.progress is None or self.progress.runner == self._name or not self._cell.is_shared:
            return False
        is_stuck = self.progress.error or (self.progress.phase == WAITING and self._start_blocker())
        timeout = limits.MIGRATION_TAKEOVER_SECONDS * (2 if is_stuck else 1)
        return trio.current_time() - self._progress_changed_at < timeout

    def _start_blocker(self) -> str:
        """Return why the first unfinished migration may not start, or an empty string."""
        if self._fence is None or self._is_finished or self._fence.started > self._fence.done:
            return ""
        pending = [
            migration
            for number, migration in self._cell.migrations.items()
            if number > self._fence.done
        ]
        if pending[0].hold:
            return "it is marked [hold]"
        if self._migrations.awaits_deploy(self._cell):
            return "the deploy is not complete"
        return ""

    async def step(self, size: int, may_start: bool) -> bool:
        """Make one step of up to `size` rows, and return whether another remains.

        Unless it `may_start`, a migration only checks its rows. Raises SomaError.
        """
        known_done = None if self._fence is None else self._fence.done
        verdict = await self._validate_rules(may_start)
        await self._build_indexes()
        self._cell.backfills.draws.clear()
        with self._step_scope():
            state = await self._commit(size, partial(self._step, may_start, known_done, verdict))
        self._observe(*state)
        self._recheck = False
        self._report()
        return not self._is_finished

    async def _build_indexes(self) -> None:
        """Complete the indexes before a backfill, which would otherwise scan for each row."""
        next_number = self.done + 1
        snapshots = self._cell.backfills.snapshots.items()
        is_needed = any(slot.indexes for (number, _), slot in snapshots if number == next_number)
        if self._has_indexes or not is_needed:
            return
        store: Any = self._app.engine
        if hasattr(store, "build_indexes"):  # on a database server
            await store.build_indexes(lambda _progress: None)
        else:
            while store.index_some():
                await yield_to_requests()
        self._has_indexes = True

    def _step_scope(self) -> AbstractContextManager[object]:
        """Make a step of a backfill a call, so that it takes turns with requests if it is long."""
        migration = self._cell.migrations.get(self.done + 1)
        if migration is None or not (migration.backfills and self._cell.is_serving):
            return nullcontext()
        return call_scope(self._cell.cell.soma_path, f"migration {migration.number}", "", SYSTEM)

    async def _commit(self, size: int, step: Callable[[Transaction], State]) -> State:
        """Commit a step, halving its size until the store accepts it.

        If the store rejects even a single row, record that as the migration's error.
        """
        while True:
            self._step_rows = min(size, self._max_step_rows)
            self._has_run = False
            try:
                state: State = await self._transact(step)
            except SomaError as error:
                if isinstance(error, WrongVersion) or error.kind in TRANSIENT:
                    raise
                self._max_step_rows = max(1, self._step_rows // 2)
                if self._step_rows > 1:
                    continue
                state = await self._transact(partial(self._fail, error))
            else:
                self._max_step_rows += 1
            return state

    def _fail(self, error: SomaError, transaction: Transaction) -> State:
        """Store `error` in the progress row, and return the fence and the progress."""
        fence = self._store_fence(transaction)
        if fence.done >= self._cell.version:  # another node has finished
            return fence, None
        step = MigrationStep(self._cell, self._constraints, transaction, fence, NOT_VALIDATED)
        return fence, step.fail(self._name, error.message)

    def _step(
        self,
        may_start: bool,
        known_done: int | None,
        verdict: RuleVerdict,
        transaction: Transaction,
    ) -> State:
        """Run the body of a step's transaction, and measure its cost.

        `known_done` is the `Fence.done` for which `may_start` was decided, or None if unknown.
        """
        # A retry means that a request has written one of the rows. With fewer, that is less likely.
        if self._has_run:
            self._step_rows = max(1, self._step_rows // 2)
            self._has_run = False
        cell = self._cell
        began = thread_time()
        fence = self._store_fence(transaction)
        progress = None
        if fence.done < cell.version:
            step = MigrationStep(cell, self._constraints, transaction, fence, verdict)
            # If another node has finished a migration meanwhile, the next one may be held.
            may_start = may_start and known_done in (None, fence.done)
            progress = step.run(self._name, self._step_rows, may_start, self._recheck)
            fence, _ = cell.fence(transaction)
        written = sum(len(pending.data) for pending in transaction.writes.values())
        self._step_seconds = thread_time() - began + written * limits.MIGRATION_WRITE_SECONDS
        self._has_run = True
        return fence, progress

    # --- reporting --------------------------------------------------------------------------------

    def _observe(self, fence: Fence, progress: MigrationProgress | None) -> None:
        """Adopt a fence and progress as the latest known, and log the migrations that are done."""
        if progress is not None and progress.number not in self._cell.migrations:
            progress = None  # a newer version is checking its rows
        if self._fence is not None:
            for number in range(self._fence.done + 1, fence.done + 1):
                self._report_end(f"migration {number} of {self._cell.cell.soma_name}")
        if progress != self.progress:
            self._progress_changed_at = trio.current_time()
        # Free the memory that only the check of the rows needs.
        if progress is None or progress.phase != CHECKING:
            self._constraints.forget()
            self._cell.new_keys.clear()
            self._cell.job_arguments.clear()
        self._fence = fence
        self.progress = progress
        self._unvalidated = min(self._unvalidated, fence.done)

    def _report_end(self, title: str) -> None:
        if left_empty := self._cell.backfills.left_empty.take():
            self._log(
                f"warning: {title} has run again after a rollback, and has not filled fields that"
                f" this version had stored as (), such as {left_empty}"
            )
        if outdated := self._cell.backfills.outdated.take():
            self._log(
                f"warning: {title} has run again after a rollback, and has kept fields that it"
                f" would now fill differently, such as {outdated}. If the earlier"
                " version has edited those rows, correct them with `soma eval --write`"
            )
        self._log(f"{title}: done")

    def _report_readiness(self, fence: Fence) -> None:
        """Mark the node as not ready while a held migration keeps a slot from being written."""
        cell = self._cell
        obstacles = self._app.loops.obstacles
        held = held_back(cell.migrations.values(), fence.started)
        obstacle = str(readiness_obstacle(cell.cell.soma_name, held) or "")
        if obstacle and obstacle != obstacles.get(cell):
            self._log(f"warning: the node is not ready, because {obstacle}")
        obstacles[cell] = obstacle

    def _report(self) -> None:
        """Publish the state to the dashboard, and now and then to the log."""
        cell = self._cell
        progress = self.progress
        fence = self._fence
        if fence is None or progress is None:
            self._migrations.status.pop(cell.cell.soma_path, None)
            return
        hints = self._app.engine.hints()
        total = sum(hints.estimate(table) for table in tables_of(cell, progress))
        text = f"{progress.phase}, {progress.rows:,} of about {max(total, progress.rows):,} rows"
        if progress.phase == WAITING:
            blocker = self._start_blocker()
            text = f"checked; waiting because {blocker}" if blocker else "checked"
        elif cell.awaited and progress.phase == CHECKING and not progress.rows:
            text = f"waiting for {cell.awaited}"
        if progress.error:  # it may quote the row
            is_secret = any(table.rules.encrypted for table in cell.tables)
            text = "a row cannot be converted; see the log" if is_secret else progress.error
        self._migrations.status[cell.cell.soma_path] = {
            "cell": cell.cell.soma_name,
            "number": progress.number,
            "phase": "failed" if progress.error else progress.phase,
            "rows": progress.rows,
            "total": max(total, progress.rows),
            "text": text,
            "rollback": fence.started < progress.number,
        }
        state = (
            progress.number,
            progress.phase,
            progress.error,
            progress.phase != CHECKING and self._start_blocker(),
        )
        is_moving = not progress.error and progress.phase != WAITING
        is_due = is_moving and trio.current_time() - self._logged_at >= limits.MIGRATION_LOG_SECONDS
        # `finish_offline` raises the error of an offline migration, so it is not logged here.
        is_raised = progress.error and progress.number <= cell.offline
        if (state != self._logged_state or is_due) and not is_raised:
            self._logged_at = trio.current_time()
            self._logged_state = state
            title = f"migration {progress.number} of {cell.cell.soma_name}"
            advice = f"Fix or delete the row, or deploy another {self._kind_of(progress)}"
            self._log(
                f"error: {progress.error}. {advice}" if progress.error else f"{title}: {text}"
            )


def _position_of(progress: MigrationProgress | None) -> tuple[int, str, int] | None:
    """Return the migration, phase and table that `progress` is at, without the key."""
    return None if progress is None else (progress.number, progress.phase, progress.part)


def _step_budget(waited: float, is_busy: bool) -> float:
    """Return the computing time of the next step, given how long the last one waited to commit.

    `is_busy` says that the node has served requests recently.
    """
    busy = max(limits.MIGRATION_BUSY_SECONDS, waited * limits.MIGRATION_WAIT_SHARE)
    return min(busy if is_busy else math.inf, limits.MIGRATION_IDLE_SECONDS)


def _next_size(size: int, seconds: float, budget: float) -> int:
    """Return the number of rows that fits into a step's time, given the time of the last one.

    The result is at most twice `size`.
    """
    return min(int(size * budget / max(seconds, budget / 2)), limits.MIGRATION_ROWS)
