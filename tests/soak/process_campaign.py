"""Five real nodes under random faults for minutes: `process_campaign.py MINUTES [SEED]`.

Clients run throughout. One or two nodes at a time, especially the leader, are killed, suspended,
partitioned, muted, or given a full disk or a wrong clock; occasionally all are killed at once.
After every few faults, all data is read on every node, the histories are checked as in
`tests/backends/cluster`, and new ones begin. Prints statistics. If a check fails, or no node
responds although a majority is up, it saves the histories and logs in a directory and exits with 1.
Each node must also give the same rows for indexed queries as for a scan, in memory or on disk:
after every round, and after a final restore.

Network and disk faults need root, and clock faults need libfaketime; they are skipped otherwise.
"""

import random
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, redirect_stdout
from dataclasses import dataclass, field
from io import StringIO
from pathlib import Path

from tests.backends.cluster.history_load import Load
from tests.backends.cluster.history_operations import keep
from tests.backends.cluster.index_probe import (
    SMALL_CACHE,
    cluster_mismatches,
    fill_probes,
    patient_caller,
    restored_cluster_mismatches,
    with_probes,
)
from tests.backends.cluster.machines import Network, WallClock, full, small_disk
from tests.backends.cluster.strong_faults import (
    PROGRAM,
    all_vote,
    cut,
    killed,
    leader_of,
    muted,
    on_machines,
    others,
    start_all,
    stopped,
    with_clocks,
)
from tests.support.clusters import Cluster, ClusterNode, build

NODES = 5
FAULTS_OF_A_ROUND = 4
MEGABYTES = 16
NETWORK = ("cut", "mute", "deaf")
LONGEST = 600
"""Calls that happen under a fault."""
FURTHEST = 600
"""Seconds that a wall clock is wrong."""

Fault = Callable[[list[ClusterNode]], AbstractContextManager[None]]


@dataclass
class Group:
    """The nodes, and what may befall them here."""

    rng: random.Random
    nodes: list[ClusterNode]
    network: Network | None = None
    disks: bool = False
    clocks: dict[str, WallClock] = field(default_factory=dict)
    befell: Counter[str] = field(default_factory=Counter)

    def faults(self) -> dict[str, Fault]:
        """Return the available faults by name."""
        found: dict[str, Fault] = {
            "kill": lambda some: killed(*some),
            "stop": lambda some: stopped(*some),
        }
        network = self.network
        if network is not None:
            found["cut"] = lambda some: cut(network, some, others(self.nodes, some))
            found["mute"] = lambda some: muted(network, some, others(self.nodes, some))
            found["deaf"] = lambda some: muted(network, others(self.nodes, some), some)
        if self.disks:
            found["full disk"] = self._full
        if self.clocks:
            found["clock"] = self._wrong
        return found

    @contextmanager
    def _full(self, some: list[ClusterNode]) -> Iterator[None]:
        for node in some:  # a log that has its full length would be written over, and need no room
            node.stop()
            node.start()
            node.wait_ready()
        before = [len(node.log) for node in some]
        with ExitStack() as stack:
            for node in some:
                stack.enter_context(full(node.data))
            yield
        felt = ["storage error" in node.log[at:] for node, at in zip(some, before, strict=True)]
        self.befell["nodes without room"] += sum(felt)

    @contextmanager
    def _wrong(self, some: list[ClusterNode]) -> Iterator[None]:
        for node in some:
            self.clocks[node.name].jump(self.rng.randint(-FURTHEST, FURTHEST))
        yield
        for node in some:
            self.clocks[node.name].jump(0)

    def pick(self) -> tuple[list[str], list[AbstractContextManager[None]]]:
        """One or two faults, of two nodes at most; or all nodes are killed."""
        rng, faults = self.rng, self.faults()
        if rng.random() < 0.08:
            return ["kill all"], [killed(*self.nodes)]
        some = self._victims(rng.randint(1, 2))
        if rng.random() < 0.5:
            name = rng.choice(list(faults))
            return [name], [faults[name](some)]
        names = [rng.choice(list(faults))]
        if len(some) > 1:  # only one of the network: what one cuts the other would heal
            names.append(rng.choice([name for name in faults if name not in NETWORK]))
        return names, [faults[name]([node]) for name, node in zip(names, some, strict=True)]

    def _victims(self, count: int) -> list[ClusterNode]:
        leader = leader_of(self.nodes)
        if self.rng.random() < 0.5:
            return [leader, *self.rng.sample(others(self.nodes, [leader]), count - 1)]
        return self.rng.sample(self.nodes, count)


