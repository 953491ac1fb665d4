"""`every` and `after`: when they are due (plain decisions), and the trio loop that runs them."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from ..backends.engine import DURABLE
from ..base import limits
from ..base.timer_ticks import TICK as TICK
from ..base.timer_ticks import Tick as Tick
from ..errors import DEPOSED, SomaError
from ..executor.admin.operator_actions import TIMER as PAUSABLE
from ..model.error_location import locate
from ..model.program_spec import TimerInfo
from ..txn.call_context import timer_scope
from .state_timeouts import StateTimeout

if TYPE_CHECKING:
    from ..executor.app import App
    from ..model.cell import Cell

Log = Callable[[str], None]


class TimerDecision(NamedTuple):
    """What to do about a timer that is due: run it or not, and in how many milliseconds to look
    again (None: as the timer says; -1: never). A `tick` without a run is agreed on all the same:
    the due times of a new schedule count from it."""

    run: bool
    tick: Tick | None = None
    then: int | None = None


RUN = TimerDecision(run=True)
SKIP = TimerDecision(run=False)
LATER = TimerDecision(run=False, then=limits.TIMER_RETRY_MS)


class TimerGate(Protocol):
    """Who may run timers: in a cluster not every node."""

    def judge(self, timer: Timer) -> TimerDecision:
        """What to do about a timer whose time has come."""

    def finished(self, timer: Timer) -> None:
        """A block has run here."""


@dataclass(slots=True, eq=False)
class Timer:
    """One block of one cell; `due` is None while it runs and once an `after` has run. `key` is the
    same in later versions of the program, as long as the block keeps its rhythm."""

    cell: Cell
    info: TimerInfo
    name: str = ""
    key: str = ""
    due: float | None = None
    stay: StateTimeout | None = None


@dataclass(slots=True)
class TimerSchedule:
    """Which timers are due at a time in seconds. Fixed delay: no overlap, no catching up."""

    timers: list[Timer] = field(default_factory=list)

    def start(self, now: float, first: Callable[[Timer], int] | None = None) -> None:
        """Counts all intervals and delays from now; `first` knows better when a timer is due for
        the first time, in ms."""
        for timer in self.timers:
            wait = timer.info.milliseconds if first is None else first(timer)
            timer.due = now + wait / 1000

    def take_due(self, now: float) -> list[Timer]:
        """The timers to run now, in the order in which they were declared; each only once."""
        due = [timer for timer in self.timers if timer.due is not None and timer.due <= now]
        for timer in due:
            timer.due = None
        return due

    def finished(self, timer: Timer, now: float, then: int | None = None) -> None:
        """A block has ended: an `every` is due again one interval later, or after `then` ms."""
        if then is not None:
            timer.due = now + then / 1000
        elif timer.info.kind == "every":
            timer.due = now + timer.info.milliseconds / 1000

    def next_due(self) -> float | None:
        """The time to wake at, if any timer waits."""
        return min((timer.due for timer in self.timers if timer.due is not None), default=None)


def timer_name(cell_path: str, info: TimerInfo) -> str:
    """Return the name under which a cluster records the runs of a block."""
    return f"{cell_path}.{info.method}"


def schedule_of(app: App) -> TimerSchedule:
    """All blocks of top-level live cells, in source order."""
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
    return TimerSchedule(timers)


def decide_timer(app: App, gate: TimerGate | None, timer: Timer) -> TimerDecision:
    """What to do about a timer whose time seems to have come on this node."""
    verdict = RUN if gate is None else gate.judge(timer)
    if verdict.run and app.operator_actions.is_paused(timer.cell, PAUSABLE, timer.info.title):
        return LATER if verdict.tick is None else verdict._replace(run=False)
    if timer.info.kind != "every" or verdict.tick is not None or verdict.then is not None:
        return verdict
    if not verdict.run:
        return TimerDecision(run=False, then=app.due_times.elsewhere(timer))
    wait = app.due_times.wait(timer)
    return TimerDecision(run=False, then=wait) if wait else verdict


async def run_timers(
    app: App, log: Log, gate: TimerGate | None = None, plan: Log | None = None
) -> None:
    """Runs the program's timers, and sweeps expired entries, until it is cancelled.

    `plan` gets the lines about what is going to run, `log` all others.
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
    """Starts a schedule where the last process left it; `now` in seconds."""
    schedule.start(now(), app.due_times.first)
    try:
        await app.due_times.begin(schedule.timers)
    except SomaError as error:  # they run all the same, for as long as this process does
        log(f"[scheduler] error: due times are not stored: {error}")


async def apply_decision(app: App, timer: Timer, verdict: TimerDecision, log: Log) -> int | None:
    """Does what was decided about a timer; gives the ms until it is to be looked at again."""
    if verdict.run:
        if timer.stay is not None:
            return await timer.stay.run(partial(_log_error, app, timer, log))
        await run_tick(app, timer, log, verdict.tick)
        return app.due_times.again(timer) if verdict.then is None else verdict.then
    if verdict.tick is not None:
        await _run_body(app, timer, log, verdict.tick, _noop)
    return verdict.then


async def run_tick(app: App, timer: Timer, log: Log, tick: Tick | None = None) -> None:
    """Runs one block as a transaction of its cell; an error is logged, nothing more."""
    body = getattr(timer.cell, timer.info.method)
    if tick is not None:
        await _run_body(app, timer, log, tick, body)
    elif not await _run_body(app, timer, log, None, app.due_times.with_due_update(timer, body)):
        try:
            await app.due_times.failed(timer)
        except SomaError as error:
            log(f"[scheduler] error: due times are not stored: {error}")


def _noop() -> None:
    return


async def _run_body(
    app: App, timer: Timer, log: Log, tick: Tick | None, body: Callable[[], Any]
) -> bool:
    """Whether it has succeeded."""

    def tell(error: SomaError) -> None:
        if error.kind != DEPOSED:  # else another node has served this due time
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
    """Forgets expired entries now and then, and makes indexes, until it is cancelled."""
    import trio

    async with trio.open_nursery() as nursery:
        nursery.start_soon(_build_indexes, app)
        while True:
            await trio.sleep(limits.SWEEP_SECONDS)
            app.engine.sweep()
            app.call_metrics.mark()


async def _build_indexes(app: App) -> None:
    """Requests have at least half of the time meanwhile."""
    import trio

    while True:
        begin = trio.current_time()
        more = app.engine.index_some() or await _sweep_batch(app)
        taken = trio.current_time() - begin
        await trio.sleep(taken if more else limits.INDEX_PAUSE_SECONDS)


async def _sweep_batch(app: App) -> bool:
    """Whether some expired entries have been deleted, so that there may be more."""
    ticket = app.engine.sweep_on()
    if ticket == DURABLE:
        return False
    try:
        await app.engine.wait_durable(ticket)
    except SomaError:  # the engine says what is wrong with its disk
        return False
    return True
