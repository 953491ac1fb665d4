"""Independent reads share round trips, and give what evaluating them one by one gives."""

from random import Random

import pytest

from somart import App, SomaError
from somart.core.base import limits
from somart.postgres.store.reads.fetcher import Fetcher
from tests.backends.postgres.sharded_nodes import compiled, node, run, sql

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("stepwise")]

PROGRAM = """
cell Bank {
    scale { replicas: 3, shard: rows, likes, consistency: strong, tolerance: 1 }
    memory {
        rows: Map<String, Map> [persistent]
        likes: Map<(Int, Int), Bool> [persistent]
    }
    state life { initial: open  open -> sent }
    on fill() {
        for i in range(0, 200) {
            rows.set(i, { n: i, next: i + 100 })
            rows.set("k{i}", { n: i })
            likes.set((i % 50, i), true)
            if i % 3 == 0 { transition(i, "sent") }
        }
    }
    on _key(i: Int) { "k{i}" }
    on _n(i: Int) {
        let row = rows.get(i)
        require row != () else 404 "no row {i}"
        row.n
    }
    on _card(i: Int) { [likes.keys |> count(k => k[0] == i), _n(i), get_status(i)] }
    on _bump(i: Int, by: Int) { rows.set(_key(i), { n: (rows.get(_key(i))?.n ?? 0) + by }) }
    HANDLERS
}
"""
CASES = {  # with the round trips for 60 uncached rows
    "ids |> map(i => _n(i))": 1,
    "ids |> map(i => _n(rows.get(i)?.next ?? -1))": 2,
    "ids |> filter(i => _n(i) % 2 == 0)": 1,
    "ids |> count(i => likes.has((i, i)))": 1,
    "ids |> sort_by(i => 0 - _n(i))": 1,
    "ids |> find(i => _n(i) > 10)": 1,
    "ids |> any(i => _n(_n(i) + 100) > 170)": 4,
    "ids |> all(i => _n(i) < 150)": 2,
    "ids |> map(i => [i, i + 100] |> map(j => _n(j)))": 1,
    "ids |> map(i => [i + 100, i] |> find(j => _n(j) > 120))": 1,
    "ids |> map(i => try { _n(i * 4) })": 1,
    "ids |> map(i => _card(i))": 1,
    "ids |> map(i => { a: rows.get(i), b: rows.get(_key(i)), i })": 1,
    "let f = i => _n(i)\n ids |> map(f)": 1,
    "ids |> reduce(0, (acc, val) => acc + _n(val))": 1,
    "ids |> map(i => _bump(i, 1))\n ids |> map(i => rows.get(_key(i)))": 1,
    "let sum = 0\n for i in ids { sum += _n(i)\n _bump(i, sum) }\n sum": 1,
    'for i in sort(ids, "desc") { let j = i + 1\n if _n(i) > 5 { _bump(j, 1) } }\n _n(0)': 2,
    "for i in ids { if _n(i) > 50 { return i } }": 2,
    'for i in sort(ids) { if get_status(i) == "open" { transition(i, "sent") } }': 1,
    "each 100 k in rows.keys |> take(60) { rows.get(k) }": 2,
    "_card(_n(ids[0]) + 1)": 2,
}
SOURCE = PROGRAM.replace(
    "HANDLERS", "\n".join(f"on h{n}(ids: List) {{\n{text}\n}}" for n, text in enumerate(CASES))
)
UNSHARDED = SOURCE.replace("shard: rows, likes, ", "")


def holds_data(table):
    """Return whether a table is the program's own, unlike that of the migration fence."""
    return any(word in table.name for word in ("rows", "likes", "life"))


@pytest.fixture
def statements(monkeypatch):
    """The number of keys and ranges in each statement that reads a handler's data."""
    sizes, read = [], Fetcher._read

    async def counted(self, requests, use):
        tables = [row[0] for one in requests for row in set(one.rows)]
        tables += [wanted.tables[0] for one in requests for wanted in one.ranges]
        if size := sum(map(holds_data, tables)):
            sizes.append(size)
        await read(self, requests, use)

    monkeypatch.setattr(Fetcher, "_read", counted)
    return sizes


