"""Requests that run inline: group commit, ordering, failures and client disconnects."""

import io
import json
from pathlib import Path

import pytest
import trio
import trio.testing

from somart import StandaloneEngine
from somart.core.backends.sqlite.database import Changes, Database, storage_error
from somart.core.base import limits
from somart.core.context import trace_context
from somart.core.http.messages.limits import ServeLimits
from somart.core.http.messages.message import Request
from somart.core.http.servers import server as http
from somart.core.http.servers import socket_poller
from somart.core.operations.access_log import ServerLog
from somart.core.storage.interface import Conflict
from tests.runtime.http.serve_cells import Client, Harness, run, serving
from tests.support.exchanges import attempt, respond

CLIENTS = 20


@pytest.fixture(autouse=True)
def local_socket_pairs(monkeypatch):
    """A socket pair has no address, so its client would count as remote."""
    monkeypatch.setattr("somart.core.http.servers.socket_streams._is_loopback", lambda _: True)


GET = b"GET /add/1/2 HTTP/1.1\r\nHost: here\r\n\r\n"
THREE = b'{"result": 3}'


@pytest.fixture(autouse=True)
def sockets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Harness, "transport", "sockets")


QUIET = 0.05  # seconds: a commit takes less


class Gated(StandaloneEngine):
    """An engine whose commits become durable when the gate is open."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.gate = trio.Event()
        self.groups: list[int] = []

    async def wait_durable(self, ticket: int) -> None:
        await self.gate.wait()
        await super().wait_durable(ticket)

    def write(self, changes) -> None:
        self.groups.append(len(self.commits.writing))
        super().write(changes)


def put(name: str, number: int = 1) -> bytes:
    return b"POST /put/%b/%d HTTP/1.1\r\nHost: here\r\n\r\n" % (name.encode(), number)


async def silent(client: Client) -> bool:
    """Return whether no response has arrived."""
    await trio.testing.wait_all_tasks_blocked()
    with trio.move_on_after(0.01):
        await client.stream.receive_some(100)
        return False
    return True


@pytest.mark.slow
def test_concurrent_requests_share_a_commit_without_task_wakeups(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        engine = Gated(tmp_path)
        async with serving(engine=engine) as server:
            monkeypatch.setattr(server.site, "respond", None)  # disable the non-inline path
            clients = [server.client() for _ in range(CLIENTS)]
            for number, client in enumerate(clients):
                await client.send(put(f"k{number}", number))
            assert all([await silent(client) for client in clients])
            engine.gate.set()
            for client in clients:
                assert (await client.answer())[2] == b'{"ok": true}'
            assert engine.groups == [CLIENTS]
            assert len(await clients[0].json("GET", "/all_stock")) == CLIENTS

    run(test, quiet=QUIET)


def test_each_request_of_a_failed_group_commit_gets_an_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: Database, changes: Changes) -> None:
        raise storage_error(f"no room for {len(changes)}")

    async def test() -> None:
        async with serving(engine=StandaloneEngine(tmp_path)) as server:
            clients = [server.client() for _ in range(3)]
            assert (await clients[0].ask("POST", "/put/kept/1"))[0] == 200
            with monkeypatch.context() as patched:
                patched.setattr(Database, "write", refuse)
                for client in clients:
                    await client.send(put("lost"))
                answers = [await client.answer() for client in clients]
            assert {(status, body) for status, _, body in answers} == {
                (500, b'{"error": "storage error: no room for 1"}')
            }
            for client in clients:  # the server keeps working
                assert await client.json("GET", "/all_stock") == {"kept": 1}

    run(test, quiet=QUIET)


async def become_alone(client: Client) -> None:
    for _ in range(limits.LONE_REQUESTS):
        assert (await client.ask("GET", "/add/1/2"))[2] == THREE


def test_a_single_client_commits_immediately(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The gate stays shut, so the response cannot come from the task that awaits commits."""
    monkeypatch.setattr(limits, "LONE_COMMIT_SECONDS", 100.0)

    def refuse(_: Database, changes: Changes) -> None:
        raise storage_error("no room")

    async def test() -> None:
        engine = Gated(tmp_path)
        async with serving(engine=engine) as server:
            client = server.client()
            await become_alone(client)
            assert (await client.ask("POST", "/put/kept/1"))[0] == 200
            assert engine.groups == [1]
            monkeypatch.setattr(Database, "write", refuse)
            status, _, body = await client.ask("POST", "/put/lost/1")
            assert (status, body) == (500, b'{"error": "storage error: no room"}')
            assert await client.json("GET", "/all_stock") == {"kept": 1}

    run(test, quiet=QUIET)


