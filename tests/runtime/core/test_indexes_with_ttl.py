"""Disk indexes of a slot with `ttl`, whose rows expire unnoticed and are deleted gradually."""

import sqlite3
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import trio
import trio.testing
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from somart import App, StandaloneEngine
from somart.core.backends.sqlite.disk_health import storage_error
from somart.core.backends.sqlite.table_rows import SqlRows
from somart.core.backends.tables.reader import TableReader
from somart.core.base import limits
from somart.core.jobs.maintenance import sweep
from somart.core.storage.index_ranges import IndexRange
from tests.runtime.core.index_scenarios import (
    TEXT,
    are_complete,
    audit,
    fill,
    killed,
    lives,
    lose_a_commit,
    play,
    rebuild,
)
from tests.support.programs import compile_text
from tests.system.simulation.index_audit import indexes_of

ENDING = compile_text(TEXT.replace("[ephemeral]", "[persistent, ttl(1s)]", 1))
LASTING = compile_text(TEXT.replace("[ephemeral]", "[persistent]", 1))
ROW = {"id": "k019", "customer": "c5", "total": 19, "due": -19}
"""The last one of twenty, as `fill` has written it."""


class Clock:
    now = 1_000_000

    def __call__(self):
        return self.now


@pytest.fixture(autouse=True)
def one_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that rows are left whose time is over."""
    monkeypatch.setattr(limits, "ENDED_AT_ONCE", 1)


def started(folder, clock, program=ENDING, cache=0):
    return App(program, StandaloneEngine(folder, cache=cache, clock=clock))


@pytest.mark.slow
@settings(
    max_examples=60, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
@given(
    st.lists(
        st.tuples(
            lives(),
            st.sampled_from([0, 600, 1_200]),
            st.lists(st.sampled_from(["ask", "sweep", "restart", "kill", "fail"]), max_size=3),
        ),
        min_size=2,
        max_size=3,
    ),
    st.sampled_from([0, 4_000]),
    st.integers(1, 4),
)
def test_an_index_matches_a_full_scan_while_rows_expire(parts, cache, at_once) -> None:
    with TemporaryDirectory() as parent, pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "ROWS_PER_PAGE", at_once)
        folder, clock = f"{parent}/data", Clock()
        app = started(folder, clock, cache=cache)
        for todo, wait, events in parts:
            for name, by_index, by_all in play(app, todo):
                assert by_index == by_all, name
            clock.now += wait
            for event in events:
                if event == "ask":
                    for name, by_index, by_all in play(app, [("per_customer", ()), ("next", ())]):
                        assert by_index == by_all, name
                elif event == "sweep":
                    app.engine.sweep()
                    app.engine.flush()
                elif event == "fail":
                    lose_a_commit(app)
                else:
                    folder = killed(app, folder) if event == "kill" else app.close() or folder
                    app = started(folder, clock, cache=cache)
        audit(app)
        for _ in range(10):  # as many as there are keys
            app.engine.sweep()
            app.engine.flush()
        audit(app)
        app.close()


def test_no_query_reads_all_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nor in the next process, which finds the indexes."""
    monkeypatch.setattr(TableReader, "stream", None)
    clock = Clock()
    with started(tmp_path, clock) as app:
        fill(app, 20)
        clock.now += 600
        fill(app, 10)
    clock.now += 600
    with started(tmp_path, clock) as app:
        assert are_complete(app)
        assert [row["id"] for row in app.call("Shop", "of", ("c1",))] == ["k001", "k008"]
        assert [row["id"] for row in app.call("Shop", "oldest", ("c1", 1))] == ["k008"]


def test_expired_rows_are_not_counted(tmp_path: Path) -> None:
    clock = Clock()
    with started(tmp_path, clock) as app:
        fill(app, 20)
        clock.now += 1_200
        app.call("Shop", "put", (ROW["id"], ROW))
        assert [group["count"] for group in app.call("Shop", "per_customer")] == [1]


