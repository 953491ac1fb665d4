"""Actions that need no client: timers, jobs and the passage of time.

The clock is part of the state. It advances only when no timer is due, and never past the next
timeout, job or expiry. If the program does not depend on the time, the clock stands still, and its
timers and jobs may run at any point.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any
lazy from inspect import isawaitable

from somart.core.base.lazy_dataclass import Frozen
from somart.core.base.units import TIME_UNITS, format_exactly
from somart.core.context.call_context import CAUSE, JobAudience, call_scope
from somart.core.context.external_effects import OUTCOME_UNKNOWN, ExternalEffects, begin_effect
from somart.core.errors import SomaError
from somart.core.executor.job_binding import arguments_for, find_handler
from somart.core.executor.workflow_jobs import RunJob, expiry_check, failure_of, resume_run, run_of
from somart.core.jobs.state_timeouts import StateTimeout
from somart.core.model.program_spec import TimerInfo
from somart.core.model.retry_policy import DONE, FAILED
from somart.core.model.workflow_spec import ALL
from somart.core.storage.interface import TableHandle
from somart.core.storage.rows import Key, TableEntry
from somart.core.txn.machines.arrivals import arrival_key
from somart.core.txn.outbox.job_failures import (
    CANCELLED_ERROR,
    LOST_ACCESS,
    AccessLost,
    RequestFailed,
    check_result,
    error_of,
    outside_result,
)
from somart.core.txn.outbox.job_outbox import CALL, WITHDRAWN, Job, decode_job, job_id_of
from somart.core.txn.outbox.job_status import record_end
from somart.core.txn.transaction import CURRENT
from somart.core.values.each_steps import Steps
lazy from somart.core.executor.app import App
lazy from somart.core.txn.cell import Cell

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect, builtins_with
from ....frontend.program import Program, per_program
from ....resolve import resolve
from ....resolve.annotations.slot_annotations import written_annotations
from .program_state import START_TIME, Action, ActionResult, Inspector, ModelWorld
from .trace_step import JOB, NO_RESPONSE, TraceEvent
from .work_log import TimerRun, Work

EVENTS_COST = 40
"""The nominal microseconds that it takes to list the events of a state."""
WAITS_MAX = 3
"""Maximum number of different waits that an exhaustive search tries in one state."""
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
_TIMED = {n.Call, n.Slot, n.Option, n.Duration}


class _TimerBlock(Frozen):
    """An `every` or `after` block. `key` is where the clock's table has its last run.

    In its methods, `started` is the time of the node's start, and `last` that of the block's last
    run, or 0 if it has not run.
    """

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
            return latest if latest > START_TIME else 0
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
        app = world.app
        live = set(world.app.spec.live)
        timers = [
            (cell, info)
            for cell in app.top_level
            if type(cell) in live
            for info in cell.soma_timers
        ]
        self._blocks = [
            _TimerBlock(cell, info, f"ran {index}")
            for index, (cell, info) in enumerate(timers)
            if not info.state
        ]
        self._state_timeouts = [
            (StateTimeout(app, cell, info), cell, info) for cell, info in timers if info.state
        ]
        nodes = _timed_nodes(program)
        self._spans = _durations(nodes)
        """The durations that the program mentions, in milliseconds."""
        reads_clock = any(isinstance(node, n.Call) and node.name in _CLOCKS for node in nodes)
        if not self._spans and reads_clock and _uses_time_arithmetic(program):
            self._spans = [LONG]
        self._waits_once = reads_clock and not self._spans
        """Whether an exhaustive search waits only once, because times are merely stored."""
        if sampling and reads_clock:
            numbers = (number for number in world.stubs.numbers if 1 < number <= LONG)
            guesses = (
                number * unit for number in numbers for unit in (1, 1000) if number >= SECONDS_MIN
            )
            self._spans = sorted(
                {*self._spans, 0, DAY - 1000, LONG, *(span for span in guesses if span <= LONG)}
            )
        self.depends_on_time = _depends_on_time(nodes) or bool(self._state_timeouts)
        """Whether the program's behavior depends on the time."""
        self._reads_outcome = _reads_unknown_outcome(program)

    @property
    def has_timers(self) -> bool:
        """Whether the program has an `every`, an `after` or a state timeout."""
        return bool(self._blocks or self._state_timeouts)

    @property
    def once_per_start(self) -> list[str]:
        """The keys in the clock's table of the `after` blocks."""
        return [block.key for block in self._blocks if block.info.kind != "every"]

    def pauses(self) -> list[int]:
        """Return the durations for which a node may be down, so that its timers are late."""
        spans = self._spans if self._sampling else self._spans[-1:]
        return [span + 1000 for span in spans] if self.depends_on_time and self.has_timers else []

    @property
    def _started(self) -> int:
        """The time at which the node was last started."""
        entry = self._world.clock.entry(STARTED)
        return START_TIME if entry is None else int(entry.value)

    def all(self, runs: Callable[[Cell], bool] = lambda _: True) -> Iterator[Action]:
        """Yield the due jobs, and the due timers or else the actions that advance time.

        A job may end at any later time. `runs` selects the cells whose timers this node runs.
        """
        self._world.meter.work += EVENTS_COST
        blocks = [block for block in self._blocks if runs(block.cell)]
        yield from self.due_jobs()
        if not self.depends_on_time:
            # Time stands still, so 1 only records that the timer has run.
            yield from (self._timer_action(block, 1) for block in blocks if self._ready(block))
            return
        now = self._world.now
        due = [
            self._timer_action(block, now if block.is_relative else time)
            for block in blocks
            if (time := self._due(block, now))
        ]
        for timeout, cell, info in self._state_timeouts:
            due += [
                self._state_timeout_action(timeout, cell, info, waiting.instance)
                for waiting in sorted(timeout.waiting())
                if waiting.at <= now and runs(cell)
            ]
        yield from due
        if not due:
            yield from map(self._advance_time_action, self._next_times(now))

    def _log(self, work: Work) -> None:
        """Tell a replay plan that is being recorded, if any, that a timer or job runs."""
        if self._world.work_log is not None:
            self._world.work_log.append(work)

    def _log_timer(self, cell: Cell, info: TimerInfo, entity: str | None = None) -> None:
        """Log a run of a timer, by its index in its cell."""
        index = next(position for position, other in enumerate(cell.soma_timers) if other is info)
        self._log(TimerRun(self._world.now, cell.soma_path, index, entity))

    # --- Timers -----------------------------------------------------------------------------------

    def _last_run(self, block: _TimerBlock) -> int:
        """Return the time of a block's last run, or 0 if it has not run."""
        entry = self._world.clock.entry(block.key)
        return 0 if entry is None else int(entry.value)

    def _ready(self, block: _TimerBlock) -> bool:
        """Return whether a block may run while time stands still. An `after` runs only once."""
        return block.info.kind == "every" or not self._last_run(block)

    def _due(self, block: _TimerBlock, now: int) -> int:
        """Return the due time that a block has not run for yet, or 0 if it is not due."""
        time = block.due(now, self._started, self._last_run(block))
        return time if time > self._last_run(block) else 0

    def _timer_action(self, block: _TimerBlock, time: int) -> Action:
        """Return the action that runs a block, and records `time` as its last run."""
        world = self._world
        body = getattr(block.cell, block.info.method)
        records_run = self.depends_on_time or block.info.kind != "every"

        def record_run() -> None:
            if records_run:
                CURRENT.get().write(world.clock, block.key, TableEntry(time))

        def run() -> Any:
            record_run()
            return body()

        def do(inspect: Inspector | None) -> ActionResult:
            self._log_timer(block.cell, block.info)
            result = world.run(run, (), inspect)
            if result.error is None:
                return result
            # The failed transaction is rolled back, but the timer has still had its turn.
            return world.run_after_failure(record_run, inspect)._replace(error=result.error)

        rhythm = block.info.calendar or trace_duration(block.info.milliseconds)
        description = f"`{block.info.kind} {rhythm}` of {block.cell.soma_name} runs"
        return Action(TraceEvent(description), partial(world.without_client, "timer", do))

    def _state_timeout_action(
        self, timeout: StateTimeout, cell: Cell, info: TimerInfo, instance: str
    ) -> Action:
        """Return the action that runs a state timeout for the entity `instance`."""
        world = self._world
        body = getattr(cell, info.method)

        def run() -> Any:
            return None if timeout.begin(instance) is None else body(instance)

        def postpone() -> None:
            entry = CURRENT.get().get(timeout.arrivals, arrival_key(instance))
            timeout.postpone(instance, None if entry is None else entry.value["since"], False)

        def do(inspect: Inspector | None) -> ActionResult:
            self._log_timer(cell, info, instance)
            result = world.run(run, (), inspect)
            if result.error is None or not self._sampling:
                return result
            return world.run_after_failure(postpone, inspect)._replace(error=result.error)

        activity = f"`after {trace_duration(info.milliseconds)} in {info.state}`"
        event = TraceEvent(f"{activity} runs for {instance}", activity=activity)
        return Action(event, partial(world.without_client, "timer", do))

    # --- Time -------------------------------------------------------------------------------------

    def _next_times(self, now: int) -> list[int]:
        """Return the times that the clock may advance to, earliest first.

        The candidates are the next timer ticks and the durations that the program mentions. The
        clock never skips a pending timeout, `after`, job or expiry.
        """
        world = self._world
        waits = [
            waiting.at for timeout, _, _ in self._state_timeouts for waiting in timeout.waiting()
        ]
        once = [
            block.next_due(now, self._started)
            for block in self._blocks
            if block.info.kind != "every"
        ]
        waits += [time for time in once if time is not None]
        waits += [job.due for _, _, _, job in self._pending_jobs() if job.due > now]
        waits += [world.facts[number].entry.expires for number in world.state]
        first = min((time for time in waits if time > now), default=None)
        ticks = [
            block.next_due(now, self._started, self._last_run(block))
            for block in self._blocks
            if block.info.kind == "every"
        ]
        candidates = [first, *ticks, *(now + span + 1000 for span in self._spans)]
        if self._waits_once and now == START_TIME:
            candidates.append(now + DAY)
        times = sorted({min(time, first or time) for time in candidates if time is not None})
        return times if self._sampling else times[:WAITS_MAX]

    def _advance_time_action(self, until: int) -> Action:
        """Return the action that advances the clock to `until`."""
        world = self._world
        span = until - world.now

        def do(inspect: Inspector | None) -> ActionResult:
            start = world.state
            try:
                self._catch_up(until)
                world.load_state(world.state_at(until))
                return world.run(_noop, (), inspect)
            finally:
                world.load_state(start)

        return Action(TraceEvent(f"{trace_duration(span)} pass", wait=span), do)

    def _catch_up(self, until: int) -> None:
        """Run each `every` timer that is due before `until`, once."""
        world = self._world
        for block in self._blocks:
            due = block.due(until - 1, self._started, self._last_run(block))
            if block.info.kind == "every" and due > self._last_run(block) and due > world.now:
                world.load_state(world.state_at(due))
                world.load_state(self._timer_action(block, due).do(None).state)

    # --- Jobs -------------------------------------------------------------------------------------

    def _pending_jobs(self) -> Iterator[tuple[Any, Key, TableEntry, Job]]:
        """Yield the table, key, entry and job of each job outside the dead-letter queue."""
        app = self._world.app
        for table in app.outboxes.values():
            for key, entry in app.engine.hints().scan(table):
                job = decode_job(entry.value)
                if not job.stopped:
                    yield table, key, entry, job

    def due_jobs(self) -> Iterator[Action]:
        """Yield an action for each job that is due."""
        now = self._world.now
        for table, key, _, job in self._pending_jobs():
            if job.due <= now or not self.depends_on_time:
                yield self._job_action(table, key, job)

    def _end_job(self, table: TableHandle, key: Key, job: Job, result: Any) -> None:
        """Record the result of a job's handler, or raise if it counts as a failure."""
        check_result(job, result)
        if job.stage == CALL:
            record_end(self._world.app, (table, key), job, result)

    def _job_action(self, table: TableHandle, key: Key, job: Job) -> Action:
        """Return the action that runs the current stage of a job: its call or its callback.

        One step stands for all attempts, so a failure is that of the last attempt.
        """
        world = self._world
        find = partial(find_handler, world.app, job)

        def store(row: Job | None) -> None:
            CURRENT.get().write(table, key, None if row is None else TableEntry(row.row()))

        def run() -> Any:
            """Delete the job and run its handler, in one transaction."""
            handler = find(job.runs)
            store(None)
            record_end(world.app, (table, key), job)
            if handler is None or job.is_cancelled:
                return None
            resume_run(world.app, job)
            info, body = handler
            result = body(*arguments_for(world.app, job, info))
            return _then(result, partial(self._end_job, table, key, job))

        def invoke() -> Any:
            resume_run(world.app, job)
            _, body = find(job.runs) or (None, None)
            return None if body is None else body(*job.args)

        def failed(reason: object, effects: ExternalEffects) -> Callable[[], None]:
            """Return the transaction that stores the failure of the last attempt."""
            if isinstance(reason, AccessLost):
                return lambda: store(job.parked(LOST_ACCESS))
            reason = reason.why if isinstance(reason, RequestFailed) else reason
            reason = failure_of(world.app, job, reason) if isinstance(reason, SomaError) else reason
            error = reason if isinstance(reason, dict) else {"error": str(reason)}
            has_callback = find(job.handler + FAILED) is not None
            rejected = self._is_always_rejected(job, effects.is_rejected(error))
            last = replace(job, tried=max(job.policy.tries - 1, 0), rejected=rejected)
            return lambda: store(last.failed(error, world.now, 0.0, has_callback))

        def attempt(inspect: Inspector | None, effects: ExternalEffects) -> ActionResult:
            if job.is_cancelled and job.cancelled == WITHDRAWN:
                return world.run(
                    partial(store, job.withdrawn(CANCELLED_ERROR, world.now)), (), inspect
                )
            if job.stage == CALL and job.callbacks and (cancel := expiry_check(world.app, job)):
                cancelled: list[bool] = []
                cancellation = world.run(lambda: cancelled.append(cancel()), (), inspect)
                if any(cancelled):
                    return cancellation
            info, _ = find(job.runs) or (None, None)
            # A handler that runs outside a transaction commits only its outcome.
            if job.stage == CALL and info is not None and info.outside and not job.cancelled:
                results: list[Any] = []
                attempted = world.run(
                    lambda: _then(invoke(), lambda result: results.append(outside_result(result)))
                )
                reason = attempted.error or error_of(results[0])
                # Even after a success, the response may be lost.
                if not (reason or any(draw.index for draw in world.stubs.draws)):
                    reason = world.stubs.draw(JOB, "the job", (None, NO_RESPONSE))
                    begin_effect()
                if reason:
                    return world.run(failed(reason, effects), (), inspect)
                is_observed = job.unique or find(job.handler + DONE) is not None
                return world.run(
                    partial(store, job.with_result(results[0]) if is_observed else None),
                    (),
                    inspect,
                )
            outcome = world.run(run, (), inspect)
            if outcome.error is None:
                return outcome
            if job.policy.tries or isinstance(outcome.error, AccessLost):
                given_up = world.run_after_failure(failed(outcome.error, effects), inspect)
                return given_up._replace(error=None)
            if world.has_failed_partly:  # Its first transaction has deleted the job too early.
                kept = world.run_after_failure(partial(store, job), inspect)
                return kept._replace(error=outcome.error)
            return outcome

        event = TraceEvent(job_description(world.app, job), activity=_job_activity(world.app, job))
        do = partial(self._as_job, key, job, attempt)
        return Action(event, partial(world.without_client, "job", do))

    def _is_always_rejected(self, job: Job, is_last_rejected: bool) -> bool:
        """Return whether all attempts of a job were rejected without an effect.

        A search runs only the last attempt. If the program can tell the difference, the fate of the
        earlier ones is drawn.
        """
        if job.stage != CALL or not job.policy.tries or not is_last_rejected:
            return False
        info, _ = find_handler(self._world.app, job, job.handler) or (None, None)
        if job.policy.tries == 1 or not (self._reads_outcome and info and info.outside):
            return True
        return bool(self._world.stubs.draw(JOB, "the node of an earlier attempt", (True, False)))

    def _as_job(
        self,
        key: Key,
        job: Job,
        attempt: Callable[[Inspector | None, ExternalEffects], ActionResult],
        inspect: Inspector | None,
    ) -> ActionResult:
        """Run `attempt` in the context of a job: with its key, its caller, and tracked effects."""

        def do(inspect: Inspector | None) -> ActionResult:
            with (effects := ExternalEffects()).tracking():
                return attempt(inspect, effects)

        self._log(job)
        self._world.stubs.job_key = job_id_of(key)
        try:
            if self._world.app.policies is None:
                return do(inspect)
            outer = CAUSE.get()  # `AccessModel` sets the rights.
            caller = outer.caller if outer else job.identity(self._world.app.spec.callers)
            with call_scope(job.cell, job.runs, caller=caller) as cause:
                cause.audience = job.owner or JobAudience()
                return do(inspect)
        finally:
            self._world.stubs.job_key = None


