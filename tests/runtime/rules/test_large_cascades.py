"""A large cascade reads no rows for rules about its parents, and no limit on rows stops it."""

import random

import pytest
import trio

from somart import App, SomaError
from somart.cluster.raft.keepalive import KEEPALIVE_ROWS
from somart.cluster.strong.pending_transaction import PendingTransaction
from somart.core.backends.tables.reader import TableReader
from somart.core.base import limits, pacing
from somart.core.storage.index_questions import RowsOf
from somart.core.txn.cascade_notes import CascadeNotes
from somart.postgres.store.layout.table import PostgresTable
from tests.backends.stores.embedded_cluster import embedded_nodes
from tests.backends.stores.engine_hosts import Calls
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled

ROWS = 60
BILLING = """cell type Account { id: Int, org: Int, used: Int }
cell type Usage { id: Int, org: Int, account: Int, meter: String, units: Int }
cell Shop {
    memory {
        orgs: Map<Int, Bool>
        accounts: Map<Int, Account> [references(org -> orgs, cascade)]
        usage: Map<(Int, Int), Usage> [LINKS]
    }
    SCALE(orgs, accounts, usage)
    rule "used is the sum" [enforced] SUM
    rule "units are positive" for u in usage { u.units > 0 }
    on open(key: Int, id: Int, org: Int) {
        orgs.set(org, true)
        accounts.set(key, { id, org, used: 0 })
    }
    on add(account: Int, first: Int, count: Int) {
        let old = accounts[account]
        require old != () else 409 "violated: no such account"
        for id in range(first, first + count) {
            usage.set((account, id), { id, org: old.org, account, meter: "m{id % 3}", units: 1 })
        }
        accounts.set(account, { ...old, used: old.used + count })
    }
    on close(org: Int) { orgs.delete(org) }
    on close_beside(org: Int, account: Int, id: Int) {
        orgs.delete(org)
        add(account, id, 1)
    }
    on close_and_reopen(account: Int, used: Int) {
        let old = accounts[account]
        accounts.delete(account)
        if old != () { accounts.set(account, { ...old, used }) }
    }
    on move_and_close(key: Int, id: Int, account: Int) {
        let old = usage[(key, id)]
        if old != () { usage.set((key, id), { ...old, account }) }
        accounts.delete(account)
    }
    on contents() { [accounts.keys, usage.len, usage.values |> count(u => u.meter == "m1")] }
}"""
BY_FIELD = """for a in accounts {
    a.used == (usage.values |> filter(u => u.account == a.id) |> sum_by("units"))
}"""
BY_KEY = "for (id, a) in accounts { a.used == (usage.values |> count(u => u.account == id)) }"
BY_PREFIX = "for (id, a) in accounts { a.used == (usage.keys |> count(key => key[0] == id)) }"
VARIANTS = {
    "grandchildren": ("references(account -> accounts, cascade)", BY_FIELD),
    "parent's key": ("references(account -> accounts, cascade)", BY_KEY),
    "key prefix": ("references(_key[0] -> accounts, cascade)", BY_PREFIX),
    "restricted": ("references(org -> orgs), references(account -> accounts, cascade)", BY_FIELD),
    "tenant field": ("references(org -> orgs, cascade), references(account -> accounts)", BY_FIELD),
}


def billing(variant, options=""):
    links, total = VARIANTS[variant]
    return BILLING.replace("LINKS", options + links).replace("SUM", total)


def local_app(source):
    return App(compiled(source.replace("SCALE(orgs, accounts, usage)", "")))


