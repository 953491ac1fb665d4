"""Simulations of the toy replication protocol, and a variant of it with a bug."""

from somart.sim.fault_schedule import KINDS
from somart.sim.machine import ProcessContext
from somart.sim.simulation import SimulationResult, SimulationSettings, simulate
from tests.system.simulation.toy_replication import Registers, Toy

HARSH = tuple(sorted(set(KINDS) - {"wipe", "fulldisk", "join", "depart", "expel"}))


def run(toy: type[Toy] = Toy, **settings: object) -> SimulationResult:
    chosen = SimulationSettings(**{"nodes": 3, "minutes": 5, "faults": HARSH, **settings})  # type: ignore[arg-type]
    names = tuple(f"n{number + 1}" for number in range(chosen.nodes))

    def make(birth: ProcessContext) -> Toy:
        return toy(birth, names)

    return simulate(chosen, make, Registers())


class NoResend(Toy):
    """Forgets what it has sent once."""

    def _send(self, peer: str, key: str) -> None:
        super()._send(peer, key)
        if peer in self.links:
            del self.outbox[peer][key]

    def link_up(self, peer: str, dialled: str = "") -> None:
        self.links.add(peer)
        for key in list(self.outbox[peer]):
            self._send(peer, key)

    def due(self) -> int | None:
        return None
