"""Grows a trace that commits into one with more of the same, which limits and pairs need.

trace:      open(a)  book(1)
twin:       open(a)  book(1)  open(a)  book(2)
repetition: open(a)  open(a)  open(a)  book(1)
"""

from collections.abc import Iterator
from dataclasses import replace

from ..inputs.call_edits import inputs_of, with_inputs
from ..model.program_state import ModelWorld
from ..model.trace_step import TraceEvent
from .guard_solver import GuardSolver
from .visits import Visit

REPEATS = 3
"""How often a call is repeated, which suffices for most quorums and quotas."""


def new_keys(world: ModelWorld, visit: Visit) -> list[object]:
    """Return the keys that the step to a visit on one node has added, with numeric ones as Ints."""
    before = world.keys((visit.parent or visit).state)
    added = (key for key in world.keys(visit.state) if key not in before)
    return [int(key) if key.isdecimal() else key for key in added]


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

    def twins(self, last: Visit) -> Iterator[object]:
        """Take the calls of a trace again, for a second row in place of one that it has created."""
        visits = last.path()
        for index, visit in enumerate(visits[:-1]):
            if visit.event and visit.event.handler and new_keys(self._world, visit):
                yield self._twin(last, visits[index:])

    def _twin(self, visit: Visit, originals: list[Visit]) -> Visit | None:
        """Repeat the first of some steps after `visit`, and then those that use its new keys."""
        twin_keys: dict[object, object] = {}
        for original in originals:
            call = original.event
            assert call is not None
            inputs = inputs_of(replace(call, user="")).items()
            ids = ((position, old) for position, old in inputs if type(old) in (str, int))
            changes = {position: twin_keys[old] for position, old in ids if old in twin_keys}
            if not (changes or original is originals[0]):
                continue
            self._solver.steps = 0
            reached = self._solver.solve(visit, with_inputs(call, changes), nesting=0)
            if reached is None:
                return None
            keys = new_keys(self._world, original), new_keys(self._world, reached)
            twin_keys.update(zip(*keys, strict=False))
            visit = reached
        return visit
