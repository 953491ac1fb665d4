"""Despite faults, buffered histories match those from writing each transition immediately."""

import shutil
import tempfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import apsw
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart import App, SomaError, StandaloneEngine
from somart.core.backends.history.archive import TOP, hash_of
from somart.core.backends.history.entity_history import _parse_lines
from somart.core.backends.history.line_codec import encode_transitions, retained_lines, timestamp_at
from somart.core.backends.sqlite.disk_health import storage_error
from somart.core.base import limits
from somart.core.context.call_context import CallContext
from somart.core.schema.start import check_schema_blocking
from somart.standalone.backup import BackupSnapshot
from somart.standalone.restore import restore
from tests.support.programs import compile_text

KEEP = 4
SOURCE = """
cell Lamps {
    memory { lamps: Map<String, Int> [persistent] }
    state lamp { initial: lit  lit -> lit }
    on turn(id: String, times: Int) { for n in range(0, times) { transition(id, "lit") } }
}
"""
PROGRAM = compile_text(SOURCE)
SPEC = replace(PROGRAM, manifest=replace(PROGRAM.manifest, history={"keep": KEEP}))
NEIGHBOURS = [name for n in range(10_000) if hash_of(name := f"n{n}").startswith("1bc")][:4]
"""They have the same shelf, until that is divided."""
LAMPS = ["a", "aa", "", "g\th\n", "\x7f'g\\th\\n'", "é", *NEIGHBOURS]
DAY = 86_400_000

Calls = list[tuple[str, int]]
CALLS = st.lists(st.tuples(st.sampled_from(LAMPS), st.integers(1, 2)), min_size=1, max_size=7)
FATES = ["stored"] * 4 + ["refused", "crashed", "closed", "copied", "swept", "set back"]


