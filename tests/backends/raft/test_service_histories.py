"""Histories of clients under all kinds of faults are linearizable and strictly serializable."""

import pytest

from somart.sim.history_file import read_history, write_history
from tests.backends.raft.fault_plan import LEASES, examine
from tests.backends.raft.power_loss import lose_power
from tests.support.soak_cases import ci_keeps
from tests.system.simulation.history_checker import find_history_violations

SEEDS = 50
POWER_LOSSES = 30


@pytest.mark.parametrize("seed", ci_keeps(range(SEEDS), *range(15)))
@pytest.mark.slow
def test_client_histories_are_linearizable(seed: int) -> None:
    assert examine(seed).answered > 10


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.slow
def test_lease_reads_are_linearizable_under_bounded_drift(seed: int) -> None:
    assert examine(seed, raft=LEASES).answered > 10


@pytest.mark.slow
def test_power_loss_on_all_nodes_at_once() -> None:
    losses = lose_power(POWER_LOSSES, seed=1)
    assert losses.answered > POWER_LOSSES
    assert losses.cut > POWER_LOSSES // 3, "power goes in the middle of writes"
    others = (lose_power(POWER_LOSSES, seed).kept for seed in range(2, 12))  # one run in two has it
    assert losses.kept or any(others), "what has no answer may have happened"


@pytest.mark.slow
def test_histories_can_be_exported() -> None:
    for history in examine(5).histories():
        lines = list(write_history(history))
        again = read_history(lines)
        assert len(again.calls) == len(lines) - 1 > 5
        assert sorted(map(str, again.calls)) == sorted(map(str, history.calls))
        assert not find_history_violations(again)
