"""Runs a workflow on a backend while nodes are killed, responses are lost and a deploy rolls."""

import tempfile
from dataclasses import replace
from functools import partial
from itertools import groupby
from pathlib import Path
from random import Random
from types import SimpleNamespace

import postgres_cluster
import pytest
import simulated_cluster
import trio
from history_recorder import History
from migration_programs import STRONG, errors_of, spec_of
from model_backends import BACKENDS
from postgres_server import database_name
from workflow_programs import ENDS, RandomWorkflow, reply_to

from somart import std
from somart.core.base import limits
from somart.core.errors import SomaError
from somart.sim.fake_http_service import FakeHttpService

LAW_BACKENDS = ("sqlite", "raft-3", "postgres-3")
LOST_SHARE = 0.3
RESPONSE_SECONDS, POLL_SECONDS, PATIENCE_SECONDS = 0.2, 0.1, 500


class Provider:
    """Acts once for each idempotency key, and then may lose its response."""

    def __init__(self, seed, reply=reply_to, lost_share=LOST_SHARE):
        self._rng, self._reply, self._lost_share = Random(seed), reply, lost_share
        self.effects = {}

    async def request(self, _method, url, options):
        run, name, n, key = options["json"].values()
        result = self._reply(run, name, n)
        if result is not None:
            assert self.effects.setdefault(key, (run, name, n)) == (run, name, n)
        await trio.sleep(RESPONSE_SECONDS)
        if self._rng.random() < self._lost_share:
            return {"status": 0, "error": f"{url}: connection closed"}
        return {"status": 402 if result is None else 200, "headers": {}, "url": url, "body": result}


async def call(cluster, node, handler, *args):
    """Return the result of an idempotent handler, once a node gives one."""

    async def attempt(app):
        try:
            return {"result": await app.invoke("Shop", handler, [*args])}
        except SomaError:
            return None

    while True:
        outcomes = []
        await cluster.run_on(node % cluster.size, attempt, outcomes.append)
        if isinstance(outcomes[0], dict):
            return outcomes[0]["result"]
        await trio.sleep(POLL_SECONDS)


def fault(kind, node=0):
    return SimpleNamespace(kind=kind, node=node, lasts=100, at=0)


def run_on_backend(name, source, seed, provider, script):
    """Return `script(cluster)`. `source(scale, is_upgraded)` gives the program."""
    backend, results = replace(BACKENDS[name], has_backup=False), []

    def specs(is_upgraded):
        return spec_of(source(STRONG * bool(backend.consistency), is_upgraded), "2028")

    async def play(_scenario, _program, cluster):
        with trio.fail_after(PATIENCE_SECONDS):
            results.append(await script(cluster))
        return History(())

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(std, "http_request", provider.request)
        patch.setattr(FakeHttpService, "any_request", provider.request)
        patch.setattr(limits, "JOB_CRASHES", 1000)  # no job is to blame for these kills
        patch.setattr(postgres_cluster if backend.on_postgres else simulated_cluster, "play", play)
        record = _on_postgres if backend.on_postgres else backend.record
        assert record(backend, specs, seed, SimpleNamespace(faults=()), None).crashes == []
    return results[0]


def _on_postgres(backend, specs, seed, *scenario):
    with postgres_cluster._server().database() as url, tempfile.TemporaryDirectory() as folder:
        names = [database_name(url)]
        cluster = postgres_cluster.PostgresCluster(backend, specs, seed, names, Path(folder))
        return trio.run(cluster.run, *scenario, clock=cluster.clock)


async def _drive(runs, rng, has_faults, cluster):
    """Kill a node whenever some run is first seen at a step, and deploy after the first kill."""
    seen = set(ENDS)
    for run in runs:
        if run % 2:
            await call(cluster, run, "release", run)
        await call(cluster, run + 1, "begin", run)
    while True:
        reports = {run: await call(cluster, run, "report", run) for run in runs}
        states = {state for state, _ in reports.values()}
        if states <= {*ENDS}:
            return reports
        if has_faults and states - seen:
            await cluster.inject(fault("crash", rng.randrange(cluster.size)))
            if seen == {*ENDS}:
                await cluster.inject(fault("upgrade"))
        seen |= states
        for run in (run for run in runs if reports[run][0].startswith("w")):
            await call(cluster, run + 2, "release", run)
        await trio.sleep(POLL_SECONDS)


def _ordered(effects):
    """Return the effects with the parts of each fan-out, which have no order, sorted."""
    groups = groupby(effects, lambda effect: effect[0])
    return [sorted(group) if name[0] == "p" else [*group] for name, group in groups]


def check_law(seed, backend, size=6, runs=range(4)):
    """Assert that each run has the effects of its sequential reading."""
    workflow, provider = RandomWorkflow(seed, size), Provider(seed)
    assert [error.message for error in errors_of(workflow.source(), "2028")] == []
    script = partial(_drive, runs, Random(seed), bool(BACKENDS[backend].faults))
    for run, report in run_on_backend(backend, workflow.source, seed, provider, script).items():
        *outcome, effects = workflow.expected(run)
        made = [(name, n) for owner, name, n in provider.effects.values() if owner == run]
        actual, expected = (report, _ordered(made)), (outcome, _ordered(effects))
        assert actual == expected, f"run {run}:\n{actual}\n{expected}\n{workflow.source()}"
