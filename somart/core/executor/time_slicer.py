"""Time slicing: a handler that computes for long takes turns with the event loop.

A handler that cannot wait starts on the event loop. If it is still computing after
`PREEMPT_SECONDS`, it is `Preempted` and runs again as a `SlicedRun`. One that may both loop and
wait is a `SlicedRun` from its start, because its external effects rule out a restart.
Slices count CPU time, so a short handler stays short in a process that is throttled.

A `Step` of such a run is a greenlet in the event loop's thread, so it may use the store and trio.
See design/execution.md.
"""

import math
import sys
import threading
import types
from collections.abc import (
    AsyncIterator,
    Callable,
    Coroutine,
    Generator,
    Hashable,
    Iterable,
    Sequence,
)
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from contextvars import copy_context
from functools import partial
from time import monotonic, process_time, thread_time
from typing import Any, NamedTuple

import trio
from greenlet import getcurrent, greenlet  # type: ignore[import-untyped]

from ..base import limits
from ..base.event_loop import let_others_run
from ..context.call_context import CAUSE
from ..context.job_context import ATTEMPT
from ..errors import SomaError
from ..storage.interface import QUICK_MODES, RunPlan
from ..txn import preempt
from ..txn.loop_extension import Execution, LoopExtension, Stage
from ..txn.transaction import Preempted, Transaction
from ..values import Value
lazy from ..txn.cell import Cell

_LEAST_SECONDS = 0.001
"""How long a run may compute although the event loop is overdue, so that short ones never queue."""
_UNTIMED_SLICE_SECONDS = 0.005
"""The CPU time between two pauses of `in_slices`."""
_NEXT_STEP = sentinel("_NEXT_STEP")


class Outcome(NamedTuple):
    """The result of some work, or its exception."""

    value: Any
    error: BaseException | None = None


def capture(work: Callable[[], Any]) -> Outcome:
    """Call `work` and return its outcome."""
    try:
        return Outcome(work())
    except BaseException as error:
        return Outcome(None, error)


class Step:
    """One piece of work on a stack of its own, so that it can pause in the middle of plain calls.

    `resumed_at` is the CPU clock when it last began or resumed.
    """

    def __init__(self, work: Callable[[], Any]) -> None:
        self.resumed_at = 0.0
        self._work = work
        self._stack = greenlet(capture)
        self._tracer = threading.gettrace() or sys.gettrace()

    def start(self) -> Outcome | None:
        """Run the work until it ends. Return None if it pauses first; `resume` must follow."""
        return self._switch(self._work)

    def resume(self, error: BaseException | None) -> Outcome | None:
        """Continue paused work like `start`, in the same task. With `error`, `pause` raises it."""
        return self._switch(error)

    def _switch(self, message: object) -> Outcome | None:
        self.resumed_at = thread_time()
        outcome: Outcome | None
        if (loop_tracer := sys.gettrace()) is None:
            outcome = self._stack.switch(message)
            return outcome
        # coverage.py pairs calls with returns, so each stack needs a tracer, as each thread does.
        sys.settrace(self._tracer)
        outcome = self._stack.switch(message)
        self._tracer = sys.gettrace()
        sys.settrace(loop_tracer)
        return outcome

    def pause(self) -> None:
        """Give control back to the event loop until `resume`. The work itself calls this."""
        event_loop = self._stack.parent
        assert event_loop is not None
        assert getcurrent() is self._stack
        if (error := event_loop.switch(None)) is not None:
            raise error


async def in_slices[R](work: Callable[[], R]) -> R:
    """Return the result of work outside a transaction, and let other tasks run where it polls."""
    context = copy_context()
    step = Step(partial(context.run, work))

    def pause_if_long() -> None:
        # The timer's thread would set its flag too late for the poll that follows a long C call.
        if thread_time() - step.resumed_at >= _UNTIMED_SLICE_SECONDS:
            step.pause()

    context.run(preempt.PAUSE.set, pause_if_long)
    outcome = step.start()
    while outcome is None:
        try:
            await let_others_run(limits.TIME_SLICE_SECONDS)
        except BaseException as error:  # such as trio.Cancelled, which must unwind the work
            outcome = step.resume(error)
        else:
            outcome = step.resume(None)
    context.run(preempt.PAUSE.set, None)  # a cycle would keep the body until the next collection
    try:
        if outcome.error is not None:
            raise outcome.error
        result: R = outcome.value
        return result
    finally:
        del outcome  # the error would keep this frame, and the frame the error


