"""Reports run in the store, and give what they would for a copy of the rows."""

from functools import cache, partial
from random import Random

import pytest
import trio

from somart import App, StandaloneEngine
from somart.core.storage import index_expressions
from somart.core.storage.indexes import Index, index_of
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT
from tests.backends.stores.default_reads import reader_of, remove_overrides
from tests.backends.stores.engine_hosts import BACKENDS, host_of, run
from tests.backends.stores.query_programs import call, loaded
from tests.support.programs import compile_program

pytestmark = pytest.mark.slow

REPORTS = [
    'agg("status", "price:sum", "price:max", "price:min", "at:max", "count:avg")',
    'agg("note", "status", "count:sum")',
    'filter(r => r.at >= since && r.note != "a") |> agg("status", "price:avg")',
    "filter(r => r.status != New && r.count != ()) |> sum_by(r => r.price * (r.count ?? 1))",
    'agg(r => { month: format_time(r.at, "Asia/Tokyo", "%Y-%m") }, "price:sum")',
    'map(r => { year: date_parts(r.at + 1d).year, p: r.price }) |> agg("year", "p:sum")',
    "sum_by(r => if r.status == Paid { r.price } else { 0 })",
    'filter(r => r.note == "none") |> avg_by("price")',
    'filter(r => r.note == "a" || r.note == "" || r.note == "a") |> sum_by("price")',
    'filter(r => r.at >= since && r.price > 0) |> agg("status", "count")',
    'map(r => { ...r, twice: r.price * 2 }) |> filter(r => r.note == "a") |> max_by("twice")',
    "count(r => date(r.at) == date(since))",
    'filter(r => r.note > "") |> agg(r => ({}), "price:sum", "count:avg", "at:max")',
]
PROGRAM = """
cell type Status { variants { New, Paid [was Settled], Sent } }
cell type Row {
    status: Status, price: Decimal [was cost], count: Int?, at: DateTime, note: String
}
cell Shop {
    memory { rows: Map<String, Row> [persistent PROPERTIES] }
    SCALE
    on put(n: Int, note: String) {
        rows.set("k|{n % 60}", {
            status: [New, Paid, Sent][n % 3], count: if n % 4 == 0 { () } else { n - 9 }, note,
            price: decimal(["0.10", "0.1", "-3", "12345678901234567890123456789.015"][n % 7 % 4]),
            at: datetime(1700000000000 + n * 99000000),
        })
    }
    on fill() { for n in range(0, 60) { put(n, ["a", "é|,%41\\\\", ""][n % 5 % 3]) } }
    on total() { rows.values |> sum_by("count") }
    on spend(n: Int) { if total() < 1 { put(n, "") } }
    HANDLERS
}"""
SINCE = "2023-12-01T00:00:00.000Z"


def source(scale="", properties="", reports=REPORTS):
    handlers = "".join(
        f"on q{at}(since: DateTime) {{ rows.values |> {report} }}\n"
        f"on naive{at}(since: DateTime) {{ (rows.values + []) |> {report} }}\n"
        for at, report in enumerate(reports)
    )
    text = PROGRAM.replace("HANDLERS", handlers).replace("PROPERTIES", properties)
    return text.replace("SCALE", scale and f"scale {{ replicas: 3, {scale}, tolerance: 1 }}")


@cache
def compiled(text):
    return compile_program(loaded(text))


def spec_for(backend, *args):
    return compiled(source(BACKENDS[backend][1].replace(", brief, kept", ""), *args))


async def compare(app, most_rows, writes=()):
    async def body(cell):
        for write in writes:
            await call(cell, "put", *write)
        for at, report in enumerate(REPORTS):
            before = CURRENT.get().rows_read
            result = await call(cell, f"q{at}", SINCE)
            assert CURRENT.get().rows_read - before <= most_rows, report
            assert repr(result) == repr(await call(cell, f"naive{at}", SINCE)), report

    await app.run(app.cells["Shop"], True, partial(body, app.cells["Shop"]))


