"""Seeded defects in conflict resolution: the replica model must catch each."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pytest

from somac.verify.model_checker.logic.kripke import Kripke
from somac.verify.model_checker.logic.state_space import explore
from somac.verify.model_checker.replicas import replica_liveness_model, replica_model
from somac.verify.model_checker.replicas.replica_model import (
    HistoryObserver,
    LogSystem,
    MergeSystem,
    ModelBounds,
)
from somart.core.protocols.conflict_resolution import (
    HlcTimestamp,
    LwwRegister,
    Vector,
    covers,
    deliverable,
    find_conflicting_key,
    latest,
    tick,
)

CHAIN = Kripke(["a", "b", "c"], [[1], [2], []])
STEP = Kripke(["a", "b"], [[1], []])
FORK = Kripke(["a", "b", "c"], [[1, 2], [], []])
RING = Kripke(["a", "b"], [[1], [0]])
Entry = LwwRegister[Any]


def kinds(system: MergeSystem | LogSystem) -> set[object]:
    """Return the types of violation in a system. Those seen by a client start with "client"."""
    steps: Any = system.steps
    breaks: Any = system.breaks
    found: Any = explore(system.initial(), steps, breaks, 5_000)  # some mutants never end
    return {name[0] for name in found.broken}


def without_ties(mine: Entry, other: Entry) -> Entry:
    return other if other.stamp[:2] > mine.stamp[:2] else mine


def without_counter(mine: Entry, other: Entry) -> Entry:
    return other if other.stamp.physical > mine.stamp.physical else mine


def first_wins(mine: Entry, other: Entry) -> Entry:
    return other if other.stamp < mine.stamp else mine


def last_to_arrive(mine: Entry, other: Entry) -> Entry:
    return other


def never_told(mine: Entry, other: Entry) -> Entry:
    return mine


def by_the_wall_clock(last: HlcTimestamp, now: int, node: str) -> HlcTimestamp:
    return HlcTimestamp(now, 0, node)


def without_counting(last: HlcTimestamp, now: int, node: str) -> HlcTimestamp:
    return HlcTimestamp(max(now, last.physical), last.logical, node)


def at_once(delivered: Vector, sender: str, message: Vector) -> bool:
    return True


def in_its_senders_order(delivered: Vector, sender: str, message: Vector) -> bool:
    return message.get(sender, 0) == delivered.get(sender, 0) + 1


def after_others(delivered: Vector, sender: str, message: Vector) -> bool:
    return all(delivered.get(n, 0) >= count for n, count in message.items() if n != sender)


def without_comparing(read: Iterable[str], changed: Mapping[str, int], at: int) -> str | None:
    return None


def unless_new(read: Iterable[str], changed: Mapping[str, int], at: int) -> str | None:
    return find_conflicting_key(read, changed, at) if at else None


def one_behind(read: Iterable[str], changed: Mapping[str, int], at: int) -> str | None:
    return find_conflicting_key(read, changed, at + 1)


def whoever_asks(known: Vector, token: Vector) -> bool:
    return True


# Each entry has a mutant, the function it replaces, the model, and the expected violation.
MUTANTS: list[tuple[Callable[..., object], str, Kripke, str, ModelBounds, str]] = [
    (without_ties, "latest", FORK, "eventual", ModelBounds(2, 2), "diverged"),
    (without_counter, "latest", CHAIN, "eventual", ModelBounds(2, 2), "diverged"),
    (first_wins, "latest", STEP, "eventual", ModelBounds(2, 1), "diverged"),
    (last_to_arrive, "latest", FORK, "eventual", ModelBounds(2, 2), "diverged"),
    (never_told, "latest", STEP, "causal", ModelBounds(3, 1), "diverged"),
    (by_the_wall_clock, "tick", CHAIN, "eventual", ModelBounds(2, 2), "diverged"),
    (without_counting, "tick", CHAIN, "eventual", ModelBounds(2, 2), "diverged"),
    (at_once, "deliverable", CHAIN, "causal", ModelBounds(2, 2), "early"),
    (in_its_senders_order, "deliverable", CHAIN, "causal", ModelBounds(3, 2), "early"),
    (after_others, "deliverable", CHAIN, "causal", ModelBounds(2, 2), "early"),
    (without_comparing, "find_conflicting_key", FORK, "strong", ModelBounds(2, 2), "lost"),
    (unless_new, "find_conflicting_key", FORK, "strong", ModelBounds(2, 2), "lost"),
    (one_behind, "find_conflicting_key", FORK, "strong", ModelBounds(2, 2, client=True), "client"),
    (whoever_asks, "covers", STEP, "causal", ModelBounds(2, 1, client=True), "client"),
]
RULES = {
    "latest": latest,
    "tick": tick,
    "deliverable": deliverable,
    "find_conflicting_key": find_conflicting_key,
    "covers": covers,
}


def system(graph: Kripke, level: str, setting: ModelBounds) -> MergeSystem | LogSystem:
    observer = HistoryObserver(graph, [])
    if level == "strong":
        return LogSystem(observer, setting)
    return MergeSystem(observer, setting, level == "causal")


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda row: row[0].__name__)
def test_the_model_catches_a_broken_rule(
    mutant: tuple[Callable[..., object], str, Kripke, str, ModelBounds, str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    broken, name, graph, level, setting, kind = mutant
    assert getattr(replica_model, name) is RULES[name]
    assert kind not in kinds(system(graph, level, setting))
    monkeypatch.setattr(replica_model, name, broken)
    assert kind in kinds(system(graph, level, setting))


@pytest.mark.parametrize(
    ("name", "broken", "level"),
    [
        ("latest", never_told, "eventual"),
        ("latest", last_to_arrive, "eventual"),
        ("deliverable", lambda *_: False, "causal"),
        ("find_conflicting_key", without_comparing, "strong"),
    ],
)
@pytest.mark.slow
def test_replicas_without_delivery_do_not_converge(
    name: str, broken: Callable[..., object], level: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = replica_liveness_model.unbounded_model(RING, level)
    assert found is not None
    assert replica_liveness_model.find_divergence(*found) is None
    monkeypatch.setattr(replica_liveness_model, name, broken)
    found = replica_liveness_model.unbounded_model(RING, level)
    assert found is not None
    if (
        name == "find_conflicting_key"
    ):  # replicas agree on any log, so look for an entry that undoes another
        assert any(
            action[0] == "takes" and action[2] != state.tail[-1]
            for state, leaving in zip(found[1].states, found[1].steps, strict=True)
            for action, _ in leaving
        )
        return
    differing = replica_liveness_model.find_divergence(*found)
    assert differing is not None
    trace, _ = differing
    assert len(set(found[0].view(trace[-1][1]))) == 2