class TimeSlicer(LoopExtension):
    """Decides when an app's handlers are preempted. They are named as in `RunPlan.name`.

    `unlocked` returns the context in which a run lets the other handlers of its cell run.
    """

    stage = Stage.SCHEDULE

    def __init__(
        self, cells: Iterable[Cell], unlocked: Callable[[], AbstractAsyncContextManager[None]]
    ) -> None:
        self.unlocked = unlocked
        self.long: dict[Hashable, tuple[Sequence[Value], int]] = {}
        """The handlers whose last run was long, with its arguments and its printed lines."""
        self.runs: dict[Transaction, SlicedRun] = {}
        self.paused = 0
        self._loop_free = {
            (cell.soma_path, info.name)
            for cell in cells
            for info in cell.soma_handlers.values()
            if info.method not in cell.soma_loops
        }
        self._turn = trio.Lock()
        self._busy_since: float | None = None
        """The start of the first computation since the event loop last ran its other tasks."""
        self._watched: tuple[Transaction, float] | None = None
        preempt.due = True

    def is_long(self, name: Hashable) -> bool:
        return name in self.long

    def begin(self, transaction: Transaction) -> None:
        transaction.preemptible = transaction.no_wait  # outside a task, it cannot pause instead

    def wrap(self, transaction: Transaction, plan: RunPlan, execution: Execution) -> Execution:
        """Run a call in time slices, unless it can be restarted instead or has no loop."""
        if plan.mode in QUICK_MODES:
            transaction.preemptible = CAUSE.get() is not None
        elif CAUSE.get() is not None and (self.may_loop(plan.name) or plan.name in self.long):
            transaction.printed = -self._take_printed(plan.name, plan.args)
            return self.run(transaction, plan.name, execution)
        return execution

    def preempted(self, transaction: Transaction, name: Hashable, args: Sequence[Value]) -> None:
        self.long[name] = args, transaction.printed

    def may_loop(self, name: Hashable) -> bool:
        """Return False for a handler that is known to reach no poll."""
        return name not in self._loop_free

    def expect_polls(self, name: Hashable) -> None:
        """Treat a handler from now on like one that has a loop."""
        self._loop_free.discard(name)

    def _take_printed(self, name: Hashable, args: Sequence[Value]) -> int:
        """Return the number of lines that this call printed before it was preempted."""
        given, printed = self.long.get(name, ((), 0))
        if not printed or list(given) != list(args):
            return 0
        self.long[name] = (), 0
        return printed

    # --- polls ------------------------------------------------------------------------------------

    def poll(self, transaction: Transaction) -> None:
        """Pause a `SlicedRun` whose slice is over, or raise Preempted in a run that is too long."""
        if not trio.lowlevel.in_trio_run():  # a worker thread has the context of its handler
            return
        now, run = thread_time(), self.runs.get(transaction)
        if self.is_overdue() and run and run.step:
            if now - run.step.resumed_at >= _LEAST_SECONDS:
                run.step.pause()
            return
        preempt.start_timer()
        if not transaction.preemptible:
            return
        if self._watched is None or self._watched[0] is not transaction:
            self._watched = transaction, now
        elif now - self._watched[1] >= limits.PREEMPT_SECONDS:
            raise Preempted

    def before_effect(self, transaction: Transaction) -> None:
        """Raise Preempted if a run may turn out long after it can no longer be restarted."""
        cause = transaction.cause
        if cause is not None and self.may_loop((cause.cell, cause.handler)):
            raise Preempted
        transaction.preemptible = False

    def is_overdue(self) -> bool:
        """Note a computation, and return whether the event loop has waited for a whole slice."""
        if self._busy_since is None:
            self._busy_since = process_time()
            trio.lowlevel.current_trio_token().run_sync_soon(self._note_loop_ran)
        return process_time() - self._busy_since >= limits.TIME_SLICE_SECONDS

    def _note_loop_ran(self) -> None:
        self._busy_since = self._watched = None

    async def next_slice(self) -> None:
        """Wait for a run's turn. Between two slices, the other tasks get up to one themselves."""
        async with self._turn:
            await let_others_run(limits.TIME_SLICE_SECONDS)

    async def wait_if_overdue(self) -> None:
        """Spread many runs that become ready together over several turns of the event loop."""
        while self.is_overdue():
            await trio.lowlevel.cancel_shielded_checkpoint()

    # --- sliced runs ------------------------------------------------------------------------------

    async def run(
        self, transaction: Transaction, name: Hashable, body: Coroutine[Any, Any, Value]
    ) -> Value:
        """Run a transaction's body in slices. Raises SomaError if it computes for too long."""
        run = self.runs[transaction] = SlicedRun(self)
        try:
            return await run.drive(body)
        except _Stopped as stopped:
            raise SomaError(str(stopped)).with_traceback(stopped.__traceback__) from None
        finally:
            del self.runs[transaction]
            if run.cpu_seconds < limits.TIME_SLICE_SECONDS and not transaction.final:
                self.long.pop(name, None)


