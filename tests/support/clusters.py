"""Starts, calls and kills cluster nodes as processes of a built package, and always cleans up.

Each node runs in its own directory, and logs to a file there. `[cluster]` in `soma.toml` shortens
the intervals, but leaves a node on a busy machine several seconds before it counts as dead.
"""

import http.client
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from somart.core.base.dashboard_token import TOKEN_HEADER, TOKEN_VARIABLE, dashboard_token
from tests.support.nodes import Node, Response
from tests.support.ports import free_port
from tests.support.programs import build_package
from tests.support.waiting import wait_until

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
) -> Path:
    """Builds a program once; gives the folder to run `python -m nodes` in. The runtime is that of
    this repository, which is compiled already, unless it is to be `vendored`."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "nodes.cell").write_text(source, encoding="utf-8")
    (folder / "soma.toml").write_text(manifest, encoding="utf-8")
    return build_package(folder / "nodes.cell", folder / "dist", "--runtime", runtime)


@dataclass
class ClusterNode(Node):
    """A node that keeps its ports and data across starts, in a network namespace if it has one."""

    package: Path
    folder: Path
    name: str
    port: int = field()  # required, although `Node` has an attribute of this name
    host: str = "127.0.0.1"
    namespace: str = ""
    environment: dict[str, str] = field(default_factory=dict)
    """Beside that of the test."""
    options: Sequence[str] = ()
    """Options passed on every start."""
    patience: float = 10
    """The response timeout in seconds."""
    has_local_data: bool = False
    """Whether it needs its directory beside a database too."""
    process: subprocess.Popen[bytes] | None = None

    @property
    def data(self) -> Path:
        return self.folder / "data"

    @property
    def bus_port(self) -> int:
        return self.port + 2

    @property
    def log_file(self) -> Path:
        return self.folder / "log"

    def start(self, *options: str) -> None:
        """Starts the process, and does not wait for it."""
        self.folder.mkdir(parents=True, exist_ok=True)
        words = ["-p", str(self.port), "--node-id", self.name]
        if self.has_local_data or "SOMA_DATABASE_URL" not in self.environment:
            words += ["--data", str(self.data)]
        command = [sys.executable, "-m", PACKAGE, *words, "--quiet"]
        command += [*self.options, *options]
        if self.namespace:
            command = ["ip", "netns", "exec", self.namespace, *command]
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("SOMA_")}
        inherited[TOKEN_VARIABLE] = dashboard_token()
        self.launch(command, cwd=self.package, env=inherited | self.environment)

    def request(self, method: str, path: str, body: Any = None, **headers: str) -> Response:
        """Send one request on a new connection. Raises OSError if there is no response."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        if path.startswith("/__soma") and self.process is not None:  # as its operator
            named[TOKEN_HEADER] = dashboard_token()
        try:
            response = super().request(method, path, body, named)
        except http.client.HTTPException as error:
            raise OSError(str(error)) from error
        return response._replace(headers=dict(response.headers))

    def as_operator(self, method: str, path: str) -> Response:
        """Send a request with the dashboard token, so that a 5xx has its details."""
        return self.request(method, path, **{TOKEN_HEADER: dashboard_token()})

    def observe_change(self) -> dict[str, str]:
        """The members and their states, as this node sees them."""
        return {one["id"]: one["status"] for one in self.status()["members"]}

    def wipe(self) -> None:
        """Loses the disk."""
        shutil.rmtree(self.data)


@dataclass
class Cluster:
    """Nodes that end with the block."""

    package: Path
    folder: Path
    nodes: list[ClusterNode] = field(default_factory=list)
    has_local_data: bool = False

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.kill()
        for node in self.nodes:  # pytest shows it when the test has failed
            print(f"--- {node.name}\n{node.log if node.log_file.exists() else ''}")

    def add(self, **settings: Any) -> ClusterNode:
        """A node that has not been started."""
        name = settings.pop("name", f"n{len(self.nodes) + 1}")
        port = settings.pop("port", None) or free_port()
        node = ClusterNode(self.package, self.folder / name, name, port, **settings)
        node.has_local_data = self.has_local_data
        self.nodes.append(node)
        return node

    def grow(self, *options: str) -> ClusterNode:
        """A node that has joined those before it."""
        joining = ["--join", self.nodes[0].bus] if self.nodes else []
        node = self.add()
        node.start(*joining, *options)
        node.wait_ready()
        return node

    def of(self, count: int, *options: str) -> Sequence[ClusterNode]:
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
                lambda node=node: sorted(node.status()["consensus"]["voters"]) == voters,
                f"{voters} vote",
            )


MakeCluster = Callable[[str], Cluster]
