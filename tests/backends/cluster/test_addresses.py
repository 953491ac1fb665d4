"""Real nodes behind NAT, on IPv6, and during the rotation of secrets and certificates.

Host names whose addresses change are tested in `tests/compiler/deploy`.
"""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from tests.backends.cluster.machines import Network
from tests.backends.cluster_unit.authority import Authority
from tests.support.clusters import Cluster, ClusterNode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MakeCluster = Callable[[str], Cluster]
PORT = 8080
OLD, NEW = b"the secret that was known", b"the secret that is to come"


def start(nodes: Cluster, folder: Path, hosts: Sequence[str], listens: str) -> None:
    """All at once with one list of seeds, as `soma deploy` has it; each advertises its host."""
    (folder / "secret").write_bytes(OLD)
    seeds = ",".join(f"[{host}]:{PORT}" if ":" in host else f"{host}:{PORT}" for host in hosts)
    for node, host in zip(nodes.nodes, hosts, strict=True):
        node.environment = {"SOMA_SEEDS": seeds}
        protected = "--cluster-secret-file", str(folder / "secret"), "--dashboard-everywhere"
        node.options = ("--host", listens, "--advertise", host, *protected)
        node.start()
    for node in nodes.nodes:
        node.wait_ready()


def assert_all_hear_each_other(nodes: Cluster, number: int) -> None:
    for node in nodes.nodes:
        wait_until(
            lambda node=node: is_linked(node, len(nodes.nodes) - 1), f"{node.name} has its links"
        )
        assert node.request("POST", f"/put/{node.name}/{number}").status == 200
    for node in nodes.nodes:
        for path in (f"/look/{writer.name}" for writer in nodes.nodes):
            wait_until(lambda node=node, path=path: node.get(path)["result"] == number, path)


def is_linked(node: ClusterNode, others: int) -> bool:
    return sum(bool(one.get("linked")) for one in node.status()["members"]) == others


def test_nodes_behind_nat_use_advertised_addresses(
    cluster: MakeCluster, network: Network, tmp_path: Path
) -> None:
    if shutil.which("nft") is None:
        pytest.skip("the command `nft` is missing (nftables)")
    nodes = cluster("causal")
    for _ in range(3):
        space, outer = network.behind_nat()
        nodes.add(port=PORT, host=outer, namespace=space)
    start(nodes, tmp_path, [node.host for node in nodes.nodes], "0.0.0.0")
    assert_all_hear_each_other(nodes, 1)
    told = {one["address"] for one in nodes.nodes[0].status()["members"]}
    assert told == {node.bus for node in nodes.nodes}


@pytest.mark.may_skip
def test_nodes_on_ipv6_by_address_and_by_name(
    cluster: MakeCluster, network: Network, tmp_path: Path
) -> None:
    nodes = cluster("causal")
    try:
        machines = [network.machine_on_ipv6() for _ in range(2)]
    except OSError as error:
        pytest.skip(f"no IPv6 here: {error}")
    for space, address in machines:
        nodes.add(port=PORT, host=address, namespace=space)
    network.name({"first.example": machines[0][1]})
    start(nodes, tmp_path, ["first.example", machines[1][1]], "::")
    assert_all_hear_each_other(nodes, 1)
    told = {one["address"] for one in nodes.nodes[1].status()["members"]}
    assert told == {"first.example:8082", f"[{machines[1][1]}]:8082"}


def mount(folder: Path, secret: bytes, authorities: bytes, signer: Authority) -> None:
    """Puts files in the place of others as Kubernetes does: a link leads to a new folder."""
    files = signer.node(folder.name)
    fresh = folder / f"version-{len(list(folder.glob('version-*')))}"
    fresh.mkdir(parents=True)
    (fresh / "secret").write_bytes(secret)
    (fresh / "authority").write_bytes(authorities)
    shutil.copy(files.certificate, fresh / "certificate")
    shutil.copy(files.key, fresh / "key")
    (folder / "next").symlink_to(fresh)
    (folder / "next").replace(folder / "mounted")


def test_secrets_and_certificates_rotate_without_a_restart(
    cluster: MakeCluster, tmp_path: Path
) -> None:
    """Links outlast the files, so the other node restarts: it knows nothing but the new ones."""
    nodes = cluster("causal")
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    names = {"--cluster-secret-file": "secret", "--tls-ca": "authority"}
    names |= {"--tls-cert": "certificate", "--tls-key": "key"}
    for node in (nodes.add(), nodes.add()):
        mount(node.folder, OLD, old.file.read_bytes(), old)
        node.options = [f"{word}={node.folder}/mounted/{name}" for word, name in names.items()]
        node.start(*(() if node is nodes.nodes[0] else ("--join", nodes.nodes[0].bus)))
        node.wait_ready()
    both = old.file.read_bytes() + new.file.read_bytes()
    rounds = (
        (OLD + b"\n---\n" + NEW, both, old),
        (NEW + b"\n---\n" + OLD, both, new),
        (NEW, new.file.read_bytes(), new),
    )
    for number, files in enumerate(rounds):
        for node in nodes.nodes:
            mount(node.folder, *files)
        assert_all_hear_each_other(nodes, number)
    other = nodes.nodes[1]
    assert other.stop() == 0
    other.start()
    other.wait_ready()
    assert_all_hear_each_other(nodes, len(rounds))
