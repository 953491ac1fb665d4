"""Delta debugging, and the command that repeats a run."""

from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart.sim.failure_minimizer import Minimiser, ddmin, format_only_option, with_only
from somart.sim.machine import ProcessContext
from somart.sim.simulation import SimulationResult, SimulationSettings, simulate
from tests.system.simulation.toy_replication import Registers
from tests.system.simulation.toy_runs import NoResend, run


@settings(max_examples=50, deadline=None)
@given(st.sets(st.integers(0, 60), min_size=1, max_size=5))
def test_ddmin_finds_the_minimal_subset(culprits: set[int]) -> None:
    def fails(kept: Sequence[int]) -> bool:
        return culprits <= set(kept)

    assert set(ddmin(range(61), fails)) == culprits


def test_ddmin_returns_nothing_if_the_empty_input_fails() -> None:
    assert ddmin([1, 2, 3], lambda kept: True) == []


picks = st.none() | st.frozensets(st.integers(0, 99), max_size=20)


@settings(max_examples=50, deadline=None)
@given(picks, picks)
def test_the_only_option_round_trips(
    faults: frozenset[int] | None, calls: frozenset[int] | None
) -> None:
    given_ = SimulationSettings(only_faults=faults, only_calls=calls)
    assert with_only(SimulationSettings(), format_only_option(given_)) == given_


@pytest.mark.parametrize("text", ["x1", "f1-x", "c", "f1;c2"])
def test_an_invalid_only_option_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="neither"):
        with_only(SimulationSettings(), text)


@pytest.mark.slow
def test_a_failing_run_is_minimized() -> None:
    failed = next(
        outcome
        for seed in range(3, 30)
        if not (outcome := run(NoResend, seed=seed, faults=("crash", "partition"))).passed
    )

    def again(settings: SimulationSettings) -> SimulationResult:
        names = tuple(f"n{number + 1}" for number in range(settings.nodes))

        def make(birth: ProcessContext) -> NoResend:
            return NoResend(birth, names)

        return simulate(settings, make, Registers())

    least = Minimiser(again, failed, budget=300).minimise()
    assert not least.passed
    assert len(least.faults) <= 2
    assert least.settings.only_calls is not None
    assert len(least.settings.only_calls) <= 4
    replayed = again(with_only(failed.settings, format_only_option(least.settings)))
    assert replayed.digest() == least.digest()
