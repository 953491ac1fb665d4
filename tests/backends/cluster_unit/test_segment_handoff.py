"""Joining, handoff, removal and tombstone collection."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace

import pytest

from somart.cluster.replication import segment_handoff, status
from somart.cluster.replication.status import status_of
from somart.core.protocols.conflict_resolution import BEGINNING
from somart.core.protocols.ring_hash import segment_of
from somart.core.protocols.wire.cluster_config import ClusterConfig
from tests.backends.cluster_unit.core_network import CoreNetwork, cluster

STOCK = "Shop.stock"
Forget = Callable[[str, list[str]], int]
QUICK = replace(ClusterConfig(), tombstone_ms=5_000, forget_ms=60_000)


def stocked(size: int, count: int, config: ClusterConfig | None = None) -> CoreNetwork:
    net = cluster(size, config=config)
    for n in range(count):
        net.living[n % size].call("put", "stock", f"item{n}", n)
    net.run(10_000)
    assert net.same()
    return net


def deleted(net: CoreNetwork, key: str) -> list[bool]:
    """Per node whether it still remembers that a key was deleted."""
    return [
        host.engine.shared.replica.version("Shop.notes", key) is not None for host in net.living
    ]


# --- joining -------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_fourth_node_takes_its_share_while_reads_and_writes_continue() -> None:
    net = stocked(3, 200)
    fourth = net.add("n4", "n1")
    written = 200
    while not (net.formed() and net.same()):
        net.run(100)
        assert net.now < 120_000
        host = net.living[written % 4]
        host.call("put", "stock", f"item{written}", written)
        answers = net.hosts["n2"].ask(lambda d: net.hosts["n2"].core.reads.entries(STOCK, False, d))
        net.run(400)
        found = {write.key for write in answers[0]}
        assert {f"item{n}" for n in range(written - 1)} <= found
        written += 1
        net.run(5_000 if written > 220 else 0)
    assert len(fourth.held("stock")) == pytest.approx(written * 2 / 4, rel=0.35)
    assert sum(len(host.held("stock")) for host in net.living) == 2 * written


def test_a_joining_node_is_ready_only_when_fetched_data_is_durable() -> None:
    net = stocked(2, 10)
    late = net.add("n3", "n1")
    late._flush = lambda life: None  # type: ignore[method-assign]  # from now on the disk stands
    net.run(10_000)
    assert late.core.membership.me.ring == "joining"


def test_a_joining_node_waits_for_a_ready_member_and_writes_meanwhile() -> None:
    net = CoreNetwork()
    late = net.add("n2", "n1")
    late.call("put", "notes", "early", "bird")
    net.run(10_000)
    assert late.core.membership.me.ring == "joining"
    net.add("n1")
    net.hosts["n1"].call("put", "notes", "k", "v")
    net.until(lambda: net.formed() and net.same())
    assert net.hosts["n1"].value("notes", "early") == "bird"
    assert late.value("notes", "k") == "v"


# --- hand-over -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_key_written_by_a_non_owner_stays_until_all_owners_have_it() -> None:
    net = stocked(4, 0)
    segment = segment_of("new")
    owners = net.hosts["n1"].core.context.owners(STOCK, segment)
    stranger = next(host for host in net.living if host.id not in owners)
    net.cut([stranger.id], [owners[1]])
    stranger.call("put", "stock", "new", 1)
    net.run(8_000)
    assert net.hosts[owners[0]].value("stock", "new") == 1
    assert stranger.value("stock", "new") == 1
    assert status_of(stranger.core)["not_own"] == {"segments": 1, "keys": 1, "bytes": 68}
    net.heal()
    net.until(net.same)
    assert stranger.value("stock", "new") is None
    assert net.hosts[owners[1]].value("stock", "new") == 1


@pytest.mark.slow
def test_many_keys_are_dropped_in_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that a node serves, and stores what others write, in between."""
    most = 40
    monkeypatch.setattr(segment_handoff, "DROPPED_AT_ONCE", most)
    monkeypatch.setattr(status, "SAMPLED_KEYS", most)
    net = stocked(2, 400)
    dropped: Counter[tuple[str, int]] = Counter()
    shown = 0
    for host in net.living:
        forget = host.engine.shared.replica.forget

        def counting(table: str, keys: list[str], id: str = host.id, do: Forget = forget) -> int:
            dropped[id, net.now] += len(keys)
            return do(table, keys)

        monkeypatch.setattr(host.engine.shared.replica, "forget", counting)
    net.add("n3", "n1")
    while not dropped:
        net.run(20)
        found = status_of(net.hosts["n1"].core)["not_own"]
        if found["keys"]:
            assert 60 * found["keys"] < found["bytes"] < 80 * found["keys"]
            shown += 1
    net.until(lambda: net.formed() and net.same())
    assert shown
    assert sum(dropped.values()) > 5 * most
    assert max(dropped.values()) < most + 5  # a segment is dropped as a whole


