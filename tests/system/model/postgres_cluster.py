"""Nodes in one process that share a real PostgreSQL, in real time."""

import atexit
import tempfile
import time
from contextlib import ExitStack, contextmanager, redirect_stdout
from functools import cache
from io import StringIO
from pathlib import Path
from random import Random

import pytest
import trio
from trio.testing import MockClock

from somac.cli import run_command
from somart import App
from somart.core.base import limits
from somart.core.executor.transaction_loop import TransactionLoop
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.timers import run_timers
from somart.core.node.database_url import DatabaseUrl
from somart.core.std.times import clock
from somart.postgres.database_node import DatabaseNode, DatabaseSettings
from somart.postgres.store.commits.feed import DatabaseClock
from tests.backends.postgres.faulty_proxy import CUTS, Proxy
from tests.support.postgres import PostgresServer, database_name, url_of
from tests.support.waiting import until
from tests.system.model.history_recorder import DIED, DOWN, play
from tests.system.model.scenario_generator import Scenario
from tests.system.model.simulated_cluster import SETTLE_SECONDS

CUT_RATE = 0.2
"""The share of a node's commits that are cut during a `cut` fault."""


@cache
def _server():
    """Return a server for these runs alone, because they kill it."""
    server = PostgresServer()
    atexit.register(server.close)
    return server


class Process:
    """A running node. Its calls run in `nursery`, and cancelling `scope` ends all its tasks."""

    def __init__(self, app, proxy, nursery, scope):
        self.app, self.proxy, self.nursery, self.scope = app, proxy, nursery, scope
        self.ended = trio.Event()


class PostgresCluster:
    """The interface that `play` needs."""

    def __init__(self, backend, specs, seed, databases, folder):
        self.size, self._timed = backend.nodes, backend.timed
        self.time_scale = 1 if backend.timed else 0.1
        self.clock = MockClock(rate=1)
        self._specs, self._databases, self._folder = specs, databases, folder
        self._rng = Random(seed)
        self._processes = [None] * self.size
        self._upgraded = False
        self._calls = []
        self._one_fault = trio.Lock()

    async def run(self, scenario, program):
        async with trio.open_nursery() as self._nursery:
            for node in range(self.size):
                await self._nursery.start(self._run_node, node)
            history = await play(scenario, program, self)
            self._nursery.cancel_scope.cancel()
        return history

    def spec_of(self, node):
        return self._specs(self._upgraded)

    async def started(self, node, member, app):
        """Add to a node before it takes calls."""

    async def _run_node(self, node, task_status):
        spec, process = self.spec_of(node), None
        with Proxy(_server().port) as proxy:
            url = DatabaseUrl.of([url_of(name, proxy.port) for name in self._databases])
            # One node's cache is so small that all its reads go to the database.
            size = 1 if node == 2 else 1 << 24
            settings = DatabaseSettings(url, self._folder / str(node), None, size)
            member = DatabaseNode(spec, settings, _discard, f"n{node + 1}")
            with App(spec, member.store) as app, trio.CancelScope() as scope:
                async with member.running(app), trio.open_nursery() as nursery:
                    nursery.start_soon(run_timers, app, _discard, member.policy)
                    nursery.start_soon(JobDispatcher(app, _discard).run)
                    await self.started(node, member, app)
                    process = self._processes[node] = Process(app, proxy, nursery, scope)
                    task_status.started()
        process.ended.set()

    async def run_on(self, node, task, finished):
        """Run `task(app)` on a node, and pass its result to `finished`, even after a timeout."""
        process, done = self._processes[node], trio.Event()

        async def run():
            result = DIED
            try:
                result = await task(process.app)
            finally:
                finished(result if self._processes[node] is process else DIED)
                done.set()

        if process is None:
            finished(DOWN)
        else:
            self._calls.append(done)
            process.nursery.start_soon(run)
            await done.wait()

    async def inject(self, fault):
        node, seconds = fault.node or 0, fault.lasts / 1000 * self.time_scale
        async with self._one_fault:
            if fault.kind == "crash":
                await self._restart(node, seconds)
            elif fault.kind == "upgrade":
                self._upgraded = not self._upgraded
                for each in range(self.size):
                    await self._restart(each, 0)
            elif fault.kind == "cut":
                with self._processes[node].proxy.injecting(self._choose_cut):
                    await trio.sleep(max(seconds, 0.1))
            else:
                with self._restarting():
                    await trio.to_thread.run_sync(_server().kill)
                    await trio.to_thread.run_sync(_server().start)

    @contextmanager
    def _restarting(self):
        """Stop the clock of a short run, which would otherwise be over before a restart is."""
        self.clock.rate = int(self._timed)
        yield
        self.clock.rate = 1

    def _choose_cut(self):
        return self._rng.choice(CUTS) if self._rng.random() < CUT_RATE else None

    async def _restart(self, node, seconds):
        """End a node without letting it reach the database again, and start another."""
        process, self._processes[node] = self._processes[node], None
        process.proxy.close()
        process.scope.cancel()
        await process.ended.wait()
        await trio.sleep(seconds)
        with self._restarting():
            await self._nursery.start(self._run_node, node)

    async def settle(self):
        with trio.move_on_after(60):  # a call may outlast its client, but not the final read
            for done in self._calls:
                await done.wait()
        await trio.sleep(SETTLE_SECONDS if self._timed else 0)
        stores = [process.app.engine for process in self._processes]
        await until(lambda: not any(store.health_problem() for store in stores))


