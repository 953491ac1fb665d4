"""A compatible version rolls out node by node under load; an incompatible one is rejected."""

import subprocess
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import psycopg
import pytest

from tests.support.clusters import MANIFEST, Cluster, ClusterNode, build
from tests.support.nodes import Response
from tests.support.postgres import needs_postgres
from tests.support.waiting import wait_until

OLD = """
cell Bank {
    memory { accounts: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: strong }
    on add(name: String, amount: Int) {
        accounts.set(name, (accounts.get(name) ?? 0) + amount)
        return note(name)
    }
    on get(name: String) { return accounts.get(name) ?? 0 }
    on noted() { return count_notes() }
}

cell Audit {
    memory { count: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: eventual }
    on note(name: String) { count.set("all", (count.get("all") ?? 0) + 1) }
    on count_notes() { return count.get("all") ?? 0 }
}
"""

NEW = (
    OLD.replace(
        "accounts: Map<String, Int> [persistent]",
        "accounts: Map<String, Int> [persistent]\n owners: Map<String, String> [persistent]\n"
        "past_owners: List<String>",
    )
    .replace(
        "on noted()",
        "on own(name: String, owner: String) { owners.set(name, owner)\n"
        "past_owners.append(owner)\n"
        'return remark(name, owner) }\non owner(name: String) { return owners.get(name) ?? "" }\n'
        "on history() { return past_owners.list() }\n"
        "on remarks() { return all_remarks() }\non noted()",
    )
    .replace(
        "memory { count:",
        "memory { remarks: Map<String, String> [persistent]\n count:",
    )
    .replace(
        "on count_notes()",
        "on remark(name: String, text: String) { remarks.set(name, text) }\n"
        "on all_remarks() { return remarks.keys() }\non count_notes()",
    )
)


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(OLD, tmp_path_factory.mktemp("old"))