@pytest.mark.slow
def test_a_node_with_nothing_left_to_hand_off_sends_no_request() -> None:
    """Otherwise the owner would send the whole segment back, to be handed off again."""
    net = stocked(4, 60)
    one = net.hosts["n1"]
    context, replica = one.core.context, one.engine.shared.replica
    item = next(key for n in range(60) if not context.owns(STOCK, segment_of(key := f"item{n}")))
    segment = segment_of(item)
    assert replica.keys_of(STOCK, segment) == []
    one.core.handoff._push(context.owners(STOCK, segment)[0], STOCK, [segment])
    net.run(500)
    assert replica.keys_of(STOCK, segment) == []


def test_a_newly_owned_segment_is_not_dropped() -> None:
    net = stocked(3, 0)
    stranger = net.hosts["n3"]
    context = stranger.core.context
    key = next(key for key in map(str, range(100)) if not context.owns(STOCK, segment_of(key)))
    stranger.call("put", "stock", key, 1)
    net.until(lambda: stranger.core.handoff._released)
    net.hosts["n2"].core.leave(permanently=True)
    net.until(lambda: context.owns(STOCK, segment_of(key)), 1_000)
    for _ in range(100):
        net.run(50)
        assert stranger.value("stock", key) == 1


@pytest.mark.slow
def test_nothing_is_dropped_until_all_live_owners_confirm() -> None:
    net = stocked(3, 60)
    before = {host.id: host.held("stock") for host in net.living}
    net.watch = lambda one, other, message: (
        not (other == "n4" and type(message).__name__ in ("SyncEntries", "SyncSummary", "SyncDone"))
    )
    net.add("n4", "n1")
    net.run(30_000)
    for id, held in before.items():
        assert net.hosts[id].held("stock") == held
    net.watch = lambda one, other, message: True
    net.until(lambda: net.formed() and net.same())


@pytest.mark.slow
def test_a_crash_moves_nothing_and_a_removal_restores_the_copies() -> None:
    net = stocked(4, 60, QUICK)
    before = {host.id: set(host.held("stock")) for host in net.living}
    net.hosts["n4"].crash()
    net.run(40_000)
    assert {id: set(net.hosts[id].held("stock")) for id in ("n1", "n2", "n3")} == {
        id: before[id] for id in ("n1", "n2", "n3")
    }
    net.until(lambda: len(net.hosts["n1"].core.context.ring.ids) == 3, 200_000)
    net.until(net.same)
    assert sum(len(host.held("stock")) for host in net.living) == 2 * 60


# --- deletions -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_tombstones_are_collected_when_all_have_seen_them() -> None:
    net = cluster(3, config=QUICK)
    for n in range(20):
        net.hosts["n1"].call("put", "notes", f"k{n}", "v")
    net.run(1_000)
    for n in range(20):
        net.hosts["n2"].call("cut", "notes", f"k{n}")
    net.run(1_000)
    assert deleted(net, "k7") == [True] * 3
    net.until(lambda: deleted(net, "k7") == [False] * 3, 400_000)
    net.until(net.same)
    assert all(host.core.context.tombstone_floor > BEGINNING for host in net.living)
    assert all(host.held("notes") == {} for host in net.living)


@pytest.mark.slow
@pytest.mark.parametrize("away", ["crashed", "cut off"])
def test_tombstones_are_kept_while_a_member_is_away(away: str) -> None:
    config = replace(QUICK, forget_ms=10_000_000)
    net = cluster(3, config=config)
    net.hosts["n1"].call("put", "notes", "k", "v")
    net.run(1_000)
    if away == "crashed":
        net.hosts["n3"].crash()
    else:
        net.cut(["n3"], ["n1", "n2"])
    net.hosts["n1"].call("cut", "notes", "k")
    net.run(300_000)
    assert net.hosts["n1"].engine.shared.replica.version("Shop.notes", "k") is not None
    assert net.hosts["n2"].engine.shared.replica.version("Shop.notes", "k") is not None
    assert net.hosts["n3"].value("notes", "k") == "v"
    net.hosts["n3"].start()
    net.heal()
    net.until(lambda: net.formed() and net.same())
    assert net.hosts["n3"].value("notes", "k") is None
    net.until(lambda: deleted(net, "k") == [False] * 3, 400_000)


