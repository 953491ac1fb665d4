"""Which nodes a real cluster admits, and which addresses a node will not listen on."""

import socket
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from somart.core.protocols.wire.cluster_options import TlsFiles
from tests.backends.cluster_unit.authority import Authority
from tests.support.clusters import Cluster
from tests.support.commands import run_soma
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MakeCluster = Callable[[str], Cluster]


def secret(folder: Path, name: str) -> str:
    file = folder / name
    file.write_text(f"{name}-" * 8, encoding="utf-8")
    return str(file)


def test_a_peer_with_a_wrong_secret_has_no_access(cluster: MakeCluster, tmp_path: Path) -> None:
    nodes = cluster("eventual")
    ours = secret(tmp_path, "ours")
    one = nodes.grow("--cluster-secret-file", ours)
    one.request("POST", "/put/a/1")
    stranger = nodes.add(name="stranger")
    wrong = secret(tmp_path, "wrong")
    stranger.start("--join", one.bus, "--cluster-secret-file", wrong)
    wait_until(lambda: "cannot link with" in stranger.log, "it is refused")
    wait_until(lambda: one.log.count("bus: rejected 127.0.0.1") >= 1, "and that is told")
    ready = stranger.request("GET", "/__soma/ready")
    assert ready.status == 503
    assert ready.body["reason"] == f"joining: {one.bus} uses a different cluster secret"
    assert one.observe_change() == {"n1": "alive"}
    assert stranger.observe_change() == {"stranger": "alive"}
    stranger.stop()

    without = run_soma("cluster", "status", one.bus)
    assert without.code == 1
    assert "n1" not in without.out + without.err.replace(one.bus, "")
    assert run_soma("cluster", "status", one.bus, "--secret-file", ours).code == 0


def options(files: TlsFiles) -> list[str]:
    """Those of a node, and of the commands that ask one."""
    words = ("--tls-cert", str(files.certificate)), ("--tls-key", str(files.key))
    return [word for pair in words for word in pair] + ["--tls-ca", str(files.authority)]


def test_a_peer_with_an_untrusted_certificate_has_no_access(
    cluster: MakeCluster, tmp_path: Path
) -> None:
    nodes = cluster("eventual")
    ours, theirs = Authority(tmp_path, "ours"), Authority(tmp_path, "theirs")
    one = nodes.grow(*options(ours.node("n1")))
    two = nodes.grow(*options(ours.node("n2")))
    nodes.settle()
    one.request("POST", "/put/a/1")
    wait_until(lambda: two.get("/look/a")["result"] == 1, "n2 hears of it")

    foreign = theirs.node("stranger")
    forged = replace(foreign, authority=ours.file)  # it believes us, but we did not sign it
    for files in (foreign, forged):
        told = one.log.count("bus: rejected 127.0.0.1: TLS handshake failed")
        stranger = nodes.add(name=f"stranger-{told}")
        stranger.start("--join", one.bus, *options(files))
        wait_until(lambda node=stranger: "cannot link with" in node.log, "it is refused")
        wait_until(
            lambda n=told: one.log.count("bus: rejected 127.0.0.1: TLS handshake failed") > n,
            "that is told",
        )
        assert stranger.log.count("cannot link with") == 1  # however often it has tried
        ready = stranger.request("GET", "/__soma/ready")
        assert ready.status == 503
        assert ready.body["reason"].startswith(
            (
                f"joining: {one.bus}: TLS handshake failed",
                f"joining: {one.bus} closed the connection; it may not trust "
                "this node's certificate",
            )
        )
        assert stranger.observe_change() == {stranger.name: "alive"}
        stranger.stop()
    assert one.observe_change() == two.observe_change() == {"n1": "alive", "n2": "alive"}

    asked = ("cluster", "status", one.bus)
    for given in ((), options(foreign), options(forged)):
        refused = run_soma(*asked, *given)
        assert (refused.code, refused.out) == (1, "")
        assert "n2" not in refused.err
    shown = run_soma(*asked, *options(ours.node("client")))
    assert shown.code == 0, shown.err
    assert "n2" in shown.out


@pytest.mark.usefixtures("own_network")
def test_an_unprotected_bus_listens_only_on_loopback(cluster: MakeCluster, tmp_path: Path) -> None:
    nodes = cluster("eventual")
    node = nodes.add(options=("--host", "0.0.0.0", "--advertise", "127.0.0.2"))
    advertised = ("127.0.0.2", node.port + 2)
    node.start()
    node.wait_ready()
    assert "loopback only: no secret or TLS is configured; before other machines can" in node.log
    assert [member["address"] for member in node.status()["members"]] == [node.bus]
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(advertised)
    node.stop()
    for allowed in (("--insecure",), ("--cluster-secret-file", secret(tmp_path, "ours"))):
        node.start(*allowed)
        node.wait_ready()
        assert node.status()["members"][0]["address"] == f"127.0.0.2:{node.port + 2}"
        socket.create_connection(advertised).close()
        node.stop()


@pytest.mark.usefixtures("own_network")
@pytest.mark.parametrize("peers", ["members", "seeds"])
def test_a_node_with_peers_does_not_start_unprotected(cluster: MakeCluster, peers: str) -> None:
    nodes = cluster("eventual")
    if peers == "members":
        node = nodes.of(2)[0]
        node.stop()
    else:
        node = nodes.add()
        node.environment = {"SOMA_SEEDS": f"{node.bus},{nodes.add().bus}"}
    node.start("--host", "0.0.0.0")
    assert node.process is not None
    assert node.process.wait(timeout=60) == 1
    assert "the bus on 0.0.0.0 would accept unauthenticated connections" in node.log


def test_remote_clients_cannot_see_the_cluster_status(
    own_network: str, cluster: MakeCluster
) -> None:
    """The page of the members is for this machine only, like the status page."""
    nodes = cluster("eventual")
    here = nodes.add()
    here.start("--host", "0.0.0.0", "--insecure")
    here.wait_ready()
    far = nodes.add(name="far", port=here.port, host=own_network)
    assert far.request("GET", "/__soma/cluster").status == 403
    assert far.request("GET", "/__soma/ready").status == 200
    assert here.status()["members"][0]["id"] == "n1"
