"""A snapshot replaces the existing tables atomically."""

from pathlib import Path

import pytest

from somart.cluster.strong.tables import StrongTables
from somart.core.backends.sqlite.database import Database
from somart.core.backends.tables.durable_table import StoredTable
from somart.core.backends.tables.row_cache import RowCache
from somart.core.base import limits
from somart.core.model.slot_properties import SlotRules

RULES = SlotRules(persistent=True)
NEW = [("C.data", f"n{number:04}", (str(number), "int", 5, 0)) for number in range(2_500)]
LOG = [("C.data#log", number, ("text", "string", 5, 0)) for number in (3, 4)]


class BareTables:
    """The strong tables of a node, with nothing but a database."""

    stores = True

    def __init__(self, folder: Path) -> None:
        self.database = Database(folder)
        self.tables = StrongTables(self)
        self.cache = RowCache()
        self.add("C.data", False)
        self.add("C.data#log", True)

    def stored_form(self, table, key, entry, row):
        return (key, *row)

    def successor(self, table):
        return self.database.rows_of(table, successor=True)

    def unknown(self, name, log):
        return None

    def send_keepalives(self):
        return

    def add(self, name: str, log: bool) -> None:
        table = StoredTable(name, RULES, log, self.cache)
        self.database.prepare([table])
        table.load_from(self.database.rows_of(table), lambda: self.database.load(table))
        self.tables.add(table)

    def write(self, number: int) -> None:
        for key in range(number):
            self.tables.write("C.data", f"k{key}", ("old", "string", 1, 0), 1)
        self.database.write(self.tables.take_rows())

    def stage(self) -> None:
        for part, begin in ((NEW[:1_500], True), (NEW[1_500:], False), (LOG, False)):
            self.database.write(self.tables.stage(part, begin))

    def rows(self) -> list[object]:
        return sorted(self.tables.dump(), key=str)


def tables_of(node: BareTables) -> list[str]:
    found = node.database._connection.execute("SELECT name FROM soma_tables ORDER BY name")
    return [name for (name,) in found]


@pytest.mark.parametrize("given_up", [True, False])
def test_an_incomplete_snapshot_changes_nothing(tmp_path: Path, given_up: bool) -> None:
    node = BareTables(tmp_path)
    node.write(3)
    before = node.rows()
    node.stage()
    assert node.rows() == before
    if given_up:
        node.database.write(node.tables.give_up())
    else:
        node.database.close()
        node = BareTables(tmp_path)
    assert node.rows() == before
    assert len(tables_of(node)) == 3
    while node.database.purge_replaced_rows():
        pass
    assert tables_of(node) == ["C.data", "C.data#log"]
    node.database.close()


def test_a_complete_snapshot_replaces_all_rows(tmp_path: Path) -> None:
    node = BareTables(tmp_path)
    node.write(3)
    node.tables.write("C.data", "unstored", ("old", "string", 1, 0), 2)
    node.stage()
    steps = node.tables.install(7)
    found = sorted([*NEW, *LOG], key=str)
    assert node.rows() == found, "already before it is stored"
    table = node.tables.tables["C.data"]
    assert (table.total(), table.revision("n0001"), table.resident) == (2_500, 7, False)
    assert node.tables.next_key("C.data#log") == 5
    node.database.write(steps | node.tables.take_rows())
    node.tables.write("C.data", "later", ("new", "string", 1, 0), 8)
    node.database.write(node.tables.take_rows())
    while node.database.purge_replaced_rows():
        pass
    assert tables_of(node) == ["C.data", "C.data#log"]
    node.database.close()
    node = BareTables(tmp_path)
    assert node.rows() == sorted([*found, ("C.data", "later", ("new", "string", 1, 0))], key=str)
    node.database.close()


def test_a_table_created_during_a_snapshot_transfer_is_emptied(tmp_path: Path) -> None:
    """The log of before may still have written to it; the snapshot knows nothing of it."""
    node = BareTables(tmp_path)
    node.stage()
    node.add("New.data", False)
    node.tables.write("New.data", "k", ("old", "string", 1, 0), 2)
    node.database.write(node.tables.take_rows())
    steps = node.tables.install(7)
    node.database.write(steps | node.tables.take_rows())
    assert node.rows() == sorted([*NEW, *LOG], key=str)
    node.database.close()
    node = BareTables(tmp_path)
    node.add("New.data", False)
    assert node.rows() == sorted([*NEW, *LOG], key=str)
    node.database.close()


def test_large_rows_that_were_replaced_are_deleted_a_few_at_a_time(tmp_path: Path) -> None:
    node = BareTables(tmp_path)
    value = "x" * (limits.CLEARED_BYTES // 2)
    rows = [("C.data", f"k{number}", (value, "string", 1, 0)) for number in range(7)]
    node.database.write(node.tables.stage(rows, True))
    name = node.database._sql["C.data#next"]
    node.database.write(node.tables.give_up())
    left = []
    while name in node.database._sql.values():
        left += node.database._connection.execute(f'SELECT count(*) FROM "{name}"').fetchone()
        assert node.database.purge_replaced_rows()
    assert sorted(set(left)) == [1, 3, 5, 7]
    node.database.close()


def stored_rows(node, folder):
    node.database.close()
    reopened = BareTables(folder)
    rows = reopened.rows()
    reopened.database.close()
    return rows


def test_small_tables_are_replaced_without_changing_the_sql_schema(tmp_path):
    node = BareTables(tmp_path)
    node.write(3)
    node.tables.write("C.data", "k0", None, 2)  # not stored yet
    version = node.database._connection.pragma("schema_version")
    node.database.write(node.tables.stage([*NEW[:9], *LOG], True))
    node.database.write(node.tables.install(7) | node.tables.take_rows())
    assert node.database._connection.pragma("schema_version") == version
    assert stored_rows(node, tmp_path) == sorted([*NEW[:9], *LOG], key=str)


@pytest.mark.parametrize("before", [0, 3, 600])
@pytest.mark.parametrize("after", [0, 3, 600])
def test_the_transfers_before_and_after_a_snapshot_leave_it_intact(tmp_path, before, after):
    node = BareTables(tmp_path)
    node.write(before)
    node.stage()
    node.database.write(node.tables.stage([], True))
    for start in range(0, after, 100):
        node.database.write(node.tables.stage(NEW[start : min(after, start + 100)], False))
    changes = node.tables.install(7) | node.tables.stage(NEW[-300:], True)
    node.database.write(changes | node.tables.take_rows())
    assert stored_rows(node, tmp_path) == NEW[:after]
