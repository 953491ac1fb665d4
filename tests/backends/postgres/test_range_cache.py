"""Cached ranges, assumed keys and narrow locks: what they save, and that results stay exact."""

from contextlib import asynccontextmanager, nullcontext, suppress
from random import Random

import msgspec
import psycopg
import pytest
import trio
import trio.testing

from somart import App, SomaError
from somart.core.base import limits
from somart.core.executor.transaction_loop import memory_only
from somart.core.http.access.idempotency import IdempotencyStore, RequestIdentity
from somart.core.http.access.old_data import BareKey
from somart.postgres.store.cached import range_cache
from somart.postgres.store.cached.cached_read import CachedRead
from somart.postgres.store.commits.committer import Committer
from somart.postgres.store.reads import reader
from somart.postgres.store.reads.fetcher import Fetcher
from somart.postgres.store.store import PostgresStore
from tests.backends.postgres.held_locks import uncommitted
from tests.backends.postgres.sharded_nodes import BankApp, compiled, node, run, sql
from tests.backends.postgres.shop_nodes import counted, together

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("stepwise")]

QUERIES = {
    "first": 'rows.values |> filter(r => r.g == g) |> sort_by("n") |> take(2)',
    "last": 'rows.values |> filter(r => r.g == g) |> sort_by("n", "desc") |> take(2)',
    "count": "rows.values |> count(r => r.g == g)",
    "state": 'rows.values |> filter(r => get_status(r.id) == "free") |> take(2)',
    "keys": 'rows.keys |> filter(k => starts_with(k, "{g}/")) |> take(2)',
    "size": "rows.len",
    "timed": "timed.values |> filter(r => r.g == g) |> take(2)",
    "groups": 'rows.values |> distinct("g")',
}
SHARDED = """
cell Bank {
    scale { replicas: 3, shard: rows, users, consistency: strong, tolerance: 1 }
    memory {
        rows: Map<String, Map> [persistent]
        timed: Map<String, Map> [persistent, ttl(1h)]
        users: Map<String, Map> [persistent, unique(email)]
        numbers: Map<String, Int> [persistent]
        journal: List<List> [persistent]
    }
    state seat { initial: free  free -> sold  sold -> free }
    on fill(size: Int) { for n in range(0, size) { put("0/{n}", 0, n) } }
    on put(id: String, g: Int, n: Any) {
        rows.set(id, { id, g, n })
        timed.set(id, { id, g, n })
    }
    on drop(id: String) { [rows.delete(id), timed.delete(id)] }
    on flip(id: String) { transition(id, if get_status(id) == "free" { "sold" } else { "free" }) }
    on look(query: String, g: Int) { match query {\nQUERIES\n} }
    on claim(query: String) {
        let found = look(query, 0)
        if query == "count" || query == "size" {
            only_put("{query}/{found}", 0, 0)
            return found
        }
        let id = if query == "keys" { found[0] } else { found[0].id }
        if query == "state" { flip(id) } else { drop(id) }
        id
    }
    on step(query: String, g: Int, change: String, id: String, n: Any) {
        let found = look(query, g)
        let done = match change {
            "put" -> put(id, g, n)
            "update" -> if rows.has(id) { put(id, rows.get(id).g, n) } else { () }
            "drop" -> drop(id)
            "flip" -> flip(id)
            "join" -> try { join_as(id, to_string(n)) }
        }
        let result = to_json([found, change == "join" && done.error == ()])
        journal.append([query, g, change, id, n, result])
        result
    }
    on put_and_log(id: String) {
        only_put(id, 0, 0)
        journal.append([])
    }
    on steps() { journal.list }
    on join_as(id: String, email: String) { users.set(id, { email }) }
    on join_all(size: Int) { for n in range(0, size) { join_as("u{n}", "e{n}") } }
    on join_and_save(id: String, email: String, path: String) {
        join_as(id, email)
        write_file(path, id)
    }
    on issue() {
        let number = add("last")
        join_as("u{number}", "e{number}")
        number
    }
    on add(key: String) {
        numbers.set(key, (numbers.get(key) ?? 0) + 1)
        numbers.get(key)
    }
    on only_put(id: String, g: Int, n: Any) { rows.set(id, { id, g, n }) }
    on add_and_note(query: String, g: Int) { [add("hot"), note(query, g)] }
    on note(query: String, g: Int) { numbers.set("{g}", len(to_json(look(query, g)))) }
}
""".replace("QUERIES", "\n".join(f'"{name}" -> {text}' for name, text in QUERIES.items()))
SINGLE = SHARDED.replace("shard: rows, users, ", "")


