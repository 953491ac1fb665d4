"""Timers (`every` and `after`): I/O-free scheduling decisions and the trio loop that runs them."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple, Protocol

lazy import trio

from ..base import limits
from ..base.timer_ticks import TICK as TICK
from ..base.timer_ticks import TICKS, due_table, ticking
from ..base.timer_ticks import Tick as Tick
from ..context.call_context import timer_scope
from ..errors import DEPOSED, SomaError
from ..executor.operator_actions import TIMER as PAUSABLE
from ..executor.timer_tables import runs_table, timer_tables
from ..model.error_location import Location, locate, trace_lines
from ..model.program_spec import TimerInfo
from ..storage.hints import hinted
from ..storage.interface import TRANSIENT, Reader, TableHandle
from ..txn.outcomes.caught_failures import result_of
from ..txn.outcomes.failure_reports import report_failure
from ..txn.transaction import fetched
from ..values import Value
from ..values.each_steps import Steps
from .maintenance import sweep
from .resumable_runs import Block, ResumableRuns
from .served_ticks import ServedTicks
from .state_timeouts import StateTimeout
from .timer_state import TimerDueTimes
from .transactions import transact
lazy from ..executor.app import App
lazy from ..storage.rows import Key
lazy from ..txn.cell import Cell

Log = Callable[[str], None]

RECOVERY = TimerInfo("recovery", limits.TIMER_RETRY_MS, "recovery")
"""The schedule of the internal timer that finishes a cell's interrupted runs."""


class TimerDecision(NamedTuple):
    """Whether to run a due timer, and when to check it again.

    `then` is a delay in ms; None means the timer's own interval, and -1 means never. A `tick` is
    committed even without a run, because the due times of a new schedule count from it.
    `clock_behind_ms` is set while a timer pauses because it has served a due time in the future.
    """

    run: bool
    tick: Tick | None = None
    then: int | None = None
    clock_behind_ms: int = 0


RUN = TimerDecision(run=True)
SKIP = TimerDecision(run=False)
LATER = TimerDecision(run=False, then=limits.TIMER_RETRY_MS)
BEGIN = TimerDecision(run=False, then=0)
"""Store the first due time, unless one has arrived from another replica. Compared by identity."""


class TimerGate(Protocol):
    """Decides whether this node may run a timer. In a cluster, not every node may."""

    async def wait_for_turn(self, cell: Cell) -> None:
        """Wait for as long as this node certainly runs no timer of a cell."""

    def judge(self, timer: Timer, hints: Reader) -> TimerDecision:
        """Decide what to do about a due timer."""

    def finished(self, timer: Timer, hints: Reader) -> None:
        """Record that a block has run on this node."""

    def resumes(self, cell: Cell, node: str) -> bool:
        """Return whether this node should finish a run whose last step was made by `node`."""


@dataclass(slots=True, eq=False)
class Timer:
    """One timer block of one cell.

    `due` is None while the block runs, and after an `after` block has run. `key` is stable across
    program versions as long as the block's schedule does not change. `name` depends on the block's
    position, and names its `Tick` in the log. `served` is set if consensus manages its ticks.
    """

    cell: Cell
    info: TimerInfo
    name: str = ""
    key: str = ""
    due: float | None = None
    stay: StateTimeout | None = None
    served: ServedTicks | None = None
    waits_for_clock: bool = False
    reported_place: Location | None = None
    quiet_until: int = 0
    """Until then, trackers are not told again of a failure at `reported_place`."""
    due_times: TimerDueTimes = field(init=False)
    runs: ResumableRuns = field(init=False)


@dataclass(slots=True)
class TimerSchedule:
    """The due times of timers, in seconds. Delays are fixed: runs never overlap or catch up."""

    timers: list[Timer] = field(default_factory=list)
    recoveries: list[Timer] = field(default_factory=list)
    """One internal timer per cell, which `begin` adds to `timers` if it may have work."""

    def start(self, now: float, first: Callable[[Timer], int] | None = None) -> None:
        """Start all timers at `now`. `first`, if given, returns a timer's first delay in ms."""
        for timer in self.timers:
            wait = timer.info.milliseconds if first is None else first(timer)
            timer.due = now + wait / 1000

    def stop_polling(self) -> None:
        """Wake timers only when they are due. The caller must wake them if the clock is set."""
        for timer in self.timers:
            timer.due_times.polls = False
            if timer.stay is not None:
                timer.stay.polls = False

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
    """Return the positional name under which the sequencer records the runs of a block."""
    return f"{cell_path}.{info.method}"


def schedule_of(app: App, log: Log = print, gate: TimerGate | None = None) -> TimerSchedule:
    """Return a schedule with the timers of all live top-level cells, in source order."""
    live, schedule = set(app.spec.live), TimerSchedule()
    for cell in app.top_level:
        if cell.soma_timers and type(cell) in live:
            *timers, recovery = _timers_of(app, cell, log, gate)
            schedule.timers += timers
            schedule.recoveries.append(recovery)
    state_timeouts = [timer.stay for timer in schedule.timers if timer.stay is not None]
    for table in {stay.arrivals: None for stay in state_timeouts}:
        app.engine.watch(
            table, partial(_on_arrival, [s for s in state_timeouts if s.arrivals is table])
        )
    return schedule


