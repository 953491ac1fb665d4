"""Indexed queries return the same results as the unindexed pipeline, for any data."""

import sqlite3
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

from somart import App, SomaError, StandaloneEngine
from somart.core.backends.tables.reader import TableReader
from somart.core.base import limits
from somart.core.jobs.maintenance import sweep
from somart.core.storage.interface import Mode, RunPlan
from somart.core.txn.transaction import CURRENT, Transaction, drive
from somart.core.txn.value_sources import ValueSource
from tests.runtime.core.index_scenarios import (
    LOST,
    QUESTIONS,
    TEXT,
    are_complete,
    audit,
    disturbed,
    fill,
    killed,
    lives,
    lose_a_commit,
    play,
    rebuild,
    unusable,
)
from tests.support.programs import compile_text
from tests.system.simulation.index_audit import drop_stored_indexes, indexes_of

SHOP = compile_text(TEXT)
STORED = compile_text(
    TEXT.replace("[ephemeral]", "[persistent, indexed(customer)]", 1).replace(
        "[ephemeral]", "[persistent]"
    )
)


@pytest.mark.slow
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
        audit(app)


@pytest.mark.slow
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
        audit(app)
        app.close()


def taken_over(folder: Path | str, cache: int = 0) -> bool:
    """Whether the next process keeps the indexes that it finds. Either way they are right."""
    with App(STORED, StandaloneEngine(folder, cache=cache)) as app:
        kept = are_complete(app)
        audit(app)
        return kept


FOREIGN_WRITES = {
    "nothing": ("UPDATE soma_meta SET value = value + 1 WHERE key = 'opens'", 3, 1),
    "deleted": ("DELETE FROM Shop_orders WHERE key = 'k001'", 2, 1),
    "changed": ("UPDATE Shop_orders SET value = replace(value, 'c2', 'c1')", 6, 1),
    "state": ("INSERT INTO {states} VALUES ('k005', 'running', 'string', 0, 0)", 3, 2),
    "recreated": (
        "CREATE TABLE copy AS SELECT * FROM Shop_orders WHERE key <> 'k001';"
        "DROP TABLE Shop_orders; ALTER TABLE copy RENAME TO Shop_orders",
        2,
        1,
    ),
}


@pytest.mark.parametrize("ends", ["in order", "killed"])
@pytest.mark.parametrize("then", FOREIGN_WRITES)
def test_indexes_are_reused_unless_another_program_has_written(
    tmp_path: Path, ends: str, then: str
) -> None:
    folder, (sql, of_customer, running) = str(tmp_path / "data"), FOREIGN_WRITES[then]
    app = App(STORED, StandaloneEngine(folder, cache=0))
    fill(app, 20)
    app.call("Shop", "claim")
    folder = killed(app, folder) if ends == "killed" else app.close() or folder
    with closing(sqlite3.connect(f"{folder}/soma.db")) as connection:
        ((states,),) = connection.execute("SELECT max(states) FROM soma_indexes")
        connection.executescript(sql.format(states=states))
    with App(STORED, StandaloneEngine(folder, cache=0)) as app:
        assert are_complete(app) == (then == "nothing")
        assert len(app.call("Shop", "of", ("c1",))) == of_customer
        assert len(app.call("Shop", "in_state", ("running",))) == running
        audit(app)


def test_values_that_json_cannot_encode_are_indexed_on_disk(tmp_path: Path) -> None:
    with App(STORED, StandaloneEngine(tmp_path / "data", cache=0)) as app:
        fill(app, 5)
        for key, total in (("k001", float("inf")), ("k002", None), ("new", None), ("null", 1e30)):
            app.call("Shop", "put", (key, {"id": key, "customer": "c", "total": total, "due": 0}))
        copytree(tmp_path / "data", tmp_path / "left")
    assert taken_over(tmp_path / "left")


@pytest.mark.parametrize("begins_on_disk", [True, False])
@pytest.mark.parametrize("finishes", [True, False])
def test_a_commit_during_a_build_leaves_no_partial_index_after_a_kill(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, begins_on_disk: bool, finishes: bool
) -> None:
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 3)
    engine = StandaloneEngine(tmp_path / "data", cache=0 if begins_on_disk else 10**6)
    with App(STORED, engine) as app:
        table = fill(app, 10)
        rebuild(app)
        assert all(index.build_some() for index in indexes_of(engine))
        if not begins_on_disk:
            engine._move_to_disk(table)
        app.call("Shop", "put", LOST)
        if finishes:
            audit(app)
        copytree(tmp_path / "data", tmp_path / "killed")
    assert taken_over(tmp_path / "killed") == finishes


