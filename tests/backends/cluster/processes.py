"""Starts, calls and kills cluster nodes as processes of a built package, and always cleans up.

Each node runs in its own directory, and logs to a file there. `[cluster]` in `soma.toml` shortens
the intervals, but leaves a node on a busy machine several seconds before it counts as dead.
"""

from __future__ import annotations

import http.client
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from somac.cli import run_command
from somart.core.base.dashboard_token import TOKEN_HEADER, TOKEN_VARIABLE, dashboard_token
from somart.core.base.editions import LATEST
from tests.support import forked
from tests.support.ports import free_port
from tests.support.programs import with_edition
from tests.support.waiting import WAIT_SECONDS, wait_until

PACKAGE = "nodes"

MANIFEST = """
[package]
name = "nodes"

[cluster]
heartbeat_ms = 1500
dead_ms = 6000
sync_interval_ms = 500
"""


def build(
    source: str,
    folder: Path,
    manifest: str = MANIFEST,
    runtime: str = "shared",
    edition: str | None = LATEST,
) -> Path:
    """Builds a program once; gives the folder to run `python -m nodes` in. The runtime is that of
    this repository, which is compiled already, unless it is to be `vendored`."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "nodes.cell").write_text(source, encoding="utf-8")
    (folder / "soma.toml").write_text(with_edition(manifest, edition), encoding="utf-8")
    dist = folder / "dist"
    command = ["build", str(folder / "nodes.cell"), "-o", str(dist), "--runtime", runtime]
    assert run_command(command) == 0
    return dist


@dataclass
class Answer:
    status: int
    body: Any
    headers: dict[str, str]


@dataclass
class Node:
    """One node. `address` is what it listens on, in the network namespace `namespace` if any."""

    package: Path
    folder: Path
    name: str
    port: int
    address: str = "127.0.0.1"
    namespace: str = ""
    environment: dict[str, str] = field(default_factory=dict)
    """Beside that of the test."""
    options: Sequence[str] = ()
    """Options passed on every start."""
    patience: float = 10
    """The response timeout in seconds."""
    process: subprocess.Popen[bytes] | None = None

    @property
    def data(self) -> Path:
        return self.folder / "data"

    @property
    def bus(self) -> str:
        return f"{self.address}:{self.port + 2}"

    @property
    def log(self) -> str:
        return (self.folder / "log").read_text(encoding="utf-8", errors="replace")

    def start(self, *options: str) -> None:
        """Starts the process, and does not wait for it."""
        self.folder.mkdir(parents=True, exist_ok=True)
        words = ["-p", str(self.port), "--data", str(self.data), "--node-id", self.name]
        command = [sys.executable, "-m", PACKAGE, *words, "--quiet"]
        command += [*self.options, *options]
        if self.namespace:
            command = ["ip", "netns", "exec", self.namespace, *command]
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("SOMA_")}
        inherited[TOKEN_VARIABLE] = dashboard_token()
        with (self.folder / "log").open("ab") as log:
            self.process = forked.Popen(
                command, cwd=self.package, stdout=log, stderr=log, env=inherited | self.environment
            )

    def request(self, method: str, path: str, body: Any = None, **headers: str) -> Answer:
        """Send one request on a new connection. Raises OSError if there is no response."""
        connection = http.client.HTTPConnection(self.address, self.port, timeout=self.patience)
        try:
            data = None if body is None else json.dumps(body).encode()
            named = {name.replace("_", "-"): value for name, value in headers.items()}
            if path.startswith("/__soma") and self.process is not None:  # as its operator
                named[TOKEN_HEADER] = dashboard_token()
            connection.request(method, path, data, named)
            got = connection.getresponse()
            text = got.read()
            kind = got.headers.get_content_type()
            found = json.loads(text) if kind == "application/json" else text.decode()
            return Answer(got.status, found, dict(got.headers))
        except http.client.HTTPException as error:
            raise OSError(str(error)) from error
        finally:
            connection.close()

    def as_operator(self, method: str, path: str) -> Answer:
        """Send a request with the dashboard token, so that a 5xx has its details."""
        return self.request(method, path, **{TOKEN_HEADER: dashboard_token()})

    def get(self, path: str) -> Any:
        """The JSON of a successful GET."""
        answer = self.request("GET", path)
        assert answer.status == 200, (path, answer)
        return answer.body

    def ready(self) -> bool:
        """Whether the node says so; fails when its process has ended."""
        assert self.process is not None
        assert self.process.poll() is None, self.log
        try:
            return self.request("GET", "/__soma/ready").status == 200
        except OSError:
            return False

    def wait_ready(self) -> None:
        wait_until(self.ready, f"{self.name} is ready")

    def status(self) -> dict[str, Any]:
        """Return the response of `/__soma/cluster`."""
        found: dict[str, Any] = self.get("/__soma/cluster")
        return found

    def observe_change(self) -> dict[str, str]:
        """The members and their states, as this node sees them."""
        return {one["id"]: one["status"] for one in self.status()["members"]}

    def signal(self, number: signal.Signals) -> None:
        assert self.process is not None
        self.process.send_signal(number)

    def kill(self) -> None:
        """SIGKILL: no chance to tidy up."""
        if self.process is not None and self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def stop(self, seconds: float = WAIT_SECONDS) -> int:
        """SIGTERM, as an operator does it; gives the exit code."""
        assert self.process is not None
        self.process.terminate()
        try:
            return self.process.wait(timeout=seconds)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self.name} did not end in {seconds} s\n{self.log}") from None

    def wipe(self) -> None:
        """Loses the disk."""
        shutil.rmtree(self.data)


@dataclass
class Cluster:
    """Nodes that end with the block."""

    package: Path
    folder: Path
    nodes: list[Node] = field(default_factory=list)

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.kill()
        for node in self.nodes:  # pytest shows it when the test has failed
            print(f"--- {node.name}\n{node.log if (node.folder / 'log').exists() else ''}")

    def add(self, **settings: Any) -> Node:
        """A node that has not been started."""
        name = settings.pop("name", f"n{len(self.nodes) + 1}")
        port = settings.pop("port", None) or free_port()
        node = Node(self.package, self.folder / name, name, port, **settings)
        self.nodes.append(node)
        return node

    def grow(self, *options: str) -> Node:
        """A node that has joined those before it."""
        joining = ["--join", self.nodes[0].bus] if self.nodes else []
        node = self.add()
        node.start(*joining, *options)
        node.wait_ready()
        return node

    def of(self, count: int, *options: str) -> Sequence[Node]:
        """Grows to that many nodes that all see each other alive."""
        while len(self.nodes) < count:
            self.grow(*options)
        self.settle()
        return self.nodes

    def settle(self) -> None:
        """Waits until all nodes see each other alive."""
        names = {node.name: "alive" for node in self.nodes}
        for node in self.nodes:
            wait_until(
                lambda node=node: node.observe_change() == names, f"{node.name} sees all alive"
            )

    def all_vote(self) -> None:
        """Waits until each node counts for a majority of strong memory: then any one may die."""
        voters = sorted(node.name for node in self.nodes)
        for node in self.nodes:
            wait_until(
                lambda node=node: node.status()["consensus"]["voters"] == voters, f"{voters} vote"
            )


MakeCluster = Callable[[str], Cluster]
