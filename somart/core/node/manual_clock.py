"""The clock of an app under test, which runs timers and jobs only when it is moved."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Protocol

lazy import trio

from ..base.units import format_duration
from ..context.call_context import UNDER_TEST
from ..context.job_context import ERROR_OBSERVER
from ..errors import SomaError
from ..executor.row_bounds import assert_row_bounds
from ..std.times.clock import ClockOverride
from ..txn.outbox.job_failures import LOST_ACCESS
from .doubles import Doubles
from .job_errors import JobErrors
lazy from ..backends.sqlite.engine import StandaloneEngine
lazy from ..executor.app import App
lazy from ..jobs.dispatcher import JobDispatcher
lazy from ..jobs.timers import (
    Timer,
    TimerSchedule,
    apply_decision,
    begin,
    decide_timer,
    schedule_of,
)
lazy from ..model.program_spec import TimerInfo
lazy from ..txn.program import ProgramSpec
lazy from .event_loop_thread import LoopPortal
lazy from .lifespan import LOG, loaded_app
lazy from .startup import BackgroundWork

_WARNING = "[later] warning: "
_RETRIED = _WARNING, "  "
"""How the log begins the error of a job that will be retried, and its chain of calls."""
MANY_TICKS = 10_000
"""So many runs of a timer take seconds even if it does nothing."""


class _HasPortal(Protocol):
    portal: LoopPortal[App]


def doubles_of(app: App) -> Doubles:
    """Return the doubles of an app under test."""
    doubles: Doubles | None = app.doubles
    if doubles is None:
        raise AssertionError("the program has no request, [outside] or Python handler to stub")
    return doubles


def _has_many_ticks(timer: TimerInfo, start: int, end: int) -> bool:
    if timer.calendar is None:
        return end - start > MANY_TICKS * max(1, timer.milliseconds)
    tick, ticks = timer.due_after(start), 0
    while tick <= end and ticks <= MANY_TICKS:
        tick, ticks = timer.due_after(tick), ticks + 1
    return ticks > MANY_TICKS


def take_failure(app: App) -> str:
    """Return and forget the message about a call that had no stub, if there was one."""
    if app.doubles is None:
        return ""
    failure, app.doubles.failure = app.doubles.failure, ""
    return str(failure)


class TestClock:
    """The clock of one test app. It starts at the current time and stands still until it is moved.

    `now_ms`, `today`, `ttl`, `retain`, `every` and `after` follow it. `sleep` takes real time,
    because it may be waiting for another task.
    """

    __test__ = False

    def __init__(self, app: _HasPortal, has_secrets: bool = True) -> None:
        self._has_secrets = has_secrets
        self._app = app
        # whole seconds are more readable
        self._milliseconds = time.time_ns() // 1_000_000_000 * 1000
        self._schedule: TimerSchedule | None = None
        self._calls: JobDispatcher | None = None
        self._complaints: list[str] = []
        self._parked: list[str] = []
        self._work: BackgroundWork | None = None  # until it is started
        self._start_failure = ""

    @property
    def now(self) -> datetime:
        """The current time as handlers see it, in UTC."""
        return datetime.fromtimestamp(self._milliseconds / 1000, UTC)

    @property
    def parked_runs(self) -> list[str]:
        """A message for each run that was parked because its user has lost access."""
        return list(self._parked)

    def move(
        self, *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0
    ) -> None:
        """Advance the clock, running each `every`, `after` and job that falls due, in order and at
        its due time.

        If any of them fail, raises SomaError with their messages after all have run.
        """
        span = timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
        if span < timedelta():
            raise ValueError("the duration must not be negative: use `set` to move the clock back")
        errors: list[str] = []
        end = self._milliseconds + round(span / timedelta(milliseconds=1))
        self._app.portal.call(self.step, self._pass, end, errors)
        if errors:
            raise SomaError("\n".join(errors))

    def set(self, instant: datetime) -> None:
        """Set the clock to an instant, which may be in the past.

        As when a system clock is set, no time elapses: pending timers keep their remaining delay.
        """
        if instant.tzinfo is None:
            raise ValueError("an instant needs a time zone: datetime(2030, 1, 31, tzinfo=UTC)")
        self._app.portal.call(self.step, self._jump, round(instant.timestamp() * 1000))

    def jump(self, milliseconds: int) -> None:
        """Do `set` with Unix milliseconds, after which no timer makes up for a missed run.

        If `init` has yet to run, it will see that time.
        """
        if self._work is None:
            self._app.portal.call(self.step, self._skip_to, milliseconds)
        else:
            self._milliseconds = milliseconds

    def start(self) -> None:
        """Run `init`, unless a call into the app has done so."""
        self.set(self.now)

    # --- methods that run in the program's event loop ---------------------------------------------

    @asynccontextmanager
    async def running(self, spec: ProgramSpec, data: str | Path | None) -> AsyncIterator[App]:
        """Run the program with this clock for the duration of the context."""
        UNDER_TEST.set(not self._has_secrets)  # the event loop has a context of its own
        engine = StandaloneEngine(data, clock=self._wall)
        self.job_errors = JobErrors(spec.source_map)
        with ClockOverride(self._wall).running():
            async with loaded_app(spec, engine, timers=False) as (app, self._work):
                self._starting = trio.Lock()
                assert_row_bounds(app)
                if spec.has_external_calls:
                    app.doubles = Doubles(app)
                yield app
        app.release_codecs()

    async def step(self, body: Callable[..., Awaitable[Any]], *args: Any) -> Any:
        """Run one step of a test. Raises AssertionError if `init` fails or a call has no stub."""
        app = self._app.portal.value
        try:
            async with self._starting:
                await self._start(app)
        except SomaError as error:
            self._start_failure = take_failure(app) or str(error)
        if self._start_failure:
            raise AssertionError(self._start_failure)
        try:
            return await body(*args)
        finally:
            if failure := take_failure(app):
                raise AssertionError(failure) from None

    async def _start(self, app: App) -> None:
        work, self._work = self._work, None
        if work is None:
            return
        await work.start_passive()
        if app.has_timers:
            self._schedule = schedule_of(app, LOG.error)
            self._schedule.stop_polling()
            await begin(app, self._schedule, self._seconds, LOG.error)
        if app.outboxes:
            self._calls = JobDispatcher(app, self._complaints.append)
            self._calls.watch()

    @property
    def _timers(self) -> list[Timer]:
        return [] if self._schedule is None else self._schedule.timers

    def _wall(self) -> int:
        return self._milliseconds

    def _seconds(self) -> float:
        return self._milliseconds / 1000

    async def _pass(self, end: int, errors: list[str]) -> None:
        """Run everything that is due up to `end`.

        The schedule uses floating-point seconds, so its times are rounded to the nearest
        millisecond.
        """
        calls, doubles = self._calls, self._app.portal.value.doubles
        ERROR_OBSERVER.set(self.job_errors.record)
        self._announce_many_ticks(end)
        self._wake_timeouts()
        while (due := await self._next_due()) is not None and due <= end:
            self._milliseconds = max(self._milliseconds, due)
            if self._schedule is not None:
                await self._run_timers(self._schedule, errors)
            if calls is not None:
                await calls.run_due_jobs()
            if doubles is not None and doubles.failure:
                return
            self._wake_timeouts()
        self._milliseconds = end
        for line in self._complaints:
            if line.endswith(LOST_ACCESS):
                self._parked.append(line.removeprefix(_WARNING))
            if not line.startswith(_RETRIED):
                errors.append(line)
            elif not UNDER_TEST.get():  # `soma test` reports `job_errors` instead
                LOG.warning("%s", line)
        self._complaints.clear()

    def _announce_many_ticks(self, end: int) -> None:
        """Say at once that a test is about to run a timer very often, since it may seem to hang."""
        for timer in self._timers:
            if timer.info.kind == "every" and _has_many_ticks(timer.info, self._milliseconds, end):
                way_out = "`set_clock(time)`" if UNDER_TEST.get() else "`clock.set(instant)`"
                schedule = timer.info.calendar or format_duration(timer.info.milliseconds)
                notice = (
                    f"advancing the clock runs `every {schedule}` of {timer.cell.soma_name} more"
                    f" than {MANY_TICKS:,} times; to skip the runs in between, use {way_out}"
                )
                LOG.warning("warning: %s", notice)
                return

    def _wake_timeouts(self) -> None:
        """Look at new arrivals before they can be due."""
        if self._schedule is None:
            return
        for timer in self._schedule.timers:
            if timer.stay is not None and timer.stay.has_changes:
                soon = (self._milliseconds + max(1, timer.info.milliseconds)) / 1000
                timer.due = soon if timer.due is None else min(timer.due, soon)

    async def _run_timers(self, schedule: TimerSchedule, errors: list[str]) -> None:
        app = self._app.portal.value
        for timer in schedule.take_due((self._milliseconds + 0.5) / 1000):
            then = await apply_decision(app, timer, decide_timer(app, None, timer), errors.append)
            schedule.finished(timer, self._seconds(), then)

    async def _next_due(self) -> int | None:
        timer = None if self._schedule is None else self._schedule.next_due()
        call = None if self._calls is None else await self._calls.next_due()
        found = [round(timer * 1000)] if timer is not None else []
        return min(found if call is None else [*found, call], default=None)

    async def _skip_to(self, instant: int) -> None:
        await self._jump(instant)
        for timer in self._timers:
            if timer.info.calendar is not None:
                timer.due_times.skip_missed(timer)

    async def _jump(self, instant: int) -> None:
        if self._schedule is not None:
            for timer in self._schedule.timers:
                if timer.stay is not None or timer.info.calendar:  # it follows the wall clock
                    timer.due = instant / 1000
                elif timer.due is not None:
                    timer.due += (instant - self._milliseconds) / 1000
        self._milliseconds = instant
