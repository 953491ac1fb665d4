"""Cluster identity on real nodes: which belong together, which do not, and node replacement."""

import json
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.clusters import Cluster, ClusterNode, build
from tests.support.commands import run_soma
from tests.support.nodes import Response
from tests.support.soak_cases import ci_keeps
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MakeCluster = Callable[[str], Cluster]


def look(node: ClusterNode, key: str) -> object:
    return node.request("GET", f"/look/{key}").body.get("result")


@pytest.mark.parametrize("consistency", ci_keeps(["eventual", "strong"], "strong"))
def test_an_address_can_be_reused_by_another_cluster(
    consistency: str, cluster: MakeCluster
) -> None:
    nodes = cluster(consistency)
    one, gone = nodes.of(2)
    other = nodes.add(name="o1")
    other.start()
    other.wait_ready()
    assert one.request("POST", "/put/who/1").status == 200
    assert other.request("POST", "/put/who/2").status == 200
    gone.kill()
    new = nodes.add(name="o2", port=gone.port)
    new.start("--join", other.bus)
    new.wait_ready()
    names = [node.status()["cluster"] for node in (one, other)]
    assert names[0] != names[1] == new.status()["cluster"]
    said = f"'n1' belongs to the cluster {names[0]}, 'o2' to {names[1]}"
    wait_until(lambda: said in one.log, "the member says who is there")
    wait_until(lambda: said in new.log, "and the stranger who has dialled")
    assert one.observe_change().keys() == {"n1", "n2"}
    assert new.observe_change() == other.observe_change() == {"o1": "alive", "o2": "alive"}
    assert (look(new, "who"), look(other, "who")) == (2, 2)
    if consistency == "eventual":
        assert look(one, "who") == 1
    shown = run_soma("cluster", "status", new.bus)
    assert f"cluster {names[1]}\n" in shown.out
    assert json.loads(run_soma("cluster", "status", new.bus, "--json").out)["cluster"] == names[1]


def test_a_node_that_has_not_joined_yet_serves_no_requests(
    cluster: MakeCluster, package: Callable[[str], Path]
) -> None:
    nodes = cluster("eventual")
    one = nodes.grow()
    misfit, lost = nodes.add(name="misfit"), nodes.add(name="lost")
    misfit.package = package("strong")
    misfit.start("--join", one.bus)
    lost.start("--join", "127.0.0.1:9")  # nobody listens there
    wait_until(lambda: "incompatible program" in misfit.log, "it is told why")
    wait_until(lambda: "cannot link with" in lost.log, "it has tried")
    for node, reason in (
        (misfit, f"{one.bus} rejected this node: "),
        (lost, "no member has responded"),
    ):
        ready = node.request("GET", "/__soma/ready")
        assert ready.status == 503
        assert ready.body["reason"].startswith(f"joining: {reason}")
        called = node.as_operator("POST", "/put/a/1")
        assert (called.status, called.body["definite"]) == (503, True)
        assert reason in called.body["error"]
        wait_until(lambda node=node: "not ready: joining: " in node.log, "its log says so, too")
        assert node.stop() == 0
    lost.start()
    assert lost.process.wait(timeout=60) == 1
    lost.environment = {"SOMA_SEEDS": f"localhost:{lost.port}"}
    lost.start()
    lost.wait_ready()
    assert lost.request("POST", "/put/a/1").status == 200


def test_a_program_without_replicas_cannot_join_a_cluster(
    cluster: MakeCluster, tmp_path: Path
) -> None:
    nodes = cluster("eventual")
    one = nodes.grow()
    source = "cell Pay { memory { log: Map<String, Int> [persistent] } SCALE on get() { log.len } }"
    for scale, said in (
        ("", "no cell has a `scale` section"),
        ("scale { replicas: 1 }", "`scale` declares `replicas: 1`"),
    ):
        node = nodes.add()
        node.package = build(source.replace("SCALE", scale), tmp_path / f"build-{node.name}")
        node.start("--join", one.bus)
        assert node.process is not None
        assert node.process.wait(timeout=60) == 1
        assert f"error: this program cannot join a cluster: {said}" in node.log
        assert "remove --join" in node.log
        node.start()
        node.wait_ready()