def job_description(app: App, job: Job) -> str:
    """Describe the step in which a job runs."""
    if owner := run_of(app, job):
        return _run_event(owner, job)
    return f"the job {job.runs}({', '.join(map(str, job.args))}) runs"


def _job_activity(app: App, job: Job) -> str:
    owner = run_of(app, job)
    return owner.workflow.name if owner else f"the job {job.runs}"


def _run_event(owner: RunJob, job: Job) -> str:
    """Describe a job of a workflow by its step and line."""
    run = f"{owner.workflow.name}({owner.run})"
    step = owner.step
    roles = {name: role for role, name in (step or owner.workflow).handlers.items()}
    role = roles.get(job.runs, "call")
    if step is None:
        return f"{run} {'is deleted' if role == 'forget' else 'tests its condition'}"
    part = f"part {job.args[1]} of " if step.kind == ALL and job.args[1:] else ""
    return f"{run}: {part}step '{step.name}' (line {step.line}) {_STEP_EVENTS[role]}"


def keeps_job_keys(program: Program) -> bool:
    """Return whether the program uses `call_key()` other than as a part of an HTTP request."""
    written = resolve(program).written
    calls = [node for cell in program.all_cells for node in written(cell) if type(node) is n.Call]
    sent = {id(part) for call in calls if call.name.startswith("http_") for part in written(call)}
    return any(call.name == "call_key" and id(call) not in sent for call in calls)


