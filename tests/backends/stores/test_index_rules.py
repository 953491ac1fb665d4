"""New rules of time zones or of Unicode rebuild the indexes that depend on them, and no others."""

import sqlite3
from contextlib import closing, suppress
from functools import cache

import pytest
import trio
import tzdata

from somart import App, SomaError, StandaloneEngine
from somart.core.backends.sqlite import index_tables
from somart.core.model import time_zones
from somart.core.storage import indexes
from somart.postgres.store.layout import table
from tests.backends.stores.engine_hosts import on_postgres, run
from tests.backends.stores.query_programs import loaded
from tests.support.commands import run_soma
from tests.support.nodes import ServedNode
from tests.support.programs import compile_program

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Row { id: Int, email: String, name: String, at: DateTime }
cell Shop {
    memory { rows: Map<Int, Row> [unique(lowercase(email))] }
    on put(id: Int, email: String) {
        rows.set(id, { id, email, name: "Ann", at: datetime("2027-01-15T20:00:00Z") })
    }
    on fill(count: Int) { for id in range(0, count) { put(id, "a{id}") } }
    on named(name: String) { rows.values |> count(r => r.name == name) }
    on normal(name: String) { rows.values |> count(r => normalize(r.name) == name) }
    on found(word: String) { rows.values |> text_search(word, "name") |> len() }
    on east(day: Date) { rows.values |> count(r => date(r.at, "Asia/Tokyo") == day) }
    on west(day: Date) { rows.values |> count(r => date(r.at, "America/Lima") == day) }
}"""
MANIFEST = '[package]\nname = "shop"\n'
KINDS = ("lowercase", "normalize", "search_words", "Tokyo", "Lima", ".name")


@cache
def spec():
    return compile_program(loaded(PROGRAM))


def kinds_of(stored):
    return sorted(next(kind for kind in KINDS if kind in text) for _, text in stored)


def new_unicode(patch):
    patch.setattr(table, "unidata_version", "99.0.0")
    patch.setattr(index_tables, "_FORMAT", "2, Unicode 99.0.0")
    patch.setattr(index_tables, "_COMPUTED_FORMAT", "2, Unicode 99.0.0, computed")


def new_zone(patch):
    """Give Tokyo the rules of London, as a new process would find them."""
    rules = time_zones._rules
    patch.setattr(
        time_zones, "_rules", lambda name: rules(name.replace("Asia/Tokyo", "Europe/London"))
    )
    patch.setattr(time_zones, "_named_zone", cache(time_zones._named_zone.__wrapped__))
    known = {text: index for text, index in indexes._INDEXES.items() if "Tokyo" not in text}
    patch.setattr(indexes, "_INDEXES", known)


CHANGES = [
    (new_unicode, ["lowercase", "normalize"], "2027-01-16"),
    (new_zone, ["Tokyo"], "2027-01-15"),
]


def embedded_indexes(folder):
    with closing(sqlite3.connect(folder / "soma.db")) as file:
        return set(file.execute("select id, definition from soma_indexes where format <> ''"))


def build(folder, *call):
    with App(spec(), engine := StandaloneEngine(folder, cache=0)) as app:
        result = app.call("Shop", call[0], call[1:])
        while engine.index_some():
            pass
    return result


@pytest.mark.parametrize(("change", "rebuilt", "day"), CHANGES)
def test_embedded_indexes(change, rebuilt, day, tmp_path, monkeypatch):
    build(tmp_path, "fill", 20)
    before = embedded_indexes(tmp_path)
    assert kinds_of(before) == sorted(KINDS)
    change(monkeypatch)
    build(tmp_path, "put", 20, "new")
    after = embedded_indexes(tmp_path)
    assert kinds_of(before - after) == kinds_of(after - before) == rebuilt
    assert build(tmp_path, "east", day) == build(tmp_path, "named", "Ann") == 21


@pytest.mark.parametrize("change", [new_unicode, new_zone])
def test_a_write_under_other_rules_leaves_no_outdated_index(change, tmp_path, monkeypatch):
    build(tmp_path, "fill", 20)
    with monkeypatch.context() as patch:
        change(patch)
        patch.setattr(index_tables.IndexTables, "keep_only", lambda *_: None)  # it exits early
        build(tmp_path, "put", 20, "new")
    assert build(tmp_path, "east", "2027-01-16") == build(tmp_path, "normal", "Ann") == 21


@pytest.mark.parametrize(("change", "rebuilt", "day"), CHANGES)
def test_postgres_indexes(change, rebuilt, day, database_url, tmp_path, monkeypatch):
    psycopg = pytest.importorskip("psycopg")

    def stored():
        with psycopg.connect(database_url) as connection:
            return set(connection.execute("select id, definition from soma.indexes"))

    async def fill(calls):
        await calls("fill", 20)

    async def use(calls):
        await calls.apps[0].engine.build_indexes(print)
        await calls("put", 20, "new")
        assert await calls("east", day) == await calls("normal", "Ann") == 21
        with pytest.raises(SomaError, match="another row has the same"):
            await calls("put", 21, "A3")

    run(on_postgres(database_url, 1), spec(), fill)
    before = stored()
    change(monkeypatch)
    run(on_postgres(database_url, 1), spec(), use)
    assert kinds_of(stored() - before) == rebuilt
    # A restore fails on a definition that its backup names twice.
    run_soma("backup", "--database", database_url, "-o", tmp_path / "backup.json").check()
    assert (tmp_path / "backup.json").read_text().partition("\n")[0].count("|lowercase") == 1


def test_a_field_stays_unique_among_nodes_of_two_unicode_versions(database_url, monkeypatch):
    index_id, newer_tables = table.PostgresTable.index_id, []

    def id_on_its_node(self, index):
        if self.name.endswith("rows") and not newer_tables:
            newer_tables.append(self)
        with pytest.MonkeyPatch.context() as patch:
            if self in newer_tables:
                new_unicode(patch)
            return index_id(self, index)

    async def put(calls, node, number):
        with suppress(SomaError):
            await calls.at(node, "put", 2 * number + node, f"{'aA'[node]}{number}")

    async def race(calls):
        async with trio.open_nursery() as nursery:
            for number in range(20):
                for node in (0, 1):
                    nursery.start_soon(put, calls, node, number)
        assert await calls.everywhere("named", "Ann") == [20, 20]

    monkeypatch.setattr(table.PostgresTable, "index_id", id_on_its_node)
    run(on_postgres(database_url), spec(), race)
    with pytest.importorskip("psycopg").connect(database_url) as connection:
        stored = connection.execute("select id, definition from soma.indexes").fetchall()
    assert kinds_of(row for row in stored if "lowercase" in row[1]) == ["lowercase"] * 2


def test_a_node_that_may_not_scan_is_ready_after_the_rebuild(tmp_path, monkeypatch):
    (tmp_path / "app.cell").write_text(PROGRAM)
    (tmp_path / "soma.toml").write_text(f"{MANIFEST}[serve]\nmax_rows_read = 100\n")
    with monkeypatch.context() as patch:
        new_unicode(patch)
        build(tmp_path / "data", "fill", 6000)
    options = "--cache", "1MiB", "--data", str(tmp_path / "data")
    with ServedNode(tmp_path, "a", None, *options, program=tmp_path / "app.cell") as node:
        assert node.wait_ready().call("normal", name="Bob") == 0
        assert "6,000 rows: a time zone, Unicode or a builtin has changed" in node.log
        assert "the indexes of 'Shop.rows' are built" in node.log
        assert node.get("/__soma/state")["time_zones"] == tzdata.IANA_VERSION
