"""The generator finds fixed bugs when their fixes are reverted."""

from functools import cache

import pytest

from tests.system.model.model_backends import BACKENDS
from tests.system.model.model_trial import Trial
from tests.system.model.reverted_fixes import BUGS

pytestmark = pytest.mark.soak

SEEDS = 300


@cache
def first_failure(bug):
    return bug.find(range(bug.first, bug.first + SEEDS))


@pytest.mark.parametrize("name", BUGS)
def test_the_generator_finds_the_bug(name):
    assert first_failure(BUGS[name]) is not None


def test_a_report_shows_the_seed_the_program_and_a_shorter_history(monkeypatch):
    bug = BUGS["each_writes_stale_rows"]
    seed, _ = first_failure(bug)
    trial = Trial(BACKENDS[bug.backend], seed)
    bug.revert(monkeypatch)
    mismatch = trial.mismatch()
    calls = len(trial.history.calls)
    report = trial.report(mismatch, runs=9)
    assert trial.program.source() in report
    assert f"model_campaign {bug.backend} 1 {seed}" in report
    assert 0 < report.count(" ms  n1 ") < calls / 2
