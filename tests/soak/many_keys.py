"""A fourth node joins three real nodes with many keys: measures data movement and availability.

    python -m tests.soak.many_keys [keys]

Clients read and write on every node throughout. Prints the measurements. Exits with 1 if the share
of keys that moved is not a quarter (±15%), a client got an error without `"definite": true`, an
acknowledged write is missing, or a node keeps keys that it does not own.
"""

import http.client
import json
import random
import shutil
import sqlite3
import statistics
import sys
import tempfile
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from tests.support.commands import SOMA
from tests.support.nodes import Node
from tests.support.ports import free_port
from tests.support.waiting import wait_until

CELL = """cell Big {
    memory { data: Map<String, String> [persistent] }
    scale { replicas: 4, shard: data, consistency: eventual, tolerance: 0 }
    on fill(first: Int, count: Int) {
        for i in range(first, first + count) { data.set("key{i}", "value{i}") }
        count
    }
    on put(key: String, value: String) { data.set(key, value)  "ok" }
    on look(key: String) { data.get(key) ?? "nothing" }
}
"""
MILLION = 1_000_000
BATCH = 1_000
WAIT_SECONDS = 1_800
PACE_SECONDS = 0.004
READERS = 2
RETRYABLE = (409, 503)
UNDER_WAY = 500
"""Keys that a node may hold for others while it is written to: they go within a few seconds."""
PATIENCE_SECONDS = 60
BUS_ABOVE_HTTP = 2


class Line:
    """A connection that is kept, for one thread."""

    def __init__(self, port: int) -> None:
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)

    def ask(self, path: str, body: Any = None) -> tuple[int, Any]:
        """Return the response's status and JSON body. Raises OSError."""
        data = None if body is None else json.dumps(body).encode()
        try:
            self._connection.request("GET" if data is None else "POST", path, data)
            answer = self._connection.getresponse()
            return answer.status, json.loads(answer.read())
        except (http.client.HTTPException, OSError) as error:
            self.close()
            raise OSError(f"{type(error).__name__}: {error}") from error

    def close(self) -> None:
        """A node takes it back itself from who says nothing for 30 s."""
        self._connection.close()


class MeasuredNode(Node):
    """One node, served from source."""

    patience = PATIENCE_SECONDS

    def __init__(self, folder: Path, name: str, seed: MeasuredNode | None) -> None:
        self.port = free_port()
        self.data = folder / name
        words = ["-p", str(self.port), "--data", str(self.data), "--node-id", name, "--quiet"]
        if seed is not None:
            words += ["--join", f"127.0.0.1:{seed.port + BUS_ABOVE_HTTP}"]
        command = [*SOMA, "serve", str(folder / "big.cell"), *words]
        super().__init__(command, name, folder / f"{name}.log")
        self.connection = Line(self.port)

    def keys(self) -> int:
        """The rows of the slot on this node's disk, once it has stopped."""
        with closing(sqlite3.connect(self.data / "soma.db")) as database:
            name = dict(database.execute("SELECT name, tbl FROM soma_tables"))["Big.data"]
            found: int = database.execute(f'SELECT count(*) FROM "{name}"').fetchone()[0]
            return found

    def sizes(self) -> str:
        """Its memory, now and at most, and its files."""
        lines = Path(f"/proc/{self.process.pid}/status").read_text("utf-8").splitlines()
        kilobytes = {line.split(":")[0]: line.split()[1] for line in lines if line.startswith("Vm")}
        now, most = (int(kilobytes[name]) / 1024 for name in ("VmRSS", "VmHWM"))
        disk = sum(file.stat().st_size for file in self.data.glob("*")) / 2**20
        return f"{self.name}: {disk:.0f} MiB on disk, RSS {now:.0f} MiB, at most {most:.0f} MiB"


wait_patiently = partial(wait_until, seconds=WAIT_SECONDS, pause=1)


class Client(threading.Thread, ABC):
    """Sends requests to random nodes until it is stopped."""

    def __init__(self, nodes: list[MeasuredNode], seed: int) -> None:
        super().__init__(daemon=True)
        self.nodes, self.choose = nodes, random.Random(seed)
        self.times: list[float] = []
        self.wrong: list[str] = []
        self.refused = 0
        self.over = threading.Event()
        self._lines: dict[str, Line] = {}

    def run(self) -> None:
        while not self.over.wait(PACE_SECONDS):
            node = self.choose.choice(self.nodes)
            try:
                self.once(node)
            except OSError as error:
                self.wrong.append(f"{node.name}: {error}")

    @abstractmethod
    def once(self, node: MeasuredNode) -> None:
        """One request. Raises OSError when all is not as it should be."""

    def ask(self, node: MeasuredNode, path: str, body: Any = None) -> Any:
        """The result, timed; None where the node wants to be asked again."""
        line = self._lines.setdefault(node.name, Line(node.port))
        begin = time.monotonic()
        status, found = line.ask(path, body)
        self.times.append(time.monotonic() - begin)
        if status in RETRYABLE and found.get("definite") is True:
            self.refused += 1
            return None
        if status != 200:
            raise OSError(f"{path}: {status} {found}")
        return found["result"] if isinstance(found, dict) else found

    def end(self) -> None:
        self.over.set()
        self.join()
        for line in self._lines.values():
            line.close()


class Reader(Client):
    """Reads what was there before."""

    def __init__(self, nodes: list[MeasuredNode], seed: int, keys: int) -> None:
        super().__init__(nodes, seed)
        self.keys = keys

    def once(self, node: MeasuredNode) -> None:
        number = self.choose.randrange(self.keys)
        found = self.ask(node, f"/look/key{number}")
        if found not in (None, f"value{number}"):
            raise OSError(f"key{number} is {found}")


