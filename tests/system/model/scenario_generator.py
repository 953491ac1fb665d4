"""Generates what happens during a run: bursts of concurrent clients, and faults amid them."""

from dataclasses import dataclass
from random import Random
from typing import NamedTuple

from tests.system.model.features.base import KEYS

FIRST_BURST_MS = 2_000
BURST_GAPS_MS = (150, 400, 900, 2_500)


class Request(NamedTuple):
    """One call, which a client sends `delay` ms after the response to its previous one."""

    number: int
    delay: int
    node: int
    handler: str
    k: str
    v: int


class Client(NamedTuple):
    at: int
    requests: tuple[Request, ...]


class Fault(NamedTuple):
    """A fault that hits a node, or the current leader if `node` is None."""

    at: int
    kind: str
    node: int | None
    lasts: int

    def __str__(self):
        target = "the leader" if self.node is None else f"n{self.node + 1}"
        return f"{self.kind} of {target} for {self.lasts} ms"


@dataclass(frozen=True)
class Scenario:
    """Clients and faults, with times in ms since the cluster was ready."""

    clients: tuple[Client, ...]
    faults: tuple[Fault, ...]


def generate_scenario(seed, handlers, backend, bursts, crowd):
    """Return a scenario with `bursts` bursts. `crowd` multiplies their numbers of clients."""
    rng = Random(f"scenario/{seed}")
    clients, faults, at, number = [], [], FIRST_BURST_MS, 0
    fault_rate = rng.choice([0, 0.3, 0.6]) if backend.faults else 0
    for _ in range(bursts):
        # Narrow bursts contend for few handlers and keys. Wide ones mix all features.
        names = rng.choices(handlers, k=rng.choice([2, 4, 20]))
        keys = rng.sample(KEYS, rng.choice([1, 3, len(KEYS)]))
        nodes = rng.choices(range(backend.nodes), k=rng.choice([1, 6]))
        for _ in range(crowd * rng.choice([1, 3, 6, 12])):
            requests = []
            for _ in range(rng.randint(1, 5)):
                delay, node = rng.choice([0, 0, 0, 2, 60]), rng.choice(nodes)
                arguments = rng.choice(names), rng.choice(keys), rng.randint(1, 7)
                requests.append(Request(number, delay, node, *arguments))
                number += 1
            clients.append(Client(at + rng.randrange(8), tuple(requests)))
        if rng.random() < fault_rate:
            node = rng.choice([None, rng.randrange(backend.nodes)])
            kind, lasts = rng.choice(backend.faults), rng.choice([50, 600, 3_000, 7_000])
            faults.append(Fault(at + rng.randint(-5, 40), kind, node, lasts))
        at += rng.choice(BURST_GAPS_MS)
    return Scenario(tuple(clients), tuple(faults))
