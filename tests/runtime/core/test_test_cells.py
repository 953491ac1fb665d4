"""The report that test cells print."""

import io
from collections.abc import Callable

import pytest

from somart import Cell, ProgramSpec, Value, test_property
from somart.cell_tests.runner import run_tests
from somart.core.errors import type_error
from tests.runtime.core.gauge_program import PROGRAM


def test_the_report_is_as_specified() -> None:
    out, err = io.StringIO(), io.StringIO()
    result = run_tests(PROGRAM, out, err, seed=1)
    assert result is not None
    assert (result.total, result.failed, result.exit_code) == (3, 2, 1)
    assert out.getvalue().splitlines() == [
        "test Checks ...",
        '  ✓ property "small" (forall x in 0..10, 20 samples)',
        '  ✗ property "tiny" — FAILED with counter-example x = 5',
        '  ✗ property "empty" — ERROR: range 5..5 is empty',
        "",
        "3 tests: 1 passed, 2 failed",
    ]
    assert err.getvalue() == ""


def test_a_program_without_test_cells_reports_it() -> None:
    out, err = io.StringIO(), io.StringIO()
    assert run_tests(ProgramSpec("p", PROGRAM.cells), out, err) is None
    assert err.getvalue() == "no test cells found (use `cell test MyTests { ... }`)\n"


# --- properties ----------------------------------------------------------------------------------


def try_property(
    low: int, high: int, count: int, holds: Callable[[int], Value], seed: int | None = None
) -> tuple[list[int], str, str]:
    """The values that were tried, the line of the property, and what stderr got."""
    tried = []

    def body(self: Cell, x: Value) -> Value:
        tried.append(x)
        return holds(x)

    declared = test_property("p", "x", low, high, count)(body)
    tests = (type("T", (Cell,), {"soma_name": "T", "soma_kind": "test", "body": declared}),)
    out, err = io.StringIO(), io.StringIO()
    assert run_tests(ProgramSpec("p", (), tests), out, err, seed) is not None
    return tried, out.getvalue().splitlines()[1], err.getvalue()


def test_a_small_range_is_tested_exhaustively() -> None:
    tried, line, err = try_property(-3, 997, 50, lambda x: True)
    assert tried == list(range(-3, 997))
    assert line == '  ✓ property "p" (forall x in -3..997, 50 samples)'
    assert err == "         all 1000 cases\n"


def test_a_single_wrong_case_of_a_small_range_is_found() -> None:
    _, line, err = try_property(1, 1001, 50, lambda x: x != 777)
    assert line == '  ✗ property "p" — FAILED with counter-example x = 777'
    assert err == ""


def test_a_range_is_exhaustive_if_the_sample_count_covers_it() -> None:
    tried, _, _ = try_property(0, 5000, 5000, lambda x: True)
    assert tried == list(range(5000))


def test_at_least_the_requested_number_of_cases_run() -> None:
    tried, line, err = try_property(3, 5, 5, lambda x: True)
    assert (tried, err) == ([3, 4, 3, 4, 3], "")
    assert line.endswith("(forall x in 3..5, 5 samples)")


def test_sampled_runs_print_how_to_reproduce_them() -> None:
    tried, line, err = try_property(-(10**30), 10**30, 40, lambda x: True)
    assert line.endswith(f"(forall x in {-(10**30)}..{10**30}, 40 samples)")
    told, _, seed = err.rpartition(" ")
    assert told == f"         40 of {2 * 10**30} cases, again with: soma test --seed"
    assert len(set(tried)) == 40
    assert min(tried) < 0 < max(tried)
    assert try_property(-(10**30), 10**30, 40, lambda x: True, int(seed))[0] == tried


@pytest.mark.parametrize("fails", [lambda x: False, lambda x: fail(x)])
def test_a_sampled_failure_reports_its_seed(fails: Callable[[int], Value]) -> None:
    tried, line, err = try_property(0, 10**6, 50, fails, seed=12)
    assert line.startswith('  ✗ property "p" — ')
    assert f"x = {tried[-1]}" in line + err
    assert err.endswith("         again with: soma test --seed 12\n")


def fail(x: int) -> Value:
    raise type_error("no")


def test_samples_are_stable_for_a_seed() -> None:
    tried, _, _ = try_property(0, 10**6, 4, lambda x: True, seed=7)
    assert tried == [988823, 807289, 557819, 644179]
