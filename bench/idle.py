"""What the product starter uses without requests, embedded and on PostgreSQL.

    python bench/idle.py

The measurement lasts a minute, so that it includes the sweeps. Requires Linux.
"""

import argparse
import time

from request_costs import cpu_seconds, print_row, running_rig
from usage import cpu_seconds as cpu_with_children

SETTLING_SECONDS = 15
SECONDS = 60
STATEMENTS = "select sum(calls)::int from pg_stat_statements where query !~ 'pg_stat_statements'"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=8700, help="the first port to try")
    with running_rig(parser.parse_args().port) as rig:
        rig.soma("new", "starter", "-t", "product")
        program = rig.folder / "starter" / "main.cell"
        nodes = [rig.serve(program), rig.serve(program, rig.database("starter"))]

        def counters():
            seconds = [cpu_seconds(node.server.pid) for node in nodes]
            seconds.append(cpu_with_children(rig.servers[0].pid))
            return [*(1000 * one for one in seconds), rig.admin.execute(STATEMENTS).fetchone()[0]]

        time.sleep(SETTLING_SECONDS)
        before = counters()
        time.sleep(SECONDS)
        rates = [(now - then) / SECONDS for then, now in zip(before, counters(), strict=True)]
        print_row("Embedded", "On PostgreSQL", "Its database", "Statements", header=True)
        print_row(*(f"{rate:.1f} ms/s" for rate in rates[:3]), f"{rates[3]:.1f}/s")


if __name__ == "__main__":
    main()
