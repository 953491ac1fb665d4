"""A TPC-C-like workload on Soma, and on FastAPI with asyncpg and PostgreSQL. Not a TPC result.

Starts each target in a temporary folder, loads it and drives it over HTTP. After each run it checks
consistency conditions 1 to 9 and 12, and that everything acknowledged is stored. It has no think
times, runs Delivery synchronously and is scaled down. Requires Linux.

Targets: soma-plain (no `scale`), soma-N (N strong nodes), soma-N-shard (with `shard: stock`),
soma-N-pg (N stateless nodes on PostgreSQL), soma-N-pgK (sharded.cell on K database servers),
postgres (SERIALIZABLE, with retries).
Environment: SOMA (the command), PYTHON (an interpreter with fastapi, asyncpg and uvicorn), PGBIN
(the folder of PostgreSQL's programs).
Exit status: 1 if a condition is violated or a request failed, 2 if a target could not be run.
"""

import argparse
import itertools
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))  # for bench/processes.py

from clients import drive
from report import format_table, spaced, timing_columns
from targets import HERE, Postgres, Soma, request
from usage import disk_mib, memory_mib
from workload import MIX, Population, Terminal


class Measurement:
    """All runs on one target. It collects lines for the table, and notes to print below it."""

    def __init__(self, target, rows, options):
        self.target, self.rows, self.options = target, rows, options
        self.terminals = [Terminal(n, options) for n in range(max(options.clients))]
        self.results, self.lines, self.notes = [], [], []
        self.correct = True

    def run_all(self):
        options, ports = self.options, self.target.ports
        self.target.start()
        self.load()
        if options.restart and isinstance(self.target, Soma):
            self.target.restart()
        self.drive("warm-up", len(ports), "spread", MIX, options.warm)
        for route, mix, clients in itertools.product(options.route, options.mix, options.clients):
            self.run(route, mix, clients)

    def cpu_since(self, before):
        return [now - then for then, now in zip(before, self.target.cpu(), strict=True)]

    def load(self):
        target = self.target
        encoded = target.encode(self.rows)
        before, began = target.cpu(), time.monotonic()
        target.load(encoded)
        seconds, cpu = time.monotonic() - began, self.cpu_since(before)
        self.notes.append(
            f"{target.name} ({', '.join(server.name for server in target.servers)}):"
            f" loaded {sum(map(len, self.rows.values())):,} rows in {seconds:.1f} s;"
            f" CPU s {spaced(cpu, '.1f')};"
            f" MiB of memory {spaced((memory_mib(one.pid) for one in target.servers), '.0f')};"
            f" MiB on disk {spaced(map(disk_mib, target.data), '.0f')}"
        )

    def drive(self, name, clients, route, mix, seconds):
        results = drive(self.terminals[:clients], self.target.ports, route, mix, seconds)
        self.results.append(results)
        self.fail(name, [f"{count} times {error}" for error, count in results.errors.items()])
        return results

    def run(self, route, mix, clients):
        target = self.target
        name = target.name
        if route != "spread":
            name += f" {route}"
        if mix != "all":
            name += f" {mix}"
        forwarded, runs, before = target.forwarded(), target.logged_runs(), target.cpu()
        began, own = time.monotonic(), time.process_time()
        weights = MIX if mix == "all" else {mix: 1}
        results = self.drive(name, clients, route, weights, self.options.seconds)
        seconds, own = time.monotonic() - began, time.process_time() - own
        done = max(1, results.by_port.total())
        cpu = [1000 * used / done for used in self.cpu_since(before)]
        runs = results.runs or target.logged_runs() - runs
        violations = self.violations()
        self.fail(name, violations)
        line = [name, clients, *timing_columns(results, runs, MIX, seconds)]
        line += [results.rolled_back, results.errors.total()]
        line += [spaced((100 * results.by_port[port] / done for port in target.ports), ".0f")]
        line += [f"{100 * (target.forwarded() - forwarded) / done:.0f}"]
        line += ["VIOLATED" if violations else "hold"]
        line += [spaced(cpu, ".2f"), f"{sum(cpu):.2f}", f"{1000 * own / done:.2f}"]
        self.lines.append(line)
        if self.options.kinds and mix == "all":
            for kind in MIX:
                columns = timing_columns(results, runs, [kind], seconds)
                self.lines.append([f"  {kind}", clients, *columns])

    def violations(self):
        """Return the violated conditions, and the totals that differ from the acknowledged ones."""
        found = request(self.target.ports[-1], "/conditions", b"{}")
        violations = [f"condition {text}" for text in found["broken"]]
        orders, paid, delivered, indefinite = (
            sum(getattr(results, name) for results in self.results)
            for name in ("orders", "paid", "delivered", "indefinite")
        )
        if indefinite:  # these may or may not have committed
            return violations
        acknowledged = {
            "orders": len(self.rows["orders"]) + orders,
            "waiting": len(self.rows["new_orders"]) + orders - delivered,
            "paid": sum(row[-1] for row in self.rows["warehouses"]) + paid,
        }
        return violations + [
            f"{name}: {found[name]} stored, but {total} acknowledged"
            for name, total in acknowledged.items()
            if found[name] != total
        ]

    def fail(self, name, problems):
        if problems:
            self.correct = False
            self.notes.append(f"{name}: WRONG: {'; '.join(problems)}")


