"""On real nodes, the largest transaction triggers no election, and a larger one is rejected.

An `each` stores the same data in steps.
"""

import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from somart.core.base.limits import SMALLER_STEPS, STRONG_ROWS
from tests.support.clusters import Cluster, ClusterNode, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Import {
    memory { rows: Map<String, Int> [persistent, consistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    on fill(n: Int) { for i in range(0, n) { rows.set("k{i}", i) } n }
    on load(n: Int) { each 1000 i in range(0, n) { rows.set("row{i}", i) } rows.len }
    on put(key: String, n: Int) { rows.set(key, n) n }
    on look(key: String) { let row: Any = rows.get(key)  row ?? "nothing" }
    on count() { rows.len }
}
"""


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[ClusterNode]]:
    package = build(PROGRAM, tmp_path / "package", '[package]\nname = "nodes"\n')
    with Cluster(package, tmp_path) as cluster:
        found = list(cluster.of(3))
        wait_until(lambda: len(found[0].status()["consensus"]["voters"]) == 3, "all vote")
        yield found


class Client(threading.Thread):
    """Writes and reads on one node until stopped, and counts the responses."""

    def __init__(self, node: ClusterNode) -> None:
        super().__init__()
        self.node = node
        self.done = threading.Event()
        self.statuses: Counter[int] = Counter()

    def run(self) -> None:
        while not self.done.wait(0.1):
            for method, path in (("POST", f"/put/{self.node.name}/1"), ("GET", "/look/k1")):
                self.statuses[self.node.request(method, path).status] += 1


def test_the_largest_transaction_causes_no_election(nodes: list[ClusterNode]) -> None:
    leader, term = nodes[0].status()["leader"], nodes[0].status()["term"]
    clients = [Client(node) for node in nodes]
    for client in clients:
        client.start()
    try:
        for node in sorted(nodes, key=lambda node: node.name != leader)[:2]:
            answer = node.request("POST", f"/fill/{STRONG_ROWS}")
            assert (answer.status, answer.body) == (200, {"result": STRONG_ROWS})
            refused = node.request("POST", f"/fill/{10 * STRONG_ROWS}")
            assert refused.status == 413
            assert refused.body["definite"] is True
            assert refused.body["error"].startswith("the transaction is too large: it writes")
            assert refused.body["error"].endswith(SMALLER_STEPS)
    finally:
        for client in clients:
            client.done.set()
            client.join()
    for node in nodes:
        assert node.status()["term"] == term
        assert node.get("/count")["result"] == STRONG_ROWS + len(nodes)
    for client in clients:
        assert client.statuses.keys() == {200}, client.statuses


def test_larger_writes_succeed_in_batches(nodes: list[ClusterNode]) -> None:
    leader, term = nodes[0].status()["leader"], nodes[0].status()["term"]
    follower = next(node for node in nodes if node.name != leader)
    clients = [Client(node) for node in nodes]
    for client in clients:
        client.start()
    try:
        follower.patience = 120
        answer = follower.request("POST", f"/load/{2 * STRONG_ROWS}")
        assert answer.status == 200, answer.body
        assert answer.body["result"] >= 2 * STRONG_ROWS
    finally:
        for client in clients:
            client.done.set()
            client.join()
    for node in nodes:
        assert node.status()["term"] == term
        assert node.get("/count")["result"] == 2 * STRONG_ROWS + len(nodes)
        assert node.get("/look/row0")["result"] == 0
    for client in clients:
        assert client.statuses.keys() == {200}, client.statuses
