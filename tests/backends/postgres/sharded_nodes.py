"""A sharded bank, and nodes for it that run in the test's process on real databases."""

from contextlib import asynccontextmanager
from functools import cache
from random import Random

import psycopg
import trio

from somart import App, SomaError
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.database_node import DatabaseSettings, store_of
from somart.postgres.sharded.resharding import Resharding
from tests.support.programs import compile_text

BANK = """
cell type User { email: String }
cell Bank {
    scale { replicas: 3, shard: accounts, lines, users, consistency: strong, tolerance: 1 }
    memory {
        accounts: Map<String, Int> [persistent]
        lines: Map<(Int, Int), Int> [persistent]
        users: Map<String, User> [persistent, unique(email)]
        fees: Map<String, Int> [persistent, reference]
        notes: Map<String, String> [persistent]
    }
    state account { initial: new  new -> open }

    on open(from: Int, to: Int) { for n in range(from, to) { accounts.set(to_string(n), 100) } }
    on activate(id: Int) {
        let fee = fees.get("open") ?? 0
        transition(to_string(id), "open")
        lines.set((id, len(lines.keys |> filter(k => k[0] == id))), fee)
        later _welcome(id)
        accounts.get(to_string(id))
    }
    on _welcome(id: Int) { lines.set((id, -1), 0) }
    on is_welcome(id: Int) { lines.get((id, -1)) != () }
    on charge(data: Map) {
        let fee = _sum(fees.values)
        accounts.set(data.id, (accounts.get(data.id) ?? 0) - fee)
    }
    on transfer(ids: List<String>) {
        for id in ids { accounts.set(id, (accounts.get(id) ?? 0) + 1) }
        accounts.set(ids[0], (accounts.get(ids[0]) ?? 0) - len(ids))
    }
    on balance(id: String) { accounts.get(id) }
    on peek(id: String) [outside] { accounts.get(id) }
    on total() { [_sum(accounts.values), len(accounts.keys)] }
    on _sum(numbers: List<Int>) {
        let sum = 0
        for number in numbers { sum += number }
        sum
    }
    on status(id: String) { get_status(id) }
    on register(id: String, email: String) { users.set(id, { email }) }
    on set_fee(name: String, fee: Int) { fees.set(name, fee) }
    on note(key: String) { notes.set(key, "x") }
    on notes_kept() { len(notes.keys) }
}
"""


@cache
def compiled(source=BANK):
    return compile_text(source, path="bank.cell")


class BankApp:
    def __init__(self, app, log):
        self.app, self.store, self.log = app, app.engine, log

    async def __call__(self, handler, *args):
        return await self.app.invoke("Bank", handler, list(args))

    def keys_in(self, name, count=1):
        """Return the first account ids that belong to a database."""
        owner = self.store.databases.placement.final.owner
        return [str(n) for n in range(100) if owner(str(n)) == name][:count]


@asynccontextmanager
async def node(urls, source=BANK, data=None, key_file=None):
    spec, log = compiled(source), []
    store = store_of(spec, DatabaseSettings(DatabaseUrl.of(urls), data, key_file, 1 << 24))
    store.notify = log.append
    with App(spec, store) as app:
        async with store.running(app.events):
            yield BankApp(app, log)


def run(test):
    async def bounded():
        with trio.fail_after(120):
            await test()

    trio.run(bounded)


async def eventually(call, *args):
    """Return the result of a call once it no longer fails."""
    while True:
        try:
            return await call(*args)
        except SomaError:
            await trio.sleep(0.05)


def sql(url, text):
    with psycopg.connect(url) as connection:
        return connection.execute(text).fetchall()


def keys_of(url, table):
    """Return the keys that a database has of one of the bank's tables."""
    named = f"(select id from soma.tables where name = 'Bank.{table}')"
    return {
        key.decode() for (key,) in sql(url, f"select key from soma.rows where table_id = {named}")
    }


def prepared(urls):
    query = "select gid from pg_prepared_xacts where database = current_database()"
    return [gid for url in urls for (gid,) in sql(url, query)]


def resharding(urls, added=()):
    return Resharding(DatabaseUrl.of(urls), [DatabaseUrl(url) for url in added], print)


@asynccontextmanager
async def traffic(nodes, accounts, busy=None):
    """Transfer and audit during the block, and then compare each account with the responses."""
    expected = {str(n): await nodes[0]("balance", str(n)) for n in range(busy or accounts)}
    done = {"transfers": 0, "audits": 0, "is_over": False}

    async def client(node, rng):
        while not done["is_over"]:
            ids = rng.sample(sorted(expected), rng.choice((2, 3)))
            await node("transfer", ids)
            for one in ids:
                expected[one] += 1 - len(ids) if one == ids[0] else 1
            assert await node("peek", str(rng.randrange(accounts))) is not None
            done["transfers"] += 1

    async def auditor(node):
        while not done["is_over"]:
            assert await node("total") == [100 * accounts, accounts]
            done["audits"] += 1
            await trio.sleep(0.05)

    async with trio.open_nursery() as nursery:
        for number, one in enumerate(nodes * 3):
            nursery.start_soon(client, one, Random(number))
        nursery.start_soon(auditor, nodes[-1])
        yield done
        done["is_over"] = True
    assert {one: await nodes[-1]("balance", one) for one in expected} == expected
