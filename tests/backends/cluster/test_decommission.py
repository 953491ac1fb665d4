"""Decommissioning real nodes with strong cells, one by one and concurrently."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.clusters import Cluster, ClusterNode
from tests.support.commands import Done, run_soma
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MakeCluster = Callable[[str], Cluster]


def leave(node: ClusterNode) -> Done:
    return run_soma("cluster", "leave", node.bus)


def voters(node: ClusterNode) -> list[str]:
    found: list[str] = node.status()["consensus"]["voters"]
    return sorted(found)


def three(cluster: MakeCluster) -> list[ClusterNode]:
    nodes = list(cluster("strong").of(3))
    wait_until(lambda: voters(nodes[0]) == ["n1", "n2", "n3"], "all vote")
    assert nodes[0].request("POST", "/put/a/1").status == 200
    return nodes


def test_a_cluster_shrinks_from_three_nodes_to_one(cluster: MakeCluster) -> None:
    """The leader leaves first, then either node. The remaining ones accept writes immediately."""
    nodes = three(cluster)
    for round_number in range(2):
        leader = nodes[0].status()["leader"]
        gone = next(node for node in nodes if node.name == leader)
        told = leave(gone)
        assert (told.code, told.out) == (
            0,
            f"'{leader}' has left the cluster permanently\n",
        )
        assert gone.process is not None
        assert gone.process.wait(timeout=60) == 0
        nodes.remove(gone)
        for node in nodes:
            assert node.request("POST", f"/put/a/{round_number + 2}").status == 200
            assert node.get("/look/a")["result"] == round_number + 2
            assert voters(node) == sorted(one.name for one in nodes)
    last = nodes[0]
    refused = leave(last)
    assert refused.code == 1
    assert "it is the only live member" in refused.err
    last.kill()
    last.start()
    last.wait_ready()
    assert last.get("/look/a")["result"] == 3


def test_the_last_two_nodes_cannot_both_leave(cluster: MakeCluster) -> None:
    nodes = list(cluster("strong").of(2))
    wait_until(lambda: voters(nodes[0]) == ["n1", "n2"], "both vote")
    with ThreadPoolExecutor(2) as pool:
        told = list(pool.map(leave, nodes))
    assert sorted(one.code for one in told) == [0, 1], told
    stays = nodes[[one.code for one in told].index(1)]
    wait_until(lambda: stays.request("POST", "/put/a/5").status == 200, "it goes on")
    assert voters(stays) == [stays.name]
