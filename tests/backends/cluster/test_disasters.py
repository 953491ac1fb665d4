"""The commands of docs/reference/disaster-recovery.md, run against real nodes."""

import re
import shlex
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.clusters import Cluster, ClusterNode
from tests.support.commands import Done, run_soma
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MakeCluster = Callable[[str], Cluster]
PAGE = ROOT / "docs" / "reference" / "disaster-recovery.md"


def commands(title: str) -> list[str]:
    """The commands of a block of the page."""
    (body,) = re.findall(rf"^```sh {title}\n(.*?)^```$", PAGE.read_text(), re.M | re.S)
    return str(body).splitlines()


def run_documented(line: str, **replaced: str) -> Done:
    """Runs a `soma` command of the page, with the places of the test."""
    words = [replaced.get(re.sub(r"\W", "_", word), word) for word in shlex.split(line)]
    assert words[0] == "soma"
    return run_soma(*words[1:])


def options(line: str, *known: str) -> list[str]:
    """Return the options of a `soma serve` in the guide, beyond those that all test nodes get."""
    words = line.split()
    return [w for at, w in enumerate(words) if at > 2 and not {w, words[at - 1]} & set(known)]


def three(nodes: Cluster) -> tuple[ClusterNode, ClusterNode, ClusterNode]:
    one, two, three = nodes.of(3)
    nodes.all_vote()
    return one, two, three


def test_one_node_recovers_after_losing_the_majority(cluster: MakeCluster) -> None:
    nodes = cluster("strong")
    one, two, lost = three(nodes)
    for key in range(5):
        assert one.request("POST", f"/put/k{key}/{key}").status == 200
    wait_until(
        lambda: one.status()["consensus"]["applied"] == two.status()["consensus"]["applied"], ""
    )
    status, asking, doing = commands("recover")
    place = {"n1_8080": one.bus}
    early = run_documented(doing, **place)
    assert (early.code, "which is a majority" in early.err) == (1, True), early.err
    before = one.status()["cluster"]
    two.kill()
    lost.kill()
    wait_until(lambda: one.status()["consensus"]["present"] == 1, "n1 misses them")
    wait_until(
        lambda: set(one.observe_change().values()) == {"alive", "dead"}, "n1 takes them for dead"
    )
    shown = run_documented(status, **place).out.splitlines()[0]
    assert shown == "1 of 3: rejecting writes, no quorum"
    saved = run_documented(f"soma backup {one.bus} -o {one.data.parent / 'outage.json'}")
    assert (saved.code, "may lack the latest writes" in saved.err) == (0, True)
    asked = run_documented(asking, **place)
    assert asked.code == 1
    assert doing.partition("--lost")[2] in asked.err
    assert one.status()["cluster"] == before
    half = run_documented(doing.rpartition(" --lost")[0], **place)
    assert (half.code, one.status()["cluster"]) == (1, before)

    done = run_documented(doing, **place)
    assert done.code == 0, done.err
    wait_until(lambda: "starting a new cluster with" in one.log, "n1 says so")
    one.wait_ready()
    assert one.status()["cluster"] != before
    assert one.request("POST", "/put/new/1").status == 200
    assert set(one.get("/all")) == {"new", *(f"k{key}" for key in range(5))}
    assert one.post("/number")["result"] > 2**42
    two.wipe()
    two.start("--join", one.bus)
    two.wait_ready()
    assert two.get("/look/k3")["result"] == 3
    assert one.stop() == 0
    one.start()
    one.wait_ready()
    assert one.get("/look/new")["result"] == 1


def test_a_node_without_a_majority_names_the_members_and_the_remedies(cluster: MakeCluster) -> None:
    nodes = cluster("strong")
    first, second = nodes.of(2)
    nodes.all_vote()
    command = f"soma cluster recover localhost:{first.port}"
    hint = (
        f"no majority without 'n2' (localhost:{second.port}): restart it with its data directory, "
        f"or, if it is gone for good, run `{command}`"
    )

    def is_reported() -> bool:
        with suppress(OSError):  # it is starting
            return hint in str(first.request("GET", "/__soma/ready").body)
        return False

    assert second.stop() == 0
    wait_until(is_reported, "n1 misses n2")
    wait_until(lambda: hint in first.log, "n1 logs it")
    assert first.stop() == 0
    first.start()
    wait_until(is_reported, "n1 misses n2 after a restart")
    assert "--join" not in first.log
    second.start()
    first.wait_ready()
    nodes.all_vote()

    second.kill()
    wait_until(
        lambda: first.observe_change()["n2"] != "alive" and is_reported(), "n1 misses n2 again"
    )
    assert "repeat the command with --lost n2" in run_documented(command).err
    assert run_documented(f"{command} --lost n2").code == 0
    wait_until(lambda: "starting a new cluster with" in first.log, "n1 restarts")
    first.wait_ready()


def test_a_damaged_node_is_rebuilt_by_the_others(cluster: MakeCluster) -> None:
    nodes = cluster("strong")
    one, two, _ = three(nodes)
    assert one.request("POST", "/put/pen/3").status == 200
    assert (
        "every node stores all strong memory"
        in run_documented(f"soma cluster status {two.bus}").out
    )
    two.stop()
    file = two.data / "soma.db"
    file.write_bytes(b"x" * file.stat().st_size)
    two.start()
    assert two.process is not None
    assert two.process.wait(60) == 1
    move, serve = commands("rebuild")
    assert move.startswith("mv n2/data ")
    two.data.rename(two.data.with_suffix(".damaged"))
    given = options(serve, "-p", "--data", "--node-id")
    assert given == ["--join", "n1:8080"]
    two.start("--join", one.bus)
    two.wait_ready()
    assert two.get("/look/pen")["result"] == 3


def test_missing_data_is_restored_from_a_backup(cluster: MakeCluster, tmp_path: Path) -> None:
    nodes = cluster("strong")
    one = nodes.grow()
    assert one.request("POST", "/put/lost/7").status == 200
    backup = tmp_path / "monday.json"
    assert run_documented(f"soma backup {one.bus} -o {backup}").code == 0
    assert one.request("POST", "/drop/lost").status == 200
    assert one.request("POST", "/put/after/1").status == 200
    beside = nodes.add(name="monday")
    run_soma("restore", backup, "--data", beside.data).check()
    beside.start()
    beside.wait_ready()
    assert beside.get("/look/lost")["result"] == 7
    (put_back,) = commands("put-back")
    program = nodes.package.parent / "nodes.cell"
    files = {"monday_json": str(backup), "app_cell": str(program)}
    run_documented(put_back, localhost_8080=one.bus, **files).check()
    assert one.get("/look/lost")["result"] == 7
    assert set(one.get("/all")) == {"lost", "after"}
    assert beside.observe_change().keys() == {"monday"}
    assert one.observe_change().keys() == {"n1"}
