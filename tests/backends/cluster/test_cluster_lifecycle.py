"""Real nodes join, discover each other, die, and return with or without their data."""

import json
import re
import signal
from collections.abc import Callable

import pytest

from tests.support.clusters import Cluster, ClusterNode
from tests.support.commands import run_soma
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MakeCluster = Callable[[str], Cluster]


def look(node: ClusterNode, key: str) -> object:
    return node.request("GET", f"/look/{key}").body.get("result")


def hits(node: ClusterNode, key: str) -> object:
    return node.request("GET", f"/hits_of/{key}").body.get("result")


def test_two_nodes_share_writes_and_membership(cluster: MakeCluster) -> None:
    nodes = cluster("eventual")
    one, two = nodes.of(2)
    one.request("POST", "/put/a/1")
    two.request("POST", "/put/b/2")
    for node in (one, two):
        wait_until(lambda node=node: (look(node, "a"), look(node, "b")) == (1, 2), "both writes")
    status = two.status()
    assert (status["node"], status["leader"], status["term"]) == ("n2", "n1", None)
    assert {"id", "address", "status"} <= status["members"][0].keys()
    wait_until(lambda: two.status()["phase"] == "distributed", "compared with all")
    assert re.search(r"cluster: node 'n2' \(2 nodes, leader: no\)", two.log)
    assert re.search(r"cluster: node 'n1' \(2 nodes, leader: yes\)", one.log)
    state = one.request("GET", "/__soma/state").body
    assert [member["status"] for member in state["nodes"]] == ["alive", "alive"]
    assert state["verdict"]["text"] == "Serving requests. All 2 nodes are up."

    shown = run_soma("cluster", "status", one.bus)
    assert shown.code == 0
    assert re.search(r"^n2 +alive +localhost:\d+ +ready", shown.out, re.M), shown.out
    as_json = run_soma("cluster", "status", f"localhost:{one.port}", "--json")
    assert json.loads(as_json.out)["node"] == "n1"

    refused = run_soma("cluster", "remove", one.bus, "n2")
    assert refused.code == 1
    assert "'n2' is alive" in refused.err
    assert two.stop() == 0
    wait_until(lambda: one.observe_change()["n2"] == "left", "n2 has left")
    assert run_soma("cluster", "remove", one.bus, "n2").code == 0
    assert one.observe_change() == {"n1": "alive"}


def test_a_killed_node_rejoins_with_or_without_its_data(cluster: MakeCluster) -> None:
    nodes = cluster("eventual")
    one, two, three = nodes.of(3)
    for node in (one, two, three):
        assert node.request("POST", "/hit/page").status == 200
        node.request("POST", f"/put/{node.name}/1")
    wait_until(lambda: hits(two, "page") == 3, "all hits are at n2")
    ids = {node.post("/number")["result"] for node in (one, two, three) for _ in range(3)}
    for wiped in (False, True):
        two.kill()
        if wiped:
            two.wipe()
        one.request("POST", "/hit/page")
        three.request("POST", "/drop/n1")
        three.request("POST", f"/put/wiped-{wiped}/1")
        wait_until(lambda: one.observe_change()["n2"] == "dead", "n2 is dead")
        two.start("--join", one.bus) if wiped else two.start()
        two.wait_ready()
        expected = 4 + wiped
        wait_until(lambda expected=expected: hits(two, "page") == expected, "n2 counts all hits")
        wait_until(lambda: look(two, "n1") == "nothing", "n2 forgot what was deleted")
        assert look(two, f"wiped-{wiped}") == 1
        assert two.request("POST", "/put/n2/2").status == 200
        wait_until(lambda: look(one, "n2") == 2, "n2 is heard again")
        ids |= {two.post("/number")["result"]}
        nodes.settle()
    assert len(ids) == 11


def test_a_suspended_node_is_declared_dead_and_recovers(cluster: MakeCluster) -> None:
    nodes = cluster("eventual")
    one, two, three = nodes.of(3)
    two.signal(signal.SIGSTOP)  # its links stay open: only silence tells
    one.request("POST", "/hit/page")
    wait_until(
        lambda: one.observe_change()["n2"] == three.observe_change()["n2"] == "dead", "n2 is dead"
    )
    three.request("POST", "/hit/page")
    assert three.status()["phase"] == "partitioned"
    two.signal(signal.SIGCONT)
    two.request("POST", "/hit/page")
    for node in nodes.nodes:
        wait_until(lambda node=node: hits(node, "page") == 3, f"{node.name} counts three")
    nodes.settle()


