"""A sample of tests/soak/proof_campaign.py, and seeded errors that the campaign must catch."""

from dataclasses import replace

import pytest

from somac.typecheck.rules import calls
from somac.verify.prover.invariants import properties
from somac.verify.prover.invariants.induction import Induction
from somac.verify.prover.memory_model import tables
from somac.verify.prover.memory_model import values as v
from somac.verify.prover.memory_model.state import State
from somac.verify.prover.smt import sums
from somac.verify.prover.smt import terms as t
from somac.verify.prover.symbolic import (
    axioms,
    builtin_calls,
    declared_types,
    keys,
    loop_heads,
    loops,
    memory,
    operators,
    steps,
    times,
)
from somac.verify.prover.symbolic.execution import Execution
from tests.compiler.prove.soundness_trial import run_page_trial, run_trial


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [8677, 9713, 9985], ids=["a rule rejects init", "a job with each ends", "all over ()"]
)
def test_the_formulas_admit_rare_steps(seed):
    assert run_trial(seed).errors == []


@pytest.mark.slow
def test_the_formulas_admit_real_runs_and_proved_rules_hold():
    trials = [run_trial(seed) for seed in range(1, 11)]
    assert [error for trial in trials for error in trial.errors] == []
    assert all(map(sum, list(zip(*trials, strict=True))[1:]))


@pytest.mark.slow
def test_the_formulas_of_a_route_admit_what_its_buttons_do():
    trials = [run_page_trial(seed) for seed in range(3)]
    assert [error for trial in trials for error in trial.errors] == []
    assert all(trial.proved for trial in trials)


@pytest.mark.soak
def test_the_campaign_finds_a_button_that_is_not_validated(monkeypatch):
    monkeypatch.setattr(calls, "_has_constrained_fields", lambda *_: False)
    assert any(run_page_trial(seed).errors for seed in range(10))


def _never_strict(less):
    return lambda self, a, b, strict, node: less(self, a, b, False, node)


def _no_deletions(write):
    return lambda self, table, key, value, node: value and write(self, table, key, value, node)


def _no_effects(arrows):
    return lambda *args: ((replace(arrow, effect=None), fits) for arrow, fits in arrows(*args))


def _all_persistent(add):
    return lambda self, table, owner: add(self, replace(table, persistent=True), owner)


def _without_jobs(take):
    return lambda *args, removes: [v.NULL for _ in take(*args, removes)]


def _with_axiom(name, wrong):
    return lambda known: known | {name: wrong}


def _with_argument(at, change):
    return lambda right: lambda *args: right(*args[:at], change(args[at]), *args[at + 1 :])


def _constant(value):
    return lambda _: lambda *_: value


def _one_row_for_all(by_row):
    def wrong(term):
        is_both = term.op == "not" and term.args[0].op == "or"
        parts = map(t.not_, term.args[0].args) if is_both else term.args
        return t.and_(*map(wrong, parts)) if is_both or term.op == "and" else by_row(term)

    return wrong


def _strict_bound(constraint):
    return replace(constraint, name={"le": "lt"}.get(constraint.name, constraint.name))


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
    "jobs never end": (steps, "job_steps", lambda _: lambda _: (), 5),
    "jobs lose their arguments": (memory.Memory, "take_job", _without_jobs, 5),
    "jobs are not enqueued": (memory.Memory, "later", lambda _: lambda *_: None, 5),
    "restarts lose nothing": (tables.Tables, "_add", _all_persistent, 3),
    "nothing expires": (steps, "_expire", lambda _: lambda _: [], 4),
    "pushed items are lost": (v, "with_item", lambda _: lambda items, *_: items, 5),
    "tuples have one component": (
        keys,
        "tuple_of",
        _with_argument(0, lambda parts: (parts[0], t.EMPTY)),
        22,
    ),
    "keys have no variants": (
        keys,
        "_visible",
        lambda _: lambda _, __, x: v.of_int(x) if x.sort == "Int" else v.of_string(x),
        316,
    ),
    "all rounding is down": (builtin_calls, "rounded", _with_argument(2, lambda _: "down"), 1248),
    "all numbers are round": (axioms, "_is_round", _constant(t.TRUE), 29),
    "division is exact": (axioms, "_DIVISION_ERROR", lambda _: t.ZERO, 351),
    "a UUID is never stored": (axioms, "_UUID_LENGTH", lambda _: 99, 79),
    "only a tuple's start counts": (
        operators,
        "_scalar_pairs",
        _with_argument(0, lambda a: a and a[:1]),
        723,
    ),
    "payloads are equal": (operators, "_scalar_pairs", _with_argument(0, lambda a: a and ()), 23),
    "trim does nothing": (
        axioms,
        "_OF_FUNCTIONS",
        _with_axiom("trim", lambda a, b: [t.eq(a, b)]),
        30,
    ),
    "a shifted time is later": (times, "_shift", _constant(t.ONE), 37),
    "le is lt": (declared_types, "_constraint", _with_argument(0, _strict_bound), 113),
    "a patch has no ()": (
        builtin_calls.Builtins,
        "_merged",
        _with_argument(2, lambda b: replace(b, nullable=())),
        113,
    ),
    "nothing is imported": (memory.Memory, "fill", _constant(None), 85),
    "each set is an insert": (memory, "inserting_handlers", _constant(()), 2),
    "the old row is the new one": (memory, "_origin", _constant(State()), 520),
    "two bad rows are one": (properties, "_by_row", _one_row_for_all, 981),
    "guesses are facts": (Induction, "survivors", lambda _: lambda self: list(self._facts), 267),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", MUTANTS)
def test_a_seeded_error_is_caught(name, monkeypatch):
    owner, function, wrong, seed = MUTANTS[name]
    monkeypatch.setattr(owner, function, wrong(getattr(owner, function)))
    assert any(run_trial(later).errors for later in range(seed, seed + 500))


def _unchanged_variables(close):
    return lambda self, _: close(self, list(self.variables.values()))


def _same_identity(of_list):
    return lambda self, name, items, *rest: (
        items if name == "reverse" else of_list(self, name, items, *rest)
    )


def _as_text(code, _, key):
    return code.ops.text(key)


# The same for the themes that make up a program on their own.
THEME_MUTANTS = {
    "loop variables": (loop_heads.LoopHead, "close", _unchanged_variables),
    "batches and visits": (loop_heads.LoopHead, "visited", _constant(t.TRUE)),
    "line items": (builtin_calls.Builtins, "_of_list", _same_identity),
    "dates": (times, "_shift", _constant(t.ONE)),
    "respelled keys": (keys, "canonical_key", lambda _: _as_text),
}


@pytest.mark.soak
@pytest.mark.parametrize("theme", THEME_MUTANTS)
def test_a_theme_passes_and_catches_its_seeded_error(theme, monkeypatch):
    owner, function, wrong = THEME_MUTANTS[theme]
    monkeypatch.setattr(owner, function, wrong(getattr(owner, function)))
    seed = next(seed for seed in range(1, 50) if run_trial(seed, theme=theme).errors)
    monkeypatch.undo()
    assert run_trial(seed, theme=theme).errors == []
