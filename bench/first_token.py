"""The delay of a streamed token: from a mock model, through a progress stream, to an SSE client.

`python bench/first_token.py [ROUNDS]`. Each round uses a new stream, whose client has connected
before the model responds. PostgreSQL is found as in `tpcc/run.py`.
"""

import http.client
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib import import_module
from pathlib import Path
from threading import Thread
from types import SimpleNamespace
from typing import ClassVar

from processes import leader_of, nodes, server, standalone, wait_for
from serving import free_port

HERE = Path(__file__).resolve().parent
CELL = HERE / "tokens.cell"
WARM_UP = 5


class Model(BaseHTTPRequestHandler):
    """Sends one token after a random delay, so that it is not in step with any poll."""

    sent: ClassVar[list[float]] = []

    def log_message(self, *_: object) -> None:
        return

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        time.sleep(random.uniform(0.05, 0.1))
        self.sent.append(time.perf_counter())
        self.wfile.write(b"data: token\n\n")


@contextmanager
def get(port: int, path: str) -> Iterator[http.client.HTTPConnection]:
    """Send a request without waiting for its response."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request("GET", path)
        yield connection


def delay_of(response: http.client.HTTPResponse) -> float:
    """Return the milliseconds between the model's token and its line in a response."""
    next(line for line in response if b"token" in line)
    return (time.perf_counter() - Model.sent[-1]) * 1000


def direct(model: int) -> float:
    with get(model, "/") as connection:
        return delay_of(connection.getresponse())


def relayed(model: int, publisher: int, follower: int) -> float:
    stream = random.getrandbits(60)
    with get(follower, f"/watch/s{stream}") as watching:
        events = watching.getresponse()
        with closing(http.client.HTTPConnection("127.0.0.1", publisher, timeout=30)) as relaying:
            relaying.request("POST", f"/relay/s{stream}/{model}")
            delay = delay_of(events)
            relaying.getresponse().read()
    return delay


@contextmanager
def on_postgres(folder: Path) -> Iterator[list[int]]:
    """Run PostgreSQL and two nodes, and yield the nodes' ports."""
    sys.path.append(str(HERE / "tpcc"))
    options = SimpleNamespace(port=free_port(), cache="128MiB")
    database = import_module("targets").Target("postgres", folder, options)
    with ExitStack() as stack:
        stack.callback(lambda: [one.stop() for one in database.servers])
        database.start_database()
        ports = [database.free_port(), database.free_port()]
        for port in ports:
            command = [sys.executable, "-m", "somac", "serve", str(CELL), "-p", str(port)]
            command += ["--database", database.dsn, "--node-id", f"n{port}", "--quiet"]
            stack.enter_context(server(f"n{port}", command, port, folder))
        yield ports


def report(name: str, rounds: int, model: int, *ports: int) -> None:
    """Measure with the ports of a publishing and a following node, or without any."""
    for port in ports:
        wait_for(lambda port=port: _is_ready(port), "a node to be ready")
    delays = [relayed(model, *ports) if ports else direct(model) for _ in range(WARM_UP + rounds)]
    cold, warm = delays[0], delays[WARM_UP:]
    median, high = statistics.median(warm), statistics.quantiles(warm, n=20)[-1]
    sys.stdout.write(f"{name:32}{median:8.1f}{high:8.1f}{max(warm):8.1f}{cold:8.1f}\n")
    sys.stdout.flush()


def _is_ready(port: int) -> bool:
    with get(port, "/__soma/ready") as connection:
        return connection.getresponse().status == 200


def main(rounds: int) -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), Model) as mock, tempfile.TemporaryDirectory() as tmp:
        Thread(target=mock.serve_forever, daemon=True).start()
        model, folder = mock.server_port, Path(tmp)
        sys.stdout.write(f"{'milliseconds':32}{'median':>8}{'p95':>8}{'max':>8}{'cold':>8}\n")
        report("direct connection", rounds, model)
        with standalone(CELL, folder) as node:
            report("one node", rounds, model, node.port, node.port)
        with nodes(CELL, folder) as three:
            leader = leader_of(three)
            first, second = (one.port for one in three if one is not leader)
            report("Raft, leader to follower", rounds, model, leader.port, first)
            report("Raft, follower to follower", rounds, model, first, second)
        with on_postgres(folder) as ports:
            report("PostgreSQL, node to node", rounds, model, *ports)
        mock.shutdown()


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 100)
