"""The clock of an app under test, which runs timers and jobs only when it is moved."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from ..errors import SomaError
from ..jobs.dispatcher import JobDispatcher
from ..jobs.timers import TimerSchedule, apply_decision, begin, decide_timer, schedule_of
from ..std.clock import ClockOverride

if TYPE_CHECKING:
    from ..executor.app import App
    from ..txn.program import ProgramSpec
    from .event_loop_thread import LoopPortal


class _HasPortal(Protocol):
    portal: LoopPortal[App]


class TestClock:
    """The clock of one test app. It starts at the current time and stands still until it is moved.

    `now`, `today`, `ttl`, `retain`, `every` and `after` follow it. `sleep` takes real time, because
    it may be waiting for another task.
    """

    __test__ = False

    def __init__(self, app: _HasPortal) -> None:
        self._app = app
        # whole seconds are more readable
        self._milliseconds = time.time_ns() // 1_000_000_000 * 1000
        self._schedule: TimerSchedule | None = None
        self._calls: JobDispatcher | None = None
        self._complaints: list[str] = []

    @property
    def now(self) -> datetime:
        """The current time as handlers see it, in UTC."""
        return datetime.fromtimestamp(self._milliseconds / 1000, UTC)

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
        self._app.portal.call(self._pass, end, errors)
        if errors:
            raise SomaError("\n".join(errors))

    def set(self, instant: datetime) -> None:
        """Set the clock to an instant, which may be in the past.

        As when a system clock is set, no time elapses: pending timers keep their remaining delay.
        """
        if instant.tzinfo is None:
            raise ValueError("an instant needs a time zone: datetime(2030, 1, 31, tzinfo=UTC)")
        self._app.portal.call(self._jump, round(instant.timestamp() * 1000))

    # --- methods that run in the program's event loop ---------------------------------------------

    @asynccontextmanager
    async def running(self, spec: ProgramSpec, data: str | Path | None) -> AsyncIterator[App]:
        """Run the program with this clock for the duration of the context."""
        from ..backends.sqlite.engine import StandaloneEngine
        from .lifespan import LOG, app_lifespan

        engine = StandaloneEngine(data, clock=self._wall)
        with ClockOverride(self._wall).running():
            async with app_lifespan(spec, engine, timers=False) as app:
                if app.has_timers:
                    self._schedule = schedule_of(app, LOG.error)
                    await begin(app, self._schedule, self._seconds, LOG.error)
                if app.outboxes:
                    self._calls = JobDispatcher(app, self._complaints.append)
                    self._calls.watch()
                yield app

    def _wall(self) -> int:
        return self._milliseconds

    def _seconds(self) -> float:
        return self._milliseconds / 1000

    async def _pass(self, end: int, errors: list[str]) -> None:
        """Run everything that is due up to `end`.

        The schedule uses floating-point seconds, so its times are rounded to the nearest
        millisecond.
        """
        calls = self._calls
        while (due := await self._next_due()) is not None and due <= end:
            self._milliseconds = max(self._milliseconds, due)
            if self._schedule is not None:
                await self._run_timers(self._schedule, errors)
            if calls is not None:
                await calls.run_due_jobs()
        self._milliseconds = end
        errors += [line for line in self._complaints if not line.startswith("[later] warning: ")]
        self._complaints.clear()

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

    async def _jump(self, instant: int) -> None:
        for timer in () if self._schedule is None else self._schedule.timers:
            if timer.due is not None:
                timer.due += (instant - self._milliseconds) / 1000
        self._milliseconds = instant
