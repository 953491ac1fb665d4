"""Detection of entities that data blocks in a state, although a handler could advance them.

State machine verification considers the transitions that handlers may take. Whether they ever do
depends on data: a `require` may never hold, or an `after` may have run already. If the state space
is small, it is searched in full for such cases.
"""

from collections.abc import Collection, Iterator
from functools import partial

from somart.core.errors import FINAL
from somart.core.txn.machines.entity_state_machine import Machine
from somart.core.values.slot_keys import escaped

from ...model_checker.logic.kripke import Kripke
from ..model.actions import ActionGenerator
from ..model.program_state import CallTimedOut, ModelWorld, State
from ..model.trace_step import TraceEvent

STATES_MAX = 200
"""Larger state spaces are not checked, because a way out may lie beyond the limit."""


class StateGraph:
    """A program's state graph in breadth-first order.

    `is_complete` is False if it has too many states, or if some transitions may be missing.
    """

    def __init__(self, world: ModelWorld, actions: ActionGenerator) -> None:
        self._world = world
        self.states: list[State] = [actions.start()]
        self._numbers = {self.states[0]: 0}
        self._traces: list[tuple[TraceEvent, ...]] = [()]
        self._successors: list[list[int]] = []
        # `states` grows during the iteration.
        self.is_complete = all(self._expand(index, actions) for index, _ in enumerate(self.states))
        self.is_complete &= actions.complete

    def _expand(self, index: int, actions: ActionGenerator) -> bool:
        """Add the successors of a state. Return False if the graph cannot be completed."""
        world = self._world
        targets = []
        world.load_state(self.states[index])
        for action in list(actions.all(world.state)):
            for reached, error, _ in world.stubs.each_script(partial(world.perform, action)):
                if any(draw.is_sample for draw in world.stubs.draws):
                    return False
                if error is not None and (error.kind == FINAL or isinstance(error, CallTimedOut)):
                    return False
                if reached not in self._numbers:
                    self._numbers[reached] = len(self.states)
                    self.states.append(reached)
                    self._traces.append((*self._traces[index], world.event_of(action)))
                targets.append(self._numbers[reached])
        self._successors.append(targets)
        return len(self.states) <= STATES_MAX

    def stuck(
        self, machine: Machine, entity: str, finals: Collection[str]
    ) -> Iterator[tuple[str, tuple[TraceEvent, ...]]]:
        """Yield each non-final state that `entity` can be stuck in, with a shortest trace."""
        graph = Kripke([""] * len(self.states), self._successors)
        statuses = [self._status(state, machine, entity) for state in self.states]
        for name in dict.fromkeys(statuses):
            if name is not None and name not in finals:
                # Has a nonzero entry for each state from which the entity can leave `name`.
                can_leave = graph.backward(
                    index for index, other in enumerate(statuses) if other != name
                )
                if 0 in can_leave:
                    yield name, self._traces[can_leave.index(0)]

    def _status(self, state: State, machine: Machine, entity: str) -> str | None:
        """Return the machine state of `entity`, or None if it has no row."""
        facts = (self._world.facts[number] for number in state)
        key = escaped(entity)
        return next((fact.entry.value for fact in facts if fact[:2] == (machine.table, key)), None)
