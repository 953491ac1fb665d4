"""A thousand payments while nodes are killed: `payment_campaign.py [ORDERS] [SEED]`.

The provider is slow, loses three responses in ten, and counts charges by idempotency key. Every
order must end as paid or declined, and none may be charged twice, on one node and on three with
strong or eventual consistency. Exits with 1 otherwise.
"""

from __future__ import annotations

import random
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "cluster"))
sys.path.insert(0, str(Path(__file__).parents[1] / "cli"))

from processes import Cluster, Node, build
from provider import Provider, provider
from test_payments import SHOP

CLIENTS = 8
BETWEEN_KILLS = (0.3, 1.5)  # seconds
PACE = 0.1  # seconds between the orders of a client
SECONDS = 600  # for the last orders to end
LOST = 0.3
_PAUSE = threading.Event()  # never set
RUNS = (("strong", 1), ("strong", 3), ("eventual", 3))


class Forgetful(Provider):
    """A provider that loses three responses in ten, half of them after charging."""

    rng = random.Random(0)

    def charge(self, order: dict[str, str]) -> dict[str, object] | None:
        """Return the response, or None if it is lost."""
        fate = self.rng.random()
        answer = None if fate < LOST / 2 else super().charge(order)
        return None if fate < LOST else answer


def pay(node: Node, orders: Sequence[str]) -> None:
    """Submit each order to a node, retrying until it responds. 409 means that it already has it."""
    for order in orders:
        while status_of(node, order) not in (200, 409):
            _PAUSE.wait(PACE)
        _PAUSE.wait(PACE)


def status_of(node: Node, order: str) -> int:
    """Return the status of one attempt, or 0 while the node is down."""
    try:
        return node.request("POST", f"/pay/{order}").status
    except OSError:
        return 0


def kill(nodes: Sequence[Node], rng: random.Random, over: threading.Event) -> int:
    """Kills one node after the other, and starts it again; gives how many."""
    kills = 0
    while not over.wait(rng.uniform(*BETWEEN_KILLS)):
        node = rng.choice(nodes)
        node.kill()
        kills += 1
        node.start()
        node.wait_ready()
    return kills


def ended(node: Node, orders: Sequence[str]) -> Counter[str]:
    """How many orders are in each state, as a node has it."""
    return Counter(node.get(f"/order/{order}")["is"] for order in orders)


def run(consistency: str, count: int, orders: Sequence[str], seed: int) -> bool:
    """One campaign; prints its figures."""
    rng, over, kills = random.Random(seed), threading.Event(), 0
    silence = redirect_stdout(StringIO())  # the cluster prints its logs
    with provider(Forgetful) as bank, tempfile.TemporaryDirectory() as folder, silence:
        bank.seconds = 0.3
        source = SHOP.replace("CONSISTENCY", consistency).replace("URL", bank.url)
        with Cluster(build(source, Path(folder) / "program"), Path(folder)) as cluster:
            nodes = cluster.of(count)
            if consistency == "strong":
                cluster.all_vote()
            shares = [orders[number::CLIENTS] for number in range(CLIENTS)]
            with ThreadPoolExecutor(CLIENTS + 1) as threads:
                killing = threads.submit(kill, nodes, rng, over)
                given = [nodes[number % count] for number in range(CLIENTS)]
                list(threads.map(pay, given, shares))
                over.set()
                kills = killing.result()
            deadline, found = time.monotonic() + SECONDS, Counter[str]()
            while time.monotonic() < deadline:
                found = ended(nodes[0], orders)
                if found["paid"] + found["refused"] == len(orders):
                    break
                _PAUSE.wait(1)
    good = [order for order in orders if not order.startswith("broke")]
    once = Counter(bank.charged.values()) == Counter(good)
    right = once and (found["paid"], found["refused"]) == (len(good), len(orders) - len(good))
    verdict = "each once" if right else "WRONG"
    sys.stdout.write(
        f"{count} {consistency}: {dict(found)}, {len(bank.charged)} charged in {len(bank.asked)}"
        f" requests, {kills} kills: {verdict}\n"
    )
    sys.stdout.flush()
    return right


def main(count: int = 1000, seed: int = 1) -> int:
    """All campaigns."""
    orders = [f"{'broke' if number % 10 == 9 else 'o'}{number}" for number in range(count)]
    right = [run(consistency, nodes, orders, seed) for consistency, nodes in RUNS]
    return 0 if all(right) else 1


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:3])))
