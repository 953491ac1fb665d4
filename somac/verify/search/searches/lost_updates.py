"""Detection of lost updates: two nodes read and modify one key, and one write overwrites the other.

An update is lost if the merged value is one that the two calls produce in neither serial order.
Blind writes, and increments that replicas add up, are therefore not reported.

With a count of 0, two nodes that each run `count = count + 1` merge to 1, while both serial orders
give 2.
"""

from collections.abc import Iterator
from itertools import product

from somart.core.base.lazy_dataclass import Frozen

from ..model.program_state import Action, Location, State, is_bookkeeping
from ..model.trace_runner import Step, Trace
from ..model.trace_step import TraceEvent
from .replicas import ClusterState, ReplicaModel
from .state_features import FeatureMap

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
        model = self._model
        world = self._world
        end = world.meter.seconds() + seconds
        updates: dict[tuple[str, str], LostUpdate] = {}
        queue: list[tuple[ClusterState, Trace]] = [(model.start, ())]
        features = FeatureMap(world, model.actions.values.hints.literals)
        seen = {features.of(model.facts(model.start, 0))}
        for state, trace in queue:
            writers: dict[Location, list[Action]] = {}
            for step in self._calls(state, writers):
                shape = features.of(model.facts(step.state, 0))
                if shape not in seen and len(queue) < STATES_MAX:
                    seen.add(shape)
                    reached, events = model.converge(step.state)
                    queue.append((reached, (*trace, step.event, *events)))
            for location, actions in writers.items():
                for first, second in product(actions, repeat=2):
                    table, _ = location
                    key = table.name, first.event.handler
                    if key not in updates and self._is_lost(state, location, first, second):
                        updates[key] = self._describe(state, trace, location, first, second)
            if world.meter.seconds() > end:
                break
        return list(updates.values())[:REPORTED_MAX]

    def _calls(self, state: ClusterState, writers: dict[Location, list[Action]]) -> Iterator[Step]:
        """Yield the calls that change `state`, and add them to the `writers` of their keys."""
        model = self._model
        for action in list(model.actions.calls(model.facts(state, 0))):
            step = model.step(state, 0, action)
            if step.state == state or step.event.draws:
                continue
            for location, entry in self._world.written:
                table, _ = location
                is_slot = not (table.log or is_bookkeeping(table) or ".#" in table.name)
                if is_slot and table.name in model.merged and entry is not None:
                    known = writers.setdefault(location, [])
                    name = action.event.handler
                    if sum(writer.event.handler == name for writer in known) < CALLS_MAX:
                        known.append(action)
            yield step

    def _is_lost(
        self, state: ClusterState, location: Location, first: Action, second: Action
    ) -> bool:
        """Return whether `second`, on the other node, discards the effect of `first`."""
        model = self._model
        facts = self._model.facts(state, 0)
        second_alone = self._value(facts, location, second)
        serial = self._value(facts, location, first, second)
        reverse_serial = self._value(facts, location, second, first)
        if second_alone in (serial, reverse_serial):
            return False  # A serial order has the same result.
        if serial is None and second_alone == self._value(facts, location, first):
            return False  # One node would reject the second call, but both write the same value.
        concurrent = model.step(model.step(state, 0, first).state, 1, second)
        if concurrent.error is not None:
            return False
        merged, _ = model.converge(concurrent.state)
        return self._value(model.facts(merged, 0), location) == second_alone

    def _value(self, facts: State, location: Location, *actions: Action) -> str | None:
        """Return the `repr` of a stored value after `actions`, or None if one is rejected."""
        self._world.load_state(facts)
        for action in actions:
            result = self._world.perform(action)
            if result.error is not None:
                return None
            self._world.load_state(result.state)
        entry = self._world.entry(location)
        return repr(None if entry is None else entry.value)

    def _describe(
        self, state: ClusterState, trace: Trace, location: Location, first: Action, second: Action
    ) -> LostUpdate:
        """Return the lost update in which `second` overwrites `first`, with its whole trace."""
        lost = self._model.step(state, 0, first)
        retained = self._model.step(lost.state, 1, second)
        _, deliveries = self._model.converge(retained.state)
        steps = (*trace, lost.event, retained.event, *deliveries)
        table, key = location
        slot = table.name.rpartition(".")[2]
        return LostUpdate(slot, str(key), lost.event, retained.event, steps)
