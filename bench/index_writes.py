"""Measures what three indexes add to an insert, in each layout that design/storage.md considers.

    python bench/index_writes.py [POSTGRESQL_URL]

Rows have 200 bytes and are committed in groups of 32. PostgreSQL must run on this Linux machine,
and the database must be empty.
"""

import random
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import apsw
import psycopg
from sortedcontainers import SortedList

ROWS, GROUP, INDEXES = 9_600, 32, 3
VALUE = "x" * 200

Write = Callable[[list[bytes], list[bytes]], object]

POSTGRES_TABLES = """
create table plain (key bytea primary key, value text);
create table arrays (key bytea primary key, value text, places bytea[]);
create index on arrays ((places[1]), key);
create index on arrays ((places[2]), key);
create index on arrays ((places[3]), key);
create table entries (entry bytea primary key, key bytea);
create index on entries (key);
"""
PLAIN = f"insert into plain select unnest(%(keys)b), '{VALUE}'"
POSTGRES_LAYOUTS = {
    "no index": PLAIN,
    "array in the row": f"""insert into arrays select k, '{VALUE}', (%(entries)b)[3 * n - 2:3 * n]
        from unnest(%(keys)b) with ordinality w(k, n)""",
    "table of entries": f"""with stored as ({PLAIN})
        insert into entries select e, substr(e, 10) from unnest(%(entries)b) e""",
}


def groups() -> Iterator[tuple[list[bytes], list[bytes]]]:
    rng = random.Random(1)
    for _ in range(ROWS // GROUP):
        keys = [rng.randbytes(8) for _ in range(GROUP)]
        yield keys, [bytes([n]) + rng.randbytes(8) + key for key in keys for n in range(INDEXES)]


def report(name: str, write: Write, clock: Callable[[], float] = time.process_time) -> None:
    work, began = list(groups()), clock()
    for keys, entries in work:
        write(keys, entries)
    print(f"{name:32} {(clock() - began) / ROWS * 1e6:5.0f} µs of CPU per row")


def embedded(layout: str, folder: str) -> None:
    database, memory = apsw.Connection(f"{folder}/{layout}.db"), SortedList()
    database.execute(
        "PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF;"
        "CREATE TABLE rows(key PRIMARY KEY, value);"
        "CREATE TABLE entries(entry PRIMARY KEY) WITHOUT ROWID"
    ).fetchall()

    def write(keys: list[bytes], entries: list[bytes]) -> None:
        with database:
            database.executemany("INSERT INTO rows VALUES (?, ?)", [(key, VALUE) for key in keys])
            if layout == "table of entries":
                database.executemany("INSERT INTO entries VALUES (?)", zip(entries))
        if layout == "sorted list":
            memory.update(entries)

    report(f"embedded, {layout}", write)


def postgres(url: str) -> None:
    def write(sql: Any, keys: list[bytes], entries: list[bytes]) -> None:
        connection.execute(sql, {"keys": keys, "entries": entries})

    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(POSTGRES_TABLES)
        server_cpu = partial(time.clock_gettime, ~connection.info.backend_pid << 3 | 2)
        for layout, sql in POSTGRES_LAYOUTS.items():
            connection.execute("truncate plain")
            report(f"PostgreSQL, {layout}", partial(write, sql), server_cpu)
        connection.execute("drop table plain, arrays, entries")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        for one in ("no index", "sorted list", "table of entries"):
            embedded(one, directory)
    if sys.argv[1:]:
        postgres(sys.argv[1])