def test_indexes_of_other_formats_are_replaced(tmp_path: Path) -> None:
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        fill(app, 5)
    drop_stored_indexes(tmp_path)
    (tmp_path / "soma.index-of-0.2").write_text("c1")
    assert not taken_over(tmp_path)
    assert taken_over(tmp_path)
    assert not list(tmp_path.glob("soma.index-*"))


@pytest.mark.parametrize("stored", range(5))
def test_indexes_have_exactly_the_stored_commits_after_a_kill(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stored: int
) -> None:
    calls = [("put", LOST), ("claim", ()), ("drop", ("k002",)), ("put", ("k1", {"id": "k1"}))]
    with App(STORED, StandaloneEngine(tmp_path / "data", cache=0)) as app:
        fill(app, 5)
        with monkeypatch.context() as patch:
            patch.setattr("somart.core.backends.tables.indexes._FEW", 2)
            for number, (name, args) in enumerate(calls):
                if number == stored:
                    patch.setattr(app.engine, "flush", lambda *_: None)
                app.call("Shop", name, args)
                audit(app)
        for copy in ("whole", "cut"):
            copytree(tmp_path / "data", tmp_path / copy)
    log = tmp_path / "cut" / "soma.db-wal"
    log.write_bytes(log.read_bytes()[:-11])
    assert taken_over(tmp_path / "whole")
    assert taken_over(tmp_path / "cut") or not stored  # then the end of a build is lost


def test_a_query_is_planned_once(tmp_path: Path) -> None:
    """SQLite asks its authorizer whenever it plans a statement."""
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        fill(app, 20)
        plans: list[Any] = []
        app.engine.database._connection.authorizer = lambda *what: plans.append(what) or 0
        assert len(app.call("Shop", "newest", ("c1", 1))) == 1
        assert "soma_index_" in str(plans)
        plans.clear()
        assert len(app.call("Shop", "newest", ("c2", 2))) == 2
        assert "soma_index_" not in str(plans)


