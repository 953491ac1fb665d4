"""Cluster ids decide which nodes belong together, and which replaces another at an address."""

from random import Random

import pytest
from msgspec.structs import replace

from somart.cluster.membership.member_table import first_record
from somart.cluster.membership.node_ids import generated_id
from somart.cluster.membership.swim import Membership
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.handshake import Hello
from somart.core.protocols.wire.messages import Join, MemberState
from tests.backends.cluster_unit.tiny_network import TinyNetwork, cluster


class _Still:
    def monotonic(self) -> int:
        return 1_000_000

    def wall(self) -> int:
        return 0


def node(id: str, founder: bool = True, seeds: tuple[str, ...] = (), **more: object) -> Membership:
    record = more.pop("record", None) or first_record(id, f"{id}:1", "", founder)
    return Membership(record, ClusterConfig(), _Still(), Random(id), seeds, **more)


def shake(dialler: Membership, acceptor: Membership, address: str = "") -> str | None:
    """A handshake as the bus does it: why it fails, None if there is a link."""
    address = address or acceptor.me.address
    mine, theirs = Hello("node", dialler.id, "i1"), Hello("node", acceptor.id, "i2")
    refused = acceptor.cluster_identity.judge(
        theirs, dialler.cluster_identity.introduce(mine, address)
    )
    return refused or dialler.cluster_identity.judge(
        mine, acceptor.cluster_identity.introduce(theirs), address
    )


def test_a_new_node_adopts_the_cluster_name_only_from_its_seed() -> None:
    ours, theirs = node("a1"), node("b1")
    new = node("b2", founder=False, seeds=("b1:1", "a1:1"))
    assert new.cluster_identity.name == ""
    assert shake(ours, new) == "'b2' has not joined a cluster"
    late = node("b3", founder=False)
    assert (
        shake(late, new)
        == "'b2' has not joined a cluster either: start one node without --join or seeds"
    )
    assert shake(new, theirs) is None
    assert new.cluster_identity.name == theirs.cluster_identity.name != ours.cluster_identity.name
    first, second = ours.cluster_identity.name, theirs.cluster_identity.name
    both = f"'a1' belongs to the cluster {first}, 'b2' to {second}"
    assert shake(ours, new) == both
    assert ours.cluster_identity.name in str(shake(new, ours)), "also where it was told to dial"
    assert new.cluster_identity.name == theirs.cluster_identity.name


def test_clusters_with_equal_node_ids_stay_separate() -> None:
    one, two = node("n1"), node("n1")
    two.cluster_identity.name = "n1-other"
    assert "belongs to the cluster" in str(shake(one, two))


def test_a_name_survives_a_restart() -> None:
    first = node("n1")
    name = first.cluster_identity.name
    again = node("n1", record=first.me, cluster=name)
    assert again.cluster_identity.name == name


def known(id: str) -> MemberState:
    return MemberState(id, f"{id}:1", "", 3, "alive", "ready", f"boot-{id}", 1)


def test_an_unnamed_member_adopts_the_cluster_name_of_known_peers() -> None:
    late = node("n3", record=known("n3"), known=[known("n1")])
    assert late.cluster_identity.name == ""
    stranger, member = node("x1"), node("n1")
    assert "which is unknown to 'n3'" in str(shake(stranger, late))
    assert shake(member, late) is None
    assert late.cluster_identity.name == member.cluster_identity.name


def test_a_cluster_is_named_when_all_members_agree() -> None:
    one = node("n1", record=known("n1"), known=[known("n2"), known("n3")])
    proposal, named = one.cluster_identity.greeting()
    assert not named
    for peer, said in (("n2", proposal), ("n3", "a smaller one"), ("n2", "a smaller one")):
        assert one.cluster_identity.name == ""
        one.receive(peer, Join(known(peer), 0, 3, said, False))
        one.take()
    assert one.cluster_identity.name == "a smaller one"
    old = node("n1", record=known("n1"), known=[known("n2")])
    old.receive("n2", Join(known("n2"), 0, 2))  # of a version that knows no names
    old.take()
    assert old.cluster_identity.name == ""


def test_a_lone_old_bootstrap_node_names_its_cluster_at_once() -> None:
    alone = node("n1", record=known("n1"))
    alone.take()
    assert alone.cluster_identity.name.startswith("n1-")


def test_only_a_wiped_bootstrap_node_with_the_same_id_is_recognized() -> None:
    member = node("n2", record=known("n2"), known=[known("n1")], cluster="ours")
    missed: list[str] = []

    def founder(id: str, **more: object) -> Membership:
        return node(
            id, on_lost_member_claim=lambda peer: missed.append(peer.id) or "it comes", **more
        )

    assert shake(member, founder("n1")) == "it comes"
    assert missed == ["n2"]
    for other in (founder("x1"), founder("n1", record=known("n1"), cluster="theirs")):
        assert "belongs to the cluster" in str(shake(member, other, "n1:1"))
    assert missed == ["n2"]


