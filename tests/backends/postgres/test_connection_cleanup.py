"""No connection to a database stays open after its owner has been closed."""

from contextlib import suppress

import pytest
import trio

from somart import SomaError
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.sharded import databases
from somart.postgres.store.connections import connection
from somart.postgres.store.connections.connection import Pool, Statement
from tests.backends.postgres.sharded_nodes import node, resharding, run

pytestmark = pytest.mark.slow


@pytest.fixture
def opened(monkeypatch):
    """All connections that the runtime has opened."""
    found, original = [], connection._open

    def recording(url):
        found.append(one := original(url))
        return one

    monkeypatch.setattr(connection, "_open", recording)
    yield found
    for one in found:
        one.close()


def test_a_closed_pool_keeps_no_connection(database_url, opened):
    async def test():
        pool = Pool(DatabaseUrl(database_url), 2)
        async with pool.connection() as borrowed:
            pool.close()
            await borrowed.run(Statement("select 1"))
        assert [one.closed for one in opened] == [True]
        assert await pool.execute("select 1") == [(1,)]  # a late request to a drained shard
        assert [one.closed for one in opened] == [True, True]

    run(test)


def test_a_pool_reuses_connections_after_one_is_lost(database_url, opened):
    async def test():
        pool = Pool(DatabaseUrl(database_url), 2)
        with pytest.raises(SomaError, match="unavailable"):
            await pool.execute("select pg_terminate_backend(pg_backend_pid())")
        for _ in range(3):
            await pool.execute("select 1")
        assert [one.closed for one in opened] == [True, False]

    run(test)


def test_overlapping_recoveries_leave_no_connection_to_a_drained_shard(
    shard_urls, opened, monkeypatch
):
    answers = []

    async def idle(_databases):
        await trio.sleep_forever()

    async def ask_drained_shard(_names, site):
        with suppress(SomaError):  # until it has been located
            answers.append(await site("2").prepared())
        return {}

    async def test():
        async with node(shard_urls):
            pass
        await resharding(shard_urls).run(["2"])
        monkeypatch.setattr(databases, "recover", ask_drained_shard)
        monkeypatch.setattr(databases.Databases, "_recover_forever", idle)
        async with node([shard_urls[0], shard_urls[2]]) as bank, trio.open_nursery() as nursery:
            for _ in range(2):  # as `soma reshard` does beside the periodic recovery
                nursery.start_soon(bank.store.databases.recover)
        assert answers == [{}, {}]
        assert all(one.closed for one in opened)

    run(test)
