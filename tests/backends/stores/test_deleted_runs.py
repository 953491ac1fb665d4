"""A bulk deletion removes index entries by range, and the indexes then equal new ones."""

import threading
from concurrent.futures import ThreadPoolExecutor
from random import Random

import apsw
import pytest

from somart.core.backends.sqlite.database import Database
from somart.core.backends.sqlite.engine import LocalCommit, StandaloneEngine
from somart.core.backends.sqlite.long_write import LongWrite
from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.model.slot_properties import SlotRules
from somart.core.storage.index_ranges import IndexRange
from somart.core.storage.indexes import FIRST, Index, flags_of, index_of
from somart.core.storage.rows import TableEntry
from somart.core.storage.table_writes import TableWrites
from tests.backends.postgres.shop_nodes import counted
from tests.backends.stores.failing_disks import broken, failing_disk, healthy
from tests.support.waiting import WAIT_SECONDS

TENANT_FIRST = [index_of(".org:Int"), index_of(".org:Int, .rank:Int desc")]
OTHERS = [index_of(".rank:Int"), index_of(".org:Int, .tags|items:String")]
CACHES = {"memory": limits.CACHE_BYTES, "disk": 0}


class IndexedTable:
    """An engine with one indexed table."""

    def __init__(self, folder, cache, indexes, ttl=None):
        self.now = 1
        self.engine = StandaloneEngine(folder, cache=cache, clock=lambda: self.now)
        self.earlier_table = self.engine.table("earlier", SlotRules(persistent=True))
        self.table = self.engine.table("rows", SlotRules(persistent=True, ttl=ttl))
        self.engine.index(self.table, indexes)
        self.engine.open()
        self.table.ready()
        self.build()

    def build(self):
        self.engine.flush()
        while self.engine.index_some():
            pass

    def commit(self, changes, expires=0, table=None):
        writes = TableWrites()
        for key, value in changes.items():
            writes.put(key, None if value is None else TableEntry(value, 0, expires))
        return self.engine.commit(LocalCommit(self.engine.hints(), {table or self.table: writes}))

    def assert_has(self, rows):
        assert self.table.visible() == len(rows)
        assert {key: entry.value for key, entry in self.table.items()} == rows
        for stored in self.table.indexes.values():
            index, source = stored.index, stored.source()
            entries = [x for key, row in rows.items() for x in index.entries(key, TableEntry(row))]
            assert source.entries(IndexRange(index)) == sorted(x for x in entries if x >= FIRST)
            assert source.count(IndexRange(index)) == sum(x >= FIRST for x in entries)
            # The flags of a row remain until its deletion is stored.
            has_markers = any(flags_of(x) for x in entries if x < FIRST)
            assert bool(source.flags()) == has_markers or (self.is_writing and not has_markers)

    @property
    def is_writing(self):
        return self.engine.database.long_write.is_running


def random_row(rng, org, faults=0):
    rank = "mistyped" if rng.random() < faults else rng.randrange(50)
    return {"org": org, "rank": rank, "tags": rng.sample("abc", rng.randrange(3))}


@pytest.fixture(params=[True, False], ids=["filtered", "by runs"])
def is_large_share(request, monkeypatch):
    """Choose how an index removes many rows."""
    if not request.param:
        monkeypatch.setattr("somart.core.backends.tables.indexes._FILTER_SPEEDUP", 0)
        monkeypatch.setattr("somart.core.backends.sqlite.index_tables._FILTER_SPEEDUP", 0)
    return request.param


@pytest.fixture(autouse=True)
def small_bulk_sizes(monkeypatch):
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 10)
    monkeypatch.setattr(limits, "INLINE_COMMIT_ROWS", 30)
    monkeypatch.setattr(limits, "WRITE_STEP_ROWS", 7)


def at_each_pause(monkeypatch, read):
    """Have a long write call `read` where another thread could use the connection."""
    pause = LongWrite.pause

    def pause_for_read(long_write):
        if long_write.is_running:
            long_write._between_steps.release()
            try:
                read()
            finally:
                long_write._between_steps.acquire()
        pause(long_write)

    monkeypatch.setattr(LongWrite, "pause", pause_for_read)


