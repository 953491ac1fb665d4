"""The phase of a node with strong cells, and when it accepts writes."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from somart.cluster.quorum_phase import REFRESH_MS, QuorumState
from somart.cluster.raft.service import ConsensusFailure
from somart.core.protocols.wire.raft_messages import Configuration


class Group:
    """One node of a group and the peers that it hears. The test completes its reads."""

    def __init__(self, *voters: str) -> None:
        self.now = 0
        self.heard = set(voters)
        self.reads: list[Callable[[ConsensusFailure | None], None]] = []
        self.raft = SimpleNamespace(configuration=Configuration(voters), leader=voters[-1:])
        service: Any = SimpleNamespace(raft=self.raft, read=lambda done, _: self.reads.append(done))
        self.agreement = QuorumState(
            service, lambda voters: len(self.heard & set(voters)), lambda: (4, 3)
        )

    def look(self) -> str:
        self.now += REFRESH_MS
        self.agreement.refresh(self.now)
        return self.agreement.phase

    def answer(self, failure: ConsensusFailure | None = None) -> None:
        self.reads.pop(0)(failure)


def test_a_node_accepts_writes_once_it_has_caught_up() -> None:
    group = Group("a", "b", "c")
    assert group.look() == "recovering"
    assert "has not caught up" in group.agreement.rejection
    group.look()
    assert len(group.reads) == 1, "it asks once at a time"
    group.answer(ConsensusFailure("no quorum", definite=True))
    assert group.look() == "recovering"
    group.answer()
    assert group.look() == "distributed"
    assert group.agreement.rejection == ""


def test_losing_a_minority_is_tolerated_and_losing_a_majority_is_not() -> None:
    group = Group("a", "b", "c")
    group.look()
    group.answer()
    group.heard.discard("b")
    assert group.look() == "distributed"
    group.heard.discard("c")
    assert group.look() == "partitioned"
    assert group.agreement.rejection == "1 of 3 voters are reachable"
    group.heard |= {"b"}
    assert group.look() == "recovering"


def test_a_read_index_from_before_a_partition_is_ignored() -> None:
    group = Group("a", "b", "c")
    group.look()
    group.heard = {"a"}
    group.look()
    group.heard = {"a", "b", "c"}
    group.answer()
    assert group.look() == "recovering"
    group.answer()
    assert group.look() == "distributed"


def test_a_new_voter_causes_no_lag_and_a_sole_voter_never_lags() -> None:
    group = Group("a")
    assert group.look() == "single"
    group.raft.configuration = Configuration(("a", "b"), ("a",))
    group.heard.add("b")
    assert group.look() == "distributed"


def test_a_node_without_a_configuration_counts_members_and_lags() -> None:
    group = Group()
    assert group.look() == "recovering"
    assert (group.agreement.members, group.agreement.reachable) == (4, 3)
    assert not group.reads, "there is no leader to ask"
