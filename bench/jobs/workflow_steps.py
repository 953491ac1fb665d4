"""CPU per workflow step on Soma and on DBOS, with the same PostgreSQL server. Requires Linux.

    python bench/jobs/workflow_steps.py --dbos /tmp/dbos/bin/python

Each run has ten steps, and each step is a call without a transaction and then a write. CPU time
includes the database's, and starting the runs. See run.py for the setup.
"""

import argparse
import statistics
import sys
import tempfile
from pathlib import Path

from run import HERE, Soma, run_dbos, run_soma

STEPS = 10
POLL_SECONDS = 0.5  # each poll costs Soma a request, and DBOS is not polled
DEFAULT_QUEUE = "0/1"  # polls least, and so costs DBOS the least CPU


def compare(target, options):
    """Measure both systems in alternation, and print their medians."""
    run_soma(target, "workflow", 3 * options.clients, options)
    seconds = {"Soma": [], "DBOS": []}
    for _ in range(options.rounds):
        seconds["Soma"].append(run_soma(target, "workflow", options.jobs, options, POLL_SECONDS)[1])
        seconds["DBOS"].append(run_dbos(target, "workflow", DEFAULT_QUEUE, options)[1])
    ours, theirs = (1000 * statistics.median(x) / (STEPS * options.jobs) for x in seconds.values())
    sys.stdout.write(f"CPU per step: Soma {ours:.2f} ms, DBOS {theirs:.2f} ms, ")
    sys.stdout.write(f"ratio {ours / theirs:.2f}\n")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--dbos", required=True, help="a Python interpreter that has dbos")
    parser.add_argument("--runs", dest="jobs", type=int, default=40, help="runs per round")
    parser.add_argument("--clients", type=int, default=4)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--port", type=int, default=21_000, help="the first port to try")
    parser.set_defaults(workers=1, program=HERE / "chain.cell", cache="256MiB", count_runs=False)
    options = parser.parse_args()
    if options.jobs % options.clients:
        parser.error("--runs must be a multiple of --clients")
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "soma.toml").write_text('[package]\nname = "chain"\n')
        target = Soma("soma-1-pg", Path(folder), options)
        try:
            target.start()
            compare(target, options)
        finally:
            target.stop()


if __name__ == "__main__":
    main()
