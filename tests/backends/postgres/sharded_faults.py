"""Three real nodes on three PostgreSQL servers, and faults at each step of a two-phase commit."""

import os
import random
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from somart.core.node.database_url import VARIABLE
from tests.backends.cluster.history_load import Load
from tests.backends.cluster.index_probe import fill_probes, patient_caller
from tests.backends.cluster.strong_faults import killed, others
from tests.backends.postgres.database_faults import (
    CALLS,
    pause_node,
    record,
    start_nodes,
    switch_version,
)
from tests.backends.postgres.faulty_proxy import Link, Proxy
from tests.support import forked
from tests.support.clusters import Cluster, ClusterNode
from tests.support.commands import SOMA
from tests.support.postgres import PostgresServer, database_name, url_of
from tests.support.waiting import wait_until

STEPS = {
    "lock": rb"soma\.lock_batch",
    "prepare": rb"prepare transaction",
    "decide": rb"(?s)\A(?=.*soma\.commit)(?=.*(__[0-9a-f]{24}|5f5f[0-9a-f]{48}))",
    "finish": rb"commit prepared",
}
"""What a node sends at each step. The decision is a row whose key is the transaction's token."""


@dataclass
class ShardedDeployment:
    """Nodes that reach the first three `servers` through proxies. The fourth comes and goes."""

    servers: list[PostgresServer]
    urls: list[str]
    nodes: list[ClusterNode]
    proxies: dict[str, list[Proxy]]
    rng: random.Random
    added: str = ""

    @property
    def all_urls(self) -> list[str]:
        return [*self.urls, *filter(None, [self.added])]

    def record(self, faults: Sequence[Callable[[ShardedDeployment, Load], None]]) -> Load:
        """Return the calls of a run with these faults, once no transaction is left in doubt."""
        bound = [partial(fault, self) for fault in faults]
        load = record(self.nodes, bound, self.rng.randrange(10**9))
        for server in self.servers:
            query = partial(server.execute, "select gid from pg_prepared_xacts")
            wait_until(lambda query=query: not query(), "no prepared transaction is left")
        return load

    def _at(
        self, step: str, after: bool, action: Callable[[ClusterNode, PostgresServer], None]
    ) -> tuple[ClusterNode, PostgresServer]:
        """Call `action` and cut the connection at a step of some commit. Return the two parties."""
        # The last database of a commit decides, and the others are prepared.
        node, at = self.rng.choice(self.nodes), self.rng.randrange(2) + (step == "decide")
        done = threading.Event()

        def strike(link: Link) -> None:
            action(node, self.servers[at])
            link.close()
            done.set()

        def fault(link: Link) -> None:
            if after:
                link.before_response = partial(strike, link)
            else:
                strike(link)

        self.proxies[node.name][at].once(fault, STEPS[step])
        assert done.wait(60), f"{node.name} did not send the step '{step}' to server {at + 1}"
        return node, self.servers[at]

    def kill_node(self, load: Load, step: str, after: bool) -> None:
        node, _ = self._at(step, after, lambda node, _: node.signal(signal.SIGKILL))
        with killed(node):
            load.go_on(CALLS // 2, f"without {node.name}", *others(self.nodes, [node]))

    def kill_server(self, load: Load, step: str, after: bool) -> None:
        _, server = self._at(step, after, lambda _, server: server.kill())
        load.go_on(CALLS // 8, "that do not need the killed server")
        server.start()

    def cut(self, load: Load, step: str, after: bool) -> None:
        self._at(step, after, lambda *_: None)

    @contextmanager
    def _resharding(self, option: str, url: str) -> Iterator[subprocess.Popen[str]]:
        command = [*SOMA, "reshard", option, url]
        urls = " ".join([*self.urls, url] if option == "--drain" else self.urls)
        with forked.Popen(
            command,
            env=os.environ | {VARIABLE: urls},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def reshard(self, load: Load, disturb: Callable[..., None] | None = None) -> None:
        """Add a database on the fourth server, or drain it."""
        option, url = "--drain" if self.added else "--add", self.added
        url = url or self.servers[3].create_database()
        for node in self.nodes:  # for its next start
            node.environment[VARIABLE] = " ".join([*node.environment[VARIABLE].split()[:3], url])
        if disturb is not None:
            with self._resharding(option, url) as process:
                wait_until(lambda: process.poll() is not None or self._is_moving(), "rows move")
                disturb(process)
        with self._resharding(option, url) as process:
            output, _ = process.communicate(timeout=120)
            assert process.returncode == 0, output
        self.added = "" if self.added else url

    def _is_moving(self) -> bool:
        return any(node.get("/__soma/cluster")["resharding"] for node in self.nodes)

    def kill_resharding(self, load: Load) -> None:
        """Kill the command, and serve for a while with the rows half moved."""

        def disturb(process: subprocess.Popen[str]) -> None:
            process.kill()
            load.go_on(CALLS, "with the rows half moved", *self.nodes)

        self.reshard(load, disturb)

    def kill_while_resharding(self, load: Load) -> None:
        """Kill a server and a node while rows move."""

        def disturb(process: subprocess.Popen[str]) -> None:
            server = self.rng.choice(self.servers)
            server.kill()
            with killed(self.rng.choice(self.nodes)):
                server.start()
            process.communicate(timeout=120)

        self.reshard(load, disturb)


def _commit_faults() -> Iterator[Callable[[ShardedDeployment, Load], None]]:
    kinds = ShardedDeployment.kill_node, ShardedDeployment.kill_server, ShardedDeployment.cut
    for kind in kinds:
        for step in STEPS:
            for when in ("before", "after"):
                fault = partial(kind, step=step, after=when == "after")
                fault.__name__ = f"{kind.__name__} {when} {step}"
                yield fault


SHARDED_FAULTS = (
    switch_version,
    pause_node,
    *_commit_faults(),
    ShardedDeployment.kill_while_resharding,
    ShardedDeployment.reshard,
    ShardedDeployment.kill_resharding,
)


@contextmanager
def sharded_deployment(package: Path, folder: Path, seed: int) -> Iterator[ShardedDeployment]:
    with ExitStack() as stack:
        servers = [stack.enter_context(PostgresServer()) for _ in range(4)]
        urls = [server.create_database() for server in servers[:3]]
        rows = [[stack.enter_context(Proxy(one.port)) for one in servers[:3]] for _ in range(3)]
        name = database_name(urls[0])
        proxied = [" ".join(url_of(name, proxy.port) for proxy in row) for row in rows]
        nodes = start_nodes(stack.enter_context(Cluster(package, folder)), *proxied)
        fill_probes(patient_caller(nodes[0]))
        proxies = {node.name: row for node, row in zip(nodes, rows, strict=True)}
        yield ShardedDeployment(servers, urls, nodes, proxies, random.Random(seed))
