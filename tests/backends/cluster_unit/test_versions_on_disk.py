"""Versions stored on disk match those that would be in memory, despite disk faults."""

from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import apsw
import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from somart import App
from somart.cluster.eventual import disk_versions
from somart.cluster.eventual.disk_versions import VersionsOnDisk
from somart.cluster.eventual.version_storage import VERSION_BYTES
from somart.cluster.eventual.version_table import VersionTable
from somart.cluster.online_backup import merge_writes
from somart.core.backends.sqlite.database import Database
from somart.core.backends.sqlite.disk_writer import LocalDisk
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.backends.version_rows import VersionSnapshot
from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.protocols.conflict_resolution import HlcTimestamp
from somart.core.protocols.wire.messages import VersionWire, Write
from somart.sim.disk import SimulatedDisk
from somart.standalone.backup import BackupSnapshot
from somart.standalone.restore import restore
from tests.backends.cluster_unit.cluster_cells import SHOP, EngineNode, ManualClock

NOTES, BRIEF, STOCK, TRAIL = "Shop.notes", "Shop.brief", "Shop.stock", "Shop.trail#log"
KEYS = ["", ":", "!", "a\0b", "é", "😀", "__x", "key7834", "key8413", *"abcdefgh"]
"""The two with numbers share their segments with the empty key and with `a`."""


def cache_for(versions: int) -> int:
    """The size of a cache beside which so many versions stay in memory."""
    return max(1, versions * 4 * VERSION_BYTES)


def versions_of(node: EngineNode, table: str) -> VersionTable:
    found = node.engine.shared.replicated(table)
    assert found is not None
    return found[1]


def on_disk(node: EngineNode, table: str = NOTES) -> bool:
    return isinstance(versions_of(node, table), VersionsOnDisk)


def known(node: EngineNode, table: str) -> list[Any]:
    """All that replication can ask of a table's versions."""
    versions = versions_of(node, table)
    segments = versions.segments()
    return [
        dict(versions.digests),
        {segment: digest for segment, digest in versions.present.items() if digest},
        len(versions),
        [(versions.size(s), versions.keys_of(s), versions.items_of(s)) for s in segments],
        [(key, versions.info(key)) for s in segments for key in versions.keys_of(s)],
        [versions.get(key) for key in KEYS],
    ]


def write(table: str, key: str, time: int, value: str | None = "v", expires: int = 0) -> Write:
    kind = None if value is None else "string"
    return Write(table, key, VersionWire((time, 0, "far~1")), kind, value or "", 0, expires)


class Twins(RuleBasedStateMachine):
    """Two nodes with the same inputs. One has memory for a few versions, the other for all."""

    @initialize(room=st.sampled_from([0, 2, 6, 12]))
    def begin(self, room: int) -> None:
        self.clock = ManualClock()
        self.disks = [SimulatedDisk(Random(1)), SimulatedDisk(Random(1))]
        self.moments: list[tuple[VersionSnapshot, VersionSnapshot]] = []
        self.start(room)

    def start(self, room: int) -> None:
        self.nodes = [
            EngineNode("n", Path("data"), self.clock, cache, LocalDisk(lambda *_, d=disk: d.open()))
            for cache, disk in zip((cache_for(room), limits.CACHE_BYTES), self.disks, strict=True)
        ]

    @rule(
        table=st.sampled_from([NOTES, NOTES, BRIEF]),
        writes=st.dictionaries(st.sampled_from(KEYS), st.booleans(), min_size=1, max_size=6),
        age=st.integers(0, 3),
    )
    def merge(self, table: str, writes: dict[str, bool], age: int) -> None:
        """These commits stay queued, so that several are in flight at once."""
        self.clock.now += 1
        now = self.clock.now
        ends = now + 5_000 if table == BRIEF else 0
        batch = [
            write(table, key, now - age, "v", ends) if kept else write(table, key, now - age, None)
            for key, kept in writes.items()
        ]
        assert len({node.replica.merge(batch).applied for node in self.nodes}) == 1

    @rule(call=st.sampled_from(["put", "cut", "add", "say"]), key=st.sampled_from(KEYS[-8:]))
    def call(self, call: str, key: str) -> None:
        args = {"put": ("notes", key, "x"), "cut": ("stock", key), "add": ("stock", key, 1)}
        for node in self.nodes:
            node.call(call, *args.get(call, (key,)))

    @rule(keys=st.lists(st.sampled_from(KEYS), unique=True, max_size=4))
    def transfer_leadership(self, keys: list[str]) -> None:
        for node in self.nodes:
            node.replica.forget(NOTES, keys)

    @rule(age=st.integers(0, 3))
    def collect(self, age: int) -> None:
        before = HlcTimestamp(self.clock.now - age, 0, "")
        assert len({node.replica.collect(before) for node in self.nodes}) == 1

    @rule()
    def expire(self) -> None:
        self.clock.now += 33_000
        for node in self.nodes:
            node.replica.expire()

    @rule(full=st.booleans(), most=st.integers(1, 3))
    def store(self, full: bool, most: int) -> None:
        """Store the oldest commits, or fail the write and lose all of them."""
        for node, disk in zip(self.nodes, self.disks, strict=True):
            commits = node.engine.local.commits
            if commits.waiting:
                disk.full = full
                with pytest.MonkeyPatch.context() as patch:
                    patch.setattr(limits, "BATCH_TRANSACTIONS", most)
                    commits.settle(commits.write(commits.take_group()))
                disk.full = False
        if full:
            self.moments.clear()  # a backup waits for the commits that it shows, and fails

    @rule(room=st.sampled_from([0, 2, 6, 12, 1_000]))
    def crash(self, room: int) -> None:
        for disk in self.disks:
            disk.crash()
        self.moments.clear()
        self.start(room)

    @rule()
    def remember(self) -> None:
        small, large = (versions_of(node, NOTES).moment() for node in self.nodes)
        self.moments = [(small, large)]

    @invariant()
    def both_know_the_same(self) -> None:
        small, large = self.nodes
        for table in (NOTES, BRIEF, STOCK, TRAIL):
            assert known(small, table) == known(large, table), table
        for one, other in self.moments:
            assert [one.get(key) for key in KEYS] == [other.get(key) for key in KEYS]

    def teardown(self) -> None:
        for one, other in getattr(self, "moments", ()):
            assert dict(one.items()) == dict(other.items())


