"""Replicated state machines: which properties hold under each consistency level."""

from itertools import pairwise
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.load import load_text
from somac.verify.model_checker import verify
from somac.verify.model_checker.checks import replica_safety
from somac.verify.model_checker.checks.replica_liveness import CONVERGE
from somac.verify.model_checker.logic.kripke import Kripke
from somac.verify.model_checker.logic.state_space import explore
from somac.verify.model_checker.replicas import replica_instantiation, replica_model
from somac.verify.model_checker.replicas.replica_model import (
    HistoryObserver,
    LogSystem,
    MergeSystem,
    ModelBounds,
    SafetyMonitor,
)
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.model_checker.results.text_report import replica_lines, text_report
from somart.cluster.eventual import replica_state
from somart.cluster.raft import proposal
from somart.cluster.raft import replicated_state as state
from somart.cluster.replication import batch_inbox, version_vector
from somart.core.protocols import conflict_resolution, key_versions
from tests.compiler.verify.verify_programs import manifest_of, report_on

USERS: dict[str, Any] = {
    "latest": key_versions,
    "tick": replica_state,
    "deliverable": batch_inbox,
    "find_conflicting_key": state,
    "covers": version_vector,
}
"""The runtime module that calls each function used by the models."""

TRADE = """\
cell Pricing {{
    memory {{ trades: Map<String, Map> [persistent] }}
    scale {{ replicas: {replicas}  shard: trades  consistency: {level} }}
    state trade {{ initial: pending
        pending -> confirmed    confirmed -> executed    confirmed -> cancelled
        executed -> settled     lost -> lost }}
}}
"""
TOML = '[verify]\nnever = ["lost"]\n[verify.after.executed]\nnever = ["cancelled"]\n'


def trade(level: str, count: int = 3, delivered: bool = False, toml: str = TOML) -> VerifyReport:
    program = load_text(TRADE.format(level=level, replicas=count)).program
    assert program is not None
    return verify([program], manifest_of(toml), lambda _: delivered)


def statuses(report: VerifyReport) -> list[str]:
    machine, _ = report.survivals
    return [check.status for check, _ in machine.checks]


def graph(*arrows: str) -> Kripke:
    """Build a graph from edges such as "ab". The initial state is "a"."""
    names = sorted({name for arrow in arrows for name in arrow})
    number = {name: at for at, name in enumerate(names)}
    return Kripke(names, [[number[a[1]] for a in arrows if a[0] == name] for name in names])


def findings(system: MergeSystem | LogSystem) -> set[object]:
    if isinstance(system, MergeSystem):
        return set(explore(system.initial(), system.steps, system.breaks, 50_000).broken)
    return set(explore(system.initial(), system.steps, system.breaks, 50_000).broken)


def test_under_eventual_an_executed_trade_is_cancelled() -> None:
    report = trade("eventual")
    shown = "\n".join(replica_lines(report))
    story = """
      replica 1    replica 2
      confirmed    confirmed    replicas agree; then the network delays all messages
      executed     confirmed    1 acknowledges confirmed → executed
      executed     cancelled    2 acknowledges confirmed → cancelled
      cancelled    cancelled    1 receives confirmed → cancelled"""
    loss = "confirmed → executed to a concurrent confirmed → cancelled"
    assert f"  ⚠ acknowledged transitions can be lost: {loss}{story}" in shown
    assert f"  ✗ after('executed', state != 'cancelled') does not survive{story}" in shown
    assert "to fix this, use `consistency: strong`" in shown
    assert report.has_warnings


@pytest.mark.parametrize("level", ["eventual", "causal"])
def test_replicas_that_merge_lose_transitions_even_when_all_is_delivered(level: str) -> None:
    report = trade(level, delivered=True)
    assert "warning" in statuses(report)
    assert report.has_warnings


