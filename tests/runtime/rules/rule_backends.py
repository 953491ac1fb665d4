"""Deploys versions of a program, one after another, on the same data in each backend."""

from contextlib import asynccontextmanager

import pytest
import trio

from somart import SomaError
from somart.core.schema.deploy import Deploy
from somart.core.schema.validation import Validation
from tests.backends.stores.embedded_cluster import embedded_nodes
from tests.backends.stores.engine_hosts import Calls, on_disk, on_postgres
from tests.runtime.schema.schema_programs import compiled

BACKENDS = [
    "node",
    *(pytest.param(x, marks=pytest.mark.slow) for x in ("raft", "postgres", "shards")),
]


class Version(Calls):
    """A running version, whose first node validates."""

    def __init__(self, apps):
        super().__init__(apps)
        self.app, self.log = apps[0], []
        self.validation = self.app.rules and Validation(self.app, self.log.append)

    async def validate(self):
        while await self.validation.step():
            pass
        return self.states()

    def states(self):
        return {one["title"].split()[0]: one["state"] for one in self.app.rules.summaries()}

    async def accepts(self, handler, *args):
        try:
            await self(handler, *args)
        except SomaError as error:
            if "violated" not in error.message:
                raise
            return False
        return True


class Backend:
    def __init__(self, name, folder, urls):
        self.name, self.urls, self._folder = name, urls, folder

    @asynccontextmanager
    async def _raft(self, spec):
        async with embedded_nodes(spec, self._folder, 1) as nodes:
            yield [node.app for node in nodes]

    @asynccontextmanager
    async def deploy(self, source):
        """Start a program, in which `SCALE(a, b)` names the slots to shard."""
        head, _, rest = source.partition("SCALE(")
        slots, _, tail = rest.partition(")")
        shard = f"shard: {slots}, " if slots else ""
        scale = f"scale {{ replicas: 1, {shard}consistency: strong }}"
        spec = compiled(head + (scale if self.name != "node" else "") + tail)
        hosts = {"node": on_disk(self._folder), "raft": self._raft}
        host = hosts.get(self.name) or on_postgres(self.urls, 1)
        async with host(spec) as apps, trio.open_nursery() as nursery:
            version = Version(apps)
            await Deploy(version.app, version.log.append).prepare()
            nursery.start_soon(version.app.engine.maintain)
            yield version
            nursery.cancel_scope.cancel()