FORGETFUL = ClusterConfig().adjusted({"forget_ms": 60_000})


def claimants(net: TinyNetwork, id: str, address: str, *aliases: str) -> set[str]:
    """Return the members whose dialling makes a new founder at an address rejoin."""
    record = first_record(id, address, "", True)
    wiped = node(id, record=record, on_lost_member_claim=lambda _: "it comes")
    return {
        place.id
        for place in net.running
        for dialled in place.dialling & {address, *aliases}
        if shake(place.node, wiped, dialled) == "it comes"
    }


@pytest.mark.parametrize("pause", [2_000, 200_000])
@pytest.mark.parametrize("end", ["killed", "stopped", "decommissioned"])
@pytest.mark.parametrize("has_id", [True, False])
def test_members_find_a_wiped_founder_unless_it_was_decommissioned(
    has_id: bool, end: str, pause: int
) -> None:
    ids = [generated_id(1_800_000_000_000 + later) for later in range(2)]
    before, after = ("n1", "n1") if has_id else ids
    net = TinyNetwork(config=FORGETFUL)
    founder = net.start(before, address="n1:1", founder=True)
    net.start("n2", seeds=["n1:1", "name:1"])
    net.start("n3", seeds=["n2:1"])
    net.run(60_000, until=net.formed)
    net.kill(founder) if end == "killed" else net.leave(founder, end == "decommissioned")
    net.run(pause)
    is_expected = end != "decommissioned"
    assert claimants(net, after, "n1:1") == ({"n2", "n3"} if is_expected else set())
    assert claimants(net, after, "moved:1", "name:1") == ({"n2"} if is_expected else set())
    assert not claimants(net, "other", "n1:1", "name:1")


def test_a_founder_with_generated_ids_is_found_until_a_successor_is_decommissioned() -> None:
    first, second, third = (generated_id(1_800_000_000_000 + later) for later in range(3))
    net = TinyNetwork(config=FORGETFUL)
    place = net.start(first, address="a:1", founder=True)
    net.start("n2", seeds=["a:1"])
    net.run(60_000, until=net.formed)
    net.leave(place)
    net.run(200_000)
    for is_decommissioned in (False, True):
        net.start(second, seeds=["n2:1"], address="a:1", wipe=True)
        net.run(30_000)
        net.leave(place, is_decommissioned)
        net.run(2_000)
        assert claimants(net, third, "a:1") == (set() if is_decommissioned else {"n2"})


# --- the next one at an address ------------------------------------------------------------------


def come(net: TinyNetwork, id: str, address: str) -> None:
    """A newcomer that has its data at once."""
    place = net.start(id, seeds=["n1:1"], address=address, wipe=True)
    net.run(5_000)
    net.do(place, place.life, Membership.ready)


def ring(net: TinyNetwork) -> tuple[str, ...]:
    place = net.places["n1:1"]
    assert place.node is not None
    return place.node.ring.ids


@pytest.mark.parametrize("leaves", [False, True])
def test_a_new_node_replaces_the_member_at_its_address(leaves: bool) -> None:
    net = cluster(3)
    place = net.places["n3:1"]
    net.leave(place) if leaves else net.kill(place)
    net.run(1_000)
    come(net, "x1", "n3:1")
    assert ring(net) == ("n1", "n2", "n3", "x1"), "who restarts comes back soon"
    net.run(30_000)
    assert ring(net) == ("n1", "n2", "x1")
    assert "cluster: node 'x1' replaces 'n3' at the same address" in [
        note for place in net.running for note in place.notes
    ]


def test_a_new_node_on_another_port_or_without_data_replaces_no_member() -> None:
    net = cluster(3)
    net.kill(net.places["n3:1"])
    net.run(1_000)
    come(net, "x1", "n3:2")
    net.start("x2", seeds=["n1:1"], address="n3:1", wipe=True)
    net.run(60_000)
    assert ring(net) == ("n1", "n2", "n3", "x1", "x2")


def test_two_members_that_claim_one_address_do_not_evict_each_other() -> None:
    """Behind one translated address, wrongly advertised: the first one dies later."""
    net = cluster(3)
    place = net.start("x1", seeds=["n1:1"], address="x1:1")
    assert place.node is not None
    me = replace(place.node.me, address="n3:1", incarnation=place.node.me.incarnation + 1)
    net.do(place, place.life, lambda node: node._update_own_state(me))
    net.run(5_000)
    net.do(place, place.life, Membership.ready)
    net.run(20_000)
    assert net.places["n1:1"].node.members["x1"].state.address == "n3:1"
    net.kill(net.places["n3:1"])
    net.run(60_000)
    assert ring(net) == ("n1", "n2", "n3", "x1")
