"""Dozens of seeds, and thousands in `make soak`: 3 to 7 nodes, ten virtual minutes of faults each.

Each failure prints the command that replays it, and `python -m tests.soak.simulate_campaign 1 SEED`
shows a minimized trace.
"""

import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable
from typing import Any

import pytest

from tests.soak import simulate_campaign
from tests.support.paths import ROOT
from tests.support.soak_cases import ci_keeps
from tests.system.simulation.bundled import Figures
from tests.system.simulation.planted import MUTANTS
from tests.system.simulation.workloads import (
    ALL,
    CAMPAIGNS,
    NAMES,
    campaign,
    failures,
    run,
    settings_of,
)


def chunks(total: int, size: int) -> list[Any]:
    """Return ranges of seeds. Only `make soak` runs those after the first."""
    return ci_keeps([range(first, first + size) for first in range(0, total, size)], range(size))


def judge(kind: str, seeds: Iterable[int], **changes: Any) -> Figures:
    """Runs the seeds of a campaign, and says what has happened in them."""
    figures: Figures = Counter()
    failed = []
    for seed in seeds:
        name, outcome, happened = campaign(seed, kind, **changes)
        figures += happened
        if not outcome.passed:
            failed.append(failures(name, outcome))
    assert not failed, "\n\n".join(failed)
    return figures


@pytest.mark.slow
@pytest.mark.parametrize("seeds", chunks(20, 5))
def test_the_mixed_campaign_passes(seeds: range) -> None:
    figures = judge("mixed", seeds)
    assert figures["ok calls"] > 50 * len(seeds)
    assert figures["refused calls"] > 300 * len(seeds) / 500  # faults meet calls


@pytest.mark.slow
@pytest.mark.parametrize("seeds", chunks(40, 10))
def test_strong_histories(seeds: range) -> None:
    """Registers, transfers, lists, state machines and key sets, under churn, wipes and compaction.

    The soak run uses a thousand seeds, each more than twice as long.
    """
    figures = judge("strong", seeds, minutes=3, calls=100)
    assert figures["join"] + figures["left for good"] + figures["wipe"] > 0
    assert figures["pieces of snapshots"] > 3 * len(seeds)
    assert figures["unknown calls"] > 100 * len(seeds) / 500
    assert figures["ok calls"] > 60 * len(seeds)


@pytest.mark.slow
@pytest.mark.parametrize("seeds", chunks(10, 10))
def test_the_ring_campaign_passes(seeds: range) -> None:
    """Nodes join, are decommissioned, and are expelled and return."""
    figures = judge("ring", seeds)
    assert figures["join"] + figures["left for good"] > 5
    assert figures["expelled and back"] > 0


@pytest.mark.slow
@pytest.mark.parametrize("seeds", chunks(5, 5))
def test_listings_agree_with_the_owners_during_faults(seeds: range) -> None:
    figures = judge("listings", seeds)
    assert figures["keys of checked reads"] > 100 * len(seeds)


@pytest.mark.slow
@pytest.mark.parametrize("seeds", chunks(10, 5))
def test_each_scheduled_run_commits_once(seeds: range) -> None:
    """Ticks of a strong cell in partitions: the soak run has a thousand seeds."""
    figures = judge("ticks", seeds)
    assert figures["partition"] + figures["oneway"] + figures["partial"] > len(seeds)
    assert figures["ticks that need not be made up"] < figures["ticks"] / 5


@pytest.mark.slow
@pytest.mark.parametrize("seeds", chunks(10, 5))
def test_every_order_is_paid_once(seeds: range) -> None:
    """Jobs make the payments, despite crashes. The soak run uses a thousand seeds."""
    figures = judge("payments", seeds)
    assert figures["orders"] > 40 * len(seeds)
    assert figures["asked again"] > figures["orders"] / 10
    assert figures["crash"] > 0


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_without_faults_every_call_gets_a_response(name: str) -> None:
    outcome = run(name, settings_of(7, nodes=5, minutes=3, faults=()))
    assert outcome.passed, failures(name, outcome)
    assert outcome.calls["unknown"] == outcome.calls["refused"] == 0
    if name != "lifecycle":  # there, most transitions are correctly rejected
        assert outcome.calls["error"] == 0


FOUND = {
    "mixed": (2880, 3550),
    "ring": (42, 142, 146, 236, 245, 303, 322, 665),
    "walls": (84, 86, 216, 245),
}
"""Seeds that have found something."""


@pytest.mark.slow
@pytest.mark.parametrize("kind", FOUND)
def test_regression_seeds(kind: str) -> None:
    if kind in CAMPAIGNS:
        faults = CAMPAIGNS[kind].changes.get("faults", ALL)
        judge(kind, FOUND[kind], faults=tuple(fault for fault in faults if fault != "older"))
        return
    for seed in FOUND[kind]:
        faults = tuple(fault for fault in ALL if fault != "older")
        outcome = run(kind, settings_of(seed, minutes=8, calls=200, faults=faults))
        assert outcome.passed, failures(kind, outcome)


SCRIPT = """
from tests.system.simulation.workloads import CAMPAIGNS, NAMES, run, settings_of
for number, name in enumerate(NAMES):
    print(run(name, settings_of(40 + number, nodes=3, minutes=3, calls=120)).digest())
"""


@pytest.mark.slow
def test_simulations_are_independent_of_the_hash_seed() -> None:
    printed = [
        subprocess.run(
            [sys.executable, "-c", SCRIPT],
            env={**os.environ, "PYTHONHASHSEED": seed},
            cwd=ROOT,
            capture_output=True,
            text=True,
            timeout=120,
            check=True,
        ).stdout.split()
        for seed in ("1", "2")
    ]
    differing = [n for n, a, b in zip(NAMES, *printed, strict=True) if a != b]
    assert not differing


@pytest.mark.slow
def test_a_failure_names_the_command_that_replays_it(capsys: pytest.CaptureFixture[str]) -> None:
    """It fails in the same way as long as the bug is there (here it is planted)."""
    mutant = MUTANTS["drops_one_acknowledged_batch"]
    found = mutant.found(30)
    assert found is not None
    command = re.search(r"^replay: python -m (\S+) (replay .*)$", found[1], re.M)
    assert command is not None
    assert command[1] == simulate_campaign.__name__
    with pytest.MonkeyPatch.context() as patch:
        mutant.plant(patch)
        patch.setattr(sys, "argv", [command[1], *command[2].split()])
        assert simulate_campaign.main() == 1
    first = found[1].splitlines()[1]
    assert first in capsys.readouterr().out