def _on_arrival(state_timeouts: list[StateTimeout], _table: TableHandle, key: Key | None) -> None:
    for stay in state_timeouts:
        stay.changed(key)


def _stored_title(cell: Cell, info: TimerInfo) -> str:
    """Return a timer's title with the stored name of its state, so that it does not run again."""
    owners = (decl for decl in cell.soma_machines.values() if info.state in decl.stored_states)
    owner = next(owners, None)
    return info.title if owner is None else replace(info, state=owner.stored(info.state)).title


def _timers_of(app: App, cell: Cell, log: Log, gate: TimerGate | None) -> Iterator[Timer]:
    """Yield the timers of a cell's blocks, and then its recovery timer."""
    path = cell.soma_path
    tables = {name: app.engine.table(name, how) for name, how in timer_tables(app, cell).items()}
    ticks = tables.get(path + TICKS)
    due_times = TimerDueTimes(app, tables.get(due_table(path)), agreed=ticks is not None)
    runs = ResumableRuns(
        app,
        cell,
        tables[runs_table(app, cell)],
        lambda node: gate is None or gate.resumes(cell, node),
        log,
    )
    alike: Counter[str] = Counter()
    for info in (*cell.soma_timers, RECOVERY):
        alike[info.title] += 1
        key = f"{path}: {_stored_title(cell, info)} #{alike[info.title]}"
        timer = Timer(cell, info, timer_name(path, info), key)
        timer.due_times, timer.runs = due_times, runs
        if info.state:
            timer.stay = StateTimeout(app, cell, info)
        elif ticks is not None:
            timer.served = ServedTicks(app, ticks, key, timer.name)
        yield timer


def decide_timer(
    app: App, gate: TimerGate | None, timer: Timer, hints: Reader | None = None
) -> TimerDecision:
    """Decide what to do about a timer that appears to be due. May raise `NotFetched`."""
    hints = hints or app.engine.hints()
    if timer.info is RECOVERY:
        waiting = TimerDecision(run=False, then=_next_look(app, timer, hints))
        return RUN if timer.runs.interrupted(hints) else waiting
    is_paused = app.operator_actions.is_paused(timer.cell, PAUSABLE, timer.info.title, hints)
    if is_paused and timer.served is None:
        return LATER
    verdict = RUN if gate is None else gate.judge(timer, hints)
    if is_paused:
        return verdict._replace(run=False)
    if timer.info.kind != "every" or verdict.tick is not None or verdict.then is not None:
        return verdict
    if timer.due_times.is_unset(timer):
        return BEGIN
    if not verdict.run:
        return TimerDecision(run=False, then=timer.due_times.elsewhere(timer, hints))
    wait = timer.due_times.wait(timer, hints)
    return TimerDecision(run=False, then=wait) if wait else verdict


def _next_look(app: App, recovery: Timer, hints: Reader) -> int | None:
    """Return the ms until a cell may have interrupted runs, or None if it cannot have any.

    Without other nodes, a run that fails for lack of storage is finished by its block's next run.
    """
    store = app.engine
    if store.has_remote_tables and not recovery.runs.stored(hints):
        return limits.RECOVERY_IDLE_MS
    shared = store.has_remote_tables or (
        store.fences and type(recovery.cell).soma_scale is not None
    )
    return limits.TIMER_RETRY_MS if shared or recovery.runs.stored(hints) else None


async def run_timers(
    app: App, log: Log, gate: TimerGate | None = None, plan: Log | None = None
) -> None:
    """Run the program's timers and sweep expired entries until cancelled.

    Failures go to `log`. The list of timers and warnings go to `plan`, if given.
    """
    schedule = schedule_of(app, log, gate)
    for timer in schedule.timers:
        (plan or log)(f"scheduler: {timer.info.title} [{timer.cell.soma_name}]")
    await begin(app, schedule, trio.current_time, log)
    changed = trio.Event()

    async def tick(timer: Timer) -> None:
        nonlocal changed
        loop = f"the scheduler of {timer.cell.soma_path} ({timer.info.title})"
        if gate is not None:
            await gate.wait_for_turn(timer.cell)
        try:
            verdict = await hinted(app.engine, partial(decide_timer, app, gate, timer))
            _report_clock(timer, verdict.clock_behind_ms, plan or log)
            then = await apply_decision(app, timer, verdict, log)
            if verdict.run and gate is not None:
                await hinted(app.engine, partial(gate.finished, timer))
            app.loops.succeeded(loop)
        except SomaError as error:  # the store cannot be read
            app.loops.failed(loop, error)
            _log_error(app, timer, log, error)
            then = limits.TIMER_RETRY_MS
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

    def start(hints: Reader | None) -> None:
        schedule.start(now(), lambda timer: timer.due_times.first(timer, hints))

    start(None)
    try:
        await hinted(app.engine, start)
        for timer in schedule.timers:
            if timer.due_times.is_unset(timer):
                timer.due = now()  # the gate says when to `BEGIN`
            else:
                await timer.due_times.begin(timer)
    except SomaError as error:  # the timers still run for the lifetime of this process
        log(f"[scheduler] error: cannot store the due times: {error}")
    for recovery in schedule.recoveries:
        recovery.due = now()
    schedule.timers[:0] = schedule.recoveries