@contextmanager
def group(rng: random.Random, folder: Path) -> Iterator[Group]:
    """Nodes that have started, with as much of what is needed for faults as there is."""
    source = PROGRAM.read_text(encoding="utf-8").replace("replicas: 3", f"replicas: {NODES}")
    with ExitStack() as stack:
        cluster = Cluster(build(with_probes(source), folder / "built"), folder)
        try:
            network = Network()
            stack.callback(network.remove)
            made = Group(rng, on_machines(cluster, network, NODES, folder), network)
        except OSError as error:
            sys.stdout.write(f"no cut networks: {error}\n")
            made = Group(rng, [cluster.add() for _ in range(NODES)])
        try:
            for node in made.nodes:
                stack.enter_context(small_disk(node.data, MEGABYTES))
            made.disks = True
        except OSError as error:
            sys.stdout.write(f"no full disks: {error}\n")
        try:
            made.clocks = with_clocks(made.nodes, folder)
        except OSError as error:
            sys.stdout.write(f"no wrong clocks: {error}\n")
        stack.callback(end, made.nodes)  # before their disks go
        for node in made.nodes[::2]:
            node.options = (*node.options, *SMALL_CACHE)
        start_all(made.nodes)
        fill_probes(patient_caller(made.nodes[0]))
        yield made


def end(nodes: Sequence[ClusterNode]) -> None:
    for node in nodes:
        node.kill()


@dataclass
class Tally:
    """The statistics of a campaign."""

    rounds: int = 0
    calls: Counter[str] = field(default_factory=Counter)
    refused: Counter[str] = field(default_factory=Counter)

    def __str__(self) -> str:
        told = [
            ", ".join(f"{count} {name}" for name, count in sorted(counter.items()))
            for counter in (self.calls, self.refused)
        ]
        return f"{self.rounds} rounds; {told[0]}; answers: {told[1]}"


def one_round(made: Group, tally: Tally, folder: Path) -> list[str]:
    """A few faults one after the other; what is wrong with the histories."""
    load = Load(made.nodes, made.rng.randrange(10**9), f"r{tally.rounds}-")
    try:
        with load:
            for _ in range(FAULTS_OF_A_ROUND):
                load.go_on(20, "between two faults", *made.nodes)
                befall(made, load)
            load.go_on(20, "after all faults", *made.nodes)
        load.read_all()
    except AssertionError as error:
        keep(load.told, folder)
        return [str(error)]
    finally:
        tally.rounds += 1
        tally.calls += load.outcomes()
        tally.refused += Counter(f"{n} {why}" for (n, why) in load.refused.elements())
    return load.verdict(folder) + cluster_mismatches(made.nodes, made.rng)


def befall(made: Group, load: Load) -> None:
    names, faults = made.pick()
    made.befell.update(names)
    with ExitStack() as stack:
        for fault in faults:
            stack.enter_context(fault)
        if names != ["kill all"]:
            load.go_on(made.rng.randint(30, LONGEST), f"amid {' and '.join(names)}")
    all_vote(made.nodes)


def main() -> int:
    """1 if something has no explanation."""
    minutes = float(sys.argv[1]) if len(sys.argv) > 1 else 4
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else time.time_ns() % 10**6
    folder = Path(tempfile.mkdtemp(prefix="soma-processes-"))
    tally, wrong = Tally(), list[str]()
    with group(random.Random(seed), folder) as made:
        began = time.monotonic()
        while not wrong and time.monotonic() < began + 60 * minutes:
            wrong = one_round(made, tally, folder / "histories")
            faults = ", ".join(f"{count} {name}" for name, count in sorted(made.befell.items()))
            sys.stdout.write(f"{time.monotonic() - began:.0f} s: {tally}; faults: {faults}\n")
            sys.stdout.flush()
        secret = folder / "secret" if made.network else None
        with redirect_stdout(StringIO()):  # the cluster prints its logs
            wrong = wrong or restored_cluster_mismatches(made.nodes, folder, made.rng, secret)
    sys.stdout.write("".join(f"{line}\n" for line in wrong))
    verdict = f"WRONG, see {folder}" if wrong else "every history explained"
    sys.stdout.write(f"seed {seed}, {tally}; faults: {faults}: {verdict}\n")
    if not wrong:
        shutil.rmtree(folder)
    return int(bool(wrong))


if __name__ == "__main__":
    sys.exit(main())
