"""Runs a script against a workflow on a backend, with a provider that loses responses."""

import tempfile
from contextlib import ExitStack, redirect_stdout
from dataclasses import replace
from functools import partial
from io import StringIO
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest
import trio

from somac.cli import run_command
from somart import std
from somart.core.base import limits
from somart.core.errors import SomaError
from somart.sim.fake_http_service import FakeHttpService
from tests.runtime.migrations.migration_programs import STRONG, spec_of
from tests.runtime.workflows.workflow_programs import reply_to
from tests.support.postgres import database_name
from tests.system.model import postgres_cluster, simulated_cluster
from tests.system.model.history_recorder import History
from tests.system.model.model_backends import BACKENDS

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
    backend = BACKENDS[name]
    if backend.on_postgres:
        backend = replace(backend, record=on_postgres)
    return run_script(backend, partial(version_of, source, backend), seed, provider, script)


def version_of(source, backend, is_upgraded):
    scale = STRONG if backend.consistency else ""
    if backend.databases > 1:
        scale = scale.replace("consistency", "shard: notes, consistency")
    return spec_of(source(scale, is_upgraded))


def run_script(backend, specs, seed, provider, script):
    backend, results = replace(backend, has_backup=False), []

    async def play(_scenario, _program, cluster):
        with trio.fail_after(PATIENCE_SECONDS):
            results.append(await script(cluster))
        return History(())

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(std, "http_request", provider.request)
        patch.setattr(FakeHttpService, "request", provider.request)
        patch.setattr(limits, "JOB_CRASHES", 1000)  # no job is to blame for these kills
        patch.setattr(postgres_cluster if backend.on_postgres else simulated_cluster, "play", play)
        crashes = backend.record(backend, specs, seed, SimpleNamespace(faults=()), None).crashes
    assert crashes == [], crashes
    return results[0]


def on_postgres(backend, specs, seed, *scenario, backup=None):
    with ExitStack() as stack, tempfile.TemporaryDirectory() as folder:
        server = postgres_cluster._server()
        urls = [stack.enter_context(server.database()) for _ in range(backend.databases)]
        if backup:
            run_quietly("restore", str(backup), "--database", " ".join(urls))
        names = [*map(database_name, urls)]
        cluster = postgres_cluster.PostgresCluster(backend, specs, seed, names, Path(folder))
        cluster.urls = urls
        return trio.run(cluster.run, *scenario, clock=cluster.clock)


def run_quietly(*command):
    with redirect_stdout(StringIO()):
        assert run_command([*command]) == 0
