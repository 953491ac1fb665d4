"""Timers (`every` and `after`): I/O-free scheduling decisions and the trio loop that runs them."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from ..base import limits
from ..base.timer_ticks import TICK as TICK
from ..base.timer_ticks import Tick as Tick
from ..context.call_context import timer_scope
from ..errors import DEPOSED, SomaError
from ..executor.admin.operator_actions import TIMER as PAUSABLE
from ..model.error_location import locate
from ..model.program_spec import TimerInfo
from .state_timeouts import StateTimeout
from .timer_state import TimerDueTimes

if TYPE_CHECKING:
    from ..executor.app import App
    from ..txn.cell import Cell

Log = Callable[[str], None]


class TimerDecision(NamedTuple):
    """Whether to run a due timer, and when to check it again.

    `then` is a delay in ms; None means the timer's own interval, and -1 means never. A `tick` is
    committed even without a run, because the due times of a new schedule count from it.
    """

    run: bool
    tick: Tick | None = None
    then: int | None = None


RUN = TimerDecision(run=True)
SKIP = TimerDecision(run=False)
LATER = TimerDecision(run=False, then=limits.TIMER_RETRY_MS)


class TimerGate(Protocol):
    """Decides whether this node may run a timer. In a cluster, not every node may."""

    def judge(self, timer: Timer) -> TimerDecision:
        """Decide what to do about a due timer."""

    def finished(self, timer: Timer) -> None:
        """Record that a block has run on this node."""


@dataclass(slots=True, eq=False)
class Timer:
    """One timer block of one cell.

    `due` is None while the block runs, and after an `after` block has run. `key` is stable across
    program versions as long as the block's schedule does not change.
    """

    cell: Cell
    info: TimerInfo
    name: str = ""
    key: str = ""
    due: float | None = None
    stay: StateTimeout | None = None
    due_times: TimerDueTimes = field(init=False)


@dataclass(slots=True)
class TimerSchedule:
    """The due times of timers, in seconds. Delays are fixed: runs never overlap or catch up."""

    timers: list[Timer] = field(default_factory=list)

    def start(self, now: float, first: Callable[[Timer], int] | None = None) -> None:
        """Start all timers at `now`. `first`, if given, returns a timer's first delay in ms."""
        for timer in self.timers:
            wait = timer.info.milliseconds if first is None else first(timer)
            timer.due = now + wait / 1000

    def take_due(self, now: float) -> list[Timer]:
        """Return the due timers in declaration order, and clear their due times."""
        due = [timer for timer in self.timers if timer.due is not None and timer.due <= now]
        for timer in due:
            timer.due = None
        return due

    def finished(self, timer: Timer, now: float, then: int | None = None) -> None:
        """Reschedule a timer after `then` ms or, by default, an `every` after its interval."""
        if then is not None:
            timer.due = now + then / 1000
        elif timer.info.kind == "every":
            timer.due = now + timer.info.milliseconds / 1000

    def next_due(self) -> float | None:
        """Return the earliest due time, or None if no timer is waiting."""
        return min((timer.due for timer in self.timers if timer.due is not None), default=None)


def timer_name(cell_path: str, info: TimerInfo) -> str:
    """Return the name under which a cluster records the runs of a block."""
    return f"{cell_path}.{info.method}"


def schedule_of(app: App) -> TimerSchedule:
    """Return a schedule with the timers of all live top-level cells, in source order."""
    live = set(app.spec.live)
    alike: Counter[str] = Counter()
    timers = []
    for cell in app.top_level:
        for info in cell.soma_timers if type(cell) in live else ():
            title = f"{cell.soma_path}: {info.title}"
            alike[title] += 1
            key = f"{title} #{alike[title]}"
            stay = StateTimeout(app, cell, info, key) if info.state else None
            timers.append(Timer(cell, info, timer_name(cell.soma_path, info), key, stay=stay))
    due_times = TimerDueTimes(app)
    for timer in timers:
        timer.due_times = due_times
    return TimerSchedule(timers)


def decide_timer(app: App, gate: TimerGate | None, timer: Timer) -> TimerDecision:
    """Decide what to do about a timer that appears to be due on this node."""
    verdict = RUN if gate is None else gate.judge(timer)
    if verdict.run and app.operator_actions.is_paused(timer.cell, PAUSABLE, timer.info.title):
        return LATER if verdict.tick is None else verdict._replace(run=False)
    if timer.info.kind != "every" or verdict.tick is not None or verdict.then is not None:
        return verdict
    if not verdict.run:
        return TimerDecision(run=False, then=timer.due_times.elsewhere(timer))
    wait = timer.due_times.wait(timer)
    return TimerDecision(run=False, then=wait) if wait else verdict