async def apply_decision(app: App, timer: Timer, verdict: TimerDecision, log: Log) -> int | None:
    """Carry out a decision. Return the ms until the next check, or None for the default."""
    notify = partial(_log_error, app, timer, log)
    if verdict is BEGIN:
        try:
            await timer.due_times.begin(timer)
            return await hinted(app.engine, partial(timer.due_times.first, timer))
        except SomaError as error:  # the timer still runs for the lifetime of this process
            log(f"[scheduler] error: cannot store the due times: {error}")
            return timer.due_times.again(timer)
    if not verdict.run:
        if verdict.tick is not None and not await _skip_tick(app, timer, verdict.tick, notify):
            return limits.TIMER_RETRY_MS
        return verdict.then
    if timer.info is RECOVERY:
        await timer.runs.resume(notify)
        return limits.TIMER_RETRY_MS
    if not await timer.runs.resume(notify, timer.key):  # the runs of a block never overlap
        return limits.TIMER_RETRY_MS
    if timer.stay is not None:
        return await timer.stay.run(timer.runs, notify)
    if not await _run_tick(app, timer, verdict.tick, log):
        return limits.TIMER_RETRY_MS
    return timer.due_times.again(timer) if verdict.then is None else verdict.then


def _report_clock(timer: Timer, behind_ms: int, log: Log) -> None:
    """Warn once when a timer begins to wait for the clock."""
    if behind_ms and not timer.waits_for_clock:
        log(
            f"warning: [scheduler] {timer.info.title} [{timer.cell.soma_name}] pauses for "
            f"{behind_ms // 1000} s: the clock was set back, or the last leader's clock is ahead"
        )
    timer.waits_for_clock = behind_ms > 0


async def _run_tick(app: App, timer: Timer, tick: Tick | None, log: Log) -> bool:
    """Run one block, which records its due time in the same transaction. Errors are logged.

    Return False if the due time may still have to be served.
    """
    cell, title, block = timer.cell, timer.info.title, getattr(timer.cell, timer.info.method)
    check_due = timer.due_times.guard(timer)

    async def body() -> Value:
        await fetched(check_due)
        await fetched(_claim, timer, tick)
        result = await result_of(block())
        timer.due_times.record_run(timer, has_steps=type(result) is Steps and bool(result.items))
        return result

    try:
        with (
            ticking(tick),
            timer_scope(cell.soma_path, title, partial(_log_error, app, timer, log)),
        ):
            await timer.runs.run(Block(timer.key, title), body, block)
    except SomaError as failure:
        # An `every` whose due time stayed unserved would be overdue, and repeat without a pause.
        is_remote = timer.served is not None and timer.served.remote
        if tick is not None and (is_remote or timer.info.kind == "every"):
            if failure.kind in TRANSIENT or failure.kind == DEPOSED:
                return False  # the stored due time shows whether to run again
            return await _skip_tick(app, timer, tick, partial(_log_error, app, timer, log))
        try:
            return await timer.due_times.failed(timer, failure)
        except SomaError as error:
            log(f"[scheduler] error: cannot store the due times: {error}")
    return True


async def _skip_tick(
    app: App, timer: Timer, tick: Tick, notify: Callable[[SomaError], None]
) -> bool:
    """Serve a due time without running the block. Return False if that cannot be stored."""
    try:
        with ticking(tick):
            await transact(app, timer.cell, partial(_claim, timer, tick))
    except SomaError as error:
        notify(error)
        return error.kind == DEPOSED  # another node has served it
    return True


def _claim(timer: Timer, tick: Tick | None) -> None:
    if tick is not None and timer.served is not None:
        timer.served.claim(tick)


def _log_error(app: App, timer: Timer, log: Log, error: SomaError) -> None:
    if error.kind == DEPOSED:  # another node has done this work
        return
    name = timer.cell.soma_name
    if timer.info is RECOVERY:
        log(f"[scheduler:{name}] error in a resumed run: {error}")
    elif timer.info.kind == "every":
        log(f"[scheduler] error: {error}")
        log(f"[scheduler:{name}] tick error: {error}")
    else:
        log(f"[after:{name}] error: {error}")
    for line in trace_lines(error, app.spec.source_map):
        log(line)
    title = f"{timer.cell.soma_path}.{timer.info.title}"
    at, now = locate(error, app.spec.source_map), app.engine.clock()
    is_repeated = at == timer.reported_place and now < timer.quiet_until
    if not is_repeated:
        timer.reported_place, timer.quiet_until = at, now + limits.TIMER_REPORT_MS
    report_failure(error, app.spec.source_map, f"timer {title}", None, is_repeated, timer=title)
