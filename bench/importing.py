"""Compares `soma import` with PostgreSQL's `COPY`: `importing.py [ROWS]`.

Both load one CSV file into a table with a primary key and a unique column. CPU time is that of the
client, the node and the database together. The peak memory of the importer and the node is printed
too; it must stop growing with ROWS once the node's cache of 32 MB is full.
"""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path
from typing import Any

import psycopg

sys.path.extend(str(Path(__file__).parents[1] / "tests" / name) for name in ("", "postgres"))

from node_processes import NodeProcess
from postgres_server import PostgresServer

PROGRAM = """
cell type User { id: Int, email: String, age: Int }
cell Shop {
    memory { users: Map<Int, User> [persistent, unique(email)] }
    on count() [GET "/count"] { users.len }
}"""


def copy(folder: Path, url: str) -> None:
    with psycopg.connect(url) as connection:
        connection.execute("create table users (id bigint primary key, email text unique, age int)")
        with connection.cursor().copy("copy users from stdin (format csv, header)") as target:
            target.write((folder / "users.csv").read_bytes())


def soma_import(folder: Path, url: str) -> None:
    with NodeProcess(folder, "node", url, "--cache", "32MB", program=folder / "app.cell") as node:
        node.ready()
        words = [node.address, str(folder / "users.csv"), "--database", url]
        client = os.posix_spawn(
            sys.executable, [sys.executable, "-m", "somac", "import", *words], os.environ
        )
        importer = usage_of(client)
        node.process.terminate()
        server = usage_of(node.process.pid)
    print(f"importer: {importer}\nnode: {server}")  # after the node's log


def usage_of(pid: int) -> str:
    _, status, usage = os.wait4(pid, 0)
    assert status == 0, status
    return f"{usage.ru_utime + usage.ru_stime:.1f} s, peak memory {usage.ru_maxrss // 1024} MiB"


def cpu_seconds(load: Any, folder: Path) -> float:
    """Return the CPU time of a load, including the start and the end of its database server."""
    before = sum(os.times()[:4])
    with PostgresServer() as server:
        load(folder, server.create_database())
        server.stop()
    return sum(os.times()[:4]) - before


def main(rows: int) -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "app.cell").write_text(PROGRAM)
        (folder / "soma.toml").write_text('[package]\nname = "app"\nedition = "2028"\n')
        with (folder / "users.csv").open("w") as file:
            file.write("id,email,age\n")
            file.writelines(f"{n},user{n}@example.com,{n % 90}\n" for n in range(rows))
        idle = min(cpu_seconds(lambda *_: None, folder) for _ in range(2))
        ours, theirs = (cpu_seconds(load, folder) - idle for load in (soma_import, copy))
    print(
        f"{rows} rows: import {ours:.1f} s, COPY {theirs:.1f} s of CPU: {ours / theirs:.1f} times"
    )


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 1_000_000)