@pytest.mark.parametrize("hindrance", ["another client", "a slow disk"])
def test_concurrent_clients_wait_for_a_group_commit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hindrance: str
) -> None:
    monkeypatch.setattr(limits, "LONE_COMMIT_SECONDS", -1.0 if hindrance == "a slow disk" else 100)

    async def test() -> None:
        engine = Gated(tmp_path)
        async with serving(engine=engine) as server:
            client = server.client()
            await become_alone(client)
            if hindrance == "another client":
                await server.client().ask("GET", "/add/1/2")
            await client.send(put("a"))
            assert await silent(client)
            assert not engine.groups
            engine.gate.set()
            assert (await client.answer())[0] == 200

    run(test, quiet=QUIET)


def test_a_conflicting_commit_is_retried(tmp_path: Path) -> None:
    class Late(StandaloneEngine):
        waits = 0

        async def wait_durable(self, ticket: int) -> None:
            self.waits += 1
            await super().wait_durable(ticket)
            if self.waits == 1:
                raise Conflict

    async def test() -> None:
        engine = Late(tmp_path)
        async with serving(engine=engine) as server:
            client = server.client()
            assert (await client.ask("POST", "/put/a/1"))[2] == b'{"ok": true}'
            assert engine.waits == 2
            assert (await client.ask("GET", "/add/1/2"))[2] == THREE

    run(test, quiet=QUIET)


def test_a_pipelined_request_waits_for_the_previous_response(tmp_path: Path) -> None:
    async def test() -> None:
        engine = Gated(tmp_path)
        async with serving(engine=engine) as server:
            client = server.client()
            await client.send(put("a"))
            assert await silent(client)
            await client.send(GET[:20])
            assert await silent(client)
            await client.send(GET[20:] + put("b"))
            assert await silent(client)
            assert server.site.app.engine.table("Shop.stock", None).keys() == ["a"]  # type: ignore[arg-type]
            engine.gate.set()
            bodies = [(await client.answer())[2] for _ in range(3)]
            assert bodies == [b'{"ok": true}', THREE, b'{"ok": true}']

    run(test, quiet=QUIET)


@pytest.mark.parametrize("half", [True, False])
def test_a_client_disconnects_before_its_response(half: bool, tmp_path: Path) -> None:
    async def test() -> None:
        out = io.StringIO()
        engine = Gated(tmp_path)
        log = ServerLog(requests=False, stream=out)
        async with serving(engine=engine, log=log) as server:
            leaver, other = server.client(), server.client()
            for client in (leaver, other):
                await client.send(put("a"))
                assert await silent(client)
            if half:
                assert isinstance(leaver.stream, trio.SocketStream)
                await leaver.stream.send_eof()
            else:
                await leaver.stream.aclose()
            await trio.testing.wait_all_tasks_blocked()
            engine.gate.set()
            assert (await other.answer())[0] == 200
            if half:
                assert (await leaver.answer())[0] == 200
                assert await leaver.ended() == b""
            await trio.testing.wait_all_tasks_blocked()
            assert len(server.server._connections) == 1
        assert out.getvalue() == ""

    run(test, quiet=QUIET)


BODIES = (b'{"a": 1, "b": 2}', b'{"a": 3, "b": 4}', b'{"a": 1, "c": 2}', b'{"a": 1  "b": 2}')
HEADS: tuple[tuple[str, ...], ...] = (
    (),
    ("Origin: http://elsewhere.example",),
    ("Sec-Fetch-Site: cross-site",),
    ("Sec-Fetch-Site: same-origin",),
    ("Idempotency-Key: one",),
    ("Content-Type: text/plain",),
    ("traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",),
    ("X-Forwarded-For: 10.0.0.1",),
)


@pytest.mark.slow
@pytest.mark.parametrize("target", ["/add", "/add?a=1", "/add/1", "/signal/add", "/nothing", "/#x"])
def test_caching_a_request_head_does_not_change_responses(target: str) -> None:
    """Caching a request head never changes a response."""

    async def test() -> None:
        async with serving() as server:
            for head in HEADS:
                kept = server.client()
                for body in (*BODIES, *BODIES):
                    answer = await kept.ask("POST", target, body, *head)
                    fresh = await server.client().ask("POST", target, body, *head)
                    seen = [(one[0], one[2].partition(b"request_id")[0]) for one in (answer, fresh)]
                    assert seen[0] == seen[1], (head, body)
                    if answer[1].get("connection") == "close":
                        kept = server.client()

    run(test, quiet=QUIET)


def test_a_request_does_not_inherit_the_previous_trace() -> None:
    async def test() -> None:
        async with serving() as server:
            site = server.site
            header = b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
            await respond(site, Request("GET", "/add/1/2", {b"traceparent": header}), True)
            assert trace_context.CURRENT.get() is not None
            assert attempt(site, Request("GET", "/add/1/2")) is not None
            assert trace_context.CURRENT.get() is None

    run(test, quiet=QUIET)