def forget_rows(one, keep=lambda: False):
    cache = getattr(one.store, "databases", None) or one.store.first
    for row in list(cache.node.cache.rows):
        if holds_data(row[0]) and not keep():
            cache.node.cache.forget(row)


async def outcome(app, handler, *args):
    try:
        return await app.invoke("Bank", handler, list(args))
    except SomaError as error:
        return "error", str(error)


def test_round_trips_do_not_grow_with_the_items(database_url, statements):
    async def test():
        async with node([database_url], UNSHARDED) as one:
            await one("fill")
            sent, reported = {}, {}
            for n, text in enumerate(CASES):
                forget_rows(one)
                statements.clear()
                await one(f"h{n}", list(range(60)))
                sent[text] = len(statements)
                reported[text] = one.app.call_metrics.handlers["Bank", f"h{n}"].round_trips
            assert sent == CASES
            # A step of `each` reads the migration fence in a statement of its own.
            assert reported == {text: n + text.startswith("each") for text, n in CASES.items()}

    run(test)


@pytest.mark.parametrize("databases", [1, 3])
def test_results_and_errors_are_those_of_sequential_evaluation(shard_urls, databases, monkeypatch):
    source, rng = SOURCE if databases > 1 else UNSHARDED, Random(databases)

    async def test():
        async with node(shard_urls[:databases], source) as one:
            with App(compiled(source)) as local:
                assert await one("fill") == await outcome(local, "fill")
                for size in (10, 10, 1000, 1000):
                    monkeypatch.setattr(limits, "READ_BATCH_ITEMS", size)
                    for n, text in enumerate(CASES):
                        ids = rng.choices(range(rng.choice([90, 230])), k=rng.randrange(25))
                        forget_rows(one, lambda: rng.random() < 0.5)
                        expected = await outcome(local, f"h{n}", ids)
                        assert await outcome(one.app, f"h{n}", ids) == expected, (text, ids)

    run(test)


def test_batches_are_bounded_also_when_nested(database_url, statements, monkeypatch):
    async def test():
        async with node([database_url], UNSHARDED) as one:
            await one("fill")
            monkeypatch.setattr(limits, "READ_BATCH_ITEMS", 20)
            for handler, batches in (("h0", 3), ("h8", 6), ("h14", 3)):
                forget_rows(one)
                statements.clear()
                await one(handler, list(range(60)))
                assert statements == [20] * batches

    run(test)


def test_a_damaged_row_fails_only_the_item_that_reads_it(database_url):
    async def test():
        async with node([database_url], UNSHARDED) as one:
            await one("fill")
            sql(database_url, "update soma.rows set value = '{' where key = '8' returning 1")
            for handler in ("h5", "h18"):
                forget_rows(one)
                assert await one(handler, [1, 70, 8]) == 70
                with pytest.raises(SomaError, match="damaged"):
                    await one(handler, [1, 8, 70])

    run(test)


def test_a_fetch_confirms_the_cached_rows_that_were_read_before_it(database_url, monkeypatch):
    handlers = """on both() { [rows.get("k1").n, likes.keys |> count(k => k[0] == 1)] }
        on like() { _bump(1, 1)\n likes.set((1, 999), true) }"""
    source = PROGRAM.replace("HANDLERS", handlers).replace("shard: rows, likes, ", "")

    async def test():
        async with node([database_url], source) as first, node([database_url], source) as other:
            await first("fill")
            with monkeypatch.context() as patch:
                patch.delattr(first.store.first.fetcher, "_validations")  # it must not validate
                assert await first("both") == [1, 4]
            await other("like")
            assert await first("both") == [2, 5]

    run(test)