async def run_timers(
    app: App, log: Log, gate: TimerGate | None = None, plan: Log | None = None
) -> None:
    """Run the program's timers and sweep expired entries until cancelled.

    The startup lines that list the timers go to `plan`, if given, and all others to `log`.
    """
    import trio

    schedule = schedule_of(app)
    for timer in schedule.timers:
        (plan or log)(f"scheduler: {timer.info.title} [{timer.cell.soma_name}]")
    await begin(app, schedule, trio.current_time, log)
    changed = trio.Event()

    async def tick(timer: Timer) -> None:
        nonlocal changed
        verdict = decide_timer(app, gate, timer)
        then = await apply_decision(app, timer, verdict, log)
        if verdict.run and gate is not None:
            gate.finished(timer)
        schedule.finished(timer, trio.current_time(), then)
        changed.set()
        changed = trio.Event()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(sweep, app)
        while True:
            for timer in schedule.take_due(trio.current_time()):
                nursery.start_soon(tick, timer)
            due = schedule.next_due()
            with trio.move_on_at(math.inf if due is None else due):
                await changed.wait()


async def begin(app: App, schedule: TimerSchedule, now: Callable[[], float], log: Log) -> None:
    """Start a schedule from the stored due times. `now` returns seconds."""
    schedule.start(now(), lambda timer: timer.due_times.first(timer))
    try:
        for timer in schedule.timers:
            await timer.due_times.begin([timer])
    except SomaError as error:  # the timers still run for the lifetime of this process
        log(f"[scheduler] error: due times are not stored: {error}")


async def apply_decision(app: App, timer: Timer, verdict: TimerDecision, log: Log) -> int | None:
    """Carry out a decision. Return the ms until the next check, or None for the default."""
    if verdict.run:
        if timer.stay is not None:
            return await timer.stay.run(partial(_log_error, app, timer, log))
        await run_tick(app, timer, log, verdict.tick)
        return timer.due_times.again(timer) if verdict.then is None else verdict.then
    if verdict.tick is not None:
        await _run_body(app, timer, log, verdict.tick, _noop)
    return verdict.then


async def run_tick(app: App, timer: Timer, log: Log, tick: Tick | None = None) -> None:
    """Run one block as a transaction of its cell. Errors are logged, not raised."""
    body = getattr(timer.cell, timer.info.method)
    if tick is not None:
        await _run_body(app, timer, log, tick, body)
    elif not await _run_body(app, timer, log, None, timer.due_times.with_due_update(timer, body)):
        try:
            await timer.due_times.failed(timer)
        except SomaError as error:
            log(f"[scheduler] error: due times are not stored: {error}")


def _noop() -> None:
    return


async def _run_body(
    app: App, timer: Timer, log: Log, tick: Tick | None, body: Callable[[], Any]
) -> bool:
    """Run `body` in a transaction and return whether it succeeded."""

    def tell(error: SomaError) -> None:
        if error.kind != DEPOSED:  # DEPOSED: another node has served this due time
            _log_error(app, timer, log, error)

    token, runs = TICK.set(tick), body is not _noop
    try:
        with timer_scope(timer.cell.soma_path, timer.info.title, tell) if runs else nullcontext():
            await app.run(timer.cell, iscoroutinefunction(body), body)
    except SomaError as error:
        if not runs:
            tell(error)
        return False
    finally:
        TICK.reset(token)
    return True


def _log_error(app: App, timer: Timer, log: Log, error: SomaError) -> None:
    name = timer.cell.soma_name
    if timer.info.kind == "every":
        log(f"[scheduler] error: {error}")
        log(f"[scheduler:{name}] tick error: {error}")
    else:
        log(f"[after:{name}] error: {error}")
    place = locate(error, app.spec.source_map)
    if place is not None:
        log(f"  at {place.file}:{place.line}:{place.column}: {place.text.strip()}")


async def sweep(app: App) -> None:
    """Periodically delete expired entries and build indexes, until cancelled."""
    import trio

    async with trio.open_nursery() as nursery:
        nursery.start_soon(app.engine.maintain)
        while True:
            await trio.sleep(limits.SWEEP_SECONDS)
            app.call_metrics.mark()