class Writer(Client):
    """Writes keys of its own, some again and again."""

    def __init__(self, nodes: list[MeasuredNode], seed: int) -> None:
        super().__init__(nodes, seed)
        self.written: dict[str, str] = {}
        self._count = 0

    def once(self, node: MeasuredNode) -> None:
        key, self._count = f"new{self._count // 2}", self._count + 1
        value = f"{node.name}-{self._count}"
        if self.ask(node, "/put", {"key": key, "value": value}) is not None:
            self.written[key] = value

    def missing(self) -> list[str]:
        """The acknowledged writes that a node does not show."""
        return [
            f"{key} is {found} on {node.name}, {value} was written"
            for key, value in self.written.items()
            for node in self.nodes
            if (found := self.ask(node, f"/look/{key}")) != value
        ]


def fill(nodes: list[MeasuredNode], keys: int) -> float:
    begin = time.monotonic()
    for first in range(0, keys, BATCH):
        node = nodes[first // BATCH % len(nodes)]
        status, found = node.connection.ask(
            "/fill", {"first": first, "count": min(BATCH, keys - first)}
        )
        if status != 200:
            raise SystemExit(f"{node.name} did not take keys: {found}")
    return time.monotonic() - begin


def moved(nodes: list[MeasuredNode]) -> bool:
    """Return whether the ring is stable and nodes hold only in-flight writes for others."""
    for one in (node.status() for node in nodes):
        rings = [member["ring"] for member in one["members"]]
        if (
            rings != ["ready"] * len(nodes)
            or not one["ready"]
            or one["not_own"]["keys"] > UNDER_WAY
        ):
            return False
    return True


def settled(nodes: list[MeasuredNode]) -> bool:
    """Check that nothing is in flight and that nodes hold only their own data.

    This must hold three times in a row, because updates take a moment to spread.
    """
    pause = threading.Event()
    for _ in range(3):
        found = [node.status() for node in nodes] if moved(nodes) else []
        if not found or any(any(one["not_own"].values()) or one["outbox"] for one in found):
            return False
        pause.wait(1.0)
    return True


@contextmanager
def cluster(folder: Path) -> Iterator[list[MeasuredNode]]:
    """Three nodes, and those that are added; all end with the block."""
    nodes: list[MeasuredNode] = []
    try:
        for name in ("n1", "n2", "n3"):
            nodes.append(MeasuredNode(folder, name, nodes[0] if nodes else None))
            wait_patiently(nodes[-1].is_ready, f"{name} is ready")
        yield nodes
    finally:
        for node in nodes:
            node.stop()


def grow(nodes: list[MeasuredNode], folder: Path, clients: list[Client]) -> None:
    """The fourth node joins, and is asked by the clients, too, as soon as it is ready."""
    begin = time.monotonic()
    newcomer = MeasuredNode(folder, "n4", nodes[0])
    everybody = [*nodes, newcomer]
    try:
        wait_patiently(newcomer.is_ready, "the fourth node is ready")
        ready = time.monotonic() - begin
        for client in clients:
            client.nodes = everybody
        wait_patiently(lambda: moved(everybody), "all is where it belongs")
        print(f"the fourth node was ready after {ready:.1f} s, and all had moved after", end=" ")
        print(f"{time.monotonic() - begin:.1f} s", flush=True)
    finally:
        nodes.append(newcomer)


def times(name: str, clients: list[Client]) -> str:
    found = [second * 1_000 for client in clients for second in client.times]
    cuts = statistics.quantiles(found, n=1_000)
    refused, wrong = (sum(c.refused for c in clients), sum(len(c.wrong) for c in clients))
    return (
        f"{len(found):,} {name}: {wrong} wrong, {refused} to be sent again;"
        f" p50 {cuts[499]:.1f} ms, p99 {cuts[989]:.1f} ms, slowest {max(found):,.0f} ms"
    )


def main(keys: int) -> int:
    folder = Path(tempfile.mkdtemp(prefix="soma-keys-"))
    (folder / "big.cell").write_text(CELL, "utf-8")
    try:
        with cluster(folder) as nodes:
            took = fill(nodes, keys)
            print(f"{keys:,} keys written in {took:.0f} s, {keys / took:,.0f} per second")
            wait_patiently(lambda: settled(nodes), "all is where it belongs")
            print("\n".join(node.sizes() for node in nodes), flush=True)
            readers: list[Client] = [Reader(list(nodes), seed, keys) for seed in range(READERS)]
            writer = Writer(list(nodes), READERS)
            for client in (*readers, writer):
                client.start()
            grow(nodes, folder, [*readers, writer])
            for client in (*readers, writer):
                client.end()
            print(times("reads meanwhile", readers))
            print(times("writes meanwhile", [writer]))
            wait_patiently(lambda: settled(nodes), "all is where it belongs")
            wrong = [line for client in (*readers, writer) for line in client.wrong]
            wrong += writer.missing()
            print("\n".join(node.sizes() for node in nodes), flush=True)
        held = {node.name: node.keys() for node in nodes}
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return report(keys + len(writer.written), held, wrong)


def report(keys: int, held: dict[str, int], wrong: list[str]) -> int:
    share = held["n4"] / keys
    print(f"keys per node: {held}; moved: {share:.3f} of all keys (a fourth is 0.250)")
    for line in wrong[:5]:
        print(f"  {line}")
    good = sum(held.values()) == keys and 0.85 <= share * 4 <= 1.15 and not wrong
    print("all as promised" if good else "NOT as promised")
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]) if len(sys.argv) > 1 else MILLION))
