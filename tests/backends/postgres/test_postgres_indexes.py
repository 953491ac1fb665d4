"""Indexes on PostgreSQL: writers that do not know them, round trips, and bounded scans."""

from contextlib import nullcontext
from functools import partial

import pytest

from somart.core.base import limits
from somart.core.storage.cursor import Cursor, count
from somart.core.storage.fetching import gather
from somart.core.storage.index_ranges import select
from somart.core.storage.indexes import index_of
from somart.core.storage.interface import ALL, Conflict, Mode, RunPlan
from somart.core.txn.transaction import CURRENT, Transaction, fetched
from somart.postgres.store.reads.fetcher import Fetcher
from somart.postgres.store.reads.reader import PostgresReader
from tests.backends.postgres.shop_nodes import (
    QUERIES,
    ROWS,
    build,
    counted,
    maintenance,
    node,
    run,
    sql,
)

pytestmark = pytest.mark.slow

BY_GROUP = index_of(".g:Int")
PENDING = "select count(*) from soma.entries where get_byte(entry, 8) = 0"


def begin(one):
    transaction = Transaction(one.app, one.store.begin(RunPlan("test", Mode.WAITING)))
    return transaction, one.store.tables["Shop.rows"]


async def ids(one, *call):
    return [row["id"] for row in await one(*call)]


def test_writes_that_do_not_know_an_index_are_found_at_once(database_url, monkeypatch):
    monkeypatch.setattr(limits, "POSTGRES_REFRESH_SECONDS", 1000)

    async def check(new):
        assert await ids(new, "top", 1) == ["k0", "k4"]
        assert await ids(new, "both", "paid") == ["k0", "k4"]
        assert await ids(new, "having", "fresh") == ["k2", "k3", "k5"]

    async def test():
        async with node(database_url, ROWS) as old, node(database_url, ROWS + QUERIES) as new:
            await new("fill", 6)
            await old("put", "k0", {"id": "k0", "g": 1, "n": 9})
            await old("move", "k0", "paid")
            await old("move", "k4", "paid")
            sql(database_url, "delete from soma.rows where key = 'k1' returning 1")
            sql(database_url, "update soma.rows set version = 7 where key = 'k2' returning 1")
            scans = counted(monkeypatch, PostgresReader, "scan")
            await check(new)
            assert not scans
            with monkeypatch.context() as patch:
                patch.setattr(limits, "POSTGRES_PENDING_ROWS", 1)
                await check(new)
            assert scans
            scans.clear()
            await build(new)
            await check(new)
            assert (scans, sql(database_url, PENDING)) == ([], [(0,)])

    run(test)


def test_unused_indexes_are_dropped_and_built_again_when_needed(database_url, monkeypatch):
    size = partial(sql, database_url, "select count(*) from soma.entries")

    async def test():
        async with node(database_url, ROWS) as old:
            await old("fill", 6)
            before = size()
            async with node(database_url, ROWS + QUERIES) as new:
                await build(new)
                full = size()
                assert not await maintenance(old).drop_unused()
                monkeypatch.setattr(limits, "POSTGRES_UNUSED_INDEX_SECONDS", 0)
                while await maintenance(old).drop_unused():
                    await new("fill", 6)
                    assert await ids(new, "top", 1) == ["k4", "k1"]
                assert size() == before < full
                await build(new)
                assert size() == full

    run(test)


def test_preparing_completes_the_indexes(database_url, monkeypatch):
    monkeypatch.setattr(limits, "POSTGRES_UNINDEXED_ROWS", 2)

    async def test():
        async with node(database_url, ROWS) as old:
            await old("fill", 6)
        async with node(database_url, ROWS + QUERIES) as new:
            table = new.store.tables["Shop.rows"]
            assert any(map(table.awaits, table.declared))
            await new.store.build_indexes(print)
            assert all(map(table.has_complete, table.declared))

    run(test)


def test_lookups_ranges_and_counts_share_one_statement(database_url, monkeypatch):
    async def body(table):
        transaction = CURRENT.get()
        await fetched(transaction.get, table, "first")  # which also reads the migration fence
        trips, rows = transaction.round_trips, transaction.rows_read
        statements = counted(monkeypatch, Fetcher, "_call")
        reads = [partial(transaction.get, table, f"absent{n}") for n in range(9)]
        reads += [partial(count, transaction, table, select(BY_GROUP, [g])) for g in range(3)]
        reads.append(lambda: len(Cursor(transaction, table, [select(BY_GROUP, [1])]).read(4)))
        assert await fetched(gather, reads) == [*[None] * 9, 10, 10, 10, 4]
        assert (transaction.round_trips - trips, transaction.rows_read - rows) == (1, 16)
        assert len(statements) == 1

    async def test():
        async with node(database_url, ROWS) as one:
            await one("fill", 30)
            one.store.index(table := one.store.tables["Shop.rows"], [BY_GROUP])
            await build(one)
            await one.app.run(one.app.top_level[0], True, partial(body, table))

    run(test)


@pytest.mark.parametrize(("changed", "conflicts"), [("k0", True), ("k99", False)])
def test_a_long_scan_frees_its_pages_but_validates_them(
    database_url, monkeypatch, changed, conflicts
):
    monkeypatch.setattr(limits, "POSTGRES_BUFFERED_ROWS", 20)

    async def test():
        async with node(database_url, ROWS) as one:
            await one("fill", 100)
            transaction, table = begin(one)
            cursor, reader = Cursor(transaction, table, [ALL]), transaction.base
            for _ in range(9):
                assert len(await fetched(cursor.read, 10)) == 10
            held = {*reader.ranges.values(), *reader.fetched_ranges.values()}
            assert sum(len(read.found) for read in held) == 20
            await one("drop", changed)
            with pytest.raises(Conflict) if conflicts else nullcontext():
                await one.store.wait_durable(one.store.confirm(reader))

    run(test)


def test_a_row_from_an_index_replaces_its_outdated_cached_version(database_url):
    body = ROWS + "on clear(g: Int) { sleep(1)  for r in of(g) { rows.delete(r.id) } }"

    async def test():
        async with node(database_url, body) as one, node(database_url, body) as other:
            await one("fill", 6)
            await other("fill", 6)
            await one("clear", 1)
            assert await other("of", 1) == []

    run(test)
