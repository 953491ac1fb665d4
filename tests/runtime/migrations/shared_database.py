"""Versions of a program on one simulated database, in virtual time."""

import functools
import random
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
import trio.testing

from somart import App, SomaError
from somart.core.backends.sqlite.engine import wall_clock
from somart.core.errors import UNAVAILABLE
from somart.core.executor.deploy_link import Peer
from somart.core.migrations.runner import run_migrations
from somart.core.schema.deploy import Deploy
from somart.core.schema.validation import Validation
from somart.sim.trio_scheduler import deterministic_scheduling
from tests.runtime.migrations.migration_programs import old_user, spec_of, strong
from tests.support import waiting
from tests.system.simulation.remote_database import RemoteDatabase
from tests.system.simulation.remote_store import Network, RemoteStore

ROWS = 20


def call(app, handler, *args):
    return app.invoke("Shop", handler, list(args))


async def fill(app):
    for number in range(ROWS):
        await call(app, "put", f"u{number:02}", old_user(number))


until = partial(waiting.until, seconds=60, pause=0.05)


class VersionApp:
    """An app on a simulated database, with its log and the errors that fenced it."""

    def __init__(self, source, database, seed, latency=0.002):
        network = Network(random.Random(seed), latency=latency)
        self.app = App(spec_of(strong(source)), RemoteStore(database, network))
        self.log, self.fenced = [], []

    @asynccontextmanager
    async def running(self):
        async with trio.open_nursery() as nursery:
            await nursery.start(run_migrations, self.app, self.log.append, self.fenced.append)
            yield
            nursery.cancel_scope.cancel()

    def is_done(self):
        return "migration 1 of Shop: done" in self.log


def in_virtual_time(scenario):
    with deterministic_scheduling(1):
        trio.run(scenario, clock=trio.testing.MockClock(autojump_threshold=0))


GRACE = 20


class Cluster:
    def __init__(self, nursery):
        self.nursery, self.database, self.nodes = nursery, RemoteDatabase(wall_clock), []
        self.is_down = False

    def launch(self, source):
        node = VersionApp(source, self.database, len(self.nodes))
        node.app.node, node.is_alive, node.is_ready = f"n{len(self.nodes)}", True, False
        node.app.deploy.census = functools.partial(self._census, node)
        node.deploy, node.scope = Deploy(node.app, node.log.append), trio.CancelScope()
        self.nodes.append(node)
        self.nursery.start_soon(self._run, node)
        return node

    async def start(self, source):
        node = self.launch(source)
        await until(lambda: node.is_ready)
        return node

    async def _run(self, node):
        with node.scope:
            await node.deploy.prepare()
            async with node.running(), trio.open_nursery() as tasks:
                if node.app.rules:
                    tasks.start_soon(Validation(node.app, node.log.append).run)
                await tasks.start(node.deploy.watch)
                node.is_ready = True

    async def _census(self, asking):
        if self.is_down:
            raise SomaError("no database", UNAVAILABLE)
        others = (
            node for node in self.nodes if node is not asking and not node.scope.cancel_called
        )
        return [Peer(node.app.node, node.app.deploy.version, node.is_alive) for node in others]


def on_cluster(scenario):
    async def run():
        async with trio.open_nursery() as nursery:
            await scenario(Cluster(nursery))
            nursery.cancel_scope.cancel()

    @pytest.mark.slow
    def test(monkeypatch):
        monkeypatch.setenv("SOMA_COMPLETE_AFTER", str(GRACE))
        in_virtual_time(run)

    return test


def phase(node):
    return node.app.deploy.status["phase"]
