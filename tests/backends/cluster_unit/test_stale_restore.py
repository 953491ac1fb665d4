"""Data directories restored from an older copy, and a founder that lost its disk.

See design/replicas.md.
"""

from copy import deepcopy
from typing import Any

import pytest

from somart.core.protocols.id_ranges import REGION_FIRST
from tests.backends.cluster_unit.cluster_cells import CAUSAL_SHOP, LEDGER
from tests.backends.cluster_unit.core_network import CoreNetwork, Host, cluster

Copy = dict[str, dict[Any, Any]]


def copy_of(host: Host) -> Copy:
    """Return a copy of a node's disk."""
    host.engine.flush()
    host.drain()
    return deepcopy(host.disk.tables)


def go_back(host: Host, copy: Copy) -> None:
    """The node dies, and starts on the copy."""
    host.crash()
    host.disk.tables = deepcopy(copy)
    host.start()


def ids_of(*hosts: Host, each: int = 5) -> list[int]:
    return [host.call("fresh") for _ in range(each) for host in hosts]


def well(net: CoreNetwork) -> bool:
    return net.formed() and net.same()


@pytest.mark.parametrize("alone", [False, True])
def test_increments_before_and_after_a_restore_both_count(alone: bool) -> None:
    """This holds even if the node is isolated at first and serves requests anyway."""
    net = cluster(3, spec=LEDGER)
    two = net.hosts["n2"]
    two.call("add", "stock", "k", 1)
    copy = copy_of(two)
    for _ in range(40):
        two.call("add", "stock", "k", 1)
    net.until(lambda: all(host.value("stock", "k") == 41 for host in net.living))
    if alone:
        net.cut(["n2"], ["n1", "n3"])
    go_back(two, copy)
    if alone:
        net.run(3_000)
    for _ in range(10):
        two.call("add", "stock", "k", 1)
    net.heal()
    net.until(lambda: well(net) and two.value("stock", "k") == 51)
    assert [note for note in two.notes if "an outdated copy" in note]
    assert net.hosts["n1"].value("stock", "k") == 51


def test_later_deletions_stay_and_unique_data_is_kept() -> None:
    """The node itself has written nothing since: that it has acknowledged others' writes tells."""
    net = cluster(3, spec=LEDGER)
    one, two = net.hosts["n1"], net.hosts["n2"]
    one.call("put", "notes", "gone", "x")
    net.until(lambda: two.value("notes", "gone") == "x")
    copy = copy_of(two)
    one.call("cut", "notes", "gone")
    table = one.engine.shared.replicated("Shop.notes")
    assert table is not None
    net.until(lambda: table[1].get("gone") is None, 400_000)  # the tombstone is gone
    net.cut(["n2"], ["n1", "n3"])
    go_back(two, copy)
    two.call("put", "notes", "own", "y")
    net.heal()
    net.until(lambda: well(net) and one.value("notes", "own") == "y")
    assert two.held("notes") == one.held("notes") == {"own": "y"}


def test_a_normal_restart_is_not_mistaken_for_a_restore() -> None:
    net = cluster(3, spec=LEDGER)
    two = net.hosts["n2"]
    two.call("add", "stock", "k", 1)
    net.run(5_000)
    origin = two.core.store.origin
    two.crash()
    two.start()
    net.until(lambda: not two.core.restore_guard.awaits_reports)
    two.call("add", "stock", "k", 1)
    assert two.core.store.origin == origin
    assert not [note for note in two.notes if "an outdated copy" in note]
    net.until(lambda: well(net) and net.hosts["n1"].value("stock", "k") == 2)


