"""Three real nodes on a replicated PostgreSQL, and faults to inject under client load."""

import os
import random
import re
import signal
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from somac.cli import run_command
from somart.core.node.database_url import VARIABLE
from tests.backends.cluster.history_load import Load
from tests.backends.cluster.history_operations import wrong_with
from tests.backends.cluster.index_probe import (
    cluster_mismatches,
    fill_probes,
    patient_caller,
    with_probes,
)
from tests.backends.cluster.strong_faults import PROGRAM, killed, others, stopped
from tests.backends.postgres.faulty_proxy import CUTS, Fault, Proxy, before_response
from tests.backends.postgres.postgres_setups import ReplicatedServer
from tests.support.clusters import PACKAGE, Cluster, ClusterNode, build
from tests.support.postgres import PASSWORD, PostgresServer, database_name, url_of
from tests.support.waiting import wait_until

CALLS = 40
"""The successful calls that a fault lasts."""
CLIENTS = 9
MANIFEST = f'[package]\nname = "{PACKAGE}"\n'
SHORT_TIMEOUTS = str(Path(__file__).parent / "short_timeouts")

RANGE_STEP = """
    // A list is a set of rows. An append inserts a row that nobody else writes, so only the
    // validation of range reads prevents write skew.
    on _step(step: List) {
        let key = step.get(1)
        if contains(key, "u") { return _point_step(step) }
        let before = if contains(key, "v") { _by_index(key) } else { _by_key(key) }
        if step.get(0) == "r" { return before |> sort_by("position") |> map(row => row.element) }
        let element = step.get(2)
        items.set("{key}/{element}", { list: key, position: len(before), element: element })
        ()
    }
    on _by_index(key: String) { items.values |> filter(item => item.list == key) }
    on _by_key(key: String) {
        let first = "{key}/"
        let page = items.keys |> filter(k => k > first) |> take(50)
        page |> filter(k => starts_with(k, first)) |> map(k => items.get(k))
    }
    on _point_step("""


def build_histories(folder: Path, sharded: bool = False) -> Path:
    """Build `strong_histories.cell`, with two of its three lists stored as ranges of rows."""
    source = PROGRAM.read_text("utf-8").replace("\n    on _step(", RANGE_STEP)
    source = source.replace("memory {", "memory {\nitems: Map<String, Map> [persistent]")
    if sharded:
        source = source.replace(
            "scale {", "scale { shard: registers, accounts, lists, items, probes,"
        )
    return build(with_probes(source), folder, MANIFEST)


def start_nodes(cluster: Cluster, *urls: str) -> list[ClusterNode]:
    """Start one node for each URL, all at once. They forward calls as in `lossy_peers.py`."""
    path = os.pathsep.join(filter(None, [SHORT_TIMEOUTS, os.environ.get("PYTHONPATH")]))
    nodes = [
        cluster.add(environment={VARIABLE: url, "PYTHONPATH": path}, patience=60) for url in urls
    ]
    for node in nodes:
        node.environment["LOSSY_PEERS"] = node.name
        node.start()
    for node in nodes:
        node.wait_ready()
    return nodes


