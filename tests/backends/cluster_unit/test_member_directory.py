"""A standalone process must not write to a directory where strong memory would then diverge."""

from contextlib import closing

import pytest

from somac.cli import run_command
from somart.cluster.raft import log_storage
from somart.cluster.replication import member_records
from somart.core.backends.sqlite.database import Database
from somart.core.backends.sqlite.member_directory import MEMBERS, RAFT_META
from somart.core.backends.tables.table import Table
from somart.core.model.slot_properties import SlotRules

PROGRAM = """
cell A {
    memory { rows: Map<String, String> [persistent] }
    scale { replicas: 3, consistency: strong }
    on put(k: String) { rows.set(k, "new")  rows.len }
}
"""


def directory(folder, members, has_log):
    with closing(Database(folder)) as database:
        database.prepare([Table(name, SlotRules(persistent=True)) for name in (MEMBERS, RAFT_META)])
        changes = {(MEMBERS, one): (one, f'["{one}"]', "string", 0, 0) for one in members}
        if has_log:
            changes[RAFT_META, "hard"] = ("hard", b"", "raw", 0, 0)
        database.write(changes)
    return (folder / "soma.db").read_bytes()


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.cell").write_text(PROGRAM, encoding="utf-8")
    return tmp_path / ".soma_data"


def test_the_guard_reads_the_tables_that_a_member_writes():
    assert (f"#cluster.{member_records.MEMBERS}", log_storage.META) == (MEMBERS, RAFT_META)


def test_run_rejects_a_member_with_strong_memory_and_changes_nothing(data, capsys):
    before = directory(data, ["#me", "n2"], has_log=True)
    assert run_command(["run", "app.cell", "put", "k"]) == 1
    error = capsys.readouterr().err
    assert "data directory of a cluster member" in error
    assert "soma restore" in error
    assert (data / "soma.db").read_bytes() == before


@pytest.mark.parametrize(
    ("members", "has_log"),
    [(["#me"], True), (["#me", "n2"], False)],
    ids=["a node that was always alone", "a member without strong memory"],
)
def test_run_opens_other_directories(data, capsys, members, has_log):
    directory(data, members, has_log)
    assert run_command(["run", "app.cell", "put", "k"]) == 0
    assert capsys.readouterr().out == "1\n"
