"""Fault injection: restarts, and interruptions between the steps of an `each`.

A property that only a fault violates is reported as inconclusive, as for state machines.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from somart.backends.exploration import StateTable
from somart.model.slot_properties import rules_of
from somart.txn.transaction import CURRENT

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import Program
from .actions import ActionGenerator
from .input_values import ValueGenerator
from .program_state import Action, ActionResult, Look, ModelWorld, State
from .trace_step import RESTART, TraceEvent

STOPS = (1, 2)
"""The transaction counts after which a handler with an `each` is interrupted: before its first
step, and after it.
"""


def volatile_tables(world: ModelWorld) -> dict[StateTable, str]:
    """Map each table that a restart empties to the name of its slot or state machine.

    Replicated tables are excluded, because they are restored from other nodes.
    """
    app = world.app
    names: dict[str, str] = {}
    for cell in app.cells.values():
        own = [
            slot.name
            for slot in cell.soma_slots.values()
            if not (slot.shared or rules_of(slot.props).persistent)
        ]
        names |= {f"{cell.soma_path}.{name}": name for name in own}
        for machine in cell.soma_machines.values():
            if not (machine.shared or app.persistent):
                names[f"{cell.soma_path}.#machine.{machine.name}"] = machine.name
        if not (app.is_persistent(cell) or cell.soma_scale):
            names[f"{cell.soma_path}.#next_id"] = ""
    return {
        table: name
        for table in world.tables
        for start, name in names.items()
        if table.name == start or table.name.startswith((f"{start}.#", f"{start}#"))
    }


def has_each_loop(program: Program) -> bool:
    """Return whether the program contains an `each`."""
    return any(isinstance(node, n.Each) for cell in program.live for node in walk(cell))


class FaultInjector(ActionGenerator):
    """An action generator that also injects faults."""

    def __init__(self, world: ModelWorld, program: Program, values: ValueGenerator) -> None:
        super().__init__(world, program, values)
        self._forgotten = volatile_tables(world)
        self._stepping = {one.info.name for one in self.entry_points if one.info.steps}
        self._stepping |= {""} if has_each_loop(program) else set()  # Timers have no name.

    def all(self, state: State) -> Iterator[Action]:
        """Yield all enabled actions, faults last."""
        usual = list(super().all(state))
        yield from usual
        for action in usual:
            if action.happening.handler in self._stepping and not action.happening.wait:
                yield from (self._interrupted_action(action, after) for after in STOPS)
        if self._forgotten:
            yield self.restart()

    def _interrupted_action(self, action: Action, after: int) -> Action:
        def do(bad: bool, look: Look) -> ActionResult:
            self.world.stop_after = after
            try:
                return action.do(bad, look)
            finally:
                self.world.stop_after = 0

        return Action(replace(action.happening, stopped=after), do)

    def restart(self) -> Action:
        """Return the action that restarts the process, which empties the volatile tables."""
        world = self.world

        def forget() -> None:
            for number in world.state:
                table, key, _ = world.facts[number]
                if table in self._forgotten:
                    CURRENT.get().write(table, key, None)

        return Action(TraceEvent(RESTART), lambda bad, look: world.run(forget, (), bad, look))
