"""A node of the old version preserves, across restarts, strong rows known only to the new one."""

from collections.abc import Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest

from somart import App, Cell, ManifestSpec, ProgramSpec, Prop, ScaleSpec, SlotDecl
from somart.cluster.engine import ClusterEngine
from somart.cluster.raft.proposal import Key, Row
from somart.cluster.strong.tables import StrongTables
from somart.core.bus.program_fingerprint import difference, digests_of
from tests.support.engine_shells import Bystander


class Old(Cell):
    """The version that runs."""

    soma_name = "Bank"
    soma_scale = ScaleSpec(replicas=3, consistency="strong")
    accounts = SlotDecl("accounts", "Map<String, Int>", (Prop("persistent"),), shared=True)


class New(Cell):
    """The version that comes."""

    soma_name = "Bank"
    soma_scale = ScaleSpec(replicas=3, consistency="strong")
    accounts = SlotDecl("accounts", "Map<String, Int>", (Prop("persistent"),), shared=True)
    owners = SlotDecl("owners", "Map<String, String>", (Prop("persistent"),), shared=True)


def spec_of(cell: type[Cell]) -> ProgramSpec:
    return ProgramSpec(name="bank", cells=(cell,), manifest=ManifestSpec(name="bank"))


OLD, NEW = spec_of(Old), spec_of(New)
ROWS: list[tuple[str, Key, Row]] = [
    ("Bank.accounts", "a", ("1", "int", 0, 0)),
    ("Bank.owners", "a", ("ann", "string", 0, 0)),
    ("Bank.owners#log", 1, ("first", "string", 0, 0)),
]


class LogFollower:
    """An engine that takes rows as if the log had brought them."""

    def __init__(self, spec: ProgramSpec, data: Path | None) -> None:
        self.engine = ClusterEngine(spec, "n1", data, host=Bystander())
        self.app = App(spec, self.engine)
        self.engine.log.service = Mock(keepalive_messages=lambda _: [])  # rows need a group

    def write(self, rows: Sequence[tuple[str, Key, Row | None]]) -> None:
        for table, key, row in rows:
            self.engine.log.tables.write(table, key, row, 1)
        self.engine.log.store_now(self.engine.log.tables.take_rows())

    def rows(self) -> list[tuple[str, Key, Row]]:
        return list(self.engine.log.tables.dump())

    def close(self) -> None:
        self.engine.log.service = None
        self.app.close()


def test_unknown_rows_are_stored_and_forwarded(tmp_path: Path) -> None:
    node = LogFollower(OLD, tmp_path)
    node.write(ROWS)
    assert node.rows() == ROWS
    assert node.engine.log.tables.next_key("Bank.owners#log") == 2
    node.close()

    again = LogFollower(OLD, tmp_path)  # a snapshot of its own still has them
    assert again.rows() == ROWS
    again.write([("Bank.owners", "b", ("bob", "string", 0, 0)), ("Bank.owners", "a", None)])
    again.close()

    upgraded = LogFollower(NEW, tmp_path)
    assert [row for row in upgraded.rows() if row[0] == "Bank.owners"] == [
        ("Bank.owners", "b", ("bob", "string", 0, 0))
    ]
    upgraded.close()

    back = LogFollower(OLD, tmp_path)
    assert ("Bank.owners", "b", ("bob", "string", 0, 0)) in back.rows()
    back.close()


def test_unknown_rows_survive_a_rollback_to_the_old_version(tmp_path: Path) -> None:
    for spec in (NEW, OLD):
        node = LogFollower(spec, tmp_path)
        if spec is NEW:
            node.write(ROWS)
        assert node.rows() == ROWS
        node.close()


def install(tables, rows, revision):
    tables.stage(rows, begin=True)
    tables.install(revision)


@pytest.mark.parametrize("stored", [True, False])
def test_a_snapshot_includes_unknown_tables(tmp_path: Path, stored: bool) -> None:
    node = LogFollower(OLD, tmp_path if stored else None)
    install(node.engine.log.tables, ROWS, 5)
    assert node.rows() == ROWS
    install(node.engine.log.tables, ROWS[:1], 6)
    assert node.rows() == ROWS[:1]
    node.close()


def test_rows_are_skipped_without_a_table_factory() -> None:
    tables = StrongTables()
    install(tables, ROWS, 1)
    assert list(tables.dump()) == []
    assert tables.next_key("Bank.owners#log") == 1


def test_both_versions_are_compatible() -> None:
    assert difference(digests_of(OLD), digests_of(NEW)) is None
    assert difference(digests_of(NEW), digests_of(OLD)) is None
