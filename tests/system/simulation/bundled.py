"""Shared code for the workloads of the programs in `cells`."""

from collections import Counter
from collections.abc import Iterable, Sequence
from random import Random

from somart.cluster.raft.service import ServiceConfig
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.values import Value
from somart.sim.client_operations import OK, ClientOperation
from somart.sim.cluster_clients import ClusterWorkload
from somart.sim.cluster_node import SimulatedMember
from somart.sim.machine import ProcessContext
from tests.system.simulation.index_audit import IndexedMember, finish_indexes, index_mismatches
from tests.system.simulation.programs import program

Figures = Counter[str]
"""How often what has happened, in a run or in a campaign."""

Choice = tuple[str, str, Sequence[Value]]
PER_KEY = 8
"""A key is used by so many consecutive calls and then left alone."""


class Bundled(ClusterWorkload):
    """Clients of a program of the folder `cells`, and how its nodes are set up."""

    name = ""
    cell = ""
    """The program's file, if it has not the clients' name."""
    config = ClusterConfig()
    service = ServiceConfig()

    def __init__(self) -> None:
        spec, entries = program(self.cell or self.name)
        super().__init__(spec, entries)
        self.figures: Figures = Counter()

    def member(self, birth: ProcessContext) -> SimulatedMember:
        """Create a process for a node."""
        return IndexedMember(birth, self.spec, service=self.service)

    def look(self) -> Sequence[str]:
        for process in self.processes():
            finish_indexes(process.engine.local)
        return super().look()

    def verdict(self) -> Sequence[str]:
        engines = (process.engine.local for process in self.processes())
        return super().verdict() or [one for engine in engines for one in index_mismatches(engine)]

    def results(self, handler: str, *, status: str = OK) -> list[ClientOperation]:
        """The calls of a handler that ended so."""
        return [o for o in self.operations if o.handler == handler and o.status == status]

    def pick(self, rng: Random, choices: dict[str, int]) -> str:
        return rng.choices(list(choices), list(choices.values()))[0]


class Asking(Bundled):
    """Adds final queries, which are sent to every node after healing until each has responded."""

    def read_actions(self) -> Iterable[tuple[str, tuple[Value, ...]]]:
        """Handlers and arguments."""
        return ()

    def last_answers(self) -> list[str]:
        """Report the final queries that are missing or were rejected.

        They are retried, because a new owner or a newly elected leader may not be serving yet.
        """
        asked = [o for o in self.operations if o.number < 0]
        refused = [f"last read: {o}" for o in asked if o.status != OK]
        if refused:
            self.operations = [o for o in self.operations if o.number >= 0]
            return refused
        if asked:
            return []
        now, cell = self.simulation.world.now, self.spec.live[0].soma_name
        for machine in self.simulation.present():
            for handler, args in self.read_actions():
                operation = ClientOperation(-1, machine.name, cell, handler, args, now)
                self.operations.append(operation)
                self.send(machine, operation)
        return ["the last answers are not there yet"]
