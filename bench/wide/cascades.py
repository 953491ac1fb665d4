"""How long the deletion of a large tenant holds up other calls, on each backend. Requires Linux.

A stall is the most CPU time that one node spends while one quick call waits. The wait is that
call's real time, which includes the database's locks, and grows on a busy machine.
"""

import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))

from request_costs import SOMA, cpu_seconds, print_row, running_rig, wait_for
from targets import START_SECONDS, complete

BATCH = 2_500
PROGRAM = """cell type Account { id: Int, used: Int }
cell type Usage { id: Int, account: Int, meter: String, units: Int }
cell Billing [public] {
    memory {
        accounts: Map<Int, Account>
        usage: Map<Int, Usage> [references(account -> accounts, cascade)]
    }
    SCALE
    rule "used is the sum" for a in accounts {
        a.used == (usage.values |> filter(u => u.account == a.id) |> sum_by("units"))
    }
    on add(account: Int, first: Int, count: Int) [POST "/add"] {
        for id in range(first, first + count) {
            usage.set(id, { id, account, meter: "m{id % 5}", units: 1 })
        }
        accounts.set(account, { id: account, used: (accounts[account]?.used ?? 0) + count })
    }
    on close(id: Int) [POST "/close"] { accounts.delete(id) }
    on latest(account: Int) [GET "/latest"] {
        usage.values |> filter(u => u.account == account) |> sort_by("meter") |> take(5)
    }
}
cell Health [public] { on ping() [GET "/ping"] { 1 } }
"""


def start(rig, backend):
    """Return the nodes of a backend."""
    program = rig.folder / f"{backend}.cell"
    scale = "scale { replicas: 3, consistency: strong }" if backend == "raft" else ""
    program.write_text(PROGRAM.replace("SCALE", scale))
    if backend != "raft":
        return [rig.serve(program, rig.database("billing") if backend == "postgres" else None)]
    nodes = []
    for name in "abc":
        command = [*SOMA, "serve", program, "--node-id", name, "--data", rig.folder / name]
        if nodes:
            command += ["--join", f"127.0.0.1:{nodes[0].server.port}"]
        nodes.append(rig.node([*command, "--quiet", "-p"]))
    wait_for(lambda: complete(nodes[0].server, 3), "all voters", START_SECONDS)
    return nodes


def quick_call(node, kind, number):
    if kind == "write":
        node.call("/add", {"account": 2, "first": -2 - number, "count": 1})
    else:
        node.call("/ping" if kind == "ping" else "/latest?account=2")


def longest_delays(node, kind, deletion):
    """Return the longest stall and wait of a quick call in ms, and how many such calls failed."""
    stall = waited = failures = number = 0
    while wait([deletion], 0.02).not_done:
        number += 1
        began, used = time.monotonic(), cpu_seconds(node.server.pid)
        try:
            quick_call(node, kind, number)
        except OSError:
            failures += 1
        stall = max(stall, cpu_seconds(node.server.pid) - used)
        waited = max(waited, time.monotonic() - began)
    return round(stall * 1000), round(waited * 1000), failures


def close_account(node):
    """Return the seconds until the deletion has responded, and the node has caught up."""
    began = time.monotonic()
    node.call("/close", {"id": 1})
    seconds = time.monotonic() - began
    time.sleep(2)
    return seconds


def measure(rig, backend, rows, kinds):
    nodes = start(rig, backend)
    node = nodes[0]
    node.call("/add", {"account": 2, "first": -1, "count": 1})
    for first in range(0, rows, BATCH):
        node.call("/add", {"account": 1, "first": first, "count": min(BATCH, rows - first)})
    node.call("/latest?account=1")
    with ThreadPoolExecutor(1 + len(kinds)) as pool:
        deletion = pool.submit(close_account, node)
        delays = [pool.submit(longest_delays, node, kind, deletion) for kind in kinds]
    assert not node.call("/latest?account=1")
    for kind, delay in zip(kinds, delays, strict=True):
        print_row(backend, f"{deletion.result():.1f}", node.peak_mib(), kind, *delay.result())
    for node in nodes:
        node.server.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("backends", nargs="*", default=["embedded", "raft", "postgres"])
    parser.add_argument("--rows", type=int, default=50_000, help="the rows of the tenant")
    parser.add_argument("--calls", nargs="+", default=["ping", "read", "write"], help="beside it")
    parser.add_argument("--port", type=int, default=26600, help="the first port to try")
    options = parser.parse_args()
    columns = "Backend", "Deletion, s", "Peak MiB", "Call", "Stall, ms", "Wait, ms", "Failed"
    print_row(*columns, header=True)
    with running_rig(options.port) as rig:
        for backend in options.backends:
            measure(rig, backend, options.rows, options.calls)


if __name__ == "__main__":
    main()
