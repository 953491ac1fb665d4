"""The statement of a read-only handler: behind a pooler, under writes, and when it falls short."""

from contextlib import nullcontext

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from somart import SomaError
from somart.core.base import limits
from somart.core.context.call_context import Identity
from somart.postgres.store.connections.connection import Connection, Execute, Prepare, Statement
from somart.postgres.store.connections.connection_limit import Use
from somart.postgres.store.connections.lanes import Timings
from somart.postgres.store.statements import expressions
from somart.postgres.store.statements.sender import Sender
from somart.postgres.store.statements.tables import FetchedRows
from tests.backends.postgres.postgres_setups import pgbouncer
from tests.backends.postgres.sharded_nodes import node, run, sql
from tests.support.postgres import url_of

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Account { owner: String, balance: Int, partner: Int }
cell Bank {
    memory {
        accounts: Map<Int, Account> [persistent]
        loose: Map<String, Map> [persistent]
        pins: Map<String, String> [persistent, encrypted]
        files: Map<String, String> [persistent]
    }
    policy "by name" for (name, content) in files { starts_with(name, caller.user) }
    on upload(key: String, content: String) { files.set(key, content) }
    on open(owner: String, count: Int) {
        for id in range(0, count) { accounts.set(id, { owner, balance: 10, partner: 1 - id }) }
        pins.set(owner, "1234")
    }
    on transfer() {
        for id in [0, 1] {
            let old = accounts[id] ?? fail(404, "none")
            accounts.set(id, { ...old, balance: old.balance + 2 * id - 1 })
        }
    }
    on totals(owner: String) {
        accounts.values
            |> filter(a => a.owner == owner)
            |> map(a => a.balance + (accounts[a.partner]?.balance ?? 0))
    }
    on owned(owner: String) { accounts.values |> count(a => a.owner == owner) }
    on paired(partner: Int) { accounts.values |> count(a => a.partner == partner) }
    on later(skip: Int) {
        let page = accounts.values |> sort_by("partner") |> drop(skip) |> take(2)
        return page |> map(a => a.partner)
    }
    on sparse(digit: String) {
        accounts.values |> filter(a => index_of("{a.partner}", digit) > 0) |> take(3) |> len()
    }
    on guarded(id: Int) { (try { accounts[accounts[id]?.partner ?? 9]?.balance }).value }
    on twice(id: Int, key: String) {
        let partner = accounts[accounts[id]?.partner ?? 9]
        return [accounts[id]?.balance, accounts[partner?.partner ?? 9]?.balance, loose.has(key)]
    }
    on owns(key: String) { [files.has(key), files.keys |> take(2)] }
    on pin(id: Int) { pins[accounts[id]?.owner ?? ""] }
    on put(key: String, row: Map) { loose.set(key, row) }
    on next(key: String) { loose[loose[key].next]?.n }
}
"""


@pytest.fixture
def bank(database_url, tmp_path):
    (tmp_path / "key").write_bytes(b"k" * 32)
    return lambda url=database_url: node([url], PROGRAM, key_file=tmp_path / "key")


@pytest.fixture(autouse=True)
def quick_reads(monkeypatch):
    """Lets all statements share round trips, from their first call and however busy the machine."""
    monkeypatch.setattr(Timings, "use_for", lambda *_: Use.GROWING)


@pytest.fixture
def sizes(monkeypatch):
    """The bytes in the result of each round trip's last statement."""

    async def measuring(connection, *statements, **options):
        results = await send(connection, *statements, **options)
        if type(statements[-1]) is Execute:
            measured.append(len(results[-1][0][0]))
        return results

    measured, send = [], Connection.run
    monkeypatch.setattr(Connection, "run", measuring)
    return measured


@pytest.fixture
def sent(monkeypatch):
    """The text of each statement that a handler has sent."""
    texts, process = [], Sender._process

    async def recording(self, requests, use):
        texts.extend(request.forms.first.by_protocol.sql for request in requests)
        await process(self, requests, use)

    monkeypatch.setattr(Sender, "_process", recording)
    return texts


def reruns(one, handler):
    return one.app.call_metrics.reruns["Bank", handler]


