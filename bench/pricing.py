"""The CPU time of examples/pricing-paper on several PostgreSQL servers. Requires Linux.

Measures `book_trade`, an idle node and `revalue`. It should end before the timer runs `revalue`,
after 30 s.
"""

import argparse
import signal
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE / "tpcc"))

import load  # noqa: E402
from targets import Soma, request  # noqa: E402

PROGRAM = HERE.parent / "examples" / "pricing-paper" / "app.cell"


class Pricing(Soma):
    def _source(self, _nodes):
        return PROGRAM.read_text()


def report(target, title, work):
    """Print each server's CPU time per unit of `work`, which returns the number of units."""
    before, units = target.cpu(), work()
    used = zip(target.servers, before, target.cpu(), strict=True)
    cpu = ", ".join(f"{one.name} {(now - then) / units * 1e6:.0f}" for one, then, now in used)
    print(f"{title} ({units:,}): {cpu}", flush=True)


def measure(target, options):
    def idle():
        time.sleep(options.seconds)
        return options.seconds

    def book(seconds=options.seconds):
        result = load.run(target.ports[0], options.clients, seconds, "book_trade")
        if result["errors"]:
            sys.exit(f"{result['errors']} requests failed")
        return result["requests"]

    def revalue():
        return request(target.ports[0], "/revalue", b"{}")["result"]

    target.start()
    book(1)
    report(target, "book_trade, CPU µs per trade", book)
    time.sleep(1)  # for the requests that were under way
    report(target, "idle, CPU µs per second", idle)
    report(target, "revalue, CPU µs per stored trade", revalue)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--databases", type=int, default=3)
    add("--clients", type=int, default=8)
    add("--seconds", type=int, default=8, help="of booking, and of idling")
    add("--port", type=int, default=23500, help="the first port to try")
    parser.set_defaults(workers=1, program=PROGRAM, cache="256MiB")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    with tempfile.TemporaryDirectory(prefix="pricing-") as folder:
        target = Pricing(f"soma-1-pg{options.databases}", Path(folder), options)
        try:
            measure(target, options)
        finally:
            target.stop()


if __name__ == "__main__":
    main()
