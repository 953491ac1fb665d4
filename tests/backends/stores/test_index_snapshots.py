"""A start takes the indexes of tables in memory from snapshots, and they equal scans."""

import sqlite3
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import cache
from itertools import count
from random import Random
from shutil import copytree
from unittest.mock import AsyncMock, patch

import pytest
import trio

from somart import App, StandaloneEngine
from somart.core.backends.sqlite import index_snapshots
from somart.core.backends.sqlite.file_rewrite import rewrite_files
from somart.core.backends.tables.indexes import TableIndex
from somart.core.base import limits
from tests.runtime.core.index_scenarios import lose_a_commit
from tests.support.programs import compile_text
from tests.system.simulation.index_audit import index_mismatches, indexes_of

PROGRAM = """
cell type Order { id: Int, customer: Int, cents: Int, note: String }
cell Shop {
    memory {
        orders: Map<Int, Order>
        visits: Map<String, Order> [ttl(1min)]
        loose: Map<Int, Any>
    }
    state life { initial: open  open -> paid }
    on put(id: Int, cents: Int, note: String) {
        orders.set(id, { id, customer: cents % 7, cents, note })
        visits.set("v{id}", { id, customer: cents % 5, cents, note })
        loose.set(id, if cents % 9 == 0 { "no record" } else { { size: cents } })
    }
    on fill(first: Int, count: Int) { for id in range(first, first + count) { put(id, id, "Tea") } }
    on delete(first: Int, count: Int) {
        for id in range(first, first + count) { orders.delete(id)  loose.delete(id) }
    }
    on pay(id: Int) { if get_status("{id}") == "open" { transition("{id}", "paid") } }
    on of(customer: Int) { orders.values |> filter(o => o.customer == customer) |> take(3) }
    on paid() { orders.values |> count(o => get_status(o.id) == "paid") }
    on sums() { orders.values |> agg("customer", "cents:sum") }
    on found(word: String) { orders.values |> text_search(word, "note") |> len() }
    on noted(note: String) { orders.values |> count(o => lowercase(o.note) == note) }
    on visited(customer: Int) { visits.values |> count(o => o.customer == customer) }
    on sized(size: Int) { loose.values |> count(o => o.size == size) }
}"""
ROWS = 40


@cache
def spec():
    return compile_text(PROGRAM)


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(limits, "INDEX_SNAPSHOT_ROWS", 10)
    monkeypatch.setattr(limits, "INDEX_SNAPSHOT_STEP_ENTRIES", 25)
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 15)


class Shop:
    """An embedded node with a clock that the test sets, and the lines that it has logged."""

    def __init__(self, folder):
        self.now = 1_000_000
        self.lines = []
        self._copies = (folder.with_name(f"copy{number}") for number in count())
        self.open(folder)

    def open(self, folder=None, cache=limits.CACHE_BYTES):
        self.folder = folder or self.folder
        self.engine = StandaloneEngine(self.folder, cache=cache, clock=lambda: self.now)
        self.engine.notify = self.lines.append
        self.app = App(spec(), self.engine)

    def call(self, handler, *args):
        return self.app.call("Shop", handler, args)

    def settle(self):
        for table in self.engine.stored():
            table.ready()
        self.now += limits.INDEX_SNAPSHOT_PAUSE_MS
        while self.engine.index_some():
            pass

    @contextmanager
    def stalled_disk(self):
        """Keep the commits of the block from the disk."""
        with patch.multiple(self.engine, flush=lambda *_: True, wait_durable=AsyncMock()):
            yield

    def kill(self):
        """Continue with the files as they are now."""
        remains = copytree(self.folder, next(self._copies))
        self.app.close()
        self.folder = remains

    def sql(self, statement):
        with closing(sqlite3.connect(self.folder / "soma.db")) as file, file:
            return file.execute(statement).fetchall()

    def computed_at_start(self):
        """Start, and return the keys of the orders whose entries are computed, by index."""
        computed, entries_of = {}, TableIndex.entries_of

        def recording(index, key):
            if index.table.name == "Shop.orders":
                computed.setdefault(index.index.text, set()).add(key)
            return entries_of(index, key)

        self.lines.clear()
        self.open()
        with patch.object(TableIndex, "entries_of", recording):
            self.settle()
        self.audit()
        return computed

    def audit(self):
        self.settle()
        assert all(index.complete for index in indexes_of(self.engine))
        assert not index_mismatches(self.engine)
        for index in indexes_of(self.engine):  # a marker that stays would make queries scan
            if (snapshot := index.snapshot()) is not None:
                scanned = [*index.entries_of(key) for key, _ in index.table.items()]
                assert snapshot.entries == sorted(scanned)