@pytest.mark.parametrize(("consistency", "end"), [("eventual", "kill"), ("strong", "stop")])
def test_a_bootstrap_node_that_lost_its_disk_finds_its_cluster(
    consistency: str, end: str, cluster: MakeCluster
) -> None:
    nodes = cluster(consistency)
    one = nodes.grow()
    two, three = nodes.add(), nodes.add()
    for node, seed in ((two, one), (three, two)):
        node.start("--join", f"127.0.0.1:{seed.port}")  # the HTTP port, as in the manual
        node.wait_ready()
    nodes.settle()
    if consistency == "strong":
        wait_until(lambda: len(two.status()["consensus"]["voters"]) == 3, "three voters")
    assert two.request("POST", "/put/a/1").status == 200
    ids = [node.post("/number")["result"] for node in nodes.nodes for _ in range(3)]
    one.kill() if end == "kill" else one.stop()
    one.wipe()
    one.start()  # as ever
    early: list[Response] = []

    def answers() -> bool:
        with suppress(OSError):
            early.append(one.request("POST", "/number"))
        return bool(early)

    wait_until(answers, "it answers a client who waits for it from the beginning")
    ids += [answer.body["result"] for answer in early if answer.status == 200]
    wait_until(lambda: "lists this node as a member" in one.log, "it is missed")
    wait_until(lambda: one.is_ready() and look(one, "a") == 1, "it has its data again")
    nodes.settle()
    assert one.status()["cluster"] == two.status()["cluster"]
    ids += [node.post("/number")["result"] for node in nodes.nodes for _ in range(3)]
    assert len(set(ids)) == len(ids)


def test_a_founder_that_lost_its_generated_id_rejoins_and_is_ready(cluster: MakeCluster) -> None:
    nodes = cluster("causal")
    one, two = nodes.add(name="nmyij0qbq-a258"), nodes.add(name="n2")
    for node, options in ((one, ()), (two, ("--join", one.bus))):
        node.start(*options)
        node.wait_ready()
    assert two.request("POST", "/put/a/1").status == 200
    assert one.stop() == 0
    one.wipe()
    one.name = "nmyij13w0-c73d"
    one.start()
    wait_until(lambda: one.is_ready() and look(one, "a") == 1, "it has its data again")


def test_a_node_that_recovers_the_quorum_is_not_claimed_by_a_survivor(cluster: MakeCluster) -> None:
    one, survivor, *lost = cluster("strong").of(4)
    wait_until(lambda: len(one.status()["consensus"]["voters"]) == 4, "four voters")
    assert one.request("POST", "/put/a/1").status == 200
    for node in lost:
        node.kill()
    command = "cluster", "recover", one.bus, *(f"--lost={node.name}" for node in lost)
    wait_until(lambda: run_soma(*command).code == 0, "the quorum is missed")
    wait_until(lambda: f"'{survivor.name}' belongs to" in one.log, "the survivor dials it")
    wait_until(lambda: one.is_ready() and look(one, "a") == 1, "it serves its data")


def test_a_wiped_bootstrap_node_with_strong_writes_explains_how_to_rejoin(
    cluster: MakeCluster,
) -> None:
    """No peer was up to recognize it when it restarted, and strong memory cannot be merged."""
    nodes = cluster("strong")
    one, two, three = nodes.of(3)
    wait_until(lambda: len(two.status()["consensus"]["voters"]) == 3, "three voters")
    assert two.request("POST", "/put/a/1").status == 200
    for node in (one, two, three):
        node.kill()
    one.wipe()
    one.start()
    one.wait_ready()
    assert one.request("POST", "/put/a/2").status == 200
    two.start()
    three.start()
    said = "has lost its data and started a new cluster: rejoin with --join "
    wait_until(lambda: said in one.log and said in two.log + three.log, "both sides say what helps")
    wait_until(lambda: not one.is_ready(), "clients had better ask the others")
    assert "which has lost its data" in one.request("GET", "/__soma/ready").body["reason"]
    for request in (("POST", "/put/a/3"), ("GET", "/look/a")):
        refused = one.as_operator(*request)  # what it took now would be lost
        assert (refused.status, refused.body["definite"]) == (503, True)
        assert "which has lost its data" in refused.body["error"]
    wait_until(lambda: two.is_ready() and look(two, "a") == 1, "the two are a majority")
    assert one.stop() == 0
    one.start("--join", two.bus, "--discard-local")
    wait_until(lambda: one.is_ready() and look(one, "a") == 1, "it has the data of its cluster")


