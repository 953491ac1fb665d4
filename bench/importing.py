"""Compares `soma import` with PostgreSQL's `COPY`: `importing.py [ROWS]`.

Both load one CSV file into a table with a primary key, a unique column and a foreign key. CPU time
is that of the client, the node and the database together while the load runs. Peak
memory must not grow with ROWS. A second version of the program then streams the rows as CSV.
It reads /proc, so it needs Linux.
"""

from __future__ import annotations

import os
import re
import sys
import tempfile
import time
from pathlib import Path
from urllib.request import urlopen

import psycopg

from tests.support.nodes import ServedNode
from tests.support.postgres import PostgresServer

TEAMS = 400
PROGRAM = """
cell type User { id: Int, email: String, team: Int, age: Int }
cell Shop {
    memory {
        teams: Map<Int, Bool> [persistent]
        users: Map<Int, User> [persistent, unique(email), references(team -> teams)]
    }
    on found(size: Int) [POST "/found"] { for n in range(0, size) { teams.set(n, true) } }
    on size() [GET "/size"] { users.len }
"""
DOWNLOAD = 'on download() [GET "/users.csv"] { users.values |> stream_csv() }'
TABLES = f"""
create table teams (id bigint primary key);
insert into teams select generate_series(0, {TEAMS - 1});
create table users (
    id bigint primary key, email text unique, team bigint references teams, age int
);
create index on users (team)"""


def cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process and of its children, running or ended."""
    ticks = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = path.read_text().rpartition(")")[2].split()
        except OSError:  # it has just ended
            continue
        if str(pid) in (path.parent.name, fields[1]):
            ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def status_field(pid: int, name: str) -> int:
    return int(re.findall(rf"{name}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0])


def copy(folder: Path, url: str) -> tuple[float, int]:
    """Return the CPU time of COPY, and the process id of the server."""
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(TABLES)
        server = status_field(connection.info.backend_pid, "PPid")
        before = cpu_seconds(server) + time.process_time()
        with (
            connection.cursor().copy("copy users from stdin (format csv, header)") as target,
            (folder / "users.csv").open("rb") as file,
        ):
            while block := file.read(1 << 16):
                target.write(block)
        seconds = time.process_time() + cpu_seconds(server) - before
        connection.execute("drop table users")  # or its vacuum would count for the import
    return seconds, server


def start(folder: Path, url: str, routes: str = "") -> ServedNode:
    (folder / "app.cell").write_text(f"{PROGRAM}{routes}}}")
    return ServedNode(folder, "node", url, program=folder / "app.cell")


def soma_import(folder: Path, url: str, server: int, rows: int) -> tuple[float, str]:
    """Return the CPU time of the import, and its parts."""
    with start(folder, url) as node:
        node.wait_ready().call("found", size=TEAMS)
        before = cpu_seconds(server), cpu_seconds(node.process.pid)
        words = ["import", node.address, str(folder / "users.csv"), "--database", url]
        client = os.posix_spawn(sys.executable, [sys.executable, "-m", "somac", *words], os.environ)
        _, status, usage = os.wait4(client, 0)
        database, own = cpu_seconds(server) - before[0], cpu_seconds(node.process.pid) - before[1]
        assert (status, node.get("/size")) == (0, {"result": rows})
        importer, peak = usage.ru_utime + usage.ru_stime, status_field(node.process.pid, "VmHWM")
        node.stop()
    return importer + own + database, (
        f"importer {importer:.1f} s and {usage.ru_maxrss // 1024} MiB,"
        f" node {own:.1f} s and {peak // 1024} MiB, database {database:.1f} s"
    )


def stream(folder: Path, url: str, rows: int) -> str:
    with start(folder, url, DOWNLOAD) as node:
        while node.request("GET", "/__soma/ready")[0] != 200:  # it builds an index for the order
            time.sleep(1)
        pid = node.process.pid
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
        memory, seconds = status_field(pid, "VmRSS"), cpu_seconds(pid)
        with urlopen(f"http://{node.address}/users.csv") as response:
            assert sum(1 for _ in response) == rows + 1
        added = (status_field(pid, "VmHWM") - memory) / 1024
        return (
            f"streaming adds {added:.1f} MiB, and takes the node {cpu_seconds(pid) - seconds:.1f} s"
        )


def main(rows: int) -> None:
    with tempfile.TemporaryDirectory() as name, PostgresServer() as server:
        folder, url = Path(name), server.create_database()
        (folder / "soma.toml").write_text('[package]\nname = "app"\n')
        with (folder / "users.csv").open("w") as file:
            file.write("id,email,team,age\n")
            file.writelines(f"{n},user{n}@example.com,{n % TEAMS},{n % 90}\n" for n in range(rows))
        theirs, pid = copy(folder, server.create_database())
        ours, parts = soma_import(folder, url, pid, rows)
        ratio = f"import {ours:.1f} s, COPY {theirs:.1f} s of CPU: {ours / theirs:.1f} times"
        print(f"{rows} rows: {ratio}\n{parts}", flush=True)
        print(stream(folder, url, rows))


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 1_000_000)
