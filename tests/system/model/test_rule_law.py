"""With mutated handlers, a node rejects exactly the transactions that make a rule false.

The model evaluates each rule in full, after each commit and for each call that was rejected.
"""

import pytest

from somart.core.rules.incremental import IncrementalCheck
from tests.support.postgres import needs_postgres
from tests.support.soak_cases import soak_count
from tests.system.model.features.rules import Quotas
from tests.system.model.history_recorder import OK, VIOLATED
from tests.system.model.model_backends import BACKENDS
from tests.system.model.model_trial import Trial

pytestmark = pytest.mark.slow

SEEDS = {"postgres-1": 7, "postgres-3": 19, "postgres-sharded": 19}
"""On PostgreSQL, seeds without an outage of all nodes, which can outlast a run in real time."""


def marks(backend):
    """Several nodes on PostgreSQL run in real time, and take up to half a minute."""
    if not backend.on_postgres:
        return []
    return [needs_postgres, pytest.mark.soak] if backend.nodes > 1 else [needs_postgres]


NAMES = [
    pytest.param(name, marks=marks(backend))
    for name, backend in BACKENDS.items()
    if backend.supports(Quotas)
]


def run(backend, seed):
    trial = Trial(BACKENDS[backend], seed, kinds=[Quotas])
    if mismatch := trial.mismatch():
        pytest.fail(trial.report(mismatch), pytrace=False)
    return trial.history


@pytest.mark.parametrize("backend", NAMES)
def test_no_commit_breaks_a_rule_and_no_other_is_rejected(backend):
    history = run(backend, SEEDS.get(backend, 10))
    assert {OK, VIOLATED} <= {call.status for call in history.calls}
    assert history.faults or backend == "memory"


@pytest.mark.parametrize("seeds", [soak_count(40)])
@pytest.mark.parametrize("backend", ["sqlite", "raft-3", "remote-3"])
def test_the_law_holds_for_many_seeds(backend, seeds):
    for seed in range(seeds):
        run(backend, seed)


def test_the_law_fails_if_sums_are_not_compared(monkeypatch):
    async def accept(_check, _id):
        return False

    monkeypatch.setattr(IncrementalCheck, "_needs_full_sums", accept)
    assert Trial(BACKENDS["memory"], 10, kinds=[Quotas]).mismatch().startswith("rule:")
