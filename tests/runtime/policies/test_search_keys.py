"""A search finds its keys first. It equals naive evaluation, and loads only the rows it needs."""

from contextlib import asynccontextmanager
from functools import cache
from itertools import product
from random import Random

import psycopg
import pytest
import trio

from somart import App, SomaError
from somart.core.backends.tables import intersection, key_sets
from somart.core.backends.tables.indexes import TableIndex
from somart.core.base import limits
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.core.model.query_plan import Plan
from somart.core.queries.search_keys import KeyOrder
from somart.core.storage.index_ranges import IndexRange, IndexUnusable
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT
from somart.core.values.search_words import TextSearch
from somart.postgres.store.administration.maintenance import Maintenance
from somart.postgres.store.cached.ranges import KeySetRead
from somart.postgres.store.layout.table import PostgresTable
from somart.postgres.store.statements.handlers import HandlerStatements
from tests.backends.stores.default_reads import reader_of, remove_overrides
from tests.backends.stores.engine_hosts import on_postgres
from tests.runtime.policies.read_programs import naive
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled

pytestmark = pytest.mark.slow

MINE = 'notes.values |> filter(n => n.org == 1) |> text_search(q, "title")'
NEWEST = 'sort_by("id", "desc")'
PAGE = "drop(skip) |> take(3) |> map(n => n.id)"
HANDLERS = {
    "newest": f"let rows = {MINE}\n return [len(rows), rows |> {NEWEST} |> {PAGE}]",
    "oldest": f"{MINE} |> {NEWEST} |> reverse() |> {PAGE}",
    "tied": f'{MINE} |> sort_by("size", "desc") |> {PAGE}',
    "tied_backwards": f'{MINE} |> sort_by("size") |> {PAGE}',
    "truncated": f'{MINE} |> sort_by("title") |> {PAGE}',
    "ranked": f"{MINE} |> {PAGE}",
    "best_of_newest": f'{MINE} |> {NEWEST} |> take(9) |> text_search(q, "title") |> {PAGE}',
    "filtered": f"{MINE} |> filter(n => n.id % 4 != skip) |> {NEWEST} |> {PAGE}",
    "first_tied": f'first({MINE} |> sort_by("org", "desc") |> map(n => n.id))',
    "any_small": f"{MINE} |> any(n => n.size == 3)",
    "twice": f'{MINE} |> text_search("ink", "title") |> len()',
    "merged": f"""let rows = notes.values |> filter(n => contains([1, 2], n.org))
        |> text_search(q, "title")
        return [len(rows), rows |> sort_by("size", "desc") |> {PAGE}]""",
    "guarded": f"""let rows = drafts.values |> text_search(q, "title")
        return [len(rows), rows |> {NEWEST} |> {PAGE}]""",
    "written": """let before = newest(q, skip)
        notes.set(500, { id: 500, org: 1, size: 0, title: "{q} contract" })
        notes.set(501, { id: 501, org: 1, size: 0, title: "the" })
        notes.set(1, { id: 502, org: 1, size: 0, title: "other" })
        notes.delete(2)
        fail(409, "{[before, newest(q, skip), tied(q, skip)]}")""",
}
SEARCHES = "\n".join(f"on {name}(q: String, skip: Int) {{ {x} }}" for name, x in HANDLERS.items())
PROGRAM = f"""
cell type Note {{ id: Int, org: Int, size: Int, title: String }}
cell A {{
    SCALE(notes)
    memory {{
        notes: Map<Int, Note> [persistent, ttl(1h)]
        drafts: Map<Int, Note> [persistent]
        members: Map<(Int, String), Bool> [persistent]
    }}
    policy "members" for n in notes {{ members.has((n.org, caller.user)) }}
    policy "by row" for n in drafts {{ n.id % 3 != len(caller.user) - 3 }}
    on fill(rows: List) {{
        members.set((1, "ann"), true)
        for row in rows {{ notes.set(row[0], row[1])  drafts.set(row[0], row[1]) }}
    }}
    on fragile(q: String, skip: Int) {{
        drafts.values |> text_search(q, "title") |> filter(n => idiv(99, n.id - skip) != 0)
            |> {NEWEST} |> take(3) |> map(n => n.id)
    }}
    on claim(q: String, id: Int) {{
        if len({MINE}) == 0 {{ notes.set(id, {{ id, org: 1, size: 0, title: q }}) }}
    }}
    {SEARCHES}
}}
"""
LONG = "x" * 300
WORDS = ["contact", "contract", "cost", "ink", "03-04", "04-03", "東京都", "東京 京都"]
CALLS = [("c", 0), ("the con", 7), ("rare the c", 1), ("03-04", 1), ("東京都", 0), ("x", 2)]
CALLS += [(f"{LONG}a the", 0), (f"{LONG}b", 0), ("🎉", 1), ("c++", 0), ("the cont", 25)]
ANN = Identity("ann", (), {})
ROWS = 90
EXPIRED = 4, 43


