"""The simulator is exactly reproducible, and finds the bugs in a toy replication protocol."""

import os
import subprocess
import sys

import pytest

from somart.core.protocols.conflict_resolution import LwwRegister
from tests.support.paths import ROOT
from tests.system.simulation.toy_replication import Toy
from tests.system.simulation.toy_runs import HARSH, NoResend, run


@pytest.mark.parametrize("seed", range(10))
def test_correct_replication_passes(seed: int) -> None:
    outcome = run(seed=seed)
    assert outcome.passed, "\n".join(map(str, outcome.failures))
    assert outcome.calls["ok"] > 100
    assert outcome.messages > 300


class LastArrival(Toy):
    """Takes what comes."""

    def merge(self, key: str, other: LwwRegister[str]) -> None:
        self._store(key, other, ())


class Forgetful(Toy):
    """Keeps its outbox in memory only."""

    def _store(self, key: str, register: LwwRegister[str], peers: object) -> None:
        super()._store(key, register, ())
        if peers:
            for peer in self.peers:
                self.outbox[peer][key] = register


class Hasty(Toy):
    """Acknowledged is acknowledged, whatever was written since."""

    def acknowledged(self, peer: str, key: str, physical: int, logical: int) -> None:
        if key in self.outbox[peer]:
            del self.outbox[peer][key]
            self.database.write({(peer, key): None})


@pytest.mark.parametrize(
    ("toy", "faults"),
    [(NoResend, HARSH), (LastArrival, HARSH), (Forgetful, HARSH), (Hasty, ("drop", "loss"))],
)
def test_faulty_replication_fails(toy: type[Toy], faults: tuple[str, ...]) -> None:
    seeds = range(30)
    assert any(not run(toy, seed=seed, faults=faults, calls=400).passed for seed in seeds)


def test_equal_seeds_give_equal_runs() -> None:
    assert run(seed=3).digest() == run(seed=3).digest()
    assert run(seed=3).digest() != run(seed=4).digest()


SCRIPT = """
from tests.system.simulation.toy_runs import run
print([run(seed=seed, nodes=5).digest() for seed in range(2)])
"""


@pytest.mark.slow
def test_runs_are_independent_of_the_hash_seed() -> None:
    printed = {
        subprocess.run(
            [sys.executable, "-c", SCRIPT],
            env={**os.environ, "PYTHONHASHSEED": seed},
            cwd=ROOT,
            capture_output=True,
            text=True,
            timeout=120,
            check=True,
        ).stdout
        for seed in ("1", "2")
    }
    assert len(printed) == 1


def test_omitting_a_fault_does_not_change_the_others() -> None:
    whole = run(seed=5)
    numbers = frozenset(fault.number for fault in whole.faults[1:])
    part = run(seed=5, only_faults=numbers)
    assert part.faults == whole.faults[1:]
