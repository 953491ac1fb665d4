"""The guarantees of strong memory to a handler, in a single-node Raft group."""

import threading
from pathlib import Path
from random import Random

import pytest
import trio
import trio.testing

from somart import App, ProgramSpec, SomaError
from somart.cluster.engine import ClusterEngine
from somart.cluster.node_assembly import NodeComponents, NodeSettings
from somart.cluster.strong.raft_driver import RETRY_STORE_MS
from somart.core.backends.sqlite.database import Changes, Database, storage_error
from somart.core.base import limits
from somart.core.errors import NO_QUORUM
from somart.core.jobs.timers import TICK, Tick
from somart.core.node.single_node import NodeAddresses
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.txn.event_hub import Event
from tests.backends.cluster_unit.cluster_cells import ManualClock
from tests.backends.cluster_unit.solo_group import Bank, Solo, solo
from tests.support.engine_shells import Bystander


def test_a_read_returns_the_last_write() -> None:
    async def body(node: Solo) -> None:
        await node.call("put", "stock", "x", 5)
        assert await node.call("get", "stock", "x") == 5
        assert await node.call("everything", "stock") == {"x": 5}
        await node.call("cut", "stock", "x")
        assert await node.call("get", "stock", "x") is None

    solo(body)


def test_concurrent_handlers_lose_no_writes() -> None:
    async def body(node: Solo) -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(30):
                nursery.start_soon(node.call, "both", "x")
        assert await node.call("get", "stock", "x") == 30
        assert node.app.Bank.mine._table.entry("x").value == 30  # type: ignore[attr-defined]

    solo(body)


def test_a_failed_handler_rolls_back_and_returns_its_error() -> None:
    async def body(node: Solo) -> None:
        with pytest.raises(SomaError, match="ZeroDivisionError"):
            await node.call("fail", "k")
        assert await node.call("everything", "notes") == {}

    solo(body)


def test_records_of_a_log_are_numbered_when_they_are_applied() -> None:
    async def body(node: Solo) -> None:
        async with trio.open_nursery() as nursery:
            for number in range(12):
                nursery.start_soon(node.call, "say", f"t{number}")
        said = await node.call("trail_", 0)
        assert sorted(said) == sorted(f"t{number}" for number in range(12))
        table = node.engine.log.tables.tables["Bank.trail#log"]
        assert table.keys() == list(range(1, 13))

    solo(body)


def test_events_are_delivered_locally_and_through_the_log_elsewhere() -> None:
    class Carrier:
        def __init__(self) -> None:
            self.offered: list[str] = []

        def offer(self, event: Event) -> bool:
            self.offered.append(event.name)
            return True

        def close(self) -> None:
            return

    async def body(node: Solo) -> None:
        links, nodes = Carrier(), Carrier()
        node.app.events.attach(links)
        node.app.events.attach(nodes, carries=True)
        with node.app.events.subscribe() as feed:
            await node.call("tell", "written", True)
            await node.call("tell", "only read", False)
            assert [(await feed.receive()).name for _ in range(2)] == ["written", "only read"]
        assert links.offered == ["written", "only read"]
        # Other nodes are sent only the events that are not in the log.
        assert nodes.offered == (["written"] if node.engine.bypass.is_open else []) + ["only read"]

    solo(body)


def test_only_one_concurrent_transition_succeeds() -> None:
    async def body(node: Solo) -> None:
        failed: list[SomaError] = []

        async def pay() -> None:
            try:
                await node.call("move", "o1", "paid")
            except SomaError as error:
                failed.append(error)

        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(pay)
        assert len(failed) == 4
        assert all("invalid transition" in str(error) for error in failed)

    solo(body)


def test_data_survives_a_restart(tmp_path: Path) -> None:
    async def write(node: Solo) -> None:
        for number in range(20):
            await node.call("put", "stock", f"k{number}", number)
        await node.call("say", "hello")

    async def read(node: Solo) -> None:
        assert await node.call("everything", "stock") == {f"k{n}": n for n in range(20)}
        await node.call("say", "again")
        assert await node.call("trail_", 0) == ["hello", "again"]

    solo(write, tmp_path)
    solo(read, tmp_path)


