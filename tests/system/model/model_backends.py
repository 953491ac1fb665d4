"""The backends that generated programs run on, and what each of them promises."""

import shutil
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from somart import App
from somart.core.backends.sqlite.disk_writer import LocalDisk
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.sim.simulated_app import StandaloneProcess
from tests.system.model.forwarding_cluster import record_with_forwarding
from tests.system.model.postgres_cluster import record_on_postgres
from tests.system.model.remote_nodes import record_on_remote_store
from tests.system.model.simulated_cluster import SimulatedCluster
from tests.system.simulation.index_audit import IndexedMember, drop_stored_indexes, index_mismatches

NODE_FAULTS = ("crash", "upgrade")
REMOTE_FAULTS = (*NODE_FAULTS, "database", "database")
POSTGRES_FAULTS = (*NODE_FAULTS, "database", "cut", "cut")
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
    timed: bool = True
    """Whether its runs last long enough for jobs, timers and expiry."""
    local_memory: bool = True
    has_backup: bool = True
    """Whether `soma backup` covers its data."""
    on_postgres: bool = False
    """There, all replicated memory is `strong`, and other persistent memory must say `local`."""
    databases: int = 1
    """With several, the program shards its Maps."""

    @property
    def serializable(self):
        is_weak = self.consistency in ("eventual", "causal") and not self.on_postgres
        return self.nodes == 1 or not is_weak

    def supports(self, feature):
        if feature.background and not (self.timed and self.serializable):
            return False
        if feature.local and not self.local_memory:
            return False
        if feature.strong and self.consistency in ("eventual", "causal"):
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
        self._folder, self._next = (root / str(context.machine.incarnation + n) for n in (0, 1))
        super().__init__(context, spec)

    def _open(self, context, spec):
        disk = VirtualTimeDisk(role="standalone")
        return App(
            spec, StandaloneEngine(self._folder, clock=context.clock.wall, cache=1, disk=disk)
        )

    def stop(self):
        """Leave the next process the files as they are, like `kill -9`."""
        shutil.copytree(self._folder, self._next)
        if self.machine.incarnation % 3 == 2:
            drop_stored_indexes(self._next)
        for mismatch in index_mismatches(self.app.engine):
            self.machine.report_violation(mismatch, self.id)
        self.app.close()


def _simulate(start_process, backend, specs, seed, scenario, program):
    return SimulatedCluster(specs, backend, seed, start_process).record(scenario, program)


def _simulate_with_files(*arguments):
    with tempfile.TemporaryDirectory(prefix="soma-model-") as root:
        return _simulate(partial(SqliteProcess, Path(root)), *arguments)


_members = partial(_simulate, IndexedMember)
_remote = partial(
    Backend,
    record=record_on_remote_store,
    faults=REMOTE_FAULTS,
    local_memory=False,
    has_backup=False,
)
_postgres = partial(
    Backend, record=record_on_postgres, faults=POSTGRES_FAULTS, timed=False, on_postgres=True
)
_forwarding = partial(
    _postgres,
    record=record_with_forwarding,
    consistency="strong",
    nodes=3,
    faults=("crash", "pause", "version", "cut"),
)

BACKENDS = {
    backend.name: backend
    for backend in (
        Backend("memory", partial(_simulate, InMemoryProcess), has_backup=False),
        Backend("sqlite", _simulate_with_files, faults=NODE_FAULTS),
        Backend("raft-1", _members, "strong", 1, (*NODE_FAULTS, "slowdisk")),
        Backend("raft-3", _members, "strong", 3, CLUSTER_FAULTS),
        _remote("remote-1"),
        _remote("remote-3", nodes=3),
        _postgres("postgres-1", consistency="strong"),
        _postgres("postgres-3", consistency="strong", nodes=3),
        _postgres("postgres-eventual", consistency="eventual", nodes=3),
        _postgres("postgres-sharded", consistency="strong", nodes=3, databases=3),
        _forwarding("postgres-forwarding"),
        _forwarding("postgres-sharded-forwarding", databases=3),
        Backend("eventual-1", _members, "eventual", 1, NODE_FAULTS),
        Backend("eventual-3", _members, "eventual", 3, CLUSTER_FAULTS),
        Backend("causal-3", _members, "causal", 3, CLUSTER_FAULTS),
    )
}
SLOW_BACKENDS = {
    name: _postgres(name, consistency="strong", nodes=3, timed=True, databases=databases)
    for name, databases in (("postgres-timed", 1), ("postgres-sharded-timed", 3))
}
"""Backends on which a run takes half a minute of real time."""
