"""Actions that need no client: timers, jobs and the passage of time."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from somart.core.base.units import TIME_UNITS, format_exactly
from somart.core.context.call_context import CAUSE, JobAudience, call_scope
from somart.core.context.external_effects import OUTCOME_UNKNOWN, ExternalEffects, begin_effect
from somart.core.errors import SomaError
from somart.core.executor.job_binding import arguments_for, find_handler
from somart.core.executor.workflow_jobs import RunJob, failure_of, run_of
from somart.core.jobs.state_timeouts import StateTimeout
from somart.core.model.program_spec import TimerInfo
from somart.core.model.retry_policy import DONE, FAILED
from somart.core.model.workflow_spec import ALL
from somart.core.storage.interface import TableHandle
from somart.core.storage.rows import Key, TableEntry
from somart.core.txn.arrivals import arrival_key
from somart.core.txn.job_failures import CANCELLED_ERROR, RequestFailed, check_result, error_of
from somart.core.txn.job_outbox import CALL, WITHDRAWN, Job, decode_job, job_id_of
from somart.core.txn.job_status import record_end
from somart.core.txn.transaction import CURRENT
from somart.core.values.each_steps import Steps

from ..frontend import nodes as n
from ..frontend.builtins import Effect, builtins_with
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import Program
from ..resolve import resolve
from .program_state import BEGINNING, Action, ActionResult, Look, ModelWorld
from .trace_step import JOB, NO_RESPONSE, TraceEvent
from .work_log import TimerRun, Work

if TYPE_CHECKING:
    from somart.core.executor.app import App
    from somart.core.txn.cell import Cell

EVENTS_COST = 40
"""The nominal microseconds that it takes to list the events of a state."""
WAITS_MAX = 3
SECONDS_MIN = 30
"""Numbers from this one on may be durations in seconds or milliseconds."""
LONG = 400 * 86_400_000 - 1000
"""The time step for a program that reads the clock but mentions no duration."""
DAY = 86_400_000
FAR_FUTURE = 36_500 * DAY
"""A wait after which every pending timeout and job is due."""
STARTED = "started"
"""The key of the time of the last restart, in the clock's table."""
_RETRY_OPTIONS = ("pause", "timeout")
_STEP_EVENTS = {
    "call": "runs",
    "done": "succeeds",
    "failed": "fails",
    "join": "has all its outcomes",
    "timeout": "reaches its time limit",
    "enter": "begins",
}
_CLOCKS = builtins_with(Effect.CLOCK)
_TIMED = {n.Call, n.Property, n.Option, n.Duration}


class _TimerBlock(Frozen):
    """An `every` or `after` block."""

    cell: Cell
    info: TimerInfo
    key: str

    @property
    def is_relative(self) -> bool:
        """Whether an interval counts from the previous run, so that a late run delays the next."""
        return self.info.kind == "every" and not (self.info.calendar or self.cell.soma_scale)

    def _delay(self, last: int) -> int:
        """Return by how much the schedule is shifted after a run at the time `last`."""
        return last - self.info.latest_due(last) if last and self.is_relative else 0

    def due(self, now: int, started: int, last: int) -> int:
        """Return the latest due time up to `now`, or 0 if the timer has not been due yet."""
        if self.info.kind == "every":
            delay = self._delay(last)
            latest = self.info.latest_due(now - delay) + delay
            return latest if latest > BEGINNING else 0
        time = started + self.info.milliseconds
        return time if time <= now else 0

    def next_due(self, now: int, started: int, last: int = 0) -> int | None:
        """Return the first due time after `now`, if any."""
        if self.info.kind == "every":
            delay = self._delay(last)
            return self.info.due_after(now - delay) + delay
        time = started + self.info.milliseconds
        return time if time > now else None


