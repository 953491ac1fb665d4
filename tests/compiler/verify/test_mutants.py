"""Seeded defects: no check passes on a mutant that violates it at run time.

Mutants of the examples' state machines are evaluated twice: by the verifier, and by enumerating the
paths that the runtime's rule for `transition` allows. Mutants of handlers must change the report
lines about them.
"""

import re

import pytest

from somac.frontend import nodes as n
from somac.frontend.program import Program
from somac.load import load, load_text
from somac.manifest import Manifest
from somac.verify.model_checker import verify
from somac.verify.model_checker.machines.state_graph import MachineGraph
from tests.compiler.verify.machine_mutants import EXAMPLES, NAMES, Arrows, mutants, original


def targets(arrows: Arrows, state: str) -> list[str]:
    """Apply the runtime's rule: allow transitions from `state` or `*`, including self-loops."""
    return [target for source, target in arrows if source in (state, "*")]


def can_avoid(arrows: Arrows, start: str, goals: set[str]) -> bool:
    """Return whether some path from `start` ends or loops without reaching a goal."""
    if start in goals:
        return False
    paths = [[start]]
    while paths:
        path = paths.pop()
        following = targets(arrows, path[-1])
        if not following:
            return True
        for state in following:
            if state in path:
                return True
            if state not in goals:
                paths.append([*path, state])
    return False


def reached(arrows: Arrows, start: str) -> set[str]:
    """Return the states reachable in one or more steps."""
    found: set[str] = set()
    todo = [start]
    while todo:
        for state in targets(arrows, todo.pop()):
            if state not in found:
                found.add(state)
                todo.append(state)
    return found


def demands(states: list[str], initial: str) -> dict[str, object]:
    """Build every type of property, over all states."""
    ctl = {f"ef_{s}": f"EF {s}" for s in states}
    ctl |= {f"ag_{s}": f"AG !{s}" for s in states}
    ctl |= {f"leads_{s}": f"AG({s} -> AF {states[-1]})" for s in states}
    return {
        "eventually": states[1:3],
        "never": states,
        "always": [initial],
        "after": {s: {"eventually": states[-2:], "never": states} for s in states},
        "ctl": ctl,
    }


def expected(arrows: Arrows, states: list[str], initial: str) -> dict[str, bool]:
    """Return the expected verdict of each property, keyed by its text."""
    alive = {initial} | reached(arrows, initial)
    truth = {
        f"eventually(state in [{', '.join(states[1:3])}])": not can_avoid(
            arrows, initial, set(states[1:3])
        ),
        f"always(state == '{initial}')": alive == {initial},
    }
    last = states[-1]
    for s in states:
        truth[f"never(state == '{s}')"] = s not in alive
        truth[f"ef_{s}: EF({s})"] = s in alive
        truth[f"ag_{s}: AG(!{s})"] = s not in alive
        leads = s not in alive or not can_avoid(arrows, s, {last})
        truth[f"leads_{s}: AG({s} -> AF({last}))"] = leads
        ends = s not in alive or not can_avoid(arrows, s, set(states[-2:]))
        truth[f"after('{s}', state in [{', '.join(states[-2:])}])"] = ends
        for other in states:
            allowed = s not in alive or other not in reached(arrows, s)
            truth[f"after('{s}', state != '{other}')"] = allowed
    return truth


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_mutants_of_state_machines_are_checked_as_the_runtime_would(name: str) -> None:
    machine = original(name)
    states = sorted(MachineGraph(machine).names)
    source = load(EXAMPLES / name / "app.cell").program
    assert source is not None
    judged = broken = 0
    for arrows in mutants(name):
        mutant = n.Machine(
            "m", None, (), machine.initial, tuple(n.Transition(a, b) for a, b in arrows)
        )
        program = Program(source.source, source.sources, (n.Cell("cell", "A", (mutant,)),))
        manifest = Manifest(verify=demands(states, machine.initial))
        report = verify([program], manifest, lambda _: False)
        found = {v.property: v.passed for v in report.verdicts if v.property != "deadlock_free"}
        assert found == expected(arrows, states, machine.initial), arrows
        judged += 1
        broken += not report.passed
    assert judged >= 12
    assert broken == judged  # `always` and `never` over all states cannot all hold


def test_there_are_at_least_a_hundred_mutants() -> None:
    assert sum(1 for name in NAMES for _ in mutants(name)) >= 100


LITERAL = re.compile(r'(transition\([^()]*,\s*")(\w+)("\))')


@pytest.mark.slow
@pytest.mark.parametrize("name", ["pricing", "jobqueue", "chat", "inventory"])
def test_mutants_of_handlers_are_caught(name: str) -> None:
    """A misspelled target fails, and removing a target leaves an unused transition."""
    text = (EXAMPLES / name / "app.cell").read_text("utf-8").partition("cell test")[0]
    for found in LITERAL.finditer(text):
        misspelt = text[: found.end(2)] + "x" + text[found.end(2) :]
        assert f'"{found[2]}x" is not in state machine' in " ".join(about(misspelt))
        if len(re.findall(rf'transition\([^()]*,\s*"{found[2]}"\)', text)) == 1:
            silent = f"{text[: found.start()]}print(1){text[found.end() :]}"
            assert f"→ {found[2]}` is never reached by any handler" in " ".join(about(silent))


def about(text: str) -> list[str]:
    """Return the single-node warnings, since replica results do not depend on handlers."""
    program = load_text(re.sub(r"replicas: \d+", "replicas: 1", text)).program
    assert program is not None
    report = verify([program], Manifest(), lambda _: False)
    return [c.message for c in report.checks if c.status != "pass"]
