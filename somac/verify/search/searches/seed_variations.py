"""Varies the traces of a program's tests, which reach states that random calls would not.

    test:        order(leg, 10)  receive(1, 4)  receive(1, 100), which is rejected
    variations:  order(leg, 10)  receive(1, 4)  receive(1, 6)
                 order(leg, 10)  receive(1, 10)
                 order(leg, 10)  receive(1, 4)  cancel(1)

Each variation is one further call after a step of a test, with the test's users and values, on the
rows that this step has written. `guard_solver.py` repairs it if it is rejected.
"""

from collections.abc import Collection, Hashable, Iterator, Mapping
from dataclasses import replace
from itertools import islice, zip_longest
from random import Random
from typing import NamedTuple

from ..inputs.call_edits import NUMBERS, inputs_of, with_inputs
from ..inputs.field_sampler import FieldSampler
from ..model.actions import EntryPoint
from ..model.program_state import State
from ..model.slicing import Footprint, slot_of_table
from ..model.trace_runner import NodeModel
from ..model.trace_step import TraceEvent
from .guard_solver import GuardSolver, Recorder
from .search import Violation
from .visits import Visit

FIRST_TRIES = 4
"""After how many steps a handler that has never committed is tried before anything else."""
TRIES = 24
"""After how many steps each handler is tried in all."""
EXCESS = 1_000
"""The factor by which a number is raised, so that the solver then finds its limit."""
INPUTS_MAX = 4
"""Maximum number of numbers that are raised in one call."""

Handler = tuple[str, str]
_DONE = sentinel("_DONE")


class _SeedStep(NamedTuple):
    """A step of a test. One that has changed nothing has `reached` its `start`."""

    start: Visit
    event: TraceEvent
    reached: Visit

    @property
    def written(self) -> State:
        """The rows that the step has stored."""
        rows: State = self.reached.state - self.start.state
        return rows


