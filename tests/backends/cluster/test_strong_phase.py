"""The status that nodes with strong cells report matches the requests that they accept."""

from pathlib import Path

import pytest

from tests.support.clusters import MakeCluster
from tests.support.waiting import wait_until


@pytest.mark.slow
def test_a_majority_continues_and_a_minority_reports_the_partition(
    cluster: MakeCluster, tmp_path: Path
) -> None:
    nodes = cluster("strong")
    one, two, three = nodes.of(3)
    wait_until(
        lambda: all(n.request("POST", "/hit/page").status == 200 for n in nodes.nodes), "all take"
    )
    wait_until(
        lambda: all(n.status()["phase"] == "distributed" for n in nodes.nodes), "all are well"
    )
    wait_until(lambda: len(one.status()["consensus"]["voters"]) == 3, "all vote")
    three.kill()
    wait_until(
        lambda: one.observe_change()["n3"] == two.observe_change()["n3"] == "dead",
        "n3 is dead to the others",
    )
    for node in (one, two):
        assert node.status()["phase"] == "distributed"
        wait_until(
            lambda node=node: node.request("POST", "/hit/page").status == 200, "it takes writes"
        )
    two.kill()
    wait_until(lambda: one.status()["phase"] == "partitioned", "n1 is alone")
    refused = one.as_operator("POST", "/hit/page")
    assert (refused.status, refused.body["definite"]) == (503, True)
    assert refused.body["error"] == "no quorum: 1 of 3 voters are reachable"
    two.start()
    three.start()
    wait_until(lambda: all(n.is_ready() for n in nodes.nodes), "all are back")
    assert {node.status()["phase"] for node in nodes.nodes} == {"distributed"}
    assert one.request("POST", "/hit/page").status == 200

    three.stop()
    secret = tmp_path / "secret"
    secret.write_text("that nobody else has\n")
    three.start("--cluster-secret-file", str(secret))
    told = "uses a different cluster secret\n"
    wait_until(
        lambda: told in three.log, "its log says what keeps it out, and nothing of addresses"
    )
