"""What tests of a program use: an app of their own, and a clock that only they move.

A built package has the fixture in its module `testing`; decision 019 says why it lies there.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from .embedded import EmbeddedApp
from .errors import SomaError
from .jobs.dispatcher import JobDispatcher
from .jobs.timers import TimerSchedule, apply_decision, begin, decide_timer, schedule_of
from .std.clock import ClockOverride

if TYPE_CHECKING:
    from .executor.app import App
    from .model.program_spec import ProgramSpec


class TestApp(EmbeddedApp):
    """A program in a test: `app.Orders.place("o1", 5)`, and `app.clock.move(days=1)`."""

    __test__ = False  # pytest takes classes of this name for tests

    def __init__(self, spec: ProgramSpec, data: str | Path | None) -> None:
        self.clock = TestClock(self)
        super().__init__(spec, self.clock.running(spec, data))


class TestClock:
    """The time of one app. It begins with the present and stands still until it is moved.

    `now`, `today`, `ttl`, `retain`, `every` and `after` go by it. `sleep` takes real time, as
    another task may be what it waits for.
    """

    __test__ = False

    def __init__(self, app: EmbeddedApp) -> None:
        self._app = app
        self._milliseconds = time.time_ns() // 1_000_000_000 * 1000  # a whole second reads better
        self._schedule = TimerSchedule()
        self._calls: JobDispatcher | None = None
        self._complaints: list[str] = []

    @property
    def now(self) -> datetime:
        """What handlers take for the present, in UTC."""
        return datetime.fromtimestamp(self._milliseconds / 1000, UTC)

    def move(
        self, *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0
    ) -> None:
        """Lets time pass. Each `every`, `after` and stored call that becomes due has run on return,
        one after the other, at its own time.

        Raises SomaError with what the blocks that failed have said, once all have run.
        """
        span = timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
        if span < timedelta():
            raise ValueError("time only goes forward: `set` puts the clock back")
        errors: list[str] = []
        end = self._milliseconds + round(span / timedelta(milliseconds=1))
        self._app.portal.call(self._pass, end, errors)
        if errors:
            raise SomaError("\n".join(errors))

    def set(self, instant: datetime) -> None:
        """Puts the clock to an instant, also an earlier one, as who sets a machine's clock does:
        no time passes, so what waits goes on waiting for as long as before."""
        if instant.tzinfo is None:
            raise ValueError("an instant needs a time zone: datetime(2030, 1, 31, tzinfo=UTC)")
        self._app.portal.call(self._jump, round(instant.timestamp() * 1000))

    # --- in the loop of the program --------------------------------------------------------------

    @asynccontextmanager
    async def running(self, spec: ProgramSpec, data: str | Path | None) -> AsyncIterator[App]:
        """The life of a program that goes by this clock."""
        from .backends.sqlite.engine import StandaloneEngine
        from .node.lifespan import LOG, app_lifespan

        engine = StandaloneEngine(data, clock=self._wall)
        with ClockOverride(self._wall).running():
            async with app_lifespan(spec, engine, timers=False) as app:
                self._schedule = schedule_of(app)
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
        """Runs what is due up to `end`. The schedule counts in seconds, whose fractions are not
        exact: the nearest millisecond is meant."""
        schedule, app, calls = self._schedule, self._app.portal.value, self._calls
        while (due := self._next_due()) is not None and due <= end:
            self._milliseconds = max(self._milliseconds, due)
            for timer in schedule.take_due((self._milliseconds + 0.5) / 1000):
                then = await apply_decision(
                    app, timer, decide_timer(app, None, timer), errors.append
                )
                schedule.finished(timer, self._seconds(), then)
            if calls is not None:
                await calls.run_due_jobs()
        self._milliseconds = end
        errors += self._complaints
        self._complaints.clear()

    def _next_due(self) -> int | None:
        timer = self._schedule.next_due()
        call = None if self._calls is None else self._calls.next_due()
        found = [round(timer * 1000)] if timer is not None else []
        return min(found if call is None else [*found, call], default=None)

    async def _jump(self, instant: int) -> None:
        for timer in self._schedule.timers:
            if timer.due is not None:
                timer.due += (instant - self._milliseconds) / 1000
        self._milliseconds = instant
