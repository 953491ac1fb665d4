"""Indexed queries return the same results as the unindexed pipeline, for any data."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from shutil import copytree
from tempfile import TemporaryDirectory
from typing import Any

import pytest
import trio
import trio.testing
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from restartable_apps import compiled

from somart import App, SomaError, StandaloneEngine
from somart.backends.sqlite.database import Database
from somart.backends.sqlite.disk_health import storage_error
from somart.backends.tables import index_file, index_journal
from somart.backends.tables.index_file import IndexLog
from somart.backends.tables.indexes import TableIndexes
from somart.backends.tables.reader import TableReader
from somart.base import limits
from somart.jobs.maintenance import sweep
from somart.storage.interface import RunPlan
from somart.storage.range_reads import RangeRead
from somart.txn.replay_recording import Recording
from somart.txn.transaction import CURRENT, Transaction

TEXT = """
cell Shop {
    memory {
        orders: Map<String, Map> [ephemeral]
        notes: List<Any> [ephemeral]
    }
    state life { initial: queued  queued -> running -> done  running -> queued }

    on of(c: Any) { orders.values |> filter(o => o.customer == c) }
    on large(c: Any, n: Any) { orders.values |> filter(o => o.customer == c && o.total > n) }
    on large_first(c: Any, n: Any) { orders.values |> filter(o => o.total >= n && o.customer == c) }
    on between(a: Any, b: Any) { orders.values |> count(o => a < o.total && o.total <= b) }
    on one(c: Any, n: Any) { orders.values |> find(o => o.customer == c && o.total != n) }
    on has(c: Any) { orders.values |> any(o => c == o.customer) }
    on other(data: Any) { orders.values |> filter(o => o.customer == data.customer) }
    on oldest(c: Any, n: Any) {
        orders.values |> filter(o => o.customer == c) |> sort_by("due") |> top(n)
    }
    on newest(c: Any, n: Any) {
        orders.values |> filter(o => o.customer == c) |> sort_by("due", "desc") |> top(n)
    }
    on late(n: Any, most: Any) {
        orders.values |> filter(o => o.due < n) |> sort_by("due") |> top(most)
    }
    on soonest(c: Any) {
        orders.values |> filter(o => o.customer == c) |> sort_by("due") |> first()
    }
    on leader() { orders.values |> sort_by("total", "desc") |> first() }
    on ranking(most: Any) { orders.values |> sort_by("total", "desc") |> top(most) }
    on some(c: Any, n: Any) { orders.values |> filter(o => o.customer == c) |> top(n) }
    on next() {
        for o in orders.values {
            if get_status(o.id) == "queued" && o.total != 3 { return o }
        }
        "none"
    }
    on in_state(state: Any) { orders.values |> filter(o => get_status(o.id) == state) }
    on per_customer() { orders.values |> agg("customer", "customer:count") }
    on overdue() { orders.values |> count(o => o.due <= now_ms()) }
    on claim() {
        for o in orders.values {
            if get_status(o.id) == "queued" { transition(o.id, "running") return o.id }
        }
    }
    on put(id: String, row: Any) { orders.set(id, row) notes.append(row) }

    on keys_after(k: Any, n: Any) { orders.keys |> filter(x => x > k) |> top(n) }
    on plain_keys_after(k: Any, n: Any) {
        let all = orders.keys
        all |> filter(x => x > k) |> top(n)
    }
    on last_rows(n: Any) { list(orders.values |> bottom(n), orders.keys |> reverse() |> top(n)) }
    on plain_last_rows(n: Any) {
        let all = orders.values
        let ids = orders.keys
        list(all |> bottom(n), ids |> reverse() |> top(n))
    }
    on notes_of(n: Any) { [notes.list |> bottom(n), notes.list |> last(), notes.list |> nth(0)] }
    on plain_notes_of(n: Any) {
        let all = notes.list
        [all |> bottom(n), all.last, all |> nth(0)]
    }
    on drop(id: String) { orders.delete(id) }
    on move(id: String, to: String) { transition(id, to) }
}
"""
SHOP = compiled(TEXT)
STORED = compiled(
    TEXT.replace("[ephemeral]", "[persistent, indexed(customer)]", 1).replace(
        "[ephemeral]", "[persistent]"
    )
)

customers = st.sampled_from(["ann", "bob", "bob ", "é", "", "7"])
plain = st.integers(-3, 3)
large = [2**63, 2**70, -(2**70), "x" * 150, "x" * 149 + "y"]
texts = ["10", "9", "nan", "\ud800", "\ud800b", "\ue000"]
others = [None, True, False, 1.0, 2.5, -0.0, float("nan"), float("inf"), [], ["a"], {"a": 1}]
odd = st.sampled_from([*large, *texts, *others])
values = st.one_of(customers, plain, odd)
keys = st.sampled_from([f"k{i}" for i in range(9)])


FIELDS = ("customer", "total", "due")
usual = st.fixed_dictionaries({"customer": customers, "total": plain}, optional={"due": plain})
some = st.fixed_dictionaries({}, optional=dict.fromkeys(FIELDS, values))
rows = st.one_of(usual, usual, some, values)


QUESTIONS: dict[str, tuple[str, ...]] = {
    "of": ("c",),
    "large": ("c", "n"),
    "large_first": ("c", "n"),
    "between": ("n", "n"),
    "one": ("c", "n"),
    "has": ("c",),
    "other": ("row",),
    "oldest": ("c", "most"),
    "newest": ("c", "most"),
    "late": ("n", "most"),
    "soonest": ("c",),
    "leader": (),
    "ranking": ("most",),
    "some": ("c", "most"),
    "next": (),
    "in_state": ("state",),
    "per_customer": (),
}
PAGES: dict[str, tuple[str, ...]] = {
    "keys_after": ("key", "most"),
    "last_rows": ("most",),
    "notes_of": ("most",),
}
states = st.sampled_from(["queued", "running", "done", "x"])


@st.composite
def lives(draw: st.DrawFn) -> list[tuple[str, tuple[Any, ...]]]:
    """Rows that are committed, changes of a transaction that goes on, and all questions to both."""
    strange = draw(st.booleans())
    row = rows if strange else usual
    takes = {
        "c": st.one_of(customers, values) if strange else customers,
        "n": st.one_of(plain, values) if strange else plain,
        "row": row,
        "most": st.integers(-1, 4),
        "state": states,
        "key": st.one_of(keys, st.sampled_from(["", "k", "z"]), plain if strange else keys),
    }
    committed = draw(st.dictionaries(keys, usual, min_size=4))
    if strange:
        committed[draw(keys)] = draw(rows)
    changes = st.one_of(
        st.tuples(st.just("put"), st.tuples(keys, row)),
        st.tuples(st.just("drop"), st.tuples(keys)),
        st.tuples(st.just("move"), st.tuples(keys, states)),
        st.tuples(st.sampled_from(["claim", "commit", "mark", "back"]), st.just(())),
    )
    asked = [
        (name, tuple(draw(takes[a]) for a in args)) for name, args in {**QUESTIONS, **PAGES}.items()
    ]
    return [
        *(("put", pair) for pair in committed.items()),
        *draw(st.lists(changes, max_size=3)),
        ("commit", ()),
        *draw(st.lists(changes, max_size=4)),
        *asked,
    ]


def outcome(call: Callable[..., Any], args: tuple[Any, ...]) -> str:
    """Return the result or error as a string that distinguishes 1, 1.0 and True."""
    try:
        return repr(call(*args))
    except SomaError as error:
        return f"error: {error}"


@pytest.fixture
def few(monkeypatch: pytest.MonkeyPatch) -> None:
    """Small tables have indexes, too, and these are asked whatever share of the rows it is."""
    monkeypatch.setattr(limits, "INDEXED_ROWS", 2)
    monkeypatch.setattr(limits, "INDEX_SHARE", 0.01)


def play(app: App, todo: list[tuple[str, tuple[Any, ...]]]) -> Iterator[tuple[str, str, str]]:
    """Runs steps in transactions; of each question what it gave with indexes, and without."""
    shop: Any = app.cells["Shop"]
    remaining = iter(todo)
    going = True
    while going:
        going = False
        with app.transaction() as transaction:
            mark = transaction.savepoint()
            for name, args in remaining:
                if name == "commit":
                    going = True
                    break
                if name == "mark":
                    mark = transaction.savepoint()
                elif name == "back":
                    transaction.rollback(mark)
                elif name in QUESTIONS:
                    by_index = outcome(getattr(shop, name), args)
                    reader, shop.orders._queries = shop.orders._queries, None
                    yield name, by_index, outcome(getattr(shop, name), args)
                    shop.orders._queries = reader
                elif name in PAGES:
                    plainly = outcome(getattr(shop, f"plain_{name}"), args)
                    yield name, outcome(getattr(shop, name), args), plainly
                else:
                    if name == "put" and type(args[1]) is dict:
                        args = (args[0], {"id": args[0], **args[1]})
                    outcome(getattr(shop, name), args)


@pytest.mark.slow
@pytest.mark.usefixtures("few")
@settings(
    max_examples=100, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
@given(lives())
def test_an_indexed_query_matches_the_plain_pipeline(
    todo: list[tuple[str, tuple[Any, ...]]],
) -> None:
    with App(SHOP, StandaloneEngine()) as app:
        for name, by_index, by_all in play(app, todo):
            assert by_index == by_all, name
        shop: Any = app.cells["Shop"]
        assert not shop.orders.table.secondary.broken


def trees(indexes: TableIndexes) -> dict[Any, list[Any]]:
    """All that is in them."""
    while indexes.index_some():
        pass
    assert not indexes.broken
    memory = indexes._memory
    return {
        columns: [] if memory is None else memory.execute(f"SELECT * FROM {tree.name}").fetchall()
        for columns, tree in indexes._trees.items()
    }


def anew(indexes: TableIndexes) -> dict[Any, list[Any]]:
    """Return what the indexes would contain if they were rebuilt now."""
    table = indexes.table
    made = TableIndexes(table, indexes._trees, indexes.machine, "queued")
    table.indexes = table.secondary = indexes
    made._on_disk = lambda: False  # type: ignore[method-assign]
    return trees(made)


def killed(app: App, folder: str) -> str:
    """Return the data as if the process were killed now, with commits not yet on disk."""
    left = f"{folder}+"
    engine, indexes = app.engine, app.cells["Shop"].orders.table.secondary  # type: ignore
    flush = engine.flush
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(engine, "flush", lambda *_: None)
        for number in range(2):
            app.call("Shop", "put", ("k1", {"id": "k1", "customer": "lost", "total": number}))
            file = indexes._file
            if indexes._whole and file is not None and file._unlogged <= engine._journal.settled:
                file.keep()
        engine._journal.announce()
    copytree(folder, left)  # with the times of the files
    flush()
    app.close()
    return left


LOST = ("k1", {"id": "k1", "customer": "lost", "total": 1})


def lose_a_commit(app: App, name: str = "put", args: tuple[Any, ...] = LOST) -> None:
    """The disk fails: what was done in memory is taken back."""
    database: Any = app.engine.database  # type: ignore[attr-defined]
    write = database.write

    def fail(_: Any) -> None:
        raise storage_error("no disk")

    database.write = fail
    with pytest.raises(SomaError):
        app.call("Shop", name, args)
    database.write = write


@pytest.mark.slow
@pytest.mark.usefixtures("few")
@settings(
    max_examples=60, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
@given(
    st.lists(st.tuples(lives(), st.sampled_from(["go on", "restart", "kill", "fail"])), max_size=3),
    st.sampled_from([0, 4_000, 10_000]),
    st.integers(1, 6),
)
def test_an_index_on_disk_matches_the_plain_pipeline(
    parts: list[tuple[list[tuple[str, tuple[Any, ...]]], str]], cache: int, at_once: int
) -> None:
    """Also while its indexes are being made, some rows at a time, and where it goes to disk later
    than its states, or before."""
    with TemporaryDirectory() as parent, pytest.MonkeyPatch.context() as patch:
        folder = f"{parent}/data"
        patch.setattr(limits, "ROWS_PER_PAGE", at_once)
        patch.setattr(limits, "INDEX_CHANGES", 5)
        patch.setattr(index_journal, "_identity", lambda _: "the copy is the same file")
        app = App(STORED, StandaloneEngine(folder, cache=cache))
        for todo, then in parts:
            for name, by_index, by_all in play(app, todo):
                assert by_index == by_all, name
            if then == "fail":
                lose_a_commit(app)
            elif then != "go on":
                if then == "kill":
                    folder = killed(app, folder)
                else:
                    app.close()
                app = App(STORED, StandaloneEngine(folder, cache=cache))
        kept = app.cells["Shop"].orders.table.secondary  # type: ignore[attr-defined]
        kept.ready()
        if not kept.table.resident:
            assert trees(kept) == anew(kept)
        whole = kept._whole and not kept.table.resident
        app.close()
        assert whole <= len(list(Path(folder).glob("soma.index-*"))) <= 1


def fill(app: App, rows: int) -> TableIndexes:
    """Rows on disk, and what is known of them."""
    for number in range(rows):
        row = {"id": f"k{number:03}", "customer": f"c{number % 7}", "total": number, "due": -number}
        app.call("Shop", "put", (f"k{number:03}", row))
    shop: Any = app.cells["Shop"]
    indexes = shop.orders.table.secondary
    assert isinstance(indexes, TableIndexes)
    return indexes


@pytest.mark.usefixtures("few")
@pytest.mark.parametrize("ends", ["in order", "killed"])
@pytest.mark.parametrize("then", ["nothing", "other version", "by hand"])
def test_index_files_are_reused_unless_the_data_was_modified(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ends: str, then: str
) -> None:
    monkeypatch.setattr(index_journal, "_identity", lambda _: "the copy is the same file")
    folder = str(tmp_path / "data")
    app = App(STORED, StandaloneEngine(folder, cache=0))
    fill(app, 20)
    assert len(app.call("Shop", "of", ("c1",))) == 3
    app.call("Shop", "claim")
    if ends == "killed":
        folder = killed(app, folder)
    else:
        app.close()
    if then == "other version":  # it knows nothing of indexes
        database = Database(Path(folder))
        database.close()
    elif then == "by hand":
        with closing(sqlite3.connect(f"{folder}/soma.db")) as connection:
            connection.execute("DELETE FROM Shop_orders WHERE key = 'k001'")
            connection.commit()
    with App(STORED, StandaloneEngine(folder, cache=0)) as app:
        indexes = app.cells["Shop"].orders.table.secondary  # type: ignore[attr-defined]
        assert (indexes._left is not None) == (then == "nothing")
        assert len(app.call("Shop", "of", ("c1",))) == (2 if then == "by hand" else 3)
        assert len(app.call("Shop", "in_state", ("running",))) == 1
        assert trees(indexes) == anew(indexes)


@pytest.mark.usefixtures("few")
def test_the_redo_log_preserves_index_keys_that_json_cannot_encode(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index_journal, "_identity", lambda _: "the copy is the same file")
    with App(STORED, StandaloneEngine(tmp_path / "data", cache=0)) as app:
        assert trees(fill(app, 5))
        for key, total in (("k001", float("inf")), ("k002", None), ("new", None), ("null", 1e30)):
            app.call("Shop", "put", (key, {"id": key, "customer": "c", "total": total, "due": 0}))
        copytree(tmp_path / "data", tmp_path / "left")
    with App(STORED, StandaloneEngine(tmp_path / "left", cache=0)) as app:
        indexes = app.cells["Shop"].orders.table.secondary  # type: ignore[attr-defined]
        assert indexes._left is not None
        assert trees(indexes) == anew(indexes)


def taken_over(folder: Path) -> bool:
    """Whether the next process keeps the indexes that it finds. Either way they are right."""
    with App(STORED, StandaloneEngine(folder, cache=0)) as app:
        indexes = app.cells["Shop"].orders.table.secondary  # type: ignore[attr-defined]
        kept = indexes._left is not None
        indexes.ready()
        assert trees(indexes) == anew(indexes)
        return kept


@pytest.mark.usefixtures("few")
@pytest.mark.parametrize("begins_on_disk", [True, False])
@pytest.mark.parametrize("finishes", [True, False])
def test_a_commit_during_a_build_leaves_no_partial_index_after_a_kill(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, begins_on_disk: bool, finishes: bool
) -> None:
    monkeypatch.setattr(index_journal, "_identity", lambda _: "the copy is the same file")
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 3)
    engine = StandaloneEngine(tmp_path / "data", cache=0 if begins_on_disk else 10**6)
    with App(STORED, engine) as app:
        indexes = fill(app, 10)
        indexes.forget()
        assert indexes.index_some()
        if not begins_on_disk:
            engine._move_to_disk(indexes.table)
        app.call("Shop", "put", LOST)
        while finishes and indexes.index_some():
            pass
        copytree(tmp_path / "data", tmp_path / "killed")
    assert taken_over(tmp_path / "killed") == finishes


@pytest.mark.usefixtures("few")
def test_an_index_file_of_format_3_is_rebuilt(tmp_path: Path) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(index_file, "_FORMAT", 3)
        with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
            indexes = fill(app, 5)
            assert indexes.ready()
            indexes._memory.execute("DELETE FROM i0 WHERE key > 'k001'")
    assert not taken_over(tmp_path)
    assert taken_over(tmp_path)


@pytest.mark.usefixtures("few")
@pytest.mark.parametrize("stored", range(5))
def test_recovery_tolerates_redo_records_of_unstored_commits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stored: int
) -> None:
    """A process is killed between the two, or while it writes the last record."""
    monkeypatch.setattr(index_journal, "_identity", lambda _: "the copy is the same file")
    calls = [("put", LOST), ("claim", ()), ("drop", ("k002",)), ("put", ("k1", {"id": "k1"}))]
    with App(STORED, StandaloneEngine(tmp_path / "data", cache=0)) as app:
        assert trees(fill(app, 5))
        with monkeypatch.context() as patch:
            for number, (name, args) in enumerate(calls):
                if number == stored:
                    patch.setattr(app.engine, "flush", lambda *_: None)
                app.call("Shop", name, args)
        app.engine._journal.announce()
        for copy in ("whole", "cut"):
            copytree(tmp_path / "data", tmp_path / copy)
    (log,) = (tmp_path / "cut").glob("soma.index-*-log")
    records = log.read_bytes()
    log.write_bytes(records + records[:11])
    assert taken_over(tmp_path / "whole")
    assert taken_over(tmp_path / "cut")


@pytest.mark.usefixtures("few")
@pytest.mark.parametrize("trouble", ["no room for the log", "no write succeeds"])
def test_an_index_without_a_redo_log_is_not_reused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, trouble: str
) -> None:
    """Until the file has all changes again."""

    def full(*_: Any) -> None:
        raise OSError("no room")

    monkeypatch.setattr(index_journal, "_identity", lambda _: "the copy is the same file")
    monkeypatch.setattr(limits, "INDEX_CHANGES", 30)
    monkeypatch.setattr(limits, "INDEX_LOG_BYTES", 0)
    with App(STORED, StandaloneEngine(tmp_path / "data", cache=0)) as app:
        indexes = fill(app, 5)
        assert trees(indexes)
        with monkeypatch.context() as patch:
            if trouble == "no write succeeds":
                lose_a_commit(app)
            else:
                patch.setattr(IndexLog, "append", full)
            app.call("Shop", "claim")
        app.call("Shop", "claim")
        assert indexes._whole
        copytree(tmp_path / "data", tmp_path / "soon")
        fill(app, 40)
        copytree(tmp_path / "data", tmp_path / "later")
    assert not taken_over(tmp_path / "soon")
    assert taken_over(tmp_path / "later")


@pytest.mark.usefixtures("few")
def test_a_query_is_planned_once() -> None:
    """SQLite asks its authorizer whenever it plans a statement."""
    with App(SHOP, StandaloneEngine()) as app:
        memory, plans = fill(app, 20)._memory, []
        assert memory is not None
        memory.authorizer = lambda *what: plans.append(what) or 0
        assert len(app.call("Shop", "newest", ("c1", 1))) == 1
        assert plans
        plans.clear()
        assert len(app.call("Shop", "newest", ("c2", 2))) == 2
        assert not plans


@pytest.mark.slow
@pytest.mark.usefixtures("few")
def test_indexes_stay_complete_when_tables_move_to_disk(tmp_path: Path) -> None:
    """Rebuilding takes minutes for a large slot, during which every query scans all of it."""
    with App(STORED, StandaloneEngine(tmp_path, cache=40_000)) as app:
        indexes = fill(app, 5)
        assert indexes.machine is not None
        assert indexes.table.resident
        for number in range(5, 120):
            row = {"id": f"k{number:03}", "customer": "ann", "total": number, "due": 1}
            app.call("Shop", "put", (row["id"], row))
            assert indexes._whole
            assert app.call("Shop", "claim") == f"k{number - 5:03}"
            assert indexes._whole
        assert not indexes.table.resident
        assert not indexes.machine.resident
    with App(STORED, StandaloneEngine(tmp_path, cache=40_000)) as app:
        indexes = app.cells["Shop"].orders.table.secondary  # type: ignore[attr-defined]
        assert indexes._left is not None
        assert trees(indexes) == anew(indexes)


@pytest.mark.usefixtures("few")
@pytest.mark.parametrize("cache", [0, 8_000], ids=["states on disk", "states in memory"])
def test_indexes_stay_complete_when_a_write_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cache: int
) -> None:
    monkeypatch.setattr(index_journal, "_identity", lambda _: "the copy is the same file")
    folder = str(tmp_path / "data")
    app = App(STORED, StandaloneEngine(folder, cache=cache))
    indexes = fill(app, 20)
    assert app.call("Shop", "claim") == "k000"
    assert indexes.machine is not None
    assert (indexes.table.resident, indexes.machine.resident) == (False, bool(cache))
    lose_a_commit(app)
    lose_a_commit(app, "claim", ())
    assert indexes._whole
    assert app.call("Shop", "claim") == "k001"
    assert trees(indexes) == anew(indexes)
    with App(STORED, StandaloneEngine(killed(app, folder), cache=cache)) as app:
        indexes = app.cells["Shop"].orders.table.secondary  # type: ignore[attr-defined]
        assert indexes._left is not None
        assert trees(indexes) == anew(indexes)


@pytest.mark.slow
@pytest.mark.usefixtures("few")
def test_queries_fall_back_to_a_scan_if_the_index_runs_out_of_space(tmp_path: Path) -> None:
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        indexes = fill(app, 20)
        assert len(app.call("Shop", "of", ("c1",))) == 3
        assert indexes.ready()
        assert indexes._memory is not None
        indexes._memory.execute("PRAGMA max_page_count = 1").fetchall()  # no more than it has
        fill(app, 400)
        assert indexes.broken
        assert len(app.call("Shop", "of", ("c1",))) == 57
        assert app.call("Shop", "claim") == "k000"


@pytest.mark.usefixtures("few")
def test_indexes_are_built_in_the_background(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 4)
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        fill(app, 20)
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        shop: Any = app.cells["Shop"]
        shop.orders.table.ready()
        indexes = shop.orders.table.secondary

        async def main() -> None:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(sweep, app)
                await trio.sleep(10)
                nursery.cancel_scope.cancel()

        trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
        assert indexes._whole


@pytest.mark.usefixtures("few")
def test_encrypted_slots_have_no_index_file(tmp_path: Path) -> None:
    program = compiled(TEXT.replace("[ephemeral]", "[persistent, encrypted]"))
    with App(program, StandaloneEngine(tmp_path, cache=0)) as app:
        indexes = fill(app, 20)
        assert not indexes.table.resident
        assert len(app.call("Shop", "of", ("c1",))) == 3
        assert indexes._memory is None


def test_find_on_disk_stops_at_the_first_match(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 4)
    pages: list[Any] = []
    page = TableReader.scan

    def noted(*args: Any, **more: Any) -> Any:
        pages.append(args)
        return page(*args, **more)

    monkeypatch.setattr(TableReader, "scan", noted)
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        for number in range(40):
            app.call("Shop", "put", (f"k{number:02}", {"id": f"k{number:02}", "customer": "ann"}))
        assert app.call("Shop", "claim") == "k00"
        assert len(pages) == 1
        shop: Any = app.cells["Shop"]
        assert not shop.orders.table.resident


@pytest.mark.usefixtures("few")
def test_indexes_are_used(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else the law above would hold of nothing."""
    answered: dict[str, bool] = {}
    for method in ("query", "tally"):
        ask = getattr(TableReader, method)

        def noted(*args: Any, ask: Any = ask, **more: Any) -> Any:
            found = ask(*args, **more)
            answered[name] = found is not None
            return found

        monkeypatch.setattr(TableReader, method, noted)
    takes = {"c": "ann", "n": 2, "row": {"customer": "ann"}, "most": 2, "state": "queued"}
    with App(SHOP, StandaloneEngine()) as app:
        for number in range(9):
            row = {"id": f"k{number}", "customer": "ann", "total": number, "due": -number}
            app.call("Shop", "put", (f"k{number}", row))
        for name, args in QUESTIONS.items():
            app.call("Shop", name, [takes[argument] for argument in args])
    assert answered == dict.fromkeys(QUESTIONS, True)