def notes():
    """Return keys with their rows. The ids are in another order than the keys."""
    rng, rows = Random(0), []
    for key in range(ROWS):
        words = [LONG + rng.choice("abcd")] if key % 4 == 0 else []
        words += ["the", *rng.sample(WORDS, rng.randrange(1, 5))]
        if key % 13 == 4:
            words.append("rare")
        if key % 7 == 1:
            words.append("C++ 🎉")
        row = {"id": key * 37 % ROWS, "org": 1 if key % 5 else 2, "size": rng.randrange(12)}
        rows.append([key, row | {"title": " ".join(words)}])
    return rows


async def outcome(app, name, args, caller=ANN):
    try:
        return await app.invoke("A", name, list(args), caller=caller)
    except SomaError as error:
        return error.message


async def outcomes(app, names):
    results = {call: await outcome(app, *call) for call in product(names, CALLS)}
    return results | {args: await outcome(app, "merged", args, SYSTEM) for args in CALLS[:2]}


async def in_memory(source, rows, read):
    with App(compiled(source.replace("SCALE(notes)", ""))) as app:
        await app.invoke("A", "fill", [rows], caller=SYSTEM)
        return await read(app)


@cache
def expected(names):
    async def read(app):
        for key in EXPIRED:
            await app.run(app.A, False, write, [app.A.notes.table, str(key), None])
        return await outcomes(app, names)

    return trio.run(in_memory, naive(PROGRAM), notes(), read)


def write(table, key, entry):
    CURRENT.get().write(table, key, entry)


async def expire_some(app):
    rows = notes()
    for key in EXPIRED:
        expired = TableEntry(rows[key][1], 1, 2)
        await app.run(app.A, False, write, [app.A.notes.table, str(key), expired])


@pytest.fixture(autouse=True)
def _small_limits(monkeypatch):
    """Let a few rows reach the ways of reading both rare and common words."""

    async def idle(*_):
        await trio.sleep_forever()

    monkeypatch.setattr(limits, "SEARCH_RARE_ENTRIES", 12)
    monkeypatch.setattr(limits, "SEARCH_TEST_ENTRIES", 2)
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 32)
    monkeypatch.setattr(key_sets, "_ENTRIES_PER_ROW", 2)
    monkeypatch.setattr(Maintenance, "run", idle)  # it would remove expired and pending rows


@asynccontextmanager
async def filled(backend):
    source = PROGRAM.replace("SCALE(notes)", "SCALE()") if backend.name == "postgres" else PROGRAM
    async with backend.deploy(source) as version:
        await version.app.invoke("A", "fill", [notes()], caller=SYSTEM)
        await expire_some(version.app)
        yield version.app


