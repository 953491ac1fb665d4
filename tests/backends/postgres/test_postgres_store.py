"""What the PostgreSQL store does beyond the laws of every store: indexes, contention and bounds."""

from random import Random

import psycopg
import pytest
import trio

from somart import App, SomaError
from somart.core.base import limits
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.administration import index_maintenance
from somart.postgres.store.commits.committer import Committer
from somart.postgres.store.connections.connection import Connection, DatabaseError
from somart.postgres.store.reads.reader import PostgresReader
from somart.postgres.store.statements.reader import StatementReader
from somart.postgres.store.statements.tables import FetchedRows
from somart.postgres.store.store import PostgresStore
from tests.backends.postgres.shop_nodes import (
    BANK,
    QUERIES,
    ROWS,
    ShopApp,
    compiled,
    counted,
    node,
    run,
    sql,
    together,
)
from tests.support.waiting import until

# --- indexes --------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    "values",
    [
        [0, 1, 2, 3, 5, 8],
        [0, -0.0, 1, 1.0, 2.5, 2**53 + 1, 2.0**53, 1 << 80],
        ["", "a", "a\0", "b", "é", "10", "9", "x" * 101, "x" * 100 + "y"],
        [1] * 20 + [2] * 20 + [None, "a", True, [1]],
    ],
    ids=["ints", "numbers", "strings", "mixed"],
)
@pytest.mark.parametrize("reader", [PostgresReader, StatementReader])
def test_queries_give_the_results_of_the_embedded_engine(
    database_url, monkeypatch, request, reader, values
):
    async def outcome(call, *args):
        try:
            return repr(await call(*args))
        except SomaError as error:
            return str(error)

    async def test():
        rng, reference = Random(len(values)), ShopApp(App(compiled(ROWS + QUERIES)))
        async with node(database_url, ROWS + QUERIES) as one:
            for _ in range(150):
                key, state = f"k{rng.randrange(12)}", rng.choice(["fresh", "paid", "sent"])
                row = {"id": key, "g": rng.choice(values[:3]), "n": rng.choice(values)}
                change = rng.choice([("put", key, row)] * 4 + [("drop", key), ("move", key, state)])
                query = rng.choice(["of", "above", "some", "top", "low", "having", "both"])
                operand = state if query in ("having", "both") else rng.choice(values)
                for call in (change, (query, operand)):
                    assert await outcome(one, *call) == await outcome(reference, *call), call

    if reader is PostgresReader:
        request.getfixturevalue("stepwise")
    pages = counted(monkeypatch, reader, "read_index")
    listings = counted(monkeypatch, FetchedRows, "listing")  # a statement's other way to an index
    run(test)
    assert len(pages) + sum(listing is not None for listing in listings) > 40


@pytest.mark.slow
@pytest.mark.usefixtures("stepwise")
def test_a_query_reads_only_its_rows(database_url, monkeypatch):
    async def test():
        async with node(database_url, ROWS + QUERIES) as one:
            await one("fill", 3000)
            await one("move", "k7", "paid")
            queries = counted(monkeypatch, PostgresReader, "_read")
            for call in [("top", 1), ("low", 100), ("above", 2995), ("having", "paid")]:
                assert await one(*call)
            assert [0 < rows_visited(read.query) < 50 for read in queries] == [True] * len(queries)
            assert len(queries) >= 4

    def rows_visited(query):
        with psycopg.connect(database_url) as connection:
            connection.execute("select from soma.read('{}', '{}', array[%s])", (query,))
            return connection.execute(
                "select sum(pg_stat_get_xact_tuples_returned(oid)) from pg_class "
                "where relnamespace = 'soma'::regnamespace"
            ).fetchone()[0]

    run(test)