@pytest.mark.usefixtures("few")
@pytest.mark.parametrize(
    ("less", "more"), [(2**70, 2**70 + 1), ("x" * 150, "x" * 149 + "y"), ("\ud800", "\ud800b")]
)
def test_values_that_share_an_index_key_are_distinguished(less: Any, more: Any) -> None:
    with App(SHOP, StandaloneEngine()) as app:
        for number, total in enumerate((less, more, less)):
            app.call("Shop", "put", (f"k{number}", {"customer": "ann", "total": total}))
        assert [row["total"] for row in app.call("Shop", "large", ("ann", less))] == [more]


@pytest.mark.usefixtures("few")
def test_indexes_do_not_change_the_clock_reads_of_a_recorded_call() -> None:
    """Recordings of versions without indexes have a time for each row, and are replayed."""
    with App(SHOP, StandaloneEngine()) as app:
        for number in range(6):
            app.call("Shop", "put", (f"k{number}", {"due": number}))
        with Recording().running() as tape:
            assert app.call("Shop", "overdue") == 6
        assert len(tape.taken) == 6
        app.call("Shop", "put", ("k6", {"due": 6}))
        assert app.call("Shop", "overdue") == 7


def read_alone(app: App, name: str, args: tuple[Any, ...]) -> Transaction:
    """A transaction that has asked something, while others may commit."""
    transaction = Transaction(app, app.engine.begin(RunPlan("", atomic=False)))
    token = CURRENT.set(transaction)
    try:
        getattr(app.cells["Shop"], name)(*args)
    finally:
        CURRENT.reset(token)
    return transaction


