"""A rate limit is shared by the nodes of an embedded cluster."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Shop {
    memory { orders: Map<String, String> [persistent] }
    scale { replicas: 3, consistency: CONSISTENCY }
    on find(name: String) [rate_limit(10, "1h", name)] { name }
    on add() { orders.set("a", "1") }
    on size() { orders.len }
}
"""


@pytest.mark.parametrize(("consistency", "most"), [("strong", 10), ("eventual", 20)])
def test_the_nodes_share_a_limit(consistency, most, tmp_path):
    package = build(PROGRAM.replace("CONSISTENCY", consistency), tmp_path / "program")
    with Cluster(package, tmp_path) as cluster, ThreadPoolExecutor(6) as pool:
        nodes = cluster.of(3)
        replies = pool.map(lambda node: node.request("GET", "/find/a").status, nodes[:2] * 20)
        statuses = list(replies)
        assert set(statuses) == {200, 429}
        assert 10 <= statuses.count(200) <= most
        late = []
        wait_until(
            lambda: late.append(nodes[2].request("GET", "/find/a").status) or late[-1] == 429,
            "the third node rejects",
        )
        assert len(late) < 10  # it has not counted ten of its own


def test_a_node_without_the_limit_keeps_its_link_during_a_rolling_deploy(tmp_path):
    limited = PROGRAM.replace("CONSISTENCY", "eventual")
    unlimited = limited.replace('[rate_limit(10, "1h", name)]', "")
    with Cluster(build(unlimited, tmp_path / "old"), tmp_path) as cluster:
        old = cluster.grow()
        cluster.package = build(limited, tmp_path / "new")
        new = cluster.grow()
        cluster.settle()
        assert new.request("GET", "/find/a").status == new.request("POST", "/add").status == 200
        wait_until(
            lambda: old.request("GET", "/size").body == {"result": 1}, "the next write arrives"
        )
        assert "internal error" not in old.log