@dataclass
class Deployment:
    """Nodes that each reach both servers through proxies of their own."""

    database: ReplicatedServer
    name: str
    nodes: list[ClusterNode]
    proxies: dict[str, list[Proxy]]
    rng: random.Random

    @property
    def all_urls(self) -> list[str]:
        return [url_of(self.name, *self.database.ports)]

    def _pick(self) -> tuple[ClusterNode, Proxy]:
        node = self.rng.choice(self.nodes)
        return node, self._proxy(node)

    def _proxy(self, node: ClusterNode) -> Proxy:
        return self.proxies[node.name][self.database.ports.index(self.database.primary.port)]

    def _others_continue(self, load: Load, node: ClusterNode) -> None:
        load.go_on(CALLS // 2, f"without {node.name}", *others(self.nodes, [node]))

    def record(self, faults: Sequence[Callable[[Deployment, Load], None]]) -> Load:
        """Return the calls of a run with these faults, on keys of its own."""
        bound = [partial(fault, self) for fault in faults]
        return record(self.nodes, bound, self.rng.randrange(10**9))

    def run_without_fault(self, load: Load) -> None:
        load.go_on(6 * CALLS, "without a fault")

    def kill_node(self, load: Load) -> None:
        """Kill a node between a commit and its response."""
        node, proxy = self._pick()
        _signal_at(proxy.once, node, signal.SIGKILL)
        with killed(node):
            self._others_continue(load, node)

    def pause_lock_holder(self, load: Load) -> None:
        """Pause a node that has taken locks in an open transaction."""
        node, proxy = self._pick()
        _signal_at(lambda fault: proxy.once(fault, rb"soma\.lock"), node, signal.SIGSTOP)
        with stopped(node):
            self._others_continue(load, node)

    def cut_commits(self, load: Load) -> None:
        """Cut some commits of all nodes, in each of the ways."""
        cuts = list(CUTS) * 3
        self.rng.shuffle(cuts)

        def choose() -> Fault | None:
            return cuts.pop() if cuts and self.rng.random() < 0.15 else None

        with ExitStack() as stack:
            for node in self.nodes:
                stack.enter_context(self._proxy(node).injecting(choose))
            wait_until(lambda: not cuts, "all cuts have happened")

    def silence_node(self, load: Load) -> None:
        """Drop all traffic of a node, beginning with the response to a commit."""
        node, proxy = self._pick()
        proxy.once(before_response(proxy.silence))
        load.health_problem(node)
        self._others_continue(load, node)
        proxy.heal()

    def kill_database(self, load: Load) -> None:
        self.database.primary.kill()
        self.database.primary.start()

    def fail_over(self, load: Load) -> None:
        self.database.fail_over()


def switch_version(deployed, load: Load) -> None:
    """Restart a node with the other of two versions of the program."""
    node = deployed.rng.choice(deployed.nodes)
    folder = node.package.parent
    other = folder.parent if folder.name == "next" else folder / "next"
    if not other.exists():
        source = (folder / "nodes.cell").read_text("utf-8")
        build(
            source.replace("on clock()", "on version() { 2 }\non clock()"),
            other,
            MANIFEST,
        )
    with killed(node):
        node.package = other / "dist"


def pause_node(deployed, load: Load) -> None:
    """Pause a node, which owns some of the others' calls."""
    node = deployed.rng.choice(deployed.nodes)
    rest = others(deployed.nodes, [node])
    with stopped(node):
        load.go_on(CALLS // 2, f"without {node.name}", *rest)


def forwarded(nodes: Sequence[ClusterNode]) -> Counter[str]:
    """Return the calls that the running processes have forwarded, by result."""
    found, pattern = Counter[str](), r'^soma_forwarded_calls_total{result="(\w+)"} (\d+)'
    for node in nodes:
        found.update({r: int(n) for r, n in re.findall(pattern, node.get("/__soma/metrics"), re.M)})
    return found


FAULTS = (
    switch_version,
    Deployment.kill_node,
    pause_node,
    Deployment.pause_lock_holder,
    Deployment.cut_commits,
    Deployment.silence_node,
    Deployment.kill_database,
    Deployment.fail_over,
)


@dataclass(frozen=True)
class PlantedBug:
    """A change to one of the database's functions, and the fault that exposes it."""

    function: str
    old: str
    new: str
    fault: Callable[[Deployment, Load], None] = Deployment.run_without_fault

    def find(self, deployed: Deployment, rounds: int = 30) -> list[str]:
        """Run clients with the bug in place, and return the first anomalies."""
        execute = partial(deployed.database.primary.execute, database=deployed.name)
        ((correct,),) = execute(f"select pg_get_functiondef('soma.{self.function}'::regproc)")
        assert self.old in correct, correct
        execute(correct.replace(self.old, self.new))
        try:
            loads = (deployed.record([self.fault]) for _ in range(rounds))
            return next(filter(None, (wrong_with(load.told) for load in loads)), [])
        finally:
            execute(correct)


PLANTED_BUGS = {
    "rows are not validated": PlantedBug("outdated", "where w.v <>", "where false and w.v <>"),
    "ranges are not validated": PlantedBug(
        "outdated", "digest is distinct from digests[n]", "false"
    ),
    "all locks are shared": PlantedBug("lock_batch", "e or l = any(whole)", "false"),
    "the fence forgets commits": PlantedBug(
        "fence", "c.applied = fence.number", "false", Deployment.cut_commits
    ),
}


def _signal_at(arm: Callable[[Fault], None], node: ClusterNode, number: signal.Signals) -> None:
    sent = threading.Event()

    def send() -> None:
        node.signal(number)
        sent.set()

    arm(before_response(send))
    assert sent.wait(60), f"{node.name} did not send the statement"


@contextmanager
def deployment(package: Path, folder: Path, seed: int) -> Iterator[Deployment]:
    with ExitStack() as stack:
        database = stack.enter_context(ReplicatedServer())
        name = database_name(database.primary.create_database())
        pairs = [[stack.enter_context(Proxy(port)) for port in database.ports] for _ in range(3)]
        urls = [url_of(name, *(proxy.port for proxy in pair)) for pair in pairs]
        nodes = start_nodes(stack.enter_context(Cluster(package, folder)), *urls)
        fill_probes(patient_caller(nodes[0]))
        proxies = {node.name: pair for node, pair in zip(nodes, pairs, strict=True)}
        yield Deployment(database, name, nodes, proxies, random.Random(seed))


def record(
    nodes: Sequence[ClusterNode], faults: Sequence[Callable[[Load], None]], seed: int = 1
) -> Load:
    """Run clients before, during and after each fault, and then read everything on every node."""
    with Load(nodes, seed, f"{seed}-", CLIENTS) as load:
        load.go_on(CALLS, "before the faults", *nodes)
        for fault in faults:
            fault(load)
            load.go_on(CALLS // len(nodes), f"after {fault}", *nodes)
    load.read_all()
    return load


def violations(load: Load, folder: Path) -> list[str]:
    """Return a recorded run's anomalies, wrong indexes, unexpected responses and logged faults."""
    found = load.verdict(folder / "histories")
    found += [f"response: {one}" for one in load.refused if one[0] not in (409, 503, 504)]
    found += cluster_mismatches(load.nodes, random.Random(len(load.told)))
    for node in load.nodes:
        found += [f"{node.name} logged {one}" for one in (PASSWORD, "Traceback") if one in node.log]
    return found


def mismatches_after_restore(package: Path, folder: Path, urls: Sequence[str]) -> list[str]:
    """Restore into as many new databases, and compare indexes with scans on two nodes.

    The nodes build the indexes, so they are compared again after a kill and when they are complete.
    """
    backup, rng = str(folder / "backup"), random.Random(1)
    assert run_command(["backup", "--database", " ".join(urls), "-o", backup]) == 0
    with PostgresServer() as server, Cluster(package, folder / "restored") as cluster:
        restored = [server.create_database() for _ in urls]
        assert run_command(["restore", backup, "--database", " ".join(restored)]) == 0
        first, second = start_nodes(cluster, *[" ".join(restored)] * 2)
        with killed(first):
            found = cluster_mismatches([second], rng)
        building = "select from soma.indexes where next_key is not null"
        names = [database_name(url) for url in restored]
        wait_until(lambda: not any(server.execute(building, n) for n in names), "indexes are built")
        return found + cluster_mismatches([first, second], rng)
