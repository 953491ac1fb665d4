"""Production nodes in virtual time, and the faults that a scenario can inject into them."""

from functools import partial

import trio

from somart.sim import fault_schedule
from somart.sim.machine import LEAVING_MS
from somart.sim.random_clients import ClientWorkload
from somart.sim.simulation import Simulation, SimulationSettings
from tests.system.model.history_recorder import DIED, DOWN, History, play
from tests.system.model.restored_nodes import record_restore, take_backup
from tests.system.simulation.scripted import Stage

SETTLE_SECONDS = 14
"""The time after the last fault in which all background work that is due must have run."""


class BackgroundWork(ClientWorkload):
    """A workload without clients, which calls `start` for each new process."""

    def __init__(self, spec, start):
        super().__init__(spec, ())
        self.observer.watch = lambda *_: None  # the model checks the state machines
        self.start_jobs_and_timers, self._born = self._born, start


class SimulatedCluster(Stage):
    """The nodes of one run. `start_process(context, spec)` creates the process of a node."""

    time_scale = 1

    def __init__(self, specs, backend, seed, start_process):
        self.size, self._backend, self._specs = backend.nodes, backend, specs
        self._upgraded = set()

        def factory(context):
            return start_process(context, self.spec_of(self.machines.index(context.machine)))

        self.clients = BackgroundWork(specs(False), self.start_background_work)
        Simulation.__init__(self, SimulationSettings(self.size, seed), factory, self.clients)
        self.world.note = lambda *_: None

    def spec_of(self, node):
        return self._specs(self.machines[node].name in self._upgraded)

    def start_background_work(self, machine):
        self.clients.start_jobs_and_timers(machine)
        self.spawn(machine, machine.process.app.engine.maintain, lasting=True)

    def record(self, scenario, program):
        """Run a scenario and return its `History`."""
        histories, backups = [], []

        async def run_clients():
            history = await play(scenario, program, self)
            if self._backend.has_backup and not history.crashes:
                for node in range(self.size):
                    await self.run_on(node, partial(self._back_up, node), backups.append)
            histories.append(history)

        async def script(_):
            await self.until(self._is_ready)
            self._running += 1  # makes the simulation schedule the clients' task
            self._nursery.start_soon(run_clients)
            self.world.after(0, lambda: None)
            while not (histories or self.failures):
                assert self.world.now < 600_000, "the run does not end"
                await self._advance(self.world.now + 500)

        self.direct(script)
        history = histories[0] if histories else History(scenario.faults)
        for machine in self.up:
            machine.process.stop()
        history.crashes += map(str, self.failures)
        if not history.crashes:
            for backup in backups:
                record_restore(backup, self._specs(False), program, history)
        return history

    async def _back_up(self, node, app):
        machine, spec = self.machines[node], self.spec_of(node)
        return await take_backup(spec, machine.name, lambda: machine.process.wake(), app)

    def _is_ready(self):
        if not self._backend.consistency:
            return True
        if self._backend.consistency != "strong":
            return all(len(self.member(one).ring.ids) == self.size for one in self.machines)
        return all(len(self.voters(one)) == self.size for one in self.machines) and self.leader()

    async def run_on(self, node, task, finished):
        """Run `task(app)` on a node, and pass its result to `finished`, even after a timeout.

        The result is DOWN if the node is not running, and DIED if it stops meanwhile.
        """
        machine, done = self.machines[node], trio.Event()

        def finish(result):
            if not done.is_set():
                done.set()
                finished(result)

        async def run(process):
            with process.tape.running():
                finish(await task(process.app))
            machine.drain()

        if machine.process is None:
            finish(DOWN)
        else:
            machine.died.append(lambda: finish(DIED))
            machine.do(lambda process: self.spawn(machine, lambda: run(process)))
        await done.wait()

    async def inject(self, fault):
        """Start a fault, and end it after its duration."""
        if fault.kind == "upgrade":
            await self._upgrade()
            return
        node = fault.node
        if node is None:
            leader = self.leader() if self._backend.consistency == "strong" else None
            node = self.machines.index(leader) if leader else 0
        nodes = tuple(range(self.size)) if fault.kind == "outage" else (node,)
        kind = fault_schedule.KINDS["crash" if fault.kind == "outage" else fault.kind]
        scheduled = fault_schedule.Fault(0, fault.kind, 0, fault.lasts, nodes, fault.at % 2)
        kind.begin(self, scheduled)
        await trio.sleep(fault.lasts / 1000)
        kind.end(self, scheduled)

    async def _upgrade(self):
        """Restart one node after another with the program's next version."""
        for machine in self.machines:
            self._upgraded ^= {machine.name}
            machine.leave()
            await trio.sleep(LEAVING_MS / 1000 + 0.1)
            machine.start()
            await trio.sleep(1)

    async def settle(self):
        fault_schedule.heal(self)
        await trio.sleep(SETTLE_SECONDS)