async def planned(backend, names, prepare=lambda: None):
    async with filled(backend) as app:
        prepare()
        return await outcomes(app, names)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_compiled_equals_naive(backend):
    assert trio.run(planned, backend, HANDLERS) == expected(tuple(HANDLERS))


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_compiled_equals_naive_without_overrides(backend, monkeypatch):
    monkeypatch.setattr(intersection, "probe_sizes", lambda _: [2, 8, 32])  # as for many rows
    defaults_used = remove_overrides(monkeypatch)
    test_compiled_equals_naive(backend)
    assert defaults_used[reader_of(backend.name)] >= {"key_set", "entries_among"}


@pytest.mark.parametrize("has_words", [True, False], ids=["words", "order"])
@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_compiled_equals_naive_while_one_index_is_incomplete(backend, has_words, monkeypatch):
    names, source = ("newest", "written"), TableIndex.source

    def partly_built(local):
        if local.index.has_items == has_words:
            raise IndexUnusable
        return source(local)

    def prepare():
        monkeypatch.setattr(TableIndex, "source", partly_built)
        monkeypatch.setattr(PostgresTable, "has_complete", lambda _, x: x.has_items != has_words)
        monkeypatch.setattr(PostgresTable, "awaits", lambda *_: False)

    wanted = expected(names)
    assert trio.run(planned, backend, names, prepare) == wanted


PENDING = "key like '1%' or key = '43'"
UNKNOWN_INDEX = f"""select soma.note_writes(array_agg(table_id), array_agg(key),
    array(select id from soma.indexes where definition {{}} '%word%')) from soma.rows
    where {PENDING}"""
UNINDEXED_WRITES = {
    "all": f"update soma.rows set value = value where {PENDING}",
    "words": UNKNOWN_INDEX.format("not like"),
    "order": UNKNOWN_INDEX.format("like"),
}


@pytest.mark.parametrize("write", UNINDEXED_WRITES.values(), ids=UNINDEXED_WRITES)
@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
def test_rows_that_sql_has_written_are_found_before_they_are_indexed(backend, write):
    def prepare():
        with psycopg.connect(backend.urls) as link:
            link.execute(write)
            assert link.execute("select from soma.entries where get_byte(entry, 8) = 0").rowcount

    assert trio.run(planned, backend, ["newest"], prepare) == expected(("newest",))


FAULTS = {
    "ties end at the page": ("tied", KeyOrder, "_rank", lambda _, __, entry: entry),
    "a filter is skipped": ("filtered", Plan, "tests_only_words", lambda *_: True),
    "every own write matches": ("written", IndexRange, "is_in_key_set", lambda *_: True),
}


@pytest.mark.soak
@pytest.mark.parametrize("fault", FAULTS.values(), ids=FAULTS)
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_the_law_finds_planted_faults(backend, fault, monkeypatch):
    wanted = expected(fault[:1])
    monkeypatch.setattr(*fault[1:])
    assert trio.run(planned, backend, fault[:1]) != wanted


@pytest.mark.parametrize("is_indexed", [True, False])
def test_hidden_rows_change_no_result_and_no_error(is_indexed, monkeypatch):
    if not is_indexed:
        monkeypatch.setattr(TableIndex, "build_some", lambda _: False)

    async def of_notes(app):
        await expire_some(app)
        names = [name for name in HANDLERS if name != "guarded"]
        return [await outcome(app, *call) for call in product(names, CALLS[:4])]

    async def of_drafts(app):
        calls = product(["guarded", "fragile"], product(["c", "rare"], [1, *range(70, ROWS)]))
        return [await outcome(app, *call) for call in calls]

    for read, is_visible in (of_notes, lambda x: x["org"] == 1), (of_drafts, lambda x: x["id"] % 3):
        visible = [pair for pair in notes() if is_visible(pair[1])]
        results = trio.run(in_memory, PROGRAM, notes(), read)
        assert results == trio.run(in_memory, PROGRAM, visible, read)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_only_the_rows_and_scores_that_matter_are_computed(backend, monkeypatch):
    scored = []
    monkeypatch.setattr(TextSearch, "score", lambda _, values: scored.append(values) or 0)

    async def work(app, name, skip, caller=SYSTEM):
        scored.clear()
        with call_scope("A", name, PYTHON, caller) as call:
            await app.run(app.A, True, getattr(app.A, name), ["c", skip])
        return call.rows_read, len(scored)

    async def main():
        async with filled(backend) as app:
            total, _ = await outcome(app, "newest", ["c", 0])
            assert total > 40
            assert await work(app, "newest", 0) == (3, 0)
            assert await work(app, "newest", 30) == (3, 0)
            assert await work(app, "ranked", 0) == (total, total)
            assert await work(app, "best_of_newest", 0) == (9, 9)
            for name, caller in ("newest", ANN), ("filtered", SYSTEM):
                rows, scores = await work(app, name, 0, caller)
                assert rows < 12
                assert scores == 0

    trio.run(main)