class TimeActions:
    """Generator of the actions for timers, jobs and the passage of time."""

    def __init__(self, world: ModelWorld, program: Program, sampling: bool) -> None:
        self._world = world
        self._sampling = sampling
        app, live = world.app, set(world.app.spec.live)
        timers = [(c, i) for c in app.top_level if type(c) in live for i in c.soma_timers]
        self._blocks = [
            _TimerBlock(c, i, f"ran {at}") for at, (c, i) in enumerate(timers) if not i.state
        ]
        self._state_timeouts = [(StateTimeout(app, c, i), c, i) for c, i in timers if i.state]
        written = resolve(program).written
        nodes = [
            node for cell in program.all_cells for node in written(cell) if type(node) in _TIMED
        ]
        self._spans = _durations(nodes)
        """The durations that the program mentions, in milliseconds."""
        reads_clock = any(isinstance(node, n.Call) and node.name in _CLOCKS for node in nodes)
        if not self._spans and reads_clock and _uses_time_arithmetic(program):
            self._spans = [LONG]
        self._waits_once = reads_clock and not self._spans
        """Whether an exhaustive search waits only once, because times are merely stored."""
        if sampling and reads_clock:
            numbers = (one for one in world.stubs.numbers if 1 < one <= LONG)
            guesses = (one * unit for one in numbers for unit in (1, 1000) if one >= SECONDS_MIN)
            self._spans = sorted(
                {*self._spans, 0, DAY - 1000, LONG, *(s for s in guesses if s <= LONG)}
            )
        self.counts = _depends_on_time(nodes) or bool(self._state_timeouts)
        """Whether the program's behavior depends on the time."""
        self._reads_outcome = any(
            OUTCOME_UNKNOWN in (getattr(node, "name", None), getattr(node, "value", None))
            for cell in program.live
            for node in written(cell)
        )

    @property
    def has_timers(self) -> bool:
        """Whether the program has an `every`, an `after` or a state timeout."""
        return bool(self._blocks or self._state_timeouts)

    @property
    def settings(self) -> object:
        """What the actions depend on in the code of all handlers."""
        return self._spans, self._waits_once, self.counts, self._reads_outcome

    @property
    def once_per_start(self) -> list[str]:
        """The keys in the clock's table of the `after` blocks."""
        return [block.key for block in self._blocks if block.info.kind != "every"]

    def pauses(self) -> list[int]:
        """Return the durations for which a node may be down, so that its timers are late."""
        spans = self._spans if self._sampling else self._spans[-1:]
        return [span + 1000 for span in spans] if self.counts and self.has_timers else []

    @property
    def _started(self) -> int:
        entry = self._world.clock.entry(STARTED)
        return BEGINNING if entry is None else int(entry.value)

    def all(self, runs: Callable[[Cell], bool] = lambda _: True) -> Iterator[Action]:
        """Yield the due jobs, and the due timers or else the actions that advance time.

        A job may end at any later time. `runs` selects the cells whose timers this node runs.
        """
        self._world.meter.work += EVENTS_COST
        blocks = [block for block in self._blocks if runs(block.cell)]
        yield from self.stored()
        if not self.counts:
            yield from (self._tick(block, 1) for block in blocks if self._ready(block))
            return
        now = self._world.now
        due = [
            self._tick(block, now if block.is_relative else time)
            for block in blocks
            if (time := self._due(block, now))
        ]
        for stay, cell, info in self._state_timeouts:
            due += [
                self._state_timeout_action(stay, cell, info, one.instance)
                for one in sorted(stay.waiting())
                if one.at <= now and runs(cell)
            ]
        yield from due
        if not due:
            yield from map(self._advance_time_action, self._next_times(now))

    def _log(self, work: Work) -> None:
        if self._world.work_log is not None:
            self._world.work_log.append(work)

    def _log_timer(self, cell: Cell, info: TimerInfo, entity: str | None = None) -> None:
        index = next(at for at, other in enumerate(cell.soma_timers) if other is info)
        self._log(TimerRun(self._world.now, cell.soma_path, index, entity))

    # --- Timers -----------------------------------------------------------------------------------

    def _last_run(self, block: _TimerBlock) -> int:
        entry = self._world.clock.entry(block.key)
        return 0 if entry is None else int(entry.value)

    def _ready(self, block: _TimerBlock) -> bool:
        return block.info.kind == "every" or not self._last_run(block)

    def _due(self, block: _TimerBlock, now: int) -> int:
        time = block.due(now, self._started, self._last_run(block))
        return time if time > self._last_run(block) else 0

    def _tick(self, block: _TimerBlock, time: int) -> Action:
        world = self._world
        body = getattr(block.cell, block.info.method)
        notes = self.counts or block.info.kind != "every"

        def note() -> None:
            if notes:
                CURRENT.get().write(world.clock, block.key, TableEntry(time))

        def run() -> Any:
            note()
            return body()

        def do(look: Look | None) -> ActionResult:
            self._log_timer(block.cell, block.info)
            result = world.run(run, (), look)
            if result.error is None:
                return result
            return world.run(note, (), look)._replace(error=result.error)

        rhythm = block.info.calendar or trace_duration(block.info.milliseconds)
        description = f"`{block.info.kind} {rhythm}` of {block.cell.soma_name} runs"
        return Action(TraceEvent(description), do)

    def _state_timeout_action(
        self, stay: StateTimeout, cell: Cell, info: TimerInfo, instance: str
    ) -> Action:
        world = self._world
        body = getattr(cell, info.method)

        def run() -> Any:
            return None if stay.begin(instance) is None else body(instance)

        def postpone() -> None:
            entry = CURRENT.get().get(stay.arrivals, arrival_key(instance))
            stay.postpone(instance, None if entry is None else entry.value["since"], False)

        def do(look: Look | None) -> ActionResult:
            self._log_timer(cell, info, instance)
            result = world.run(run, (), look)
            if result.error is None or not self._sampling:
                return result
            return world.run(postpone, (), look)._replace(error=result.error)

        description = (
            f"`after {trace_duration(info.milliseconds)} in {info.state}` runs for {instance}"
        )
        return Action(TraceEvent(description), do)

    # --- Time -------------------------------------------------------------------------------------

    def _next_times(self, now: int) -> list[int]:
        """Return the times that the clock may advance to, earliest first.

        The candidates are the next timer ticks and the durations that the program mentions. The
        clock never skips a pending timeout, `after`, job or expiry.
        """
        world = self._world
        waits = [one.at for stay, _, _ in self._state_timeouts for one in stay.waiting()]
        once = [
            block.next_due(now, self._started)
            for block in self._blocks
            if block.info.kind != "every"
        ]
        waits += [time for time in once if time is not None]
        waits += [call.due for _, _, _, call in self._calls() if call.due > now]
        waits += [world.facts[number].entry.expires for number in world.state]
        first = min((time for time in waits if time > now), default=None)
        ticks = [
            block.next_due(now, self._started, self._last_run(block))
            for block in self._blocks
            if block.info.kind == "every"
        ]
        found = [first, *ticks, *(now + span + 1000 for span in self._spans)]
        found += [now + DAY] if self._waits_once and now == BEGINNING else []
        times = {min(time, first or time) for time in found if time is not None}
        return sorted(times)[: None if self._sampling else WAITS_MAX]

    def _advance_time_action(self, until: int) -> Action:
        world = self._world
        span = until - world.now

        def do(look: Look | None) -> ActionResult:
            start = world.state
            try:
                self._catch_up(until)
                world.load_state(world.at(until))
                return world.run(_noop, (), look)
            finally:
                world.load_state(start)

        return Action(TraceEvent(f"{trace_duration(span)} pass", wait=span), do)

    def _catch_up(self, until: int) -> None:
        """Run each `every` timer that is due before `until`, once."""
        world = self._world
        for block in self._blocks:
            due = block.due(until - 1, self._started, self._last_run(block))
            if block.info.kind == "every" and due > self._last_run(block) and due > world.now:
                world.load_state(world.at(due))
                world.load_state(self._tick(block, due).do(None).state)

    # --- Jobs -------------------------------------------------------------------------------------

    def _calls(self) -> Iterator[tuple[Any, Key, TableEntry, Job]]:
        app = self._world.app
        for table in app.outboxes.values():
            for key, entry in app.engine.hints().scan(table):
                call = decode_job(entry.value)
                if not call.stopped:
                    yield table, key, entry, call

    def stored(self) -> Iterator[Action]:
        """Yield an action for each job that is due."""
        now = self._world.now
        for table, key, _, call in self._calls():
            if call.due <= now or not self.counts:
                yield self._job_action(table, key, call)

    def _end_job(self, table: TableHandle, key: Key, call: Job, result: Any) -> None:
        check_result(call, result, self._world.app.spec.strict_job_status)
        if call.stage == CALL:
            record_end(self._world.app, (table, key), call, result)

    def _job_action(self, table: TableHandle, key: Key, call: Job) -> Action:
        world = self._world
        find = partial(find_handler, world.app, call)

        def put(row: Job | None) -> None:
            CURRENT.get().write(table, key, None if row is None else TableEntry(row.row()))

        def run() -> Any:
            found = find(call.runs)
            put(None)
            record_end(world.app, (table, key), call)
            if found is None or call.is_cancelled:
                return None
            result = found[1](*arguments_for(world.app, call, found[0]))
            return _then(result, partial(self._end_job, table, key, call))

        def invoke() -> Any:
            found = find(call.runs)
            return None if found is None else found[1](*call.args)

        def failed(why: object, effects: ExternalEffects) -> Callable[[], None]:
            why = why.why if isinstance(why, RequestFailed) else why
            why = failure_of(world.app, call, why) if isinstance(why, SomaError) else why
            error = why if isinstance(why, dict) else {"error": str(why)}
            received = find(call.handler + FAILED) is not None
            rejected = self._is_always_rejected(call, effects.is_rejected(error))
            last = replace(call, tried=max(call.policy.tries - 1, 0), rejected=rejected)
            return lambda: put(last.failed(error, world.now, 0.0, received))

        def attempt(look: Look | None, effects: ExternalEffects) -> ActionResult:
            if call.is_cancelled and call.cancelled == WITHDRAWN:
                return world.run(partial(put, call.withdrawn(CANCELLED_ERROR, world.now)), (), look)
            info = (find(call.runs) or (None,))[0]
            if call.stage == CALL and info is not None and info.outside and not call.cancelled:
                results: list[Any] = []
                attempted = world.run(lambda: _then(invoke(), results.append))
                why = attempted.error or error_of(results[0], world.app.spec.strict_job_status)
                if not (why or any(draw.index for draw in world.stubs.draws)):
                    why = world.stubs.draw(JOB, "the job", (None, NO_RESPONSE))
                    begin_effect()
                if why:
                    return world.run(failed(why, effects), (), look)
                is_observed = call.unique or find(call.handler + DONE) is not None
                return world.run(
                    partial(put, call.with_result(results[0]) if is_observed else None), (), look
                )
            outcome = world.run(run, (), look)
            if outcome.error is None or not call.policy.tries:
                return outcome
            return world.run(failed(outcome.error, effects), (), look)._replace(error=None)

        event = TraceEvent(job_description(world.app, call))
        return Action(event, partial(self._as_job, key, call, attempt))

    def _is_always_rejected(self, job: Job, is_last_rejected: bool) -> bool:
        """Return whether no attempt had an effect. A search runs only the last, and draws this."""
        if job.stage != CALL or not job.policy.tries or not is_last_rejected:
            return False
        found = find_handler(self._world.app, job, job.handler)
        if job.policy.tries == 1 or not (self._reads_outcome and found and found[0].outside):
            return True
        return bool(self._world.stubs.draw(JOB, "the node of an earlier attempt", (True, False)))

    def _as_job(
        self,
        key: Key,
        job: Job,
        attempt: Callable[[Look | None, ExternalEffects], ActionResult],
        look: Look | None,
    ) -> ActionResult:
        def do(look: Look | None) -> ActionResult:
            with (effects := ExternalEffects()).tracking():
                return attempt(look, effects)

        self._log(job)
        self._world.stubs.job_key = job_id_of(key)
        try:
            if self._world.app.policies is None:
                return do(look)
            outer = CAUSE.get()  # `AccessModel` sets the rights.
            caller = outer.caller if outer else job.identity(self._world.app.spec.callers)
            with call_scope(job.cell, job.runs, caller=caller) as cause:
                cause.audience = job.owner or JobAudience()
                return do(look)
        finally:
            self._world.stubs.job_key = None


