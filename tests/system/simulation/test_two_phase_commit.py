"""The commit across shards is atomic in simulation, and bugs that are planted in it are found."""

import inspect
from types import ModuleType

import pytest

from somart.postgres.sharded import two_phase
from tests.system.simulation.simulated_shards import simulate

BUGS = {
    "an unknown outcome is rolled back": ("failure.kind == UNKNOWN", "False"),
    "parts are not prepared": ("await part.prepare(transaction)", "pass"),
    "parts commit before the decision": (
        "        await last.decide(transaction,",
        "        await _finish(others, commit=True)\n        await last.decide(transaction,",
    ),
    "recovery does not ask the decider": ("await decider.verdict(transaction)", "False"),
    "recovery records no abort": (
        "await decider.verdict(transaction)",
        "transaction.token in await decider.commits()",
    ),
    "a decision is forgotten while a database is down": (
        "name in listed and token not in listed[name]",
        "token not in listed.get(name, ())",
    ),
    "decisions are never forgotten": ("await site(name).forget(finished)", "pass"),
}


@pytest.mark.slow
def test_transfers_are_atomic_and_audits_exact():
    worlds = [simulate(seed) for seed in range(10)]
    assert [world.violations for world in worlds] == [[]] * len(worlds)
    told = {told for world in worlds for _, told in world.transfers.values()}
    assert told == {True, False, None}
    assert all(world.audits for world in worlds)


@pytest.mark.slow
def test_a_seed_determines_the_run():
    outcomes = [(world.transfers, world.audits) for world in map(simulate, (3, 3, 4))]
    assert outcomes[0] == outcomes[1] != outcomes[2]


@pytest.mark.soak
@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug):
    source, (right, wrong) = inspect.getsource(two_phase), BUGS[bug]
    assert source.count(right) == 1
    planted = ModuleType(two_phase.__name__)
    planted.__package__ = two_phase.__package__
    exec(source.replace(right, wrong), planted.__dict__)
    assert any(simulate(seed, planted).violations for seed in range(100))
