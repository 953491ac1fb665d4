"""A sample of tests/soak/proof_campaign.py, and seeded errors that the campaign must catch."""

from dataclasses import replace

import pytest
from soundness_trial import run_trial

from somac.prove import loops, memory, operators, steps, sums, tables
from somac.prove import terms as t
from somac.prove import values as v
from somac.prove.execution import Execution
from somac.prove.state import State


@pytest.mark.slow
def test_the_formulas_admit_real_runs_and_proved_rules_hold():
    trials = [run_trial(seed) for seed in range(1, 11)]
    assert [error for trial in trials for error in trial.errors] == []
    assert all(map(sum, list(zip(*trials, strict=True))[1:]))


def _never_strict(less):
    return lambda self, a, b, strict, node: less(self, a, b, False, node)


def _no_deletions(write):
    return lambda self, table, key, value, node: value and write(self, table, key, value, node)


def _no_effects(arrows):
    return lambda *args: ((replace(arrow, effect=None), fits) for arrow, fits in arrows(*args))


def _all_persistent(add):
    return lambda self, table, owner: add(self, replace(table, persistent=True), owner)


def _without_jobs(take):
    return lambda self, callee, removes: [v.NULL for _ in take(self, callee, removes)]


# The owner and name of a function, its wrong version given the right one, and a seed that shows it.
MUTANTS = {
    "< is <=": (operators.Operators, "less", _never_strict, 34),
    "deletions are lost": (Execution, "write", _no_deletions, 12),
    "effects do not run": (memory, "_transitions", _no_effects, 17),
    "try does not roll back": (State, "unless", lambda _: lambda self, *_: self, 158),
    "Int keys are not Strings": (t, "text", lambda _: lambda a: t.string("?"), 24),
    "sums ignore touched keys": (sums, "_is_outside", lambda _: lambda *_: t.FALSE, 5),
    "iterations are independent": (loops, "_is_independent", lambda _: lambda _: t.TRUE, 621),
    "loop heads are not checked": (Execution, "require_invariant", lambda _: lambda *_: None, 14),
    "jobs never end": (steps, "_jobs", lambda _: lambda _: (), 5),
    "jobs lose their arguments": (memory.Memory, "take_job", _without_jobs, 5),
    "jobs are not enqueued": (memory.Memory, "later", lambda _: lambda *_: None, 5),
    "restarts lose nothing": (tables.Tables, "_add", _all_persistent, 3),
    "nothing expires": (steps, "_expire", lambda _: lambda _: [], 4),
    "pushed items are lost": (v, "with_item", lambda _: lambda items, *_: items, 5),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", MUTANTS)
def test_a_seeded_error_is_caught(name, monkeypatch):
    owner, function, wrong, seed = MUTANTS[name]
    monkeypatch.setattr(owner, function, wrong(getattr(owner, function)))
    assert any(run_trial(later).errors for later in range(seed, seed + 500))