@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
def test_the_database_counts_and_pages_many_keys_without_sending_them(backend, monkeypatch):
    receive = KeySetRead.receive
    unlisted = []

    def record(read, *result):
        receive(read, *result)
        unlisted.append(read.unlisted_keys)

    async def main():
        async with filled(backend) as app:
            for args in ("c", 0), ("c", 35), ("the con", 10):
                unlisted.clear()
                total, page = await outcome(app, "newest", args)
                assert set(unlisted) == {total}
                assert len(page) == 3

    monkeypatch.setattr(KeySetRead, "receive", record)
    monkeypatch.setattr(HandlerStatements, "handler", lambda *_: None)  # as if it wrote
    trio.run(main)


@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
def test_one_statement_serves_a_page_and_its_total_for_any_number_of_matches(backend, monkeypatch):
    pages = [*CALLS[:2], CALLS[-1], ("rare the c", 0), ("rare", 0), ("none", 0)]
    calls = list(product(["newest", "oldest"], pages))
    calls += product(["tied", "first_tied", "any_small", "ranked"], pages[3:])

    async def results(app):
        return [await outcome(app, *call) for call in calls]

    async def of_naive(app):
        for key in EXPIRED:
            await app.run(app.A, False, write, [app.A.notes.table, str(key), None])
        return await results(app)

    async def main():
        async with filled(backend) as app:
            monkeypatch.setattr(KeySetRead, "__init__", None)  # any further step would fail
            return await results(app)

    assert trio.run(main) == trio.run(in_memory, naive(PROGRAM), notes(), of_naive)


@pytest.mark.parametrize("backend", ["postgres", "shards"], indirect=True)
def test_of_concurrent_calls_that_find_nothing_only_one_writes(backend):
    shard = "shard: notes, " if backend.name == "shards" else ""
    source = PROGRAM.replace("SCALE(notes)", f"scale {{ replicas: 1, {shard}consistency: strong }}")

    async def main():
        async with on_postgres(backend.urls)(compiled(source)) as apps:
            for first, query in (0, "one"), (10, "two words"):
                async with trio.open_nursery() as nursery:
                    for key in range(first, first + 6):
                        nursery.start_soon(outcome, apps[key % 2], "claim", [query, key], SYSTEM)
                total, _ = await outcome(apps[0], "newest", [query, 0], SYSTEM)
                assert total == 1

    trio.run(main)


def test_explain_names_the_form_of_each_search(soma_on):
    manifest = '[package]\nname = "app"\n'
    output = soma_on(PROGRAM.replace("SCALE(notes)", ""), "explain", manifest=manifest).out
    for form in (
        "counts them without loading a row",
        "orders them by id desc to load only the page",
        "loads matches by id desc until a filter has passed the page",
        "loads each match once, for a policy",
        "loads each match once, to rank or sort it",
    ):
        assert f"intersecting the keys of the words, and {form}\n" in output