@pytest.mark.slow
def test_indexes_stay_complete_when_tables_move_to_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Rebuilding takes minutes for a large slot, during which every query scans all of it."""
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 8)
    with App(STORED, StandaloneEngine(tmp_path, cache=40_000)) as app:
        assert fill(app, 5).resident
        for number in range(5, 120):
            row = {"id": f"k{number:03}", "customer": "ann", "total": number, "due": 1}
            app.call("Shop", "put", (row["id"], row))
            assert are_complete(app)
            assert app.call("Shop", "claim") == f"k{number - 5:03}"
            assert are_complete(app)
        assert not any(one.machine.resident for one in indexes_of(app.engine) if one.machine)
    assert taken_over(tmp_path, 40_000)


@pytest.mark.parametrize("cache", [0, 8_000], ids=["states on disk", "states in memory"])
def test_indexes_stay_complete_when_a_write_fails(tmp_path: Path, cache: int) -> None:
    folder = str(tmp_path / "data")
    app = App(STORED, StandaloneEngine(folder, cache=cache))
    table = fill(app, 20)
    assert app.call("Shop", "claim") == "k000"
    machine = next(one.machine for one in indexes_of(app.engine) if one.machine)
    assert (table.resident, machine.resident) == (False, bool(cache))
    lose_a_commit(app)
    lose_a_commit(app, "claim", ())
    assert are_complete(app)
    assert app.call("Shop", "claim") == "k001"
    audit(app)
    assert taken_over(killed(app, folder), cache)


def test_queries_scan_while_there_is_no_space_for_an_index(tmp_path: Path) -> None:
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        fill(app, 20)
        rebuild(app)
        run = app.engine.database._connection.execute
        run("VACUUM; PRAGMA max_page_count = 1").fetchall()  # no more than it has
        assert len(app.call("Shop", "of", ("c1",))) == 3
        assert app.call("Shop", "claim") == "k000"
        assert not any(index.complete for index in indexes_of(app.engine))
        run("PRAGMA max_page_count = 10000").fetchall()
        audit(app)


@pytest.mark.parametrize("call", [("of", ("c1",)), ("put", LOST)], ids=["read", "write"])
def test_a_corrupt_index_fails_no_call_and_is_rebuilt(tmp_path: Path, call: Any) -> None:
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        fill(app, 20)
    with closing(sqlite3.connect(tmp_path / "soma.db")) as data:
        roots = "SELECT rootpage FROM sqlite_master WHERE name GLOB 'soma_index_*' AND rootpage"
        pages = data.execute(roots).fetchall()
    with (tmp_path / "soma.db").open("r+b") as file:
        for (page,) in pages:
            file.seek((page - 1) * 4096)
            file.write(b"torn")
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        app.call("Shop", *call)
        assert len(app.call("Shop", "of", ("c1",))) == 3
        app.call("Shop", "drop", ("k001",))
        audit(app)
        assert not app.engine.health_problem()


def test_indexes_are_built_in_the_background(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        with trio.move_on_after(10):
            await sweep(app)

    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 4)
    with App(STORED, StandaloneEngine(tmp_path)) as app:
        fill(app, 20)
    for cache in (0, limits.CACHE_BYTES):
        with App(STORED, StandaloneEngine(tmp_path, cache=cache)) as app:
            assert not are_complete(app)
            trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
            assert are_complete(app)
            assert bool(app.engine.index_storage().tables) == (cache == 0)


def test_encrypted_slots_have_no_stored_index(tmp_path: Path) -> None:
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        fill(app, 3)
    program = compile_text(TEXT.replace("[ephemeral]", "[persistent, encrypted]"))
    with App(program, StandaloneEngine(tmp_path, cache=0)) as app:
        assert not fill(app, 20).resident
        assert len(app.call("Shop", "of", ("c1",))) == 3
        assert not app.engine.index_storage().tables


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
    monkeypatch.setattr(TableReader, "read_index", unusable)
    with App(STORED, StandaloneEngine(tmp_path, cache=0)) as app:
        for number in range(40):
            app.call("Shop", "put", (f"k{number:02}", {"id": f"k{number:02}", "customer": "ann"}))
        assert app.call("Shop", "claim") == "k00"
        assert len(pages) == 1
        shop: Any = app.cells["Shop"]
        assert not shop.orders.table.resident


def test_indexes_are_used(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else the law above would hold of nothing."""
    answered: dict[str, bool] = {}
    read = TableReader.read_index

    def noted(*args: Any) -> Any:
        answered[name] = True
        return read(*args)

    monkeypatch.setattr(TableReader, "read_index", noted)
    monkeypatch.setattr(TableReader, "scan", None)
    takes = {"c": "ann", "n": 2, "row": {"customer": "ann"}, "most": 2, "state": "queued"}
    with App(SHOP, StandaloneEngine()) as app:
        for number in range(9):
            row = {"id": f"k{number}", "customer": "ann", "total": number, "due": -number}
            app.call("Shop", "put", (f"k{number}", row))
        for name, args in QUESTIONS.items():
            app.call("Shop", name, [takes[argument] for argument in args])
    assert answered == dict.fromkeys(QUESTIONS, True)


@pytest.mark.parametrize(
    ("less", "more"), [(2**70, 2**70 + 1), ("x" * 300, "x" * 299 + "y"), ("\ud800", "\ud800b")]
)
def test_values_that_share_an_index_key_are_distinguished(less: Any, more: Any) -> None:
    with App(SHOP, StandaloneEngine()) as app:
        for number, total in enumerate((less, more, less)):
            app.call("Shop", "put", (f"k{number}", {"customer": "ann", "total": total}))
        assert [row["total"] for row in app.call("Shop", "large", ("ann", less))] == [more]


def test_an_empty_page_does_not_hide_an_error() -> None:
    with App(SHOP, StandaloneEngine()) as app:
        app.call("Shop", "put", ("k0", {"customer": 7, "total": []}))
        for name, args in (("some", ("ann", 0)), ("ranking", (0,))):
            with pytest.raises(SomaError):
                app.call("Shop", name, args)


class CountingSource(ValueSource):
    def __init__(self) -> None:
        self.taken: list[str] = []

    def take(self, name: str, draw: Any) -> Any:
        self.taken.append(name)
        return draw()


def test_indexes_do_not_change_the_clock_reads_of_a_sequential_source() -> None:
    with App(SHOP, StandaloneEngine()) as app:
        for number in range(6):
            app.call("Shop", "put", (f"k{number}", {"due": number}))
        with CountingSource().running() as tape:
            assert app.call("Shop", "overdue") == 6
        assert len(tape.taken) == 6
        app.call("Shop", "put", ("k6", {"due": 6}))
        assert app.call("Shop", "overdue") == 7


def read_alone(app: App, name: str, args: tuple[Any, ...]) -> Transaction:
    """A transaction that has asked something, while others may commit."""
    transaction = Transaction(app, app.engine.begin(RunPlan("", Mode.WAITING)))
    token = CURRENT.set(transaction)
    try:
        drive(getattr(app.cells["Shop"], name)(*args))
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
