"""A query that fixes the shard key reads one database, and still sees every commit."""

from contextlib import asynccontextmanager

import psycopg
import pytest
import trio

from somac.check.storage.shard_routing import ALL, ONE, routings
from somac.load import load_text
from somart import App, SomaError
from somart.core.schema.validation import Validation
from somart.postgres.sharded.participants import DatabasePart
from somart.postgres.store.statements.handlers import HandlerStatements
from tests.backends.postgres.sharded_nodes import BankApp, compiled, node, resharding, run
from tests.support.waiting import until

pytestmark = pytest.mark.slow

CONDITION = "key == (note.org, note.id)"
RULE = f'rule "stored under its key" [proved] for (key, note) in notes {{ {CONDITION} }}'
MINE = "notes.values |> filter(n => n.org == org)"
OF_ONE_SHARD = {
    "show": "notes[(org, 1)]",
    "newest": f'{MINE} |> sort_by("id", "desc") |> take(2)',
    "count": f"len({MINE})",
    "total": f"{MINE} |> map(n => n.id) |> sum()",
    "search": f'{MINE} |> text_search("ink", "title") |> take(2)',
    "by_key": "notes.keys |> filter(k => k[0] == org) |> map(k => notes[k])",
}
OF_SEVERAL = {
    "both": "[notes[(org, 1)], notes[(org + 1, 1)]]",
    "present": "[notes.has((org, 1)), notes.has((org + 1, 1))]",
    "share": f"[len({MINE}), len(notes.values |> filter(n => n.id == 1))]",
    "size": "[notes[(org, 1)], notes.len]",
    "either": "notes.values |> filter(n => n.org == org || n.org == org + 1) |> take(9)",
    "same_id": "[notes[(org, 1)], notes.values |> filter(n => n.id == 2) |> take(9)]",
    "unsharded": "[notes[(org, 1)], names[org]]",
}
QUERIES = OF_ONE_SHARD | OF_SEVERAL
HANDLERS = "\n".join(f"on {name}(org: Int) {{ {query} }}" for name, query in QUERIES.items())
PROGRAM = f"""
cell type Note {{ org: Int, id: Int, title: String }}
cell Bank {{
    memory {{
        notes: Map<(Int, Int), Note> [persistent]
        names: Map<Int, String> [persistent]
    }}
    scale {{ replicas: 3, shard: notes, consistency: strong }}
    {RULE}
    on fill(orgs: List<Int>, id: Int) {{
        for org in orgs {{
            names.set(org, "team")
            notes.set((org, id), {{ org, id, title: "ink" }})
        }}
    }}
    on misplace(org: Int, under: Int) {{ notes.set((under, 9), {{ org, id: 9, title: "" }}) }}
    {HANDLERS}
}}
"""
ORGS = list(range(8))


async def fill(notes):
    for note in 1, 2, 3:
        await notes("fill", ORGS, note)


@asynccontextmanager
async def validated(urls):
    async with node(urls, PROGRAM) as notes:
        await fill(notes)
        validation = Validation(notes.app, notes.log.append)
        while await validation.step():
            pass
        yield notes


async def results(notes):
    return {(name, org): await notes(name, org) for name in QUERIES for org in ORGS}


def test_a_query_for_one_tenant_is_one_statement_in_its_database(shard_urls, statements):
    async def test():
        async with validated(shard_urls) as notes:
            for name, url in zip("123", shard_urls, strict=True):
                org = int(notes.keys_in(name)[0])
                for query in OF_ONE_SHARD:
                    # The first call prepares it, and any commit in the server can void it.
                    for _ in range(50):
                        statements.clear()
                        assert await notes(query, org)
                        assert set(+statements) == {url}, query
                        if statements[url] == 1:
                            break
                    assert statements[url] == 1, query

    run(test)


def test_results_equal_those_of_one_store_also_after_resharding(shard_urls):
    async def test():
        with App(compiled(PROGRAM)) as app:
            await fill(plain := BankApp(app, []))
            expected = await results(plain)
        async with validated(shard_urls[:2]) as notes:
            assert await results(notes) == expected
            await resharding(shard_urls[:2], shard_urls[2:]).run()
            assert await results(notes) == expected

    run(test)


def test_a_row_that_violates_the_rule_is_rejected_or_still_found(shard_urls):
    async def test():
        async with node(shard_urls, PROGRAM.replace(RULE, "")) as old:
            org, other = (int(old.keys_in(name)[0]) for name in "12")
            await old("misplace", org, other)
        async with validated(shard_urls) as notes:
            assert await notes("count", org) == 4
            with pytest.raises(SomaError, match="stored under its key"):
                await notes("misplace", other, org)

    run(test)


def test_a_statement_does_not_miss_a_commit_that_another_shard_shows(shard_urls, monkeypatch):
    finish, fetch = DatabasePart.finish, HandlerStatements.fetch
    is_decided, has_read = trio.Event(), trio.Event()

    async def finish_late(part, commit):
        is_decided.set()
        await has_read.wait()
        await finish(part, commit)

    async def note_read(*args):
        fetched = await fetch(*args)
        has_read.set()
        return fetched

    async def test():
        async with validated(shard_urls) as writer, validated(shard_urls) as reader:
            first, last = (int(writer.keys_in(name)[0]) for name in "13")
            monkeypatch.setattr(DatabasePart, "finish", finish_late)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(writer, "fill", [first, last], 4)
                await is_decided.wait()
                assert await reader("count", last) == 4
                monkeypatch.setattr(HandlerStatements, "fetch", note_read)
                assert await reader("count", first) == 4

    run(test)


def test_a_snapshot_is_void_if_a_prepared_transaction_has_ended_since(shard_urls):
    url = shard_urls[0]

    async def test():
        async with node(shard_urls, PROGRAM) as notes:
            query = notes.store.first.statements.placement_query
        with psycopg.connect(url, autocommit=True) as writer, psycopg.connect(url) as reader:
            await until(lambda: writer.execute(query).fetchall())
            writer.execute("begin; create table late (); prepare transaction 'late'")
            reader.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
            reader.execute("select")
            writer.execute("commit prepared 'late'")
            writer.execute("drop table late")
            assert reader.execute(query).fetchall() == []

    run(test)


@pytest.mark.parametrize(
    ("old", "new", "scope"),
    [
        ("[proved]", "[enforced]", ONE),
        (CONDITION, "key[1] == note.id && note.org == key[0]", ONE),
        ("[proved]", "", ALL),
        (CONDITION, "key == (note.id, note.org)", ALL),
        (CONDITION, "key[0] == note.org || note.id == 0", ALL),
        ("in notes", "in notes where note.id > 0", ALL),
    ],
)
def test_the_verdict_needs_a_rule_for_all_rows(old, new, scope):
    program = load_text(PROGRAM.replace(old, new), "notes.cell").program
    assert {routing.name: routing.scope for routing in routings(program)}["newest"] == scope
