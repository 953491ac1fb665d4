"""What befalls a program besides calls: it is restarted, or seen between the steps of an `each`.

A demand that only these break is a doubt, as it is for the properties of lifecycles.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from somart.memory.properties import rules_of
from somart.memory.table import Table
from somart.program.transaction import CURRENT

from ..frontend import nodes as n
from ..frontend.program import Program
from ..frontend.walk import walk
from .deeds import Deeds
from .happening import RESTART, Happening
from .values import Values
from .world import Deed, Look, Outcome, State, World

STOPS = (1, 2)
"""After how many transactions a handler with an `each` is stopped: before its steps, and after the
first one."""


def forgotten(world: World) -> dict[Table, str]:
    """The tables that a restart empties, with the name of their slot or machine. What a cell shares
    with other nodes comes back from these."""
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
        if not (app.remembers(cell) or cell.soma_scale):
            names[f"{cell.soma_path}.#next_id"] = ""
    return {
        table: name
        for table in world.tables
        for start, name in names.items()
        if table.name == start or table.name.startswith((f"{start}.#", f"{start}#"))
    }


def goes_in_steps(program: Program) -> bool:
    """Whether a program has an `each`."""
    return any(isinstance(node, n.Each) for cell in program.live for node in walk(cell))


class Mishaps(Deeds):
    """All that can happen in a state, with the mishaps."""

    def __init__(self, world: World, program: Program, values: Values) -> None:
        super().__init__(world, program, values)
        self._forgotten = forgotten(world)
        self._stepping = {one.info.name for one in self.entrances if one.info.steps}
        self._stepping |= {""} if goes_in_steps(program) else set()  # timers have no name

    def all(self, state: State) -> Iterator[Deed]:
        """What can happen next; the mishaps last."""
        usual = list(super().all(state))
        yield from usual
        for deed in usual:
            if deed.happening.handler in self._stepping and not deed.happening.wait:
                yield from (self._stopped(deed, after) for after in STOPS)
        if self._forgotten:
            yield self.restart()

    def _stopped(self, deed: Deed, after: int) -> Deed:
        def do(bad: bool, look: Look) -> Outcome:
            self.world.stop_after = after
            try:
                return deed.do(bad, look)
            finally:
                self.world.stop_after = 0

        return Deed(replace(deed.happening, stopped=after), do)

    def restart(self) -> Deed:
        """The process ends, and another one begins."""
        world = self.world

        def forget() -> None:
            for number in world.state:
                table, key, _ = world.facts[number]
                if table in self._forgotten:
                    CURRENT.get().write(table, key, None)

        return Deed(Happening(RESTART), lambda bad, look: world.run(forget, (), bad, look))