def measure(name, rows, options):
    """Measure one target, and return the `Measurement` and the exit status."""
    with tempfile.TemporaryDirectory(prefix="tpcc-") as folder:
        target = (Postgres if name == "postgres" else Soma)(name, Path(folder), options)
        measurement = Measurement(target, rows, options)
        try:
            measurement.run_all()
        except (OSError, EOFError, RuntimeError, subprocess.SubprocessError) as error:
            body = error.read().decode() if isinstance(error, urllib.error.HTTPError) else ""
            measurement.notes.append(f"{name}: COULD NOT BE RUN: {error!r} {body}")
            measurement.notes += (f"{s.name}: {s.log.read_text()[-600:]}" for s in target.servers)
            return measurement, 2
        finally:
            target.stop()
    return measurement, 0 if measurement.correct else 1


def parse_options():
    def several(kind):
        return lambda text: [kind(word) for word in text.split(",")]

    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add, names = parser.add_argument, several(str)
    add("--target", type=names, default="soma-1,soma-3,postgres", help="comma-separated")
    add("--warehouses", type=int, default=3)
    add("--clients", type=several(int), default="1,16", help="comma-separated")
    add("--seconds", type=float, default=12, help="for each line of the table")
    add("--warm", type=float, default=2, help="seconds of warm-up")
    cold = "restart Soma's nodes after loading, so that their caches are cold (the default)"
    add("--restart", action=argparse.BooleanOptionalAction, default=True, help=cold)
    add("--items", type=int, default=10_000, help="100000 at full size")
    add("--customers", type=int, default=300, help="in each district; 3000 at full size")
    add("--mix", type=names, default="all", help=f"all, or one kind at a time: {','.join(MIX)}")
    routes = "spread: over all nodes; home: one node for each warehouse; first: the first node"
    add("--route", type=names, default="spread", help=routes)
    add("--cache", default="256MiB", help="Soma's --cache, PostgreSQL's shared_buffers")
    add(
        "--workers",
        type=int,
        default=1,
        help="processes of uvicorn, and of each node on PostgreSQL",
    )
    add("--pool", type=int, default=4, help="connections of each uvicorn process")
    add("--kinds", action="store_true", help="add a line for each kind of transaction")
    counting = "count the runs of Soma's handlers, by printing a line in each (the default)"
    add("--count-runs", action=argparse.BooleanOptionalAction, default=True, help=counting)
    add("--program", default=HERE / "tpcc.cell")
    add("--port", type=int, default=21500, help="the first port to try")
    return parser.parse_args()


def exit_on_sigterm(*_):
    """Unwind the stack so that the servers are stopped, and ignore further signals."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    sys.exit(2)


def main():
    options = parse_options()
    signal.signal(signal.SIGTERM, exit_on_sigterm)
    rows, lines, notes, worst = Population(options).rows, [], [], 0
    for name in options.target:
        print(f"{name} ...", file=sys.stderr, flush=True)
        measurement, status = measure(name, rows, options)
        lines += measurement.lines
        notes += measurement.notes
        worst = max(worst, status)
    print(
        f"TPC-C-like, not a TPC result: {options.warehouses} warehouses, {options.items:,} items,"
        f" {options.customers:,} customers per district, {options.seconds:g} s,"
        f" {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}"
    )
    print(format_table(lines), *notes, sep="\n")
    return worst


if __name__ == "__main__":
    sys.exit(main())