def _then(result: Any, take: Callable[[Any], None]) -> Any:
    """Pass the result of a handler to `take`, after any wait and the batches of any `each`."""

    async def wait() -> Any:
        return _then(await result, take)

    if type(result) is Steps:
        rest = result.rest or _noop
        result.rest = lambda: _then(rest(), take)
        return result
    return wait() if isawaitable(result) else take(result)


def _noop(*_: object) -> None:
    return


@per_program
def _timed_nodes(program: Program) -> list[n.Node]:
    """Return the nodes that may read the clock or state a duration."""
    nodes = (*resolve(program).written(cell) for cell in program.all_cells)
    return [node for node in nodes if type(node) in _TIMED]


@per_program
def _reads_unknown_outcome(program: Program) -> bool:
    return any(
        OUTCOME_UNKNOWN in (getattr(node, "name", None), getattr(node, "value", None))
        for cell in program.live
        for node in resolve(program).written(cell)
    )


def _durations(nodes: list[n.Node]) -> list[int]:
    """Return the durations among `nodes`, except those that configure the attempts of a job."""
    options = (node for node in nodes if isinstance(node, n.Option) and node.word in _RETRY_OPTIONS)
    ignored = {id(part) for option in options for part in (option.value, option.until)}
    durations = (node for node in nodes if isinstance(node, n.Duration) and id(node) not in ignored)
    return sorted({duration.milliseconds for duration in durations})


