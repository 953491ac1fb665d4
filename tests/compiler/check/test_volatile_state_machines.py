"""The checker and the runtime agree on which state machines a restart resets."""

import pytest

from somac.check.state_machines.volatile_state_machines import volatile_machines
from somac.load import load_text
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from somart.core.txn.machines.entity_state_machine import volatile_machines as forgotten_at_run_time
from tests.compiler.check.checked_programs import findings
from tests.support.programs import compile_program

MACHINE = "state m { initial: a a -> b }"


@pytest.mark.parametrize(
    ("memory", "forgotten"),
    [
        ("", ["m"]),
        ("memory { s: Map<String, Int> [ephemeral] }", ["m"]),
        ("memory { s: Map<String, Int> [persistent] }", []),
        ("memory { s: Map<String, Int> [retain(1d)] }", []),
        ("memory { s: Map<String, Int> [immutable] }", ["m"]),
    ],
)
def test_states_persist_if_any_slot_does(memory, forgotten):
    program = load_text(f"cell A {{ {memory} {MACHINE} }}").program
    assert [machine.name for _, machine in volatile_machines(program)] == forgotten
    with App(compile_program(program), StandaloneEngine(None)) as app:
        assert app.persistent == (not forgotten)
        assert list(forgotten_at_run_time(app)) == forgotten


def test_a_slot_of_another_cell_counts():
    other = "cell B { memory { s: Map<String, Int> [persistent] } }"
    program = load_text(f"cell A {{ {MACHINE} }} {other}").program
    assert volatile_machines(program) == ()


@pytest.mark.parametrize(
    ("scale", "forgotten"),
    [
        ("replicas: 3 consistency: strong", []),
        ("replicas: 1 consistency: strong", ["m"]),
        ("replicas: 3 consistency: eventual", ["m"]),
    ],
)
def test_consensus_persists_replicated_states(scale, forgotten):
    program = load_text(f"cell A {{ {MACHINE} scale {{ {scale} }} }}").program
    assert [machine.name for _, machine in volatile_machines(program)] == forgotten


@pytest.mark.parametrize(
    ("sections", "told"),
    [
        ('on redeem(id: String) { transition(id, "b") }', True),
        ("on request(method: String, path: String, body: Map) { 1 } on run() { 1 }", True),
        ("face { signal run() } on run() { 1 }", True),
        ("every 1h { 1 } on run() { 1 }", True),
        ('on run() { transition(1, "b") }', False),
    ],
)
def test_scripts_get_no_volatility_warning(sections, told):
    found = [d for d in findings(f"cell A {{ {MACHINE} {sections} }}") if d.code == "A312"]
    assert [d.message for d in found] == [
        "the states of 'm' are lost on restart: no slot is [persistent]"
    ] * told
