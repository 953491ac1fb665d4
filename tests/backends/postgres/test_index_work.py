"""How much a commit, a step of a build and a restore write to the indexes on PostgreSQL."""

import subprocess
from contextlib import asynccontextmanager
from functools import partial

import psycopg
import pytest

from somart.core.backends.backup_file import BackupReader
from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.node.database_url import DatabaseUrl
from somart.postgres import operator_entry
from somart.postgres.store.administration import index_maintenance
from somart.postgres.store.connections.connection import Connection
from somart.postgres.store.layout.table import PostgresTable
from tests.backends.postgres.shop_nodes import counted, node, run, sql
from tests.support.commands import python_module

pytestmark = pytest.mark.slow

TYPES = "cell type Note { body: String, views: Int }\n"
NOTES = """
memory { notes: Map<String, Note> [persistent] }
on put(key: String, body: String) { notes.set(key, { body, views: 0 }) }
on view(key: String) {
    let note = notes[key] ?? { body: "", views: 0 }
    notes.set(key, { ...note, views: note.views + 1 })
}
on remove(key: String) { notes.delete(key) }
"""
SEARCHED = NOTES + 'on hits(q: String) { len(notes.values |> text_search(q, "body")) }'
TEN_WORDS = "a b c d e f g h i old"
ENTRIES = "select entry from soma.entries order by entry"
MANUAL_EDIT = """update soma.rows set value = replace(encode(value, 'escape'), 'old', 'new')::bytea
    where key = 'k5' returning 1"""
WRITES_OF_REVISION_5 = """
drop function soma.index_rows;
create or replace function soma.write_entries(cleared bytea[], owners bytea[], added bytea[])
returns void language sql as $$
    delete from soma.entries where owner = any(cleared);
    insert into soma.entries select * from unnest(added, owners)
$$;
update soma.meta set value = '5' where name = 'revision'
"""

notes_node = partial(node, types=TYPES)


def builder_of(shop):
    database = shop.store.first
    return index_maintenance.IndexMaintenance(database.pool, database.tables, database.reload)


async def finish(shop):
    for _ in "build", "repair":
        await shop.store.first.reload()
        while await builder_of(shop).build():
            pass


@asynccontextmanager
async def unbuilt(url):
    """Yield a node without the search, and one that has yet to index eight notes."""
    async with notes_node(url, NOTES) as old:
        for number in range(8):
            await old("put", f"k{number}", TEN_WORDS)
        async with notes_node(url, SEARCHED) as new:
            yield old, new


def assert_exact(url, shop):
    table = shop.store.tables["Shop.notes"]
    (index,) = table.declared
    assert table.has_complete(index)
    columns = "convert_from(key, 'utf8'), version, kind, value, written, expires"
    expected = [
        (table.index_id(index) + entry,)
        for key, *row in sql(url, f"select {columns} from soma.rows where table_id = {table.id}")
        for entry in index.entries(key, table.decode(key, *row))
    ]
    assert sql(url, ENTRIES) == sorted(expected)


def before_next_write(monkeypatch, action):
    """Run `action` once, between the read and the write of a step."""
    plain = Connection.run

    async def interrupted(connection, *statements, **options):
        if any(statement.sql == index_maintenance._WRITE for statement in statements):
            monkeypatch.setattr(Connection, "run", plain)
            await action()
        return await plain(connection, *statements, **options)

    monkeypatch.setattr(Connection, "run", interrupted)


@pytest.mark.parametrize("path", ["statements", "procedure", "upgraded procedure"])
def test_an_edit_writes_only_the_changed_entries(database_url, monkeypatch, path):
    tuples = partial(sql, database_url, "select xmin::text, entry from soma.entries")
    if path != "statements":
        monkeypatch.setattr(limits, "POSTGRES_PLAIN_ROWS", 0)

    async def test():
        async with notes_node(database_url, SEARCHED) as shop:
            if path == "upgraded procedure":
                with psycopg.connect(database_url) as connection:
                    connection.execute(WRITES_OF_REVISION_5)
            await shop("put", "k", TEN_WORDS)
            before = set(tuples())
            async with notes_node(database_url, SEARCHED):
                await shop("put", "k", TEN_WORDS.replace("old", "new"))
            assert len(before ^ set(tuples())) == 2
            assert_exact(database_url, shop)

    run(test)


@pytest.mark.parametrize("step", ["build", "repair"])
@pytest.mark.parametrize("knows_index", [True, False])
def test_writes_during_a_step_leave_exact_entries(database_url, monkeypatch, step, knows_index):
    monkeypatch.setattr(limits, "POSTGRES_REFRESH_SECONDS", 1000)

    async def write(shop):
        await shop("put", "k0", "new")
        await shop("view", "k1")
        await shop("remove", "k2")
        await shop("put", "k2b", "new")
        await shop("put", "k3", "")
        await shop("put", "k4", "new")
        await shop("put", "k4", TEN_WORDS)
        sql(database_url, MANUAL_EDIT)

    async def test():
        async with unbuilt(database_url) as (old, new):
            if step == "repair":
                await finish(new)
                sql(database_url, "update soma.rows set value = value returning 1")
                await new.store.first.reload()
            before_next_write(monkeypatch, partial(write, new if knows_index else old))
            await builder_of(new).build()
            await new.store.build_indexes(print)
            assert [await new("hits", word) for word in ("old", "new")] == [4, 3]
            await finish(new)
            assert_exact(database_url, new)

    run(test)


