"""With mutated handlers, a node rejects exactly the transactions that make a rule false.

The model evaluates each rule in full, after each commit and for each call that was rejected.
"""

import pytest

from somart.core.rules.incremental import IncrementalCheck
from somart.core.rules.periods import Periods
from somart.core.rules.probe import WrittenRows
from somart.core.txn.slots.slot import Slot
from tests.support.postgres import needs_postgres
from tests.support.soak_cases import ci_keeps, soak_count
from tests.system.model.features.periods import Stays
from tests.system.model.features.rules import Quotas
from tests.system.model.features.tenants import Tenants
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


def run(backend, seed, kind=Quotas):
    trial = Trial(BACKENDS[backend], seed, kinds=[kind])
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
@pytest.mark.parametrize("kind", [Quotas, Tenants, Stays])
def test_the_law_holds_for_many_seeds(kind, backend, seeds):
    for seed in range(seeds):
        run(backend, seed, kind)


@needs_postgres
@pytest.mark.soak
@pytest.mark.parametrize("backend", SEEDS)
@pytest.mark.parametrize("kind", [Tenants, Stays])
def test_cascades_and_overlaps_obey_the_law_on_postgres(kind, backend):
    run(backend, SEEDS[backend], kind)


@pytest.mark.parametrize(("seed", "is_versioned"), [(0, False), (10, True)])
def test_cascades_obey_the_law_and_read_only_versioned_rows(seed, is_versioned, monkeypatch):
    remove, entries = Slot.remove, []

    def recording(slot, rows, by_cascade=False):
        entries.extend(rows.values() if slot.name == "tenants0" else ())
        remove(slot, rows, by_cascade)

    monkeypatch.setattr(Slot, "remove", recording)
    assert run("sqlite", seed, Tenants).faults
    assert len(entries) > 50
    assert (None not in entries) == is_versioned


def test_overlaps_obey_the_law_and_are_found_among_neighbours(monkeypatch):
    has_overlap, outcomes = Periods.has_overlap, []

    async def recording(*args):
        outcomes.append(outcome := await has_overlap(*args))
        return outcome

    monkeypatch.setattr(Periods, "has_overlap", recording)
    assert run("sqlite", 5, Stays).faults
    assert min(outcomes.count(True), outcomes.count(False)) > 10


async def never(*_):
    return False


PLANTED_BUGS = {
    "a sum counts on unread rows": (Tenants, 0, WrittenRows, "omit", lambda *_: None),
    "a twin of the parent is untested": (Tenants, 0, IncrementalCheck, "_follow_cascaded", never),
    "retained rows go unread": (Tenants, 0, Slot, "removes_unread", True),
    "earlier periods are skipped": (Stays, 5, Periods, "_overlaps_earlier", never),
    "a twin hides a period": (Stays, 5, Periods, "_overlaps_twin", never),
}


@pytest.mark.parametrize(
    "bug", ci_keeps(PLANTED_BUGS, "a sum counts on unread rows", "a twin hides a period")
)
def test_the_law_fails_with_a_planted_bug(bug, monkeypatch):
    kind, seed, *patch = PLANTED_BUGS[bug]
    monkeypatch.setattr(*patch)
    assert Trial(BACKENDS["memory"], seed, kinds=[kind]).mismatch().startswith("rule:")


def test_the_law_fails_if_sums_are_not_compared(monkeypatch):
    async def accept(_check, _id):
        return False

    monkeypatch.setattr(IncrementalCheck, "_needs_full_sums", accept)
    assert Trial(BACKENDS["memory"], 10, kinds=[Quotas]).mismatch().startswith("rule:")
