"""The CPU time of examples/pricing-paper on several PostgreSQL servers. Requires Linux.

Measures an idle node, `book_trade` with each number of clients, and `revalue`. These are the inputs
of the projection in docs/guides/scaling-out.md. Each measurement starts new servers, and should end
before the program's timer first runs `revalue`, after 30 s.
"""

import argparse
import signal
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE / "tpcc"))

import load  # noqa: E402
from targets import Soma, request  # noqa: E402

PROGRAM = HERE.parent / "examples" / "pricing-paper" / "app.cell"


class Pricing(Soma):
    def _source(self, _nodes):
        return PROGRAM.read_text()


@contextmanager
def started(options):
    with tempfile.TemporaryDirectory(prefix="pricing-") as folder:
        target = Pricing(f"soma-1-pg{options.databases}", Path(folder), options)
        try:
            target.start()
            yield target
        finally:
            target.stop()


def report(target, title, work):
    """Print each server's CPU time per unit of `work`, which returns the number of units."""
    before, units = target.cpu(), work()
    used = zip(target.servers, before, target.cpu(), strict=True)
    cpu = ", ".join(f"{one.name} {(now - then) / units * 1e6:.0f}" for one, then, now in used)
    print(f"{title} ({units:,}): {cpu}", flush=True)


def book(target, clients, seconds):
    result = load.run(target.ports[0], clients, seconds, "book_trade")
    if result["errors"]:
        sys.exit(f"{result['errors']} requests failed")
    return result["requests"]


def measure_booking(target, clients, seconds):
    book(target, clients, 1)
    title = f"book_trade with {clients} clients, CPU µs per trade"
    report(target, title, lambda: book(target, clients, seconds))


def measure_background(target, seconds):
    def idle():
        time.sleep(seconds)
        return seconds

    def revalue():
        return request(target.ports[0], "/revalue", b"{}")["result"]

    book(target, 64, 2)
    report(target, "revalue, CPU µs per stored trade", revalue)
    report(target, "idle, CPU µs per second", idle)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--databases", type=int, default=3)
    add("--clients", default="64,4", help="comma-separated")
    add("--seconds", type=int, default=10)
    add("--port", type=int, default=23500, help="the first port to try")
    parser.set_defaults(program=PROGRAM, cache="256MiB")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    for clients in options.clients.split(","):
        with started(options) as target:
            measure_booking(target, int(clients), options.seconds)
    with started(options) as target:
        measure_background(target, options.seconds)


if __name__ == "__main__":
    main()