def test_under_strong_the_state_machine_survives() -> None:
    assert set(statuses(trade("strong", delivered=True))) == {"pass"}
    machine, _ = trade("strong", delivered=True).survivals
    said = [check.message for check, _ in machine.checks]
    held = "holds on every replica and for every client"
    assert said == [
        "no acknowledged transition is lost",
        "no replica shows a history that the state machine forbids",
        "replicas with the same writes have the same state",
        "no client sees a history that the state machine forbids, on any replica",
        f"never(state == 'lost') {held}",
        f"after('executed', state != 'cancelled') {held}",
        CONVERGE,
    ]


@pytest.mark.slow
def test_unimplemented_guarantees_do_not_pass_on_replicas() -> None:
    for level in ("strong", "causal", "eventual"):
        assert "pass" not in statuses(trade(level))
    machine, _ = trade("strong").survivals
    assert all(c.message.endswith("not enforced by this runtime") for c, _ in machine.checks)


def test_a_state_that_one_node_never_reaches() -> None:
    shown = replica_lines(trade("eventual", delivered=True))
    assert "  ✓ never(state == 'lost') holds on every replica and for every client" in shown


def test_single_node_violations_are_not_rechecked_on_replicas() -> None:
    toml = '[verify]\nnever = ["executed"]\n[verify.after.pending]\nnever = ["settled"]\n'
    shown = "\n".join(replica_lines(trade("strong", toml=toml)))
    assert "never(" not in shown
    assert "after(" not in shown


def test_the_base_report_matches_the_reference() -> None:
    assert "replica 1" not in text_report(trade("eventual"))
    assert not trade("eventual", count=1).survivals
    assert not report_on("cell A { state m { a -> b } }").survivals


def test_the_model_uses_the_runtimes_rules() -> None:
    for name, user in USERS.items():
        assert (
            getattr(replica_model, name)
            is getattr(conflict_resolution, name)
            is getattr(user, name)
        )


def test_the_runtime_uses_the_same_merge_rule(monkeypatch: pytest.MonkeyPatch) -> None:
    """Breaking one of these functions breaks both, which `test_merge_mutants` detects."""
    early, late = (
        key_versions.KeyState(key_versions.Version(conflict_resolution.HlcTimestamp(n, 0, "a")), n)
        for n in (1, 2)
    )
    assert key_versions.merge(late, early) is late
    monkeypatch.setattr(key_versions, "latest", lambda mine, other: other)
    assert key_versions.merge(late, early) is early

    class Rows:
        origin = "a"

        def row(self, table: str, key: str) -> str:
            return "3"

    seen = version_vector.VersionVector(Rows(), SimpleNamespace(last=5))  # type: ignore[arg-type]
    assert seen.covers({"a": 5, "b": 3})
    assert not seen.covers({"b": 4})
    monkeypatch.setattr(version_vector, "covers", lambda known, token: True)
    assert seen.covers({"b": 4})

    def outcome() -> str:
        tables: Any = SimpleNamespace(has=lambda *_: True, write=lambda *_: None)
        replicated = state.ReplicatedState(tables, revision=2, key_revisions={("t", "k"): 2})
        read = proposal.Proposal(proposal.TransactionId("n", 1, 1), 1, 1, (("t", "k"),), (), (), ())
        return replicated.apply(read).rejection

    assert outcome() == "conflict: t[k]"
    monkeypatch.setattr(state, "find_conflicting_key", lambda read, changed, at: None)
    assert outcome() == ""


def test_a_state_machine_of_one_step_survives_any_consistency() -> None:
    observer = HistoryObserver(graph("ab"), [])
    for causal in (False, True):
        assert not findings(MergeSystem(observer, ModelBounds(2, 3, crash=False), causal))
        assert not findings(MergeSystem(observer, ModelBounds(3, 2, crash=False), causal))


