"""The specification of `Store`, which every backend passes for the consistency that it promises.

The tests use nothing but the interface. A new backend joins by adding itself to `BACKENDS`.
"""

from collections import Counter
from functools import cache
from random import Random

import pytest
import trio

from somart.core.base import limits
from somart.core.errors import NO_QUORUM, SomaError
from somart.core.jobs.history_upkeep import upkeeps_of
from somart.core.storage.cursor import Cursor, count, exists, groups
from somart.core.storage.index_questions import EntriesAmong, KeySetOf
from somart.core.storage.index_ranges import intersected, select
from somart.core.storage.indexes import index_of, keys_of
from somart.core.storage.interface import ALL, Conflict, KeyRange, Mode, RunPlan
from somart.core.storage.rows import TableEntry
from somart.core.txn.slots.slot import Slot
from somart.core.txn.transaction import CURRENT, Transaction, fetched
from tests.backends.stores.default_reads import QUESTIONS, reader_of, remove_overrides
from tests.backends.stores.engine_hosts import BACKENDS, STRONG, host_of
from tests.support.programs import compile_text
from tests.support.waiting import until

pytestmark = pytest.mark.slow

SOURCE = """cell Shop {
    memory {
        rows: Map<String, Map> [persistent]
        brief: Map<String, Int> [persistent, ttl(1h)]
        kept: Map<String, Int> [persistent, versioned]
    }
    scale { replicas: 3, SCALE, tolerance: 1 }
    on keep(n: Int) { kept.set("k", n) }
    on draw() { next_id() }
}"""
INDEXES = [index_of(text) for text in (".g:Any", ".g:Int, .n:Int desc", ".tags|items:Int")]
BY_GROUP, HIGHEST, BY_TAG = INDEXES


@cache
def compiled(scale):
    return compile_text(SOURCE.replace("SCALE", scale), path="shop.cell")


class StoreUnderTest:
    """One node's store, and the handles of the test tables in it."""

    def __init__(self, app):
        self.app, self.store, self.cell = app, app.engine, app.top_level[0]
        self.rows, self.brief = self.cell.rows.table, self.cell.brief.table
        self.log = self.cell.rows.local.log

    async def run(self, body):
        """Run `body(transaction)`, again while there is no leader yet."""
        while True:
            try:
                return await self.app.run(self.cell, False, lambda: body(CURRENT.get()))
            except SomaError as error:
                if error.kind != NO_QUORUM:
                    raise
            await trio.sleep(0.02)

    async def put(self, rows):
        await self.run(lambda transaction: write(transaction, self.rows, rows))

    async def values(self):
        return plain(await self.run(lambda transaction: transaction.scan(self.rows)))


def write(transaction, table, rows):
    for key, value in rows.items():
        transaction.write(table, key, None if value is None else TableEntry(value))


def plain(items):
    return [(key, entry.value) for key, entry in items]


def of_group(transaction, table, group=1):
    return Cursor(transaction, table, [select(BY_GROUP, [group])]).read()


def top(transaction, table, most=1):
    return Cursor(transaction, table, [select(HIGHEST, [1])], order=1).read(most)


def size_of_group(transaction, table):
    return count(transaction, table, select(BY_GROUP, [1]))


def in_pages(cursor):
    rows = []
    while not cursor.done:
        rows += cursor.read(2)
    return plain(rows)


def check_indexes(transaction, table, rows, group):
    """Compare each form of read with what it should find among `rows`."""
    matching, wanted = [one for one in rows if one[1]["g"] == group], select(BY_GROUP, [group])
    assert plain(of_group(transaction, table, group)) == matching
    assert count(transaction, table, wanted) == len(matching)
    assert exists(transaction, table, wanted) == bool(matching)
    sizes, firsts = Counter(r["g"] for _, r in rows), {r["g"]: key for key, r in reversed(rows)}
    expected = [((g,), firsts[g], sizes[g]) for g in sorted(sizes)]
    assert groups(transaction, table, select(BY_GROUP)) == expected
    distinct = groups(transaction, table, select(BY_GROUP), counted=False, most=2)
    assert [one[:2] for one in distinct] == [one[:2] for one in expected[:2]]
    ranges = [select(HIGHEST, [g], [(">", 1)]) for g in (group, 2)]
    either = [one for one in rows if one[1]["g"] in (group, 2) and one[1]["n"] > 1]
    either.sort(key=lambda one: one[1]["n"], reverse=group != 1)
    assert in_pages(Cursor(transaction, table, ranges, 1, backwards=group == 1)) == either
    tagged = [one for one in rows if group in one[1]["tags"]]
    assert in_pages(Cursor(transaction, table, [select(BY_TAG, [group])])) == tagged
    with_both = intersected(select(BY_TAG, [group]), 0, [2], [])
    keys = transaction.read_index(table, KeySetOf(with_both)).value
    assert keys == {key for key, row in tagged if 2 in row["tags"]}
    last_entries = transaction.read_index(table, EntriesAmong(wanted, 2, True, keys=keys)).value
    assert keys_of(last_entries) == [key for key, _ in reversed(matching) if key in keys][:2]


