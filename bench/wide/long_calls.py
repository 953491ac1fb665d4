"""How long a large tenant's report and its deletion hold up other calls. Requires Linux.

A stall is the most CPU time that one node spends while one quick call waits. The wait is that
call's real time, which includes the database's locks, and grows on a busy machine.
"""

import argparse
import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))

from request_costs import SOMA, cpu_seconds, print_row, running_rig, wait_for
from targets import START_SECONDS, complete

BATCH = 2_500
NEW_IDS = itertools.count(-1, -1)
LONG_CALLS = {"report": ("/report",), "cascade": ("/close", {"id": 1})}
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
    on report() [GET "/report", scan] {
        let check = accounts[2]?.used ?? 0  // the quick writes change this row
        for u in usage.values |> filter(u => u.account == 1) { check = (check * 31 + u.id) % 1009 }
        check
    }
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


def quick_call(node, kind):
    if kind == "write":
        node.call("/add", {"account": 2, "first": next(NEW_IDS), "count": 1})
    else:
        node.call("/ping" if kind == "ping" else "/latest?account=2")


def longest_delays(node, kind, long_call):
    """Return the longest stall and wait of a quick call in ms, and how many such calls failed."""
    stall = waited = failures = 0
    while wait([long_call], 0.02).not_done:
        began, used = time.monotonic(), cpu_seconds(node.server.pid)
        try:
            quick_call(node, kind)
        except OSError as error:
            print(error, file=sys.stderr)
            failures += 1
        stall = max(stall, cpu_seconds(node.server.pid) - used)
        waited = max(waited, time.monotonic() - began)
    return round(stall * 1000), round(waited * 1000), failures


def timed(node, *request):
    """Return the seconds until a call has responded, once the node has caught up."""
    began = time.monotonic()
    node.call(*request)
    seconds = time.monotonic() - began
    time.sleep(2)
    return seconds


def measure(rig, backend, rows, kinds):
    nodes = start(rig, backend)
    node = nodes[0]
    quick_call(node, "write")
    for first in range(0, rows, BATCH):
        node.call("/add", {"account": 1, "first": first, "count": min(BATCH, rows - first)})
    node.call("/latest?account=1")
    for name, request in LONG_CALLS.items():
        with ThreadPoolExecutor(1 + len(kinds)) as pool:
            long_call = pool.submit(timed, node, *request)
            delays = [pool.submit(longest_delays, node, kind, long_call) for kind in kinds]
        seconds = f"{long_call.result():.1f}"
        for kind, delay in zip(kinds, delays, strict=True):
            print_row(backend, name, seconds, node.peak_mib(), kind, *delay.result())
    assert not node.call("/latest?account=1")
    for node in nodes:
        node.server.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("backends", nargs="*", default=["embedded", "raft", "postgres"])
    parser.add_argument("--rows", type=int, default=50_000, help="the rows of the tenant")
    parser.add_argument("--calls", nargs="+", default=["ping", "read", "write"], help="beside it")
    parser.add_argument("--port", type=int, default=26600, help="the first port to try")
    options = parser.parse_args()
    columns = "Backend", "Beside", "s", "Peak MiB", "Call", "Stall, ms", "Wait, ms", "Failed"
    print_row(*columns, header=True)
    with running_rig(options.port) as rig:
        for backend in options.backends:
            measure(rig, backend, options.rows, options.calls)


if __name__ == "__main__":
    main()