TestTwins = Twins.TestCase
TestTwins.settings = settings(max_examples=30, stateful_step_count=30, deadline=None)

STORE, REFUSE = ("store", False, 1), ("store", True, 1)


def merging(keys: str, kept: bool = True) -> tuple[Any, ...]:
    return "merge", NOTES, dict.fromkeys(keys, kept), 0


GROWN = [merging("abcdefghijkl"), STORE, merging("m")]
"""With room for twelve, the last of these begins the move."""
STORIES = {
    "a part of a move is lost": (12, [*GROWN, REFUSE, *[merging("n"), STORE] * 6]),
    "the end of a move is lost": (12, [*GROWN, STORE, merging("nopq"), REFUSE, *GROWN, STORE]),
    "a tombstone returns after a lost commit": (
        0,
        [
            merging("a", False),
            ("expire",),
            ("transfer_leadership", ["a"]),
            STORE,
            REFUSE,
            ("collect", 0),
        ],
    ),
    "a crash in a move": (12, [*GROWN, STORE, ("crash", 12), merging("a"), STORE, ("crash", 12)]),
    "the first of two writes is stored": (0, [*[merging("a")] * 3, STORE, STORE, REFUSE]),
    "a deletion is repeated before it is forgotten": (
        0,
        [merging("a", False), STORE, merging("a", False), ("collect", 0)],
    ),
}
"""Event orders that a few dozen random runs rarely produce."""


@pytest.mark.parametrize("story", STORIES)
def test_rare_interleavings(story: str) -> None:
    room, steps = STORIES[story]
    twins = Twins()
    twins.begin(room)
    for name, *args in steps:
        getattr(twins, name)(*args)
        twins.both_know_the_same()
    assert on_disk(twins.nodes[0])


# --- with SQLite ---------------------------------------------------------------------------------

SMALL = cache_for(40)


def filled(folder: Path, cache: int, keys: int = 300) -> EngineNode:
    node = EngineNode("n", folder, cache=cache)
    for first in range(0, keys, 20):
        values = ((n, "v" if n % 7 else None) for n in range(first, first + 20))
        node.replica.merge([write(NOTES, f"key{n}", 1 + n, value) for n, value in values])
        node.engine.flush()
    return node


@pytest.fixture
def statements(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """How many rows each statement has read."""
    read: list[int] = []
    plain = Database.select

    def ask(*args: Any) -> list[Any]:
        found = plain(*args)
        read.append(len(found))
        return found

    monkeypatch.setattr(Database, "select", ask)
    return read


def test_startup_loads_digests_but_no_versions(
    tmp_path: Path, statements: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 16)
    with closing(filled(tmp_path, SMALL)) as node:
        assert on_disk(node), "it has moved while it grew"
        before = known(node, NOTES)
    for _ in range(2):
        statements.clear()
        with closing(EngineNode("n", tmp_path, cache=SMALL)) as node:
            assert node.replica.digests(NOTES) == before[0]
            assert sum(statements) < len(before[0]) + 100
            assert node.engine.local.commits.last == 1, "nothing is copied"
            assert known(node, NOTES) == before


@pytest.mark.slow
def test_a_missing_version_index_is_built_at_startup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 16)
    with closing(filled(tmp_path, limits.CACHE_BYTES)) as node:
        for line in range(50):
            node.call("say", str(line))
        assert not on_disk(node)
        before = [known(node, table) for table in (NOTES, TRAIL)]
    with closing(EngineNode("n", tmp_path, cache=SMALL)) as node:
        assert on_disk(node)
        assert on_disk(node, TRAIL)
        assert [known(node, table) for table in (NOTES, TRAIL)] == before


