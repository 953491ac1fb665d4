"""Moving a data directory into a cluster and back loses nothing and overwrites nothing wrongly."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from somart import App, Cell, ProgramSpec, SlotDecl, SomaError, StandaloneEngine, handler
from somart.cluster.engine import ClusterEngine
from somart.cluster.eventual.replicated_memory import ReplicatedStore
from somart.cluster.eventual.standalone_import import quarantine_database
from somart.core.model.program_spec import Prop, ScaleSpec
from somart.core.values import Value
from tests.backends.cluster_unit.cluster_cells import SHOP, EngineNode, ManualClock
from tests.support.engine_shells import Bystander

pytestmark = pytest.mark.slow
KEYS = ("a", "b", "c")


@dataclass(slots=True)
class DataInventory:
    """Entries per replicated table that a node has brought with it."""

    entries: dict[str, int] = field(default_factory=dict)

    @property
    def total(self) -> int:
        return sum(self.entries.values())

    def __str__(self) -> str:
        listed = ", ".join(f"{name}: {number}" for name, number in sorted(self.entries.items()))
        return f"{self.total} entries ({listed})" if listed else "no entries"


def describe_local_data(shared: ReplicatedStore) -> DataInventory:
    """Describe the replicated memory in an open data directory."""
    found = DataInventory()
    for name in shared.replica.tables:
        table = shared.replicated(name)
        if table is not None and table[0].visible():
            found.entries[name] = table[0].visible()
    return found


def alone(folder: Path) -> App:
    return App(SHOP, StandaloneEngine(folder, clock=ManualClock().wall))


def fill(folder: Path) -> None:
    with alone(folder) as app:
        for key in KEYS:
            app.call("Shop", "put", ["notes", key, f"standalone {key}"])
        for index in range(30):
            app.call("Shop", "say", [f"line {index}"])
        app.call("Shop", "put", ["prices", "k", 1])
        app.call("Shop", "put", ["prices", "k", 2])
        app.call("Shop", "put", ["brief", "k", 1])
        app.call("Shop", "move", ["o1", "paid"])
        assert [app.call("Shop", "fresh") for _ in range(3)] == [1, 2, 3]


def test_standalone_rows_are_imported_with_old_versions(tmp_path: Path) -> None:
    fill(tmp_path)
    node, other = EngineNode("a", tmp_path), EngineNode("b")
    inventory = describe_local_data(node.engine.shared)
    assert inventory.entries == {
        "Shop.#machine.order": 1,
        "Shop.brief": 1,
        "Shop.notes": 3,
        "Shop.prices": 1,
        "Shop.prices#changes": 2,  # the insertion and the change
        "Shop.trail#log": 30,
    }
    assert inventory.total == 38
    assert str(inventory).startswith("38 entries (Shop.#machine.order: 1, Shop.")
    other.call("put", "notes", "a", "of the cluster")
    node.notify(other)
    other.notify(node)
    assert node.same_as(other)
    for one in (node, other):
        assert one.call("get", "notes", "a") == "of the cluster"
        assert one.call("get", "notes", "b") == "standalone b"
        assert one.call("trail_", 0) == [f"line {index}" for index in range(30)]
    node.engine.shared.ids.init_as_founder()
    assert node.call("fresh") == 4
    node.close()


def test_importing_is_idempotent(tmp_path: Path) -> None:
    fill(tmp_path)
    node = EngineNode("a", tmp_path)
    node.call("say", "later")
    versions = {table: dict(node.replica.digests(table)) for table in node.replica.tables}
    origin = node.engine.shared.origin
    node.close()
    again = EngineNode("a", tmp_path, ManualClock(9_000_000))
    assert again.engine.shared.origin == origin
    assert again.engine.shared.boot == 2
    assert {t: dict(again.replica.digests(t)) for t in again.replica.tables} == versions
    assert again.call("trail_", 0)[-2:] == ["line 29", "later"]
    again.close()


def test_a_clustered_directory_can_be_used_without_a_cluster(tmp_path: Path) -> None:
    fill(tmp_path)
    node, other = EngineNode("a", tmp_path), EngineNode("b")
    node.engine.shared.ids.init_as_founder()
    assert node.call("fresh") == 4
    node.call("say", "in the cluster")
    node.call("put", "notes", "c", "in the cluster")
    node.notify(other)
    node.close()
    with alone(tmp_path) as app:
        heard = [f"line {index}" for index in range(30)] + ["in the cluster"]
        assert app.call("Shop", "trail_", [0]) == heard
        app.call("Shop", "say", ["alone again"])
        app.call("Shop", "put", ["notes", "a", "changed alone"])
        app.call("Shop", "cut", ["notes", "b"])
        assert app.call("Shop", "get", ["notes", "c"]) == "in the cluster"
        assert app.call("Shop", "fresh") == 5
    again = EngineNode("a", tmp_path, ManualClock(2_000_000))
    again.notify(other)
    other.notify(again)
    assert again.same_as(other)
    for one in (again, other):
        assert one.call("everything", "notes") == {"a": "changed alone", "c": "in the cluster"}
        assert one.call("trail_", 0) == [*heard, "alone again"]
    assert again.call("fresh") > 5
    again.close()


def test_a_standalone_node_can_append_to_an_empty_cluster_log(tmp_path: Path) -> None:
    EngineNode("a", tmp_path).close()
    with alone(tmp_path) as app:
        for index in range(12):
            app.call("Shop", "say", [f"line {index}"])
        assert app.call("Shop", "trail_", [0]) == [f"line {index}" for index in range(12)]
    node = EngineNode("a", tmp_path)
    assert node.call("trail_", 0) == [f"line {index}" for index in range(12)]
    node.close()


def test_a_discarded_directory_is_archived(tmp_path: Path) -> None:
    assert quarantine_database(tmp_path) is None
    fill(tmp_path)
    kept = quarantine_database(tmp_path)
    assert kept is not None
    node = EngineNode("a", tmp_path)
    assert describe_local_data(node.engine.shared).total == 0
    assert str(describe_local_data(node.engine.shared)) == "no entries"
    node.close()
    with alone(kept) as app:
        assert app.call("Shop", "get", ["notes", "a"]) == "standalone a"
    second = quarantine_database(tmp_path)
    assert second is not None
    assert second != kept


class Vault(Cell):
    soma_name = "Vault"
    soma_scale = ScaleSpec(consistency="causal")
    notes: Any = SlotDecl(
        "notes", "Map<String, String>", (Prop("persistent"), Prop("encrypted")), shared=True
    )

    @handler("fill", "text")
    async def fill(self, text: Value) -> Value:
        await self.notes.set("k", text)
        return await self.notes.append(text)

    @handler("read")
    async def read(self) -> Value:
        return [await self.notes.get("k"), *await self.notes.list()]


def test_encrypted_rows_are_adopted_and_stay_encrypted(tmp_path: Path) -> None:
    spec = ProgramSpec("vault", (Vault,))
    clock = ManualClock()
    with App(spec, StandaloneEngine(tmp_path, clock=clock.wall)) as app:
        app.call("Vault", "fill", ["secret words"])
    for _ in range(2):
        engine = ClusterEngine(spec, "a", tmp_path, clock=clock, host=Bystander())
        with App(spec, engine) as app:
            assert app.call("Vault", "read") == ["secret words", "secret words"]
            (write,) = engine.shared.replica.writes_of("Vault.notes", ["k"])
            assert write.version.stamp == (1, 0, engine.shared.origin)
            assert engine.shared.replica.consistency("Vault.notes") == "causal"
            assert engine.shared.replica.copies("Vault.notes") is None
    assert b"secret words" not in (tmp_path / "soma.db").read_bytes()


def test_a_full_disk_during_import_leaves_the_directory_unchanged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill(tmp_path)

    def full(*_: object) -> None:
        raise SomaError("disk is full")

    with monkeypatch.context() as patch:
        patch.setattr("somart.core.backends.sqlite.database.Database.write", full)
        with pytest.raises(SomaError, match="disk is full"):
            EngineNode("a", tmp_path)
    with alone(tmp_path) as app:
        assert len(app.call("Shop", "trail_", [0])) == 30
    node = EngineNode("a", tmp_path)
    assert len(node.call("trail_", 0)) == 30
    node.close()