def test_expired_entries_are_hidden_until_the_leader_deletes_them() -> None:
    async def body(node: Solo) -> None:
        await node.call("put", "brief", "x", 1)
        node.clock.now += 4_000
        assert await node.call("get", "brief", "x") == 1
        table = node.engine.log.tables.tables["Bank.brief"]
        node.clock.now += 2_000
        table.expire(node.clock.now)
        assert table.has("x")  # no clock decides on its own
        assert await node.call("get", "brief", "x") is None
        revision = node.engine.log.revision
        assert table.has("x")  # a reader writes nothing
        await node.engine.wait_durable(node.engine.sweep_on())
        assert not table.has("x")
        assert node.engine.log.revision == revision + (not node.engine.bypass.is_open)

    solo(body)


def test_a_scheduled_run_commits_once() -> None:
    async def tick(node: Solo, due: int, term: int, since: int = -1) -> str:
        token = TICK.set(Tick("t", due, term, since))
        try:
            await node.call("both", "ticks")
        except SomaError as error:
            return error.kind
        finally:
            TICK.reset(token)
        return "ran"

    async def body(node: Solo) -> None:
        assert await tick(node, 1_000, 2) == "ran"
        assert await tick(node, 1_000, 3) == "Deposed"
        assert await tick(node, 2_000, 1) == "Deposed"
        assert await tick(node, 2_000, 3) == "ran"
        assert await tick(node, 2_345, 4, since=1_000) == "Deposed"  # 2_000 was served meanwhile
        assert await tick(node, 3_000, 4, since=2_000) == "ran"
        assert await node.call("get", "stock", "ticks") == 3

    solo(body)


def test_a_full_disk_rejects_writes_until_space_is_freed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: Database, changes: Changes) -> None:
        raise storage_error(f"no room for {len(changes)}")

    monkeypatch.setattr(limits, "INLINE_COMMIT_SECONDS", 60.0)  # no thread writes

    async def body(node: Solo) -> None:
        await node.call("put", "stock", "x", 1)
        assert node.engine.log.stalled() == ""
        with monkeypatch.context() as full:
            full.setattr(Database, "write", refuse)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(node.call, "put", "stock", "x", 2)  # it waits
                while not node.engine.log.stalled():
                    await trio.lowlevel.checkpoint()
                with pytest.raises(
                    SomaError, match="this node cannot write to its disk"
                ) as refused:
                    await node.call("put", "stock", "y", 3)
                assert refused.value.kind == NO_QUORUM
                full.undo()
                node.clock.now += RETRY_STORE_MS
                node.shell.woken.set()
        assert node.engine.log.stalled() == ""
        assert await node.call("get", "stock", "x") == 2

    solo(body, tmp_path)


def test_a_node_without_a_raft_group_rejects_writes() -> None:
    async def body(node: Solo) -> None:
        node.engine.log.service, node.engine.bypass.is_open = None, False  # as before it starts
        for name, args in (("put", ("stock", "x", 1)), ("get", ("stock", "x"))):
            with pytest.raises(SomaError) as refused:
                await node.call(name, *args)
            assert refused.value.kind == NO_QUORUM

    solo(body)


def test_bootstrap_waits_until_the_disk_is_idle(tmp_path: Path, monkeypatch) -> None:
    """Its first entry is stored synchronously, which is impossible during a group write."""

    async def main() -> None:
        spec, clock, host = ProgramSpec("bank", (Bank,)), ManualClock(), Bystander()
        engine = ClusterEngine(spec, "a", tmp_path, host=host, clock=clock)
        with App(spec, engine) as app:
            setting = NodeSettings(NodeAddresses("", ""), (), ClusterConfig(), clock, Random(1))
            node = NodeComponents(spec, engine, app.events, setting, host)
            node.start()
            while node.core.startup_gate.founding:
                clock.now += 100
                node.core.tick()
            free, write = threading.Event(), engine.local.write
            monkeypatch.setattr(limits, "INLINE_COMMIT_SECONDS", -1.0)  # in a thread
            monkeypatch.setattr(engine.local, "write", lambda rows: free.wait(60) and write(rows))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(engine.wait_durable, engine.shared.record({("t", "k"): "v"}))
                await trio.testing.wait_all_tasks_blocked()
                host.woken = trio.Event()
                node.driver.take()
                assert engine.log.service is None
                free.set()
            assert host.woken.is_set()
            node.driver.take()
            assert engine.log.service is not None

    trio.run(main)
