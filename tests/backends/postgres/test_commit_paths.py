"""The ways of a commit: prepared statements or the procedure, and the quick or the slow lane."""

from contextlib import contextmanager
from random import Random

import psycopg
import pytest
import trio

from somart import SomaError
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.batches.batch import Batch
from somart.postgres.store.commits.committer import Committer
from somart.postgres.store.connections.connection import Pool
from tests.backends.postgres.faulty_proxy import CUTS, Proxy
from tests.backends.postgres.postgres_setups import pgbouncer
from tests.backends.postgres.shop_nodes import counted, node, run, sql, together
from tests.support.postgres import database_name, url_of
from tests.support.waiting import until

pytestmark = pytest.mark.slow

NOTES = """
memory {
    notes: Map<Int, Note> [persistent]
    bulk: Map<Int, Int> [persistent]
    counts: Map<String, Int> [persistent]
}
on create(owner: String) { let id = next_id()  notes.set(id, { owner, tag: 0 })  id }
on put(id: Int, owner: String, tag: Int) { notes.set(id, { owner, tag }) }
on retag(id: Int, tag: Int) { if notes.has(id) { notes.set(id, { ...notes[id], tag }) } }
on move(id: Int, to: Int) { notes.set(to, notes[id] ?? { owner: "", tag: 0 })  notes.delete(id) }
on remove(id: Int) { notes.delete(id)  publish("removed", id) }
on of(owner: String) { notes.values |> filter(n => n.owner == owner) }
on tagged(tag: Int) { notes.values |> filter(n => n.tag == tag) }
on fill(n: Int) { for _ in range(0, n) { bulk.set(next_id(), 1) } }
on overwrite(n: Int) { for i in range(0, n) { bulk.set(i, 1) } }
on double(id: Int) { bulk.set(id, 2 * (bulk[id] ?? 0))  bulk[id] }
on store_total() { counts.set("total", notes.values |> count(n => n.tag == 0)) }
on add(key: String) { counts.set(key, (counts[key] ?? 0) + 1)  counts[key] }
"""
CONTENTS = (
    "select name, key, kind, value from soma.rows join soma.tables on id = table_id "
    "where name = 'Shop.notes' order by key",
    "select * from soma.entries order by entry",
    "select table_id, sum(rows) from soma.counts group by 1 order by 1",
    "select changes, events from soma.feed order by id",
    "table soma.counters",
)


def shop_node(url):
    return node(url, NOTES, types="cell type Note { owner: String, tag: Int }\n")


async def change_at_random(shop, seed):
    rng = Random(seed)
    for _ in range(120):
        key, owner, tag = rng.randrange(1000, 1006), rng.choice("ab"), rng.randrange(2)
        calls = [("put", key, owner, tag), ("retag", key, tag), ("remove", key)]
        await shop(*rng.choice([*calls, ("move", key, rng.randrange(1000, 1006))]))
    for owner in "aba":
        await shop("create", owner)


def test_prepared_statements_store_what_the_procedure_stores(shard_urls, monkeypatch):
    async def test():
        procedure_calls = counted(monkeypatch, Batch, "call")
        async with shop_node(shard_urls[0]) as shop:
            await change_at_random(shop, 1)
        assert not procedure_calls
        monkeypatch.setattr("somart.postgres.store.commits.commit_lane.is_plain", lambda *_: False)
        async with shop_node(shard_urls[1]) as shop:
            await change_at_random(shop, 1)
        assert procedure_calls

    run(test)
    for query in CONTENTS:
        assert sql(shard_urls[0], query) == sql(shard_urls[1], query) != [], query


def test_nodes_commit_behind_pgbouncer(postgres_server, database_url):
    async def client(shop, ids):
        for _ in range(10):
            await shop("add", "hot")
            ids.append(await shop("create", "a"))

    async def test():
        ids = []
        async with shop_node(url) as first, shop_node(url) as second:
            await together((client, shop, ids) for shop in (first, second) * 3)
            assert await first("add", "hot") == 61
            assert len(set(ids)) == len(await second("of", "a")) == 60

    with pgbouncer(postgres_server) as port:
        url = url_of(database_name(database_url), port)
        run(test)


def test_calls_wait_for_a_connection_of_a_full_pgbouncer(postgres_server, database_url):
    async def test():
        pool = Pool(DatabaseUrl.of([url_of(database_name(database_url), port)]), 8)
        await together([(pool.execute, "select 1")] * 20)
        assert len(pool.group.members) <= 2
        pool.close()

    with pgbouncer(postgres_server, clients=2) as port:
        run(test)


