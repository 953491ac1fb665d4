"""Inserting a step between two statements changes no result."""

from math import gcd

import pytest

from somac.check import check
from somac.typecheck.rules.sequential_types import SequentialTypes
from somac.workflows.stored_variables import StoredVariables
from tests.runtime.migrations.migration_programs import loaded, spec_of
from tests.runtime.workflows import workflow_trial
from tests.runtime.workflows.step_law import CARRIERS, LEAVES, StepProgram, check_step_law

SEEDS, SIZE = range(5), 8


def test_the_seeds_draw_every_value_and_carrier():
    drawn = {name for seed in SEEDS for name in StepProgram(seed, SIZE).drawn}
    assert drawn == {*CARRIERS, *(leaf.source for leaf in LEAVES)}
    assert gcd(len(CARRIERS), len(LEAVES)) == 1, "later seeds would miss some combinations"


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_a_step_changes_no_result(seed):
    check_step_law(seed, "sqlite", SIZE)


@pytest.mark.soak
@pytest.mark.parametrize(("symptom", "first"), [("results differ", 4), ("the run is parked", 7)])
def test_the_law_finds_variables_that_have_only_their_stored_types(symptom, first, monkeypatch):
    monkeypatch.setattr(SequentialTypes, "_add", lambda *_: None)
    monkeypatch.setattr(StoredVariables, "checked_type", lambda *_: None)
    monkeypatch.setattr(workflow_trial, "spec_of", spec_of.__wrapped__)

    def shows_symptom(seed):
        try:
            check_step_law(seed, "memory", size=3)
        except AssertionError as error:
            return str(error).startswith(symptom)
        return False

    assert any(map(shows_symptom, range(first, first + 30)))


UNSTORED = [
    ("let f: Any = x => x * 2", "print([1] |> map(f))"),
    ("let f: Any = x => x * 2", "print(f(1))"),
    ("let fs: List = [x => x * 2]", "print([1] |> map(fs[0]))"),
    ("let f = _hidden()", "print([1] |> map(f))"),
    ("let tries = [1] |> map(n => try { _pay() })", "print(tries |> map(r => r.status))"),
    ("let tries = [try { _pay() }]", "for r in tries { r? }"),
    ("let tries = [try { _pay() }]", "print(first(tries)?.reason)"),
    ("let r = try { _pay() }", "let copy = r  print(copy.status)"),
]
"""Values that a run cannot store, each with a use that would show it."""


def codes_of(body):
    helpers = (
        'on _pay() -> Int { require now_ms() == 0 else 409 "no"  1 }'
        "  on _hidden() -> Any { x => x }"
    )
    unit = loaded(f"cell A {{ workflow w(id: Int) {{ {body} }}  {helpers} }}")
    return {diagnostic.code for diagnostic in check(unit.program, unit.manifest)}


@pytest.mark.parametrize(("value", "use"), UNSTORED)
def test_a_step_that_would_change_a_result_is_reported(value, use):
    assert codes_of(f"{value}\nstep s: sleep 1s\n{use}") == {"A492"}
    assert codes_of(f"step s: sleep 1s\n{value}\n{use}") == set()


def test_a_step_in_a_loop_stores_its_items_and_the_variables_of_earlier_passes():
    assert "A492" in codes_of(
        "for r in [try { _pay() }] { step s: sleep 1s\nprint([r] |> map(x => x.status)) }"
    )
    tries = "let tries = [try { _pay() }]\n"
    loop = "for _n in [1, 2] { print(tries |> map(r => r.%s))\nstep s: sleep 1s }"
    assert codes_of(tries + loop % "status") == {"A492"}
    assert codes_of(tries + loop % "error") == set()