def _depends_on_time(nodes: Iterable[n.Node]) -> bool:
    """Return whether the program's behavior may depend on the time."""
    for node in nodes:
        match node:
            case n.Call(name, _) if name in _CLOCKS:
                return True
            case n.Slot() if written_annotations(node).is_timed:
                return True
            case n.Option(word, _) if word in ("in", "at"):
                return True
    return False


@per_program
def _uses_time_arithmetic(program: Program) -> bool:
    """Return whether the program compares the time or computes with it, other than by `+`."""
    nodes = [*resolve(program).written(cell) for cell in program.live]

    def is_clock(node: n.Node) -> bool:
        if isinstance(node, n.Call) and node.name == "idiv":  # the time in another unit
            return any(map(is_clock, node.args))
        return isinstance(node, n.Call) and node.name in _CLOCKS

    names = {node.name for node in nodes if isinstance(node, n.Let) and is_clock(node.value)}
    tests = (node for node in nodes if isinstance(node, n.Binary) and node.op not in ("+", "??"))
    sides = (side for test in tests for side in (test.left, test.right))
    return any(
        is_clock(side) or (isinstance(side, n.Name) and side.name in names) for side in sides
    )


def trace_duration(milliseconds: int) -> str:
    """Format a duration for a step of a trace, whose smallest unit is the second."""
    is_whole = milliseconds > 0 and milliseconds % 1000 == 0
    return (
        format_exactly(milliseconds, TIME_UNITS, " ") if is_whole else f"{milliseconds / 1000:g} s"
    )