@pytest.mark.parametrize("cut", CUTS)
@pytest.mark.parametrize("size", [0, 300], ids=["quick", "slow"])
def test_a_commit_that_loses_its_connection_has_one_effect(
    postgres_server, database_url, cut, size
):
    async def test():
        async with shop_node(url_of(database_name(database_url), proxy.port)) as shop:
            assert [await shop("create", "a") for _ in range(2)] == [1, 2]
            proxy.once(cut, rb"soma\.commit\(" if size else rb"soma_commit_")
            await (shop("fill", size) if size else shop("create", "a"))
            assert proxy.injected == 1
            await trio.to_thread.run_sync(proxy.wait_for_late_requests)
            assert await shop("create", "a") == 3 + (size or 1)

    with Proxy(postgres_server.port) as proxy:
        run(test)
    slots = "select id from soma.tables where name in ('Shop.notes', 'Shop.bulk')"
    for counting in ("count(*) from soma.rows", "sum(rows) from soma.counts"):
        rows = sql(database_url, f"select {counting} where table_id in ({slots})")
        assert rows == [(3 + (size or 1),)]


@contextmanager
def locked_rows(url, slot):
    """Keep commits that overwrite a row of a slot waiting during the block."""
    with psycopg.connect(url) as connection:
        table = f"(select id from soma.tables where name = 'Shop.{slot}')"
        connection.execute(f"select from soma.rows where table_id = {table} for update")
        yield


def is_waiting(url):
    waits = "select from pg_stat_activity where wait_event_type = 'Lock'"
    return bool(sql(url, f"{waits} and datname = current_database()"))


def test_only_conflicting_commits_wait_for_a_large_one(database_url, monkeypatch):
    monkeypatch.setattr("somart.postgres.store.commits.committer._LOCK_SECONDS", 100)
    monkeypatch.setattr("somart.postgres.store.commits.committer._BATCH_LOCK_SECONDS", 100)
    monkeypatch.setattr("somart.core.base.limits.POSTGRES_ROWS_PER_SECOND", 10)
    doubled = []

    async def double(shop):
        doubled.append(await shop("double", 599))

    async def test():
        async with shop_node(database_url) as shop, trio.open_nursery() as nursery:
            await shop("overwrite", 1)
            with locked_rows(database_url, "bulk"):
                nursery.start_soon(shop, "overwrite", 600)
                await until(lambda: is_waiting(database_url))
                nursery.start_soon(double, shop)
                assert [await shop("add", "k") for _ in range(3)] == [1, 2, 3]
                assert not doubled
        assert doubled == [2]

    run(test)


def test_a_commit_that_repeats_a_slow_read_goes_through_the_slow_lane(database_url, monkeypatch):
    monkeypatch.setattr("somart.core.base.limits.POSTGRES_SLOW_SECONDS", 1e-9)

    async def test():
        slow_commits = counted(monkeypatch, Committer, "_commit_slow")
        async with shop_node(database_url) as shop:
            await shop("add", "k")
            assert not slow_commits
            await shop("store_total")
            assert len(slow_commits) == 1

    run(test)


ORDINARY_WRITES = """
memory { users: Map<Int, User> [persistent, unique(email)] }
on enrol(email: String) { users.set(next_id(), { email, team: 1 }) }
on change(email: String) { users.set(1, { email, team: 1 }) }
on join_small_team(email: String) {
    require (users.values |> count(u => u.team == 2)) < 50 else 409 "full"
    users.set(next_id(), { email, team: 2 })
}
on join_once(email: String) {
    if (users.values |> filter(u => u.email == email) |> len) == 0 { enrol(email) }
}
"""


@pytest.mark.parametrize("handler", ["enrol", "change", "join_small_team", "join_once"])
def test_commits_with_small_ranges_go_through_the_quick_lane(database_url, monkeypatch, handler):
    monkeypatch.setattr("somart.core.base.limits.POSTGRES_SLOW_SECONDS", 100)
    user = "cell type User { email: String, team: Int }\n"

    async def test():
        async with node(database_url, ORDINARY_WRITES, types=user) as shop:
            await shop.store.build_indexes(print)
            slow_commits = counted(monkeypatch, Committer, "_commit_slow")
            for number in range(5):
                await shop(handler, f"user{number}@example.com")
            assert not slow_commits

    run(test)


def test_a_lock_timeout_fails_only_the_call_that_needs_the_lock(database_url, monkeypatch):
    monkeypatch.setattr("somart.postgres.store.commits.committer._LOCK_SECONDS", 1)

    async def blocked(shop):
        with pytest.raises(SomaError, match="lock timeout"):
            await shop("overwrite", 1)

    async def test():
        async with shop_node(database_url) as shop:
            await shop("overwrite", 1)
            await together((shop, "add", key) for key in "abc")
            with locked_rows(database_url, "bulk"):
                await together([(blocked, shop), *((shop, "add", key) for key in "abc")])
            assert [await shop("add", key) for key in "abc"] == [3, 3, 3]

    run(test)
