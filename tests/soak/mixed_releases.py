"""Upgrades two nodes from the previous release one at a time, and rolls them back.

After each step, both nodes must honor all sessions and idempotency keys so far, receive each
other's events, and see the jobs finish that only one of them runs. Logs remain after a failure.
"""

import argparse
import os
import shutil
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from tests.support.commands import SOMA
from tests.support.nodes import Node
from tests.support.ports import free_port
from tests.support.postgres import PostgresServer
from tests.support.waiting import WAIT_SECONDS, wait_until

BACKENDS = ("eventual", "strong", "postgres")
PROGRAM = Path(__file__).with_suffix(".cell")
PREVIOUS, CURRENT = "previous", "current"


class Setup(NamedTuple):
    """The release of a node, and its `--role`. One with the role `web` runs no jobs."""

    release: str
    role: str


STEPS = {
    "before the upgrade": (Setup(PREVIOUS, "web"), Setup(PREVIOUS, "all")),
    "b is upgraded": (Setup(PREVIOUS, "web"), Setup(CURRENT, "all")),
    "a runs the jobs": (Setup(PREVIOUS, "all"), Setup(CURRENT, "web")),
    "both are upgraded": (Setup(CURRENT, "all"), Setup(CURRENT, "web")),
    "b is rolled back": (Setup(CURRENT, "all"), Setup(PREVIOUS, "web")),
    "both are rolled back": (Setup(PREVIOUS, "all"), Setup(PREVIOUS, "web")),
}


class Order(NamedTuple):
    """A keyed request, the node that it was sent to, its session and its response."""

    id: str
    node: str
    session: dict[str, str]
    response: object


class ReleaseNode(Node):
    def __init__(self, command, name, port, setup, folder):
        self.port, self.setup = port, setup
        variables = {"RELEASE": setup.release, "SOMA_ROLE": setup.role}
        variables["XDG_STATE_HOME"] = str(folder / "state")
        log = folder / f"{len(list(folder.glob('*.log')))}-{name}-{setup.release}.log"
        super().__init__(command, name, log, cwd=folder, env=os.environ | variables)

    def read(self, path, session):
        return self.request("GET", path, headers=session).body

    def order(self, order_id, session):
        headers = session | {"Idempotency-Key": order_id}
        return self.request("POST", f"/orders/{order_id}", headers=headers)


class EventStream:
    """A client of `/live`, which is subscribed once it is created."""

    def __init__(self, node, session, stack):
        connection = stack.enter_context(node.connect())
        connection.request("GET", "/live", headers=session)
        self._response = stack.enter_context(connection.getresponse())
        assert self._response.status == 200, self._response.read()
        self._events = self._read()
        assert next(self._events)[0] == "connected"

    def _read(self):
        name, deadline = "", time.monotonic() + WAIT_SECONDS
        for line in self._response:
            assert time.monotonic() < deadline, "only keep-alive comments arrive"
            field, _, value = line.decode().rstrip().partition(": ")
            if field == "event":
                name = value
            elif field == "data" and name != "gap":  # a restarted node begins with a gap
                yield name, value

    def expect(self, order_id):
        """Wait for both events of an order: the one with channels, and the one without."""
        wanted = [("ordered", order_id), ("news", order_id)]
        received = [next(self._events) for _ in wanted]
        assert received == wanted, received


class Upgrade:
    def __init__(self, backend, previous, folder, stack):
        self.backend, self.folder, self.stack = backend, folder, stack
        self.commands = {PREVIOUS: [previous], CURRENT: list(SOMA)}
        self.ports = {"a": free_port(), "b": free_port()}
        self.nodes, self.orders = {}, []
        source = PROGRAM.read_text()
        if backend == "eventual":
            source = source.replace("consistency: strong", "consistency: eventual")
        (folder / "shop.cell").write_text(source)
        (folder / "soma.toml").write_text('[package]\nname = "shop"\n')
        if backend == "postgres":
            self.database = stack.enter_context(PostgresServer()).create_database()

    def replace(self, name, setup):
        storage = [f"--data=data-{name}"]
        if self.backend == "postgres":
            storage = [f"--database={self.database}"]
        elif name == "b":
            storage.append(f"--join=127.0.0.1:{self.ports['a']}")
        if name in self.nodes:
            assert self.nodes[name].stop() == 0, self.nodes[name].log
        port = self.ports[name]
        command = [*self.commands[setup.release], "serve", "shop.cell", *storage]
        command += [f"--port={port}", f"--node-id={name}"]
        self.nodes[name] = ReleaseNode(command, name, port, setup, self.folder)
        self.stack.callback(self.nodes[name].kill)
        for node in self.nodes.values():
            node.wait_ready()

    def place_order(self, node):
        """Log in and order on one node, while a client listens on each."""
        order_id = f"order-{len(self.orders)}"
        login = node.request("POST", f"/login/user-{len(self.orders)}")
        session = {"Cookie": login.headers["Set-Cookie"].partition(";")[0]}
        with ExitStack() as stack:
            streams = [EventStream(other, session, stack) for other in self.nodes.values()]
            response = node.order(order_id, session)
            assert response.status == 200, response.body
            for stream in streams:
                stream.expect(order_id)
        self.orders.append(Order(order_id, node.name, session, response.body))
        (worker,) = (other for other in self.nodes.values() if other.setup.role == "all")
        shipped = {"id": order_id, "team": "tea", "taken_by": node.setup.release}
        shipped["shipped_by"] = worker.setup.release
        for other in self.nodes.values():
            wait_until(
                lambda other=other: other.read(f"/orders/{order_id}", session) == shipped,
                f"{other.name} has {shipped}",
            )

    def check_orders(self, node):
        """Check the sessions and the jobs of all orders. Return how many requests were replayed."""
        replays = 0
        for number, order in enumerate(self.orders):
            assert node.read("/who", order.session) == [f"user-{number}", "tea"]
            wait_until(
                lambda order=order: (
                    node.read(f"/orders/{order.id}/job", order.session) == {"result": "done"}
                ),
                f"{node.name} shows the job of {order.id} to its user",
            )
            # Under `eventual`, only the node that has run a request stores its response.
            if self.backend != "eventual" or order.node == node.name:
                retry = node.order(order.id, order.session)
                assert (retry.status, retry.body) == (200, order.response), retry.body
                assert retry.headers["Idempotent-Replayed"] == "true"
                replays += 1
        return replays

    def run(self):
        for title, setups in STEPS.items():
            for name, setup in zip(self.ports, setups, strict=True):
                if name not in self.nodes or self.nodes[name].setup != setup:
                    self.replace(name, setup)
            for node in self.nodes.values():
                self.place_order(node)
            replays = sum(map(self.check_orders, self.nodes.values()))
            nodes = ", ".join(
                f"{x.name}={x.setup.release}/{x.setup.role}" for x in self.nodes.values()
            )
            print(
                f"{self.backend}: {title} ({nodes}): events and jobs cross;"
                f" {len(self.orders)} sessions on both nodes, {replays} replays",
                flush=True,
            )


def main(arguments=None):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("previous", metavar="SOMA", help="the command of the previous release")
    parser.add_argument("--backend", action="append", choices=BACKENDS)
    options = parser.parse_args(arguments)
    if (previous := shutil.which(options.previous)) is None:
        parser.error(f"there is no command {options.previous}")
    for backend in options.backend or BACKENDS:
        folder = Path(tempfile.mkdtemp(prefix="soma-releases-"))
        print(f"{backend}, in {folder}", flush=True)
        with ExitStack() as stack:
            Upgrade(backend, os.path.abspath(previous), folder, stack).run()
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
