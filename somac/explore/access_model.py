"""Runs steps for their callers under row policies, and records what each has done and missed."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from somart.core.context.call_context import SYSTEM, Identity, call_scope, fields_of
from somart.core.errors import SomaError
from somart.core.policies.slot_policy import Denial
from somart.core.storage.interface import TableHandle
from somart.core.storage.rows import Key, TableEntry
from somart.core.txn.caught_failures import unless_failed
from somart.core.txn.job_outbox import Job
from somart.core.txn.transaction import CURRENT, drive
from somart.core.validation.request_type import request_value

from ..frontend.program import Program
from ..resolve.name_resolution import FoundSlot
from .actions import VIA, EntryPoint
from .program_state import Action, ActionResult, ModelWorld, State, is_bookkeeping
from .timer_actions import TimeActions
from .trace_step import HTTP, TraceEvent

DENIED_MAX = 10_000
"""Maximum number of results of `AccessModel.denied` that are cached."""


class Call(NamedTuple):
    """A step for `caller`: a call of `entry`, or else a job, a timer or a wait."""

    event: TraceEvent
    caller: Identity
    entry: EntryPoint | None = None
    job: str = ""

    @property
    def handler(self) -> str:
        return self.job or self.event.handler


class Step(NamedTuple):
    """A call that has run. `effects` names the tables that it changed, its events and requests."""

    call: Call
    before: State
    after: State
    error: SomaError | None
    response: object
    effects: frozenset[str]
    denials: tuple[Denial, ...]

    @property
    def is_rejected(self) -> bool:
        status = self.response.get("_status") if isinstance(self.response, dict) else None
        return self.error is not None or (isinstance(status, int) and status >= 400)


class _Background(TimeActions):
    """Timers and jobs, with the job that the latest action runs."""

    job: Job | None = None

    def _job_action(self, table: TableHandle, key: Key, call: Job) -> Action:
        self.job = call
        return super()._job_action(table, key, call)


class AccessModel:
    """One node that enforces the policies of a program."""

    def __init__(self, world: ModelWorld, program: Program) -> None:
        self.world, self.times = world, _Background(world, program, False)
        self._denials: list[Denial] = []
        self._denied: dict[object, tuple[State, int]] = {}
        self.observer: Callable[[Step], None] = lambda _: None
        """It gets the result of each `step`."""
        self.varied: set[EntryPoint] = set()
        """The handlers whose steps have been compared with a `variation`."""
        assert world.app.policies is not None
        world.app.policies.observer = self._denials.append

    def background(self, state: State) -> list[tuple[Call, Action]]:
        """Return the steps that need no client."""
        self.world.load_state(state)
        steps = []
        for action in self.times.all():
            job, self.times.job = self.times.job, None
            call = Call(action.happening, SYSTEM)
            if job:
                call = call._replace(caller=job.identity(self.world.app.spec.callers), job=job.runs)
            steps.append((call, action))
        return steps

    def step(self, state: State, call: Call) -> Step:
        """Run a call."""
        step = self._run(state, call, as_system=False)
        self.observer(step)
        return step

    def variation(self, step: Step, as_system: bool = False, without: Collection[int] = ()) -> Step:
        """Run a call again `without` some rows. Even `as_system`, its request names its caller."""
        self.varied.update(filter(None, [step.call.entry]))
        return self._run(step.before.difference(without), step.call, as_system)

    def _run(self, state: State, call: Call, as_system: bool) -> Step:
        world, entry, responses, effects = self.world, call.entry, [None], set[str]()

        def invoke(entry: EntryPoint) -> Any:
            info, given = entry.info, iter(call.event.args)
            request = request_value(VIA, {"method": "POST", **fields_of(call.caller)})
            args = [request if name in info.requests else next(given) for name in info.params]
            responses.append(unless_failed(drive(entry.body(*args), "the explored program")))
            return responses[-1]

        def look(after: State) -> None:
            effects.update(event.name for event in CURRENT.get().events)
            changed = (world.facts[number].table for number in after ^ state)
            added = (world.facts[number].table for number in after - state)
            effects.update(table.name for table in changed if not is_bookkeeping(table))
            effects.update(x.name for x in added if x in world.app.outboxes.values())

        world.load_state(state)
        world.stubs.begin()
        self._denials.clear()
        caller = SYSTEM if as_system or (entry and entry.info.runs_as == "system") else call.caller
        with call_scope(call.event.cell, call.handler, "", caller):
            if entry is not None:
                result = world.run(invoke, (entry,), look)
            else:
                enabled = [action for one, action in self.background(state) if one == call]
                result = enabled[0].do(look) if enabled else ActionResult(state)
        effects.update(draw.kind for draw in world.stubs.draws if draw.kind == HTTP)
        response = result.error.value if result.error else responses[-1]
        denials = tuple(self._denials)
        return Step(call, state, result.state, result.error, response, frozenset(effects), denials)

    @contextmanager
    def revealing(self, slot: FoundSlot) -> Iterator[None]:
        """Let every caller read all rows of one slot in the block."""
        policy = self._slot(slot).policy
        policy.readable = lambda _caller, rows: rows
        try:
            yield
        finally:
            del policy.readable

    def rows(self, state: State, slot: FoundSlot) -> list[int]:
        """Return the facts of a state that are rows of a slot."""
        stored = self._slot(slot)
        return sorted(x for x in state if self.world.facts[x].table in (stored.table, stored.log))

    def _slot(self, slot: FoundSlot) -> Any:
        cells = (one for one in self.world.app.cells.values() if one.soma_name == slot[0].name)
        cell = next(one for one in cells if slot[1].name in one.soma_slots)
        stored = getattr(cell, cell.soma_slots[slot[1].name].attribute)
        return getattr(stored, "local", stored)

    def denied(self, state: State, caller: Identity, slot: FoundSlot, operation: str) -> State:
        """Return the rows of a protected slot on which its policies deny a caller an operation."""
        key, meter = (state, repr(caller), id(slot[1]), operation), self.world.meter
        before = meter.work
        if key not in self._denied:
            if len(self._denied) > DENIED_MAX:
                self._denied.clear()
            self._denied[key] = self._evaluate(state, caller, slot, operation), meter.work - before
        rows, work = self._denied[key]
        meter.work = before + work  # The cache makes a search faster, not longer.
        return rows

    def _evaluate(self, state: State, caller: Identity, slot: FoundSlot, operation: str) -> State:
        stored, rows, denied = self._slot(slot), self.rows(state, slot), set[int]()

        def test() -> None:
            for number in rows:
                _, key, entry = self.world.facts[number]
                row = TableEntry(stored.read(entry.value))
                if not stored.policy.permits(caller, operation, key, row):
                    denied.add(number)

        if rows:
            self.world.load_state(state)
            with call_scope(slot[0].name, "", "", caller):
                if error := self.world.run(test).error:
                    raise error
        return frozenset(denied)
