"""A disk loses synced entries, and two majorities commit different ones at the same index."""

from copy import deepcopy

import pytest

from somart.cluster.raft.errors import ConsensusFailure
from somart.cluster.raft.log_storage import CHANGES, LOG, META, DamagedLog
from somart.cluster.raft.replicated_state import CommandOutcome
from somart.cluster.raft.service import ServiceConfig
from tests.backends.raft.service_cluster import SimulatedRaftNode, World

NAMES = ("a", "b", "c")
LONG_LOG = ServiceConfig()
SHORT_LOG = ServiceConfig(log_entries=12, retained_entries=2, flush_ms=20)


def elect(world: World) -> SimulatedRaftNode:
    world.until(lambda: (node := world.leader()) is not None and node.service.is_ready_leader)
    return world.leader()


def write(world: World, prefix: str, count: int) -> None:
    for number in range(count):
        outcomes = []
        key = f"{prefix}{number}"
        world.transact(elect(world).name, [("t", key)], lambda _, k=key: {k: 1}, outcomes.append)
        world.until(lambda outcomes=outcomes: bool(outcomes))
        assert isinstance(outcomes[0], CommandOutcome)
    world.run(500)


def fork(
    config: ServiceConfig, old: int, new: int, same_term: bool
) -> tuple[World, SimulatedRaftNode]:
    """Return the world, and the stopped node that has `old` writes which the others have lost."""
    world = World(NAMES, 1, config)
    write(world, "first", 1)
    forked = elect(world)
    forgetful, behind = (node for node in world.nodes.values() if node is not forked)
    world.crash(behind.name)
    copy = deepcopy(forgetful.disk.tables)
    if same_term:  # an election that the copy does not remember
        world.crash(forked.name)
        forked.start()
    write(world, "old", old)
    world.crash(forked.name)
    world.crash(forgetful.name)
    forgetful.disk.tables = copy
    world.forked = {forked.name}
    for record in (world.committed, world.votes, world.leaders):
        record.clear()
    forgetful.start()
    behind.start()
    write(world, "new", new)
    assert (elect(world).service.raft.term == forked.service.raft.term) == same_term
    return world, forked


@pytest.mark.parametrize("same_term", [False, True])
@pytest.mark.parametrize(
    ("config", "old", "new"),
    [(LONG_LOG, 10, 3), (LONG_LOG, 3, 10), (LONG_LOG, 4, 4), (LONG_LOG, 4, 0), (SHORT_LOG, 30, 2)],
    ids=["longer", "shorter", "same length", "no new writes", "compacted"],
)
def test_a_node_with_a_divergent_log_stops(config, old, new, same_term) -> None:
    world, forked = fork(config, old, new, same_term)
    forked.start()
    reads = []
    for _ in range(100):  # also in the moment before its log is compared
        forked.service.read(reads.append, world.now)
        forked.drive()
        world.run(5)
    world.until(lambda: len(reads) == 100)
    assert "differs from that of the leader" in forked.service.raft.divergence
    assert all(isinstance(read, ConsensusFailure) for read in reads)
    write(world, "later", 2)
    assert "later1" not in forked.tables.rows["t"]


def test_a_survivor_applies_stored_entries_with_unknown_commit_status() -> None:
    world = World(NAMES, 1, LONG_LOG)
    leader = elect(world)
    survivor, third = (node for node in world.nodes.values() if node is not leader)
    world.crash(third.name)

    def acknowledged(_outcome) -> None:
        world.isolate(leader.name)

    world.transact(leader.name, [("t", "k")], lambda _: {"k": 7}, acknowledged)
    world.run(100)
    assert "k" in leader.tables.rows["t"]
    assert "t" not in survivor.tables.rows
    reads = []
    survivor.service.read(reads.append, world.now)
    survivor.service.abandon("recovery")
    survivor.service.apply_uncommitted()
    assert survivor.tables.rows["t"]["k"][0] == "7"
    assert [str(read) for read in reads] == ["recovery"]


@pytest.fixture
def stopped() -> SimulatedRaftNode:
    world = World(NAMES, 1, SHORT_LOG)
    write(world, "k", 16)
    world.crash("a")
    return world.nodes["a"]


@pytest.mark.parametrize("table", [LOG, CHANGES, META])
def test_a_bit_flip_in_the_raft_log_is_detected(stopped, table) -> None:
    rows = stopped.disk.tables[table]
    key, value, *rest = rows[max(rows)]
    rows[key] = (key, value[:-1] + bytes([value[-1] ^ 1]), *rest)
    with pytest.raises(DamagedLog, match="does not match its checksum"):
        stopped.start()


@pytest.mark.parametrize("pick", [min, max])
def test_a_missing_entry_is_found(stopped, pick) -> None:
    rows = stopped.disk.tables[LOG]
    del rows[pick(rows)]
    with pytest.raises(DamagedLog, match="is missing"):
        stopped.start()


def test_rows_of_older_versions_have_no_checksum(stopped) -> None:
    last = stopped.service.raft.log.last
    for table in (LOG, CHANGES, META):
        rows = stopped.disk.tables[table]
        rows.update({key: (*row[:3], 0, 0) for key, row in rows.items()})
    stopped.start()
    assert stopped.service.raft.log.last == last
