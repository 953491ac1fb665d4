"""A sample of the states that a search has reached, from which the prover guesses lemmas."""

from collections.abc import Iterable

from somart.core.values import Variant
from somart.core.values.slot_keys import unescaped

from ...prover.results import SeenState
from ..model.program_state import ModelWorld, State, scalars_in

STATES_MAX = 400


def seen_states(world: ModelWorld, states: Iterable[State]) -> list[SeenState]:
    """Return states that together have as many different rows as possible."""
    labels: dict[str, tuple[str, str]] = {}
    for cell in world.app.cells.values():
        labels |= {slot.table: (cell.soma_name, slot.name) for slot in cell.soma_slots.values()}
        labels |= {x.table.name: (cell.soma_name, x.decl.name) for x in cell.soma_bound}
    covered: set[int] = set()
    chosen = []
    for state in sorted(states, key=len, reverse=True):
        rows = {number for number in state if world.facts[number].table.name in labels}
        if not rows <= covered:
            covered |= rows
            chosen.append(sorted(rows))
    sample: list[SeenState] = []
    for numbers in chosen[:: len(chosen) // STATES_MAX + 1]:
        tables: dict[tuple[str, str], dict[str, object]] = {}
        for table, key, entry in (world.facts[number] for number in numbers):
            if not table.log:
                tables.setdefault(labels[table.name], {})[unescaped(str(key))] = _plain(entry.value)
        sample.append(tables)
    return sample


def _plain(value: object) -> object:
    """Return the numbers, strings and statuses in a value, which another process can receive."""
    if isinstance(value, dict):
        return {name: _plain(field) for name, field in value.items()}
    if isinstance(value, Variant):
        return Variant(value.type_name, value.name, None)
    is_scalar = type(value) is bool or list(scalars_in(value)) == [value]
    return value if is_scalar else None
