"""Small programs, and nodes that run them on PostgreSQL inside the test's process."""

from contextlib import asynccontextmanager
from functools import cache

import psycopg
import trio

from somac.load import load_text
from somac.manifest import Manifest, PackageSection
from somart import App
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.administration.index_maintenance import IndexMaintenance
from somart.postgres.store.store import PostgresStore
from tests.support.programs import compile_program

SCALE = "scale { replicas: 3, consistency: strong, tolerance: 1 }"


@cache
def compiled(body, name="shop", types=""):
    loaded = load_text(f"{types}cell Shop {{\n{body}\n{SCALE}\n}}", "shop.cell")
    assert loaded.program is not None, loaded.diagnostics
    manifest = Manifest(package=PackageSection(name=name))
    return compile_program(loaded.program, manifest)


class ShopApp:
    def __init__(self, app):
        self.app, self.store = app, app.engine

    async def __call__(self, handler, *args):
        return await self.app.invoke("Shop", handler, list(args))


@asynccontextmanager
async def node(url, body, types="", **options):
    spec = compiled(body, types=types)
    with App(spec, PostgresStore(spec, DatabaseUrl(url), **options)) as app:
        async with app.engine.running(app.events):
            yield ShopApp(app)


def run(test):
    async def bounded():
        with trio.fail_after(120):
            await test()

    trio.run(bounded)


async def together(calls):
    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(*call)


def sql(url, text):
    with psycopg.connect(url) as connection:
        return connection.execute(text).fetchall()


def counted(monkeypatch, owner, name):
    """Return a list that gets the result of each call of a method."""
    calls, method = [], getattr(owner, name)

    def counting(*args, **named):
        calls.append(result := method(*args, **named))
        return result

    monkeypatch.setattr(owner, name, counting)
    return calls


ROWS = """
memory { rows: Map<String, Map> [persistent] }
state flow { initial: fresh  fresh -> paid  paid -> sent }
on put(key: String, row: Map) { rows.set(key, row) }
on fill(n: Int) { for i in range(0, n) { rows.set("k{i}", { id: "k{i}", g: i % 3, n: i }) } }
on drop(key: String) { rows.delete(key) }
on move(key: String, to: String) { transition(key, to) }
on of(g: Any) { rows.values |> filter(r => r.g == g) }
"""
QUERIES = """
on above(n: Any) { rows.values |> filter(r => r.n > n) }
on some(n: Any) { rows.values |> filter(r => r.n >= n && r.n < 7) |> take(2) }
on top(g: Any) { rows.values |> filter(r => r.g == g) |> sort_by("n", "desc") |> take(3) }
on low(n: Any) { rows.values |> filter(r => r.n > n) |> sort_by("n") |> take(2) }
on having(s: Any) { rows.values |> filter(r => get_status(r.id) == s) }
on both(s: Any) { rows.values |> filter(r => r.g == 1 && get_status(r.id) == s) }
"""

BANK = """
memory {
    accounts: Map<String, Int> [persistent]
    seen: Map<String, Int> [local]
}
on add(key: String) { accounts.set(key, (accounts.get(key) ?? 0) + 1) }
on get(key: String) { accounts.get(key) }
on add_slowly(key: String) {
    let before = accounts.get(key) ?? 0
    sleep(30)
    accounts.set(key, before + 1)
}
on add_both(key: String) {
    seen.set(key, (seen.get(key) ?? 0) + 1)
    accounts.set(key, (accounts.get(key) ?? 0) + 1)
}
on both(key: String) { [accounts.get(key) ?? 0, seen.get(key) ?? 0] }
on store_size() { accounts.set("size", accounts.len) }
on move(a: String, b: String) {
    accounts.set(a, (accounts.get(a) ?? 0) - 1)
    accounts.set(b, (accounts.get(b) ?? 0) + 1)
}
on audit(n: Int) {
    let total = 0
    for i in range(0, n) {
        total += accounts.get("{i}") ?? 0
        sleep(2)
    }
    total
}
on guess(key: String) {
    let found = try { accounts.get(key) }
    seen.set(key, 1)
}
on look(a: String, b: String) [outside] {
    let first = accounts.get(a) ?? 0
    first + (accounts.get(b) ?? 0)
}
on draw(ok: Bool) {
    let id = next_id()
    require ok else 400 "no"
    id
}
"""


def maintenance(one):
    database = one.store.first
    return IndexMaintenance(database.pool, database.tables, database.reload)


async def build(one):
    for _ in range(2):  # the first round may only add an index
        await one.store.first.reload()
        while await maintenance(one).build():
            pass
