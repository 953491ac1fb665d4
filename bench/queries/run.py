"""Twenty everyday queries at several sizes, embedded and on PostgreSQL. Requires Linux.

Results are compared with SQLite's. A query is within its budget if, at the largest size, PostgreSQL
sends no more rows than `expected.py` allows, in at most six statements.
Exit status: 1 if a result is wrong.
"""

import argparse
import json
import sqlite3
import sys
from collections import Counter, defaultdict
from itertools import pairwise
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from expected import QUERIES, WRITES, rows  # noqa: E402
from request_costs import Meter, print_row, running_rig  # noqa: E402

MAX_STATEMENTS = 6
ROWS_PER_REQUEST = 500


def load(oracle, nodes, numbers):
    made = list(map(rows, numbers))
    for slot in made[0]:
        if not (batch := [row for one in made for row in one[slot]]):
            continue
        oracle.execute(f"create table if not exists {slot} ({', '.join(batch[0])})")
        for row in batch:
            values = [json.dumps(v) if isinstance(v, list | dict) else v for v in row.values()]
            oracle.execute(f"insert into {slot} values ({', '.join('?' * len(row))})", values)
        for node in nodes:
            node.call(f"/put_{slot}", {"rows": batch})


def measure(meter, oracle, size, usages, wrong):
    """Add each query's usage to `usages`, and its name to `wrong` if SQLite disagrees."""
    for name, _, arguments, _, sql in QUERIES:
        args = arguments(size) if callable(arguments) else arguments
        result, usage = meter.measure(f"/{name}", args, repeat=name not in WRITES)
        usages[name].append(usage)
        right = [row[0] if len(row) == 1 else list(row) for row in oracle.execute(sql, args)]
        if result != right:
            wrong.add(name)
            print(f"{name} at {size} rows: {result} instead of {right}"[:600], file=sys.stderr)


def report(embedded, remote, wrong):
    columns = "Budget", "Rows sent", "Statements", "PostgreSQL, CPU ms", "Embedded, CPU ms"
    print_row("Query", "Kind", *columns, "Verdict", header=True)
    verdicts = Counter()
    for name, kind, _, budget, _ in QUERIES:
        last = remote[name][-1]
        is_within = last.rows <= budget and round(last.statements) <= MAX_STATEMENTS
        verdict = "wrong" if name in wrong else "within" if is_within else "over"
        verdicts[verdict] += 1
        by_size = [
            (f"{one.rows:.0f}", f"{one.statements:.0f}", f"{one.ms:.1f}", f"{local.ms:.1f}")
            for one, local in zip(remote[name], embedded[name], strict=True)
        ]
        print_row(name, kind, budget, *map(" / ".join, zip(*by_size, strict=True)), verdict)
    print(f"\n{verdicts['within']} of {len(QUERIES)} are within budget; {len(wrong)} are wrong.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sizes", default="1000,10000", help="rows per slot, ascending")
    parser.add_argument("--port", type=int, default=23500, help="the first port to try")
    options = parser.parse_args()
    oracle, wrong = sqlite3.connect(":memory:"), set()
    with running_rig(options.port) as rig:
        urls = None, rig.database("app")
        usages = {rig.serve(HERE / "main.cell", url): defaultdict(list) for url in urls}
        for start, size in pairwise([0, *map(int, options.sizes.split(","))]):
            for first in range(start, size, ROWS_PER_REQUEST):
                load(oracle, usages, range(first, min(size, first + ROWS_PER_REQUEST)))
            for node, found in usages.items():
                measure(Meter(rig, node), oracle, size, found, wrong)
    report(*usages.values(), wrong)
    return bool(wrong)


if __name__ == "__main__":
    sys.exit(main())
