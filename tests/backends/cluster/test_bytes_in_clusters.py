"""Bytes values are identical on all nodes, whichever stored them and however they replicated."""

import urllib.request
from pathlib import Path

import pytest

from tests.support.clusters import Cluster, ClusterNode, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PICTURE = bytes(range(256)) * 300
CELL = """
cell NAME {
    memory { kept: Map<String, Bytes> [persistent] }
    scale { replicas: 3, consistency: LEVEL }
    on put(id: String, picture: Bytes) { kept.set(id, picture) len(picture) }
    on get(id: String) -> Bytes { kept.get(id) ?? bytes("") }
}
"""
LEVELS = {"Album": "eventual", "Diary": "causal", "Safe": "strong"}


def ask(node: ClusterNode, path: str, body: bytes | None = None) -> bytes:
    """Return a node's raw response."""
    url = f"{node.url}{path}"
    request = urllib.request.Request(url, body, {"Content-Type": "image/png"})
    with urllib.request.urlopen(request, timeout=node.patience) as answer:
        found: bytes = answer.read()
        return found


def test_bytes_are_replicated_and_durable(tmp_path: Path) -> None:
    source = "".join(
        CELL.replace("NAME", name).replace("LEVEL", level) for name, level in LEVELS.items()
    )
    with Cluster(build(source, tmp_path / "pictures"), tmp_path) as cluster:
        nodes = cluster.of(2)
        for name in LEVELS:
            for number, node in enumerate(nodes):
                sent = bytes([number]) + PICTURE
                size = ask(node, f"/{name}/put/p{number}", sent)
                assert size == b'{"result": %d}' % len(sent), (name, size)

        def has_all(node: ClusterNode) -> bool:
            return all(
                ask(node, f"/{name}/get/p{number}") == bytes([number]) + PICTURE
                for name in LEVELS
                for number in range(2)
            )

        for node in nodes:
            wait_until(lambda node=node: has_all(node), f"{node.name} has all pictures")
        nodes[1].kill()
        nodes[1].start()
        nodes[1].wait_ready()
        wait_until(lambda: has_all(nodes[1]), "they are there after a restart")
        late = cluster.grow()
        wait_until(lambda: has_all(late), "who joins later gets them, too")