def test_any_write_of_a_pending_row_indexes_it(database_url):
    async def test():
        async with notes_node(database_url, SEARCHED) as shop:
            await shop("put", "k", TEN_WORDS)
            sql(database_url, "update soma.rows set value = value returning 1")
            await shop.store.first.reload()
            await shop("view", "k")
            assert_exact(database_url, shop)

    run(test)


def test_a_step_does_not_advance_a_build_that_has_started_again(database_url, monkeypatch):
    async def restart():
        sql(database_url, "delete from soma.entries returning 1")
        sql(database_url, "update soma.indexes set next_key = '' returning 1")

    async def test():
        async with unbuilt(database_url) as (_, new):
            await builder_of(new).build()
            before_next_write(monkeypatch, restart)
            await finish(new)
            assert_exact(database_url, new)

    run(test)


def test_a_step_has_a_budget_of_entries_that_a_failure_halves(database_url, monkeypatch):
    monkeypatch.setattr(limits, "INDEX_STEP_ENTRIES", 40)

    async def test():
        async with unbuilt(database_url) as (_, new):
            builder = builder_of(new)
            await builder.build()
            assert len(sql(database_url, ENTRIES)) == 40
            with psycopg.connect(database_url) as uncommitted:
                uncommitted.execute("delete from soma.rows where key = 'k4'")
                with pytest.raises(SomaError, match="lock timeout"):
                    await builder.build()
            await builder.build()
            assert len(sql(database_url, ENTRIES)) == 60
            await finish(new)
            assert_exact(database_url, new)

    run(test)


def test_a_restore_builds_the_indexes_that_it_knows(database_url, monkeypatch):
    url = DatabaseUrl(database_url)
    trees = "select indexdef from pg_indexes where tablename = 'entries' order by 1"
    chunks, progress = [], []

    async def test():
        async with unbuilt(database_url):
            operator_entry.write_backup(url, None, "test", chunks.append)
        trees_before = sql(database_url, trees)
        with psycopg.connect(database_url) as connection:
            connection.execute("drop schema soma, soma_views cascade")
        backup = BackupReader(b"".join(chunks).splitlines(keepends=True), "backup")
        backup.header["indexes"]["Shop.notes"].append(".body|of_a_later_version:String")
        backup.header["indexes"]["Shop.notes"].append(".views:Int")
        decoded = counted(monkeypatch, PostgresTable, "decode")
        operator_entry.restore(url, backup.header, lambda: backup, None, progress.append)
        assert progress == ["indexing Shop.notes: 88 entries", "sorting 88 index entries"]
        assert len(decoded) == 8
        of_views = "select id from soma.indexes where definition = '.views:Int'"
        removal = f"delete from soma.entries where substr(owner, 1, 8) = ({of_views}) returning 1"
        assert len(sql(database_url, removal)) == 8
        assert sql(database_url, trees) == trees_before
        async with notes_node(database_url, SEARCHED) as shop:
            assert_exact(database_url, shop)

    run(test)


def test_a_restore_builds_an_index_on_states(database_url):
    program = (
        NOTES
        + """
        state review { initial: draft  draft -> published }
        on publish(key: String) { transition(key, "published") }
        on drafts() { notes.keys |> filter(key => get_status(key) == "draft") }"""
    )
    url = DatabaseUrl(database_url)
    entries = "select substr(entry, 9) from soma.entries order by 1"
    chunks = []

    async def test():
        async with notes_node(database_url, program) as shop:
            for key in "abc":
                await shop("put", key, "")
            await shop("publish", "a")
        operator_entry.write_backup(url, None, "test", chunks.append)
        before = sql(database_url, entries)
        assert (b"0published\0\xfea",) in before
        with psycopg.connect(database_url) as connection:
            connection.execute("drop schema soma, soma_views cascade")
        backup = BackupReader(b"".join(chunks).splitlines(keepends=True), "backup")
        operator_entry.restore(url, backup.header, lambda: backup, None, print)
        assert sql(database_url, entries) == before
        async with notes_node(database_url, program) as shop:
            await shop("publish", "b")
            assert await shop("drafts") == ["c"]

    run(test)


def test_the_restore_command_builds_an_index_that_calls_a_builtin(database_url, tmp_path):
    by_name = "on names() { notes.values |> sort_by(n => collation_key(n.body)) |> take(3) }"
    backup = tmp_path / "backup"

    async def back_up():
        async with notes_node(database_url, NOTES + by_name) as shop:
            await shop("put", "k", "Ann")
        with backup.open("wb") as file:
            operator_entry.write_backup(DatabaseUrl(database_url), None, "test", file.write)

    run(back_up)
    (entry,) = sql(database_url, "select substr(entry, 9) from soma.entries")
    with psycopg.connect(database_url) as connection:
        connection.execute("drop schema soma, soma_views cascade")
    # A forked process would have the builtins loaded already.
    restore = [*python_module("somac"), "restore", backup, "--database", database_url]
    subprocess.run(restore, check=True, timeout=120)
    assert sql(database_url, "select substr(entry, 9) from soma.entries") == [entry]