def test_clock_skew_can_revert_a_state() -> None:
    observer = HistoryObserver(graph("ab", "bc"), [])
    assert ("backwards", 2, 1) in findings(MergeSystem(observer, ModelBounds(2, 3, crash=False)))
    assert ("lost", 1, 2, 0, 1) in findings(MergeSystem(observer, ModelBounds(2, 3, crash=True)))


def test_without_compare_and_set_the_log_loses_transitions(monkeypatch: pytest.MonkeyPatch) -> None:
    system = LogSystem(HistoryObserver(graph("ab", "ac"), []), ModelBounds(2, 2, crash=True))
    assert not findings(system)
    monkeypatch.setattr(replica_model, "find_conflicting_key", lambda read, changed, at: None)
    monkeypatch.setattr(replica_safety, "STATES_MAX", 2000)
    found = explore(system.initial(), system.steps, system.breaks, 2000).broken
    assert {name[0] for name in found if isinstance(name, tuple)} >= {"lost"}


def test_last_arrival_wins_does_not_converge(monkeypatch: pytest.MonkeyPatch) -> None:
    observer = HistoryObserver(graph("ab", "ac"), [])
    assert ("diverged",) not in findings(MergeSystem(observer, ModelBounds(2, 2)))
    monkeypatch.setattr(replica_model, "latest", lambda mine, other: other)
    assert ("diverged",) in findings(MergeSystem(observer, ModelBounds(2, 2)))


def test_causal_delivery_delays_messages() -> None:
    observer = HistoryObserver(graph("ab", "bc"), [])
    eventual, causal = (
        MergeSystem(observer, ModelBounds(2, 3, crash=False), kept) for kept in (False, True)
    )
    every = explore(eventual.initial(), eventual.steps)
    fewer = explore(causal.initial(), causal.steps)
    assert fewer.states < every.states


@pytest.mark.parametrize("kind", ["merging", "logging"])
def test_a_crashed_replica_returns(kind: str) -> None:
    observer = HistoryObserver(graph("ab", "bc"), [SafetyMonitor(2, 1)])
    if kind == "merging":
        merging = MergeSystem(observer, ModelBounds(2, 2, crash=True))
        first = merging.initial()
        met = set(explore(first, merging.steps, lambda s: [s[4], *merging.view(s)]).broken)
    else:
        logging = LogSystem(observer, ModelBounds(2, 2, crash=True))
        begun = logging.initial()
        met = set(explore(begun, logging.steps, lambda s: [s[6], *logging.view(s)]).broken)
    assert {"(down)", replica_model.CRASHED, replica_model.CRASHED - 1} <= met


def test_each_counterexample_can_be_replayed() -> None:
    system = MergeSystem(
        HistoryObserver(graph("ab", "ac", "bd", "da"), [SafetyMonitor(2, 1)]),
        ModelBounds(2, 2, crash=True),
    )
    broken = explore(system.initial(), system.steps, system.breaks).broken
    assert broken
    for name, story in broken.items():
        assert story[0][1] in set(system.initial())
        for (_, before), (action, after) in pairwise(story):
            assert (action, after) in list(system.steps(before))
        assert name in system.breaks(story[-1][1])


def test_a_truncated_search_is_inconclusive(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replica_safety, "STATES_MAX", 20)
    monkeypatch.setattr(
        replica_instantiation, "NAMINGS_MAX", 0
    )  # as if the machine had too many transitions
    machine, _ = trade("strong", delivered=True).survivals
    stopped, *others = [check for check, _ in machine.checks]
    assert stopped.status == "warning"
    assert "the remaining states were not checked" in stopped.message
    assert [check.message for check in others] == [CONVERGE]  # proved by a separate search


def test_an_oversized_machine_is_skipped() -> None:
    arrows = " ".join(f"s{i} -> s{i + 1}" for i in range(replica_safety.LARGEST))
    report = report_on(f"cell A {{ state m {{ {arrows} }} scale {{ replicas: 2 }} }}")
    assert "not checked: more than 250 states" in replica_lines(report)[1]


