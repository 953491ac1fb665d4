"""Inserting a step between two statements changes no result."""

from math import gcd

import pytest
import workflow_trial
from migration_programs import spec_of
from step_law import CARRIERS, LEAVES, StepProgram, check_step_law

from somac.typecheck.sequential_types import SequentialTypes
from somac.workflows.stored_variables import StoredVariables

SEEDS, SIZE = range(5), 8


def test_the_seeds_draw_every_value_and_carrier():
    drawn = {name for seed in SEEDS for name in StepProgram(seed, SIZE).drawn}
    assert drawn == {*CARRIERS, *(leaf.source for leaf in LEAVES)}
    assert gcd(len(CARRIERS), len(LEAVES)) == 1, "later seeds would miss some combinations"


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_a_step_changes_no_result(seed):
    check_step_law(seed, "sqlite", SIZE)


@pytest.mark.slow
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