@pytest.mark.slow
def test_a_new_index_is_complete_although_an_older_node_keeps_writing(database_url, monkeypatch):
    monkeypatch.setattr(limits, "POSTGRES_REFRESH_SECONDS", 0.02)

    async def test():
        async with node(database_url, ROWS) as old:
            await old("fill", 4 * index_maintenance._PAGE + 10)
            async with node(database_url, ROWS + QUERIES) as new, trio.open_nursery() as nursery:
                table, written = new.store.tables["Shop.rows"], []
                assert not all(map(table.has_complete, table.declared))
                assert len(await new("above", 2000)) == 9  # by a scan
                with monkeypatch.context() as patch:
                    patch.setattr(limits, "POSTGRES_UNINDEXED_ROWS", 2000)
                    with pytest.raises(SomaError, match="is being built"):
                        await new("above", 2000)
                for one in (old, new):
                    nursery.start_soon(one.store.maintain)
                while len(written) < 5 or not all(map(table.has_complete, table.declared)):
                    written.append(f"{'ak'[len(written) % 2]}{len(written)}")
                    await old("put", written[-1], {"id": written[-1], "g": 0, "n": 9999})
                results = counted(monkeypatch, PostgresReader, "read_index")
                assert [row["id"] for row in await new("above", 5000)] == sorted(written)
                assert len(await new("above", -1)) == sql(database_url, COUNT)[0][0]
                assert len(results) >= 2
                nursery.cancel_scope.cancel()

    run(test)


COUNT = "select count(*) from soma.rows join soma.tables on id = table_id where name = 'Shop.rows'"

# --- contention -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_concurrent_handlers_share_round_trips(database_url, monkeypatch):
    async def test():
        async with node(database_url, BANK) as one:
            trips = counted(monkeypatch, Connection, "run")
            runs = counted(monkeypatch, one.store, "begin")
            await together((one, "add", key) for key in [*map(str, range(100)), *["hot"] * 100])
            assert (len(trips) < 20, len(runs)) == (True, 200)
            assert await one("get", "hot") == 100

    run(test)


LISTED = """
memory { rows: Map<Int, Int> [persistent] }
on fill(n: Int) { for i in range(0, n) { rows.set(i, i) } }
on total() {
    let sum = 0
    for key in rows.keys { sum += rows.get(key) }
    sum
}
"""


@pytest.mark.slow
@pytest.mark.usefixtures("stepwise")
def test_listed_rows_are_read_ahead_and_a_long_handler_uses_the_cache(database_url, monkeypatch):
    async def test():
        async with node(database_url, LISTED) as writer, node(database_url, LISTED) as one:
            await writer("fill", 300)
            fetches = counted(monkeypatch, PostgresReader, "fetch")
            assert await one("total") == sum(range(300))
            assert len(fetches) == 3  # the migration fence, the keys, and then all rows
            one.app.enable_time_slicing(always=True)
            one.app.slicer.long["Shop", "total"] = one.app.slicer.long["Shop", ""] = (), 0
            assert await one("total") == sum(range(300))
            assert len(fetches) == 3

    run(test)


@pytest.mark.slow
def test_rows_that_arguments_name_are_fetched_together(database_url, monkeypatch):
    async def test():
        async with node(database_url, BANK) as one:
            fetches = counted(monkeypatch, PostgresReader, "fetch")
            await one("move", "a", "b")
            assert len(fetches) == 1
            await one("move", "c", "d")
            assert len(fetches) == 2
            await one("move", "a", "d")
            assert len(fetches) == 2
            assert [await one("get", key) for key in "abcd"] == [-2, 1, -1, 2]

    run(test)


@pytest.mark.slow
def test_a_chain_of_commits_on_an_outdated_row_is_rejected_at_once(database_url, monkeypatch):
    async def test():
        async with node(database_url, BANK) as a, node(database_url, BANK) as b:
            await a("add", "hot")
            await b("add", "hot")
            batches = counted(monkeypatch, Committer, "_send")
            await together([(a, "add", "hot")] * 50)
            assert len(batches) < 10
            assert await b("get", "hot") == 52

    run(test)


@pytest.mark.slow
def test_calls_that_are_not_forwarded_get_through_at_a_hot_row(database_url, monkeypatch):
    async def client(one):
        for _ in range(40):
            await one("add", "hot")

    async def test():
        async with node(database_url, BANK) as a, node(database_url, BANK) as b:
            runs = [counted(monkeypatch, one.store, "begin") for one in (a, b)]
            await together((client, one) for one in (a, b) * 8)
            assert sum(map(len, runs)) < 4 * 640
            assert await a("get", "hot") == await b("get", "hot") == 640

    run(test)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("call", "rival"),
    [
        (("add_slowly", "hot"), lambda n: ("add", "hot")),
        (("store_size",), lambda n: ("add", f"new {n}")),
        (("audit", 20), lambda n: ("move", str(n % 20), str(n * 7 % 19))),
        (("look", "a", "b"), lambda n: ("move", "a", "b")),
    ],
    ids=["slow writer", "count", "report", "outside"],
)
def test_continuous_commits_starve_no_node(database_url, call, rival):
    async def stream(one, first):
        for n in range(first, 10**9, 10):
            await one(*rival(n))

    async def test():
        async with node(database_url, BANK) as a, node(database_url, BANK) as b:
            async with trio.open_nursery() as nursery:
                for first, one in enumerate((a, b) * 3):
                    nursery.start_soon(stream, one, first)
                results = {await a(*call) for _ in range(40 if call[0] == "look" else 3)}
                nursery.cancel_scope.cancel()
            assert results == {0 if call[0] in ("audit", "look") else None}

    run(test)