@pytest.fixture(params=["one database", "shards"])
def setup(request):
    """The arguments of `node`."""
    if request.param == "shards":
        return request.getfixturevalue("shard_urls")[:2], SHARDED
    return [request.getfixturevalue("database_url")], SINGLE


async def crowd(one, size, *call):
    results = []

    async def client():
        results.append(await one(*call))

    await together([(client,)] * size)
    return results


def most_runs(calls):
    """Return how often some calls that take rows from one range may run, whatever their timing.

    Reruns take turns, so one can lose only to a first run, which then needs no rerun of its own.
    The first winner makes no rerun lose.
    """
    return 2 * calls - 1


@pytest.mark.parametrize("is_cold", [False, True])
def test_calls_that_query_and_write_do_not_keep_rerunning(setup, monkeypatch, is_cold):
    """They run twice if they wait for another row after the query, and otherwise once."""

    async def test():
        async with node(*setup) as other, node(*setup) as one:
            await (other if is_cold else one)("fill", 130)
            runs = counted(monkeypatch, one.store, "begin")
            batches = counted(monkeypatch, Committer, "_send")
            for query in ("first", "count", "last", "size", "keys", "timed", "state"):
                runs.clear()
                batches.clear()
                assert len(set(await crowd(one, 8, "claim", query))) == 8
                waits = is_cold or query == "state"
                assert len(runs) <= (most_runs(8) if waits else 8), query
                assert waits or len(setup[0]) > 1 or len(batches) <= 4, query

    run(test)


def test_calls_that_lose_rows_of_different_shards_share_one_queue(shard_urls, monkeypatch):
    """Half of the calls start after the first has taken its row, and so choose the next one."""

    async def test():
        async with node(shard_urls[:2], SHARDED) as other, node(shard_urls[:2], SHARDED) as one:
            owner = one.store.databases.placement.final.owner
            assert owner("0/0") != owner("0/1")
            await other("fill", 20)
            commit, has_committed = one.store.commit, trio.Event()

            def noting(transaction):
                has_committed.set()
                return commit(transaction)

            async def late_crowd():
                await has_committed.wait()
                await crowd(one, 6, "claim", "first")

            monkeypatch.setattr(one.store, "commit", noting)
            runs = counted(monkeypatch, one.store, "begin")
            await together([(crowd, one, 6, "claim", "first"), (late_crowd,)])
            assert len(runs) <= most_runs(12)

    run(test)


def test_new_keys_and_unique_values_are_not_looked_up(setup, monkeypatch):
    async def test():
        async with node(*setup) as one, node(*setup) as other:
            runs = counted(monkeypatch, one.store, "begin")
            assert sorted(await crowd(one, 20, "issue")) == [*range(1, 21)]
            assert len(runs) == 20
            fetches = counted(monkeypatch, Fetcher, "_read")
            await other("join_all", 100)  # a fifth of them exist
            assert len(fetches) <= 8
            with pytest.raises(SomaError, match="same email"):
                await one("join_as", "late", "e99")

    run(test)