@pytest.mark.usefixtures("is_large_share")
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("cache", CACHES.values(), ids=CACHES)
def test_indexes_follow_any_bulk_change(tmp_path, monkeypatch, cache, seed):
    rng, rows, faults = Random(seed), {}, 0.01 * (seed % 2)
    indexed, pauses = IndexedTable(tmp_path, cache, TENANT_FIRST + OTHERS), []

    def read_now_and_then():
        pauses.append(None)
        if len(pauses) % 41 == 1:
            indexed.assert_has(rows)

    at_each_pause(monkeypatch, read_now_and_then)
    for _ in range(12):
        orgs, spared = rng.sample(range(4), rng.randrange(3)), rng.choice([0, 0, 0.05])
        changes = {
            k: None for k, row in rows.items() if row["org"] in orgs and rng.random() >= spared
        }
        changes["absent"] = None
        for key in rng.sample(range(300), rng.choice([0, 3, 120])):
            changes[str(key)] = random_row(rng, rng.randrange(4), faults)
        indexed.commit(changes)
        rows = {key: row for key, row in (rows | changes).items() if row is not None}
        if rng.random() < 0.6:  # otherwise it is stored together with the next commit
            indexed.build()
            indexed.assert_has(rows)
    indexed.engine.close()
    assert pauses
    indexed = IndexedTable(tmp_path, cache, TENANT_FIRST + OTHERS)
    indexed.assert_has(rows)
    indexed.engine.close()


@pytest.mark.parametrize("cache", CACHES.values(), ids=CACHES)
def test_the_rows_of_a_tenant_go_without_computing_their_entries(
    tmp_path, monkeypatch, cache, is_large_share
):
    rng = Random(1)
    rows = {str(key): random_row(rng, key % 3) for key in range(300)}
    indexed = IndexedTable(tmp_path, cache, TENANT_FIRST)
    indexed.commit(rows)
    indexed.build()
    assert indexed.table.resident == bool(cache)
    with monkeypatch.context() as patch:
        computed = counted(patch, Index, "entries")
        indexed.commit({key: None for key, row in rows.items() if row["org"] != 1})
        indexed.engine.flush()
    # A filter needs no row, and a run needs one of its tenant.
    assert len(computed) == (0 if cache and is_large_share else 2 * len(TENANT_FIRST))
    indexed.assert_has({key: row for key, row in rows.items() if row["org"] == 1})
    indexed.engine.close()


@pytest.fixture
def rows():
    rng = Random(1)
    return {str(key): random_row(rng, key % 3) for key in range(300)}


@pytest.fixture
def on_disk(tmp_path, rows):
    indexed = IndexedTable(tmp_path, 0, TENANT_FIRST + OTHERS)
    indexed.commit(rows)
    indexed.build()
    yield indexed
    indexed.engine.close()


def delete_other_tenants(indexed, rows):
    """Delete the rows of all tenants but one. Return the ticket, and the remaining rows."""
    ticket = indexed.commit({key: None for key, row in rows.items() if row["org"] != 1})
    return ticket, {key: row for key, row in rows.items() if row["org"] == 1}


@pytest.mark.parametrize("steps", range(0, 130, 9))
def test_a_build_in_progress_neither_reads_nor_keeps_the_deleted_rows(
    tmp_path, monkeypatch, rows, steps
):
    monkeypatch.setattr(limits, "INDEX_STEP_ENTRIES", 20)
    unindexed = IndexedTable(tmp_path, 0, [])
    unindexed.commit(rows)
    unindexed.engine.close()
    with monkeypatch.context() as patch:
        patch.setattr(IndexedTable, "build", lambda _: None)
        indexed = IndexedTable(tmp_path, 0, OTHERS)
    for _ in range(steps):
        indexed.engine.index_some()
    with monkeypatch.context() as patch:
        computed = counted(patch, Index, "entries")
        _, remaining = delete_other_tenants(indexed, rows)
        indexed.engine.flush()
    assert len(computed) <= 1
    indexed.build()
    indexed.assert_has(remaining)
    indexed.engine.close()


def test_another_thread_reads_while_a_large_commit_is_stored(on_disk, rows, monkeypatch):
    has_begun, has_read, pause = threading.Event(), threading.Event(), LongWrite.pause

    def pause_until_read(long_write):
        has_begun.set()
        while not has_read.is_set():
            pause(long_write)

    _, remaining = delete_other_tenants(on_disk, rows)
    assert on_disk.engine.has_long_write
    commits = on_disk.engine.commits
    monkeypatch.setattr(LongWrite, "pause", pause_until_read)
    with ThreadPoolExecutor() as pool:
        failure = pool.submit(commits.write, commits.take_group())
        try:
            assert has_begun.wait(WAIT_SECONDS)
            on_disk.assert_has(remaining)
        finally:
            has_read.set()
    commits.settle(failure.result())
    on_disk.assert_has(remaining)


@pytest.mark.parametrize("pauses", [1, 60, 150, 170])
def test_nothing_is_stored_if_a_read_ends_the_transaction(on_disk, rows, monkeypatch, pauses):
    connection, remaining_pauses = on_disk.engine.database._connection, iter(range(pauses))

    def roll_back_once():
        if next(remaining_pauses, None) == pauses - 1:
            connection.execute("ROLLBACK")  # as SQLite does after some errors of the disk

    at_each_pause(monkeypatch, roll_back_once)
    ticket, _ = delete_other_tenants(on_disk, rows)
    with pytest.raises(SomaError, match="a failed read has ended the transaction"):
        on_disk.engine.flush(ticket)
    on_disk.assert_has(rows)


