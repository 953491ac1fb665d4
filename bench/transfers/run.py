"""Transfers between random accounts, on Soma and on FastAPI with asyncpg. Requires Linux.

Targets are those of bench/tpcc. Each reports its throughput and the CPU time of each server per
transaction of the whole cluster, and checks that no money was made or lost. `--idle` nodes get no
requests. `--restart` reports how long a node on PostgreSQL takes to be ready, and its memory.
"""

import argparse
import json
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent / "tpcc")]

from processes import wait_for  # noqa: E402
from targets import Soma, Target, request  # noqa: E402

BALANCE = 1_000_000
ACCOUNTS_PER_REQUEST = 50_000


class Opponent(Target):
    def start(self):
        self.start_opponent(HERE)


def drive(ports, options, seconds):
    """Return the results of one load generator for each port."""
    clients = options.per_node or options.clients // len(ports)
    arguments = [str(clients), str(seconds), f"transfer:{options.accounts}"]
    generators = [
        subprocess.Popen(
            [sys.executable, HERE.parent / "load.py", str(port), *arguments], stdout=subprocess.PIPE
        )
        for port in ports
    ]
    return [json.loads(generator.communicate()[0]) for generator in generators]


def open_accounts(port, number):
    for first in range(0, number, ACCOUNTS_PER_REQUEST):
        end = min(first + ACCOUNTS_PER_REQUEST, number)
        body = {"first": first, "end": end, "balance": BALANCE, "note": "x" * 150}
        request(port, "/open_accounts", json.dumps(body).encode())


def copy_accounts(target, number):
    """Fill the table by SQL, which is faster than requests for millions of rows."""
    script = f"""
    insert into soma.rows (table_id, key, version, kind, value, written, expires)
        select table_id, convert_to(n::text, 'UTF8'), version, kind, value, 0, 0
        from soma.rows, generate_series(1, {number - 1}) n where key = '0';
    update soma.counts set rows = {number};
    checkpoint;"""
    psql = [target.bin / "psql", "-qX", "-v", "ON_ERROR_STOP=1", target.dsn]
    subprocess.run(psql, input=script, text=True, check=True)


def restart(target):
    """Replace the last node with a new process, and return the seconds until it is ready."""
    old = target.servers.pop()
    old.stop()
    began = time.monotonic()
    target.spawn(old.name, old.command, old.port)
    wait_for(lambda: request(old.port, "/__soma/ready", None, 5), old.name)
    return time.monotonic() - began


def peak_mib(server):
    """Return the highest resident size that a server's process has had."""
    status = Path(f"/proc/{server.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) / 1024


def measure(target, options):
    target.start()
    ready = None
    open_accounts(target.ports[0], 1 if options.restart else options.accounts)
    if options.restart:
        copy_accounts(target, options.accounts)
        ready = restart(target)
    ports = target.ports[: max(1, len(target.ports) - options.idle)]
    drive(ports, options, options.warm)
    before = target.cpu()
    results = drive(ports, options, options.seconds)
    done, errors = (sum(one[name] for one in results) for name in ("requests", "errors"))
    used = zip(target.servers, before, target.cpu(), strict=True)
    cpu = ", ".join(f"{one.name} {(now - then) / done * 1e6:.1f}" for one, then, now in used)
    p99 = max(one["p99"] for one in results)
    print(
        f"{target.name}: {done / options.seconds:.0f}/s, p99 {p99:.0f} ms, {errors} errors;", end=""
    )
    print(f" CPU µs per transaction: {cpu}", flush=True)
    if ready is not None:
        print(f"  ready in {ready:.2f} s, at most {peak_mib(target.servers[-1]):.0f} MiB")
        return not errors  # the total would read all rows into memory
    total = request(target.ports[0], "/total", b"{}")["total"]
    if total != BALANCE * options.accounts:
        print(f"  WRONG: the total is {total}")
    return not errors and total == BALANCE * options.accounts


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--target", default="soma-1-pg,postgres", help="comma-separated")
    add("--accounts", type=int, default=100_000)
    add("--clients", type=int, default=64, help="in all")
    add("--per-node", type=int, help="clients of each node, instead of --clients")
    add("--idle", type=int, default=0, help="nodes that get no requests")
    add("--restart", action="store_true")
    add("--seconds", type=float, default=10)
    add("--warm", type=float, default=3)
    add("--cache", default="256MiB", help="Soma's --cache, PostgreSQL's shared_buffers")
    add("--pool", type=int, default=8, help="connections of the opponent")
    add("--port", type=int, default=22500, help="the first port to try")
    parser.set_defaults(program=HERE / "bank.cell", count_runs=False, workers=1)
    options, is_correct = parser.parse_args(), True
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    for name in options.target.split(","):
        with tempfile.TemporaryDirectory(prefix="transfers-") as folder:
            target = (Opponent if name == "postgres" else Soma)(name, Path(folder), options)
            try:
                is_correct &= measure(target, options)
            finally:
                target.stop()
    return 0 if is_correct else 1


if __name__ == "__main__":
    sys.exit(main())