@pytest.mark.parametrize("killed", [False, True])
def test_an_interrupted_version_index_is_rebuilt(
    killed: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 16)
    with closing(filled(tmp_path, limits.CACHE_BYTES)) as node:
        before = known(node, NOTES)

    def fail(*_: Any) -> None:
        raise SomaError("after the first page")

    with monkeypatch.context() as patch:
        patch.setattr(VersionsOnDisk, "stored", fail)
        if killed:  # then the first page is not cleaned up
            patch.setattr(Database, "rewrite", fail)
        with closing(EngineNode("n", tmp_path, cache=SMALL)) as node:
            assert not on_disk(node)
            assert bool(list(node.engine.shared.stored_rows(f"versions.{NOTES}"))) == killed
            assert known(node, NOTES) == before
            node.replica.forget(NOTES, [f"key{n}" for n in range(16)])
            before = known(node, NOTES)
    with closing(EngineNode("n", tmp_path, cache=SMALL)) as node:
        assert on_disk(node)
        assert known(node, NOTES) == before


def test_an_older_release_invalidates_the_version_index(tmp_path: Path) -> None:
    """An earlier release writes versions and the number of its start, and leaves the copy alone."""
    filled(tmp_path, SMALL).close()
    with closing(apsw.Connection(str(tmp_path / "soma.db"))) as file:
        names = dict(file.execute("SELECT name, tbl FROM soma_tables"))
        file.execute(f"UPDATE \"{names['#cluster.node']}\" SET value = '99' WHERE key = 'boot'")
        file.execute(f"UPDATE \"{names[NOTES + '#stamps']}\" SET value = '777 0 old~1'")
    with closing(EngineNode("n", tmp_path, cache=SMALL)) as node:
        assert on_disk(node)
        assert node.replica.version(NOTES, "key1") == (HlcTimestamp(777, 0, "old~1"), None)


def test_standalone_use_invalidates_the_version_index(tmp_path: Path) -> None:
    filled(tmp_path, SMALL).close()
    with App(SHOP, StandaloneEngine(tmp_path)) as app:
        app.call("Shop", "put", ("notes", "alone", "x"))
    with closing(EngineNode("n", tmp_path, cache=SMALL)) as node:
        assert on_disk(node)
        assert node.replica.version(NOTES, "alone") is not None


def test_small_version_tables_stay_in_memory(tmp_path: Path) -> None:
    with closing(filled(tmp_path, SMALL)) as node:
        assert all(node.replica.version(NOTES, f"key{n}") for n in range(300))
        versions = versions_of(node, NOTES)
        assert isinstance(versions, VersionsOnDisk)
        assert 0 < len(versions._recent) <= 40
        assert not versions._unstored


def test_expired_versions_are_deleted_in_chunks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(disk_versions, "EXPIRED_AT_ONCE", 40)
    clock = ManualClock()
    with closing(EngineNode("n", tmp_path, clock, SMALL)) as node:
        node.replica.merge([write(BRIEF, str(n), 1, "v", clock.now + 9) for n in range(100)])
    clock.now += 1_000_000
    with closing(EngineNode("n", tmp_path, clock, SMALL)) as node:
        assert [node.replica.expire() for _ in range(4)] == [40, 40, 20, 0]
        assert not node.replica.digests(BRIEF)


@pytest.mark.slow
@pytest.mark.parametrize("cache", [SMALL, limits.CACHE_BYTES])
def test_a_backup_has_point_in_time_versions_and_remote_rows(cache: int, tmp_path: Path) -> None:
    others = [
        write(NOTES, "far", 5),
        write(NOTES, "key1", 900, "w"),
        write(NOTES, "key2", 900, None),
    ]
    with closing(filled(tmp_path / "all", limits.CACHE_BYTES)) as node:
        node.replica.merge(others)
        expected = known(node, NOTES), node.call("everything", "notes")
    with closing(filled(tmp_path / "data", cache)) as node:
        copy = BackupSnapshot(SHOP, node.engine.local, "n", node.engine.shared)
        node.replica.merge([write(NOTES, "late", 9), write(NOTES, "key3", 999, None)])
        node.replica.forget(NOTES, ["key4", "key7"])
        node.engine.flush()
        merge_writes(next(part for part in copy.parts if part.table.name == NOTES), others)
        (tmp_path / "backup").write_bytes(b"".join(copy.chunks()))
    restore(tmp_path / "backup", tmp_path / "restored")
    with closing(EngineNode("m", tmp_path / "restored", cache=cache)) as node:
        assert node.call("everything", "notes") == expected[1]
        assert known(node, NOTES) == expected[0]