@pytest.mark.parametrize(("level", "sees_the_past"), [("eventual", True), ("causal", False)])
def test_a_client_that_switches_replicas(level: str, sees_the_past: bool) -> None:
    """Causal sessions carry a token; eventual ones don't, and a chain of one step shows it."""
    setting = ModelBounds(2, 1, client=True)
    system = MergeSystem(HistoryObserver(graph("ab"), []), setting, level == "causal")
    assert (("client", "backwards", 1, 0) in findings(system)) is sees_the_past
    strong = LogSystem(HistoryObserver(graph("ab", "ac", "bd"), []), ModelBounds(2, 3, client=True))
    assert not findings(strong)


def test_client_observations_are_reported_as_a_counterexample() -> None:
    shown = "\n".join(replica_lines(trade("eventual")))
    head = "a client that switches replicas can see 'pending' after 'confirmed'"
    assert f"  ⚠ {head}, which the state machine forbids" in shown
    story = shown[shown.index(head) :].splitlines()[1:7]
    assert "a client reads confirmed at 1" in story[3]
    assert "a client reads pending at 2" in story[4]


def test_a_partition_delays_messages() -> None:
    system = MergeSystem(HistoryObserver(graph("ab"), []), ModelBounds(2, 1))
    first = next(state for state in system.initial() if state[0] == (0,))
    wrote, *_ = [after for action, after in system.steps(first) if action[0] == "acknowledges"]
    (cut,) = [after for action, after in system.steps(wrote) if action[0] == "cut"]
    assert [action[0] for action, _ in system.steps(cut)] == ["heals"]
    ((_, healed),) = system.steps(cut)
    assert "hears" in [action[0] for action, _ in system.steps(healed)]
    assert system.description(("cut", 0)) == "the link is cut"


def test_one_of_three_replicas_can_be_partitioned() -> None:
    system = LogSystem(HistoryObserver(graph("ab"), []), ModelBounds(3, 1))
    assert [system.can_receive(2, at) for at in range(3)] == [True, True, False]
    assert not LogSystem(HistoryObserver(graph("ab"), []), ModelBounds(2, 1)).can_receive(0, 1)
    assert system.description(("heals", 2)) == "the links of 3 are whole again"


@pytest.mark.slow
@settings(max_examples=15, deadline=None)
@given(st.lists(st.sampled_from(["ab", "ac", "ba", "bc", "ca", "cb"]), min_size=1, unique=True))
def test_symmetry_reduction_on_the_first_replica_is_sound(arrows: list[str]) -> None:
    observer = HistoryObserver(graph("ab", *arrows), [SafetyMonitor(0, 1)])
    setting = ModelBounds(2, 2, client=True)
    for level in ("eventual", "causal", "strong"):
        found = []
        for beginners in (1, 2):
            system: LogSystem | MergeSystem = LogSystem(observer, setting)
            if level != "strong":
                system = MergeSystem(observer, setting, level == "causal")
            system.beginners = beginners
            found.append(findings(system))
        assert found[0] == found[1]


@pytest.mark.parametrize(("level", "survives"), [("eventual", False), ("causal", True)])
def test_a_violation_visible_only_to_a_switching_client(level: str, survives: bool) -> None:
    """Reads may be stale under `eventual`, so this is a warning and the verdict is unchanged."""
    text = f"cell A {{ state m {{ a -> b }} scale {{ replicas: 2 consistency: {level} }} }}"
    program = load_text(text).program
    assert program is not None
    toml = manifest_of('[verify.after.b]\nnever = ["a"]\n')
    report = verify([program], toml, lambda _: True)
    shown = replica_lines(report)
    claim = "after('b', state != 'a')"
    assert (f"  ✓ {claim} holds on every replica and for every client" in shown) is survives
    stale = f"  ⚠ {claim} does not hold for a client that switches replicas"
    assert (stale in shown) is not survives
    assert report.passed
