"""Signals, aborts and restarts runs at random, deploys and rolls back, and takes a backup."""

import math
from contextlib import aclosing
from functools import partial
from typing import NamedTuple

import trio

from somart.core.context.call_context import BY_HAND, SYSTEM, call_scope
from somart.core.errors import SomaError
from somart.core.jobs.job_admin import list_jobs, retry_jobs
from somart.core.jobs.transactions import resolved, transact
from somart.core.txn.outbox.job_failures import IN_FLIGHT
from tests.runtime.workflows.supervised_nodes import despite_outages
from tests.runtime.workflows.workflow_programs import ENDS, KEEP_SECONDS

OVER = (*ENDS, "new")
STALL_SECONDS = 120
ABORT_SHARE, SIGNAL_SHARE, DEPLOY_SHARE, BACKUP_SHARE = 0.2, 0.6, 0.25, 0.3


class Report(NamedTuple):
    state: str
    notes: list
    version: int | None

    @property
    def aborted_step(self):
        return next((note.split()[1] for note in self.notes if note.startswith("abort")), None)


class Progress(NamedTuple):
    """The present run of each id, the version to start with, and those that have ever started."""

    runs: dict
    version: int
    accepted: frozenset


class Operator:
    """Takes runs to their ends. `reports` has the last one of each, and `saved` fits the backup."""

    def __init__(self, trial, nodes, provider, progress):
        self._trial, self._nodes, self._provider = trial, nodes, provider
        self._workflow, self._rng, self._events = trial.workflow, trial.rng, trial.events
        self._runs, self._target, self._accepted = progress
        self._seen_running, self._deploys = {}, 0
        self.reports, self.saved = {}, None

    async def drive(self, new_runs, cluster):
        """Each of `new_runs` takes the next id that is free. Without any, no backup is taken."""
        self._versions = [self._target] * cluster.size
        cluster.spec_of = lambda node: self._trial.specs[self._versions[node]]
        has_faults = bool(self._trial.backend.faults and new_runs)
        async with trio.open_nursery() as nursery, aclosing(self._rounds(new_runs)) as rounds:
            self._nodes.attach(cluster, nursery)
            if new_runs:
                for id_ in (1, 2):
                    await self._begin(id_, new_runs.pop())
            async for reports in rounds:
                for id_, report in reports.items():
                    await self._attend(id_, report, new_runs)
                if has_faults and not self.saved and self._rng.random() < BACKUP_SHARE:
                    await self._nodes.run_on(0, partial(self._trial.back_up, cluster))
                    self.saved = Progress({**self._runs}, self._versions[0], self._accepted)
                await self._deploy(reports, has_faults)

    async def _rounds(self, new_runs):
        """Yield the reports by id after each commit, until nothing is left to happen."""
        before, since = None, 0
        last_states = {"new"} if self._workflow.has_keep else {*ENDS}
        while True:
            self._nodes.committed, now = trio.Event(), trio.current_time()
            reports = await self._nodes.run_on(self._any_node(), self._read)
            for id_, report in reports.items():
                self._record(self._runs[id_], report, now)
            if not new_runs and {report.state for report in reports.values()} <= last_states:
                return
            if reports != before:
                before, since = reports, now
            assert now < since + STALL_SECONDS, f"runs are stuck on {self._versions}: {reports}"
            if now > since + STALL_SECONDS / 2:
                await self._nodes.run_on(0, self._retry_calls_in_flight)
            yield reports
            with trio.move_on_after(1):
                await self._nodes.committed.wait()

    async def _retry_calls_in_flight(self, app):
        """Retry the steps that are parked because a kill has left their outcome open."""
        for call in (await despite_outages(list_jobs, app))["calls"]:
            if call["state"] == "stopped" and IN_FLIGHT in call["error"]:
                await despite_outages(partial(retry_jobs, mark=call["key"]), app)
                self._events["calls in flight retried"] += 1

    def _record(self, run, report, now):
        if report.state == "new":
            age = trio.current_time() - self._seen_running.get(run, -math.inf)
            is_due = self._workflow.has_keep and age > KEEP_SECONDS - 0.01  # clocks count whole ms
            assert is_due, f"run {run} was deleted early"
            if run in self.reports and self.reports[run].state in ENDS:
                report = report._replace(state=self.reports[run].state)
        elif report.state not in ENDS:
            self._seen_running[run] = now
        self.reports[run] = report
        self._provider.aborted.add((run, report.aborted_step))

    def _any_node(self):
        return self._rng.randrange(len(self._versions))

    async def _read(self, app):
        rows = await app.invoke("Shop", "report", [[[*pair] for pair in self._runs.items()]])
        return {id_: Report(*row) for id_, row in zip(self._runs, rows, strict=True)}

    async def _call(self, node, handler, *args):
        await self._nodes.run_on(node, lambda app: app.invoke("Shop", handler, [*args]))

    async def _begin(self, id_, run):
        self._runs[id_], self._seen_running[run] = run, trio.current_time()
        await self._call(self._any_node(), "begin", id_, run)

    async def _attend(self, id_, report, new_runs):
        state, run, draw = report.state, self._runs[id_], self._rng.random
        if state in OVER:
            if new_runs and (state == "new" or not self._workflow.has_keep or draw() < 0.1):
                self._events[f"ids restarted after {'keep' if state == 'new' else 'forget'}"] += 1
                await self._begin(id_, new_runs.pop())
        elif state != "w0" and state[0] != "u" and not report.aborted_step:
            if run < 50 and draw() < ABORT_SHARE:  # an abort would hide that a run is stuck
                await self._abort(id_, run, state)
            elif state[0] == "w" and draw() < SIGNAL_SHARE:
                key = int(state[1:])
                await self._call(self._any_node(), "release", [key, 100 * run + key])

    async def _abort(self, *args):
        """Abort a run if it is still at its step, and mark that moment in its notes."""

        async def as_operator(cell):
            if await resolved(cell.mark(*args)):
                handler = cell.soma_find(cell.soma_workflows[0].handlers["abort"])[1]
                await resolved(handler(args[0]))

        async def request(app):
            try:
                if is_cancel:
                    return await app.invoke("Shop", "stop", [*args])
                with call_scope("Shop", BY_HAND, "ann", SYSTEM):
                    await transact(app, app.Shop, partial(as_operator, app.Shop))
            except SomaError as error:
                # A node may not fit the run, or not know of the other version yet.
                if error.status not in (409, 503) or len(self._accepted) == 1:
                    raise
                self._events["requests to abort that a node has rejected"] += 1

        is_cancel = self._rng.random() < 0.5
        self._events["requests to cancel" if is_cancel else "requests to abort"] += 1
        await self._nodes.run_on(self._any_node(), request)

    async def _deploy(self, reports, is_wanted):
        """Replace at most one node, so that runs also advance between two versions."""
        running = [report for report in reports.values() if report.state not in OVER]
        if running and {*self._versions} == {self._target}:
            differing = "inserted", self._workflow.changed
            if all(x.state in differing and x.version != self._target for x in running):
                self._events["versions brought back for their runs"] += 1
                self._target ^= 1
            elif is_wanted and self._deploys < 3 and self._rng.random() < DEPLOY_SHARE:
                self._deploys += 1
                self._target ^= 1
        if 1 - self._target in self._versions:
            node = self._versions.index(1 - self._target)
            if self._target not in self._accepted:
                await self._introduce(node)
            else:
                refusal = await self._replace(node)
                assert not refusal, refusal
                self._events["nodes upgraded" if self._target else "nodes rolled back"] += 1

    async def _replace(self, node):
        await self._nodes.started(node)
        self._versions[node] = self._target
        return await self._nodes.restart(node)

    async def _introduce(self, node):
        """Start the new version, which is refused exactly if a run is at the changed call."""
        seen = []

        async def look(app):
            if app.spec is self._trial.specs[1]:
                seen.append(await despite_outages(self._read, app))

        self._nodes.around_check = look
        refusal = await self._replace(node)
        self._nodes.around_check = None
        if seen[0] == seen[1]:
            is_unfit = any(x.state == self._workflow.changed for x in seen[0].values())
            assert bool(refusal) == is_unfit, f"wrong verdict on {seen[0]}: {refusal}"
            self._events["deploys refused" if refusal else "deploys accepted"] += 1
        else:
            self._events["deploys not judged, as a run moved during the check"] += 1
        if refusal:
            self._target = 0
            assert not await self._replace(node), "the old version is refused too"
        self._accepted |= {self._target}
