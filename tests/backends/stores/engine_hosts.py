"""In-process nodes of a program on each engine, which take calls in turn."""

import itertools
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import trio

from somart import App, ProgramSpec, SomaError
from somart.cluster.engine import ClusterEngine
from somart.cluster.node_assembly import NodeComponents, NodeSettings
from somart.core.backends.sqlite.engine import StandaloneEngine, wall_clock
from somart.core.errors import NO_QUORUM
from somart.core.node.database_url import DatabaseUrl
from somart.core.node.single_node import NodeAddresses
from somart.core.protocols.wire.clocks import SystemClock
from somart.core.txn.event_hub import Event
from somart.postgres.database_node import DatabaseSettings, store_of
from tests.backends.stores.embedded_cluster import CONFIG, embedded_nodes
from tests.support.engine_shells import Bystander
from tests.system.simulation.remote_database import RemoteDatabase
from tests.system.simulation.remote_store import Network, RemoteStore

Host = Callable[[ProgramSpec], AbstractAsyncContextManager[Sequence[App]]]


@asynccontextmanager
async def standalone(spec: ProgramSpec) -> AsyncIterator[Sequence[App]]:
    with App(spec, StandaloneEngine()) as app:
        yield [app]


def on_disk(folder: Path) -> Host:
    """One node whose tables do not fit into its cache."""

    @asynccontextmanager
    async def host(spec: ProgramSpec) -> AsyncIterator[Sequence[App]]:
        with App(spec, StandaloneEngine(folder / "data", cache=0)) as app:
            yield [app]

    return host


@asynccontextmanager
async def remote(spec: ProgramSpec) -> AsyncIterator[Sequence[App]]:
    """Two stateless nodes on a simulated database server."""
    database, network = RemoteDatabase(wall_clock), Network(random.Random(1), latency=0.0002)
    yield [App(spec, RemoteStore(database, network)) for _ in range(2)]


def on_postgres(url: str | Sequence[str], count: int = 2) -> Host:
    """Stateless nodes on real databases."""

    @asynccontextmanager
    async def host(spec: ProgramSpec) -> AsyncIterator[Sequence[App]]:
        async with AsyncExitStack() as stack:
            apps = []
            for _ in range(count):
                store = store_of(spec, DatabaseSettings(DatabaseUrl.of(url), None, None, 1 << 24))
                apps.append(stack.enter_context(App(spec, store)))
                await stack.enter_async_context(store.running(apps[-1].events))
            yield apps

    return host


@asynccontextmanager
async def embedded(spec: ProgramSpec) -> AsyncIterator[Sequence[App]]:
    """A group of one, driven without a bus."""
    clock, host = SystemClock(), Bystander()
    engine = ClusterEngine(spec, "n0", host=host, clock=clock)
    with App(spec, engine) as app:
        setting = NodeSettings(NodeAddresses("", ""), (), CONFIG, clock, random.Random(1))
        driver = NodeComponents(spec, engine, app.events, setting, host).driver
        driver.replicas = 1
        driver.start()

        async def drive() -> None:
            while True:
                host.woken = trio.Event()
                driver.tick()
                driver.take()
                pause = max(0, driver.next_wakeup() - clock.monotonic()) / 1000
                with trio.move_on_after(min(pause, 0.02)):
                    await host.woken.wait()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(drive)
            yield [app]
            nursery.cancel_scope.cancel()


def of_three(folder: Path, count: int = 3) -> Host:
    """Three nodes that agree among themselves, with their data on disk."""

    @asynccontextmanager
    async def host(spec: ProgramSpec) -> AsyncIterator[Sequence[App]]:
        async with embedded_nodes(spec, folder, count) as found:
            yield [node.app for node in found]

    return host


class Calls:
    """Calls of handlers: each goes to the next node."""

    def __init__(self, apps: Sequence[App]) -> None:
        self.apps = apps
        self._turn = itertools.cycle(range(len(apps)))

    async def __call__(self, handler: str, *args: Any) -> Any:
        return await self.at(next(self._turn), handler, *args)

    async def at(self, index: int, handler: str, *args: Any) -> Any:
        """Call one node, retrying while there is no leader, since such a call has no effect."""
        while True:
            try:
                return await self.apps[index].invoke("Shop", handler, list(args))
            except SomaError as error:
                if error.kind != NO_QUORUM:
                    raise
            await trio.sleep(0.02)

    async def everywhere(self, handler: str, *args: Any) -> list[Any]:
        """Make the same call on each node."""
        return [await self.at(index, handler, *args) for index in range(len(self.apps))]


class Heard:
    """The events emitted on a node."""

    def __init__(self, app: App) -> None:
        self.events: list[Event] = []
        app.events.attach(self)

    def offer(self, event: Event) -> bool:
        self.events.append(event)
        return True

    def close(self) -> None:
        return

    def told(self) -> list[tuple[str, tuple[Any, ...]]]:
        """The names and arguments."""
        return [(event.name, tuple(event.args)) for event in self.events]


def run(
    host: Host, spec: ProgramSpec, test: Callable[[Calls], Awaitable[None]], seconds: float = 30
) -> None:
    """Runs a test on a host, bounded in time."""

    async def bounded() -> None:
        with trio.fail_after(seconds):
            async with host(spec) as apps:
                await test(Calls(apps))

    trio.run(bounded)


STRONG = "consistency: strong"
BACKENDS = {
    "memory": (lambda _: standalone, STRONG),
    "sqlite": (on_disk, STRONG),
    "raft-1": (lambda _: embedded, STRONG),
    "raft-3": (of_three, STRONG),
    "postgres": (on_postgres, STRONG),
    "postgres-eventual": (on_postgres, "shard: rows, consistency: eventual"),
    "postgres-shards": (on_postgres, f"shard: rows, brief, kept, {STRONG}"),
    "remote": (lambda _: remote, STRONG),
    "eventual": (of_three, "consistency: eventual"),
    "causal": (of_three, "consistency: causal"),
    "sharded": (of_three, "shard: rows, consistency: eventual"),
}


def host_of(name, request):
    make = BACKENDS[name][0]
    needs = "database_url" if make is on_postgres else "tmp_path"
    return make(request.getfixturevalue("shard_urls" if name == "postgres-shards" else needs))
