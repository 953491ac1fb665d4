"""Real nodes with the seeds of the generated files found one cluster, and only one.

Each generated host name stands for a port on the loopback address.
"""

import re
from contextlib import contextmanager

import pytest

from somac.cli import run_command
from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Seats {
    memory { buyers: Map<String, String> [persistent] }
    scale { replicas: 3, consistency: LEVEL, tolerance: 1 }
    on buy(seat: String) [PUT "/seats/{seat}"] { buyers.set(seat, "ann") }
    on sold() [GET "/seats"] { buyers.keys }
}
"""


@pytest.fixture(scope="module")
def deployed(tmp_path_factory):
    packages = {}

    @contextmanager
    def deployed(platform, consistency="strong"):
        if consistency not in packages:
            source = PROGRAM.replace("LEVEL", consistency)
            packages[consistency] = build(source, tmp_path_factory.mktemp(consistency))
        folder, package = tmp_path_factory.mktemp(platform), packages[consistency]
        program = str(package.parent / "nodes.cell")
        assert run_command(["deploy", platform, program, "-o", str(folder)]) == 0
        text = (folder / f"{platform}.yaml").read_text()
        (seeds,) = re.findall(r"SOMA_SEEDS(?::|\s+value:) (\S+)", text)
        with Cluster(package, folder) as cluster:
            nodes = [cluster.add(name=re.split("[.:]", seed)[0]) for seed in seeds.split(",")]
            for node in nodes:
                node.environment = {"SOMA_SEEDS": ",".join(map(address_of, nodes))}
                node.options = ("--advertise", "127.0.0.1")
            yield cluster

    return deployed


def address_of(node):
    return f"127.0.0.1:{node.port}"


def waits_for(node, *seeds):
    """Return whether a node is unready, and names exactly these seeds as the reason."""
    if node.is_ready():
        return False
    try:
        reason = str(node.request("GET", "/__soma/ready").body)
    except OSError:
        return False
    named = re.findall(r"(127\.0\.0\.1:\d+) \((?!no response)", reason)
    return named == [*map(address_of, seeds)] and f"SOMA_SEEDS={address_of(node)}" in reason


def sell(node):
    wait_until(lambda: node.request("PUT", "/seats/12A").status == 200, "the seat is sold")


def has_the_sale(node):
    return node.is_ready() and "12A" in str(node.request("GET", "/seats").body)


def soak(*values):
    return pytest.param(*values, marks=pytest.mark.soak)


@pytest.mark.parametrize(
    ("platform", "consistency", "lost", "is_removed"),
    [
        ("kubernetes", "strong", 0, True),
        soak("compose", "eventual", 0, True),
        soak("compose", "strong", 0, False),
        soak("kubernetes", "eventual", 0, False),
        soak("compose", "strong", 1, True),
        soak("kubernetes", "strong", 2, False),
    ],
)
def test_a_replaced_node_joins_its_cluster(deployed, platform, consistency, lost, is_removed):
    with deployed(platform, consistency) as cluster:
        first, second, third = nodes = cluster.nodes
        first.start()
        wait_until(lambda: waits_for(first, second, third), "the first seed waits for both")
        third.start()
        wait_until(lambda: waits_for(first, second), "an empty majority is not enough")
        second.start()
        for node in nodes:
            node.wait_ready()
        if consistency == "strong":
            cluster.all_vote()
        victim, witness = nodes[lost], nodes[lost - 1]
        name = witness.status()["cluster"]
        sell(witness)
        assert victim.stop() == 0
        victim.wipe()
        if is_removed:
            wait_until(lambda: witness.observe_change()[victim.name] == "left", "it has left")
            assert run_command(["cluster", "remove", address_of(witness), victim.name]) == 0
            for node in (witness, nodes[lost - 2]):
                wait_until(
                    lambda node=node: victim.name not in node.observe_change(), "it is removed"
                )
        victim.start()
        wait_until(lambda: has_the_sale(victim), "the replacement has the data")
        assert victim.status()["cluster"] == name


def test_the_way_out_founds_a_cluster_that_needs_no_seed_again(deployed):
    with deployed("compose") as cluster:
        first = cluster.nodes[0]
        shared, first.environment = first.environment, {"SOMA_SEEDS": address_of(first)}
        first.start()
        first.wait_ready()
        name = first.status()["cluster"]
        first.kill()
        first.environment = shared
        first.start()
        first.wait_ready()
        assert first.status()["cluster"] == name


def test_a_node_that_was_to_join_founds_a_cluster_only_if_it_is_told_to(deployed):
    with deployed("compose") as cluster:
        node = cluster.nodes[1]
        node.start()
        wait_until(lambda: "cannot link" in node.log, "it dials its seeds")
        node.kill()
        node.environment = {}
        node.start()
        assert node.process.wait(30) == 1
        assert f"SOMA_SEEDS=localhost:{node.port}" in node.log
        node.environment = {"SOMA_SEEDS": f"localhost:{node.port}"}
        node.start()
        node.wait_ready()


@pytest.mark.parametrize("way_out", ["start the seeds", soak("name only itself")])
def test_restored_data_founds_a_cluster_only_if_no_seed_can_have_one(deployed, tmp_path, way_out):
    with deployed("compose") as cluster:
        first, second, third = cluster.nodes
        original = cluster.add()
        original.start()
        original.wait_ready()
        sell(original)
        backup = str(tmp_path / "backup")
        assert run_command(["backup", address_of(original), "-o", backup]) == 0
        original.kill()
        assert run_command(["restore", backup, "--data", str(first.data)]) == 0
        second.start()
        wait_until(lambda: "cannot link" in second.log, "the empty seed is dialling")
        first.start()
        assert first.process.wait(30) == 1
        assert f"whether a cluster exists at {address_of(third)}:" in first.log
        if way_out == "start the seeds":
            third.start()
            wait_until(lambda: "cannot link" in third.log, "the last seed is dialling")
        else:
            first.environment = {"SOMA_SEEDS": address_of(first)}
        first.start()
        wait_until(lambda: has_the_sale(first), "the restored node serves")


@pytest.mark.parametrize(
    ("consistency", "choice"), [("strong", "--discard-local"), ("eventual", "--merge")]
)
def test_restored_data_founds_no_second_cluster(deployed, tmp_path, consistency, choice):
    with deployed("compose", consistency) as cluster:
        first, second, _ = cluster.nodes
        for node in cluster.nodes:
            node.start()
        for node in cluster.nodes:
            node.wait_ready()
        sell(first)
        backup = str(tmp_path / "backup")
        assert run_command(["backup", address_of(first), "-o", backup]) == 0
        first.kill()
        first.wipe()
        assert run_command(["restore", backup, "--data", str(first.data)]) == 0
        first.start()
        assert first.process.wait(60) == 1
        assert f"a cluster is running at {address_of(second)}" in first.log
        assert f"use {choice}" in first.log
        first.start(choice)
        wait_until(lambda: has_the_sale(first), "the restored node has joined")
        assert first.status()["cluster"] == second.status()["cluster"]


def test_two_nodes_that_each_list_themselves_first_found_one_cluster(deployed):
    with deployed("compose") as cluster:
        pair = cluster.nodes[:2]
        for node, other in (pair, pair[::-1]):
            node.environment = {"SOMA_SEEDS": f"{address_of(node)},{address_of(other)}"}
            node.start()
        for node in pair:
            node.wait_ready()
        assert pair[0].status()["cluster"] == pair[1].status()["cluster"]
