"""Liveness on replicas: properties of infinite paths, and their dependence on fairness."""

from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.load import load_text
from somac.verify.model_checker import verify
from somac.verify.model_checker.logic.ctl import parse
from somac.verify.model_checker.logic.kripke import Kripke
from somac.verify.model_checker.logic.model_checker import CtlChecker
from somac.verify.model_checker.logic.path_queries import ProductGraph
from somac.verify.model_checker.logic.state_space import explore, unfold
from somac.verify.model_checker.replicas import replica_liveness_model
from somac.verify.model_checker.replicas.replica_liveness_model import (
    UnboundedMergeModel,
    product_of,
)
from somac.verify.model_checker.replicas.replica_model import (
    HistoryObserver,
    MergeSystem,
    ModelBounds,
)
from somac.verify.model_checker.results.text_report import replica_lines
from somart.core.protocols import conflict_resolution
from tests.compiler.verify.verify_programs import manifest_of

CHAIN = Kripke(["a", "b", "c"], [[1], [2], []])
LEVELS = ("strong", "causal", "eventual")


def lines_of(arrows: str, level: str, toml: str) -> list[str]:
    """Return the report for a machine on three replicas, assuming all runtime guarantees."""
    text = f"cell A {{ state m {{ {arrows} }} scale {{ replicas: 3 consistency: {level} }} }}"
    program = load_text(text).program
    assert program is not None
    shown = replica_lines(verify([program], manifest_of(toml), lambda _: True))
    return [line.strip() for line in shown]


def test_the_model_uses_the_runtimes_rules() -> None:
    for name in ("latest", "tick", "deliverable", "find_conflicting_key"):
        assert getattr(replica_liveness_model, name) is getattr(
            conflict_resolution, name
        )  # the runtime's functions; see test_replicas


@pytest.mark.slow
@pytest.mark.parametrize("level", LEVELS)
def test_a_replica_can_skip_a_state_under_eventual(level: str) -> None:
    toml = '[verify]\neventually = ["b"]\n[verify.after.b]\neventually = ["c"]\n'
    shown = lines_of("a -> b b -> c", level, toml)
    holds = "✓ eventually(state in [b]) holds on every replica, if the network is fair"
    fails = "⚠ eventually(state in [b]): violated as observed on one replica"
    assert (holds in shown, fails in shown) == (level != "eventual", level == "eventual")
    assert "✓ after('b', state in [c]) holds on every replica, if the network is fair" in shown
    assert "✓ all replicas converge after calls and partitions stop" in shown


def test_a_skipped_state_appears_in_the_diagram() -> None:
    shown = lines_of("a -> b b -> c", "eventual", '[verify]\neventually = ["b"]\n')
    at = shown.index("⚠ eventually(state in [b]): violated as observed on one replica")
    story = [line.split() for line in shown[at + 2 : at + 6]]
    assert [row[:2] for row in story] == [["a", "a"], ["a", "b"], ["a", "c"], ["c", "c"]]
    assert shown[at + 5].endswith("1 receives b → c")


def test_liveness_requires_a_fair_network() -> None:
    found = replica_liveness_model.unbounded_model(CHAIN, "strong")
    assert found is not None
    model, unfolded = found
    assert product_of(model, unfolded).holds(parse("AF c"))
    labels = {"c": bytearray(model.shows(state, 0) == 2 for state in unfolded.states)}
    unfair = ProductGraph(unfolded, labels)
    at = unfair.first_violating_state(parse("AF c"))
    assert at == 0
    trace, loop = unfair.counter_example(parse("AF c"), at)
    assert loop is not None
    assert {action[0] for action, _ in trace[loop + 1 :]} <= {"cut", "heals"}


@pytest.mark.slow
@pytest.mark.parametrize("level", LEVELS)
def test_declared_fairness_applies_to_replicas(level: str) -> None:
    arrows = "run -> done run -> failed failed -> run"
    toml = '[verify]\nfair = ["run -> done"]\neventually = ["done"]\n'
    shown = "\n".join(lines_of(arrows, level, toml))
    assert "✓ eventually(state in [done]) holds on every replica" in shown
    without = "\n".join(lines_of(arrows, level, '[verify]\neventually = ["done"]\n'))
    assert "eventually" not in without  # one node refutes it already


