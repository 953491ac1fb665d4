"""Sharded slots: a handler sees the responses of other nodes as part of its data."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from somart import App, Cell, ProgramSpec, SlotDecl, SomaError, handler, invariant, std
from somart.cluster.engine import ClusterEngine
from somart.cluster.eventual.remote_reads import CountCallback, EntriesCallback, KeyCallback
from somart.core.base import limits
from somart.core.model.program_spec import ScaleSpec
from somart.core.protocols.wire.messages import Write
from somart.core.values import Value
from tests.backends.cluster_unit.cluster_cells import EngineNode, ManualClock
from tests.support.engine_shells import Bystander

STOCK = "Shop.stock"


class Owners:
    """A stand-in for the core, with all keys on one other node."""

    def __init__(self, owner: EngineNode) -> None:
        self.owner = owner
        self.asked: list[str] = []
        self.late: list[Callable[[], None]] = []
        self.silent = False

    def can_read_locally(self, table: str, key: str) -> bool:
        return False

    def has_whole_table(self, table: str) -> bool:
        return False

    def get(self, table: str, key: str, answer: KeyCallback) -> None:
        self.asked.append(key)
        if self.silent:
            answer(SomaError("cluster: no answer from 'b' for slot 'stock'", "Unavailable"))
        else:
            answer(self.owner.replica.write_of(table, key))

    def entries(self, table: str, values: bool, answer: EntriesCallback) -> None:
        self.asked.append("values" if values else "keys")
        replica = self.owner.replica
        found: list[Write] = []
        for segment in replica.segments(table):
            found += replica.writes_of(table, replica.visible(table, segment))
        if not values:
            found = [Write(w.table, w.key, w.version, "", "") for w in found]
        answer(found)

    def count(self, table: str, answer: CountCallback) -> None:
        self.asked.append("count")
        replica = self.owner.replica
        answer(sum(replica.count(table, segment) for segment in replica.segments(table)))


def pair(folder: Path | None = None) -> tuple[EngineNode, EngineNode, Owners]:
    owner, node = EngineNode("b"), EngineNode("a", folder)
    owners = Owners(owner)
    node.engine.remote_fetcher.attach(owners, node.replica)
    return node, owner, owners


def inside(node: EngineNode, body: Callable[[Any], Any]) -> Any:
    async def run() -> Any:
        return await body(node.app.Shop.stock)  # type: ignore[attr-defined]

    return trio.run(node.app.run, node.app.top_level[0], True, run)


def test_a_key_of_another_node_is_read_once_per_handler() -> None:
    node, owner, owners = pair()
    owner.call("put", "stock", "k", 5)

    async def body(slot: Any) -> Any:
        first = await slot.get("k")
        await owner.app.invoke("Shop", "put", ["stock", "k", 6])
        return first, await slot.get("k"), await slot.has("k"), await slot.has("none")

    assert inside(node, body) == (5, 5, True, False)
    assert owners.asked == ["k", "none"]
    assert inside(node, lambda slot: slot.get("k")) == 6


def test_local_writes_overlay_remote_reads() -> None:
    node, owner, _ = pair()
    for key in ("a", "b", "c"):
        owner.call("put", "stock", key, 1)

    async def body(slot: Any) -> Any:
        assert await slot.len() == 3
        await slot.set("b", 20)
        await slot.set("new", 4)
        assert await slot.delete("c") is True
        assert await slot.delete("none") is False
        assert await slot.len() == 3
        keys, values = await slot.keys(), await slot.values()
        return keys, values, await slot.as_map(), await slot.list(), await slot.len()

    keys, values, whole, listed, count = inside(node, body)
    assert keys == ["a", "b", "new"]
    assert values == listed == [1, 20, 4]
    assert whole == {"a": 1, "b": 20, "new": 4}
    assert count == 3


def test_a_count_needs_no_keys_until_something_was_written() -> None:
    node, owner, owners = pair()
    owner.call("put", "stock", "a", 1)
    assert inside(node, lambda slot: slot.len()) == 1
    assert owners.asked == ["count", "count"]  # of the values and of the log


def test_cached_keys_do_not_satisfy_a_read_of_values() -> None:
    node, owner, _ = pair()
    owner.call("put", "stock", "a", 7)

    async def body(slot: Any) -> Any:
        return await slot.keys(), await slot.get("a"), await slot.values()

    assert inside(node, body) == (["a"], 7, [7])


def test_an_unresponsive_owner_is_an_error_and_nothing_is_written() -> None:
    node, _, owners = pair()
    owners.silent = True

    async def body(slot: Any) -> Any:
        await slot.set("x", 1)
        return await slot.get("k")

    with pytest.raises(SomaError, match="no answer from 'b'") as caught:
        inside(node, body)
    assert caught.value.kind == "Unavailable"
    owners.silent = False
    assert inside(node, lambda slot: slot.get("x")) is None


def test_an_increment_applies_to_the_value_of_the_owners() -> None:
    node, owner, _ = pair()
    owner.call("put", "stock", "k", 10)
    node.call("add", "stock", "k", 5)
    owner.call("add", "stock", "k", 1)
    node.notify(owner)
    assert owner.call("get", "stock", "k") == 16


def test_increments_continue_after_a_key_is_handed_off(tmp_path: Path) -> None:
    node, owner, owners = pair(tmp_path)
    owner.call("put", "stock", "k", 10)
    stale = owner.replica.writes_of(STOCK, ["k"])
    node.call("add", "stock", "k", 5)
    first = node.replica.writes_of(STOCK, ["k"])
    node.replica.forget(STOCK, ["k"])
    node.engine.flush()
    assert node.replica.version(STOCK, "k") is None
    node.close()
    node = EngineNode("a", tmp_path)
    node.engine.remote_fetcher.attach(owners, node.replica)
    assert owners.owner.replica.writes_of(STOCK, ["k"]) == stale  # it has not heard of it yet
    node.call("add", "stock", "k", 7)
    second = node.replica.writes_of(STOCK, ["k"])
    for writes in (second, first):
        owner.replica.merge(writes)
    assert owner.call("get", "stock", "k") == 22
    node.close()


def test_a_handler_waits_for_a_delayed_response() -> None:
    node, owner, owners = pair()
    owner.call("put", "stock", "k", 5)
    waiting: list[Callable[[], None]] = []
    real = owners.get

    def later(table: str, key: str, answer: KeyCallback) -> None:
        waiting.append(lambda: real(table, key, answer))

    owners.get = later  # type: ignore[method-assign]

    async def main() -> Any:
        async with trio.open_nursery() as nursery:
            results: list[Any] = []

            async def ask() -> None:
                results.append(await node.app.invoke("Shop", "get", ["stock", "k"]))

            nursery.start_soon(ask)
            await trio.testing.wait_all_tasks_blocked()
            assert results == []
            waiting.pop()()
        return results

    assert trio.run(main) == [5]


def test_an_unsharded_slot_is_read_locally() -> None:
    node, _, owners = pair()
    node.call("put", "notes", "k", "v")
    assert node.call("get", "notes", "k") == "v"
    assert owners.asked == []


class Store(Cell):
    soma_name = "Store"
    soma_scale = ScaleSpec(shard="stock", consistency="eventual", tolerance=1)
    stock: Any = SlotDecl("stock", "Map<String, Int>", (), shared=True)

    @invariant("stock", source="stock.len < 2 && stock.get(_key) >= 0")
    async def _invariant_1(self, _slot_len: int, _slot_name: str, _key: str) -> Value:
        value = await self.stock.get(_key)
        return await self.stock.len() < 2 and (value is None or value >= 0)

    @handler("put", "slot", "key", "value")
    async def put(self, slot: Value, key: Value, value: Value) -> Value:
        return await getattr(self, slot).set(key, value)


def test_invariants_wait_for_other_nodes() -> None:
    spec = ProgramSpec("store", (Store,))
    engines = [ClusterEngine(spec, name, clock=ManualClock(), host=Bystander()) for name in "ab"]
    node, owner = (App(spec, engine) for engine in engines)
    remote = Owners(engines[1].shared)
    engines[0].remote_fetcher.attach(remote, engines[0].shared.replica)
    with pytest.raises(SomaError, match="invariant"):
        node.call("Store", "put", ["stock", "b", -1])
    assert remote.asked == ["b", "count", "count"]  # each is fetched once: the slot and its log
    owner.call("Store", "put", ["stock", "a", 1])
    with pytest.raises(SomaError, match="invariant"):  # the other entry is on the other node
        node.call("Store", "put", ["stock", "b", 1])
    node.call("Store", "put", ["stock", "a", 2])
    remote.silent = True
    with pytest.raises(SomaError, match="no answer"):
        node.call("Store", "put", ["stock", "a", 3])


class Counter(Cell):
    soma_name = "Counter"
    soma_scale = ScaleSpec(replicas=3, shard="stock", consistency="eventual", tolerance=1)
    stock: Any = SlotDecl("stock", "Map<String, Int>", (), shared=True)

    @handler("note", "key", "asks", memory_only=True)
    async def note(self, key: Value, asks: Value) -> Value:
        await self.stock.set(key, 1)
        if key.endswith(".txt"):
            std.write_file(key, "once")
        return await getattr(self.stock, asks[0])(*asks[1:]) if asks else None


def counter() -> tuple[App, Owners]:
    spec = ProgramSpec("counter", (Counter,))
    engine = ClusterEngine(spec, "a", clock=ManualClock(), host=Bystander())
    app, owners = App(spec, engine), Owners(EngineNode("b"))
    engine.remote_fetcher.attach(owners, engine.shared.replica)
    return app, owners


@pytest.mark.parametrize("asks", [["get", "far"], ["keys"], ["len"]])
def test_a_handler_runs_inline_until_it_needs_a_remote_read(asks: list[str]) -> None:
    app, owners = counter()
    for _ in range(limits.NEAR_RUNS):
        assert app.begin("Counter", "note", ["k", []]) is None
        app.call("Counter", "note", ["k", []])
    assert app.begin("Counter", "note", ["here", []]) is not None
    assert app.begin("Counter", "note", ["undone", asks]) is None
    assert (owners.asked, app.Counter.stock.local.table.keys()) == ([], ["here", "k"])
    assert app.begin("Counter", "note", ["k", []]) is None, "it would run twice again and again"


def test_a_handler_that_made_remote_reads_never_runs_inline() -> None:
    app, owners = counter()
    for asks in (["get", "far"], *[[]] * 2 * limits.NEAR_RUNS):
        app.call("Counter", "note", ["k", asks])
    assert owners.asked == ["far"]
    assert app.begin("Counter", "note", ["k", []]) is None


def test_irreversible_effects_do_not_run_inline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The handler may have to ask others after it, and would do it a second time."""
    monkeypatch.chdir(tmp_path)
    app, _ = counter()
    for _ in range(limits.NEAR_RUNS):
        app.call("Counter", "note", ["k", []])
    assert app.begin("Counter", "note", ["a.txt", ["get", "far"]]) is None
    assert not (tmp_path / "a.txt").exists()
    app.call("Counter", "note", ["a.txt", ["get", "far"]])
    assert (tmp_path / "a.txt").read_text() == "once"