@pytest.mark.parametrize("consistency", ci_keeps(["eventual", "strong"], "eventual"))
def test_a_restored_cluster_rejects_nodes_of_the_old_one(
    consistency: str, cluster: MakeCluster, tmp_path: Path
) -> None:
    nodes = cluster(consistency)
    one, old = nodes.of(2)
    assert one.request("POST", "/put/a/1").status == 200
    file = tmp_path / "backup"
    assert run_soma("backup", one.bus, "-o", str(file)).code == 0
    one.kill()
    assert old.stop() == 0
    new = nodes.add(name="new")
    assert run_soma("restore", str(file), "--data", str(new.data)).code == 0
    new.start()
    new.wait_ready()
    assert look(new, "a") == 1
    old.start("--join", new.bus)
    wait_until(lambda: "'new' to new-" in old.log, "it is told why")
    assert new.observe_change() == {"new": "alive"}
    if consistency == "strong":  # alone it is no use, and tells what to do
        helps = "to join that cluster, start with an empty data directory"
        wait_until(
            lambda: helps in old.request("GET", "/__soma/ready").body["reason"], "it says so"
        )


def test_a_node_with_a_new_id_replaces_its_predecessor(cluster: MakeCluster) -> None:
    nodes = cluster("eventual")
    one, two, old = nodes.of(3)
    assert one.request("POST", "/put/a/1").status == 200
    old.kill()
    nodes.nodes.remove(old)
    new = nodes.add(name="new", port=old.port)
    new.start("--join", one.bus)
    new.wait_ready()
    wait_until(
        lambda: one.observe_change().keys() == {"n1", "n2", "new"},
        "the old one is no member any more",
    )
    assert "node 'new' replaces 'n3'" in one.log + two.log
    two.kill()
    assert one.get("/all") == ["a"]  # no owner of any key is missing


def test_a_copy_of_a_members_data_serves_no_requests(tmp_path: Path) -> None:
    source = """cell Notes {
        memory { notes: Map<String, Int> [persistent] }
        scale { replicas: 3, consistency: eventual }
        on put(key: String, n: Int) { notes.set(key, n) }
        on look(key: String) { let row: Any = notes.get(key)  row ?? "nothing" }
    }"""
    long_timeouts = '[package]\nname = "nodes"\n'  # the first process may be slow to answer probes
    with Cluster(build(source, tmp_path / "build", long_timeouts), tmp_path) as nodes:
        one, two = nodes.of(2)
        assert two.request("POST", "/put/a/1").status == 200
        wait_until(lambda: look(one, "a") == 1, "n1 hears of it")
        two.kill()
        copy = nodes.add(name="copy")
        shutil.copytree(two.data, copy.data)
        two.start()
        two.wait_ready()
        wait_until(lambda: one.status()["members"][1]["linked"], "n2 is back")
        copy.name = two.name
        copy.start()
        wait_until(lambda: "is in use by another process" in copy.log, "it is told why")
        called = copy.request("POST", "/put/a/2")
        assert (called.status, called.body["definite"]) == (503, True)
        ready = copy.request("GET", "/__soma/ready")
        assert ready.body["reason"].endswith(
            "the id 'n2' is in use by another process: "
            "stop that process, or start this one with an empty data directory and another id"
        )
        assert (look(one, "a"), look(two, "a")) == (1, 1)
        assert one.log.count("is in use by another process") == 1  # though it knocks every second
