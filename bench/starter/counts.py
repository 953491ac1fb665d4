"""Prints, as JSON, the work that one request of the product starter causes. Requires Linux.

The counts are the round trips to PostgreSQL, its statements including nested ones, and the node's
bytecodes on either store. They do not depend on time, because `probe.py` freezes the node's clocks.
`tests/project/test_starter_costs.py` compares them with `budgets.json`, this script's output.
"""

import argparse
import json
import socket
import sys
from contextlib import contextmanager
from pathlib import Path
from statistics import median_low

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from operations import Workload  # noqa: E402
from processes import wait_for  # noqa: E402
from product import connection_to, create_product, sign_up  # noqa: E402
from request_costs import running_rig  # noqa: E402

WARM_UP_REQUESTS = 40
"""A handler runs inline after 32 calls, and PostgreSQL reuses a plan after five."""
COUNTED_REQUESTS = 7
"""Their median leaves out occasional work, such as reserving a block of ids."""


@contextmanager
def probe_at(path):
    """Yield a function that sends `probe.py` a command, and returns its counts."""
    with socket.socket(socket.AF_UNIX) as link, link.makefile() as responses:
        link.settimeout(120)
        link.connect(str(path))

        def command(name):
            link.sendall(f"{name}\n".encode())
            return json.loads(responses.readline())

        yield command


def statements_so_far(rig):
    # A statement is counted only when the next one of its transaction begins.
    busy = "select from pg_stat_activity where datname = 'soma' and state <> 'idle'"
    wait_for(lambda: not rig.admin.execute(busy).rowcount, "the statements to end", 120)
    calls = """select coalesce(sum(calls), 0)::bigint from pg_stat_statements(false) s
        join pg_database d on d.oid = s.dbid where datname = 'soma'"""
    return rig.admin.execute(calls).fetchone()[0]


def count_operation(rig, send, probe, workload, operation):
    """Return the median counts of an operation's requests."""

    def totals():
        return probe("read") | {"statements": statements_so_far(rig)}

    make_requests = workload.operations[operation]
    bodies = [send(request)[1] for request in make_requests(WARM_UP_REQUESTS)]
    probe("trace")
    samples = []
    for request in make_requests(COUNTED_REQUESTS):
        before = totals()
        bodies.append(send(request)[1])
        samples.append({name: total - before[name] for name, total in totals().items()})
    probe("untrace")
    workload.record(operation, bodies)
    return {name: median_low(sample[name] for sample in samples) for name in samples[0]}


def count_store(rig, program, url, port):
    """Return the counts of each operation on a new node, which is embedded without a `url`."""
    control = rig.folder / ("postgres.socket" if url else "embedded.socket")
    soma = [sys.executable, HERE / "probe.py", control]
    node = rig.serve(program, url, soma=soma, port=port)
    workload = Workload([sign_up(node, 0)])
    with probe_at(control) as probe, connection_to(node) as send:
        probe("freeze")  # not earlier, because signing up needs a job
        for request in workload.loading():
            send(request)
        if url:
            rig.vacuum(url)
        counts = {x: count_operation(rig, send, probe, workload, x) for x in workload.operations}
    node.server.kill()  # an orderly shutdown would wait for timers
    return counts


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=26500, help="the first port to try")
    parser.add_argument("--node-ports", type=int, nargs=2, default=[None, None], metavar="PORT")
    options = parser.parse_args()
    with running_rig(options.port) as rig:
        program, url = create_product(rig), rig.database("soma")
        rig.admin.execute("alter database soma set pg_stat_statements.track = 'all'")
        embedded = count_store(rig, program, None, options.node_ports[0])
        postgres = count_store(rig, program, url, options.node_ports[1])
    lines = []
    for operation, counts in postgres.items():
        row = {name: counts[name] for name in ("round_trips", "statements", "bytecodes")}
        row["embedded_bytecodes"] = embedded[operation]["bytecodes"]
        lines.append(f'  "{operation}": {json.dumps(row)}')
    print("{", ",\n".join(lines), "}", sep="\n")


if __name__ == "__main__":
    main()
