"""Turns a rejected call into one that commits, by hill climbing.

A random call rarely passes several guards at once: the caller must be a manager of this team, but
not the author of this claim. The solver looks at the conditions that a call evaluated last, and
changes its caller, its arguments or the earlier calls, or inserts a call, until it gets further.

Progress is measured by `Attempt.progress`. `nesting` limits the recursion: an inserted call is
itself solved with one level less, and at level 0 nothing more is inserted.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from dataclasses import replace
from itertools import islice
from random import Random
from typing import Any

from ..inputs.call_edits import CALLER, Position, inputs_of, with_inputs
from ..inputs.field_sampler import FieldSampler
from ..model.actions import EntryPoint
from ..model.guard_log import COMPARISON, LOOKUP, Guard
from ..model.input_values import IDS
from ..model.program_state import State, key_parts
from ..model.trace_runner import NodeModel, Step, Trace
from ..model.trace_step import TraceEvent, uuid_numbers
from .attempts import Attempt
from .field_writers import FieldWriters
from .guard_repairs import GuardRepairs, parts_of, table_of
from .visits import Visit

STEPS_MAX = 60
"""The number of steps after which the solver gives up on one call."""
EDITS_MAX = 8
"""Maximum number of edits that are tried for one condition."""
HELPERS = 3
"""The number of inserted calls, new arguments or stored users that are tried at a time."""
NESTING = 2
"""How many levels of inserted calls may prepare a call."""
DETOURS = 2
"""How many of the edits for one condition are pursued although an earlier guard rejects them."""
STEP_COST = 50
"""The nominal microseconds that it takes to propose a step."""

Recorder = Callable[[Visit, Step], Visit | None]
"""Gets each step with its start, and returns its visit if it has changed the state."""


class GuardSolver:
    """Runs the variations of calls on one node."""

    def __init__(
        self, model: NodeModel, sampler: FieldSampler, rng: Random, record: Recorder
    ) -> None:
        self._model = model
        self._world = model.world
        self._sampler = sampler
        self._rng = rng
        self._record = record
        self.steps = 0
        """The steps taken for the current call. The solver's owner resets it."""
        self.writers: dict[object, dict[EntryPoint, TraceEvent]] = {}
        """The handlers that have written each table, with their first such call."""
        self.fields = FieldWriters(model.world)
        self.furthest: dict[EntryPoint, Attempt] = {}
        """The rejected call that has got furthest in each handler."""
        self._failures: Counter[Hashable] = Counter()
        """How often in a row the solver has given up at each guard."""

    def guards(self) -> dict[int, Guard]:
        """Return the conditions of the last step."""
        return {site: Guard(*guard) for site, guard in self._world.guard_log.guards.items()}

    def solve(self, visit: Visit, call: TraceEvent, nesting: int = NESTING) -> Visit | None:
        """Return the result of `call` or of a variation, or None if none commits."""
        attempt = self._attempt(visit, call)
        return None if attempt is None else self.climb(attempt, nesting)

    def climb(self, attempt: Attempt, nesting: int = NESTING) -> Visit | None:
        """Adopt each variation that gets further. Return the visit of a commit, or None."""
        while attempt.reached is None:
            further = self._further(attempt, nesting)
            if further is None:
                entry = self._model.actions.entry_point_of(attempt.call)
                if entry and attempt.progress >= self.furthest.get(entry, attempt).progress:
                    self.furthest[entry] = attempt
                return None
            attempt = further
        return attempt.reached

    def _further(self, attempt: Attempt, nesting: int) -> Attempt | None:
        """Return a variation that gets further, or None.

        After n failures in a row at the same conditions, it tries with a probability of 1/(n+1).
        """
        tables = frozenset(self._world.facts[number].table for number in attempt.start.state)
        call, variants = attempt.call, self.fields.variants_read(attempt)
        obstacle = call.cell, call.handler, frozenset(attempt.guards), tables, variants
        if self.steps > STEPS_MAX or self._rng.randint(0, self._failures[obstacle]):
            return None
        for other in self._variations(attempt, nesting):
            if other and other.progress > attempt.progress:
                del self._failures[obstacle]
                return other
            if self.steps > STEPS_MAX:
                break
        if nesting == NESTING:
            self._failures[obstacle] += 1
        return None

    def _variations(self, attempt: Attempt, nesting: int) -> Iterator[Attempt | None]:
        """Run and yield the variations of a rejected call. None stands for one that cannot run."""
        start = attempt.start
        call = attempt.call
        rng = self._rng
        is_outermost = nesting == NESTING
        repairs = GuardRepairs(
            self._world, rng, start.state, (*start.trace(), call), not is_outermost
        )
        for guard in attempt.suspects:
            detours = []
            for trace in islice(repairs.of(guard), EDITS_MAX):
                # An inserted call may edit only itself, as the outer call needs the earlier ones.
                if is_outermost or trace[-1] is not call:
                    other = self.replay(start, trace)
                    yield other
                    if other and other.progress < attempt.progress:
                        detours.append(other)
            yield from self._with_row(attempt, guard, nesting)
            yield from self._with_field(attempt, guard, nesting)
            if is_outermost:
                for other in detours[:DETOURS]:
                    yield self.enable(other)
        if is_outermost:
            for trace in repairs.toggled():
                yield self.replay(start, trace)
        for user in self.other_users(start, call):
            yield self._attempt(start, replace(call, user=user))
        for resampled in self._resampled(start, call):
            yield self._attempt(start, resampled)
        if nesting:
            writers = {**of_table for of_table in self.writers.values()}
            yield from self._prepared(attempt, writers, list(inputs_of(call).values()), nesting)

    def _with_row(self, attempt: Attempt, guard: Guard, nesting: int) -> Iterator[Attempt | None]:
        """Repeat a call after a handler has written the row that `guard` looks up."""
        if not (
            nesting and guard.kind == LOOKUP and (writers := self.writers.get(table_of(guard)))
        ):
            return
        for other in self._prepared(attempt, writers, parts_of(guard), nesting):
            yield other
            if other is not None:  # The handler may have chosen the key of the new row itself.
                start = other.start
                repairs = GuardRepairs(
                    self._world, self._rng, start.state, (*start.trace(), other.call)
                )
                yield from (self.replay(start, trace) for trace in islice(repairs.of(guard), 2))

    def with_own_row(self, attempt: Attempt, lookup: Guard) -> Iterator[Attempt | None]:
        """Repeat a call after each known writer has been called with the key of its `lookup`."""
        for helper in list(self.writers[table_of(lookup)].values()):
            self.steps = 0
            aimed = self._aimed(replace(helper, user=""), parts_of(lookup))
            if visit := self.solve(attempt.start, replace(aimed, user=helper.user), NESTING - 1):
                yield self._attempt(visit, attempt.call)

    def _with_field(self, attempt: Attempt, guard: Guard, nesting: int) -> Iterator[Attempt | None]:
        """Repeat a call after a handler has changed the stored field that `guard` compares."""
        if nesting and guard.kind == COMPARISON:
            for helper in islice(self.fields.helpers(attempt, guard), HELPERS):
                visit = self.solve(attempt.start, helper, nesting - 1)
                yield self._attempt(visit, attempt.call) if visit else None

    def enable(self, attempt: Attempt) -> Attempt:
        """Return the furthest attempt that inserting calls reaches, without editing the call.

        A second voter, for example, must first become a member.
        """
        while attempt.reached is None and self.steps <= STEPS_MAX:
            others = (*self._with_row(attempt, guard, 1) for guard in attempt.suspects)
            further = next(
                (other for other in others if other and other.progress > attempt.progress), None
            )
            if further is None:
                break
            attempt = further
        return attempt

    def _resampled(self, visit: Visit, call: TraceEvent) -> Iterator[TraceEvent]:
        """Yield the call with one new argument, for the operands that are computed from it."""
        if not call.args:
            return
        entry = self._model.actions.entry_point_of(call)
        assert entry is not None
        for _ in range(HELPERS):
            args = self.sample(entry, visit).args
            if changed := [index for index, old in enumerate(call.args) if args[index] != old]:
                index = self._rng.choice(changed)
                yield replace(call, args=(*call.args[:index], args[index], *call.args[index + 1 :]))

    def other_users(self, visit: Visit, call: TraceEvent) -> list[str]:
        """Return the earlier callers, the roles and some stored names, if a call has a caller."""
        if not call.user:
            return []
        earlier = (event.user for event in reversed(visit.trace()))
        keys = (*key_parts(key) for key in self._world.keys(visit.state))
        names = [name for name in keys if type(name) is str and not name.isdecimal()]
        stored = self._rng.sample(names, min(len(names), HELPERS))
        users = dict.fromkeys((*earlier, *self._world.tested_roles, *stored))
        return [user for user in users if user and user != call.user]

    def _prepared(
        self,
        attempt: Attempt,
        writers: dict[EntryPoint, TraceEvent],
        values: list[Any],
        nesting: int,
    ) -> Iterator[Attempt | None]:
        """Repeat a call after one of `writers` has been called with some of `values`."""
        rng = self._rng
        start = attempt.start
        entries = rng.sample(list(writers), len(writers))
        # Try each writer at least once, and make at least `HELPERS` attempts.
        for entry in (entries * HELPERS)[: max(HELPERS, len(entries))]:
            helper = writers[entry] if rng.random() < 1 / 2 else self.sample(entry, start)
            visit = self.solve(start, self._aimed(helper, values), nesting - 1)
            yield self._attempt(visit, attempt.call) if visit else None

    def _aimed(self, call: TraceEvent, values: list[Any]) -> TraceEvent:
        """Return a call with each value in place of a random input of its type, if valid."""
        inputs = inputs_of(call)
        changes = dict[Position, Any]()
        for value in values:
            free = [position for position, old in inputs.items() if type(old) is type(value)]
            if free := [position for position in free if position not in changes]:
                weights = [1 if position == CALLER else 2 for position in free]
                changes[self._rng.choices(free, weights)[0]] = value
        aimed = with_inputs(call, changes)
        return aimed if self._model.actions.call_of(aimed) else call

    # --- Steps ------------------------------------------------------------------------------------

    def sample(self, entry: EntryPoint, visit: Visit, rows: State | None = None) -> TraceEvent:
        """Return a random call, preferably with values from `rows`."""
        args = self._sampler.arguments(entry, visit.state, IDS[:2], rows)
        self._sampler.forget()
        return entry.make_action(self._world, args).event

    def _attempt(self, start: Visit, call: TraceEvent) -> Attempt | None:
        """Take a step. Return None if it is not valid or not enabled."""
        self.steps += 1
        self._world.meter.work += STEP_COST
        if call.handler in self._world.timed_out_handlers or self._guesses_uuid(start, call):
            return None
        step = self._model.repeat(start.state, call)
        if step is None:
            return None
        return Attempt(start, step.event, self.guards(), self._record(start, step))

    def _guesses_uuid(self, start: Visit, call: TraceEvent) -> bool:
        """Return whether a call has a UUID that is yet to be generated, which no client knows."""
        if not (numbers := uuid_numbers(f"{call.args} {call.user}")):
            return False
        self._world.load_state(start.state)
        generated = self._world.names.entry("given")
        return generated is None or bool(max(numbers) > generated.value)

    def replay(self, last: Visit, trace: Trace) -> Attempt | None:
        """Run an edited trace from its first step that differs from those that lead to `last`.

        Return the attempt of its last call, or None if an earlier step no longer commits.
        """
        visit = last
        pairs = enumerate(zip(last.trace(), trace[:-1], strict=False))
        shared_length = next(
            (index for index, (old, new) in pairs if old is not new),
            min(last.depth, len(trace) - 1),
        )
        while visit.parent is not None and visit.depth > shared_length:
            visit = visit.parent
        for event in trace[shared_length:-1]:
            attempt = self._attempt(visit, event)
            if attempt is None or attempt.reached is None:
                return None
            visit = attempt.reached
        return self._attempt(visit, trace[-1])
