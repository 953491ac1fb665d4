"""Intervals of a cluster: scaled for tests, adjusted by users."""

import pytest

from somart.cluster.membership.member_table import MemberDied
from somart.core.node.options import make_parser
from somart.core.protocols.wire.cluster_config import ClusterConfig
from tests.backends.cluster_unit.tiny_network import cluster


def test_scaling_keeps_counts_and_at_least_a_millisecond() -> None:
    config = ClusterConfig().scaled(0.01)
    assert (config.heartbeat_ms, config.dead_ms, config.suspicion_ms) == (30, 150, 60)
    assert config.virtual_nodes == 128
    assert ClusterConfig().scaled(1e-9).heartbeat_ms == 1


def test_derived_intervals_scale_with_the_configured_one() -> None:
    config = ClusterConfig().adjusted({"heartbeat_ms": 300, "dead_ms": 1_500})
    assert (config.probe_timeout_ms, config.gossip_ms, config.suspicion_ms) == (100, 50, 600)
    assert config.forget_ms == ClusterConfig().forget_ms
    assert ClusterConfig().adjusted({}) == ClusterConfig()
    stated = ClusterConfig().adjusted({"dead_ms": 30_000, "suspicion_ms": 1_000})
    assert stated.suspicion_ms == 1_000


def test_the_failure_timeout_must_span_several_heartbeats() -> None:
    with pytest.raises(ValueError, match=r"dead_ms \(3000\) must be at least twice"):
        ClusterConfig().adjusted({"dead_ms": 3_000})


@pytest.mark.parametrize("heartbeat", [100, 1_000])
def test_dead_ms_sets_the_failure_timeout(heartbeat: int) -> None:
    net = cluster(3, config=ClusterConfig().adjusted({"heartbeat_ms": heartbeat, "dead_ms": 3_500}))
    net.run(2_000)
    at = net.now
    net.kill(net.places["n2:1"])
    net.run(10_000)
    for place in net.running:
        [(died, _)] = place.of(MemberDied)
        assert 3_500 <= died - at <= 3_500 + heartbeat
        assert "warning: cluster: node 'n2' removed (no heartbeat for 3.5s)" in place.notes


@pytest.mark.parametrize("word", ["10.1.2.3", "[::1]", "::1", "node-1.example.org", "my_node"])
def test_an_advertised_host_is_a_name_or_an_address(word: str) -> None:
    found = make_parser().parse_args(["--advertise", word])
    assert found.advertise == word.strip("[]")


@pytest.mark.parametrize("word", ["10.1.2.3:9000", "example.org:80", "http://x", "a b"])
def test_an_undialable_address_is_not_advertised(
    word: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        make_parser().parse_args(["--advertise", word])
    assert (
        f"'{word}' is not a valid host: expected a name or an address without a port"
        in capsys.readouterr().err
    )
