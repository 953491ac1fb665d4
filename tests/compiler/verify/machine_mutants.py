"""The state machines of the test programs, and their mutants."""

import random
from collections.abc import Iterator
from functools import cache

from somac.frontend import nodes as n
from somac.frontend.program import sections
from somac.load import load
from somac.verify.model_checker.machines.state_graph import MachineGraph
from tests.support.paths import TESTS

EXAMPLES = TESTS / "programs"
NAMES = ["pricing", "pricing-paper", "jobqueue", "chat", "inventory"]
Arrows = tuple[tuple[str, str], ...]


@cache
def original(name: str) -> n.Machine:
    program = load(EXAMPLES / name / "app.cell").program
    assert program is not None
    return next(m for cell in program.live for m in sections(cell, n.Machine))


def mutants(name: str) -> Iterator[Arrows]:
    """Yield the transitions with one defect: one removed, reversed, redirected or added."""
    machine = original(name)
    arrows = [(t.source, t.target) for t in machine.transitions]
    states = MachineGraph(machine).names
    rng = random.Random(name)
    for at, (source, target) in enumerate(arrows):
        rest = (*arrows[:at], *arrows[at + 1 :])
        yield rest
        if source != "*":
            yield (*rest, (target, source))
        yield (*rest, (source, rng.choice(states)))
        yield (*arrows, (rng.choice(states), rng.choice(states)))
        yield (*rest, ("*", target))
