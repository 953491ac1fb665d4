"""The cluster membership model: its claims hold, and it detects a broken rule."""

from collections.abc import Callable
from itertools import pairwise

import pytest

from somac.verify.model_checker.checks import distribution
from somac.verify.model_checker.logic.state_space import unfold
from somac.verify.model_checker.replicas import cluster_model
from somac.verify.model_checker.replicas.cluster_model import (
    AVAILABLE,
    HEALS,
    IN_ORDER,
    ONE_SIDE,
    UP_TO_DATE,
    MembershipState,
    MembershipSystem,
    claims,
    describe_action,
)
from somac.verify.model_checker.results.text_report import replica_lines
from somart.core.protocols import cluster_phase as rules
from tests.compiler.verify.verify_programs import PARCEL, PARCEL_TOML, report_on

LEVELS = ("strong", "causal", "eventual")


def refuted(level: str, *sizes: int) -> dict[str, tuple[str, ...]]:
    """Return each claim that the current rules violate, with its diagram."""
    _, findings = cluster_model.check_membership.__wrapped__(level, sizes or (2, 3))
    return {finding.claim: finding.diagram for finding in findings if finding.diagram}


def test_the_model_uses_the_runtimes_rules() -> None:
    for name in (
        "phase",
        "required_members",
        "still_behind",
        "can_finish_catch_up",
        "accepts_writes",
    ):
        assert getattr(cluster_model, name) is getattr(rules, name)
    assert distribution.STATES == rules.PHASES


@pytest.mark.slow
@pytest.mark.parametrize("level", LEVELS)
def test_every_claim_holds_of_the_runtimes_rules(level: str) -> None:
    assert refuted(level) == {}
    states, findings = cluster_model.check_membership(level)
    assert [finding.claim for finding in findings] == [claim for claim, _, _ in claims(level)]
    assert states > 300


def test_a_two_node_cluster_reaches_all_phases() -> None:
    system = MembershipSystem(2, "strong")
    unfolded = unfold(system.initial(), system.steps)
    shown = {system.phase(now, 1) for now in unfolded.states}
    assert shown == {"(outside)", "(down)", "distributed", "partitioned", "recovering"}
    actions = {action for leaving in unfolded.steps for action, _ in leaving}
    assert {describe_action(action).split(" ", 1)[1] for action in actions} == {
        "joins via 1", "crashes", "restarts", "link 1–2 fails", "link 1–2 recovers",
        "catches up",
    }  # fmt: skip


@pytest.mark.parametrize(
    ("name", "broken", "level", "claim"),
    [
        ("accepts_writes", lambda state, level: state == "distributed", "eventual", AVAILABLE),
        ("required_members", lambda members, level: members // 2, "strong", ONE_SIDE),
        ("still_behind", lambda behind, *_: behind, "strong", IN_ORDER),
        ("still_behind", lambda behind, *_: behind, "eventual", UP_TO_DATE),
        ("can_finish_catch_up", lambda *_: True, "eventual", UP_TO_DATE),
        ("can_finish_catch_up", lambda *_: False, "strong", HEALS),
        (
            "phase",
            lambda members, reach, behind, level: "recovering" if behind else "distributed",
            "causal",
            cluster_model.ALL_REACHED,
        ),
    ],
)
def test_a_broken_rule_refutes_its_claim(
    name: str,
    broken: Callable[..., object],
    level: str,
    claim: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(cluster_model, name, broken)
    if name == "required_members":  # the module's other rules call it
        monkeypatch.setattr(rules, name, broken)
    found = refuted(level, 2)
    assert claim in found
    assert found[claim][0] == "node 1         node 2"


def test_split_brain_counterexample(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(cluster_model, "required_members", lambda members, level: 1)
    monkeypatch.setattr(rules, "required_members", lambda members, level: 1)
    story = refuted("strong", 2)[ONE_SIDE]
    assert story[1].endswith("node 1 founds the cluster")
    assert any(line.endswith("the link 1–2 fails") for line in story)
    assert story[-1].startswith("distributed    distributed")


def test_counterexample_steps_are_valid_transitions() -> None:
    system = MembershipSystem(3, "strong")
    unfolded = unfold(system.initial(), system.steps)
    assert unfolded.complete
    last = len(unfolded.states) - 1
    path = cluster_model._MembershipModel(system).all.graph.shortest_path(
        0, lambda state: state == last
    )
    assert path is not None
    for (_, before), (action, after) in pairwise(unfolded.trace(path)):
        assert (action, after) in list(system.steps(before))


def test_a_crash_does_not_partition_the_majority() -> None:
    system = MembershipSystem(3, "strong")
    all_up = MembershipState(7, 0, (7, 7, 7), 0, 0)
    (crashed,) = [after for action, after in system.steps(all_up) if action == ("crashes", 2)]
    assert [system.phase(crashed, k) for k in range(3)] == ["distributed", "distributed", "(down)"]
    assert system.may_write(crashed, 0)
    assert ("writes", 0) in dict(system.steps(crashed))
    (alone,) = [after for action, after in system.steps(crashed) if action == ("crashes", 1)]
    assert system.phase(alone, 0) == "partitioned"
    assert not system.may_write(alone, 0)


def test_unimplemented_membership_guarantees_do_not_pass() -> None:
    report = report_on(PARCEL, PARCEL_TOML)
    assert report.survivals[-1].machine == "Parcel/scale"
    shown = "\n".join(replica_lines(report))
    assert "cluster 'Parcel/scale' (consistency: strong)" in shown
    assert f"⚠ {ONE_SIDE}" in shown or f"✓ {ONE_SIDE}" in shown
    assert not report_on("cell A { state m { a -> b } scale { replicas: 1 } }").survivals