@pytest.mark.parametrize("backend", ["memory", "sqlite", "raft-1", "postgres", "postgres-shards"])
def test_folds_read_no_rows_and_see_own_writes(backend, request):
    async def test(calls):
        await compare(calls.apps[0], 1)
        await calls.at(0, "fill")
        await compare(calls.apps[0], 12)
        await compare(calls.apps[0], 12, [(61, "new"), (62, "a")])
        await calls.at(0, "put", 63, "too long for an entry" * 70)
        await compare(calls.apps[0], 130)

    run(host_of(backend, request), spec_for(backend), test, seconds=120)


@pytest.mark.parametrize("backend", ["memory", "sqlite", "raft-1", "postgres", "postgres-shards"])
def test_folds_are_the_same_without_overrides(backend, request, monkeypatch):
    defaults_used = remove_overrides(monkeypatch)
    test_folds_read_no_rows_and_see_own_writes(backend, request)
    assert "fold" in defaults_used[reader_of(backend)] & defaults_used["_OverlaidIndex"]


@pytest.mark.parametrize("backend", ["sqlite", "postgres"])
def test_a_fold_leaves_out_expired_rows(backend, request):
    async def test(calls):
        await calls.at(0, "put", 10, "")
        while await calls.at(0, "naive0", SINCE):  # noqa: ASYNC110
            await trio.sleep(0.02)
        assert await calls.at(0, "total") == 0

    run(host_of(backend, request), spec_for(backend, ", ttl(200ms)", REPORTS[:1]), test)


@pytest.mark.parametrize("backend", ["raft-3", "postgres"])
def test_a_fold_prevents_write_skew(backend, request):
    async def test(calls):
        async with trio.open_nursery() as nursery:
            for number in range(11, 41, 2):
                nursery.start_soon(calls, "spend", number)
        assert [group["count"] for group in await calls("naive0", SINCE)] == [1]

    run(host_of(backend, request), spec_for(backend, "", REPORTS[:1]), test)


def test_a_fold_includes_the_rows_of_a_writer_without_its_index(database_url, request):
    psycopg = pytest.importorskip("psycopg")

    async def test(calls):
        await calls.at(0, "fill")
        with psycopg.connect(database_url, autocommit=True) as connection:
            connection.execute("update soma.rows set version = version where key like 'k|1%'")
        await compare(calls.apps[0], 12)

    run(host_of("postgres", request), spec_for("postgres"), test)


def test_stored_indexes_are_rebuilt_when_the_builtins_change(tmp_path, monkeypatch):
    for number, revision in enumerate(["1", "1", "2"], 70):
        monkeypatch.setattr(index_expressions, "REVISION", revision)
        with App(compiled(source()), StandaloneEngine(tmp_path, cache=0)) as app:
            app.call("Shop", "fill")
            app.call("Shop", "put", (number, "b"))
            trio.run(compare, app, 12)
        monkeypatch.setattr("somart.core.backends.sqlite.index_tables.index_of", uncached_index)


def uncached_index(text):
    """Parse an index as a new process would, which may fail."""
    return Index(text) and index_of(text)


def test_generated_encoders_agree_with_the_general_one():
    rng = Random(0)
    values = [None, True, 0, -1, 10, 10**13, 10**40, 1.5, "", "7", "a\0\1", "\ud800", []]
    values += ["😀" * 63, "😀" * 64, "x" * 300]
    for _ in range(60):
        types = (rng.choice(["Int", "String", "Any"]) + rng.choice(["", " desc"]) for _ in "ab")
        index = Index(".a:{}, .b:{}, |key|int:Int".format(*types))
        for value in values:
            key, row = str(rng.randint(-9, 99)), {"a": value, "b": rng.choice(values)}
            [encoded], flags = index._index_keys(key, TableEntry(row), None)
            assert index._encode(key, row) == (encoded, flags)
