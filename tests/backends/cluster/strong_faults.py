"""A cluster with strong memory, and faults to inject and heal under client load."""

import secrets
import signal
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.backends.cluster.machines import Network, WallClock
from tests.support.clusters import Cluster, ClusterNode
from tests.support.waiting import wait_until

PROGRAM = Path(__file__).parent / "strong_histories.cell"


def all_vote(nodes: Sequence[ClusterNode]) -> None:
    """Waits until the nodes are one group that takes writes."""
    voters = sorted(node.name for node in nodes)
    for node in nodes:
        wait_until(lambda n=node: n.status()["consensus"]["voters"] == voters, f"{voters} vote")
        wait_until(lambda n=node: n.request("POST", "/clock").status == 200, f"{node.name} runs")
        wait_until(
            lambda n=node: n.request("POST", "/status/none").status == 200, f"{node.name} reads"
        )


def leader_of(nodes: Sequence[ClusterNode]) -> ClusterNode:
    """The one that all of these follow, once it is one of them."""
    found: set[str] = set()

    def known() -> bool:
        found.clear()
        try:
            found.update(str(node.status()["leader"]) for node in nodes)
        except OSError:
            return False
        return len(found) == 1 and not found.isdisjoint(node.name for node in nodes)

    wait_until(known, "one leader")
    return next(node for node in nodes if node.name in found)


def others(nodes: Iterable[ClusterNode], away: Sequence[ClusterNode]) -> list[ClusterNode]:
    return [node for node in nodes if node not in away]


# --- nodes ---------------------------------------------------------------------------------------


def on_machines(cluster: Cluster, network: Network, count: int, folder: Path) -> list[ClusterNode]:
    """Nodes, not started yet, that will run on machines of their own, and let this one see all."""
    secret = folder / "secret"
    secret.write_text(secrets.token_hex(16), encoding="utf-8")
    made = []
    for _ in range(count):
        space, address = network.machine()
        options = ("--host", address, "--cluster-secret-file", str(secret))
        everywhere = (*options, "--dashboard-everywhere")
        node = cluster.add(namespace=space, host=address, port=8080, options=everywhere)
        made.append(node)
    return made


def with_clocks(nodes: Iterable[ClusterNode], folder: Path) -> dict[str, WallClock]:
    """Gives each node, before it starts, a wall clock of its own; by name. Raises OSError."""
    found = {}
    for node in nodes:
        found[node.name] = clock = WallClock(folder / f"clock-{node.name}")
        node.environment |= clock.environment
    return found


def start_all(nodes: Sequence[ClusterNode]) -> None:
    """Starts a new group of these nodes."""
    for node in nodes:
        node.start(*(() if node is nodes[0] else ("--join", nodes[0].bus)))
        node.wait_ready()
    all_vote(nodes)


# --- faults --------------------------------------------------------------------------------------


@contextmanager
def killed(*nodes: ClusterNode) -> Iterator[None]:
    """SIGKILL, and a restart afterwards."""
    for node in nodes:
        node.kill()
    yield
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()


@contextmanager
def stopped(*nodes: ClusterNode) -> Iterator[None]:
    """They stand still, and go on afterwards as if nothing had been."""
    for node in nodes:
        node.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for node in nodes:
            node.signal(signal.SIGCONT)


@contextmanager
def cut(
    network: Network, some: Sequence[ClusterNode], rest: Sequence[ClusterNode]
) -> Iterator[None]:
    """Nothing gets from these nodes to the rest, nor back."""
    with muted(network, some, rest), muted(network, rest, some):
        yield


@contextmanager
def muted(
    network: Network, some: Sequence[ClusterNode], rest: Sequence[ClusterNode]
) -> Iterator[None]:
    """Block the messages from these nodes to the rest, but not those to them."""
    for one in some:
        for other in rest:
            network.mute(one, other)
    yield
    for one in some:
        for other in rest:
            network.mute(one, other, healed=True)
