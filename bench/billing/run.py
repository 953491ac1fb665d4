"""Measures the space and the CPU time that the indexes of a billing service cost on PostgreSQL.

    python bench/billing/run.py [--rows 5000]

Rows arrive in calls of 50, in turn for five tenants. Autovacuum is off, and the database is
vacuumed once before it is measured. `SOMA` names the command of another version. Requires Linux.
"""

import argparse
import http.client
import random
import re
import sys
from datetime import date, timedelta
from pathlib import Path

import psycopg

sys.path.append(str(Path(__file__).resolve().parents[1]))

from request_costs import cpu_seconds, print_row, running_rig

PROGRAM = Path(__file__).with_name("main.cell").resolve()
ORGS = range(1, 6)
ROWS_PER_CALL = 50
REPETITIONS = 20
WORDS = ["nightly", "backup", "export", "import", "build", "upload", "report", "sync"]
QUERIES = ["", "region=r1", "meter=m2", "region=r1&meter=m2", "column=units&meter=m2", "q=backup"]

INDEXES = """select definition, count(*), avg(length(entry)) from soma.indexes i
    join soma.entries on substr(owner, 1, 8) = i.id join soma.tables t on t.id = table_id
    where name = 'Billing.usage' group by definition order by definition"""
RELATIONS = """select relname, pg_table_size(oid) from pg_class
    where relnamespace = 'soma'::regnamespace and relname ~ '^(rows|entries)(_pkey|_owner.*)?$'
    order by relname"""
SESSIONS = "select pid from pg_stat_activity where datname = 'billing'"


def reading(rng, org):
    return {
        "account": 10 * org + rng.randrange(10),
        "invoice": 10 * org + rng.randrange(10),
        "region": f"r{rng.randrange(7)}",
        "meter": f"m{rng.randrange(5)}",
        "note": " ".join(rng.sample(WORDS, 2)),
        "units": rng.randrange(1000),
        "day": str(date(2027, 1, 1) + timedelta(rng.randrange(365))),
    }


def sign_up(node, org):
    """Create a tenant, and return the header with its owner's session."""
    link = http.client.HTTPConnection("127.0.0.1", node.server.port)
    link.request("POST", f"/api/orgs/{org}")
    return {"Cookie": link.getresponse().headers["Set-Cookie"].split(";")[0]}


def cpu_ms(rig, node, requests):
    """Send some requests, and return the CPU milliseconds of the node and of the database."""
    before = {pid: cpu_seconds(pid) for (pid,) in rig.admin.execute(SESSIONS)}
    node_before = cpu_seconds(node.server.pid)
    for request in requests:
        node.call(*request)
    of_node = cpu_seconds(node.server.pid) - node_before
    sessions = rig.admin.execute(SESSIONS)
    of_database = sum(cpu_seconds(pid) - before.get(pid, 0) for (pid,) in sessions)
    return 1000 * of_node, 1000 * of_database


def print_sizes(url, rows):
    with psycopg.connect(url, autocommit=True) as link:
        print_row("Index", "Entries per row", "Bytes per entry", header=True)
        for definition, entries, size in link.execute(INDEXES):
            columns = re.sub(r'\|expr\(".*"\)', "…", definition).replace("|", "")
            print_row(columns, f"{entries / rows:.1f}", f"{size:.0f}")
        sizes = link.execute(RELATIONS).fetchall()
    print()
    print_row("Table or B-tree", "Bytes per row", header=True)
    for name, size in (*sizes, ("total", sum(size for _, size in sizes))):
        print_row(name, size // rows)
    print()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=5000)
    parser.add_argument("--port", type=int, default=8700)
    options = parser.parse_args()
    rng = random.Random(1)
    with running_rig(options.port) as rig:
        url = rig.database("billing")
        node = rig.serve(PROGRAM, url)
        sessions = {org: sign_up(node, org) for org in ORGS}
        inserts = []
        for number in range(options.rows // ROWS_PER_CALL):
            org = ORGS[number % len(ORGS)]
            readings = [reading(rng, org) for _ in range(ROWS_PER_CALL)]
            inserts.append((f"/api/orgs/{org}/usage", {"readings": readings}, sessions[org]))
        times = cpu_ms(rig, node, inserts)
        rig.vacuum(url)
        print_sizes(url, options.rows)
        print_row("Operation", "Node, CPU ms", "Database, CPU ms", header=True)
        print_row("insert, per row", *(f"{ms / options.rows:.3f}" for ms in times))
        for query in QUERIES:
            request = f"/api/orgs/1/usage?{query}", None, sessions[1]
            cpu_ms(rig, node, [request] * REPETITIONS)  # prepares statements and fills caches
            times = cpu_ms(rig, node, [request] * REPETITIONS)
            print_row(f"list ?{query}", *(f"{ms / REPETITIONS:.2f}" for ms in times))


if __name__ == "__main__":
    main()