@pytest.fixture(autouse=True)
def small_bulk_sizes(monkeypatch):
    for name in "ROWS_PER_PAGE", "POSTGRES_KEY_LOCKS", "POSTGRES_CACHED_PAGE_ROWS":
        monkeypatch.setattr(limits, name, ROWS // 3)
    monkeypatch.setattr(limits, "CASCADE_PAGE_KEYS", 7)


def usage_reads(monkeypatch):
    """Return a list that gets an item for each row of `usage` that a transaction reads."""
    rows = []
    get, read_index, decode = TableReader.get, TableReader.read_index, PostgresTable.decode

    def noting(table, count, result):
        rows.extend([table] * count if table.name == "Shop.usage" else ())
        return result

    def reading_index(reader, table, question):
        result = read_index(reader, table, question)
        return noting(table, len(result.value) if isinstance(question, RowsOf) else 0, result)

    monkeypatch.setattr(TableReader, "get", lambda *args: noting(args[1], 1, get(*args)))
    monkeypatch.setattr(TableReader, "read_index", reading_index)
    monkeypatch.setattr(PostgresTable, "decode", lambda *args: noting(args[0], 1, decode(*args)))
    return rows


async def fill(shop):
    for account, org, count in (1, 10, ROWS), (2, 10, ROWS), (3, 20, 3):
        await shop("open", account, account, org)
        await shop("add", account, 0, count)


@pytest.mark.parametrize(
    ("backend", "variant"),
    [("node", variant) for variant in VARIANTS]
    + [pytest.param(*x.values, "tenant field", marks=x.marks) for x in BACKENDS[1:]],
    indirect=["backend"],
)
def test_a_tenant_goes_without_its_rows_being_read(backend, variant, monkeypatch):
    async def test():
        async with backend.deploy(billing(variant)) as shop:
            await fill(shop)
        monkeypatch.setattr(limits, "STRONG_ROWS", ROWS // 2)
        async with backend.deploy(billing(variant)) as shop:
            await shop.validate()
            await shop("contents")
            with monkeypatch.context() as patch:
                rows = usage_reads(patch)
                await shop("close_beside", 10, 3, 7)
            assert len(rows) < 20
            assert await shop("contents") == [[3], 4, 2]
        async with backend.deploy(billing(variant)) as shop:
            assert await shop("contents") == [[3], 4, 2]

    trio.run(test)


@pytest.mark.parametrize("variant", VARIANTS)
def test_rules_decide_as_if_they_had_read_the_rows(variant, monkeypatch):
    def outcomes():
        app, rng, seen = local_app(billing(variant)), random.Random(3), []
        for _ in range(300):
            first, second, third = (rng.randrange(3) for _ in range(3))
            call = rng.choice(
                [
                    ("open", [first, rng.choice([first, first, second]), third]),
                    ("add", [first, 12 * second, 12]),
                    ("close", [first]),
                    ("close_beside", [first, second, 99]),
                    ("close_and_reopen", [first, 12 * second]),
                    ("move_and_close", [first, 12 * second, third]),
                ]
            )
            try:
                app.call("Shop", *call)
                seen.append(app.call("Shop", "contents"))
            except SomaError as error:
                seen.append(error.message)
        return seen

    with_notes = outcomes()
    monkeypatch.setattr(CascadeNotes, "update", lambda *_: None)
    assert outcomes() == with_notes
    assert 'require failed: rule "used is the sum" violated' in with_notes


def test_a_key_can_be_used_again_before_the_indexes_are_purged():
    app = local_app(billing("grandchildren"))
    for _ in range(2):
        app.call("Shop", "open", [1, 1, 10])
        app.call("Shop", "add", [1, 0, ROWS])
        assert app.call("Shop", "contents") == [[1], ROWS, ROWS // 3]
        app.call("Shop", "close", [10])
    assert app.call("Shop", "contents") == [[], 0, 0]


def test_a_cascade_lets_other_calls_run(monkeypatch):
    app, polls = local_app(billing("grandchildren")), []
    app.call("Shop", "open", [1, 1, 10])
    app.call("Shop", "add", [1, 0, 2000])
    monkeypatch.setattr(pacing, "poll", lambda: polls.append(None))
    app.call("Shop", "close", [10])
    assert len(polls) >= 10
    assert app.Shop.soma_handlers["close"].method in app.Shop.soma_loops


TICKETS = """cell type Ticket { org: Int }
cell Shop {
    memory {
        orgs: Map<Int, Bool>
        tickets: Map<Int, Ticket> [versioned, references(org -> orgs, cascade)]
    }
    state flow [rows(tickets)] {
        initial: fresh
        fresh -> done
    }
    SCALE(orgs, tickets)
    on fill(count: Int) {
        orgs.set(1, true)
        for id in range(0, count) {
            tickets.set(id, { org: 1 })
            transition(id, "done")
        }
    }
    on close() { orgs.delete(1) }
    on look(id: Int) { [tickets.len, get_status(id), len(tickets.history(id))] }
}"""


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_states_end_and_versions_are_recorded(backend, monkeypatch):
    async def test():
        async with backend.deploy(TICKETS) as shop:
            await shop("fill", ROWS)
            assert await shop("look", 7) == [ROWS, "done", 1]
            monkeypatch.setattr(limits, "STRONG_ROWS", ROWS // 2)
            await shop("close")
        async with backend.deploy(TICKETS) as shop:
            assert await shop("look", 7) == [0, "fresh", 2]

    trio.run(test)


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["raft"], indirect=True)
def test_the_limit_of_the_log_names_the_cascade(backend, monkeypatch):
    async def test():
        async with backend.deploy(TICKETS) as shop:
            await shop("fill", ROWS)
            monkeypatch.setattr(limits, "STRONG_BYTES_WITH_HISTORY", 1000)
            with pytest.raises(SomaError, match=f"deletes {ROWS} rows of 'Shop.tickets'.*`each"):
                await shop("close")
            assert await shop("look", 7) == [ROWS, "done", 1]

    trio.run(test)


@pytest.mark.slow
def test_three_nodes_apply_a_cascade_that_no_other_tenant_conflicts_with(tmp_path, monkeypatch):
    scale = "scale { replicas: 3, consistency: strong }"
    spec = compiled(billing("grandchildren").replace("SCALE(orgs, accounts, usage)", scale))
    whole_tables, encode_reads = [], PendingTransaction.encode_reads

    def recording(transaction):
        encode_reads(transaction)
        whole_tables.extend(transaction.shapes)

    async def test():
        async with embedded_nodes(spec, tmp_path, 3) as nodes:
            first, *others = (Calls([node.app]) for node in nodes)
            await fill(first)
            await first("add", 1, ROWS, KEEPALIVE_ROWS)
            await first("contents")
            with monkeypatch.context() as patch:
                patch.setattr(limits, "STRONG_ROWS", ROWS)
                patch.setattr(limits, "CASCADE_PAGE_KEYS", 500)
                patch.setattr(PendingTransaction, "encode_reads", recording)
                await first("close", 10)
            assert "Shop.usage" not in whole_tables
            for shop in first, *others:
                assert await shop("contents") == [[3], 3, 1]

    trio.run(test)