def test_mass_expiry_does_not_block(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No write gets the deletions of many reads, and a search does not read them one by one."""
    monkeypatch.setattr(limits, "ENDED_AT_ONCE", 2)
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 4)
    clock, read, one = Clock(), [], SqlRows.read
    with started(tmp_path, clock) as app:
        table = fill(app, 20)
        clock.now += 600
        app.call("Shop", "put", (ROW["id"], ROW))
        clock.now += 600
        for _ in range(5):
            assert app.call("Shop", "of", ("c5",)) == [ROW]
        assert len(table.dead) == 2
        monkeypatch.setattr(SqlRows, "read", lambda rows, key: read.append(key) or one(rows, key))
        assert app.call("Shop", "next") == ROW
        assert len(set(read)) <= 4


@pytest.mark.parametrize("trouble", ["", "no write succeeds", "the rows are damaged"])
def test_expired_rows_are_deleted_in_the_background(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, trouble: str
) -> None:
    """With one sweep, after which it goes on. Where it cannot, it neither stops nor hurries."""
    monkeypatch.setattr(limits, "ENDED_AT_ONCE", 2)
    # Virtual time would run on while a slow write is in a thread.
    monkeypatch.setattr(limits, "INLINE_COMMIT_SECONDS", float("inf"))
    clock, writes = Clock(), []

    def fail(changes) -> None:
        writes.append(changes)
        raise storage_error("no disk")

    async def run(app: App) -> None:
        with trio.move_on_after(limits.SWEEP_SECONDS + 3):
            await sweep(app)

    with started(tmp_path, clock) as app:
        table = fill(app, 20)
        clock.now += 1_200
        if trouble == "no write succeeds":
            monkeypatch.setattr(app.engine.database, "write", fail)
        elif trouble:
            app.engine.database.condition.damaged[table.name] = "a page is torn"
        trio.run(run, app, clock=trio.testing.MockClock(autojump_threshold=0))
        assert len(writes) <= 4
    with closing(sqlite3.connect(tmp_path / "soma.db")) as data:
        assert data.execute("SELECT count(*) FROM Shop_orders").fetchone() == (
            20 if trouble else 0,
        )


@pytest.mark.parametrize("clock_is", ["steady", "set back"])
def test_replacing_an_expired_row_indexes_the_new_one(tmp_path: Path, clock_is: str) -> None:
    """The indexes were made when its time was over. The new one has the very same fields."""
    clock = Clock()
    with started(tmp_path, clock) as app:
        fill(app, 20)
        clock.now += 600
        fill(app, 3)
        clock.now += 600
        app.engine.sweep()
        rebuild(app)
        audit(app)
        if clock_is == "set back":
            clock.now -= 600
        app.call("Shop", "put", (ROW["id"], ROW))
        assert ROW in app.call("Shop", "of", ("c5",))


@pytest.mark.parametrize("restarts", [False, True])
def test_rows_that_reappear_when_the_clock_is_set_back_are_indexed(
    tmp_path: Path, restarts: bool
) -> None:
    clock = Clock()
    with started(tmp_path, clock) as app:
        fill(app, 20)
        clock.now += 600
        fill(app, 3)
        clock.now += 600
        app.engine.sweep()
        rebuild(app)
        audit(app)
        if not restarts:
            clock.now -= 600
            assert ROW in app.call("Shop", "of", ("c5",))
    clock.now -= 600 * restarts
    with started(tmp_path, clock) as app:
        assert ROW in app.call("Shop", "of", ("c5",))
        assert app.cells["Shop"].orders.table.has(ROW["id"])


def test_an_expired_row_is_unindexed_by_its_last_state(tmp_path: Path) -> None:
    clock = Clock()
    with started(tmp_path, clock) as app:
        table = fill(app, 20)
        clock.now += 1_200
        app.engine.sweep()
        app.call("Shop", "move", (ROW["id"], "running"))
        while table.total():
            app.engine.sweep()
            app.engine.flush()
        assert not any(one.source().count(IndexRange(one.index)) for one in indexes_of(app.engine))


def test_expired_rows_are_indexed_when_the_ttl_is_removed(tmp_path: Path) -> None:
    """Rows that were still to be deleted are seen again then."""
    clock = Clock()
    with started(tmp_path, clock) as app:
        fill(app, 20)
        clock.now += 1_200
        app.engine.sweep()
        rebuild(app)
        audit(app)
    with started(tmp_path, clock, LASTING) as app:
        assert ROW in app.call("Shop", "of", ("c5",))
        audit(app)