ANN = {"customer": "ann", "total": 2, "due": 2}
BOB = {"customer": "bob", "total": 1, "due": 5}
AMONG_OTHERS = [
    ("of", ("ann",), ("put", "k4", BOB), True),
    ("of", ("ann",), ("put", "k8", BOB), True),
    ("of", ("ann",), ("put", "k9", ANN), False),  # no row may appear
    ("of", ("ann",), ("put", "k1", BOB), False),
    ("of", ("ann",), ("put", "k1", ANN | {"total": 9}), False),
    ("of", ("ann",), ("drop", "k3"), False),
    ("of", ("ann",), ("put", "k8", BOB | {"customer": 7}), False),  # now it is an error
    ("one", ("ann", 9), ("put", "k3", ANN | {"due": 9}), True),  # it comes after what was found
    ("one", ("ann", 9), ("put", "k0", ANN), False),
    ("newest", ("ann", 2), ("put", "k9", BOB | {"due": 99}), True),
    ("newest", ("ann", 2), ("put", "k9", ANN | {"due": 99}), False),
    ("next", (), ("move", "k7", "running"), True),
    ("next", (), ("move", "k0", "running"), False),
    ("keys_after", ("k1", 2), ("put", "k8", ANN), True),
    ("keys_after", ("k1", 2), ("put", "k25", ANN), False),
    ("keys_after", ("k1", 2), ("put", "k2", BOB), True),  # its key is still there
    ("last_rows", (1,), ("put", "k0", BOB), True),
    ("last_rows", (1,), ("put", "k9", BOB), False),
]


@pytest.mark.usefixtures("few")
@pytest.mark.parametrize(("name", "args", "change", "valid"), AMONG_OTHERS)
def test_only_rows_that_were_read_conflict(
    name: str, args: tuple[Any, ...], change: tuple[Any, ...], valid: bool
) -> None:
    with App(SHOP, StandaloneEngine()) as app:
        for number in range(8):
            row = ANN if number % 2 else BOB
            app.call("Shop", "put", (f"k{number}", {"id": f"k{number}", **row}))
        transaction = read_alone(app, name, args)
        assert not transaction.base.reads.conflict()
        spans = [read.span() for read in transaction.base.reads.parts]
        what, key, *more = change
        if what == "put":
            more = [{"id": key, **more[0]}]
        app.call("Shop", what, (key, *more))
        assert (transaction.base.reads.conflict() is None) is valid
        assert disturbed(app, spans, key) is not valid, "other replicas judge as this node does"


def disturbed(app: App, spans: list[RangeRead], key: str) -> bool:
    """Return whether the log would reject a reader of these ranges after a key was written."""

    def entry(name: str) -> Any:
        return app.engine.known(name).entry(key) if name else None

    return any(span.conflicts_with(key, entry(span.table), entry(span.machine)) for span in spans)
