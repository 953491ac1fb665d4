"""A cluster node never serves rows that were changed, deleted or added outside of Soma."""

from contextlib import closing
from pathlib import Path

import apsw
import pytest

from somart import App, Cell, ProgramSpec, Prop, SlotDecl, SomaError, handler
from somart.core.backends.sqlite.database import Database
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.backends.sqlite.staging_tables import NEXT, STEPS, staging_step
from somart.core.backends.tables.table import Table
from somart.core.base import limits
from somart.core.model.slot_properties import SlotRules

ROWS = 40
IN_MEMORY, ON_DISK = limits.CACHE_BYTES, 1
DAMAGE = {
    "value": "UPDATE Bank_rows SET value = 'balance=9000' WHERE key = 'k02'",
    "no text": "UPDATE Bank_rows SET value = CAST(x'ff' AS TEXT) WHERE key = 'k02'",
    "key": "UPDATE Bank_rows SET key = 'k02x' WHERE key = 'k02'",
    "expiry": "UPDATE Bank_rows SET expires = 1 WHERE key = 'k02'",
    "deleted": "DELETE FROM Bank_rows WHERE key = 'k02'",
    "added": "INSERT INTO Bank_rows VALUES ('extra', 'x', 'string', 0, 0)",
}


class Bank(Cell):
    soma_name = "Bank"
    rows = SlotDecl("rows", "Map<String, String>", (Prop("persistent"),))
    brief = SlotDecl("brief", "Map<String, String>", (Prop("persistent"), Prop("ttl", 1_000)))

    @handler("fill", "value")
    def fill(self, value):
        for number in range(ROWS):
            self.rows.set(f"k{number:02}", value)
            self.brief.set(f"k{number:02}", value)
        self.rows.append(value)
        self.rows.delete("k30")

    @handler("get", "key")
    def get(self, key):
        return self.rows.get(key)

    @handler("values")
    def values(self):
        return self.rows.values()

    @handler("size")
    def size(self):
        return [self.rows.len(), self.brief.len()]


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(limits, "ROWS_PER_TURN", 8)
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 8)


def opened(folder: Path, cache=IN_MEMORY, member=True, now=1_000) -> App:
    engine = StandaloneEngine(folder, cache=cache, alone=not member, clock=lambda: now)
    return App(ProgramSpec("bank", (Bank,)), engine)


def fill(folder: Path, cache=IN_MEMORY, member=True, value="balance=1000") -> None:
    with opened(folder, cache, member) as app:
        app.call("Bank", "fill", [value])


def sql(folder: Path, script: str) -> list:
    with closing(apsw.Connection(str(folder / "soma.db"))) as connection:
        return connection.execute(script).fetchall()


def scrubbed(folder: Path, cache=IN_MEMORY) -> str:
    with opened(folder, cache) as app:
        list(app.engine.scrub())
        return app.engine.health_problem()


@pytest.mark.parametrize("cache", [IN_MEMORY, ON_DISK])
@pytest.mark.parametrize("read", ["get", "values"])
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_read_of_a_damaged_row_fails(tmp_path, damage, read, cache):
    fill(tmp_path, cache)
    sql(tmp_path, DAMAGE[damage])
    args = [] if read == "values" else ["extra" if damage == "added" else "k02"]
    with opened(tmp_path, cache) as app:
        with pytest.raises(SomaError, match=r"stored data of 'Bank\.rows' are damaged"):
            app.call("Bank", read, args)
        assert app.engine.health_problem() == "damaged data: Bank.rows"


@pytest.mark.parametrize("damage", ["deleted", "added"])
def test_the_length_of_a_table_on_disk_is_checked(tmp_path, damage):
    fill(tmp_path, ON_DISK)
    sql(tmp_path, DAMAGE[damage])
    with opened(tmp_path, ON_DISK) as app, pytest.raises(SomaError, match="damaged"):
        app.call("Bank", "size", [])


def test_rows_of_an_abandoned_load_are_not_cached_unchecked(tmp_path):
    fill(tmp_path, value="x" * 5_000)
    sql(tmp_path, DAMAGE["value"])
    with opened(tmp_path, cache=100_000) as app, pytest.raises(SomaError, match="damaged"):
        app.call("Bank", "get", ["k02"])


@pytest.mark.parametrize("damage", DAMAGE)
def test_scrubbing_finds_corruption_in_unread_rows(tmp_path, damage):
    fill(tmp_path)
    sql(tmp_path, DAMAGE[damage].replace("k02", "k39"))
    assert scrubbed(tmp_path) == "damaged data: Bank.rows"


@pytest.mark.parametrize("cache", [IN_MEMORY, ON_DISK])
def test_overwrites_expiry_and_standalone_use_raise_no_alarm(tmp_path, cache):
    fill(tmp_path, cache)
    fill(tmp_path, cache, member=False, value="é\0")
    with opened(tmp_path, cache, now=5_000) as app:
        assert app.call("Bank", "size", []) == [ROWS + 1, 0]  # with two records of the log
        app.engine.sweep()
    assert sql(tmp_path, "SELECT count(*) FROM soma_sums_Bank_brief") == [(0,)]
    assert scrubbed(tmp_path, cache) == ""


@pytest.mark.parametrize("cache", [IN_MEMORY, ON_DISK])
def test_checksums_are_computed_again_after_an_older_version_has_written(tmp_path, cache):
    fill(tmp_path, cache)
    start = "UPDATE soma_meta SET value = value + 1 WHERE key = 'opens'"
    sql(tmp_path, f"{start}; {DAMAGE['value']}; {DAMAGE['added']}")
    with opened(tmp_path, cache) as app:
        assert app.call("Bank", "get", ["k02"]) == "balance=9000"
        steps = app.engine.scrub()
        next(steps)
        app.call("Bank", "fill", ["meanwhile"])
        app.engine.flush()
        list(steps)
    assert scrubbed(tmp_path, cache) == ""
    sql(tmp_path, DAMAGE["deleted"])
    assert scrubbed(tmp_path, cache) == "damaged data: Bank.rows"


def test_a_standalone_directory_has_no_checksums(tmp_path):
    fill(tmp_path, member=False)
    assert sql(tmp_path, "SELECT name FROM sqlite_master WHERE name LIKE 'soma_sums%'") == []


def test_snapshot_rows_get_checksums(tmp_path):
    fill(tmp_path)
    name = "Bank.rows"
    with closing(Database(tmp_path)) as database:
        row = ("new", "1", "int", 0, 0)
        database.write({(STEPS, name): staging_step(name, "begin"), (name + NEXT, "new"): row})
        database.write({(STEPS, name): staging_step(name, "take")})
        while database.purge_replaced_rows():
            continue
        assert database.rows(Table(name, SlotRules())) == [row]
    assert sql(tmp_path, "SELECT 1 FROM sqlite_master WHERE name = 'soma_sums_Bank_rows'") == []
    assert scrubbed(tmp_path) == ""
    sql(tmp_path, "UPDATE Bank_rows_next SET value = '2'")
    assert scrubbed(tmp_path) == "damaged data: Bank.rows"