@pytest.fixture
def shop(tmp_path):
    shop = Shop(tmp_path / "data")
    shop.call("fill", 0, ROWS)
    shop.settle()
    yield shop
    shop.app.close()


def test_a_start_computes_only_the_rows_that_have_changed(shop):
    shop.call("put", 3, 1000, "cake")
    shop.call("delete", 5, 1)
    shop.kill()
    computed = shop.computed_at_start()
    assert len(computed) == len(shop.engine.known("Shop.orders").indexes)
    assert all(keys == {"3", "5"} for keys in computed.values())
    assert not shop.lines

    shop.engine.save_indexes()
    shop.kill()
    assert shop.computed_at_start() == {}


def test_rows_that_have_expired_only_in_memory_keep_their_entries(shop):
    shop.call("put", 3, 1000, "cake")
    shop.now += 61_000
    with patch.object(limits, "INDEX_SNAPSHOT_ROWS", 0):
        assert shop.call("visited", 1) == 0
        shop.engine.save_indexes()
    shop.kill()
    shop.now -= 61_000
    shop.computed_at_start()
    assert shop.call("visited", 1) == ROWS // 5


def test_a_table_that_fits_in_memory_again_starts_from_its_stored_indexes(shop):
    shop.app.close()
    shop.open(cache=0)
    shop.call("put", 3, 1000, "cake")
    shop.settle()
    shop.app.close()
    assert shop.sql("SELECT id FROM soma_indexes WHERE format NOT LIKE '2, %'") == []
    assert shop.computed_at_start() == {}


