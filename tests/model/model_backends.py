"""The backends that generated programs run on, and what each of them promises."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio
from etcd_cluster import record_on_etcd
from remote_nodes import record_on_remote_store
from simulated_cluster import SimulatedCluster

from somart import App
from somart.backends.sqlite.disk_writer import LocalDisk
from somart.backends.sqlite.engine import StandaloneEngine
from somart.sim.cluster_node import SimulatedMember
from somart.sim.simulated_app import StandaloneProcess

NODE_FAULTS = ("crash", "upgrade")
REMOTE_FAULTS = (*NODE_FAULTS, "database", "database")
CLUSTER_FAULTS = (
    *NODE_FAULTS,
    *("outage", "pause", "slowdisk", "partition", "oneway", "slowlink", "loss"),
)


@dataclass(frozen=True)
class Backend:
    name: str
    record: Callable
    """Takes (backend, specs, seed, scenario, program), and returns the `History` of a run."""
    consistency: str = ""
    """The level in the program's `scale` section; empty for a program without one."""
    nodes: int = 1
    faults: tuple[str, ...] = ()
    virtual_time: bool = True
    """Whether it runs in the simulator. Other runs are too short for jobs, timers and expiry."""
    local_memory: bool = True

    @property
    def serializable(self):
        return self.nodes == 1 or self.consistency not in ("eventual", "causal")

    def supports(self, feature):
        if feature.background and not (self.virtual_time and self.serializable):
            return False
        if feature.local and not self.local_memory:
            return False
        if feature.causal and not (self.serializable or self.consistency == "causal"):
            return False
        return self.serializable or feature.commutes or feature.local


class InMemoryProcess(StandaloneProcess):
    """A node without a data directory."""

    def _open(self, context, spec):
        return App(spec, StandaloneEngine(clock=context.clock.wall))


class VirtualTimeDisk(LocalDisk):
    """Real files, written without a thread so that runs are reproducible."""

    def flush_if_fast(self, commits, alone=False):
        return False

    async def settle(self, commits, ticket):
        if ticket > commits.settled:
            await trio.sleep(0.002)
            self.flush(commits)


class SqliteProcess(StandaloneProcess):
    """A node with a real SQLite database, and a cache so small that all reads go to it."""

    def __init__(self, root, context, spec):
        self._folder, self._next = (root / str(context.machine.life + n) for n in (0, 1))
        super().__init__(context, spec)

    def _open(self, context, spec):
        disk = VirtualTimeDisk(role="standalone")
        return App(
            spec, StandaloneEngine(self._folder, clock=context.clock.wall, cache=1, disk=disk)
        )

    def stop(self):
        """Leave the next process the files as they are, like `kill -9`."""
        shutil.copytree(self._folder, self._next)
        self.app.close()


def _simulate(start_process, backend, specs, seed, scenario, program):
    return SimulatedCluster(specs, backend, seed, start_process).record(scenario, program)


def _simulate_with_files(*arguments):
    with tempfile.TemporaryDirectory(prefix="soma-model-") as root:
        return _simulate(partial(SqliteProcess, Path(root)), *arguments)


_members = partial(_simulate, SimulatedMember)

BACKENDS = {
    backend.name: backend
    for backend in (
        Backend("memory", partial(_simulate, InMemoryProcess)),
        Backend("sqlite", _simulate_with_files, faults=NODE_FAULTS),
        Backend("raft-1", _members, "strong", 1, (*NODE_FAULTS, "slowdisk")),
        Backend("raft-3", _members, "strong", 3, CLUSTER_FAULTS),
        Backend("remote-1", record_on_remote_store, "", 1, REMOTE_FAULTS, local_memory=False),
        Backend("remote-3", record_on_remote_store, "", 3, REMOTE_FAULTS, local_memory=False),
        Backend("etcd", record_on_etcd, "strong", 3, virtual_time=False),
        Backend("eventual-1", _members, "eventual", 1, NODE_FAULTS),
        Backend("eventual-3", _members, "eventual", 3, CLUSTER_FAULTS),
        Backend("causal-3", _members, "causal", 3, CLUSTER_FAULTS),
    )
}
