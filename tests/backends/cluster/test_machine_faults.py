"""A node says what is wrong when its machine has a wrong clock or too few file descriptors."""

import resource
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Clock {
    memory { counts: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    every 1s { counts.set("ticks", ticks() + 1) }
    on ticks() { counts.get("ticks") ?? 0 }
}
"""
FAST_CLOCK = """
import time
real_ns = time.time_ns
time.time_ns = lambda: real_ns() + 600 * 10**9
time.time = lambda: time.time_ns() / 10**9
"""


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(PROGRAM, tmp_path_factory.mktemp("clock"))


def test_a_timer_that_waits_for_the_clock_warns_once(package: Path, tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(FAST_CLOCK, encoding="utf-8")
    with Cluster(package, tmp_path) as cluster:
        node = cluster.add(environment={"PYTHONPATH": str(tmp_path)})
        node.start()
        node.wait_ready()
        wait_until(lambda: node.get("/ticks")["result"], "the timer runs")
        assert node.stop() == 0
        assert "the clock was set back" not in node.log
        node.environment = {}
        node.start()
        wait_until(lambda: "the clock was set back" in node.log, "the node warns")
        assert node.stop() == 0
        assert node.log.count("warning: [scheduler] every 1000ms [Clock] pauses for 5") == 1


def test_a_node_without_free_descriptors_warns_and_recovers(package: Path, tmp_path: Path) -> None:
    with Cluster(package, tmp_path) as cluster:
        node = cluster.grow()
        assert node.process is not None
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (64, 64))
        warning = "Too many open files (the limit is 64): raise `ulimit -n`"
        with ExitStack() as clients:
            for _ in range(80):
                clients.enter_context(socket.create_connection((node.host, node.port)))
            wait_until(lambda: warning in node.log, "the HTTP server warns")
            clients.enter_context(socket.create_connection((node.host, node.port + 2)))
            wait_until(lambda: node.log.count(warning) > 1, "the bus warns")
        node.wait_ready()
        assert node.stop() == 0
        assert node.log.count(warning) == 2
        assert "Traceback" not in node.log
