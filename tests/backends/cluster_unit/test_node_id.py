"""A node's id is generated or configured once, and stored with its data."""

import os
from pathlib import Path

import pytest

from somart.cluster.bootstrap import BootError, ClusterNode, node_id
from somart.core.node.options import ServeOptions
from somart.core.node.single_node import ID_FILE, in_cluster
from somart.core.txn.program import ProgramSpec


class At:
    """A wall clock that stands still."""

    def __init__(self, wall: int) -> None:
        self._wall = wall

    def wall(self) -> int:
        return self._wall

    def monotonic(self) -> int:
        return 0


YESTERDAY, NOW = At(1_799_913_600_000), At(1_800_000_000_000)


def test_a_generated_id_survives_restarts(tmp_path: Path) -> None:
    first = node_id(tmp_path / "new", None, YESTERDAY)
    assert first.startswith("n")
    assert node_id(tmp_path / "new", None, NOW) == first
    assert node_id(tmp_path / "new", first, NOW) == first


def test_an_id_is_on_disk_before_it_is_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: dict[int, bytes] = {}
    names: list[str] = []

    def sync(handle: int) -> None:
        (file,) = tmp_path.iterdir()
        synced[os.fstat(handle).st_ino] = file.read_bytes()
        names.append(file.name)

    monkeypatch.setattr(os, "fsync", sync)
    known = node_id(tmp_path, None, NOW).encode() + b"\n"
    inodes = (path.stat().st_ino for path in (tmp_path / ID_FILE, tmp_path))
    assert synced == dict.fromkeys(inodes, known)
    assert list(synced)[-1] == tmp_path.stat().st_ino, "the folder comes last"
    assert names[-1] == ID_FILE, "and has the name then"


def test_an_explicit_id_is_persisted(tmp_path: Path) -> None:
    assert node_id(tmp_path, "east-1", NOW) == "east-1"
    assert node_id(tmp_path, None, NOW) == "east-1"
    assert (tmp_path / ID_FILE).read_text() == "east-1\n"


@pytest.mark.parametrize("before", [None, "east-1"])
def test_another_id_on_the_same_data_is_rejected(tmp_path: Path, before: str | None) -> None:
    known = node_id(tmp_path, before, NOW)
    with pytest.raises(BootError) as refused:
        node_id(tmp_path, "west-1", NOW)
    assert f"belongs to node '{known}', not 'west-1'" in str(refused.value)
    assert "omit --node-id, or choose another directory with --data" in str(refused.value)
    assert node_id(tmp_path, None, NOW) == known


def test_generated_ids_are_unique_and_ordered_by_creation(tmp_path: Path) -> None:
    founder = node_id(tmp_path / "a", None, YESTERDAY)
    others = {node_id(tmp_path / f"b{n}", None, NOW) for n in range(20)}
    assert len(others) > 1
    assert all(founder < other for other in others), "the lowest id leads"


def test_an_unreadable_id_is_not_regenerated(tmp_path: Path) -> None:
    (tmp_path / ID_FILE).mkdir()
    with pytest.raises(BootError, match="cannot read"):
        node_id(tmp_path, None, NOW)


def test_a_node_takes_its_id_from_its_data(tmp_path: Path) -> None:
    def start(given: str | None = None) -> ClusterNode:
        options = ServeOptions(data=tmp_path, node_id=given)
        return ClusterNode(ProgramSpec("empty", ()), options, lambda _line: None, lambda: None)

    assert not in_cluster(ProgramSpec("empty", ()), ServeOptions(data=tmp_path))
    known = start().id
    assert start().id == known
    assert in_cluster(ProgramSpec("empty", ()), ServeOptions(data=tmp_path)), "without --join, too"
    with pytest.raises(BootError, match=f"belongs to node '{known}', not 'other'"):
        start("other")
