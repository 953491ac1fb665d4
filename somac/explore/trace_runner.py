"""Step-by-step replay and minimization of traces."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from .actions import ActionGenerator
from .program_state import Action, ModelWorld, State
from .properties import StateProperty
from .search import Violation


def replay_violation(
    demand: StateProperty, steps: Sequence[str], world: ModelWorld, actions: ActionGenerator
) -> str:
    """Replay the steps with these titles and return why `demand` is violated, or "".

    A step that the program rejects changes nothing. Raises ValueError for a step that is not
    enabled.
    """
    why = ""

    def look(state: State) -> None:
        nonlocal why
        why = demand.broken(actions.ids(state))

    world.load_state(frozenset())
    world.run(_noop, look=look)
    for step in steps:
        action, bad = _find_action(actions, world.state, step)
        world.load_state(action.do(bad, look).state)
    return why


def _noop() -> None:
    return


def _find_action(actions: ActionGenerator, state: State, step: str) -> tuple[Action, bool]:
    for action in actions.all(state):
        for bad in (False, True):
            if replace(action.happening, bad=bad).title == step:
                return action, bad
    raise ValueError(f"this cannot happen here: {step}")


def minimize_trace(broken: Violation, world: ModelWorld, actions: ActionGenerator) -> Violation:
    """Return the counterexample without the steps that it does not need."""
    steps = list(broken.steps)
    for at in reversed(range(len(steps))):
        fewer = steps[:at] + steps[at + 1 :]
        try:
            why = replay_violation(broken.demand, [step.title for step in fewer], world, actions)
        except ValueError:
            continue
        if bool(why) is not broken.demand.wish:
            steps, broken = fewer, Violation(broken.demand, why, tuple(fewer))
    return broken
