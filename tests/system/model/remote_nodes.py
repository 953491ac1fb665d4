"""Stateless nodes on the simulated remote store, where every read waits and may fail."""

from functools import partial

import trio

from somart import App
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.timers import run_timers
from somart.core.storage.table_writes import TableWrites
from somart.sim.simulated_app import StandaloneProcess
from somart.sim.virtual_time import EPOCH_MS
from tests.system.model.simulated_cluster import SimulatedCluster
from tests.system.simulation.remote_database import RemoteDatabase
from tests.system.simulation.remote_store import Network, RemoteStore

LATENCY_SECONDS = 0.002
FAILURE_RATE = 0.1
"""The share of messages that are lost during a `database` fault."""


class CommitOrderedDatabase(RemoteDatabase):
    """Numbers log records at their commit, so that the journal shows the serial order."""

    def apply(self, writes, uses):
        renumbered = dict(writes)
        for table in (table for table in writes if table.log):
            renumbered[table] = TableWrites()
            for key, entry in sorted(writes[table].data.items()):
                renumbered[table].put(key if entry is None else self.next_number(), entry)
        super().apply(renumbered, uses)


class RemoteProcess(StandaloneProcess):
    def __init__(self, cluster, context, spec):
        self._store = RemoteStore(cluster.database, cluster.links[context.machine.name])
        super().__init__(context, spec)

    def _open(self, context, spec):
        return App(spec, self._store)

    def stop(self):
        super().stop()
        self._store.close()


class RemoteCluster(SimulatedCluster):
    def __init__(self, specs, backend, seed, latency):
        super().__init__(specs, backend, seed, partial(RemoteProcess, self))
        self.database = CommitOrderedDatabase(lambda: EPOCH_MS + self.world.now)
        names = (machine.name for machine in self.machines)
        self.links = {
            name: Network(self.world.stream(f"database/{name}"), latency) for name in names
        }

    def start_background_work(self, machine):
        """Run the production loops, because the simulator's timers cannot wait for reads."""
        process = machine.process
        rng = self.world.stream(f"jobs/{machine.name}/{machine.incarnation}")
        process.app.new_key = lambda: f"{rng.getrandbits(128):032x}"
        process.app.node = process.id

        async def run():
            with process.tape.running():
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(run_timers, process.app, _discard)
                    if process.app.outboxes:
                        nursery.start_soon(JobDispatcher(process.app, _discard, rng=rng).run)

        self.spawn(machine, run, lasting=True)

    async def inject(self, fault):
        if fault.kind != "database":
            await super().inject(fault)
            return
        link = self.links[self.machines[fault.node or 0].name]
        link.failures = FAILURE_RATE
        await trio.sleep(fault.lasts / 1000)
        link.failures = 0


def _discard(line):
    pass


def record_on_remote_store(backend, specs, seed, scenario, program):
    # The model gives a transaction one instant. With expiry, reads therefore wait but take no time.
    instant = any(feature.reads_clock for feature in program.features.values())
    return RemoteCluster(specs, backend, seed, 0 if instant else LATENCY_SECONDS).record(
        scenario, program
    )
