"""Nodes in one process that share a real etcd, in real time."""

from __future__ import annotations

import tempfile
from pathlib import Path

import trio

from tests.backends.etcd import etcd_apps
from tests.backends.etcd.etcd_members import Members
from tests.system.model.history_recorder import play


class EtcdCluster:
    """The interface that `play` needs. It injects no faults."""

    time_scale = 0.02
    """Shortens the pauses between bursts, in which nothing would happen."""

    def __init__(self, nodes):
        self._nodes, self.size = nodes, len(nodes)

    async def run_on(self, node, task, finished):
        finished(await task(self._nodes[node].app))

    async def settle(self):
        """Return at once: these programs have no background work."""


def record_on_etcd(backend, specs, seed, scenario, program):
    """Run a scenario against a new etcd member, and return its `History`."""

    async def run(endpoints):
        async with etcd_apps.nodes(specs(False), endpoints, backend.nodes) as nodes:
            return await play(scenario, program, EtcdCluster(nodes))

    with tempfile.TemporaryDirectory(prefix="soma-model-") as folder:
        member = Members(Path(folder), 1)
        try:
            return trio.run(run, member.endpoints)
        finally:
            member.close()