class SeedVariations:
    """The distinct steps of the tests on one node. `work` is what their variations have cost."""

    def __init__(
        self,
        model: NodeModel,
        footprints: Mapping[Handler, Footprint],
        sampler: FieldSampler,
        rng: Random,
        record: Recorder,
    ) -> None:
        self._model = model
        self._world = model.world
        self._footprints = footprints
        self._sampler = sampler
        self._record = record
        self._solver = GuardSolver(model, sampler, rng, record)
        self._steps: dict[Hashable, _SeedStep] = {}
        self._values: dict[Hashable, object] = {}
        """The first argument of any test for each of the `_value_keys`."""
        self._retraced: set[Hashable] = set()
        self._writers: Collection[Handler] = ()
        self._tasks: Iterator[object] | None = None
        self.work = 0

    def note(self, start: Visit, event: TraceEvent, reached: Visit, path: Hashable) -> None:
        """Remember a step of a test, unless an earlier one has taken the same `path`."""
        self._steps.setdefault((path, reached is start), _SeedStep(start, event, reached))
        self._values = self._arguments_in(event) | self._values

    def advance(self, writers: Collection[Handler]) -> bool:
        """Try one variation, and return False if none is left.

        Those of the `writers` of the slots that the properties read come first.
        """
        self._writers = writers
        if self._tasks is None:
            self._tasks = self._variations() if self._steps else iter(())
        begin = self._world.meter.work
        self._solver.steps = 0
        has_varied = next(self._tasks, _DONE) is not _DONE
        self.work += self._world.meter.work - begin
        return has_varied

    def _variations(self) -> Iterator[object]:
        """Try all variations, the most promising first, and pause after each."""
        entries = self._model.actions.entry_points
        entries = sorted(entries, key=lambda entry: entry.name not in self._writers)
        steps = {entry: self._best_prepared(entry) for entry in entries}
        for rank in range(TRIES):
            for entry in entries:
                is_idle = entry.name not in self._world.committed
                if rank < len(steps[entry]) and (is_idle or rank >= FIRST_TRIES):
                    # The others have skipped the first ranks.
                    step = steps[entry][rank if is_idle else rank - FIRST_TRIES]
                    yield self._call_after(step, entry, is_exact=rank % 2 == 0)
            if rank == FIRST_TRIES - 1:
                yield from self._at_limits()

    def without_test_data(self, root: Visit, violation: Violation) -> None:
        """Take the steps of a violation from a test's data after the calls of that test alone.

        A fixture often writes only accounts and memberships directly. So one user also takes the
        place of all, and so does one who has signed up in another test.
        """
        data, *calls = violation.steps
        steps = (*self._world.test_steps[data.description], *calls)
        first_user = next((step.user for step in steps if step.user), "")
        sign_ups = islice(self._world.sign_ups.items(), 1)
        for user, before in (("", ()), (first_user, ()), *sign_ups):
            key = user, len(before), violation.prop.name
            if key in self._retraced:
                continue
            self._retraced.add(key)
            visit = root
            for event in before:
                step = self._model.repeat(visit.state, event)
                visit = (step and self._record(visit, step)) or visit
            for event in steps:
                self._solver.steps = 0
                visit = self._solver.solve(visit, _made_by(user, event), nesting=0) or visit

    # --- Further calls ----------------------------------------------------------------------------

    def _best_prepared(self, entry: EntryPoint) -> list[_SeedStep]:
        """Return the steps after which a handler is likely to commit, the likeliest first.

        They have written what the handler writes, or have filled most of the slots that it reads.
        """
        footprint = self._footprints.get(entry.name, Footprint(frozenset()))
        steps = [step for step in self._steps.values() if step.reached is not step.start]

        def likeness(step: _SeedStep) -> float:
            written = self._slots(step.written)
            return len(written & footprint.writes) / (len(written | footprint.writes) or 1)

        def filled(step: _SeedStep) -> tuple[int, int]:
            slots = self._slots(step.reached.state)
            return len(slots & footprint.reads), -len(step.reached.state)

        alike = sorted(filter(likeness, steps), key=likeness, reverse=True)
        pairs = zip_longest(alike, sorted(steps, key=filled, reverse=True))
        return list({id(step): step for pair in pairs for step in pair if step}.values())

    def _slots(self, rows: State) -> set[str]:
        return {slot_of_table(self._world.facts[row].table.name) for row in rows}

    def _call_after(self, step: _SeedStep, entry: EntryPoint, is_exact: bool) -> Visit | None:
        """Call a handler after a step. If it `is_exact`, it keeps all values that the test has."""
        visit, info = step.reached, entry.info
        trace = visit.trace()
        values = {**self._values, **{**self._arguments_in(event) for event in trace}}
        example = {}
        for name, declared in zip(info.given.params, info.given.types, strict=False):
            known = (values[key] for key in _value_keys(name, declared) if key in values)
            if (value := next(known, None)) is not None:
                example[name] = value
        users = [event.user for event in trace if event.user]
        ids = self._model.actions.default_ids
        args = self._sampler.arguments(entry, visit.state, ids, step.written, example)
        self._sampler.forget()
        call = entry.make_action(self._world, args).event
        if is_exact:
            named = zip(info.given.params, call.args, strict=True)
            call = replace(call, args=tuple(example.get(name, arg) for name, arg in named))
            if call.user and users:
                call = replace(call, user=users[-1])
        return self._solver.solve(visit, call, nesting=0)

    def _arguments_in(self, call: TraceEvent) -> dict[Hashable, object]:
        """Return the arguments of a call by each of their `_value_keys`."""
        if (entry := self._model.actions.entry_point_of(call)) is None:
            return {}
        given = entry.info.given
        named = zip(given.params, given.types, call.args, strict=False)
        return {key: arg for name, declared, arg in named for key in _value_keys(name, declared)}

    # --- Limits -----------------------------------------------------------------------------------

    def _at_limits(self) -> Iterator[object]:
        """Repair the rejected calls of the writers, and repeat and raise their other ones."""
        for start, call, reached in self._steps.values():
            entry = self._model.actions.entry_point_of(call)
            if entry is None or entry.name not in self._writers:
                continue
            yield self._solver.solve(reached, call, nesting=0)
            if reached is start:
                continue
            inputs = inputs_of(call).items()
            # A stored Int is probably an id, which has no limit.
            keys = self._world.keys(start.state)
            numbers = [
                (position, value)
                for position, value in inputs
                if type(value) in NUMBERS and not (type(value) is int and str(value) in keys)
            ]
            for position, value in numbers[:INPUTS_MAX]:
                raised = with_inputs(call, {position: value * EXCESS})
                yield self._solver.solve(start, raised, nesting=0)


def _made_by(user: str, step: TraceEvent) -> TraceEvent:
    return replace(step, user=user) if user and step.user else step


def _value_keys(name: str, declared: str) -> Iterator[Hashable]:
    """Yield what the parameters that can share a value have in common, the closest match first.

    Each handler means another slot by `id`, and a built-in type says nothing about a value.
    """
    type_name = declared.partition(" ")[0]
    if name != "id":
        yield name, type_name
    if type_name.rstrip("?") not in ("", "Any", "Int", "String", "Bool"):
        yield type_name