@pytest.mark.parametrize("name", ["n1", "n2"])
@pytest.mark.parametrize("alone", [False, True])
def test_a_stale_restore_does_not_reuse_ids(name: str, alone: bool) -> None:
    """Tested for the allocator and for another node."""
    net = cluster(3, spec=LEDGER)
    net.run(3_000)
    host = net.hosts[name]
    others = [other for other in net.hosts if other != name]
    found = ids_of(*net.living)
    copy = copy_of(host)
    for _ in range(30):
        found += ids_of(*net.living)
        net.run(500)
    if alone:
        net.cut([name], others)
    go_back(host, copy)
    found += ids_of(host, each=100)
    net.heal()
    net.until(lambda: well(net))
    for _ in range(30):
        net.run(3_000)
        found += ids_of(*net.living)
    assert len(set(found)) == len(found)
    assert max(found[-15:]) < REGION_FIRST


@pytest.mark.parametrize("seed", range(5))
def test_a_wiped_bootstrap_node_continues_its_ids(seed: int) -> None:
    net = cluster(3, seed, LEDGER)
    net.run(3_000)
    found = ids_of(*net.living, each=50)
    net.run(5_000)
    one = net.hosts["n1"]
    one.crash()
    one.disk.wipe()
    one.start()
    net.until(lambda: well(net))
    net.run(20_000)
    late = ids_of(*net.living, each=50)
    assert len(set(found + late)) == len(found + late)
    assert max(late) < REGION_FIRST


def test_writes_of_a_new_node_before_it_joins_are_kept() -> None:
    """Its disk was wiped, so it must rejoin once it learns of its earlier epochs."""
    net = cluster(3, spec=LEDGER)
    three = net.hosts["n3"]
    copy = copy_of(three)
    three.call("put", "notes", "first", "x")
    net.run(1_000)
    go_back(three, copy)
    net.until(lambda: well(net))
    three.crash()
    three.disk.wipe()
    net.cut(["n3"], ["n1", "n2"])
    three.start()
    net.run(3_000)
    three.call("put", "notes", "own", "y")
    net.run(2_000)
    net.heal()
    net.until(lambda: well(net) and net.hosts["n1"].value("notes", "own") == "y")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_no_node_waits_for_batches_lost_with_a_disk(seed: int) -> None:
    """n3 has seen commits of n2 that n1 has not, and that n2 itself does not know any more; n2 has
    others under a new name that it had not sent."""
    net = cluster(3, seed, CAUSAL_SHOP)
    one, two, three = net.living
    net.cut(["n1"], ["n2"])
    for number in range(9):
        two.call("put", "stock", f"early{number}", number)
    copy = copy_of(two)
    for number in range(9):
        two.call("put", "stock", f"late{number}", number)
    net.run(500)
    three.call("put", "notes", "effect", "y")
    net.cut(["n3"], ["n1", "n2"])
    for number in range(9):
        one.call("put", "stock", f"one{number}", number)
        three.call("put", "stock", f"three{number}", number)
    go_back(two, copy)
    net.run(3_000)
    two.call("put", "notes", "own", "y")
    net.heal()
    net.until(lambda: well(net) and all(host.core.causality.caught_up() for host in net.living))
    assert all(host.held("notes") == {"effect": "y", "own": "y"} for host in net.living)
    held = {key for host in net.living for key in host.held("stock")}
    assert held == {f"{when}{n}" for when in ("early", "late", "one", "three") for n in range(9)}


@pytest.mark.parametrize(
    ("talks_until", "founds_at"), [(0, 1_500), (3_000, 3_000), (99_000, 5_000)]
)
def test_a_bootstrap_node_waits_for_pending_handshakes(talks_until: int, founds_at: int) -> None:
    """The peer may belong to its earlier cluster, but the wait is bounded."""
    net = CoreNetwork(spec=LEDGER)
    one = net.add("n1")
    beginning = one.core.startup_gate
    beginning.has_pending_handshake = lambda: net.now < talks_until
    one.do(lambda core: beginning.await_members())
    assert beginning.waits_for()
    net.until(lambda: not beginning.founding)
    assert founds_at <= net.now <= founds_at + 200
