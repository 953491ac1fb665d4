"""The start-up sequence that servers, ASGI applications and `open_app` share.

Each kind of background work is imported only if the program has it.
"""

from collections.abc import Callable
from contextlib import suppress

import trio

from ..base.build_certificate import mismatch
from ..base.log_escaping import escape_controls
from ..base.worker_threads import keep_spare_thread
from ..errors import SomaError
from ..executor.app import App
from ..jobs.maintenance import sweep
from ..schema.deploy import Deploy
from ..schema.start_hook import StartHook
lazy from ..jobs.dispatcher import JobDispatcher, JobOwnership
lazy from ..jobs.timers import TimerGate, run_timers
lazy from ..migrations.runner import run_migrations
lazy from ..schema.validation import Validation
lazy from ..storage.interface import AnyStore
lazy from ..txn.program import ProgramSpec

Log = Callable[[str], None]


def check_certificate(spec: ProgramSpec, unverified: bool, override: str, log: Log) -> None:
    """Raise SomaError if a built package has changed. `override` says how to be `unverified`."""
    folder = spec.folder
    problem = f"package '{spec.package}' is not loaded" if folder is None else mismatch(folder)
    if problem is not None and not unverified:
        raise SomaError(f"{problem}; run `soma build` again, or {override}")
    if problem is not None:
        log(f"warning: {problem}; its proofs may not hold")


def create_app(spec: ProgramSpec, store: AnyStore) -> App:
    """Open a program on a store, for use in an event loop. Raises SomaError."""
    app: App = (spec.app_class or App)(spec, store)
    app.enable_time_slicing()
    return app


class BackgroundWork:
    """What a program runs besides calls, as tasks of `nursery`. Check the schema first.

    The failures of jobs and timers go to `log_failure`, and all other lines to `log`.
    """

    def __init__(
        self,
        app: App,
        log: Log,
        log_failure: Log,
        nursery: trio.Nursery,
        hook: StartHook | None = None,
    ) -> None:
        self.hook = hook or StartHook(app, log)
        app.log_failure = log_failure
        self._app = app
        # Errors may quote a client's text, whose line breaks must not begin new lines.
        self._log_failure: Log = lambda line: log_failure(escape_controls(line))
        self._log: Log = lambda line: log(escape_controls(line))
        app.call_metrics.log = log
        self._nursery = nursery
        self.deploy: Deploy
        """The result of the schema check."""
        self._jobs: JobDispatcher | None = None
        self._scope = trio.CancelScope()

    async def start(
        self,
        grace: float,
        gate: TimerGate | None,
        on_fenced: Callable[[SomaError], None],
        job_owner: JobOwnership | None = None,
    ) -> None:
        """Run the start hook, and then start the migrations, jobs and timers."""
        app, log = self._app, self._log
        tasks: trio.Nursery = await self._nursery.start(self._run_until_stopped)
        await self.deploy.build_indexes()
        if app.migrations is not None:
            await tasks.start(run_migrations, app, log, on_fenced, self.hook.succeeded.wait)
        with suppress(SomaError):  # skip the startup event if the disk is full
            for cell in app.top_level[:1]:
                await app.run(cell, False, app.node_events.begin)
        await self._start_program(tasks)
        app.deploy.is_working = True
        if app.deploy.announce_work is not None:
            with suppress(SomaError):  # the next heartbeat repeats it
                await app.deploy.announce_work()
        if app.outboxes:
            self._jobs = JobDispatcher(
                app,
                self._log_failure,
                grace,
                job_owner=job_owner,
                log_warning=self._log_warning,
            )
            self._nursery.start_soon(self._jobs.run)
        if app.has_timers:
            tasks.start_soon(run_timers, app, self._log_failure, gate, log)
        else:
            tasks.start_soon(sweep, app)

    def _log_warning(self, line: str) -> None:
        self._log("warning: " + line.replace("[later] warning:", "[later]", 1))

    async def start_passive(self) -> None:
        """Run the start hook and expire entries, but leave all other work to other processes."""
        tasks: trio.Nursery = await self._nursery.start(self._run_until_stopped)
        await self.deploy.build_indexes()
        await self._start_program(tasks)
        tasks.start_soon(sweep, self._app)

    def stop(self) -> None:
        """Cancel the timers and migrations. Running jobs get the grace period to finish."""
        self._app.deploy.is_working = False
        self._scope.cancel()
        if self._jobs is not None:
            self._jobs.stop()

    async def _run_until_stopped(self, task_status: trio.TaskStatus[trio.Nursery]) -> None:
        with self._scope:
            async with trio.open_nursery() as tasks:
                task_status.started(tasks)
                await keep_spare_thread()

    async def _start_program(self, tasks: trio.Nursery) -> None:
        """Run the start hook, and then validate the constraints, which may need its writes."""
        validation = None
        if self._app.rules is not None:
            validation = Validation(self._app, self._log)
        await self.hook.settle()
        await tasks.start(self.deploy.watch)  # a version that cannot start must not complete
        if validation:
            tasks.start_soon(validation.run)