@pytest.mark.slow
def test_an_older_write_in_flight_keeps_a_tombstone() -> None:
    """The write was made before the deletion, by a node whose batches do not arrive."""
    net = cluster(3, config=QUICK)
    net.watch = lambda one, other, message: one != "n3" or type(message).__name__ != "Batch"
    net.hosts["n3"].call("put", "notes", "k", "old")
    net.run(10)
    net.hosts["n1"].call("put", "notes", "k", "newer")
    net.hosts["n1"].call("cut", "notes", "k")
    net.run(200)
    for host in net.living:
        host.core.start_sync = lambda peer: None  # type: ignore[method-assign]
    net.run(200_000)
    assert net.hosts["n1"].engine.shared.replica.version("Shop.notes", "k") is not None
    net.watch = lambda one, other, message: True
    net.run(10_000)
    assert [host.value("notes", "k") for host in net.living] == [None] * 3


@pytest.mark.slow
def test_recent_tombstones_are_kept() -> None:
    net = cluster(2, config=replace(QUICK, tombstone_ms=10_000_000))
    net.hosts["n1"].call("put", "notes", "k", "v")
    net.hosts["n1"].call("cut", "notes", "k")
    net.run(200_000)
    assert deleted(net, "k") == [True] * 2


@pytest.mark.slow
def test_a_removed_member_rejoins_as_new_and_resurrects_nothing() -> None:
    net = cluster(3, config=QUICK)
    net.hosts["n1"].call("put", "notes", "k", "v")
    net.run(1_000)
    three = net.hosts["n3"]
    net.cut(["n3"], ["n1", "n2"])
    three.call("put", "notes", "own", "kept")
    three.crash()
    net.hosts["n1"].call("cut", "notes", "k")
    net.until(lambda: len(net.hosts["n1"].core.context.ring.ids) == 2, 300_000)
    net.until(lambda: deleted(net, "k") == [False] * 2, 400_000)
    net.heal()
    three.start()
    assert three.value("notes", "k") == "v"
    net.until(lambda: net.formed() and net.same())
    for host in net.living:
        assert host.held("notes") == {"own": "kept"}
    assert [note for note in three.notes if "rejoin" in note]


@pytest.mark.slow
def test_a_member_removed_while_running_rejoins() -> None:
    net = cluster(3, config=QUICK)
    net.hosts["n1"].call("put", "notes", "k", "v")
    net.run(1_000)
    net.cut(["n3"], ["n1", "n2"])
    net.hosts["n3"].call("put", "notes", "own", "kept")
    net.hosts["n1"].call("cut", "notes", "k")
    net.until(lambda: len(net.hosts["n1"].core.context.ring.ids) == 2, 300_000)
    net.until(lambda: not any(deleted(net, "k")[:2]), 400_000)
    net.heal()
    net.until(lambda: net.formed() and net.same(), 300_000)
    for host in net.living:
        assert host.held("notes") == {"own": "kept"}


# --- a disk that is full -------------------------------------------------------------------------


@pytest.mark.slow
def test_a_joining_node_whose_disk_was_full_fetches_again() -> None:
    net = stocked(2, 20)
    net.hosts["n1"].call("put", "notes", "k", "v")
    late = net.add("n3", "n1")
    late.disk.full = True
    net.run(10_000)
    assert late.core.membership.me.ring == "joining"
    late.disk.full = False
    net.until(lambda: net.formed() and net.same())
    assert late.value("notes", "k") == "v"


@pytest.mark.slow
def test_a_failed_drop_is_retried() -> None:
    net = stocked(3, 60)
    fourth = net.add("n4", "n1")
    net.until(lambda: fourth.core.membership.me.ring == "ready")
    for id in ("n1", "n2", "n3"):
        net.hosts[id].disk.full = True
    net.run(10_000)
    for host in net.living:
        host.disk.full = False
    net.until(net.same)
    assert sum(len(host.held("stock")) for host in net.living) == 2 * 60
