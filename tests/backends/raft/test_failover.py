"""Failover time, from a leader's death to the next accepted write.

It is 2 s by default and 0.5 s with the fast profile, whatever the timing and however votes split.
"""

import pytest

from somac.manifest import PROFILES
from somart.cluster.node_assembly import raft_config
from somart.cluster.raft.replicated_state import CommandOutcome
from somart.cluster.raft.service import ConsensusFailure, ServiceConfig
from somart.core.protocols.wire.cluster_config import ClusterConfig
from tests.backends.raft.raft_cluster import Cluster
from tests.backends.raft.service_cluster import World

NAMES = ("a", "b", "c", "d", "e")
DEATHS = 100


def fail_over(profile: str, seed: int) -> int:
    """How many ms a write waits that is sent to another node when the leader dies."""
    raft = raft_config(ClusterConfig().adjusted(PROFILES[profile]))
    world = World(NAMES[: 3 + 2 * (seed % 2)], seed, ServiceConfig(), raft)
    world.delay_ms, world.disk_ms = 4, 10
    world.until(lambda: world.leader() is not None)
    world.run(2_000 + world.rng.randrange(1_000))
    leader = world.leader()
    assert leader is not None
    answers: list[tuple[int, CommandOutcome | ConsensusFailure]] = []
    world.crash(leader.name)
    began = world.now
    other = world.rng.choice([node for node in world.nodes.values() if node.up])
    world.transact(
        other.name,
        [("count", "k")],
        lambda seen: {"k": 1},
        lambda answer: answers.append((world.now, answer)),
    )
    world.until(lambda: bool(answers))
    [(at, answer)] = answers
    assert isinstance(answer, CommandOutcome)
    assert not answer.rejection
    return at - began


@pytest.mark.parametrize(("profile", "most"), [("normal", 2_000), ("fast", 500)])
@pytest.mark.slow
def test_a_dead_leader_is_soon_replaced(profile: str, most: int) -> None:
    times = sorted(fail_over(profile, seed) for seed in range(DEATHS))
    assert times[-1] <= most
    assert times[DEATHS // 2] < most * 3 // 5, "with margin"


def test_a_split_vote_is_retried_sooner_than_the_election_timeout() -> None:
    world = World(("a", "b", "c"), 1)
    world.until(lambda: world.leader() is not None)
    leader = world.leader()
    assert leader is not None
    world.crash(leader.name)
    world.delay_ms = 1
    one, other = (node.service.raft for node in world.nodes.values() if node.up)
    world.run(10)
    one.election_deadline = other.election_deadline = world.now + 2 * world.raft.election_ms
    world.until(lambda: one.role.value == other.role.value == "candidate")
    term = one.term
    assert max(one.election_deadline, other.election_deadline) < world.now + world.raft.election_ms
    world.until(lambda: world.leader() is not None)
    assert max(one.term, other.term) > term


@pytest.mark.parametrize("names", ["a", "ab"])
def test_only_the_only_voter_leads_without_an_election_timeout(names: str) -> None:
    cluster = Cluster(tuple(names), seed=1)
    for _ in range(2):
        cluster.run(cluster.config.election_ms // 2)
        assert (cluster.leader() is not None) == (names == "a")
        for name in names:
            cluster.restart(name)