@pytest.fixture(scope="module")
def new(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(NEW, tmp_path_factory.mktemp("new"))


def released(version: str, tmp_path: Path) -> Path:
    """Unpack `OLD` as that release's `soma build` has built it, with its runtime."""
    folder = tmp_path / version
    folder.mkdir()
    archive = Path(__file__).with_name("released") / f"{version}.tar.xz"
    subprocess.run(["tar", "-xJf", archive, "-C", folder], check=True)
    return folder


def start_three(cluster: Cluster, database: str) -> Sequence[ClusterNode]:
    if not database:
        cluster.of(3)
        cluster.all_vote()
    while len(cluster.nodes) < 3:
        node = cluster.add(options=("--database", database))
        node.start()
        node.wait_ready()
    return cluster.nodes


class Adders:
    """One client for each node, that adds 1 again and again until the block ends."""

    def __init__(self, nodes: Sequence[ClusterNode]) -> None:
        self.added = [0] * len(nodes)
        self.unclear = [0] * len(nodes)
        self.wrong: list[Response] = []
        self._stopping = threading.Event()
        self._threads = [
            threading.Thread(target=self._add, args=(number, node))
            for number, node in enumerate(nodes)
        ]

    def __enter__(self) -> Adders:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def _add(self, number: int, node: ClusterNode) -> None:
        turn = 0
        key = f"{node.name}-{turn}"
        while not self._stopping.wait(0.01):
            body = {"name": node.name, "amount": 1}
            try:
                answer = node.request("POST", "/add", body, Idempotency_Key=key)
            except OSError:
                continue  # it is being replaced: the same key again
            if answer.status == 200:
                turn += 1
                key = f"{node.name}-{turn}"
                self.added[number] += 1
            elif answer.status in (409, 503, 504):
                self.unclear[number] += answer.status == 504
            else:
                self.wrong.append(answer)


def own(node: ClusterNode, name: str, owner: str) -> None:
    """Writes what only the new version knows."""

    def done() -> bool:
        return node.request("POST", "/own", {"name": name, "owner": owner}).status == 200

    wait_until(done, f"{node.name} writes")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "backend"),
    [
        ("old", "raft"),
        ("0.9.0", "raft"),
        pytest.param("0.9.0", "postgres", marks=needs_postgres),
    ],
)
def test_a_rolling_upgrade_under_load_loses_no_write(
    first: str, backend: str, new: Path, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    database = request.getfixturevalue("database_url") if backend == "postgres" else ""
    package = request.getfixturevalue("old") if first == "old" else released(first, tmp_path)
    with Cluster(package, tmp_path) as cluster:
        nodes = start_three(cluster, database)
        with Adders(nodes) as adders:
            wait_until(lambda: min(adders.added) > 5, "all clients are served")
            for number, node in enumerate(nodes):
                assert node.stop() == 0
                node.package = new
                node.start()
                node.wait_ready()
                own(node, f"k{number}", node.name)
                before = list(adders.added)
                wait_until(
                    lambda before=before: all(
                        now > was for now, was in zip(adders.added, before, strict=True)
                    ),
                    "all clients are served again",
                )
        assert adders.wrong == []
        for node, added in zip(nodes, adders.added, strict=True):
            assert node.get(f"/get/{node.name}") == {"result": added}
        for node in nodes:  # also those that ran the old version while the others wrote
            owners = [node.get(f"/owner/k{n}")["result"] for n in range(3)]
            assert owners == [one.name for one in nodes]
            assert node.get("/history") == owners
            wait_until(lambda node=node: node.get("/remarks") == ["k0", "k1", "k2"], "remarks")
            wait_until(
                lambda node=node: node.get("/noted") == {"result": sum(adders.added)},
                "all is noted",
            )


@pytest.mark.slow
@needs_postgres
@pytest.mark.parametrize("version", ["0.2.0", "0.6.0", "0.8.0"])
def test_the_database_of_an_old_release_opens_once_its_nodes_have_stopped(
    version: str, tmp_path: Path, database_url: str
) -> None:
    confirmed = MANIFEST.replace("[package]", '[package]\nedition = "2028"')
    new = build(NEW, tmp_path / "new", confirmed)
    with Cluster(released(version, tmp_path), tmp_path) as cluster:
        nodes = start_three(cluster, database_url)
        with Adders(nodes) as adders:
            wait_until(lambda: min(adders.added) > 5, "all clients are served")
        upgraded = cluster.add(options=("--database", database_url))
        upgraded.package = new
        upgraded.start()
        assert upgraded.process.wait(60) == 1
        assert "the database is in use by Soma 0.8 or older" in upgraded.log
        assert "upgrade those nodes to Soma 0.9.0 first" in upgraded.log
        assert [node.stop() for node in nodes[:3]] == [0, 0, 0]
        upgraded.start()
        upgraded.wait_ready()
        for node, added in zip(nodes[:3], adders.added, strict=True):
            assert upgraded.get(f"/get/{node.name}") == {"result": added}


@pytest.mark.slow
@needs_postgres
@pytest.mark.parametrize("version", ["0.6.0", "0.8.0"])
def test_a_node_of_an_old_release_is_rejected_by_an_upgraded_database(
    version: str, old: Path, tmp_path: Path, database_url: str
) -> None:
    with Cluster(old, tmp_path) as cluster:
        current, late = (cluster.add(options=("--database", database_url)) for _ in range(2))
        current.start()
        current.wait_ready()
        late.package = released(version, tmp_path)
        late.start()
        late.wait_for_log("this node runs Soma 0.8 or older, .*: upgrade it")
        if version == "0.6.0":
            assert late.process.wait(60) == 1
        else:  # it outlives the failure of its heartbeats
            wait_until(lambda: not late.is_ready(), "it is not ready")
        assert list(current.observe_change()) == [current.name]


@pytest.mark.slow
@needs_postgres
def test_0_6_cannot_write_to_an_upgraded_database(
    old: Path, tmp_path: Path, database_url: str
) -> None:
    with Cluster(old, tmp_path) as cluster:
        current, late = (cluster.add(options=("--database", database_url)) for _ in range(2))
        current.start()
        current.wait_ready()
        with psycopg.connect(database_url) as connection:  # its commands send no heartbeat
            connection.execute("drop function soma.on_older_node cascade")
        late.package = released("0.6.0", tmp_path)
        late.start()

        def is_rejected() -> bool:
            with suppress(OSError):
                assert late.request("POST", "/add", {"name": "a", "amount": 1}).status != 200
            return "this node runs Soma 0.6 or older" in late.log

        wait_until(is_rejected, "its commit fails")
        assert current.get("/get/a") == {"result": 0}


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.2.0", "0.8.0"])
@pytest.mark.parametrize("joiner", ["old", "current"])
def test_a_node_of_an_old_release_is_rejected_on_the_bus(
    version: str, joiner: str, old: Path, tmp_path: Path
) -> None:
    (secret := tmp_path / "secret").write_text("a secret of at least thirty-two characters")
    secret.chmod(0o600)
    protected = "--cluster-secret-file", str(secret)
    with Cluster(old, tmp_path) as cluster:
        outdated, current = cluster.add(name="outdated"), cluster.add(name="current")
        outdated.package = released(version, tmp_path)
        first, second = (current, outdated) if joiner == "old" else (outdated, current)
        first.start(*protected)
        first.wait_ready()
        second.start("--join", first.bus, *protected)
        said = "'outdated' runs a version of Soma that is too old"
        wait_until(lambda: said in current.log, "the current node says why")
        assert "upgrade it to Soma 0.9.0 first, or stop it" in current.log
        if joiner == "old":
            wait_until(lambda: said in outdated.log, "the rejected node says why")
            assert current.request("POST", "/add", {"name": "a", "amount": 1}).status == 200
        assert not second.is_ready()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "said"),
    [
        (("accounts: Map<String, Int>", "accounts: Map<String, Any>"), "slot accounts of Bank"),
        (("replicas: 3, consistency: even", "replicas: 5, consistency: even"), "scale of Audit"),
    ],
)
def test_an_incompatible_version_cannot_join(
    change: tuple[str, str], said: str, old: Path, tmp_path: Path
) -> None:
    other = build(OLD.replace(*change), tmp_path / "other")
    with Cluster(old, tmp_path) as cluster:
        (first,) = cluster.of(1)
        stranger = cluster.add(name="stranger")
        stranger.package = other
        stranger.start("--join", first.bus)
        said = f"{said} differs"
        wait_until(lambda: said in stranger.log, "the stranger says why")
        wait_until(lambda: said in first.log, "the member says why")
        assert list(first.observe_change()) == ["n1"]
