"""Detection of lost updates: two nodes read and modify one key, and one write overwrites the other.

An update is lost if the merged value is one that the two calls produce in neither serial order.
Blind writes, and increments that replicas add up, are therefore not reported.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product

from ..frontend.lazy_dataclass import Frozen
from .program_state import Action, Location, State, is_bookkeeping
from .replicas import ClusterState, ReplicaModel
from .state_features import FeatureMap
from .trace_runner import Step, Trace
from .trace_step import TraceEvent

STATES_MAX = 200
"""Maximum number of states, each with other features, from which pairs of calls are tried."""
REPORTED_MAX = 8
CALLS_MAX = 2
"""Maximum number of calls of one handler that are tried for a key in a state."""


class LostUpdate(Frozen):
    """Two acknowledged read-modify-writes of one key on two nodes, of which one is overwritten."""

    slot: str
    key: str
    lost: TraceEvent
    retained: TraceEvent
    steps: tuple[TraceEvent, ...]


class LostUpdateSearch:
    """A breadth-first search of the states in which both nodes agree."""

    def __init__(self, model: ReplicaModel) -> None:
        self._model = model
        self._world = model.world

    def run(self, seconds: float) -> list[LostUpdate]:
        """Return a lost update for each slot and handler, as far as `seconds` allow."""
        model, world = self._model, self._world
        end = world.meter.seconds() + seconds
        found: dict[tuple[str, str], LostUpdate] = {}
        todo: list[tuple[ClusterState, Trace]] = [(model.start, ())]
        features = FeatureMap(world, model.actions.values.hints.literals)
        seen = {features.of(model.facts(model.start, 0))}
        for state, trace in todo:
            writers: dict[Location, list[Action]] = {}
            for step in self._calls(state, writers):
                shape = features.of(model.facts(step.state, 0))
                if shape not in seen and len(todo) < STATES_MAX:
                    seen.add(shape)
                    reached, events = model.converge(step.state)
                    todo.append((reached, (*trace, step.event, *events)))
            for location, actions in writers.items():
                for one, other in product(actions, repeat=2):
                    key = location[0].name, one.happening.handler
                    if key not in found and self._is_lost(state, location, one, other):
                        found[key] = self._describe(state, trace, location, one, other)
            if world.meter.seconds() > end:
                break
        return list(found.values())[:REPORTED_MAX]

    def _calls(self, state: ClusterState, writers: dict[Location, list[Action]]) -> Iterator[Step]:
        """Yield the calls that change `state`, and add them to the `writers` of their keys."""
        model = self._model
        for action in list(model.actions.calls(model.facts(state, 0))):
            step = model.step(state, 0, action)
            if step.state == state or step.event.draws:
                continue
            for location, entry in self._world.written:
                table = location[0]
                is_slot = not (table.log or is_bookkeeping(table) or ".#" in table.name)
                if is_slot and table.name in model.merged and entry is not None:
                    known = writers.setdefault(location, [])
                    name = action.happening.handler
                    if sum(one.happening.handler == name for one in known) < CALLS_MAX:
                        known.append(action)
            yield step

    def _is_lost(self, state: ClusterState, location: Location, one: Action, other: Action) -> bool:
        """Return whether `other` on the second node discards the effect of `one` on the first."""
        model, facts = self._model, self._model.facts(state, 0)
        alone, serial = self._value(facts, location, other), self._value(
            facts, location, one, other
        )
        if alone in (serial, self._value(facts, location, other, one)):
            return False
        if serial is None and alone == self._value(
            facts, location, one
        ):  # They agree on the value.
            return False
        both = model.step(model.step(state, 0, one).state, 1, other)
        return (
            both.error is None
            and self._value(model.facts(model.converge(both.state)[0], 0), location) == alone
        )

    def _value(self, facts: State, location: Location, *actions: Action) -> str | None:
        """Return the value at `location` after `actions` on one node, or None on a rejection."""
        self._world.load_state(facts)
        for action in actions:
            result = self._world.perform(action)
            if result.error is not None:
                return None
            self._world.load_state(result.state)
        entry = self._world.entry(location)
        return repr(None if entry is None else entry.value)

    def _describe(
        self, state: ClusterState, trace: Trace, location: Location, one: Action, other: Action
    ) -> LostUpdate:
        lost = self._model.step(state, 0, one)
        retained = self._model.step(lost.state, 1, other)
        steps = (*trace, lost.event, retained.event, *self._model.converge(retained.state)[1])
        slot = location[0].name.rpartition(".")[2]
        return LostUpdate(slot, str(location[1]), lost.event, retained.event, steps)
