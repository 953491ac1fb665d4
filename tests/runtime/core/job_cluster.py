"""Nodes that run jobs from one simulated database, in virtual time."""

from collections import Counter
from contextvars import ContextVar
from functools import cache
from random import Random
from typing import NamedTuple

import pytest
import trio
import trio.testing

from somart import App
from somart.core import std
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.storage.interface import ALL
from somart.sim.trio_scheduler import deterministic_scheduling
from tests.support.programs import compile_text
from tests.support.waiting import until
from tests.system.simulation.remote_database import RemoteDatabase
from tests.system.simulation.remote_store import Network, RemoteStore

PROGRAM = """
cell A {
    memory { ends: Map<String, List> [persistent] }
    on submit(ids: List, key: String) { for id in ids { later work(id) [OPTIONS] } }
    on other(id: String) { later note(id) }
    on stop(id: String) { cancel work(id) }
    on note(id: String) { _end(id, "noted") }
    on work(id: String) [outside] { BODY }
    on work_done(id: String, result: Any) { _end(id, "done") }
    on work_failed(id: String, error: Map) { _end(id, error.error) }
    on _end(id: String, how: String) { ends.set(id, push(ends.get(id) ?? [], how)) }
}
"""
NODE: ContextVar[JobNode] = ContextVar("node")

program = cache(compile_text)


def source(options="tries 20", body='http_request("POST", "", { json: id })'):
    return PROGRAM.replace("OPTIONS", options).replace("BODY", body)


class Request(NamedTuple):
    id: str
    node: str
    began: float


class JobNode:
    def __init__(self, cluster, name, text):
        self.name, self.network = name, Network(Random(name))
        self.app = App(program(text), RemoteStore(cluster.database, self.network))
        keys = Random(f"{name} {trio.current_time()}")
        self.app.node, self.app.new_key = name, lambda: f"{keys.getrandbits(128):032x}"
        self.dispatcher = JobDispatcher(self.app, cluster.log.append, 1, Random(name))
        self.scope = trio.CancelScope()

    async def run(self):
        NODE.set(self)
        with self.scope:
            await self.dispatcher.run()
        self.app.close()

    async def call(self, name, *args):
        return await self.app.invoke("A", name, args)


class Cluster:
    """Nodes, and the provider that their jobs call."""

    def __init__(self, nursery, text):
        self.nursery, self.text, self.log = nursery, text, []
        self.database = RemoteDatabase(lambda: 10**12 + round(trio.current_time() * 1000))
        self.nodes, self.requests, self.open = {}, [], Counter()
        self.most = 0
        self.seconds = 1.0
        self.respond = lambda id: {"ok": True}

    def start(self, *names, text=None):
        for name in names:
            self.nodes[name] = JobNode(self, name, text or self.text)
            self.nursery.start_soon(self.nodes[name].run)

    async def post(self, _method, _url, options):
        id = options["json"]
        self.requests.append(Request(id, NODE.get().name, trio.current_time()))
        self.open[id] += 1
        self.most = max(self.most, self.open.total())
        try:
            await trio.sleep(self.seconds)
        finally:
            self.open[id] -= 1
        result = self.respond(id)
        await trio.lowlevel.checkpoint()
        return result

    async def submit(self, count, key="", node="a"):
        ids = [f"{key}{number}" for number in range(count)]
        await self.nodes[node].call("submit", ids, key)
        return ids

    def rows(self, table):
        return {key: entry.value for key, entry in self.database.snapshot().scan(table, ALL)}

    @property
    def ends(self):
        return self.rows("A.ends")

    async def until(self, condition, seconds=600):
        await until(condition, seconds, pause=0.05)

    async def drained(self):
        """Wait until all jobs have ended, and check that no attempt or slot is left."""
        await self.until(lambda: not self.rows("A.#outbox"))
        await self.until(lambda: all(key[0] in "rlo" for key in self.rows("#attempts")), 10)

    async def restart_after_crashes(self, crashes):
        while True:
            await trio.sleep(1)
            for name in [name for name, node in self.nodes.items() if node.scope.cancel_called]:
                crashes.append(name)
                self.start(name)


@pytest.fixture
def run(monkeypatch):
    def run(body, text=None, nodes="abc", seed=1):
        async def main():
            async with trio.open_nursery() as nursery:
                cluster = Cluster(nursery, text or source())
                monkeypatch.setattr(std, "http_request", cluster.post)
                cluster.start(*nodes)
                await trio.sleep(1)
                await body(cluster)
                nursery.cancel_scope.cancel()

        with deterministic_scheduling(seed):
            trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))

    return run