def test_the_log_names_the_handler_of_a_cached_head() -> None:
    async def test() -> None:
        lines = io.StringIO()
        async with serving(log=ServerLog(stream=lines, form="json")) as server:
            client = server.client()
            for body in BODIES[:2]:
                await client.ask("POST", "/add", body)
        told = [json.loads(line) for line in lines.getvalue().splitlines()]
        assert [line["handler"] for line in told if "handler" in line] == ["Shop.add"] * 2

    run(test, quiet=QUIET)


@pytest.mark.slow
def test_a_response_that_does_not_fit_is_sent_in_full() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            text = b"x" * 3_000_000
            await client.send(
                b"POST /echo HTTP/1.1\r\nHost: here\r\nContent-Length: 3000000\r\n\r\n"
            )
            async with trio.open_nursery() as nursery:
                nursery.start_soon(client.send, text)
                assert (await client.answer())[2] == b'{"result": "%b"}' % text
            assert (await client.ask("GET", "/add/1/2"))[2] == THREE

    run(test)


def test_a_client_that_does_not_read_a_large_response_is_dropped() -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(send_seconds=5)) as server:
            client = server.client()
            await client.ask("POST", "/put", b'{"k": "k", "v": "%b"}' % (b"x" * 2_000_000))
            await client.send(b"GET /all_stock HTTP/1.1\r\nHost: here\r\n\r\n")
            await trio.sleep(10)
            assert not server.server._connections

    run(test)


@pytest.mark.slow
def test_a_flooding_client_does_not_starve_others() -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(turn_reads=1, receive_bytes=len(GET))) as server:
            flood, other = server.client(), server.client()
            await flood.send(GET * 500)
            assert (await other.ask("GET", "/add/1/2"))[2] == THREE
            assert server.server._connections
            for _ in range(500):
                assert (await flood.answer())[2] == THREE

    run(test)


def test_shutdown_completes_pending_requests_and_closes(tmp_path: Path) -> None:
    async def test() -> None:
        engine = Gated(tmp_path)
        async with serving(engine=engine) as server:
            idle, held = server.client(), server.client()
            assert (await idle.ask("GET", "/add/1/2"))[2] == THREE
            await held.send(put("a"))
            assert await silent(held)
            server.server.stop()
            assert await idle.ended() == b""
            engine.gate.set()
            status, headers, _ = await held.answer()
            assert (status, headers["connection"]) == (200, "close")
            assert await held.ended() == b""

    run(test, quiet=QUIET)


@pytest.mark.slow
def test_after_the_grace_period_pending_requests_are_dropped(tmp_path: Path) -> None:
    async def test() -> None:
        engine = Gated(tmp_path)
        async with serving(engine=engine, limits=ServeLimits(grace_seconds=2)) as server:
            held = server.client()
            await held.send(put("a"))
            assert await silent(held)
            server.server.stop()
            assert await held.ended() == b""
            engine.gate.set()

    run(test, quiet=QUIET)


def test_a_handler_waiting_for_io_does_not_block_others() -> None:
    async def test() -> None:
        async with serving() as server:
            napping = server.client()
            await napping.send(b"GET /nap/1000 HTTP/1.1\r\nHost: here\r\n\r\n")
            await trio.testing.wait_all_tasks_blocked()
            assert (await server.client().ask("GET", "/add/1/2"))[2] == THREE
            assert await silent(napping)

    run(test)


def test_a_handler_holding_the_cell_lock_blocks_others() -> None:
    async def test() -> None:
        async with serving() as server:
            napping, quick = server.client(), server.client()
            await napping.send(b"GET /hold/1000 HTTP/1.1\r\nHost: here\r\n\r\n")
            await trio.testing.wait_all_tasks_blocked()
            await quick.send(GET)
            assert await silent(quick)
            assert (await napping.answer())[2] == b'{"result": "held"}'
            assert (await quick.answer())[2] == THREE

    run(test)


@pytest.mark.parametrize("reason", ["no epoll", "no watches left"])
def test_sockets_without_a_shared_poller(
    reason: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise OSError("no space left")

    async def test() -> None:
        if reason == "no epoll":
            monkeypatch.setattr(http, "make_poller", lambda _: None)
        else:
            monkeypatch.setattr(socket_poller.Poller, "add", refuse)
        async with serving(engine=StandaloneEngine(tmp_path)) as server:
            client = server.client()
            assert (await client.ask("POST", "/put/a/1"))[2] == b'{"ok": true}'
            assert (await client.ask("GET", "/add/1/2"))[2] == THREE

    run(test, quiet=QUIET)
