"""Measures how soon an embedded node is ready after a restart, and what its first pages cost.

    python bench/restart.py [ROWS ...]

The node is killed straight after the rows are stored, then stopped in order, and then killed after
updates of a twentieth of the rows. Times are in CPU time, but for the first. Requires Linux.
"""

import argparse
import os
import signal
import sys
import tempfile
import time
from pathlib import Path

from processes import Server, wait_for
from request_costs import SOMA, Node, cpu_seconds, print_row

PROGRAM = """
cell type Usage { id: Int, region: String, meter: String, units: Int, day: Int, note: String }
cell Billing [public] {
    memory { usage: Map<Int, Usage> }
    on store(first: Int, count: Int, step: Int, salt: Int) [POST "/store"] {
        for n in range(0, count) {
            let id = first + n * step
            let units = (id * 37 + salt) % 1000
            let note = "tea{id % 100} cake{id % 13}"
            let day = id * 11 % 365
            usage.set(id, { id, region: "r{id % 7}", meter: "m{id % 5}", units, day, note })
        }
    }
    on list(region: String?, meter: String?, sort: String) [GET "/list"] {
        require contains(["day", "units"], sort) else 422 "no such column"
        usage.values
            |> filter(u => region == () || u.region == region)
            |> filter(u => meter == () || u.meter == meter)
            |> sort_by(sort)
            |> take(50)
    }
    on search(words: String) [GET "/search"] {
        usage.values |> text_search(words, "note") |> take(50)
    }
}"""
PAGES = ("/list?sort=units", "/list?sort=day&region=r3&meter=m1", "/search?words=tea42+cake7")
BATCH = 5_000
LIMIT_SECONDS = 3_600


def start(folder, port):
    """Return a node that is ready, and the seconds since its start."""
    began = time.monotonic()
    command = [*SOMA, "serve", folder / "main.cell", "--data", folder / "data", "-p", str(port)]
    node = Node(Server("node", command, port, folder / "log", LIMIT_SECONDS), None)
    wait_for(lambda: node.call("/__soma/ready"), "the node", LIMIT_SECONDS)
    return node, time.monotonic() - began


def store(node, rows, step=1, salt=0):
    for first in range(0, rows, BATCH * step):
        count = min(BATCH, (rows - first) // step)
        node.call("/store", {"first": first, "count": count, "step": step, "salt": salt})


def page_costs(node):
    costs = []
    for path in PAGES:
        before = cpu_seconds(node.server.pid)
        node.call(path)
        costs.append(f"{(cpu_seconds(node.server.pid) - before) * 1000:.0f}")
    return ", ".join(costs)


def measure(folder, port, rows):
    def restart(cause):
        node, seconds = start(folder, port)
        cpu = cpu_seconds(node.server.pid)
        first = page_costs(node)
        print_row(f"{rows:,}", cause, f"{seconds:.1f}", f"{cpu:.1f}", first, page_costs(node))
        sys.stdout.flush()
        return node

    (folder / "main.cell").write_text(PROGRAM)
    node, _ = start(folder, port)
    try:
        store(node, rows)
        node.server.kill()
        node = restart("`kill -9` in a bulk load")
        os.kill(node.server.pid, signal.SIGTERM)  # `stop` would kill it after a second
        wait_for(lambda: not Path(f"/proc/{node.server.pid}").exists(), "the node to stop")
        node = restart("SIGTERM")
        store(node, rows, step=20, salt=1)
        node.server.kill()
        node = restart("`kill -9` after updates")
    finally:
        node.server.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", type=int, nargs="*", default=[20_000, 200_000, 2_000_000])
    parser.add_argument("--port", type=int, default=26600)
    options = parser.parse_args()
    times = "Ready, s", "Ready, CPU s", "First pages, ms", "Again, ms"
    print_row("Rows", "After", *times, header=True)
    for rows in options.rows:
        with tempfile.TemporaryDirectory(prefix="soma-bench-") as folder:
            measure(Path(folder), options.port, rows)


if __name__ == "__main__":
    main()
