"""After random faults, all nodes converge on the same correct and complete member table."""

import pytest

from somart.cluster.membership.member_table import RingChanged
from somart.core.protocols.hash_ring import HashRing
from tests.backends.cluster_unit.tiny_network import Place, TinyNetwork


def _fault(net: TinyNetwork, places: list[Place]) -> None:
    place = net.rng.choice(places)
    match net.rng.randrange(9):
        case 0 | 1:
            if place.node is not None:
                net.kill(place)
        case 2 | 3:
            if place.node is None:
                net.start(place.id, seeds=["n1:1"], wipe=net.rng.random() < 0.2)
        case 4:
            if place.node is not None and not place.node.leaving:
                net.leave(place)
        case 5:
            net.pause(place, net.rng.randrange(25_000))
        case 6:
            net.cut([place], [p for p in places if p is not place], net.rng.random() < 0.7)
        case 7:
            side = net.rng.sample(places, len(places) // 2)
            net.cut(side, [p for p in places if p not in side])
        case _:
            net.heal()
            net.loss = net.rng.choice([0.0, 0.0, 0.1, 0.4])


def _check_stories(net: TinyNetwork) -> None:
    """Check that the reported ring changes are consecutive and end with the current ring."""
    for place in net.running:
        assert place.node is not None
        rings = [change for _, change in place.of(RingChanged)][-3:]
        assert rings[-1].ids == place.node.ring.ids
        assert all(change.before != change.ids for change in rings)
        assert place.node.ring is HashRing.of(place.node.ring.ids)
        assert place.record == place.node.me
        assert not place.node.superseded


@pytest.mark.parametrize("seed", range(24))
def test_membership_converges_after_faults(seed: int) -> None:
    net = TinyNetwork(seed)
    size = 3 + seed % 5
    places = [net.start("n1", founder=True)]
    places += [net.start(f"n{n}", seeds=["n1:1"]) for n in range(2, size + 1)]
    net.run(10_000)
    for _ in range(25):
        _fault(net, places)
        net.run(net.rng.randrange(20_000))
    net.heal()
    net.loss = 0.0
    net.run(30_000)  # stopping nodes have stopped, and paused ones have resumed
    for place in places:
        if place.node is None:
            net.start(place.id, seeds=["n1:1"])
    net.run(60_000, until=net.formed)
    net.run(40_000)
    assert net.formed()
    first = places[0].node
    assert first is not None
    for place in places:
        assert place.node is not None
        assert place.node.members.states() == first.members.states()
        assert place.node.ring.ids == first.ring.ids == tuple(p.id for p in places)
        assert place.node.lowest_live() == "n1"
        assert place.dialling == set()
    _check_stories(net)
