"""The lease of the leader, and the epoch by which `after` blocks run once per cluster start."""

import pytest
import trio

from somart.core.base import limits
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.administration.catalog import install_schema
from somart.postgres.store.administration.leadership import Leadership
from somart.postgres.store.connections.connection import Pool, connect

REPORT = '{"release": "0.9.0"}'


class Cluster:
    """Nodes whose heartbeats the test sends."""

    def __init__(self, url):
        self.pool = Pool(url, 4)

    async def join(self, name):
        await trio.sleep(0.002)  # start times are in milliseconds
        node = Leadership(self.pool, name, "", lambda _line: None)
        await node.beat(REPORT)
        return node

    async def expire(self, *nodes):
        """Let these nodes' last heartbeats be too old."""
        for node in nodes:
            await self.pool.execute("update soma.nodes set expires = 1 where id = $1", node.me.id)
            await self.pool.execute(
                "update soma.lease set expires = 1 where holder = $1", node.me.id
            )


@pytest.fixture
def run(database_url):
    url = DatabaseUrl(database_url)
    with connect(url) as connection:
        install_schema(connection, "app")
    cluster = Cluster(url)
    yield lambda body: trio.run(body, cluster)
    cluster.pool.close()


def test_the_oldest_live_node_takes_over_within_the_epoch(run):
    async def body(cluster):
        a, b, c = [await cluster.join(name) for name in "abc"]
        await a.beat(REPORT)
        first = a.held
        await cluster.expire(a)
        await c.beat(REPORT)
        assert c.lease is None
        async with trio.open_nursery() as nursery:
            for node in (b, c):
                nursery.start_soon(node.beat, REPORT)
        assert (b.held.term, b.held.epoch, c.held) == (first.term + 1, first.epoch, None)
        await a.beat(REPORT)
        assert (a.held, a.lease) == (None, b.held)

    run(body)


def test_nodes_that_replace_killed_ones_at_once_begin_a_new_epoch(run):
    async def body(cluster):
        a, b = await cluster.join("a"), await cluster.join("b")
        await a.beat(REPORT)
        new = await cluster.join("new")  # a and b are dead, but still look alive
        assert new.held is None
        await cluster.expire(a, b)
        await new.beat(REPORT)
        assert new.held.epoch > a.lease.epoch

    run(body)


def test_a_rolling_replacement_stays_in_the_epoch_even_without_a_leader(run):
    async def body(cluster):
        a, b = await cluster.join("a"), await cluster.join("b")
        await a.leave()
        new = await cluster.join("new")
        await b.leave()
        await new.beat(REPORT)
        assert (a.held, new.held.epoch) == (None, a.lease.epoch)

    run(body)


def test_a_leader_that_cannot_renew_stops_before_its_lease_ends(run, monkeypatch):
    async def body(cluster):
        a = await cluster.join("a")
        now = trio.current_time()
        later = now + (limits.LEASE_MS - limits.LEASE_MARGIN_MS) / 1000
        with monkeypatch.context() as patch:
            assert a.held is not None
            patch.setattr(trio, "current_time", lambda: later)
            assert a.held is None

    run(body)
    assert limits.LEASE_MARGIN_MS > 1000 * limits.JOB_DUTY_SECONDS