class Backend:
    """The running nodes of one backend."""

    def __init__(self, name, apps):
        self.name, self.strong = name, BACKENDS[name][1] == STRONG or "postgres" in name
        self.nodes = [StoreUnderTest(app) for app in apps]
        self.first, self.last = self.nodes[0], self.nodes[-1]

    async def reset(self, rows):
        """Replace all rows, and wait until every node has them."""
        await self.first.put({key: None for key, _ in await self.first.values()} | rows)
        await self.everywhere(sorted(rows.items()))

    async def everywhere(self, expected):
        """Strong memory shows a commit on every node at once, and other memory in the end."""
        for node in self.nodes:
            while (found := await node.values()) != expected:
                assert not self.strong, (found, expected)
                await trio.sleep(0.01)


async def point_reads_return_exact_values(backend):
    node, value = backend.first, {"z": 1, "a": 1.0, "big": 1 << 80, "list": [None, True, "1\0"]}
    await backend.reset({"a": value})
    await node.put({"__hidden": {"g": 0}})
    for reader in backend.nodes:
        found = await reader.run(lambda t, table=reader.rows: t.get(table, "a").value)
        assert repr(found) == repr(value)
    assert await node.run(lambda t: t.get(node.rows, "b")) is None
    assert await node.run(lambda t: t.get(node.rows, "__hidden").value) == {"g": 0}
    assert await node.run(lambda t: (t.keys(node.rows), t.count(node.rows))) == (["a"], 1)
    await node.put({"__hidden": None})


async def ranges_counts_and_queries_see_own_writes(backend):
    rng, node = Random(1), backend.last

    def some_rows(number):
        keys = (f"k{rng.randrange(20):02}" for _ in range(number))
        return {key: rng.choice([None, *[some_row()] * 3]) for key in keys}

    def some_row():
        tags = rng.choices(range(3), k=rng.randrange(3))
        return {"g": rng.randrange(3), "n": rng.randrange(5), "tags": tags}

    def check(transaction, rows, wanted):
        paged = in_pages(Cursor(transaction, node.rows, [wanted], backwards=wanted.last))
        assert paged == sorted(within(rows, wanted._replace(limit=None)), reverse=wanted.last)
        assert transaction.count(node.rows) == len(rows)
        assert plain(transaction.stream(node.rows)) == rows
        assert plain(transaction.scan(node.rows, wanted)) == within(rows, wanted)
        assert transaction.keys(node.rows, wanted) == [key for key, _ in within(rows, wanted)]

    stored = {key: row for key, row in some_rows(30).items() if row}
    await backend.reset(stored)
    bounds = [None, "k05", "k10", "k15"]
    for _ in range(25):
        wanted = KeyRange(rng.choice(bounds), rng.choice(bounds), rng.choice([None, 0, 1, 4]))
        wanted = rng.choice([wanted, wanted, wanted._replace(limit=3, last=True)])
        transaction = Transaction(node.app, node.store.begin(RunPlan("test", Mode.WAITING)))
        write(transaction, node.rows, own := some_rows(rng.randrange(4)))
        rows = sorted((key, row) for key, row in (stored | own).items() if row is not None)
        await fetched(check_indexes, transaction, node.rows, rows, rng.randrange(3))
        await fetched(check, transaction, rows, wanted)


def within(rows, wanted):
    after, before, limit, last, *_ = wanted
    rows = [one for one in rows if (after or "") < one[0] and (before is None or one[0] < before)]
    return rows[-limit:] if last and limit else rows[:limit]


