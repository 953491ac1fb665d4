"""An ordinary node that repeats the steps of a counterexample (design/verifier.md).

It shares only the generated code and the stubs with the search. Its calls, jobs and timers commit
to the embedded store.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import replace
from inspect import isawaitable
from pathlib import Path
from types import MethodType
from typing import Any

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.context.call_context import SYSTEM, Identity, call_scope
from somart.core.context.external_effects import begin_effect
from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.executor.job_binding import find_handler, is_outside
from somart.core.jobs.outbox_feed import JobRef
from somart.core.jobs.timers import RUN, apply_decision, schedule_of
from somart.core.jobs.transactions import transact
from somart.core.model.program_spec import TimerInfo
from somart.core.schema.start import check_schema_once
from somart.core.storage.rows import TableEntry
from somart.core.txn.cell import Cell
from somart.core.txn.outbox.job_outbox import FAILURE, Job, job_entry
from somart.core.txn.outcomes.error_responses import with_error_rollback
from somart.core.txn.program import ProgramSpec, served_cell
from somart.core.txn.transaction import CURRENT, Transaction
from somart.core.validation.handler_signature import start_hook
from somart.core.values.each_steps import Steps

from ..model.actions import VIA, request_of
from ..model.drawn_settings import DrawnSettings
from ..model.external_stubs import ReplayStubs
from ..model.rejections import rejecting_rule, watch_aborted_runs
from ..model.timer_actions import job_description
from ..model.trace_step import JOB, NO_RESPONSE, TraceEvent
from ..model.work_log import TimerRun
from .replay_plan import PlannedStep, Rows
from .stepped_jobs import ClaimResult, Delayed, SteppedJobs


class Divergence(Exception):
    """The node does not do what the search has predicted. The argument says how."""


def _ignore(_: object) -> None:
    """Discard a line of the log, or the error of a timer."""


class ReplayNode:
    """One node, whose data is in `folder` or else in memory. `prepare` sees each new app.

    Unless the program `depends_on_time`, the node may wait for whatever is not due yet.
    """

    app: App

    def __init__(
        self,
        spec: ProgramSpec,
        stubs: ReplayStubs,
        folder: Path | None,
        prepare: Callable[[App], None],
        depends_on_time: bool,
    ) -> None:
        self._spec = spec
        self._stubs = stubs
        self._folder = folder
        self._prepare = prepare
        self._depends_on_time = depends_on_time
        self._resources = ExitStack()
        self._interrupted: tuple[Cell, Steps] | None = None
        self._failures: list[BaseException] = []
        """The errors for which the node has rolled a transaction back, or aborted a run."""
        self.rules_against_jobs: set[str | None] = set()
        """The rules whose rejection has made a job or a timer fail."""
        self.response: object = None
        """The result of the last call, or the value of its error."""

    async def start(self, runs_hook: bool = True) -> None:
        """Start the node, or restart it. The start hook runs only with `runs_hook`."""
        self.close()
        engine = StandaloneEngine(self._folder, clock=self._stubs.wall)
        engine.notify = _ignore
        app = self.app = self._resources.enter_context(
            (self._spec.app_class or App)(self._spec, engine)
        )
        if self._spec.settings:
            app.settings = DrawnSettings(self._spec, self._stubs)
        if app.rules is not None:  # a counterexample shows what the other checks would prevent
            app.rules.check_only_enforced()
        self._watch_failures(app)
        self._prepare(app)
        self._timers = schedule_of(app, _ignore).timers if app.has_timers else []
        self.tables = {table.name: table for table in engine.tables}
        self._timers_run: list[TimerInfo] = []
        await engine.load()
        await (await check_schema_once(app, _ignore)).build_indexes()
        self.jobs = SteppedJobs(app)
        cell = served_cell(self._spec)
        if runs_hook and cell and (hook := start_hook(cell.soma_handlers)):
            with suppress(SomaError):
                await app.invoke(cell.soma_name, hook, [], caller=SYSTEM)

    def _watch_failures(self, app: App) -> None:
        """Collect the errors that end a transaction or a run, whichever checks have failed."""
        abort = app.loop._abort

        def aborted(transaction: Transaction, error: Exception) -> object:
            self._failures.append(error)
            return abort(transaction, error)

        vars(app.loop).update(_abort=aborted)
        watch_aborted_runs(app, self._failures.append)

    def close(self) -> None:
        self._resources.close()

    async def take(self, step: PlannedStep) -> None:
        """Take a planned step: its timers and job, then its call or restart. Raises Divergence."""
        event = step.event
        self._stubs.begin_step(event.script, step.generated)
        self._failures.clear()
        for run in step.work:
            if isinstance(run, TimerRun):
                await self._run_timer(run, event)
            else:
                await self._run_job(run, step)
        self.rules_against_jobs.update(rejecting_rule(self.app, error) for error in self._failures)
        self._stubs.advance(step.time)
        if event.is_restart:
            await self.start()
        elif event.handler:
            await self._call(step)
        elif event.kind == "resumption" and self._interrupted:
            cell, rest = self._interrupted
            with suppress(SomaError):
                await transact(self.app, cell, lambda: rest)

    async def run_everything_after(self, span: int) -> None:
        """Wait for `span` milliseconds, and run each job and timer that is then due."""
        self._stubs.advance(self._stubs.wall() + span)
        self._stubs.begin_step((), ())
        for ref, _ in self.jobs.pending():
            if ref in dict(self.jobs.pending()) and await self._may_start(ref):
                await self.jobs.attempt(ref)
        for timer in self._timers:
            if timer.stay or timer.info.kind == "every" or timer.info not in self._timers_run:
                await apply_decision(self.app, timer, RUN, _ignore)

    async def receive(self, rows: Rows) -> None:
        """Store what replication delivers, which no rule can reject."""

        def write() -> None:
            CURRENT.get().unchecked = True
            for (name, key), row in rows.items():
                if name in self.tables:  # the others exist only in the search
                    entry = None if row is None else TableEntry(row.value, row.written, row.expires)
                    CURRENT.get().write(self.tables[name], key, entry)

        if rows:
            await transact(self.app, self.app.top_level[0], write)

    # --- Calls and timers -------------------------------------------------------------------------

    async def _call(self, step: PlannedStep) -> None:
        """Make a client's call. Raise Divergence unless it fails or succeeds as predicted."""
        event = step.event
        cell = self.app.cells[step.event.cell]
        info = cell.soma_handlers[event.handler]
        given = iter(event.args)
        request = request_of(info, step.caller or Identity(), event.args)
        args = [request if name in info.requests else next(given) for name in info.params]
        caller = SYSTEM if info.runs_as == "system" else step.caller
        error = None
        with (
            self._interrupting(cell, info.method, event),
            call_scope(cell.soma_path, info.name, VIA, caller),
        ):
            try:
                method = with_error_rollback(info, getattr(cell, info.method))
                self.response = await self.app.run(cell, info.is_async, method, args)
            except SomaError as rejection:
                error = rejection
                self.response = rejection.value
        if (error is not None) != step.is_rejected:
            raise Divergence(f"`{event.short}` {f'fails ({error})' if error else 'succeeds'}")

    async def _run_timer(self, run: TimerRun, event: TraceEvent) -> None:
        """Run an `every` or `after` block, or one entity's state timeout, at the planned time."""
        cell = self.app.cells[run.cell]
        info = cell.soma_timers[run.index]
        timer = next(timer for timer in self._timers if timer.info is info)
        self._stubs.advance(run.time)
        self._timers_run.append(info)
        with self._interrupting(cell, info.method, event):
            if timer.stay is None:
                await apply_decision(self.app, timer, RUN, _ignore)
            elif run.entity is not None:
                await timer.stay.run_one(timer.runs, _ignore, run.entity)

    @contextmanager
    def _interrupting(self, cell: Cell, method: str, event: TraceEvent) -> Iterator[None]:
        """Let a handler run only the batches of its `each` that come before other steps."""

        def first_part(plan: Any) -> Any:
            if type(plan) is not Steps:
                return plan
            first, rest = plan.split(event.stopped - 1)
            self._interrupted = cell, rest
            return first

        with _changing_result(cell, method, first_part) if event.stopped else nullcontext():
            yield

    # --- Jobs -------------------------------------------------------------------------------------

    async def _run_job(self, expected: Job, step: PlannedStep) -> None:
        """Run one stage of a job: its first attempt and, if that is retried, its last.

        The search has run only the last attempt.
        """
        outcomes = [draw.value for draw in step.event.draws if draw.kind == JOB]
        is_lost = NO_RESPONSE in outcomes
        was_interrupted = False in outcomes
        ref, job = await self._claim(job_description(self.app, expected), was_interrupted)
        self._stubs.begin_step(step.event.script, step.generated)
        await self._attempt(ref, job, step.event, is_lost)
        retry = dict(self.jobs.pending()).get(ref)
        if retry and retry.stage == job.stage and retry.policy.tries:
            # The attempts in between would fail like the first.
            await self._replace(ref, replace(retry, tried=retry.policy.tries - 1))
            if not await self._may_start(ref):
                raise Divergence(f"{step.event.short}, but its retry cannot")
            self._stubs.begin_step(step.event.script, step.generated)
            await self._attempt(ref, job, step.event, is_lost)

    async def _claim(self, description: str, was_interrupted: bool) -> tuple[JobRef, Job]:
        """Claim a pending job with this description. Raises Divergence if none may start."""
        jobs = self.jobs.pending()
        alike = [(ref, job) for ref, job in jobs if job_description(self.app, job) == description]
        for ref, job in alike:
            is_early = self._depends_on_time and job.due > self._stubs.wall() and not job.tried
            if was_interrupted and not is_early:  # the node of an earlier attempt has stopped
                await self._replace(ref, job.interrupted())
            if not is_early and await self._may_start(ref):
                return ref, job
        reason = (
            "it is not due, or a job ahead of it must end first" if alike else "it has no such job"
        )
        raise Divergence(f"a node cannot take the step `{description}`: {reason}")

    async def _may_start(self, ref: JobRef) -> bool:
        """Claim a job, and return whether that is possible after any wait or overtaking."""
        while True:
            result = await self.jobs.claim(ref)
            if isinstance(result, ClaimResult):
                return result is ClaimResult.CLAIMED
            if isinstance(result, Delayed):
                self._stubs.advance(result.until)
            elif not await self._gives_up(result.ahead):
                return False

    async def _gives_up(self, ref: JobRef) -> bool:
        """Make the last attempt of a job fail, so that later jobs may overtake it.

        Return whether that has worked.
        """
        job = dict(self.jobs.pending()).get(ref)
        if job is None or not job.policy.tries:
            return False
        # The attempts before it would fail in the same way.
        await self._replace(ref, replace(job, tried=job.policy.tries - 1))
        if not await self._may_start(ref):
            return False
        self._stubs.begin_step((), ())
        await self._attempt(ref, job, TraceEvent(), is_outside(self.app, job))
        row = self.app.engine.hints().get(*ref)
        return row is not None and (row.value["stopped"] or row.value["stage"] == FAILURE)

    async def _attempt(self, ref: JobRef, job: Job, event: TraceEvent, is_lost: bool) -> None:
        """Run an attempt of a claimed job. With `is_lost`, it runs but its response is lost."""

        def lose_response(_: object) -> dict[str, str]:
            begin_effect()
            return {"error": NO_RESPONSE}

        with ExitStack() as changes:
            if handler := find_handler(self.app, job, job.runs):
                info, body = handler
                cell = body.__self__  # type: ignore[attr-defined]
                method = info.method
                changes.enter_context(self._interrupting(cell, method, event))
                if is_lost:
                    changes.enter_context(_changing_result(cell, method, lose_response))
            await self.jobs.attempt(ref)

    async def _replace(self, ref: JobRef, job: Job) -> None:
        """Overwrite the stored row of a job."""

        def write() -> None:
            CURRENT.get().write(*ref, job_entry(ref.key, job))

        await transact(self.app, self.app.top_level[0], write)


@contextmanager
def _changing_result(cell: Cell, method: str, change: Callable[[Any], Any]) -> Iterator[None]:
    """Pass each result of a cell's method through `change` in the block."""
    original = getattr(cell, method)

    async def awaited(result: Any) -> Any:
        return change(await result)

    def changed(_: Cell, *args: Any) -> Any:
        result = original(*args)
        return awaited(result) if isawaitable(result) else change(result)

    setattr(cell, method, MethodType(changed, cell))
    try:
        yield
    finally:
        setattr(cell, method, original)
