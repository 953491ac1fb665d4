"""Histories of a busy node, whose rows are written later: whatever befalls it, they are the same as
if each step had been written at once."""

from __future__ import annotations

import shutil
import tempfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import apsw
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from lives import compiled

from somart import App, SomaError, StandaloneEngine, limits
from somart.cluster.backup import Copy, restore
from somart.engines.condition import storage_error
from somart.program.chronicle import steps

KEEP = 4
SOURCE = """
cell Lamps {
    memory { lamps: Map<String, Int> [persistent] }
    state lamp { initial: lit  lit -> lit }
    on turn(id: String, times: Int) { for n in range(0, times) { transition(id, "lit") } }
}
"""
PROGRAM = compiled(SOURCE)
SPEC = replace(PROGRAM, manifest=replace(PROGRAM.manifest, history={"keep": KEEP}))
LAMPS = ["a", "b", "c", "d", "e", "f", "g\th\n", "é"]

Calls = list[tuple[str, int]]
CALLS = st.lists(st.tuples(st.sampled_from(LAMPS), st.integers(1, 2)), min_size=1, max_size=7)
FATES = ["stored"] * 4 + ["refused", "crashed", "closed", "copied", "on disk"]


class Node:
    """An app whose calls are written in groups, and the times of the steps that were stored."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.now = 1_000
        self.stored: dict[str, list[int]] = {lamp: [] for lamp in LAMPS}
        self.open()

    def open(self) -> None:
        self.engine = StandaloneEngine(self.folder / "data", clock=lambda: self.now)
        self.app = App(SPEC, self.engine)

    def call(self, calls: Calls) -> dict[str, list[int]]:
        """Commits without waiting for the disk; gives all steps that there are then."""
        after = {lamp: times[:] for lamp, times in self.stored.items()}
        for lamp, times in calls:
            self.now += 1
            assert self.app.begin("Lamps", "turn", [lamp, times]) is not None
            after[lamp] = (after[lamp] + [self.now] * times)[-KEEP:]
        return after

    def histories(self) -> dict[str, list[int]]:
        past = self.app.Lamps.soma_bound[0].past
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
            (self.folder / "backup").write_bytes(b"".join(Copy(SPEC, self.engine).chunks()))
        if fate == "on disk":
            for table in self.engine.tables:
                if table.resident and table.movable:
                    self.engine._move_to_disk(table)
        self.engine.flush()
        self.stored = after
        if fate in ("crashed", "closed", "copied"):
            self.restart(fate)

    def restart(self, fate: str) -> None:
        if fate == "closed":
            self.app.close()
            assert self.rows("backlog") == {}  # versions without it see all
            written = {key: [s.at for s in steps(row)] for key, row in self.rows("history").items()}
            assert written == {lamp: times for lamp, times in self.stored.items() if times}
        else:
            self.engine.close_database()
        if fate == "copied":
            shutil.rmtree(self.folder / "data")
            restore(self.folder / "backup", self.folder / "data")
        self.open()


def refuse(_changes: object) -> None:
    raise storage_error("no room")


@settings(deadline=None, max_examples=25)
@given(
    st.lists(st.tuples(CALLS, st.sampled_from(FATES)), min_size=5, max_size=25),
    st.sampled_from([5, 12, 1_000]),
)
def test_no_step_is_lost_or_told_twice(life: list[tuple[Calls, str]], most: int) -> None:
    with tempfile.TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "BACKLOG_STEPS", most)
        patch.setattr(limits, "BACKLOG_LEAST", 3)
        patch.setattr(limits, "BACKLOG_PACE", 0)
        patch.setattr(limits, "BACKLOG_FEW", 1)
        node = Node(Path(folder))
        for calls, fate in [*life, ([], "crashed"), ([], "closed")]:
            node.live(calls, fate)
            assert node.histories() == node.stored
        node.app.close()


def test_a_group_writes_one_row_and_pages_do_not_pile_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "BACKLOG_STEPS", 5 * len(LAMPS))
    node, all_of_them = Node(tmp_path), [(lamp, 1) for lamp in LAMPS]
    node.live(all_of_them, "stored")
    node.engine.close_database()
    assert (len(node.rows("backlog")), node.rows("history")) == (1, {})
    node.open()
    for _ in range(30):
        node.live(all_of_them, "stored")
    node.engine.close_database()
    assert 1 <= len(node.rows("backlog")) <= 6


def test_what_waits_gets_its_rows_when_the_rush_is_over(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.live([(lamp, 1) for lamp in LAMPS], "stored")
    node.now += limits.BACKLOG_MS
    node.live([("a", 1)], "stored")
    node.engine.close_database()
    assert (node.rows("backlog"), set(node.rows("history"))) == ({}, set(LAMPS))


def test_damaged_pages_refuse_transitions_and_leave_the_node_to_be_closed(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.live([(lamp, 1) for lamp in LAMPS], "stored")
    node.engine.close_database()
    with closing(apsw.Connection(str(tmp_path / "data" / "soma.db"))) as file:
        file.execute("UPDATE Lamps__machine_lamp__backlog SET type = 'json', value = '{'")
    node.open()
    with node.app as app, pytest.raises(SomaError, match="damaged"):
        app.call("Lamps", "turn", ["a", 1])
