"""A node stays within its connections, and expensive reads leave some to the other calls."""

from contextlib import asynccontextmanager

import psycopg
import pytest
import trio

from somart import SomaError
from somart.core.base import limits
from somart.core.node.database_url import CONNECTIONS_VARIABLE, DatabaseUrl
from somart.postgres.store.connections.connection import Connection, Pool, Statement
from somart.postgres.store.connections.connection_limit import Use
from tests.backends.postgres.sharded_nodes import node, run, sql, traffic
from tests.support.nodes import ServedNode
from tests.support.postgres import USER, PostgresServer
from tests.support.waiting import until

pytestmark = pytest.mark.slow

SHOP = """
cell type Order { day: Int, total: Int }
cell Bank {
    memory { orders: Map<Int, Order> [persistent]  names: Map<Int, String> [persistent] }
    on place(id: Int) { orders.set(id, { day: id, total: 1 }) }
    on report(since: Int) { orders.values |> filter(o => o.day >= since) |> sum_by("total") }
    on close(since: Int) { names.set(-since, "{report(since)}") }
    on rename(id: Int, name: String) { names.set(id, name) }
    on name_of(id: Int) { names[id] }
    on count_on(day: Int) { orders.values |> count(o => o.day == day) }
}
"""
LOCK = 7


@pytest.fixture
def peaks(monkeypatch):
    """The number of a node's connections to a database, whenever it has opened one."""
    counts, init = [], Connection.__init__

    def counting(self, url, opened, guard, group):
        init(self, url, opened, guard, group)
        counts.append(len(group.members))

    monkeypatch.setattr(Connection, "__init__", counting)
    return counts


@asynccontextmanager
async def stalled_reports(url, monkeypatch):
    """Make the server take as long for slow reads as the block does. Yield those under way."""
    stalled, borrow = [], Pool._borrow

    async def stalling(pool, use):
        connection = await borrow(pool, use)
        if use is Use.SLOW:
            stalled.append(connection)
            lock = Statement(f"select pg_advisory_xact_lock_shared({LOCK})")
            await connection.run(lock, seconds=120)
        return connection

    monkeypatch.setattr(Pool, "_borrow", stalling)
    with psycopg.connect(url, autocommit=True) as holder:
        holder.execute(f"select pg_advisory_lock({LOCK})")
        yield stalled


@pytest.mark.parametrize("connections", [4, 12])
@pytest.mark.parametrize("expensive", ["report", "close"])
def test_cheap_calls_do_not_wait_for_reports(
    database_url, monkeypatch, peaks, connections, expensive
):
    async def test():
        async with node([database_url], SHOP) as shop, trio.open_nursery() as nursery:
            await shop.store.build_indexes(print)
            await shop("place", 9)
            async with stalled_reports(database_url, monkeypatch) as stalled:
                for since in range(1, 9):
                    nursery.start_soon(shop, expensive, since)
                await until(lambda: len(stalled) == connections // 2 - 1)
                for name in ("Ann", "Bob"):
                    await shop("rename", 1, name)
                    assert await shop("name_of", 1) == name
                assert await shop("count_on", 9) == 1
                assert len(nursery.child_tasks) == 8

    monkeypatch.setenv(CONNECTIONS_VARIABLE, str(connections))
    run(test)
    assert max(peaks) <= connections


def test_sharded_nodes_make_progress_with_the_fewest_connections(shard_urls, monkeypatch, peaks):
    async def test():
        async with node(shard_urls) as first, node(shard_urls) as second:
            await first("open", 0, 30)
            async with traffic([first, second], 30, busy=10) as done:
                await until(lambda: done["transfers"] > 30 and done["audits"] > 2)

    monkeypatch.setenv(CONNECTIONS_VARIABLE, str(limits.POSTGRES_FEWEST_CONNECTIONS))
    run(test)
    assert max(peaks) <= limits.POSTGRES_FEWEST_CONNECTIONS


def test_calls_wait_when_the_server_refuses_more_connections():
    async def client(shop, number):
        for _ in range(5):
            await shop("rename", number, "Ann")
            assert await shop("name_of", number) == "Ann"
            assert await shop("report", number) == 0

    async def test():
        async with node([url], SHOP) as shop, trio.open_nursery() as nursery:
            await shop.store.build_indexes(print)
            for number in range(12):
                nursery.start_soon(client, shop, number)

    with PostgresServer() as server:
        url = server.create_database()
        server.execute(f"alter role {USER} connection limit 3")
        run(test)


def test_idle_connections_are_closed(database_url, monkeypatch):
    async def test():
        pool = Pool(DatabaseUrl(database_url), 4)
        async with pool.connection(), pool.connection(), pool.connection():
            assert len(pool.group.members) == 3
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pool.group.adapt)
            await until(lambda: len(pool.group.members) == 1)
            nursery.cancel_scope.cancel()
        pool.close()

    monkeypatch.setattr(limits, "POSTGRES_IDLE_SECONDS", 0.01)
    run(test)


def test_a_connection_loses_the_settings_of_statements_when_others_borrow_it(
    database_url, monkeypatch
):
    async def test():
        async with node([database_url], SHOP) as shop:
            pool = shop.store.pool
            monkeypatch.setattr(pool.group.limit, "most", 1)
            pool.group.limit.allow(1)
            pool.group.close_idle()
            for _ in range(2):
                assert await shop("name_of", 1) is None
                assert await pool.execute("show enable_seqscan") == default

    default = sql(database_url, "show enable_seqscan")
    run(test)


def test_a_wait_for_a_connection_is_bounded(database_url, monkeypatch):
    async def test():
        pool = Pool(DatabaseUrl(database_url), 1)
        async with pool.connection():
            monkeypatch.setattr(limits, "POSTGRES_SECONDS", 0.05)
            with pytest.raises(SomaError, match="connections became free"):
                await pool.execute("select 1")
        pool.close()

    run(test)


def test_a_limit_that_is_too_low_is_rejected(tmp_path, database_url, monkeypatch):
    with ServedNode(tmp_path, "a", database_url, "--database-connections", "3") as process:
        assert process.process.wait(60) == 2
        assert "'3' is not a number from 4" in process.log
    monkeypatch.setenv(CONNECTIONS_VARIABLE, "many")
    with ServedNode(tmp_path, "b", database_url) as process:
        assert process.process.wait(60) == 1
        assert f"{CONNECTIONS_VARIABLE}: 'many' is not a number" in process.log
