"""The `every` and `after` blocks of a simulated node.

They follow the machine's clock, pass through the production `TimerGate`, and do not start while the
node is paused.
"""

from collections.abc import Awaitable, Callable

from ..core.executor.app import App
from ..core.jobs.timers import (
    BEGIN,
    Timer,
    TimerDecision,
    TimerGate,
    TimerSchedule,
    apply_decision,
    begin,
    decide_timer,
    schedule_of,
)
from ..core.txn.value_sources import ValueSource
from . import virtual_time
from .machine import Machine

Spawn = Callable[[Machine, Callable[[], Awaitable[None]]], None]


class SimulatedTimers:
    """The timers of one process. `ticked` is called with the node and timer name for each run."""

    def __init__(
        self,
        machine: Machine,
        app: App,
        gate: TimerGate | None,
        tape: ValueSource,
        spawn: Spawn,
        ticked: Callable[[str, str], None],
    ) -> None:
        self._ticked = ticked
        self._machine = machine
        self._app = app
        self._gate = gate
        self._tape = tape
        self._spawn = spawn
        self._epoch = machine.incarnation
        self._timer: virtual_time.VirtualTimer | None = None
        self._schedule: TimerSchedule = schedule_of(app, self._log, gate)
        self._spawn(machine, self._begin)

    def _now(self) -> float:
        return self._machine.clock.monotonic() / 1000

    async def _begin(self) -> None:
        await begin(self._app, self._schedule, self._now, self._log)
        self._wait()
        self._machine.drain()

    def _log(self, line: str) -> None:
        self._machine.world.note(self._machine.name, "log", line)

    def _wait(self) -> None:
        due = self._schedule.next_due()
        if self._timer is not None:
            self._timer.cancel()
        if due is not None:
            delay = max(1, int((due - self._now()) * 1000) + 1)
            self._timer = self._machine.world.after(delay, self._wake)

    def _wake(self) -> None:
        if self._machine.incarnation == self._epoch:
            self._machine.do(lambda _: self._run_due())

    def _run_due(self) -> None:
        for timer in self._schedule.take_due(self._now()):
            verdict = decide_timer(self._app, self._gate, timer)
            if verdict.run or verdict.tick is not None or verdict is BEGIN:
                self._run(timer, verdict)
            else:
                self._schedule.finished(timer, self._now(), verdict.then)
        self._wait()

    def _run(self, timer: Timer, verdict: TimerDecision) -> None:
        machine, name = self._machine, timer.name

        async def run() -> None:
            with self._tape.running():
                then = await apply_decision(self._app, timer, verdict, self._log)
            if verdict.run and self._gate is not None:
                self._gate.finished(timer, self._app.engine.hints())
            self._schedule.finished(timer, self._now(), then)
            self._wait()
            machine.drain()

        if verdict.run:
            machine.world.note(machine.name, "tick", name)
            self._ticked(machine.name, name)
        self._spawn(machine, run)
