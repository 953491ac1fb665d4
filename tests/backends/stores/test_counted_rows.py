"""The database maintains the row count of a large table, even while it is empty."""

import gc
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import apsw
import pytest

from somart import App, Cell, ProgramSpec, Prop, SlotDecl, StandaloneEngine, Value, handler
from somart.core.backends.sqlite.database import Database
from somart.core.backends.sqlite.table_rows import SqlRows
from somart.core.backends.tables.durable_table import StoredTable
from somart.core.backends.tables.table import Table
from somart.core.base import limits
from somart.core.model.slot_properties import SlotRules
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT


@pytest.mark.parametrize("before", [[], ["a"], ["a", "__x", "__y"]])
def test_triggers_maintain_row_counts(before: list[str]) -> None:
    base = apsw.Connection(":memory:")
    base.execute("CREATE TABLE t1(key PRIMARY KEY, value, type, written, expires)")

    def put(keys: list[str]) -> None:
        base.executemany("INSERT INTO t1 VALUES (?, 1, 'int', 0, 0)", [(key,) for key in keys])

    def run(_table: Table, sql: str, values: Any, _is_overlaid: bool) -> list[tuple[Any, ...]]:
        return base.execute(sql, tuple(values)).fetchall()

    def change(script: str) -> None:
        base.execute(script)

    put(before)
    file = SimpleNamespace(select=run, run_script=change, has_all_checksums=lambda _name: None)
    rows = SqlRows(Table("C.m", SlotRules()), "t1", file, *[lambda *row: row[-1]] * 2)
    reserved = sum(key.startswith("__") for key in before)
    assert rows.count() == (len(before) - reserved, reserved)
    put(["b", "__z"])
    base.execute("DELETE FROM t1 WHERE key = 'a'")
    visible = len({*before, "b"} - {"a", "__x", "__y"})
    counts = base.execute("SELECT visible, reserved FROM soma_counts").fetchall()
    assert counts == [(visible, reserved + 1)]


class Shelf(Cell):
    """A durable slot."""

    soma_name = "Shelf"
    rows = SlotDecl("rows", "Map<String, Any>", (Prop("persistent"),))

    @handler("change", "put", "gone")
    def change_configuration(self, put: Value, gone: Value) -> Value:
        """Write to the table itself, because the slot would escape the reserved keys."""
        transaction, table = CURRENT.get(), self.app.engine.known("Shelf.rows")
        for key in put:
            transaction.write(table, key, TableEntry("x" * 100))
        for key in gone:
            transaction.write(table, key, None)

    @handler("size")
    def size(self) -> Value:
        return self.rows.len()


SPEC = ProgramSpec("shelf", (Shelf,))


def test_moving_a_table_to_disk_does_not_scan_it_for_its_count(tmp_path: Path) -> None:
    """The commit that moves it has yet to add, replace and delete rows."""
    old = [*(f"k{number}" for number in range(3_000)), "__kept", "__gone", "__replaced"]
    new = [*(f"n{number}" for number in range(300)), "it's\0é", "__new", "k1", "__replaced"]
    engine, steps = StandaloneEngine(tmp_path, cache=1_800_000), []
    with App(SPEC, engine) as app:
        app.call("Shelf", "change", [old, []])
        table, database = engine.known("Shelf.rows"), engine.database
        assert isinstance(table, StoredTable)
        assert isinstance(database, Database)
        assert table.resident
        database._connection.set_exec_trace(lambda _, sql, __: steps.append(sql) or True)
        app.call("Shelf", "change", [new, ["k2", "__gone"]])
        assert not table.resident
        (counting,) = (sql for sql in steps if "INTO soma_counts" in sql)
        assert 'count(*) AS whole FROM "Shelf_rows"' not in counting
        assert database._connection.execute("SELECT * FROM soma_counts").fetchall() == [
            ("Shelf_rows", 3_300, 3)
        ]
    with App(SPEC, StandaloneEngine(tmp_path, cache=0)) as app:
        assert app.call("Shelf", "size") == 3_300


def test_a_small_table_is_sized_without_a_scan_of_all_tables() -> None:
    base, statements = apsw.Connection(":memory:"), []
    base.execute(
        "CREATE TABLE t1(key PRIMARY KEY); CREATE TABLE soma_counts(tbl, visible, reserved)"
    )

    def run(_table: Table, sql: str, values: Any, _is_overlaid: bool) -> list[tuple[Any, ...]]:
        statements.append(sql)
        return base.execute(sql, tuple(values)).fetchall()

    rows = SqlRows(Table("C.m", SlotRules()), "t1", SimpleNamespace(select=run), None, None)
    assert not rows.more_than(0)
    assert not any("sqlite_master" in sql for sql in statements)


def test_cache_eviction_triggers_young_generation_gc(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "COLLECT_ROWS", 10)
    collected: list[int] = []
    monkeypatch.setattr(gc, "collect", collected.append)
    for cache, expected in ((1_000_000, []), (0, [1, 1])):
        with App(SPEC, StandaloneEngine(tmp_path, cache=cache)) as app:
            for number in range(25):
                app.call("Shelf", "change", [[f"k{number}"], []])
        assert collected == expected
