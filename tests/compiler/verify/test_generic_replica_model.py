"""The generic replica model gives the same results as a direct search of the replicas."""

import json
import random

import pytest

from somac.verify.model_checker.logic.ctl import parse
from somac.verify.model_checker.logic.fairness import FairnessConstraint
from somac.verify.model_checker.logic.kripke import Kripke
from somac.verify.model_checker.logic.model_checker import CtlChecker
from somac.verify.model_checker.logic.state_space import SearchSummary, search, walk
from somac.verify.model_checker.replicas.generic_replica_model import (
    RUNS,
    explore_log_system,
    explore_merge_system,
)
from somac.verify.model_checker.replicas.replica_instantiation import (
    NAMINGS_MAX,
    NamedSystem,
    replay_named,
)
from somac.verify.model_checker.replicas.replica_liveness_model import (
    always_converges,
    product_of,
    unbounded_model,
)
from somac.verify.model_checker.replicas.replica_model import (
    HistoryObserver,
    LogSystem,
    MergeSystem,
    ModelBounds,
    SafetyMonitor,
)


def lifecycle(seed: int) -> HistoryObserver:
    """Return a random state machine. Every second one has an observed property."""
    rng = random.Random(seed)
    size = rng.randint(2, 4)
    arrows = [
        [target for target in rng.sample(range(size), size) if rng.random() < 0.45]
        for _ in range(size)
    ]
    watches = [SafetyMonitor(rng.randrange(size), rng.choice([None, 0, 1]))] * (seed % 2)
    return HistoryObserver(Kripke([f"s{number}" for number in range(size)], arrows), watches)


def searched(system: MergeSystem) -> SearchSummary:
    return search(system.initial(), system.steps, lambda s: (*system.breaks(s), *system.repeats(s)))


@pytest.mark.parametrize("setting", RUNS, ids=str)
@pytest.mark.parametrize("causal", [False, True])
def test_asynchronous_replicas(setting: ModelBounds, causal: bool) -> None:
    """The same number of states, the same findings in the same order, the same traces."""
    for seed in range(2):
        observer = lifecycle(seed)
        histories = bool(observer.watches)
        free = json.loads(json.dumps(explore_merge_system(setting, causal, histories)))
        answer = NamedSystem(observer).merging(free)
        assert answer is not None
        system = MergeSystem(observer, setting, causal)
        found = searched(system)
        assert answer[0] == found.states
        assert [course[0] for course in answer[1]] == list(found.paths)
        for finding, names, way in answer[1][:10]:
            trace = walk(system.initial(), system.steps, found.paths[finding])
            assert replay_named(names, way, system, histories) == trace


@pytest.mark.parametrize("setting", RUNS, ids=str)
def test_replicas_that_share_a_log(setting: ModelBounds) -> None:
    for seed in range(2):
        observer = lifecycle(seed)
        beyond = observer.reachable_sets
        observer = HistoryObserver(  # skip properties that fail on one node
            observer.graph, [w for w in observer.watches if w.start and not beyond[1][w.forbidden]]
        )
        system = LogSystem(observer, setting)
        found = search(system.initial(), system.steps, system.breaks)
        assert not found.paths
        free = explore_log_system(setting, bool(observer.watches))
        assert free is not None
        assert NamedSystem(observer).logging(free) == found.states


def test_a_log_that_accepts_stale_writes_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "somac.verify.model_checker.replicas.replica_model.find_conflicting_key", lambda *_: None
    )
    assert explore_log_system(RUNS[0], False) is None


@pytest.mark.slow
def test_too_many_instantiations_fall_back_to_search() -> None:
    everywhere = Kripke([str(n) for n in range(15)], [list(range(15))] * 15)
    assert NAMINGS_MAX < 15**4
    free = explore_merge_system(ModelBounds(2, 3), False, False)
    assert NamedSystem(HistoryObserver(everywhere, [])).merging(free) is None


@pytest.mark.parametrize("level", ["strong", "causal", "eventual"])
def test_replicas_converge_whatever_their_state_machine(
    level: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert always_converges(level)
    monkeypatch.setattr(
        "somac.verify.model_checker.replicas.replica_liveness_model.latest", lambda here, _: here
    )
    assert always_converges(level) == (level == "strong")


def test_a_replica_with_a_log_is_as_fair_as_one_node() -> None:
    """A formula has the same verdict as on one node, even with user-defined fairness."""
    fair = [
        FairnessConstraint(frozenset({(0, 1)})),
        FairnessConstraint(frozenset({(1, 2), (2, 0)})),
    ]
    graph = Kripke(["a", "b", "c"], [[1, 2], [0, 2], [0]])
    alone, found = CtlChecker(graph, fair), unbounded_model(graph, "strong")
    assert found is not None
    product = product_of(*found, [constraint.edges for constraint in fair])
    verdicts = []
    for text in ("AF b", "AF c", "AG(b -> AF c)", "EG !b", "AF AG c", "EG !c"):
        verdicts.append(alone.holds(parse(text)))
        assert product.holds(parse(text)) == verdicts[-1], text
    assert set(verdicts) == {True, False}