def test_final_states_apply_to_replicas() -> None:
    toml = '[verify]\nfinal = ["b"]\nctl = { rests = "EG !c", ends = "AG EF (b | c)" }\n'
    shown = "\n".join(lines_of("a -> b b -> c", "strong", toml))
    assert "✓ rests: EG(!c) holds on every replica" in shown
    assert "✓ ends: AG(EF(b | c)) holds on every replica" in shown


def test_unchecked_properties_are_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    toml = '[verify]\nctl = { next = "AG(a -> AX b)", all = "AG(a | b)" }\n'
    shown = "\n".join(lines_of("a -> b", "eventual", toml))
    assert "⚠ next: AG(a -> AX(b)) is not checked on replicas: EX and AX count steps" in shown
    assert "✓ all: AG(a | b) holds on every replica" in shown
    monkeypatch.setattr(replica_liveness_model, "WINDOWS", ((1, 3),))
    shown = "\n".join(lines_of("a -> b", "eventual", toml))
    assert "⚠ all: AG(a | b) is not checked on replicas: the two-replica model" in shown


@pytest.mark.parametrize("causal", [False, True])
def test_liveness_model_covers_the_bounded_model(causal: bool) -> None:
    """Every pair of states that the bounded model reaches in two transitions occurs here too."""
    graph = Kripke(["a", "b", "c"], [[1, 2], [2], []])
    bounded = MergeSystem(HistoryObserver(graph, []), ModelBounds(2, 2, cuts=False), causal)
    start = next(state for state in bounded.initial() if bounded.view(state) == ["a", "a"])
    met = explore([start], bounded.steps, lambda state: [tuple(bounded.view(state))]).broken
    model = UnboundedMergeModel(graph, 2, causal)
    unfolded = unfold(model.initial(), model.steps)
    shown = {tuple(model.view(state)) for state in unfolded.states}
    assert set(met) <= shown


@pytest.mark.slow
def test_every_counterexample_is_replayable_and_fair() -> None:
    graph = Kripke(["a", "b", "c"], [[1], [2, 0], []])
    found = replica_liveness_model.unbounded_model(graph, "eventual")
    assert found is not None
    model, unfolded = found
    product = product_of(model, unfolded)
    for text in ("AF c", "AF b", "AG(b -> AF c)", "AG !c"):
        at = product.first_violating_state(parse(text))
        assert at is not None
        trace, loop = product.counter_example(parse(text), at)
        for (_, before), (action, after) in pairwise(trace):
            assert (action, after) in list(model.steps(before))
        if loop is not None:
            again = trace[loop][1]
            assert again in [after for _, after in model.steps(trace[-1][1])]
            kinds = {action[0] for action, _ in trace[loop + 1 :]}
            assert kinds & {"acknowledges"}  # a client makes calls


FORMULAS = """AF b, AF c, AG(b -> AF c), EF c, EG !b, EG !c, A[a U b], E[a U c], AG EF a,
AG EF c, AG !c, AF AG c, EF EG b, EF AG (b | c)"""


@pytest.mark.slow
@settings(max_examples=25, deadline=None)
@given(st.lists(st.sets(st.integers(0, 2)), min_size=3, max_size=3), st.sets(st.integers(0, 2)))
def test_a_strong_replica_behaves_like_a_single_node(
    arrows: list[set[int]], rests: set[int]
) -> None:
    """A formula without EX and AX has the same verdict as on the state machine itself."""
    targets = [sorted(found - {state}) for state, found in enumerate(arrows)]
    graph = Kripke(["a", "b", "c"], targets, finals=rests)
    alone = CtlChecker(graph)
    found = replica_liveness_model.unbounded_model(graph, "strong")
    assert found is not None
    product = product_of(*found)
    for text in FORMULAS.split(","):
        assert product.holds(parse(text)) == alone.holds(parse(text)), text