def test_snapshots_are_renewed_after_many_changes_or_an_hour(shop):
    def computed_after_a_kill():
        shop.settle()
        shop.kill()
        return set().union(*shop.computed_at_start().values())

    shop.call("fill", 0, ROWS // 2)
    assert computed_after_a_kill() == set()
    shop.call("put", 3, 1000, "cake")
    assert computed_after_a_kill() == {"3"}
    shop.now += limits.INDEX_SNAPSHOT_AGE_MS
    assert computed_after_a_kill() == set()


def test_a_new_unicode_version_rebuilds_only_the_index_that_uses_it(shop, monkeypatch):
    shop.app.close()
    monkeypatch.setattr(index_snapshots, "unidata_version", "99.0.0")
    monkeypatch.setattr(limits, "INDEX_PROGRESS_MS", 0)
    (rebuilt,) = shop.computed_at_start()
    assert "lowercase" in rebuilt
    first, progress, last = shop.lines
    assert first.endswith("which has 40 rows: a time zone, Unicode or a builtin has changed")
    assert progress.endswith("15 entries so far")
    assert last == "the indexes of 'Shop.orders' are built"


FOREIGN_WRITES = {
    "delete": "DELETE FROM Shop_orders WHERE key < '2'",
    "update": "UPDATE Shop_orders SET value = replace(value, 'Tea', 'cake')",
    "new key": "UPDATE Shop_orders SET key = '77' WHERE key = '7'",
    "replace": "REPLACE INTO Shop_orders SELECT '1', value, type, 0, 0 FROM Shop_orders",
    "new table": "CREATE TABLE copy AS SELECT * FROM Shop_orders WHERE key <> '1';"
    "DROP TABLE Shop_orders; ALTER TABLE copy RENAME TO Shop_orders",
    "changed blob": "UPDATE soma_index_{} SET entries = CAST(replace(entries, '1', '2') AS BLOB)",
    "lost blob": "DELETE FROM soma_index_{} WHERE rowid > 1",
}


@pytest.mark.parametrize("write", FOREIGN_WRITES)
def test_another_program_cannot_make_an_index_wrong(shop, write):
    shop.app.close()
    ((number,),) = shop.sql("SELECT min(id) FROM soma_indexes WHERE definition LIKE '.customer%'")
    with closing(sqlite3.connect(shop.folder / "soma.db")) as file:
        file.executescript(FOREIGN_WRITES[write].format(number))
    shop.computed_at_start()
    assert ("damaged" in "".join(shop.lines)) == ("blob" in write)


def test_a_damaged_change_log_fails_no_commit(shop):
    shop.app.close()
    logs = "SELECT 'soma_index_' || id FROM soma_indexes WHERE format LIKE 'change log%'"
    pages = shop.sql(f"SELECT rootpage FROM sqlite_master WHERE name IN ({logs})")
    ((size,),) = shop.sql("PRAGMA page_size")
    with open(shop.folder / "soma.db", "r+b") as file:
        for (page,) in pages:
            file.seek((page - 1) * size)
            file.write(b"\xff" * size)
    shop.open()
    shop.call("put", 3, 1000, "cake")
    assert not shop.engine.health_problem()
    shop.kill()
    shop.computed_at_start()
    assert shop.call("found", "cake") == 1


@pytest.mark.parametrize("remaining", [ROWS, 5])
def test_a_purge_erases_deleted_rows_from_the_snapshots(shop, remaining):
    def is_in_files(word):
        return any(word in path.read_bytes() for path in shop.folder.glob("soma.db*"))

    shop.call("put", ROWS, 1, "Secret")
    shop.engine.save_indexes()
    assert is_in_files(b"secret")  # only the indexes have it in lower case
    shop.call("delete", remaining, ROWS)
    trio.run(rewrite_files, shop.engine)
    assert not is_in_files(b"secret")


def test_a_call_under_a_row_limit_finishes_the_build(tmp_path):
    manifest = spec().manifest
    serve = replace(manifest.serve, max_rows_read=10)
    limited = replace(spec(), manifest=replace(manifest, serve=serve))
    with App(spec(), StandaloneEngine(tmp_path)) as app:
        app.call("Shop", "fill", (0, 100))
    for cache_bytes in limits.CACHE_BYTES, 0:
        with App(limited, StandaloneEngine(tmp_path, cache=cache_bytes)) as app:
            assert app.call("Shop", "noted", ("cake",)) == app.call("Shop", "found", ("x",)) == 0


def write_something(shop, rng):
    id = rng.randrange(2 * ROWS)
    match rng.choice(["put", "put", "pay", "pay", "delete", "fill"]):
        case "put":
            shop.call("put", id, rng.randrange(100), rng.choice(["Tea", "tea cake", ""]))
        case "pay":
            shop.call("pay", id)
        case handler:
            shop.call(handler, id, rng.choice([1, 3, 20]))


def work_in_background(shop, rng):
    shop.now += rng.choice([0, 5_000, 25_000])
    for _ in range(rng.randrange(12)):
        shop.engine.index_some()


@pytest.mark.parametrize("seed", range(6))
def test_indexes_equal_scans_after_kills_at_random_moments(shop, seed):
    rng = Random(seed)
    for _ in range(6):
        for _ in range(rng.randrange(12)):
            rng.choice([write_something, work_in_background])(shop, rng)
            if rng.random() < 0.1:
                lose_a_commit(shop.app, "put", (rng.randrange(ROWS), 99, "lost"))
            if rng.random() < 0.2:
                shop.call("visited", 1)  # it removes expired rows, but only from the memory
        with shop.stalled_disk():
            write_something(shop, rng)
            if rng.random() < 0.5:
                shop.engine.save_indexes()
            work_in_background(shop, rng)
        shop.kill()
        shop.open(cache=rng.choice([limits.CACHE_BYTES] * 3 + [30_000, 0]))
        with shop.stalled_disk():
            if rng.random() < 0.5:
                write_something(shop, rng)
            if rng.random() < 0.7:
                shop.audit()
        shop.engine.flush()
    shop.audit()