@pytest.mark.slow
def test_local_rows_change_together_with_those_in_the_database(database_url):
    async def look(one):
        for _ in range(30):
            stored, local = await one("both", "k")
            assert stored == local

    async def test():
        async with node(database_url, BANK) as one:
            await together([(look, one), *[(one, "add_both", "k")] * 30])
            assert await one("both", "k") == [30, 30]

    run(test)


@pytest.mark.slow
def test_a_cached_row_is_never_returned_after_another_node_has_changed_it(database_url):
    async def test():
        async with node(database_url, BANK) as a, node(database_url, BANK) as b:
            for number in range(1, 80):
                await a("add", "k")
                assert await b("get", "k") == number

    run(test)


@pytest.mark.slow
def test_a_program_cannot_catch_an_outage_and_commit(database_url, monkeypatch):
    async def unavailable(*_args, **_named):
        raise DatabaseError(DatabaseUrl(database_url), "it is down")

    async def test():
        async with node(database_url, BANK) as one:
            with monkeypatch.context() as patch:
                patch.setattr(Connection, "run", unavailable)
                with pytest.raises(SomaError, match="it is down"):
                    await one("guess", "k")
            assert await one("both", "k") == [0, 0]

    run(test)


# --- ids, bounds and slot properties --------------------------------------------------------------


@pytest.mark.slow
def test_ids_have_no_gaps_on_one_node_and_are_unique_on_several(database_url, monkeypatch):
    async def test():
        async with node(database_url, BANK) as a, node(database_url, BANK) as b:
            restarts = counted(monkeypatch, a.app.call_metrics, "count_rerun")
            assert await a("draw", True) == 1
            with pytest.raises(SomaError):
                await a("draw", False)
            ids = [await a("draw", True) for _ in range(3)]
            assert (ids, restarts) == ([2, 3, 4], [])
            ids += [await one("draw", True) for one in (a, b) * 100]
            assert len(set(ids)) == len(ids)
            await until(lambda: a.store.first.feed.server)
            reserved = sql(database_url, "select last from soma.counters")[0][0]
            await a.store.first.feed._on_restart(print)
            assert await a("draw", True) == reserved + 1

    run(test)


@pytest.mark.slow
def test_the_cache_stays_within_its_bound(database_url):
    async def test():
        async with node(database_url, ROWS, cache=100_000) as one:
            await one("fill", 2000)
            assert 10 < len(one.store.node.cache.rows) < 200
            assert len(await one("of", 1)) == 667

    run(test)


@pytest.mark.slow
def test_a_key_of_any_size_is_stored_or_rejected_as_invalid(database_url):
    async def test():
        async with node(database_url, BANK) as one:
            for character in "aé€😀":
                longest = character * (1024 // len(character.encode()))
                await one("add", longest)
                assert await one("get", longest) == 1
                for key in (longest + character, longest * 20, character + "\ud800"):
                    with pytest.raises(SomaError) as raised:
                        await one("add", key)
                    assert raised.value.status == 422

    run(test)


@pytest.mark.slow
def test_a_key_that_is_too_long_fails_only_its_own_call(database_url):
    async def too_long(one):
        with pytest.raises(SomaError, match=r"'Shop\.accounts' has 1026 bytes.*at most 1024"):
            await one("add", "é" * 513)

    async def test():
        async with node(database_url, BANK) as one:
            await together([(too_long, one), (one, "add", "é" * 512), (one, "add", "a\0b")])
            assert [await one("get", key) for key in ("é" * 512, "a\0b", "é" * 513)] == [1, 1, None]

    run(test)


FULL = """
memory { rows: Map<String, Int> [persistent, capacity(12), evict(POLICY)] }
on put(keys: List) { for key in keys { rows.set(key, 1) } }
on use(keys: List) { for key in keys { rows.get(key) } }
on mix(keys: List) { for key in keys { if rows.get(key) == () { rows.set(key, 1) } } }
on note() { rows.append(1) }
on all() { [rows.keys, rows.len] }
"""


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["lru", "lfu", "fifo", "random"])
def test_eviction_follows_the_embedded_engine(database_url, policy):
    body = FULL.replace("POLICY", policy)

    async def test():
        rng, reference = Random(policy), ShopApp(App(compiled(body)))
        async with node(database_url, body) as a, node(database_url, body) as b:
            for _ in range(80):
                keys = [f"k{n}" for n in rng.sample(range(20), rng.randrange(1, 4))]
                call = rng.choice([("put", keys), ("use", keys), ("mix", keys)] * 3 + [("note",)])
                await rng.choice([a, b])(*call)
                await reference(*call)
                found, expected = await a("all"), await reference("all")
                assert found[policy == "random" :] == expected[policy == "random" :], call

    run(test)


