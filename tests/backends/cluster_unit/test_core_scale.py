"""A node's idle traffic does not grow with the cluster (docs/design/replicas.md)."""

from dataclasses import replace

import pytest

from somart.core.protocols.wire.cluster_config import ClusterConfig
from tests.backends.cluster_unit.cluster_cells import BOARD
from tests.backends.cluster_unit.core_network import cluster


def rate_at_rest(size: int) -> tuple[float, float]:
    """Messages and bytes per node and second."""
    net = cluster(size, spec=BOARD)
    net.run(60_000)
    net.sent.clear()
    net.bytes.clear()
    net.run(120_000)
    return net.sent.total() / size / 120, net.bytes.total() / size / 120


@pytest.mark.slow
def test_traffic_per_node_does_not_grow_with_the_cluster() -> None:
    messages, weight = rate_at_rest(12)
    more, heavier = rate_at_rest(48)
    assert messages < 1.0
    assert more == pytest.approx(messages, rel=0.1)
    assert heavier == pytest.approx(weight, rel=0.2)


@pytest.mark.slow
def test_tombstones_of_12_nodes_are_collected_within_3_anti_entropy_rounds() -> None:
    config = replace(ClusterConfig(), tombstone_ms=5_000)
    net = cluster(12, spec=BOARD, config=config)
    one = net.hosts["n1"]
    one.call("put", "notes", "k", "v")
    net.run(1_000)
    one.call("cut", "notes", "k")
    turn = 12 * config.sync_interval_ms * 9 // 8
    net.until(
        lambda: not any(h.engine.shared.replica.segments("Shop.notes") for h in net.living),
        3 * turn,
    )
