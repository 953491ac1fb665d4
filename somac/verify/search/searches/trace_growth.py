"""Grows a trace that commits into one with more of the same, which limits and pairs need.

    trace:      open(a)  book(1)
    twin:       open(a)  book(1)  open(a)  book(2)
    race:       open(a)  open(d)  book(1)  book(2)
    repetition: open(a)  open(a)  open(a)  book(1)

A twin is a second row that goes through the same steps as the first.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from ..inputs.call_edits import inputs_of, with_inputs
from ..model.input_values import IDS
from ..model.program_state import ModelWorld
from ..model.trace_step import TraceEvent
from .guard_solver import GuardSolver
from .visits import Visit

REPEATS = 3
"""How often a call is repeated, which suffices for most quorums and quotas."""


def _new_keys(world: ModelWorld, visit: Visit) -> list[object]:
    """Return the keys that the step to a visit on one node has added, with numeric ones as Ints."""
    before = world.keys((visit.parent or visit).state)
    added = (key for key in world.keys(visit.state) if key not in before)
    return [int(key) if key.isdecimal() else key for key in added]


def _doubled(value: object) -> object:
    """Return an argument in which each List of one item has that item twice."""
    if isinstance(value, dict):
        return {name: _doubled(field) for name, field in value.items()}
    return value * 2 if isinstance(value, list) and len(value) == 1 else value


class _Twin(NamedTuple):
    """A second row like that of the step `creation`. `keys` maps the original's keys to its own."""

    creation: Visit
    owner: str
    keys: dict[object, object]


class TraceGrowth:
    """Each method pauses after each call that the solver has worked on."""

    def __init__(self, world: ModelWorld, solver: GuardSolver) -> None:
        self._world = world
        self._solver = solver

    def repeated(self, visit: Visit, call: TraceEvent) -> Iterator[Visit | None]:
        """Repeat a call while it can be made to commit, as another user or for another key."""
        reached: Visit | None = visit
        for _ in range(REPEATS):
            if reached is None:
                return
            yield (reached := self._solver.solve(reached, call))
            call = reached.event if reached and reached.event else call

    def after_repetitions(self, last: Visit) -> Iterator[object]:
        """Make the last call of a trace after repetitions of each earlier one."""
        start, call = last.parent, last.event
        assert start is not None
        assert call is not None
        earlier = {event.handler: event for event in start.trace() if event.handler}
        for event in earlier.values():
            for reached in self.repeated(start, event):
                yield reached and self._solver.solve(reached, call, nesting=0)

    def with_longer_lists(self, last: Visit) -> Iterator[object]:
        """Take the calls of a trace again, with a second item in the Lists of an earlier one."""
        visits = last.path()
        for index, original in enumerate(visits[:-1]):
            call, visit = original.event, original.parent
            if not (call and call.handler and visit):
                continue
            if (args := tuple(map(_doubled, call.args))) == call.args:
                continue
            yield (reached := self._solver.solve(visit, replace(call, args=args)))
            for later in visits[index + 1 :]:
                if reached and later.event:
                    yield (reached := self._solver.solve(reached, later.event, nesting=0))

    def twins(self, last: Visit) -> Iterator[object]:
        """Take the calls of a trace again, for a second row in place of one that it has created.

        The twin also races with the original: both are prepared before either ends.
        """
        *earlier, _ = visits = last.path()
        for index, visit in enumerate(earlier):
            if not (visit.event and visit.event.handler and _new_keys(self._world, visit)):
                continue
            yield self._retraced(last, visits[index:], _Twin(visit, visit.event.user, {}))
            rival = _Twin(visit, visit.event.user and IDS[-1], {})
            prepared = self._retraced(earlier[-1], earlier[index:], rival)
            if prepared and last.event and (won := self._solver.solve(prepared, last.event, 0)):
                yield self._retraced(won, [last], rival)

    def _retraced(self, visit: Visit, originals: list[Visit], twin: _Twin) -> Visit | None:
        """Repeat for a twin those steps that create the original row or use the keys so far."""
        first_user = twin.creation.event.user if twin.creation.event else ""
        for original in originals:
            call = original.event
            assert call is not None
            inputs = inputs_of(replace(call, user="")).items()
            ids = ((position, old) for position, old in inputs if type(old) in (str, int))
            changes = {position: twin.keys[old] for position, old in ids if old in twin.keys}
            if not (changes or original is twin.creation):
                continue
            if call.user == first_user:
                call = replace(call, user=twin.owner)
            self._solver.steps = 0
            reached = self._solver.solve(visit, with_inputs(call, changes), nesting=0)
            if reached is None:
                return None
            keys = _new_keys(self._world, original), _new_keys(self._world, reached)
            twin.keys.update(zip(*keys, strict=False))
            visit = reached
        return visit
