"""Three real nodes with a lot of strong memory: one joins, and one is killed and restarted.

    python -m tests.soak.strong_growth [megabytes]

Clients read and write on each node throughout. Prints each phase's duration, request latency and
peak memory per node. Exits with 1 if an acknowledged write is missing.

Write latency depends on the disk, and a disk shared with other machines stalls occasionally. A file
next to the nodes' data is therefore synced continuously, and its longest stall is printed too.
"""

import gc
import http.client
import json
import os
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.support.clusters import Cluster, ClusterNode, build
from tests.support.waiting import wait_until

CELL = """cell Vault {
    memory { data: Map<String, String> [persistent] }
    scale { replicas: 3, consistency: strong }
    on fill(first: Int, count: Int, text: String) {
        for i in range(first, first + count) { data.set("key{i}", text) }
        count
    }
    on put(key: String, value: String) { data.set(key, value)  "ok" }
    on look(key: String) { data.get(key) ?? "nothing" }
    on size() { data.len }
}
"""
MANIFEST = """
[package]
name = "nodes"
"""
ROW = 4_000
BATCH = 2_000
PACE_SECONDS = 0.02
REST_SECONDS = 10
PATIENCE_SECONDS = 1_200
GOAL_SECONDS = 0.2


def memory(node: ClusterNode) -> int:
    """The most that the process has had, in MB."""
    assert node.process is not None
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    line = next(line for line in status.splitlines() if line.startswith("VmHWM"))
    return int(line.split()[1]) // 1_000


class Wait(NamedTuple):
    seconds: float
    end: float

    @staticmethod
    def since(begin: float) -> Wait:
        end = time.perf_counter()
        return Wait(end - begin, end)

    def overlaps(self, other: Wait) -> bool:
        return self.end - self.seconds < other.end and other.end - other.seconds < self.end


class Probe(threading.Thread):
    """Syncs one block of a file again and again, and notes how long it has waited."""

    def __init__(self, folder: Path) -> None:
        super().__init__(daemon=True)
        self.path = folder / "probe"
        self.waits: list[Wait] = []
        self.over = threading.Event()

    def run(self) -> None:
        with self.path.open("wb", buffering=0) as file:
            while not self.over.wait(PACE_SECONDS):
                begin = time.perf_counter()
                os.pwrite(file.fileno(), bytes(ROW), 0)
                os.fsync(file.fileno())
                self.waits.append(Wait.since(begin))


class Client(threading.Thread):
    """Writes and reads in turn, and notes how long it has waited."""

    def __init__(self, node: ClusterNode, size: int) -> None:
        super().__init__(daemon=True)
        self.node, self.size = node, size
        self.written: dict[str, str] = {}
        self.waits: list[Wait] = []
        """The latency of each request, alternating between writes and reads."""
        self.refused: Counter[int] = Counter()
        self.over = threading.Event()

    def run(self) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", self.node.port, timeout=60)
        number = 0
        while not self.over.wait(PACE_SECONDS):
            number += 1
            key, value = f"{self.node.name}-{number % 500}", str(number)
            status = self._post(connection, "put", {"key": key, "value": value})
            if status == 200:
                self.written[key] = value
            self._post(connection, "look", {"key": f"key{number * 7_919 % self.size}"})

    def _post(
        self, connection: http.client.HTTPConnection, handler: str, args: dict[str, str]
    ) -> int:
        begin = time.perf_counter()
        connection.request("POST", f"/{handler}", json.dumps(args))
        answer = connection.getresponse()
        answer.read()
        self.waits.append(Wait.since(begin))
        if answer.status != 200:
            self.refused[answer.status] += 1
        return answer.status


def report(clients: list[Client], probe: Probe) -> str:
    waits = sorted(wait for client in clients for wait in client.waits)
    turn = max(
        write.seconds + read.seconds
        for client in clients
        for write, read in zip(client.waits[::2], client.waits[1::2], strict=True)
    )
    refused = sum((client.refused for client in clients), Counter())
    lines = [
        f"  {len(waits)} requests: longest {ms(waits[-1].seconds)}, "
        f"99 % below {ms(waits[len(waits) * 99 // 100].seconds)}; "
        f"longest write and read together {ms(turn)}; refused {dict(refused)}",
        f"  longest sync of a bare file {ms(max(probe.waits).seconds)}",
    ]
    for wait in waits:
        if wait.seconds > GOAL_SECONDS:
            disk = max((one.seconds for one in probe.waits if one.overlaps(wait)), default=0)
            lines.append(f"  MISSED: {ms(wait.seconds)}; the bare file meanwhile {ms(disk)}")
    return "\n".join(lines)


def ms(seconds: float) -> str:
    return f"{seconds * 1_000:.0f} ms"


@contextmanager
def phase(what: str, nodes: list[ClusterNode], size: int) -> Iterator[None]:
    """Run clients during the block, then print their results."""
    clients = [Client(node, size) for node in nodes]
    probe = Probe(nodes[0].folder.parent)
    threads = [*clients, probe]
    for thread in threads:
        thread.start()
    begin = time.perf_counter()
    yield
    taken = time.perf_counter() - begin
    for thread in threads:
        thread.over.set()
    for thread in threads:
        thread.join(60)
    print(f"{what}: {taken:.1f} s\n{report(clients, probe)}", flush=True)
    for client in clients:
        for key, value in client.written.items():
            found = client.node.request("POST", "/look", {"key": key}).body
            assert value in str(found), (key, value, found)


def main(megabytes: int) -> None:
    rows = megabytes * 1_000_000 // ROW
    with tempfile.TemporaryDirectory() as folder:
        package = build(CELL, Path(folder) / "program", MANIFEST)
        gc.freeze()  # a collection among the compiler's objects would count as a wait of clients
        with Cluster(package, Path(folder)) as cluster:
            first, second = cluster.grow(), cluster.grow()
            first.patience = 120
            begin = time.perf_counter()
            for number in range(0, rows, BATCH):
                fill = {"first": number, "count": BATCH, "text": "x" * ROW}
                answer = first.request("POST", "/fill", fill)
                assert answer.status == 200, answer
            print(f"{rows:,} rows, {time.perf_counter() - begin:.1f} s")
            told(cluster.nodes)
            with phase("at once after the last 8 MB", [first, second], rows):
                threading.Event().wait(REST_SECONDS)
            with phase("a node joins", [first, second], rows):
                third = cluster.add()
                third.start("--join", first.bus)
                wait(third, rows)
            told(cluster.nodes)
            with phase("one is killed and comes back", [first, second], rows):
                third.kill()
                wait_until(lambda: first.observe_change()[third.name] != "alive", "it is missed")
                third.start()
                wait(third, rows)
            with phase("all three serve", cluster.nodes, rows):
                threading.Event().wait(REST_SECONDS)
            told(cluster.nodes)


def wait(node: ClusterNode, rows: int) -> None:
    wait_until(node.is_ready, f"{node.name} is ready", PATIENCE_SECONDS)
    node.patience = 60
    wait_until(lambda: has_all(node, rows), f"{node.name} has all", PATIENCE_SECONDS)


def has_all(node: ClusterNode, rows: int) -> bool:
    answer = node.request("POST", "/size")
    found = answer.body if isinstance(answer.body, int) else answer.body.get("result", 0)
    return answer.status == 200 and int(found) >= rows


def told(nodes: list[ClusterNode]) -> None:
    print("most memory: " + ", ".join(f"{node.name} {memory(node)} MB" for node in nodes))


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 1_000)