def job_description(app: App, job: Job) -> str:
    """Describe the step in which a job runs."""
    if owner := run_of(app, job):
        return _run_event(owner, job)
    return f"the job {job.runs}({', '.join(map(str, job.args))}) runs"


def _run_event(owner: RunJob, job: Job) -> str:
    """Describe a job of a workflow by its step and line."""
    run, step = f"{owner.workflow.name}({owner.run})", owner.step
    roles = {name: role for role, name in (step or owner.workflow).handlers.items()}
    role = roles.get(job.runs, "call")
    if step is None:
        return f"{run} {'is deleted' if role == 'forget' else 'tests its condition'}"
    part = f"part {job.args[1]} of " if step.kind == ALL and job.args[1:] else ""
    return f"{run}: {part}step '{step.name}' (line {step.line}) {_STEP_EVENTS[role]}"


def keeps_job_keys(program: Program) -> bool:
    """Return whether the program uses `call_key()` other than as a part of an HTTP request."""
    written = resolve(program).written
    found = [one for cell in program.all_cells for one in written(cell) if type(one) is n.Call]
    sent = {id(part) for call in found if call.name.startswith("http_") for part in written(call)}
    return any(call.name == "call_key" and id(call) not in sent for call in found)


def _then(result: Any, take: Callable[[Any], None]) -> Any:
    """Pass the result of a handler to `take`, after any wait and the batches of any `each`."""
    from inspect import isawaitable

    async def wait() -> Any:
        return _then(await result, take)

    if type(result) is Steps:
        rest = result.rest or _noop
        result.rest = lambda: _then(rest(), take)
        return result
    return wait() if isawaitable(result) else take(result)


