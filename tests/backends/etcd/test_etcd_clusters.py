"""A three-member etcd with a dead or hung member, node failures, and an example as processes."""

from __future__ import annotations

import re
import signal
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio

from somart import ProgramSpec, SomaError
from somart.core.errors import UNKNOWN
from tests.backends.etcd.etcd_apps import EtcdApp, nodes, run
from tests.backends.etcd.etcd_members import Members, needs_etcd
from tests.backends.etcd.etcd_processes import MANIFEST, EtcdNode
from tests.support.paths import TESTS
from tests.support.waiting import until, wait_until

pytestmark = [pytest.mark.slow, needs_etcd]


@pytest.mark.parametrize("fault", ["kill", "stop"])
def test_no_acknowledged_increment_is_lost_when_a_member_fails(
    spec: ProgramSpec, three: Members, fault: str
) -> None:
    async def test() -> None:
        acknowledged, unknown = 0, 0

        async def add(node: EtcdApp, times: int) -> None:
            nonlocal acknowledged, unknown
            for _ in range(times):
                try:
                    await node.app.invoke("Bank", "add", ["sum", 1])
                    acknowledged += 1
                except SomaError as error:
                    unknown += error.kind == UNKNOWN

        async with nodes(spec, three.endpoints, 3, rotate=True) as found:
            async with trio.open_nursery() as clients:
                for node in found:
                    for _ in range(3):
                        clients.start_soon(add, node, 15)
                await until(lambda: acknowledged >= 20)
                if fault == "kill":
                    await trio.to_thread.run_sync(three.kill, 0)
                else:
                    three.signal(0, signal.SIGSTOP)
            results = [await node.app.invoke("Bank", "get", ["sum"]) for node in found]
            assert len(set(results)) == 1
            assert acknowledged <= results[0] <= acknowledged + unknown
            assert acknowledged >= 100
        if fault == "kill":
            three.start(0)
        else:
            three.signal(0, signal.SIGCONT)
        await trio.to_thread.run_sync(three.wait)

    run(test)


def test_a_watch_on_a_member_that_is_partitioned_moves_to_another_one(
    spec: ProgramSpec, three: Members
) -> None:
    async def test() -> None:
        async with nodes(spec, three.endpoints, 2, rotate=True) as (a, b):
            await a.app.invoke("Bank", "put", ["x", 1])
            assert await b.app.invoke("Bank", "get", ["x"]) == 1
            three.signal(0, signal.SIGSTOP)  # that of the first node's watch
            try:
                await b.app.invoke("Bank", "put", ["x", 2])
                # The node rejects a read for which its watch has not caught up in `give_up`.
                assert await a.app.invoke("Bank", "get", ["x"]) == 2
            finally:
                three.signal(0, signal.SIGCONT)
        await trio.to_thread.run_sync(three.wait)

    run(test)


# --- processes -----------------------------------------------------------------------------------


def test_nodes_share_data_through_etcd_and_tolerate_a_crash(tmp_path: Path, three: Members) -> None:
    source = (TESTS / "programs" / "pricing" / "app.cell").read_text("utf-8")
    (tmp_path / "app.cell").write_text(source, encoding="utf-8")
    (tmp_path / "soma.toml").write_text(MANIFEST, encoding="utf-8")
    found: list[EtcdNode] = []
    try:
        found += [EtcdNode(tmp_path, name, three.endpoints) for name in ("n1", "n2")]
        first, second = found
        trade = {"id": "T1", "symbol": "ACME", "quantity": 10, "price": 5.0}
        assert first.call("book_trade", data=trade)[0] == 200
        assert second.call("confirm", id="T1")[1]["status"] == "confirmed"
        assert first.call("trade", id="T1")[1]["status"] == "confirmed"
        status = second.status()
        assert status["leader"] == "n1"
        assert list(status["etcd"]["nodes"]) == ["n1", "n2"]
        moved = first.repeat("k1", "book_trade", data={"id": "T2", "symbol": "B"})
        assert moved[0] == 200
        assert second.repeat("k1", "book_trade", data={"id": "T2", "symbol": "B"}) == moved
        first.kill()
        assert second.call("execute", id="T1")[1]["status"] == "executed"
        wait_until(lambda: list(second.status()["etcd"]["nodes"]) == ["n2"], "n1's lease ends")
        wait_until(lambda: second.status()["leader"] == "n2", "n2 leads")
        status = second.status()
        assert status["leader"] == "n2"
        assert list(status["etcd"]["nodes"]) == ["n2"]
        found.append(EtcdNode(tmp_path, "n1", three.endpoints))
        assert found[-1].call("trade", id="T1")[1]["status"] == "executed"
    finally:
        for node in found:
            node.kill()


LOGIN = """
cell Shop {
    memory { visits: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    on login() [POST "/login", public] { sign_in("ann", []) }
    on me(req: Request) [GET "/me", user] { req.user }
}
"""


def test_a_node_warns_unless_its_sessions_are_shared(
    tmp_path: Path, three: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    manifest = MANIFEST.replace("processes", "logins")
    (tmp_path / "app.cell").write_text(LOGIN, encoding="utf-8")
    (tmp_path / "soma.toml").write_text(manifest, encoding="utf-8")
    with ExitStack() as running:

        def serve(name: str, *options: str) -> EtcdNode:
            node = EtcdNode(tmp_path, name, three.endpoints, *options)
            running.callback(node.kill)
            return node

        alone = serve("n1")
        assert re.search(r"warning: .*sessions are not valid.*\[auth\] secret", alone.log)
        assert "sessions" not in serve("n2", "--join", f"localhost:{alone.bus_port}").log
        monkeypatch.setenv("SESSION_SECRET", "x" * 32)
        manifest += '[auth]\nsecret = "env:SESSION_SECRET"\n'
        (tmp_path / "soma.toml").write_text(manifest, encoding="utf-8")
        assert "sessions" not in serve("n3").log
