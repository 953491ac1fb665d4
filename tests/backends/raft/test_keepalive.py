"""Large messages are sent only once, and the group keeps its leader during the transfer."""

from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from somart.cluster.raft.core import RaftConfig
from somart.cluster.raft.errors import ConsensusFailure
from somart.cluster.raft.proposal import Proposal, TransactionId
from somart.cluster.raft.replicated_state import CommandOutcome
from somart.cluster.raft.service import ProposalTooLarge, ServiceConfig
from somart.core.protocols.wire.raft_messages import Heartbeat, HeartbeatReply, SnapshotReply
from tests.backends.raft.service_cluster import World

CONFIG = ServiceConfig(entry_bytes=10_000, resend_step_bytes=1_000, command_bytes=50_000)


def propose(world: World, name: str, size: int, table: str = "t") -> list[Any]:
    """Propose a row of the given size, and return the container for its result."""
    answers: list[Any] = []
    node = world.nodes[name]

    def make(given: TransactionId, oldest: int) -> Proposal:
        return Proposal(given, oldest, 0, (), (), (), ((table, "k", ("x" * size, "string", 0, 0)),))

    node.service.propose(make, answers.append, world.now)
    node.drive()
    return answers


@pytest.mark.parametrize("where", ["leader", "follower"])
def test_a_slow_proposal_is_appended_once(where: str) -> None:
    long_timeouts = RaftConfig(election_ms=20_000, heartbeat_ms=1_000)
    world = World(("a", "b", "c"), 1, CONFIG, long_timeouts)
    world.until(lambda: world.leader() is not None, 100_000)
    leader = world.leader()
    assert leader is not None
    world.run(2_000)
    name = next(n for n in world.nodes if (n == leader.name) == (where == "leader"))
    world.disk_ms = 0
    world.delay_ms = 1_500  # longer than `resend_ms`, as for what is large on a slow network
    answers = propose(world, name, 40_000)
    world.until(lambda: bool(answers), 30_000)
    assert isinstance(answers[0], CommandOutcome)
    world.run(5_000)
    large = [entry for entry in world.committed.values() if len(entry.data) > 40_000]
    assert len(large) == 1


@pytest.mark.parametrize(("rows", "size", "seconds"), [(10_000, 0, 20), (1, 40_000, 4.5)])
def test_requests_get_more_time_only_behind_many_rows(rows, size, seconds) -> None:
    world = World(("a", "b", "c"), 1, ServiceConfig(rows_per_ms=1))
    world.until(lambda: world.leader() is not None)
    leader, outcomes = world.leader(), []
    writes = tuple(("t", str(key), ("x" * size, "string", 0, 0)) for key in range(rows))
    leader.service.propose(
        lambda given, oldest: Proposal(given, oldest, 0, (), (), (), writes),
        outcomes.append,
        world.now,
    )
    leader.drive()
    world.until(lambda: bool(outcomes))
    world.isolate(leader.name)
    answers = propose(world, leader.name, 5)
    leader.service.read(answers.append, world.now)
    world.run(int(seconds * 1_000) - 500)
    assert answers == []
    world.run(1_000)
    assert [type(answer) for answer in answers] == [ConsensusFailure, ConsensusFailure]


def test_an_oversized_entry_is_not_proposed() -> None:
    world = World(("a",), 1, CONFIG)
    world.until(lambda: world.leader() is not None)
    with pytest.raises(ProposalTooLarge) as caught:
        propose(world, "a", 50_000)
    assert (caught.value.definite, caught.value.size > 50_000) == (True, True)
    assert not world.nodes["a"].service.pending
    answers = propose(world, "a", 5)
    world.until(lambda: bool(answers))


def test_history_has_a_larger_limit() -> None:
    world = World(("a",), 1, replace(CONFIG, command_bytes_with_history=70_000))
    world.until(lambda: world.leader() is not None)
    propose(world, "a", 60_000, "t#changes")
    with pytest.raises(ProposalTooLarge) as caught:
        propose(world, "a", 70_000, "t#changes")
    assert caught.value.most == 70_000


def test_heartbeats_wait_for_the_disk_only_for_a_new_term() -> None:
    world = World(("a", "b", "c"), 1)
    world.until(lambda: world.leader() is not None)
    leader = world.leader()
    assert leader is not None
    world.run(500)
    service = leader.service
    propose(world, leader.name, 10)
    service.poll(world.now)  # the write is in progress
    service.tick(world.now + world.raft.heartbeat_ms)
    said = service.take_heartbeats()
    assert {to for to, _ in said} == world.nodes.keys() - {leader.name}
    assert all(isinstance(message, Heartbeat) for _, message in said)
    assert service.take_heartbeats() == []

    follower = next(node.service for node in world.nodes.values() if node is not leader)
    later = Heartbeat(service.raft.term + 1, leader.name, 0, 1)
    assert follower.keepalive_messages(world.now + 1_000) == [
        (leader.name, SnapshotReply(service.raft.term, follower.node, 0, 0, 0))
    ]
    follower.receive(later, world.now + 1_000)
    assert follower.take_heartbeats() == []
    assert follower.keepalive_messages(world.now + 5_000) == []
    turn = follower.poll(world.now + 5_000)
    assert turn.write is not None
    assert not any(isinstance(message, HeartbeatReply) for _, message in turn.sends)
    follower.written(world.now + 5_000)
    assert follower.keepalive_messages(world.now + 5_000)


def test_a_log_of_large_entries_is_compacted_by_size() -> None:
    config = ServiceConfig(log_bytes=300_000, entry_bytes=100_000, flush_ms=10, compaction_bytes=1)
    world = World(("a",), 1, config)
    world.until(lambda: world.leader() is not None)
    for _ in range(12):
        answers = propose(world, "a", 60_000)
        world.until(lambda answers=answers: bool(answers))
        world.run(50)
        assert world.nodes["a"].service.raft.log.size <= 400_000


def test_small_writes_compact_earlier_large_entries_one_at_a_time() -> None:
    config = ServiceConfig(log_entries=20, retained_entries=2, compaction_bytes=1_000, flush_ms=10)
    world = World(("a",), 1, config)
    world.until(lambda: world.leader() is not None)
    log, sizes = world.nodes["a"].service.raft.log, []
    for size in [60_000] * 8 + [5] * 40:
        answers = propose(world, "a", size)
        world.until(lambda answers=answers: bool(answers))
        world.run(50)
        sizes.append(log.size // 60_000)
    assert (max(sizes), sizes[-1]) == (8, 0)
    assert all(after >= before - 1 for before, after in pairwise(sizes))