def test_the_indexes_stay_valid_until_another_program_writes(tmp_path, on_disk, rows, monkeypatch):
    _, remaining = delete_other_tenants(on_disk, rows)
    on_disk.engine.close()
    computed = counted(monkeypatch, Index, "entries")
    IndexedTable(tmp_path, 0, TENANT_FIRST + OTHERS).engine.close()
    assert not computed
    other_program = apsw.Connection(str(tmp_path / "soma.db"))
    other_program.execute("DELETE FROM rows WHERE key = '1'")
    other_program.close()
    del remaining["1"]
    indexed = IndexedTable(tmp_path, 0, TENANT_FIRST + OTHERS)
    indexed.assert_has(remaining)
    indexed.engine.close()


def test_expired_rows_do_not_count_while_their_keys_are_written(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "ENDED_AT_ONCE", 5)
    indexed = IndexedTable(tmp_path, 0, [], ttl=10)
    keys = [f"é\0{number}" for number in range(200)]
    indexed.commit(dict.fromkeys(keys, 1), expires=11)
    indexed.engine.flush()
    indexed.now = 20
    indexed.table.expire(indexed.now)
    assert indexed.table.has_expiry_backlog
    indexed.commit(dict.fromkeys(keys[100:], 2), expires=30)
    counts, statements = [indexed.table.visible()], counted(monkeypatch, Database, "select")
    at_each_pause(monkeypatch, lambda: counts.append(indexed.table.visible()))
    indexed.engine.flush()
    assert set(counts) == {100}
    # Between two statements, the writer could take another step.
    assert len(statements) == len(counts) - 1 > 10
    indexed.engine.close()


def test_a_read_writes_no_page_of_a_long_write(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "DATABASE_CACHE_KIB", 64)
    with failing_disk() as disk:
        indexed, writes_of_reads = IndexedTable(tmp_path, 0, []), []
        indexed.commit({f"old {number}": "x" * 3_000 for number in range(60)})
        indexed.engine.flush()

        def read_all():
            disk.fault = lambda *write: writes_of_reads.append(write)
            assert len(indexed.table.items()) == 120
            disk.fault = healthy

        at_each_pause(monkeypatch, read_all)
        indexed.commit({f"new {number}": "x" * 3_000 for number in range(60)})
        indexed.engine.flush()
        indexed.engine.close()
    assert writes_of_reads == []


def test_a_damaged_table_does_not_keep_a_failed_commit_visible_in_another(tmp_path):
    with failing_disk() as disk:
        indexed = IndexedTable(tmp_path, 0, [])
        engine, damaged = indexed.engine, indexed.earlier_table
        damaged.ready()
        for table in damaged, indexed.table:
            indexed.commit(dict.fromkeys(map(str, range(300)), 1), table=table)
        engine.flush()
        assert (damaged.resident, indexed.table.resident) == (False, False)
        engine.database.mark_damaged(damaged, "a page is unreadable")
        disk.fault = lambda *_: broken()
        with pytest.raises(SomaError, match="cannot write"):
            engine.flush(indexed.commit({"lost": 1}))
        disk.fault = healthy
        assert (indexed.table.visible(), indexed.table.entry("lost")) == (300, None)
        with pytest.raises(SomaError, match="damaged"):
            damaged.visible()
        engine.close()


@pytest.mark.parametrize("changes", [{"new": 2}, dict.fromkeys(map(str, range(100)))])
def test_a_commit_that_discovers_damage_stays_whole(tmp_path, monkeypatch, changes):
    indexed = IndexedTable(tmp_path, 0, [])
    engine, healthy_table = indexed.engine, indexed.earlier_table
    healthy_table.ready()
    indexed.commit(dict.fromkeys(map(str, range(300)), 1))
    engine.flush()
    writes = {healthy_table: TableWrites(), indexed.table: TableWrites()}
    writes[healthy_table].put("first", TableEntry(2))
    for key, value in changes.items():
        writes[indexed.table].put(key, value and TableEntry(value))

    def discover_damage(database, table, *query, select=Database._select):
        if table is healthy_table:
            return select(database, table, *query)
        raise database.mark_damaged(table, "a page is unreadable")

    with monkeypatch.context() as patch:
        patch.setattr(Database, "_select", discover_damage)
        engine.flush(engine.commit(LocalCommit(engine.hints(), writes)))
    with pytest.raises(SomaError, match="damaged"):
        indexed.table.visible()
    engine.close()
    reopened = IndexedTable(tmp_path, 0, [])
    reopened.earlier_table.ready()
    assert reopened.earlier_table.has("first")
    assert [*map(reopened.table.has, changes)] == [*map(bool, changes.values())]
    reopened.engine.close()
