"""Runs steps for their callers under row policies, and records what each has done and missed."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, NamedTuple

from somart.core.context.call_context import SYSTEM, Identity, call_scope
from somart.core.errors import SomaError
from somart.core.ops import rejected
from somart.core.policies.slot_policy import Denial
from somart.core.storage.interface import TableHandle
from somart.core.storage.rows import Key, TableEntry
from somart.core.txn.outbox.job_outbox import Job
from somart.core.txn.outcomes.caught_failures import unless_failed
from somart.core.txn.transaction import CURRENT, drive

from ....frontend import nodes as n
from ....frontend.program import Program
from ....resolve.code.bodies import Body
from ....resolve.code.name_resolution import FoundSlot
from .actions import EntryPoint, request_of
from .callers import may_call
from .program_state import Action, ActionResult, ModelWorld, State, is_bookkeeping
from .slicing import slot_of_table
from .timer_actions import TimeActions
from .trace_step import HTTP, TraceEvent

DENIED_MAX = 10_000
"""Maximum number of results of `AccessModel.denied` that are cached."""


class Call(NamedTuple):
    """A step for `caller`: a call of `entry`, or else a job, a timer, a wait or a test's data.

    It `has_login_roles` if it was meant for a user without roles, to whom the program gives some.
    """

    event: TraceEvent
    caller: Identity
    entry: EntryPoint | None = None
    job: str = ""
    has_login_roles: bool = False

    @property
    def handler(self) -> str:
        return self.job or self.event.handler

    def runs(self, entry: Body) -> bool:
        """Return whether this is a call of the handler `entry`."""
        cell = self.entry.cell.soma_name if self.entry else entry.cell.name
        return (cell, self.handler) == (entry.cell.name, entry.name)


class AccessStep(NamedTuple):
    """A call that has run, with the states `before` and `after` it.

    `effects` names the tables that it changed, its events and its requests. `denials` are the
    accesses that policies have denied it.
    """

    call: Call
    before: State
    after: State
    error: SomaError | None
    response: object
    effects: frozenset[str]
    denials: tuple[Denial, ...]

    @property
    def is_rejected(self) -> bool:
        """Whether the call has failed, or has responded with an HTTP error status."""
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
        self.world = world
        self.times = _Background(world, program, False)
        cells = reversed(world.app.cells.values())
        self._owners = {(cell.soma_name, slot): cell for cell in cells for slot in cell.soma_slots}
        self._denials: list[Denial] = []
        self._denied: dict[object, tuple[State, int]] = {}
        """The cached results of `denied`, each with the work that it has cost."""
        assert world.app.policies is not None
        world.app.policies.observer = self._denials.append
        # A policy must hold against whoever signs up, which the search may be unable to do.
        world.sessions.has_newcomers = True

    def user(self, name: str) -> Identity:
        """Return a user without roles, who has the claims that policies expect."""
        return Identity(name, (), self.world.claims_of(name))

    def background(self, state: State) -> list[tuple[Call, Action]]:
        """Return the enabled jobs, timers and waits, each as a call and as an action."""
        self.world.load_state(state)
        steps = []
        for action in self.times.all():
            job = self.times.job
            self.times.job = None
            call = Call(action.event, SYSTEM)
            if job:
                call = call._replace(caller=job.identity(self.world.app.spec.callers), job=job.runs)
            steps.append((call, action))
        return steps

    def step(self, state: State, call: Call) -> AccessStep:
        """Run a call in `state`."""
        if call.event.is_test_data:
            after = self.world.test_states[call.event.description]
            return AccessStep(call, state, after, None, None, frozenset(), ())
        if entry := call.entry:
            call = call._replace(event=replace(call.event, args=entry.as_sent(call.event.args)))
            if not entry.is_routed(call.event.args):
                error = rejected(404, "no route has this path")
                return AccessStep(call, state, state, error, None, frozenset(), ())
        if entry and call.caller.user is not None:
            caller = self._existing(state, entry, call.caller)
            is_plain = call.has_login_roles or not call.caller.roles
            call = call._replace(caller=caller, has_login_roles=is_plain and bool(caller.roles))
            if not may_call(entry.info, call.caller):
                error = rejected(403, "the caller lacks a role")
                return AccessStep(call, state, state, error, None, frozenset(), ())
        return self._run(state, call, as_system=False)

    def _existing(self, state: State, entry: EntryPoint, wanted: Identity) -> Identity:
        """Return the caller that can exist and is most like `wanted`."""
        world = self.world
        caller = world.logins.closest(entry.info, wanted)
        if world.logins.has_session_roles:
            world.load_state(state)
            caller = world.sessions.caller(caller)
        is_same = caller.user == wanted.user and {*caller.roles} == {*wanted.roles}
        return wanted if is_same else caller

    def needs_roles(self, step: AccessStep) -> bool:
        """Return whether a step would have ended otherwise if its caller had no role."""
        call = step.call._replace(caller=step.call.caller._replace(roles=()))
        if not (step.call.caller.roles and call.entry):
            return False
        if not may_call(call.entry.info, call.caller):
            return True
        plain = self._run(step.before, call, as_system=False)
        return (plain.after, plain.response) != (step.after, step.response)

    def variation(
        self, step: AccessStep, as_system: bool = False, without: Collection[int] = ()
    ) -> AccessStep:
        """Run a step's call again, `without` some rows or `as_system`, which no policy restricts.

        Even then, a `Request` argument names the original caller.
        """
        return self._run(step.before.difference(without), step.call, as_system)

    def _run(self, state: State, call: Call, as_system: bool) -> AccessStep:
        """Run a call under the policies, and collect its response, effects and denials."""
        world = self.world
        entry = call.entry
        responses = [None]
        effects = set[str]()

        def invoke(entry: EntryPoint) -> Any:
            info = entry.info
            given = iter(call.event.args)
            request = request_of(info, call.caller, call.event.args)
            args = [request if name in info.requests else next(given) for name in info.params]
            responses.append(unless_failed(drive(entry.body(*args), "the explored program")))
            return responses[-1]

        def record_effects(after: State) -> None:
            effects.update(event.name for event in CURRENT.get().events)
            changed = (world.facts[number].table for number in after ^ state)
            added = (world.facts[number].table for number in after - state)
            effects.update(table.name for table in changed if not is_bookkeeping(table))
            effects.update(table.name for table in added if table in world.app.outboxes.values())

        world.load_state(state)
        world.stubs.begin()
        self._denials.clear()
        caller = SYSTEM if as_system or (entry and entry.info.runs_as == "system") else call.caller
        with call_scope(call.event.cell, call.handler, "", caller):
            if entry is not None:
                result = world.run(invoke, (entry,), record_effects)
            else:
                enabled = [action for other, action in self.background(state) if other == call]
                result = enabled[0].do(record_effects) if enabled else ActionResult(state)
        effects.update(draw.kind for draw in world.stubs.draws if draw.kind == HTTP)
        response = result.error.value if result.error else responses[-1]
        denials = tuple(self._denials)
        return AccessStep(
            call, state, result.state, result.error, response, frozenset(effects), denials
        )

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
        tables = self.tables(slot)
        return sorted(number for number in state if self.world.facts[number].table in tables)

    def tables(self, slot: FoundSlot) -> set[object]:
        """Return the tables that hold the rows of a slot."""
        stored = self._slot(slot)
        return {stored.table, stored.log}

    def tables_of(self, slot: n.Slot) -> set[object]:
        """Return the tables of all slots with the name of one."""
        return {table for table in self.world.tables if slot_of_table(table.name) == slot.name}

    def _slot(self, slot: FoundSlot) -> Any:
        """Return the running program's object for a declared slot."""
        owner, declared = slot
        cell = self._owners[owner.name, declared.name]
        stored = getattr(cell, cell.soma_slots[declared.name].attribute)
        return getattr(stored, "local", stored)

    def denied(self, state: State, caller: Identity, slot: FoundSlot, operation: str) -> State:
        """Return the rows of a protected slot on which its policies deny a caller an operation."""
        _, declared = slot
        key = (state, repr(caller), id(declared), operation)
        meter = self.world.meter
        before = meter.work
        if key not in self._denied:
            if len(self._denied) > DENIED_MAX:
                self._denied.clear()
            self._denied[key] = self._evaluate(state, caller, slot, operation), meter.work - before
        rows, work = self._denied[key]
        meter.work = before + work  # The cache makes a search faster, not longer.
        return rows

    def _evaluate(self, state: State, caller: Identity, slot: FoundSlot, operation: str) -> State:
        """Compute `denied` by evaluating the slot's policies for each of its rows."""
        stored = self._slot(slot)
        rows = self.rows(state, slot)
        denied = set[int]()

        def test() -> None:
            for number in rows:
                _, key, entry = self.world.facts[number]
                row = TableEntry(stored.read(entry.value))
                if not stored.policy.permits(caller, operation, key, row):
                    denied.add(number)

        if rows:
            self.world.load_state(state)
            cell, _ = slot
            with call_scope(cell.name, "", "", caller):
                if error := self.world.run(test).error:
                    raise error
        return frozenset(denied)
