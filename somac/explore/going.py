"""Goes a known way again, step by step."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from .deeds import Deeds
from .demands import Demand
from .search import Broken
from .world import Deed, State, World


def why_broken(demand: Demand, steps: Sequence[str], world: World, deeds: Deeds) -> str:
    """Why a demand does not hold after steps with these titles; empty when it holds. A step that
    the program refuses changes nothing. Raises ValueError for one that cannot happen there."""
    why = ""

    def look(state: State) -> None:
        nonlocal why
        why = demand.broken(deeds.ids(state))

    world.go_to(frozenset())
    world.run(_nothing, look=look)
    for step in steps:
        deed, bad = _find(deeds, world.state, step)
        world.go_to(deed.do(bad, look).state)
    return why


def _nothing() -> None:
    return


def _find(deeds: Deeds, state: State, step: str) -> tuple[Deed, bool]:
    for deed in deeds.all(state):
        for bad in (False, True):
            if replace(deed.happening, bad=bad).title == step:
                return deed, bad
    raise ValueError(f"this cannot happen here: {step}")


def shortened(broken: Broken, world: World, deeds: Deeds) -> Broken:
    """The same without the steps that it does not take."""
    steps = list(broken.steps)
    for at in reversed(range(len(steps))):
        fewer = steps[:at] + steps[at + 1 :]
        try:
            why = why_broken(broken.demand, [step.title for step in fewer], world, deeds)
        except ValueError:
            continue
        if bool(why) is not broken.demand.wish:
            steps, broken = fewer, Broken(broken.demand, why, tuple(fewer))
    return broken