class RestoredCluster(PostgresCluster):
    """Nodes on restored databases, whose indexes they must build before queries use them."""

    async def settle(self):
        building = "select from soma.indexes where next_key is not null"
        with trio.fail_after(60):
            await until(lambda: not any(_server().execute(building, n) for n in self._databases))


def _restore(source, target, file):
    with redirect_stdout(StringIO()):
        assert run_command(["backup", "--database", " ".join(source), "-o", str(file)]) == 0
        assert run_command(["restore", str(file), "--database", " ".join(target)]) == 0


def _discard(line):
    pass


class TransactionClock:
    """The wall clock of all nodes. The model gives a transaction one instant, so with `stops` the
    clock stands still while any transaction runs."""

    def __init__(self, stops):
        self._stops, self._running, self._now = stops, 0, 0

    def now(self, *_):
        if not (self._stops and self._running):
            self._now = time.time_ns() // 1_000_000
        return self._now

    def install(self, patch):
        run = TransactionLoop.run

        async def counted(*arguments, **options):
            self.now()
            self._running += 1
            try:
                return await run(*arguments, **options)
            finally:
                self._running -= 1

        patch.setattr(TransactionLoop, "run", counted)
        patch.setattr(DatabaseClock, "__call__", self.now)
        patch.setattr(clock, "_milliseconds", self.now)


def record_on_postgres(backend, specs, seed, scenario, program, kind=PostgresCluster):
    """Run a scenario against new databases, and return its `History`."""
    with (
        ExitStack() as stack,
        tempfile.TemporaryDirectory(prefix="soma-model-") as folder,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(limits, "POSTGRES_RETRY_SECONDS", 0.02)
        if backend.timed:
            stops = any(feature.reads_clock for feature in program.features.values())
            TransactionClock(stops).install(patch)
        urls = [stack.enter_context(_server().database()) for _ in range(backend.databases)]
        copies = [stack.enter_context(_server().database()) for _ in urls]

        def run(cluster_class, urls, scenario):
            names = [*map(database_name, urls)]
            cluster = cluster_class(backend, specs, seed, names, Path(folder, names[0]))
            return trio.run(cluster.run, scenario, program, clock=cluster.clock)

        history = run(kind, urls, scenario)
        _restore(urls, copies, Path(folder, "backup"))
        restored = run(RestoredCluster, copies, Scenario((), ()))
        history.restored = restored.final
        history.crashes += [f"after a restore, {crash}" for crash in restored.crashes]
        return history