@pytest.mark.slow
def test_expired_rows_are_deleted_and_counted_correctly(database_url, monkeypatch):
    monkeypatch.setattr(limits, "SWEEP_SECONDS", 0.02)
    body = """memory { rows: Map<String, Int> [persistent, ttl(1ms)] }
    on fill() { for i in range(0, 1500) { rows.set("{i}", 1) } rows.set("__own", 1) }
    on size() { rows.len }"""

    async def test():
        async with node(database_url, body) as one, trio.open_nursery() as nursery:
            await one("fill")
            nursery.start_soon(one.store.maintain)
            await until(lambda: sql(database_url, COUNT) == [(0,)])
            assert await one("size") == 0
            nursery.cancel_scope.cancel()

    run(test)


SECRETS = """memory { rows: Map<String, Map> [persistent, encrypted] }
on put(key: String) { rows.set(key, { g: "hunter2" })  rows.append({ g: "hunter2" }) }
on of() { [rows.values |> filter(r => r.g == "hunter2"), rows.list] }"""


@pytest.mark.slow
def test_encrypted_slots_need_the_same_key_and_reveal_nothing(database_url, tmp_path):
    (key := tmp_path / "key").write_bytes(b"k" * 32)
    (other := tmp_path / "other").write_bytes(b"o" * 32)

    async def test():
        async with node(database_url, SECRETS, key_file=key) as one:
            await one("put", "a")
        async with node(database_url, SECRETS, key_file=key) as one:
            assert await one("of") == [[{"g": "hunter2"}], [{"g": "hunter2"}]]
        async with node(database_url, SECRETS.replace(", encrypted", ""), key_file=key) as one:
            assert await one("of") == [[{"g": "hunter2"}], [{"g": "hunter2"}]]

    run(test)
    assert "hunter2" not in repr(sql(database_url, "select * from soma.rows"))
    for key_file, message in [(None, "--key-file"), (other, "wrong encryption key")]:
        with pytest.raises(SomaError, match=message):
            App(
                spec := compiled(SECRETS),
                PostgresStore(spec, DatabaseUrl(database_url), None, key_file),
            )


@pytest.mark.slow
def test_a_database_serves_one_program(database_url):
    first, second = compiled(BANK), compiled(BANK, "other")
    App(first, PostgresStore(first, DatabaseUrl(database_url))).close()
    with pytest.raises(SomaError, match="belongs to the program 'shop', and this is 'other'"):
        App(second, PostgresStore(second, DatabaseUrl(database_url)))


@pytest.mark.parametrize(
    "url",
    [
        "postgresql://me:s3cret@db:5432/shop",
        "postgres://me:s3%40cret@a:1,[::1]:2/shop?sslmode=require",
        "postgresql://db/shop?password=s3cret",
        "postgresql://db/shop?password=a@s3cret",
        "postgresql://me:a@s3cret@db/shop",
        "postgresql://me:s3/cret@db/shop",
        "postgresql://me:s3?cret@db/shop",
        "postgresql://me:s3cret?a=b@db/shop",
        "postgresql://me:s3cret/shop",
        "host=db password=s3cret",
    ],
)
def test_a_url_never_shows_its_password(url):
    try:
        shown = f"{DatabaseUrl(url)} {DatabaseUrl(url)!r}"
    except ValueError as error:
        shown = str(error)
    assert "postgresql://" in shown
    assert "s3" not in shown
    assert "cret" not in shown
