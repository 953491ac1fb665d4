"""Runs the paper's pricing engine on the 50 replicas that it declares, as real processes.

    python -m tests.soak.fifty_replicas [NODES]

The nodes join one by one, with the default intervals, and a trade is booked through each. Then the
leader and another node are killed, which is the declared tolerance, and restarted. Prints delays
and CPU times. Fails unless booking continues and every node has all trades. It needs about 4 GB.
"""

import sys
import tempfile
import threading
import time
from contextlib import suppress
from pathlib import Path
from statistics import median

from tests.support.clusters import PACKAGE, Cluster, build
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

PROGRAM = ROOT / "examples" / "pricing-paper" / "app.cell"
MANIFEST = f'[package]\nname = "{PACKAGE}"\n'
MEASURED_SIZES = (3, 10, 25)
SETTLING_SECONDS = 3
IDLE_SECONDS = 10


def grow(cluster, size):
    """Add nodes up to `size`, and print what the cluster costs at rest on the way."""
    print("| Nodes | The last joins in | Idle CPU, median node | Busiest node | All nodes |")
    print("|---|---|---|---|---|")
    for count in range(1, size + 1):
        began = time.monotonic()
        cluster.grow()
        joined = time.monotonic() - began
        if count in (*MEASURED_SIZES, size):
            rates = idle_rates(cluster.nodes)
            costs = " | ".join(f"{of(rates):.0f} ms/s" for of in (median, max, sum))
            print(f"| {count} | {joined:.1f} s | {costs} |", flush=True)


def idle_rates(nodes):
    """Return the CPU milliseconds that each node uses in a second without requests."""
    threading.Event().wait(SETTLING_SECONDS)
    before = [node.cpu_seconds() for node in nodes]
    threading.Event().wait(IDLE_SECONDS)
    used = [node.cpu_seconds() - then for node, then in zip(nodes, before, strict=True)]
    return [seconds * 1000 / IDLE_SECONDS for seconds in used]


def result_of(node, handler, arguments):
    """Return the result of a call, or None if it has failed."""
    with suppress(OSError):
        response = node.request("POST", f"/{handler}", arguments)
        if response.status == 200:
            return response.body
    return None


def book(node, trade_id):
    """Book a trade, and retry while there is no leader."""
    trade = {"id": trade_id, "symbol": "ACME", "quantity": 1, "price": 2.5}
    wait_until(lambda: result_of(node, "book_trade", trade), f"{node.name} books {trade_id}")


def book_through_each(nodes):
    cpu = sum(node.cpu_seconds() for node in nodes)
    began = time.monotonic()
    for node in nodes:
        book(node, node.name)
    elapsed_ms = (time.monotonic() - began) * 1000 / len(nodes)
    cpu_ms = (sum(node.cpu_seconds() for node in nodes) - cpu) * 1000 / len(nodes)
    print(f"a trade takes {elapsed_ms:.0f} ms, and {cpu_ms:.0f} ms of CPU in all nodes", flush=True)


def kill_and_restart_two(nodes):
    """Book the trade `after` while the leader and another node are down."""
    leader_name = nodes[0].status()["leader"]
    leader = next(node for node in nodes if node.name == leader_name)
    other, *survivors = (node for node in nodes if node is not leader)
    began = time.monotonic()
    leader.kill()
    other.kill()
    book(survivors[-1], "after")
    print(f"the first trade after two kills takes {time.monotonic() - began:.1f} s", flush=True)
    leader.start()
    other.start()


def trades_of(node):
    return {trade["id"] for trade in result_of(node, "blotter", {}) or ()}


def main(size):
    with tempfile.TemporaryDirectory() as folder:
        source = PROGRAM.read_text(encoding="utf-8")
        package = build(source, Path(folder) / "program", MANIFEST)
        with Cluster(package, Path(folder)) as cluster:
            grow(cluster, size)
            cluster.all_vote()
            book_through_each(cluster.nodes)
            kill_and_restart_two(cluster.nodes)
            booked = {"after", *(node.name for node in cluster.nodes)}
            for node in cluster.nodes:
                wait_until(lambda node=node: trades_of(node) == booked, f"{node.name} has all")
    print(f"{size} nodes have all {len(booked)} trades")


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 50)