def test_a_client_reads_its_writes_on_any_node_with_its_token(cluster: MakeCluster) -> None:
    nodes = cluster("causal")
    one, two = nodes.of(2)
    for number in range(20):
        written = one.request("POST", f"/put/k/{number}")
        token = written.headers["Soma-Token"]
        read = two.request("GET", "/look/k", Soma_Token=token)
        assert (read.status, read.body) == (200, {"result": number})
    refused = two.request("GET", "/look/k", Soma_Token="nonsense!")
    assert refused.status == 400
    one.signal(signal.SIGSTOP)
    from_the_future = one_more(token)
    late = two.request("GET", "/look/k", Soma_Token=from_the_future)
    one.signal(signal.SIGCONT)
    assert (late.status, late.body["definite"]) == (503, True)
    assert late.headers["Retry-After"] == "1"


def one_more(token: str) -> str:
    """Return the token of a client that has seen one more commit of each node."""
    from base64 import urlsafe_b64decode, urlsafe_b64encode

    import msgspec

    vector = msgspec.msgpack.decode(urlsafe_b64decode(token + "=" * (-len(token) % 4)))
    later = {node: number + 1 for node, number in vector.items()}
    return urlsafe_b64encode(msgspec.msgpack.encode(later)).decode().rstrip("=")


def test_existing_data_is_merged_or_archived_only_on_request(cluster: MakeCluster) -> None:
    nodes = cluster("eventual")
    one = nodes.grow()
    one.request("POST", "/put/ours/1")
    for name, order in (("merging", "--merge"), ("discarding", "--discard-local")):
        guest = nodes.add(name=name)
        guest.start()
        guest.wait_ready()
        assert guest.request("POST", f"/put/{name}/7").status == 200
        guest.stop()

        guest.start("--join", one.bus)
        assert guest.process is not None
        assert guest.process.wait(timeout=60) == 1
        assert "has existing data, 1 entries (Notes.notes: 1): use --merge" in guest.log
        guest.start()  # the rejection changed nothing
        guest.wait_ready()
        assert look(guest, name) == 7
        guest.stop()

        guest.start("--join", one.bus, order)
        guest.wait_ready()
        wait_until(lambda guest=guest: look(guest, "ours") == 1, "it sees the cluster")
        expected = 7 if order == "--merge" else "nothing"
        wait_until(lambda n=name, e=expected: look(one, n) == e, f"n1 sees {expected}")
        numbers = [node.post("/number")["result"] for node in (one, guest) for _ in range(3)]
        assert len(set(numbers)) == len(numbers)
    assert any((nodes.nodes[-1].data / "set-aside-1").iterdir())


def test_a_node_that_cannot_join_logs_why_and_can_be_stopped(cluster: MakeCluster) -> None:
    nodes = cluster("eventual")
    lonely = nodes.add()
    lonely.start("--join", "127.0.0.1:9")  # nobody listens there
    wait_until(lambda: "cannot link with 127.0.0.1:9" in lonely.log, "it has tried")
    ready = lonely.request("GET", "/__soma/ready")
    assert (ready.status, ready.body["reason"]) == (503, "joining: no member has responded yet")
    assert lonely.stop() == 0


def test_a_node_leaves_permanently(cluster: MakeCluster) -> None:
    nodes = cluster("eventual")
    one, two, _ = nodes.of(3)
    two.request("POST", "/put/last/9")
    told = run_soma("cluster", "leave", two.bus)
    assert told.code == 0, told.err
    assert two.process is not None
    assert two.process.wait(timeout=60) == 0
    wait_until(lambda: one.observe_change().keys() == {"n1", "n3"}, "n2 is no member any more")
    assert look(one, "last") == 9
    two.start("--join", one.bus)  # and may come again
    two.wait_ready()
    assert look(two, "last") == 9