ROWS = {key: {"g": 1 + n // 2, "n": n} for n, key in enumerate("bdfh")}
NEW = {"g": 1, "n": 9}
POINT, RANGE = False, True
VALIDATION = [
    # a read, a concurrent commit that invalidates it, one that does not, and the kind of read
    (lambda t, rows: t.get(rows, "b"), {"b": NEW}, {"d": NEW}, POINT),
    (lambda t, rows: t.get(rows, "c"), {"c": NEW}, {"e": NEW}, POINT),
    (lambda t, rows: t.get(rows, "b"), {"b": None}, {"d": None}, POINT),
    (lambda t, rows: t.count(rows), {"c": NEW}, {"b": NEW}, POINT),
    (lambda t, rows: t.keys(rows, ALL), {"b": None}, {"b": NEW}, POINT),
    (lambda t, rows: t.scan(rows, KeyRange(limit=2)), {"c": NEW}, {"e": NEW}, RANGE),
    (lambda t, rows: t.scan(rows, KeyRange("d", "f")), {"e": NEW}, {"g": NEW}, RANGE),
    (lambda t, rows: t.scan(rows, KeyRange(limit=1, last=True)), {"i": NEW}, {"g": NEW}, RANGE),
    (of_group, {"f": NEW}, {"f": {"g": 3, "n": 0}}, RANGE),
    (of_group, {"b": None}, {"h": None}, RANGE),
    (of_group, {"x": {"g": "1", "n": 0}}, {"x": {"g": 0, "n": 0}}, RANGE),
    (top, {"x": NEW}, {"b": None}, RANGE),
    (top, {"c": ROWS["d"]}, {"e": ROWS["d"]}, RANGE),
    (size_of_group, {"f": NEW}, {"h": None}, RANGE),
    (size_of_group, {"b": ROWS["h"]}, {"x": ROWS["h"]}, RANGE),
    (lambda t, rows: t.scan(rows, KeyRange("a", "g", 1, True)), {"f1": NEW}, {"e": NEW}, RANGE),
]


async def commits_after(backend, read, change):
    """Return whether a transaction commits although `change` was committed after its `read`."""
    node = backend.last
    await backend.reset(ROWS)
    # A sharded scan also asks other nodes, so it may see a row before this replica has it.
    while not await node.run(lambda t: all(t.get(node.rows, key) for key in ROWS)):
        await trio.lowlevel.checkpoint()
    transaction = Transaction(node.app, node.store.begin(RunPlan("test", Mode.WAITING)))
    await fetched(read, transaction, node.rows)
    await (backend.first if backend.strong else node).put(change)
    write(transaction, node.rows, {"z": {"g": 7, "n": 7}})
    try:
        await node.store.wait_durable(node.store.commit(transaction))
    except Conflict:
        committed = False
    else:
        committed = True
    rows = await node.values()
    assert ("z" in dict(rows)) is committed
    await backend.everywhere(rows)
    return committed


async def a_commit_validates_exactly_what_was_read(backend):
    """Without `strong` this holds within one node, and of a sharded table for single keys."""
    for read, related, unrelated, _ in VALIDATION[: 3 if backend.name == "sharded" else None]:
        assert not await commits_after(backend, read, related), related
        assert await commits_after(backend, read, unrelated), unrelated


async def a_delete_invalidates_the_readers_on_its_node(backend):
    """Of a sharded table, the node owns only some of these rows, and has no copy of the others."""
    node = backend.last
    rows = {f"fresh{number}": NEW for number in range(12 if backend.name == "sharded" else 1)}
    await backend.reset(rows)
    for key in rows:
        while not await node.run(lambda t, key=key: t.get(node.rows, key)):
            await trio.lowlevel.checkpoint()
        transaction = Transaction(node.app, node.store.begin(RunPlan("test", Mode.WAITING)))
        await fetched(transaction.get, node.rows, key)
        await node.put({key: None})
        write(transaction, node.rows, {"z": NEW})
        with pytest.raises(Conflict):
            await node.store.wait_durable(node.store.commit(transaction))
    await backend.everywhere([])


async def a_failed_transaction_leaves_nothing(backend):
    def fail(transaction):
        write(transaction, backend.first.rows, {"a": NEW, "b": None})
        raise SomaError("no")

    await backend.reset(ROWS)
    with pytest.raises(SomaError, match="no"):
        await backend.first.run(fail)
    await backend.everywhere(sorted(ROWS.items()))


async def concurrent_increments_are_all_counted(backend):
    def increment(transaction, table):
        write(transaction, table, {"n": {"g": 0, "n": transaction.get(table, "n").value["n"] + 1}})

    await backend.reset({"n": {"g": 0, "n": 0}})
    nodes = backend.nodes if backend.strong else [backend.last]
    async with trio.open_nursery() as nursery:
        for number in range(24):
            node = nodes[number % len(nodes)]
            nursery.start_soon(node.run, lambda t, table=node.rows: increment(t, table))
    await backend.everywhere([("n", {"g": 0, "n": 24})])


async def expired_rows_are_invisible(backend):
    node = backend.first

    def fill(transaction):
        now = node.store.clock()
        for key, expires in (("a", now - 1), ("b", now + 60_000), ("c", now - 1)):
            transaction.write(node.brief, key, TableEntry(1, now - 10, expires))

    def look(transaction):
        first = transaction.keys(node.brief, KeyRange(limit=1))
        found = transaction.get(node.brief, "a"), transaction.count(node.brief), first
        assert not transaction.has_writes
        return found

    await node.run(fill)
    assert await node.run(look) == (None, 1, ["b"])


async def changes_reach_the_listeners_of_all_nodes(backend):
    heard = [set() for _ in backend.nodes]
    for node, keys in zip(backend.nodes, heard, strict=True):
        node.store.watch(node.brief, lambda _table, key, keys=keys: keys.add(key))
    await backend.first.run(lambda t: write(t, backend.first.brief, {"watched": 1}))
    await until(lambda: all("watched" in keys for keys in heard))
    for node in backend.nodes:
        assert (await fetched(node.store.hints().get, node.brief, "watched")).value == 1


async def ids_are_unique_and_records_keep_their_order(backend):
    ids = [await node.app.invoke("Shop", "draw") for node in backend.nodes * 3]
    assert len(set(ids)) == len(ids)
    node = backend.first
    for number in range(4):
        await node.run(lambda t, n=number: write(t, node.log, {node.store.record_key(node.log): n}))
    assert [n for _, n in plain(await node.run(lambda t: t.scan(node.log)))] == [0, 1, 2, 3]


async def records_are_in_the_order_of_their_commits(backend):
    if not backend.strong:
        return
    node = backend.first
    slow = Transaction(node.app, node.store.begin(RunPlan("test", Mode.WAITING)))
    write(slow, node.log, {node.store.record_key(node.log): "began first"})
    await node.run(lambda t: write(t, node.log, {node.store.record_key(node.log): "began last"}))
    await node.store.wait_durable(node.store.commit(slow))
    found = await node.run(lambda t: t.scan(node.log, KeyRange(limit=2, last=True)))
    assert [value for _, value in plain(found)] == ["began last", "began first"]


async def a_row_keeps_its_newest_versions(backend):
    node = backend.first
    for number in range(9):
        await node.app.invoke("Shop", "keep", [number])
    (upkeep,) = upkeeps_of(node.app)
    await upkeep.trim_grown_rows()
    records = await node.run(lambda t: t.scan(upkeep.history.table))
    assert [entry.value.get("value", "gap") for _, entry in records] == ["gap", 5, 6, 7]


LAWS = [
    point_reads_return_exact_values,
    ranges_counts_and_queries_see_own_writes,
    a_commit_validates_exactly_what_was_read,
    a_delete_invalidates_the_readers_on_its_node,
    a_failed_transaction_leaves_nothing,
    concurrent_increments_are_all_counted,
    expired_rows_are_invisible,
    changes_reach_the_listeners_of_all_nodes,
    ids_are_unique_and_records_keep_their_order,
    records_are_in_the_order_of_their_commits,
    a_row_keeps_its_newest_versions,
]


@pytest.mark.parametrize("name", BACKENDS)
def test_the_backend_conforms_to_the_store_interface(name, request, monkeypatch):
    """The laws share one start of the backend, which takes longer than all of them."""
    monkeypatch.setattr(limits, "VERSIONS_PER_ROW", 3)
    set_up = Slot.index

    def with_indexes(slot, machine):
        set_up(slot, machine)
        if slot.name == "rows":
            for index in INDEXES:
                slot.declare(index.spec)

    monkeypatch.setattr(Slot, "index", with_indexes)
    host, scale = host_of(name, request), BACKENDS[name][1]

    async def check():
        async with host(compiled(scale)) as apps:
            for law in LAWS:
                with trio.fail_after(90):
                    await law(Backend(name, apps))

    trio.run(check)


@pytest.mark.parametrize("name", BACKENDS)
def test_the_backend_conforms_without_overrides(name, request, monkeypatch):
    defaults_used = remove_overrides(monkeypatch)
    test_the_backend_conforms_to_the_store_interface(name, request, monkeypatch)
    asked = QUESTIONS - {"fold", "entries_matching"}
    assert defaults_used[reader_of(name)] >= asked
    assert defaults_used["_OverlaidIndex"] >= asked
