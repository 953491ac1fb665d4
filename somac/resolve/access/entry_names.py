"""The names that routes and slots have in the access table."""

from collections import Counter

from ...frontend.program import Program, bare_name, per_program, slots_of
from ..code.bodies import Body


def route_name(route: Body) -> str:
    return f"{route.cell.name}.{route.name}"


@per_program
def slot_names(program: Program) -> dict[int, str]:
    """Return the name of each of the program's own slots by its id. A shared name has its cell."""
    slots = [
        (cell, slot, bare_name(slot.name))
        for cell in program.all_cells
        for slot in slots_of(cell).values()
        if cell.kind != "test" and not program.is_generated(slot.name)
    ]
    counts = Counter(name for _, _, name in slots)
    return {
        id(slot): name if counts[name] == 1 else f"{cell.name}.{name}" for cell, slot, name in slots
    }
