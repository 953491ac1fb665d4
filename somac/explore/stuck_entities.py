"""Detection of entities that data blocks in a state, although a handler could advance them.

State machine verification considers the transitions that handlers may take. Whether they ever do
depends on data: a `require` may never hold, or an `after` may have run already. If the state space
is small, it is searched in full for such cases.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import partial

from somart.core.errors import FINAL
from somart.core.txn.entity_state_machine import Machine
from somart.core.values.slot_keys import escaped

from ..verify.kripke import Kripke
from .actions import ActionGenerator
from .program_state import ENDLESS, ModelWorld, State
from .trace_step import TraceEvent

STATES_MAX = 200
"""Larger state spaces are not checked, because a way out may lie beyond the limit."""


class StateGraph:
    """A program's state graph in breadth-first order. `whole` is False if it is incomplete."""

    def __init__(self, world: ModelWorld, actions: ActionGenerator) -> None:
        self._world = world
        self.states: list[State] = [actions.start()]
        self._numbers = {self.states[0]: 0}
        self._traces: list[tuple[TraceEvent, ...]] = [()]
        self._successors: list[list[int]] = []
        self.whole = all(self._expand(at, actions) for at, _ in enumerate(self.states))
        self.whole &= actions.complete

    def _expand(self, at: int, actions: ActionGenerator) -> bool:
        """Add the successors of a state. Return False if the graph cannot be completed."""
        world, targets = self._world, []
        world.load_state(self.states[at])
        for action in list(actions.all(world.state)):
            for reached, error, _ in world.stubs.each_script(partial(world.perform, action)):
                if any(draw.is_sample for draw in world.stubs.draws):
                    return False
                if error is not None and (error.kind == FINAL or error.message == ENDLESS):
                    return False
                if reached not in self._numbers:
                    self._numbers[reached] = len(self.states)
                    self.states.append(reached)
                    self._traces.append((*self._traces[at], world.event_of(action)))
                targets.append(self._numbers[reached])
        self._successors.append(targets)
        return len(self.states) <= STATES_MAX

    def stuck(
        self, machine: Machine, entity: str, finals: Collection[str]
    ) -> Iterator[tuple[str, tuple[TraceEvent, ...]]]:
        """Yield each non-final state that `entity` can be stuck in, with a shortest trace."""
        graph = Kripke([""] * len(self.states), self._successors)
        shown = [self._status(state, machine, entity) for state in self.states]
        for name in dict.fromkeys(shown):
            if name is not None and name not in finals:
                free = graph.backward(at for at, other in enumerate(shown) if other != name)
                if 0 in free:
                    yield name, self._traces[free.index(0)]

    def _status(self, state: State, machine: Machine, entity: str) -> str | None:
        facts = (self._world.facts[number] for number in state)
        key = escaped(entity) if machine.decl.any_id else entity
        return next((f.entry.value for f in facts if f[:2] == (machine.table, key)), None)
