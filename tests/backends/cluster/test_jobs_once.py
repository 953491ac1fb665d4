"""The job queue of the examples on real nodes: no job is given to two workers."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

import pytest

from tests.support.clusters import Cluster, ClusterNode, build
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

EXAMPLE = ROOT / "examples" / "jobqueue" / "app.cell"
JOBS = 20


def worker(node: ClusterNode, together: Barrier) -> list[str]:
    """The jobs that a worker of one node gets. It asks at the same moments as all others, and once
    more than there are jobs."""
    given = []
    for _ in range(JOBS + 1):
        together.wait(60)
        answer = node.request("POST", f"/claim/{node.name}")
        if answer.status == 200 and answer.body["status"] == "running":
            given.append(answer.body["id"])
    return given


def test_workers_of_two_nodes_share_the_jobs(tmp_path: Path) -> None:
    package = build(EXAMPLE.read_text("utf-8"), tmp_path / "program")
    with Cluster(package, tmp_path) as cluster:
        nodes = cluster.of(2)
        names = [f"J{number}" for number in range(JOBS)]
        for name in names:
            assert nodes[0].request("POST", "/submit", {"id": name}).status == 200
        for node in nodes:
            wait_until(lambda node=node: node.get("/stats")["jobs"] == JOBS, "all jobs are seen")
        together = Barrier(len(nodes))
        with ThreadPoolExecutor(len(nodes)) as pool:
            given = list(pool.map(worker, nodes, [together] * len(nodes)))
        assert sorted(name for of_one in given for name in of_one) == sorted(names)
        assert {node.get(f"/job/{name}")["attempts"] for node in nodes for name in names} == {1}
