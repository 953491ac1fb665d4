"""The data commands beside those of PostgreSQL, on the orders of `run.py`. Requires Linux.

Times are CPU seconds of a command, its node and the database.
"""

import argparse
import csv
import resource
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from request_costs import SOMA, cpu_seconds, print_row, running_rig  # noqa: E402
from usage import cpu_seconds as cpu_with_children  # noqa: E402
from wide.run import SYSTEMS, drafts  # noqa: E402


def timed(rig, *command, node=None):
    """Run a command, and return the CPU seconds of all that have worked for it."""

    def clock():
        own = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        served = cpu_seconds(node.server.pid) if node else 0
        return own + served + cpu_with_children(rig.servers[0].pid)

    before = clock()
    subprocess.run([*map(str, command)], cwd=rig.folder, check=True, stdout=subprocess.DEVNULL)
    return clock() - before


def with_postgres(rig):
    url = rig.load_sql(rig.database("peer"), (HERE / "schema.sql").read_text(), {})
    psql = rig.bin / "psql", url, "-c"
    return {
        "Import": timed(rig, *psql, r"\copy orders from 'orders.csv' csv header"),
        "Export": timed(rig, *psql, r"\copy orders to 'out.csv' csv header"),
        "Backup": timed(rig, rig.bin / "pg_dump", url, "-Fc", "-f", "dump"),
        "Restore": timed(rig, rig.bin / "pg_restore", "-d", rig.database("peer_copy"), "dump"),
    }


def with_soma(rig, system, rows):
    url = rig.database("soma") if system == "postgres" else None
    node = rig.serve(HERE / "main.cell", url)
    address, backup = f"127.0.0.1:{node.server.port}", f"{system}.json"
    database = ["--database", url] if url else []
    source = database or [address]
    times = {"Import": timed(rig, *SOMA, "import", address, "orders.csv", *database, node=node)}
    export = "export", *source, "--format", "csv", "-o", f"{system}-rows"
    times["Export"] = timed(rig, *SOMA, *export, node=node)
    times["Backup"] = timed(rig, *SOMA, "backup", *source, "-o", backup, node=node)
    node.server.stop()
    target = ["--database", rig.database("soma_copy")] if url else ["--data", "restored"]
    times["Restore"] = timed(rig, *SOMA, "restore", backup, *target)
    exported = next((rig.folder / f"{system}-rows").glob("*orders.csv")).read_text().count("\n") - 1
    if exported != rows:
        sys.exit(f"{system}: {exported} rows instead of {rows}")
    return times


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--port", type=int, default=26500, help="the first port to try")
    options = parser.parse_args()
    orders = [{"id": at, **draft} for at, draft in enumerate(drafts(0, options.rows), 1)]
    systems = ("embedded", "postgres")
    with running_rig(options.port) as rig:
        with (rig.folder / "orders.csv").open("w") as file:
            writer = csv.DictWriter(file, orders[0])
            writer.writeheader()
            writer.writerows(orders)
        peer = with_postgres(rig)
        figures = [with_soma(rig, system, options.rows) for system in systems]
    print_row("Command", "PostgreSQL's own", *(SYSTEMS[x] for x in systems), header=True)
    for name, base in peer.items():
        print_row(name, f"{base:.2f}", *(f"{x[name]:.2f} ({x[name] / base:.0f}×)" for x in figures))


if __name__ == "__main__":
    main()
