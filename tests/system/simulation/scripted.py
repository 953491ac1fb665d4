"""Runs of production nodes in virtual time that a test directs step by step."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

import trio

from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.txn.program import ProgramSpec
from somart.sim.client_operations import ClientOperation
from somart.sim.cluster_clients import ClusterWorkload
from somart.sim.cluster_node import SimulatedMember
from somart.sim.machine import Machine
from somart.sim.simulation import Simulation, SimulationSettings
from somart.sim.trio_scheduler import WorldClock, deterministic_scheduling

STEP_MS = 100


class Stage(Simulation):
    """Machines that are all started at the beginning, and then do what the script says."""

    def __init__(
        self, spec: ProgramSpec, nodes: int, seed: int, config: ClusterConfig | None = None
    ) -> None:
        self.clients = ClusterWorkload(spec, ())
        settings = SimulationSettings(nodes=nodes, seed=seed, config=config or ClusterConfig())
        super().__init__(settings, partial(SimulatedMember, spec=spec), self.clients)
        self.cell = spec.live[0].soma_name
        self.world.note = lambda *_: None  # type: ignore[method-assign]  # nobody reads it

    def direct(self, script: Callable[[Stage], Awaitable[None]]) -> None:
        """The whole run."""

        async def run() -> None:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                self.clients.begin(self)
                for machine in self.machines:
                    machine.report_violation = self.fail
                    machine.start()
                await script(self)
                nursery.cancel_scope.cancel()

        with deterministic_scheduling(self.settings.seed):
            trio.run(run, clock=WorldClock(self.world))

    # --- what scripts say ------------------------------------------------------------------------

    async def wait(self, milliseconds: int) -> None:
        await self._advance(self.world.now + milliseconds)
        assert not self.failures, self.failures

    async def until(self, condition: Callable[[], object], milliseconds: int = 60_000) -> None:
        end = self.world.now + milliseconds
        while not condition():
            assert self.world.now < end, "it did not happen in time"
            await self.wait(STEP_MS)

    def call(self, machine: Machine, handler: str, *args: Any) -> ClientOperation:
        """A client's call, on its way."""
        number = len(self.clients.operations)
        operation = ClientOperation(number, machine.name, self.cell, handler, args, self.world.now)
        self.clients.operations.append(operation)
        self.clients.send(machine, operation)
        return operation

    async def ask(self, machine: Machine, handler: str, *args: Any) -> ClientOperation:
        """Make a client call and wait for its response."""
        operation = self.call(machine, handler, *args)
        await self.until(lambda: operation.ended >= 0)
        return operation

    # --- what they see ---------------------------------------------------------------------------

    @property
    def up(self) -> Sequence[Machine]:
        return [machine for machine in self.machines if machine.process is not None]

    def member(self, machine: Machine) -> Any:
        """Return the node that is running on a machine."""
        return machine.process

    def voters(self, machine: Machine) -> tuple[str, ...]:
        """Return the voters known to a node; none during a change or before its log has started."""
        service = self.member(machine).engine.log.service
        if service is None:
            return ()
        raft = service.raft
        configuration = raft.configuration
        settled = not configuration.is_joint and raft.log.last_configuration_index <= raft.commit
        return tuple(sorted(configuration.voters)) if settled else ()

    def leader(self) -> Machine | None:
        """Return the node that believes it leads in the latest term."""
        services = {m.name: self.member(m).engine.log.service for m in self.up}
        leading = [m for m in self.up if (service := services[m.name]) and service.leads]
        return max(leading, key=lambda m: services[m.name].raft.term, default=None)