def _noop(*_: object) -> None:
    return


def _durations(nodes: list[n.Node]) -> list[int]:
    """Return the durations among `nodes`, except those that configure the attempts of a job."""
    options = (one for one in nodes if isinstance(one, n.Option) and one.word in _RETRY_OPTIONS)
    ignored = {id(part) for one in options for part in (one.value, one.until)}
    durations = (one for one in nodes if isinstance(one, n.Duration) and id(one) not in ignored)
    return sorted({one.milliseconds for one in durations})


def _depends_on_time(nodes: Iterable[n.Node]) -> bool:
    """Return whether the program's behavior may depend on the time."""
    for node in nodes:
        match node:
            case n.Call(name, _) if name in _CLOCKS:
                return True
            case n.Property(name, _) if name in ("ttl", "retain"):
                return True
            case n.Option(word, _) if word in ("in", "at"):
                return True
    return False


def _uses_time_arithmetic(program: Program) -> bool:
    """Return whether the program compares the time or computes with it, other than by `+`."""
    nodes = [node for cell in program.live for node in resolve(program).written(cell)]

    def is_clock(node: n.Node) -> bool:
        return isinstance(node, n.Call) and node.name in _CLOCKS

    names = {node.name for node in nodes if isinstance(node, n.Let) and is_clock(node.value)}
    tests = (one for one in nodes if isinstance(one, n.Binary) and one.op not in ("+", "??"))
    sides = (side for test in tests for side in (test.left, test.right))
    return any(is_clock(one) or (isinstance(one, n.Name) and one.name in names) for one in sides)


def trace_duration(milliseconds: int) -> str:
    """Format a duration for a step of a trace, whose smallest unit is the second."""
    is_whole = milliseconds > 0 and milliseconds % 1000 == 0
    return (
        format_exactly(milliseconds, TIME_UNITS, " ") if is_whole else f"{milliseconds / 1000:g} s"
    )
