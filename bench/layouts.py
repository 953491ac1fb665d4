"""Two ways to lay rows out in SQLite: in the order of their coming with an index of keys beside
them, as a node does, and in the order of their keys (`WITHOUT ROWID`).

Prints for each the size of the file, the pages that a read of a random row takes from it beyond
SQLite's cache, and CPU times in microseconds: medians of rounds in which both take turns.
Usage: python bench/layouts.py ROWS BYTES
"""

from __future__ import annotations

import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import apsw

from somart.base import limits
from somart.storage.sqlite_connection import connect

LAYOUTS = {"as they came": "", "by key": "WITHOUT ROWID"}
ROUNDS = 21
CALLS = 200
_TABLE = "CREATE TABLE t(key TEXT PRIMARY KEY, value NOT NULL, type TEXT, written, expires)"
_FILL = """
WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < ?)
INSERT INTO t SELECT printf('%09d', i), ?, 'json', 0, 0 FROM n
"""
_PUT = "INSERT INTO t VALUES (?, ?, 'json', 0, 0) ON CONFLICT DO UPDATE SET value = excluded.value"
_BY_ROW_ID = "SELECT * FROM t WHERE rowid = ? AND key = ?"
Work = Callable[[apsw.Connection, str], object]


def main(rows: int, size: int) -> None:
    """One table."""

    def put(sql: apsw.Connection, key: str) -> object:
        return sql.execute(_PUT, (key, key.ljust(size, "y")))

    def query(text: str) -> Work:
        return lambda sql, key: sql.execute(text, (key,)).fetchall()

    works: dict[str, Work] = {
        "get": query("SELECT * FROM t WHERE key = ?"),
        "100 keys": query("SELECT key FROM t WHERE key > ? ORDER BY key LIMIT 100"),
        "replace": put,
        "insert": lambda sql, key: put(sql, f"{key}+"),
    }
    with tempfile.TemporaryDirectory(dir=".") as folder:
        paths = [Path(folder) / f"{number}.db" for number in range(len(LAYOUTS))]
        both = [filled(*one, rows, size) for one in zip(paths, LAYOUTS.values(), strict=True)]
        line(f"{rows:,} rows of {size} bytes", list(LAYOUTS))
        line("MB", [f"{path.stat().st_size / 1e6:.0f}" for path in paths])
        line("pages for a get", [f"{pages(sql, works['get'], rows):.2f}" for sql in both])
        for name, work in works.items():
            rounds = [[timed(sql, work, rows) for sql in both] for _ in range(ROUNDS)]
            line(name, [f"{statistics.median(times):.1f}" for times in zip(*rounds, strict=True)])
        by_row_id(both[0], rows)


def by_row_id(sql: apsw.Connection, rows: int) -> None:
    """What a read would cost if the place of each row were known for nothing."""

    def get(sql: apsw.Connection, key: str) -> object:
        return sql.execute(_BY_ROW_ID, (int(key) + 1, key)).fetchall()

    line("pages for a get by row id", [f"{pages(sql, get, rows):.2f}"])
    times = [timed(sql, get, rows) for _ in range(ROUNDS)]
    line("get by row id", [f"{statistics.median(times):.1f}"])


def line(name: str, cells: list[str]) -> None:
    """A row of the table."""
    print(f"{name:32}" + "".join(f"{cell:>14}" for cell in cells), flush=True)


def filled(path: Path, layout: str, rows: int, size: int) -> apsw.Connection:
    """A file with the settings of a node's."""
    sql = connect(str(path))
    sql.execute("PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=OFF").fetchall()
    sql.execute(f"{_TABLE} {layout}")
    sql.execute(_FILL, (rows, "x" * size))
    cache = f"cache_size=-{limits.DATABASE_CACHE_KIB}"
    for pragma in ("journal_mode=WAL", "synchronous=FULL", cache):
        sql.execute(f"PRAGMA {pragma}").fetchall()
    return sql


def timed(sql: apsw.Connection, work: Work, rows: int) -> float:
    """The CPU time of a call, in microseconds."""
    keys = [f"{random.randrange(rows):09}" for _ in range(CALLS)]
    begin = time.process_time_ns()
    for key in keys:
        work(sql, key)
    return (time.process_time_ns() - begin) / 1000 / CALLS


def pages(sql: apsw.Connection, work: Work, rows: int) -> float:
    """Those that a call reads from the file, once the cache is full."""
    for _ in range(100):
        timed(sql, work, rows)
    before = sql.status(apsw.SQLITE_DBSTATUS_CACHE_MISS)[0]
    for _ in range(ROUNDS):
        timed(sql, work, rows)
    return (sql.status(apsw.SQLITE_DBSTATUS_CACHE_MISS)[0] - before) / ROUNDS / CALLS


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
