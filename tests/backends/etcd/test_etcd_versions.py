"""Behavior that differs between etcd versions, tested on each installed version.

`tests/backends/etcd/build_members.sh` builds the versions that the system does not package.
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from somart import ProgramSpec, SomaError
from somart.core.errors import NO_QUORUM
from somart.core.node.etcd_options import EtcdOptions, parse_endpoint
from somart.etcd import connection
from somart.etcd.client import EtcdClient, EtcdError, to_wire
from tests.backends.etcd.etcd_apps import EtcdApp, fresh_prefix, nodes, run
from tests.backends.etcd.etcd_members import ETCD, Members

BUILT = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "soma-tests"
FOUND = [program for program in (ETCD, *map(str, sorted(BUILT.glob("etcd-*/etcd")))) if program]

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not FOUND, reason="no `etcd` on this machine"),
]


@pytest.fixture(params=FOUND or [""], ids=lambda program: Path(program).parent.name)
def program(request: pytest.FixtureRequest) -> str:
    return request.param


def test_concurrent_writes_are_not_mistaken_for_a_restore(
    spec: ProgramSpec, tmp_path: Path, program: str
) -> None:
    """A response may be older than what the watch has delivered in the meantime."""
    member = Members(tmp_path, 1, program=program)

    async def test() -> None:
        async with nodes(spec, member.endpoints, 1) as (node,):
            read: list[int] = []

            async def write(name: str) -> None:
                for number in range(1, 60):
                    await node.app.invoke("Bank", "put", [name, number])

            async def reading(scope: trio.CancelScope) -> None:
                with scope:
                    while True:
                        read.append(await node.app.invoke("Bank", "get", ["other"]))

            async with trio.open_nursery() as readers:
                scopes = [trio.CancelScope() for _ in range(8)]
                for scope in scopes:
                    readers.start_soon(reading, scope)
                async with trio.open_nursery() as writers:
                    for index in range(8):
                        writers.start_soon(write, f"k{index}")
                for scope in scopes:
                    scope.cancel()
            assert len(read) > 60
            assert not [note for note in node.notes if "has decreased" in note]

    try:
        run(test)
    finally:
        member.close()


class Gate:
    """A way to a member that can be shut."""

    def __init__(self, endpoint: str) -> None:
        self._port = int(endpoint.rpartition(":")[2])
        self._open = True
        self._links: set[trio.CancelScope] = set()
        self.endpoint = ""

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        self.endpoint = f"http://127.0.0.1:{listeners[0].socket.getsockname()[1]}"
        await trio.serve_listeners(self._link, listeners, task_status=task_status)

    def shut(self) -> None:
        self._open = False
        for link in self._links:
            link.cancel()

    def open(self) -> None:
        self._open = True

    async def _link(self, near: trio.SocketStream) -> None:
        if not self._open:
            await trio.aclose_forcefully(near)
            return
        far = await trio.open_tcp_stream("127.0.0.1", self._port)
        async with near, far, trio.open_nursery() as nursery:
            self._links.add(nursery.cancel_scope)
            nursery.start_soon(self._copy, near, far, nursery.cancel_scope)
            await self._copy(far, near, nursery.cancel_scope)

    async def _copy(
        self, source: trio.SocketStream, sink: trio.SocketStream, link: trio.CancelScope
    ) -> None:
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            while data := await source.receive_some(65_536):
                await sink.send_all(data)
        link.cancel()


def test_large_rows_are_loaded_and_replicated(
    spec: ProgramSpec, tmp_path: Path, program: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """etcd limits pages by rows and watches by revisions, so either can be too large."""
    monkeypatch.setattr(connection, "MAX_RESPONSE_BYTES", 6_000_000)
    member = Members(tmp_path, 1, program=program)
    prefix, rows, size = fresh_prefix(), 12, 1_000_000

    async def written(text: str, node: EtcdApp) -> None:
        await node.app.invoke("Bank", "wide", [text + "x" * size])

    async def test() -> None:
        async with trio.open_nursery() as nursery:
            gate = Gate(member.endpoints[0])
            await nursery.start(gate.run)
            async with (
                nodes(spec, member.endpoints, 1, prefix=prefix) as (writer,),
                nodes(spec, (gate.endpoint,), 1, prefix=prefix, first=1) as (follower,),
            ):
                await written("first", writer)
                assert len(await follower.app.invoke("Bank", "notes", [])) == 1
                gate.shut()
                for index in range(rows):
                    await written(str(index), writer)
                gate.open()
                found: list[str] = []
                while len(found) <= rows:
                    with suppress(SomaError):  # in time it says that it is late
                        found = await follower.app.invoke("Bank", "notes", [])
                assert [text.rstrip("x") for text in found] == ["first", *map(str, range(rows))]
            async with nodes(spec, member.endpoints, 1, prefix=prefix, first=2) as (late,):
                assert len(await late.app.invoke("Bank", "notes", [])) == rows + 1
            nursery.cancel_scope.cancel()

    try:
        run(test, 60)
    finally:
        member.close()


def test_a_learner_among_the_endpoints_does_not_block(
    spec: ProgramSpec, tmp_path: Path, program: str
) -> None:
    member = Members(tmp_path, 1, program=program)
    endpoint, learner = member.add_learner(tmp_path)

    async def test() -> None:
        client = EtcdClient(EtcdOptions((parse_endpoint(endpoint),)))
        said = ""
        while "learner" not in said:  # it has joined, and rejects requests
            try:
                await client.call("kv/range", {"key": to_wire("a")})
            except EtcdError as error:
                said = str(error)
            await trio.sleep(0.02)
        await client.aclose()
        async with nodes(spec, (endpoint, *member.endpoints), 1) as (node,):
            await node.app.invoke("Bank", "put", ["x", 1])
            assert await node.app.invoke("Bank", "get", ["x"]) == 1

    try:
        run(test)
    finally:
        os.killpg(learner.pid, signal.SIGKILL)
        learner.wait(60)
        member.close()


def test_a_write_rejected_for_lack_of_space_is_absent(
    spec: ProgramSpec, tmp_path: Path, program: str
) -> None:
    """etcd applies requests that were in flight when it hit its quota, but reports failure."""
    quota = ("--quota-backend-bytes", "8000000")
    member = Members(tmp_path, 1, quota, program=program)
    acknowledged: set[str] = set()
    refused: dict[str, SomaError] = {}

    async def test() -> None:
        async with nodes(spec, member.endpoints, 1) as (node,):

            async def write(name: str) -> None:
                for number in range(1_000):
                    text = f"{name}-{number}-"
                    try:
                        await node.app.invoke("Bank", "note", [text + "x" * 30_000])
                    except SomaError as error:
                        refused[text] = error
                        return
                    acknowledged.add(text)

            async with trio.open_nursery() as writers:
                for index in range(48):
                    writers.start_soon(write, str(index))
            there = {text.rstrip("x") for text in await node.app.invoke("Bank", "notes", [])}
            certain = {text for text, error in refused.items() if error.kind == NO_QUORUM}
            assert len(refused) == 48
            assert all("space exceeded" in str(error) for error in refused.values())
            assert acknowledged <= there
            assert certain
            assert not certain & there

    try:
        run(test)
    finally:
        member.close()
