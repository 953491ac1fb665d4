"""Planted bugs are found: a sample here, all of them in `simulate_campaign mutants`."""

from dataclasses import replace

import pytest

from somart.cluster.driver import NodeDriver
from tests.system.simulation.planted import MUTANTS
from tests.system.simulation.workloads import failures, run, settings_of

SAMPLE = (
    "acknowledges_before_durable",
    "additions_overwrite",
    "asks_with_another_key",
    "an_older_copy_goes_on_under_its_name",
    "blocks_of_ids_overlap",
    "deletes_without_a_tombstone",
    "drops_one_acknowledged_batch",
    "ignores_dependencies",
    "keeps_what_is_not_its_own",
    "last_arrival_wins",
    "lists_copies_that_await_handoff",
    "missed_ticks_are_lost",
    "reads_trust_anybody",
    "skips_gaps",
    "the_dead_stay_dead",
)


def test_enough_bugs_are_injected() -> None:
    assert len(MUTANTS) >= 20
    assert all(mutant.plant.__doc__ for mutant in MUTANTS.values())


@pytest.mark.soak
@pytest.mark.parametrize("name", SAMPLE)
def test_an_injected_bug_is_found(name: str) -> None:
    assert MUTANTS[name].found(30) is not None


@pytest.mark.slow
def test_a_new_node_joins_although_its_first_message_is_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It tells the leader again who it is (found by simulation)."""
    monkeypatch.setattr(
        NodeDriver, "connected", lambda self, hello, dialled: self.core.connected(hello.id, dialled)
    )
    outcome = run("strong", settings_of(3, nodes=3, minutes=2, faults=(), calls=40))
    assert outcome.passed, failures("strong", outcome)


@pytest.mark.soak
@pytest.mark.parametrize("name", [name for name, mutant in MUTANTS.items() if mutant.first])
def test_a_chosen_schedule_fails_only_with_its_bug(name: str) -> None:
    assert MUTANTS[name].found(1) is not None
    assert replace(MUTANTS[name], plant=lambda _: None).found(1) is None
