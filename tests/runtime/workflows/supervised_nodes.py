"""Nodes that check the schema at their start, as `soma serve` does, and die at commits of runs."""

from contextvars import Context
from functools import partial

import trio

from somart.cluster.engine import ClusterEngine
from somart.core.context.job_context import ATTEMPT
from somart.core.errors import SomaError
from somart.core.executor.deploy_link import Peer
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.running_job import RunningJob
from somart.core.schema.check import SchemaMismatch
from somart.core.schema.start import check_schema
from somart.core.storage.interface import TRANSIENT
from tests.runtime.workflows.workflow_trial import POLL_SECONDS, fault


class SupervisedNodes:
    """`kills(moment)` decides whether a node dies at a commit. `on_start` is told of each start."""

    def __init__(self, patch, kills, on_start):
        self._kills, self._on_start = kills, on_start
        self._apps, self._refusals, self._interrupted = {}, {}, set()
        self.committed = trio.Event()
        self.around_check = None
        """While set, runs stand still, and this gets each app before and after its schema check."""
        run_jobs, advance = JobDispatcher.run, RunningJob._run_stage_handler

        async def advance_after_check(*args):
            while self.around_check:  # noqa: ASYNC110
                await trio.sleep(POLL_SECONDS)
            await advance(*args)

        patch.setattr(RunningJob, "_run_stage_handler", advance_after_check)
        patch.setattr(JobDispatcher, "run", lambda jobs: self._serve(jobs, run_jobs))

    def attach(self, cluster, nursery):
        self._cluster, self._nursery = cluster, nursery

    async def _serve(self, jobs, run_jobs):
        app = jobs._app
        node = int(app.node[1:]) - 1
        self._on_start()
        if isinstance(app.engine, ClusterEngine):  # a simulated member does not list its peers
            app.deploy.census = partial(self._peers_of, app)
        await self._look(app)
        try:
            async with trio.open_nursery() as nursery:
                deploy = await check_schema(app, lambda _: None, nursery)
                await self._look(app)
                await nursery.start(deploy.watch)
                self._hook_commits(node, app)
                self._apps[node] = app
                await run_jobs(jobs)
        except* SchemaMismatch as refusal:
            await self._look(app)
            self._apps[node], self._refusals[app] = app, str(refusal.exceptions[0])

    async def _look(self, app):
        if self.around_check:
            await self.around_check(app)

    async def _peers_of(self, app):
        return [Peer(x.node, x.deploy.version) for x in self._apps.values() if x is not app]

    def _hook_commits(self, node, app):
        commit, wait_durable, names = app.loop._commit, app.engine.wait_durable, {}

        def noting_commit(transaction, result):
            name = _name_of(transaction)
            ended = commit(transaction, result)
            names[trio.lowlevel.current_task()] = name
            return ended

        async def deadly_wait(ticket):
            name = names.pop(trio.lowlevel.current_task(), None)
            if name and name not in self._interrupted:  # its repetition must get through
                self._interrupted.add(name)
                await self._kill(node, app, "before")
            await wait_durable(ticket)
            if name:
                self.committed.set()
                await self._kill(node, app, "after")

        app.loop._commit, app.engine.wait_durable = noting_commit, deadly_wait

    async def _kill(self, node, app, moment):
        if self._apps.get(node) is app and self._kills(moment):
            del self._apps[node]
            # The next process must not inherit the context of this call.
            Context().run(self._nursery.start_soon, self._cluster.inject, fault("crash", node))
            await trio.sleep_forever()

    async def started(self, node):
        """Wait for a node's schema check, and return why that has refused it, if it has."""
        while node not in self._apps:  # noqa: ASYNC110
            await trio.sleep(POLL_SECONDS / 5)
        return self._refusals.get(self._apps[node])

    async def restart(self, node):
        del self._apps[node]
        await self._cluster.inject(fault("crash", node))
        return await self.started(node)

    async def run_on(self, node, task):
        """Return the result of the idempotent `task(app)`, once a node lives to give it."""

        async def attempt(app):
            return {"result": await despite_outages(task, app)}

        outcomes = [None]
        while not isinstance(outcomes[-1], dict):
            await self.started(node)
            await self._cluster.run_on(node, attempt, outcomes.append)
        return outcomes[-1]["result"]


async def despite_outages(task, app):
    while True:
        try:
            return await task(app)
        except SomaError as error:
            if error.kind not in TRANSIENT and error.definite is not False:
                raise
        await trio.sleep(POLL_SECONDS)


def _name_of(transaction):
    """Return what identifies a transaction of the program when it is repeated, or else None."""
    if not (transaction.cause and transaction.has_writes):
        return None
    handler, attempt = transaction.cause.handler, ATTEMPT.get()
    if attempt and not handler.endswith("wake"):  # each start may enqueue a wake-up with a new key
        return handler, attempt.key
    slots = ("notes", "go", "runs")
    tables = (x.data for table, x in transaction.writes.items() if table.name.endswith(slots))
    rows = [(key, entry and entry.value) for table in tables for key, entry in table.items()]
    return (handler, repr(rows)) if rows else None