def test_an_assumption_is_checked_before_an_external_effect(database_url, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    async def test():
        async with node([database_url], SINGLE) as one:
            await one("join_and_save", "a", "e", "a.txt")
        async with node([database_url], SINGLE) as one:
            with pytest.raises(SomaError, match="same email"):
                await one("join_and_save", "b", "e", "b.txt")

    run(test)
    assert [path.name for path in tmp_path.glob("*.txt")] == ["a.txt"]


def test_an_idempotency_key_needs_no_lookup_and_finds_old_records(database_url, monkeypatch):
    stores, opened = {}, PostgresStore.open

    def open_with_records(self):
        stores[self] = IdempotencyStore(compiled(SINGLE), self, shared=True)
        opened(self)

    async def send(one, result, row, bare_key):
        key = BareKey(bare_key, None, b"")
        identity = RequestIdentity(row, key.fingerprint(), key)
        body = stores[one.store].idempotent(lambda: result, identity)
        return (await one.app.run(one.app.top_level[0], True, memory_only(body))).body

    async def test():
        async with node([database_url], SINGLE) as one:
            fetches = counted(monkeypatch, Fetcher, "_read")
            first = await send(one, 1, "a", "b")
            assert not fetches
        for rows in ("ab", "ca"):  # the second finds it under the key of Soma 0.1
            async with node([database_url], SINGLE) as one:
                assert await send(one, 2, *rows) == first

    monkeypatch.setattr(PostgresStore, "open", open_with_records)
    run(test)


def test_an_outdated_range_fails_only_its_readers_and_hints_prevent_it(database_url, monkeypatch):
    async def test():
        async with node([database_url], SINGLE) as one, node([database_url], SINGLE) as other:
            await one("fill", 9)
            calls = [(one, "claim", "first"), *[(one, "add", "k")] * 9]
            await together(calls)
            runs = counted(monkeypatch, one.store, "begin")
            for listener, expected in ((None, 11), (one.store.node.hints.apply, 10)):
                other.store.node.hints.on_commit = listener
                await other("only_put", f"early {expected}", 0, -1)
                runs.clear()
                await together(calls)
                assert len(runs) == expected

    run(test)


# --- locks ----------------------------------------------------------------------------------------


LOCKED = [  # a call, another node's call, and whether that has to wait
    (("join_as", "a", "a"), ("join_as", "b", "b"), False),
    (("join_as", "c", "c"), ("join_as", "d", "c"), True),
    (("note", "first", 0), ("only_put", "1/a", 1, 0), False),
    (("note", "first", 0), ("note", "first", 1), False),
    (("note", "first", 0), ("only_put", "1/b", 0, -1), True),
    (("note", "first", 0), ("only_put", "1/b", 1, -1), True),
    (("note", "keys", 0), ("only_put", "1/c", 0, 5), False),
    (("note", "keys", 0), ("only_put", "0/", 1, 5), True),
    (("note", "count", 0), ("drop", "0/3"), True),
    (("note", "size", 0), ("drop", "0/4"), True),
    (("note", "state", 0), ("flip", "0/0"), True),
    (("note", "first", 0), ("only_put", "1/d", 1, "another type"), True),
]


def test_ranges_lock_what_they_touch(database_url, monkeypatch):
    monkeypatch.setattr("somart.postgres.store.commits.committer._LOCK_SECONDS", 0.02)

    async def test():
        async with node([database_url], SINGLE) as one, node([database_url], SINGLE) as other:
            await one("fill", 9)
            other.store.node.hints.on_commit = one.store.node.hints.apply
            for call, rival, waits in LOCKED:
                async with uncommitted(monkeypatch, one, *call):
                    with pytest.raises(SomaError, match="lock timeout") if waits else nullcontext():
                        await other(*rival)
                with suppress(SomaError):  # one of them is a duplicate
                    await other(*rival)

    run(test)


def test_writers_that_lock_no_prefixes_wait_for_readers_of_ranges(database_url, monkeypatch):
    monkeypatch.setattr("somart.postgres.store.commits.committer._LOCK_SECONDS", 0.02)
    monkeypatch.setattr(limits, "POSTGRES_REFRESH_SECONDS", 1000)
    manual_write = "set lock_timeout = 20; update soma.rows set version = 7 where key = 'k'"
    unindexed = SINGLE.replace(", unique(email)", "")

    async def test():
        async with node([database_url], unindexed) as old, node([database_url], SINGLE) as new:
            await new("add", "k")
            async with uncommitted(monkeypatch, new, "join_as", "a", "e"):
                await old("add", "unrelated")
                with pytest.raises(SomaError, match="lock timeout"):
                    await old("join_as", "b", "e")
                with pytest.raises(psycopg.errors.LockNotAvailable):
                    sql(database_url, manual_write)

    run(test)


def test_cross_shard_appends_of_one_node_do_not_deadlock(shard_urls, monkeypatch):
    async def test():
        async with node(shard_urls[:2], SHARDED) as one:
            runs = counted(monkeypatch, one.store, "begin")
            await crowd(one, 16, "put_and_log", *one.keys_in("1"))
            assert len(runs) == 16

    run(test)


# --- random histories -----------------------------------------------------------------------------


def unreliable(rng, receiver):
    """Return a listener that loses, delays, repeats, damages and falsifies hints."""
    sent = []

    def falsified(message):
        database, rows, indexes = msgspec.msgpack.decode(message)
        for *_, moves in indexes:
            moves[:] = [(key, new, rng.choice([old, [], moves[0][2]])) for key, old, new in moves]
        return msgspec.msgpack.encode((database, rows[::2], indexes))

    def deliver(message):
        sent.append(message)
        damaged = bytearray(message)
        damaged[rng.randrange(len(damaged))] = rng.randrange(256)
        wrong = [b"", rng.choice(sent), falsified(message), bytes(damaged)]
        receiver.store.node.hints.apply(rng.choice([message] * 4 + wrong))

    return deliver


@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 12))]
)
def test_random_calls_are_serializable_whatever_the_hints_say(setup, monkeypatch, seed):
    rng, bound = Random(seed), 12_000 if seed % 2 else 1 << 20
    monkeypatch.setattr(limits, "POSTGRES_CACHED_PAGE_ROWS", 6 if seed % 2 else 1000)
    monkeypatch.setattr(
        "somart.postgres.store.cached.cache._WEIGHT", 0
    )  # it never gives up the cache
    monkeypatch.setattr("somart.postgres.store.cached.cache._RANGE_SHARE", (1 << 24) // bound)

    def step(one):
        change = rng.choice(["put", "put", "update", "drop", "flip", "join"])
        key, number = f"{rng.randrange(2)}/{rng.randrange(6)}", rng.choice([1, 2, 3, 4, 2.5])
        return one, "step", rng.choice(list(QUERIES)), rng.randrange(2), change, key, number

    async def test():
        async with node(*setup) as a, node(*setup) as b:
            for one, other in ((a, b), (b, a)):
                one.store.node.hints.on_commit = unreliable(rng, other)
            model = BankApp(App(compiled(SINGLE)), [])
            hits = counted(monkeypatch, CachedRead, "checks")
            for done in range(0, 120 // len(setup[0]), 10):
                await together([step(rng.choice([a, a, b])) for _ in range(10)])
                steps = await a("steps")
                assert len(steps) == done + 10
                for *args, result in steps[done:]:
                    assert await model("step", *args) == result, args
                for query in rng.sample(list(QUERIES), 3):
                    assert await b("look", query, 0) == await model("look", query, 0)
                assert a.store.node.cache.ranges.size <= 1.01 * bound
            assert len(hits) > 40

    run(test)


@asynccontextmanager
async def pending_commit(one, monkeypatch, *call):
    """Run a call, and hold its commit until the block ends."""
    send, has_arrived, may_go = Committer._send, trio.Event(), trio.Event()

    async def held(*args):
        has_arrived.set()
        await may_go.wait()
        return await send(*args)

    monkeypatch.setattr(Committer, "_send", held)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one, *call)
        await has_arrived.wait()
        yield nursery
        may_go.set()


def test_a_lone_writer_fetches_no_positions_beyond_the_value_that_it_looks_up(
    database_url, monkeypatch
):
    async def recording(self, rows, ranges, *rest):
        ends.update(read.request.high for read in ranges)
        return await fetch(self, rows, ranges, *rest)

    async def test():
        async with node([database_url], SINGLE) as one:
            await one("fill", 5)
            monkeypatch.setattr(Fetcher, "fetch", recording)
            await one("note", "first", 0)
            assert len(ends) == 1

    ends, fetch = set(), Fetcher.fetch
    run(test)


@pytest.mark.parametrize(("busy_seconds", "expected"), [(0, 0), (3600, 1)])
def test_only_repeated_misses_with_hot_rows_fetch_the_neighbours_of_a_range(
    database_url, monkeypatch, busy_seconds, expected
):
    monkeypatch.setattr(range_cache, "_BUSY_SECONDS", busy_seconds)

    async def test():
        async with node([database_url], SINGLE) as one:
            await one("fill", 5)
            widened = counted(monkeypatch, reader, "_neighborhood")
            await one("add", "hot")
            for group in (0, 1):
                await one("note", "count", group)
            assert not widened
            async with pending_commit(one, monkeypatch, "add", "hot") as nursery:
                nursery.start_soon(one, "add_and_note", "count", 2)
                await trio.testing.wait_all_tasks_blocked()
                assert len(widened) == expected

    run(test)