def test_nodes_behind_pgbouncer_read_snapshots_while_others_write(
    bank, postgres_server, database_url, sent
):
    async def client(one):
        for _ in range(15):
            await one("transfer")
            assert await one("totals", "ann") == [20, 20]

    async def test():
        async with bank(url) as first, bank(url) as second:
            await first("open", "ann", 2)
            async with trio.open_nursery() as nursery:
                for one in (first, second) * 2:
                    nursery.start_soon(client, one)
            assert (len(sent), reruns(first, "totals"), reruns(second, "totals")) == (60, 0, 0)
            for _ in range(10):  # the pooler's other clients keep their settings
                assert await first.store.pool.execute("show enable_seqscan") == [("on",)]

    with pgbouncer(postgres_server) as port:
        url = url_of(database_url.rpartition("/")[2], port)
        run(test)


def test_values_are_parameters_and_encrypted_rows_are_opened_on_the_node(bank, sent):
    async def test():
        async with bank() as one:
            for owner in ("ann", "o'; select $1 -- \\ \"é", "long" * 100):
                await one("open", owner, 2)
                assert (await one("totals", owner), await one("pin", 0)) == ([20, 20], "1234")
            assert (len(sent), len(set(sent)), reruns(one, "totals"), reruns(one, "pin")) == (
                6,
                2,
                0,
                0,
            )

    run(test)


def test_a_wrong_key_costs_only_time_and_ever_less_of_it(bank, sent, monkeypatch):
    async def test():
        async with bank() as one:
            await one("open", "ann", 2)
            await one("transfer")
            assert [await one("guarded", 0) for _ in range(64)] == [11] * 64
            assert 3 < len(sent) == reruns(one, "guarded") < 8
            assert not one.app.call_metrics.conflicts

    monkeypatch.setattr(expressions, "field", lambda *_: expressions.Sql("'7'::bytea"))
    run(test)


def test_concurrent_misses_count_once(bank, sent):
    async def test():
        async with bank() as node:
            await node("open", "ann", 100)
            for _ in range(5):
                async with trio.open_nursery() as nursery:
                    for _ in range(20):
                        nursery.start_soon(node, "sparse", "9")
            assert len(sent) == 100
            assert 0 < reruns(node, "sparse") <= 40

    run(test)


def test_no_row_is_fetched_twice_and_has_fetches_no_value(bank, sizes):
    async def test():
        async with bank() as node:
            await node("open", "ann" * 300, 2)
            await node("put", "large", {"text": "x" * 50_000})
            assert await node("twice", 0, "large") == [10, 10, True]
            assert 1800 < sum(sizes) < 2700
            ann = Identity("ann")
            await node.app.invoke("Bank", "upload", ["ann/a", "x" * 50_000], caller=ann)
            owned = await node.app.invoke("Bank", "owns", ["ann/a"], caller=ann)
            assert (owned, reruns(node, "owns")) == ([True, ["ann/a"]], 0)
            assert sizes[-1] < 1000

    run(test)


def test_a_page_fetches_the_rows_that_it_skips_only_after_a_miss(bank, sizes, monkeypatch):
    async def pages(node):
        for skip in range(13):
            assert await node("later", skip) == list(range(-8, 2))[skip:][:2]

    async def test():
        async with bank() as node:
            await node("open", "x" * 1000, 10)
            await pages(node)
            assert (len(sizes), reruns(node, "later")) == (13, 0)
            assert 2000 < max(sizes) < 3500
            monkeypatch.setattr(FetchedRows, "listing", lambda *_: None)
            await pages(node)
            assert (len(sizes), reruns(node, "later")) == (26, 1)

    run(test)


@pytest.mark.parametrize("has_pooler", [False, True])
def test_only_calls_with_one_snapshot_share_their_index_flags(
    bank, postgres_server, database_url, monkeypatch, has_pooler
):
    async def total(node, owner):
        totals[owner] = await node("totals", owner)

    async def test():
        async with bank(url) as node:
            await node("open", "ann", 2)
            batches.clear()  # the commit is prepared too
            async with trio.open_nursery() as nursery:
                for owner in ("ann", "bob", "eve"):
                    nursery.start_soon(total, node, owner)
            assert (totals, reruns(node, "totals")) == ({"ann": [20, 20], "bob": [], "eve": []}, 0)
            assert batches == [(1, b"read committed") if has_pooler else (2, b"repeatable read")]

    async def recording(connection, *statements, **options):
        if names := {statement.sql for statement in statements if type(statement) is Execute}:
            query = Statement("select current_setting('transaction_isolation')::bytea")
            batches.append((len(names), (await send(connection, query))[0][0][0]))
        return await send(connection, *statements, **options)

    totals, batches, send = {}, [], Connection.run
    monkeypatch.setattr(Connection, "run", recording)
    with pgbouncer(postgres_server) if has_pooler else nullcontext() as port:
        url = url_of(database_url.rpartition("/")[2], port) if has_pooler else database_url
        run(test)