class GroupCommitApp:
    """An app whose calls are written in groups, and the times of the steps that were stored."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.now = 10_000
        self.stored: dict[str, list[int]] = {lamp: [] for lamp in LAMPS}
        self.open()

    def open(self) -> None:
        self.engine = StandaloneEngine(self.folder / "data", clock=lambda: self.now)
        self.app = App(SPEC, self.engine)
        check_schema_blocking(self.app, pytest.fail)  # a backup has the stored schema

    def call(self, calls: Calls) -> dict[str, list[int]]:
        """Commits without waiting for the disk; gives all steps that there are then."""
        after = {lamp: times[:] for lamp, times in self.stored.items()}
        for lamp, times in calls:
            self.now += 1
            assert self.app.begin("Lamps", "turn", [lamp, times]) is not None
            after[lamp] = (after[lamp] + [self.now] * times)[-KEEP:]
        return after

    def histories(self) -> dict[str, list[int]]:
        past = self.app.Lamps.soma_bound[0].entities.past
        return {lamp: [step.at for step in past.of(lamp, self.now)] for lamp in LAMPS}

    def rows(self, table: str) -> dict[str, str]:
        with closing(apsw.Connection(str(self.folder / "data" / "soma.db"))) as file:
            return dict(file.execute(f"SELECT key, value FROM Lamps__machine_lamp__{table}"))

    def live(self, calls: Calls, fate: str) -> None:
        after = self.call(calls)
        assert self.histories() == after
        if fate == "refused":
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(self.engine, "write", refuse)
                self.engine.flush()
            return
        if fate == "copied":
            (self.folder / "backup").write_bytes(
                b"".join(BackupSnapshot(SPEC, self.engine).chunks())
            )
        if fate == "swept":
            self.now += DAY
            self.engine.sweep()
        if fate == "set back":
            self.now -= 100
        self.engine.flush()
        self.stored = after
        if fate in ("crashed", "closed", "copied", "set back"):
            self.restart(fate)

    def restart(self, fate: str) -> None:
        if fate == "closed":
            self.app.close()
        else:
            self.engine.close_database()
        if fate == "copied":
            shutil.rmtree(self.folder / "data")
            restore(self.folder / "backup", self.folder / "data")
            self.now += 5_000  # beyond all times that the clock has shown
        self.open()


def refuse(_changes: object) -> None:
    raise storage_error("no room")


def shrink(patch: pytest.MonkeyPatch, backlog: int) -> None:
    """So that a few steps fill pages and shelves."""
    small = {
        "BACKLOG_BYTES": backlog,
        "BACKLOG_PAGES": 2,
        "BACKLOG_LOOSE_BYTES": 700,
        "BACKLOG_FEW": 1,
        "BACKLOG_PAGE_BYTES": 50,
    }
    for name, value in {
        **small,
        "BACKLOG_BUCKET_BYTES": 400,
        "HISTORY_BUCKET_BYTES": 250,
        "HISTORY_BUCKET_ROWS": 3,
    }.items():
        patch.setattr(limits, name, value)


@pytest.mark.slow
@settings(deadline=None, max_examples=20)
@given(
    st.lists(st.tuples(CALLS, st.sampled_from(FATES)), min_size=5, max_size=25),
    st.sampled_from([100, 2_000, 1_000_000]),
)
def test_no_transition_is_lost_or_duplicated(life: list[tuple[Calls, str]], most: int) -> None:
    with tempfile.TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        shrink(patch, most)
        node = GroupCommitApp(Path(folder))
        for calls, fate in [*life, ([], "crashed"), ([], "closed")]:
            node.live(calls, fate)
            assert node.histories() == node.stored
        node.app.close()


@pytest.mark.slow
def test_a_commit_group_writes_one_history_row(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shrink(monkeypatch, 2_000)
    node, all_of_them = GroupCommitApp(tmp_path), [(lamp, 1) for lamp in LAMPS]
    node.live(all_of_them, "stored")
    node.engine.close_database()
    assert (len(node.rows("pages")), node.rows("shelves")) == (1, {})
    node.open()
    for _ in range(150):
        node.live(all_of_them, "stored")
    node.engine.close_database()
    shelves = node.rows("shelves")
    assert 1 <= len(node.rows("pages")) <= 8
    assert sum(text.count("\n") for text in shelves.values()) <= 5 * KEEP * len(LAMPS)
    assert any(key.index("-") > TOP for key in shelves), "that of the neighbours was divided"


def test_a_transition_reads_no_history(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = GroupCommitApp(tmp_path)
    with monkeypatch.context() as patch:
        shrink(patch, 100)
        for _ in range(5):
            node.live([(lamp, 1) for lamp in LAMPS], "stored")
    node.restart("closed")
    statements: list[str] = []
    node.engine.database._connection.trace_v2(
        apsw.SQLITE_TRACE_STMT, lambda s: statements.append(s["sql"])
    )
    node.app.call("Lamps", "turn", ["a", 1])
    assert not [sql for sql in statements if "shelves" in sql]
    node.histories()
    assert [sql for sql in statements if "shelves" in sql]
    node.app.close()


def test_expired_history_is_deleted_on_an_idle_node(
    tmp_path: Path,
) -> None:
    node = GroupCommitApp(tmp_path)
    node.live([(lamp, 1) for lamp in LAMPS], "stored")
    for day in range(1, 100):
        node.live([], "swept")
        if day == 89:
            assert node.histories() == node.stored
            node.stored = {lamp: [] for lamp in LAMPS}
            node.now += DAY
    node.engine.close_database()
    assert (set(node.rows("pages").values()), node.rows("shelves")) == ({""}, {})


def test_without_a_disk_histories_take_bounded_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    shrink(monkeypatch, 2_000)
    with App(SPEC) as app:
        for _ in range(300):
            app.call("Lamps", "turn", ["a", 1])
        machine = app.Lamps.soma_bound[0]
        assert len(machine.entities.past.of("a", app.engine.clock())) == KEEP
        assert sum(map(len, machine.table.beside._shares)) < 1_000


def test_history_of_queued_commits_is_not_written_with_an_earlier_group(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "BATCH_TRANSACTIONS", 1)
    node = GroupCommitApp(tmp_path)
    after, commits = node.call([("a", 1), ("aa", 1)]), node.engine.commits
    commits.settle(commits.write(commits.take_group()))
    node.restart("crashed")
    assert node.histories() == {**after, "aa": []}
    node.app.close()


def test_many_transitions_in_one_millisecond_keep_their_times_and_order() -> None:
    cause = CallContext("", "turn", "\ud800\t")
    moves = [("a", "lit", now, cause, "") for now in (9, 8, 8)]
    lines, last = encode_transitions(moves, "Lamps", timestamp_at(11) - 3)
    assert retained_lines(lines, 3, 0) == lines.splitlines()
    assert last == timestamp_at(11)
    assert [step.at for step in _parse_lines(lines.encode().decode())] == [9, 8, 8]


def test_histories_in_the_old_row_format_are_continued(tmp_path: Path) -> None:
    node = GroupCommitApp(tmp_path)
    node.app.close()
    with closing(apsw.Connection(str(tmp_path / "data" / "soma.db"))) as file:
        row = ("a", "5\tlit\tturn\tann\t\n", "string", 5, 90 * DAY)
        file.execute("INSERT INTO Lamps__machine_lamp__history VALUES (?, ?, ?, ?, ?)", row)
    node.open()
    node.stored["a"] = [5]
    node.live([("a", 2)], "closed")
    assert node.histories()["a"] == [5, node.now, node.now]
    node.app.close()


def test_damaged_history_pages_reject_transitions_but_allow_shutdown(tmp_path: Path) -> None:
    node = GroupCommitApp(tmp_path)
    node.live([(lamp, 1) for lamp in LAMPS], "stored")
    node.engine.close_database()
    with closing(apsw.Connection(str(tmp_path / "data" / "soma.db"))) as file:
        file.execute("UPDATE Lamps__machine_lamp__pages SET type = 'json', value = '{'")
    node.open()
    with node.app as app, pytest.raises(SomaError, match="damaged"):
        app.call("Lamps", "turn", ["a", 1])


def test_a_copy_after_a_restore_keeps_old_lines_while_new_ones_arrive(tmp_path: Path) -> None:
    node = GroupCommitApp(tmp_path)
    node.live([("a", 2)], "copied")
    node.now += 1
    history = node.app.Lamps.soma_bound[0].entities.past
    _, rows = history._backlog.copy()
    node.live([("a", 1)], "stored")
    lines = "".join(entry.value for _, entry in rows)
    assert [step.at for step in _parse_lines(lines)] == node.stored["a"][:2]
    node.app.close()