class _Stopped(BaseException):
    """Ends a computation. This is not an `Exception`, so that the program cannot catch it."""


class SlicedRun:
    """Drives a coroutine for its task, and lets it pause between two of its waits.

    `step` is set while it computes or is paused. The steps took `seconds` and `cpu_seconds`.
    """

    def __init__(self, slicer: TimeSlicer) -> None:
        self._slicer = slicer
        self._task = trio.lowlevel.current_task()
        self._context = copy_context()  # the task is in its own, which cannot be entered twice
        self._waits = 0
        self.step: Step | None = None
        self.seconds = self.cpu_seconds = 0.0

    async def drive(self, body: Coroutine[Any, Any, Value]) -> Value:
        """Do what `await body` does."""
        resume = partial(body.send, None)
        while True:
            request, error = await self._step(partial(self._context.run, resume))
            try:
                if isinstance(error, StopIteration):
                    return error.value
                if error is not None:
                    raise error
            finally:
                del error  # it would keep this frame, and the frame the error
            try:
                response = None if request is _NEXT_STEP else await _suspend(request)
                resume = partial(body.send, response)
            except BaseException as thrown:
                resume = partial(body.throw, thrown)

    @asynccontextmanager
    async def waiting(self) -> AsyncIterator[None]:
        """Run an external wait on the event loop's stack: it has many steps and no polls."""
        is_own = trio.lowlevel.current_task() is self._task
        self._waits += is_own
        try:
            if is_own:
                await _suspend(_NEXT_STEP)
            async with self._slicer.unlocked():
                yield
        finally:
            self._waits -= is_own
            if is_own:
                await _suspend(_NEXT_STEP)

    async def _step(self, work: partial[Any]) -> Outcome:
        if self._waits:
            return capture(work)
        await self._slicer.wait_if_overdue()
        step = self.step = Step(work)
        resumed_at = monotonic()
        outcome = step.start()
        while True:
            self.seconds += monotonic() - resumed_at
            self.cpu_seconds += thread_time() - step.resumed_at
            if outcome is not None:
                break
            error = await self._pause()
            await self._slicer.wait_if_overdue()
            if error is None:
                preempt.start_timer()
            resumed_at = monotonic()
            outcome = step.resume(error)
        self.step = None
        return outcome

    async def _pause(self) -> BaseException | None:
        """Let others run. Return the exception that is to end the computation, if any."""
        slicer = self._slicer
        if slicer.paused >= limits.LONG_COMPUTATIONS:
            return _Stopped(f"{slicer.paused} long computations are already running: retry later")
        slicer.paused += 1
        try:
            async with slicer.unlocked():
                await slicer.next_slice()
        except BaseException as error:  # such as trio.Cancelled, which must unwind the handler
            return error
        finally:
            slicer.paused -= 1
        return self._overrun()

    def _overrun(self) -> _Stopped | None:
        """Apply the limits that hold where no cancel scope has a deadline."""
        attempt = ATTEMPT.get()
        if attempt is None:
            longest = limits.COMPUTE_SECONDS
        elif attempt.stop_requested and not attempt.seconds_left():
            return _Stopped("the job was cancelled")
        elif attempt.compute_seconds < math.inf:
            longest = attempt.compute_seconds
        else:
            longest = limits.JOB_COMPUTE_SECONDS if attempt.seconds_left() == math.inf else math.inf
        if self.seconds <= longest:
            return None
        return _Stopped(
            f"the handler has computed for more than {longest:g} s: check for an infinite loop"
        )


@types.coroutine
def _suspend(request: Any) -> Generator[Any, Any, Any]:
    """Pass `request` to whatever drives this coroutine, and return its answer."""
    return (yield request)