def test_concurrent_calls_share_equal_statements_and_what_statements_have_in_common(
    bank, monkeypatch
):
    async def call(node, *args):
        results.append((*args, await node(*args)))

    async def test():
        async with bank() as node:
            await node("open", "ann", 2)
            has_flags.clear()  # the commit is prepared too
            async with trio.open_nursery() as nursery:
                for args in (("totals", "ann"), ("totals", "bob"), ("owned", "ann")) * 3:
                    nursery.start_soon(call, node, *args)
            expected = ("owned", "ann", 2), ("totals", "ann", [20, 20]), ("totals", "bob", [])
            assert sorted(results) == sorted(expected * 3)
            assert reruns(node, "totals") == reruns(node, "owned") == 0
            assert sorted(has_flags) == [False, False, True]

    async def recording(connection, *statements, **options):
        texts.update((x.params[0], x.sql) for x in statements if type(x) is Prepare)
        has_flags.extend("soma.indexes" in texts[x.sql] for x in statements if type(x) is Execute)
        return await send(connection, *statements, **options)

    results, texts, has_flags, send = [], {}, [], Connection.run
    monkeypatch.setattr(Connection, "run", recording)
    run(test)


@pytest.mark.parametrize("has_pooler", [False, True])
@pytest.mark.parametrize(("handler", "field"), [("owned", "owner"), ("paired", "partner")])
def test_an_incomplete_index_affects_only_its_own_calls_of_a_round_trip(
    bank, postgres_server, database_url, monkeypatch, has_pooler, handler, field
):
    async def call(node, name, argument):
        results[name] = await node(name, argument)

    async def test():
        async with bank(url) as node:
            await node("open", "ann", 2)
            assert await node("owned", "ann") + await node("paired", 1) == 3
            before = {name: reruns(node, name) for name in ("owned", "paired")}
            change = f"update soma.indexes set next_key = '' where definition like '%{field}%'"
            await wait_all_tasks_blocked()  # a busy worker would take the first call alone
            is_due.append(f"{change} returning id")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(call, node, "owned", "ann")
                nursery.start_soon(call, node, "paired", 1)
            assert results == {"owned": 2, "paired": 1}
            assert [name for name in before if reruns(node, name) > before[name]] == [handler]

    async def after_change(connection, *statements, **options):
        if is_due and type(statements[-1]) is Execute:
            assert sum(type(statement) is Execute for statement in statements) == 2
            assert sql(database_url, is_due.pop())
        return await send(connection, *statements, **options)

    results, is_due, send = {}, [], Connection.run
    monkeypatch.setattr(Connection, "run", after_change)
    with pgbouncer(postgres_server) if has_pooler else nullcontext() as port:
        url = url_of(database_url.rpartition("/")[2], port) if has_pooler else database_url
        run(test)


def test_rows_beyond_the_reach_of_a_statement_are_read_step_by_step(bank, monkeypatch):
    async def test():
        async with bank() as one:
            await one("open", "ann", 30)
            assert await one("totals", "ann") == [20, 20] + [10] * 28
            assert reruns(one, "totals") == 1
            await one("put", "a", {"next": "a", "n": 1, "not JSON": float("nan")})
            assert await one("next", "a") == 1
            assert ["SQLSTATE 22P02" in line for line in one.log if "warning" in line] == [True]

    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 20)
    run(test)


def test_max_rows_read_counts_the_rows_that_the_handler_uses(bank):
    async def test():
        async with bank() as shop:
            await shop("open", "ann", 2)
            shop.app.loop._row_limit = 4
            assert await shop("totals", "ann") == [20, 20]
            assert not reruns(shop, "totals")
            shop.app.loop._row_limit = 3
            with pytest.raises(SomaError, match="more than 3 rows"):
                await shop("totals", "ann")

    run(test)


def test_a_statement_that_cannot_be_built_is_reported_once(bank, monkeypatch):
    async def test():
        async with bank() as one:
            await one("open", "ann", 2)
            assert [await one("guarded", 0), await one("guarded", 1)] == [10, 10]
            assert sum("could not be built" in line for line in one.log) == 1

    monkeypatch.delattr(expressions, "field")
    run(test)
