"""Probes, responses and logs of real nodes with corrupt data or a full disk."""

import subprocess
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from tests.backends.cluster.machines import full
from tests.support.clusters import Cluster, ClusterNode, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

ALONE = """
cell Notes {
    memory {
        texts: Map<String, String> [persistent]
        counts: Map<String, Int> [persistent]
    }
    on write() {
        for n in range(0, 500) {
            texts.set(to_string(n), "a text that is long enough to fill pages, {n}")
        }
        return count("all")
    }
    on text(n: String) { return texts.get(n) }
    on count(name: String) {
        counts.set(name, (counts.get(name) ?? 0) + 1)
        return counts.get(name)
    }
}
"""
TOGETHER = ALONE.replace(
    "on write()", "scale { replicas: 2, consistency: eventual }\n    on write()"
)


def overwrite(node: ClusterNode) -> None:
    """Overwrite a page that holds strings with garbage, as a faulty disk might."""
    file = node.data / "soma.db"
    content = file.read_bytes()
    at = content.index(b"fill pages, 250") // 4096 * 4096
    file.write_bytes(content[:at] + b"\xff" * 4096 + content[at + 4096 :])


def damaged(cluster: Cluster) -> ClusterNode:
    """A node that has written, was stopped, and is started again on damaged data."""
    node = cluster.grow()
    assert node.request("POST", "/write").status == 200
    assert node.stop() == 0
    overwrite(node)
    node.start()
    return node


def test_a_node_with_damaged_data_is_not_ready_and_serves_the_rest(tmp_path: Path) -> None:
    with Cluster(build(ALONE, tmp_path / "built"), tmp_path) as cluster:
        node = damaged(cluster)
        wait_until(lambda: "is damaged" in node.log, "a line about the damage")
        reason = {"status": "not ready", "reason": "damaged data: Notes.texts"}
        wait_until(lambda: node.request("GET", "/__soma/ready").body == reason, "the reason")
        assert node.request("GET", "/__soma/ready").status == 503
        assert node.request("GET", "/text/1").status == 500
        wait_until(lambda: "the stored data of 'Notes.texts' are damaged" in node.log, "the cause")
        assert node.request("POST", "/count/all").body == {"result": 2}
        assert node.stop() == 0


def test_a_member_with_damaged_data_does_not_start(tmp_path: Path) -> None:
    with Cluster(build(TOGETHER, tmp_path / "built"), tmp_path) as cluster:
        node = damaged(cluster)
        assert node.process is not None
        assert node.process.wait(timeout=25) == 1
        *_, advice, last = node.log.splitlines()
        assert last.endswith(
            " error: this node cannot be a member of its cluster: damaged data: Notes.texts"
        )
        assert "start this node with an empty data directory and --join" in advice


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A small file system; only root may mount one.

    SQLite's log grows to 4 MiB before it is reused. On a smaller disk, a node that gets its space
    back fills it again at once.
    """
    folder = tmp_path / "disk"
    folder.mkdir()
    mount: list[Any] = ["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", folder]
    try:
        mounted = subprocess.run(mount, capture_output=True, timeout=60, check=False).returncode
    except OSError:
        mounted = 1
    if mounted != 0:
        pytest.skip("this user cannot mount a file system")
    yield folder
    subprocess.run(["umount", folder], timeout=60, check=True)


@pytest.mark.may_skip
def test_a_member_that_finds_its_disk_full_waits_for_space(
    tmp_path: Path, small_disk: Path
) -> None:
    with Cluster(build(TOGETHER, tmp_path / "built"), tmp_path) as cluster:
        node = cluster.add()
        node.folder.mkdir()
        (node.folder / "data").symlink_to(small_disk / "data")
        (small_disk / "data").mkdir()
        node.start()
        node.wait_ready()
        assert node.request("POST", "/write").status == 200
        node.kill()
        filler = small_disk / "filler"
        with filler.open("wb", buffering=0) as file, suppress(OSError):
            while True:
                file.write(b"x" * 4096)
        node.start()
        wait_until(lambda: "waiting for disk space: storage error" in node.log, "a word of it")
        filler.unlink()
        node.wait_ready()
        assert node.request("POST", "/count/all").body == {"result": 2}
        assert node.stop() == 0


TICKING = """cell Clock {
    memory { ticks: Map<Int, Int> [persistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    on count() { ticks.len }
    every 100ms { ticks.set(next_id(), 1) }
}
"""


@pytest.mark.may_skip
def test_a_full_disk_is_reported_and_does_not_make_a_timer_spin(tmp_path, small_disk):
    def failures():
        lines = (line for line in node.log.splitlines() if "tick error" in line)
        return [datetime.fromisoformat(line.split()[0]) for line in lines]

    def is_full():
        return "soma_disk_full 1" in node.request("GET", "/__soma/metrics").body

    with Cluster(build(TICKING, tmp_path / "built"), tmp_path) as cluster:
        node = cluster.add()
        node.folder.mkdir()
        (small_disk / "data").mkdir()
        (node.folder / "data").symlink_to(small_disk / "data")
        node.start()
        node.wait_ready()
        wait_until(lambda: node.get("/count")["result"], "the timer has run")
        assert not is_full()
        with full(small_disk):
            wait_until(lambda: len(failures()) >= 8, "the timer fails")
            assert (failures()[7] - failures()[0]).total_seconds() > 1
            assert is_full()
        wait_until(lambda: not is_full(), "the node has space again")
