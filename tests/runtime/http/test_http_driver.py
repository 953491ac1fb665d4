"""Connections under virtual time: keep-alive, deadlines, limits, streams, shutdown."""

import io
import json
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from somart.core.base.dashboard_token import TOKEN_HEADER, dashboard_token
from somart.core.http.messages.limits import ServeLimits
from somart.core.http.servers import socket_streams
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.access_log import ServerLog
from tests.runtime.http.serve_cells import Client, Harness, opening_of_a_bus, run, serving
from tests.support.exchanges import respond

GET = b"GET /add/1/2 HTTP/1.1\r\nHost: here\r\n\r\n"
THREE = b'{"result": 3}'


@pytest.fixture(params=["memory", "sockets"], autouse=True)
def transport(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Run each test twice: with per-connection tasks only, and with inline socket handling."""
    monkeypatch.setattr(Harness, "transport", request.param)
    monkeypatch.setattr(socket_streams, "_is_loopback", lambda _: True)
    return str(request.param)


def test_keep_alive_continues_after_errors_of_the_program() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            assert await client.json("GET", "/add/1/2") == {"result": 3}
            status, _, body = await client.ask("GET", "/boom")
            assert (status, json.loads(body)) == (
                500,
                {"error": "cannot add Int and String: 1 + x"},
            )
            assert (await client.ask("GET", "/nope"))[0] == 404
            assert await client.json("POST", "/add", {"a": 2, "b": 3}) == {"result": 5}

    run(test)


def test_pipelined_responses_are_in_order() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            await client.send(b"".join(GET.replace(b"/1/", b"/%d/" % n) for n in range(50)))
            answers = [json.loads((await client.answer())[2])["result"] for _ in range(50)]
            assert answers == [n + 2 for n in range(50)]

    run(test)


def test_a_request_byte_by_byte() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            chunked = b"POST /echo HTTP/1.1\r\nHost: here\r\nTransfer-Encoding: chunked\r\n\r\n"
            for byte in GET + chunked + b"3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n":
                await client.send(bytes([byte]))
            assert (await client.answer())[2] == THREE
            assert (await client.answer())[2] == b'{"result": "abcde"}'

    run(test)


def test_a_rejected_request_closes_the_connection_after_earlier_responses() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            await client.send(GET + b"nonsense\r\n\r\n" + GET)
            assert (await client.answer())[2] == THREE
            status, headers, _ = await client.answer()
            assert (status, headers["connection"]) == (400, "close")
            assert await client.ended() == b""

    run(test)


def test_connection_close_and_http_1_0() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            await client.send(GET.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
            _, headers, _ = await client.answer()
            assert headers["connection"] == "close"
            assert await client.ended() == b""
            old = server.client()
            await old.send(b"GET /add/1/2 HTTP/1.0\r\n\r\n")
            assert (await old.answer())[2] == THREE
            assert await old.ended() == b""

    run(test)


def test_an_upgrade_request_gets_a_normal_response_and_closes() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            await client.send(GET[:-2] + b"Connection: upgrade\r\nUpgrade: h2c\r\n\r\n" + GET)
            assert (await client.answer())[2] == THREE
            assert await client.ended() == b""

    run(test)


def test_expect_continue() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            head = b"POST /echo HTTP/1.1\r\nHost: here\r\nExpect: 100-continue\r\n"
            await client.send(head + b"Content-Length: 5\r\n\r\n")
            assert await client.until(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
            await client.send(b"hello")
            assert (await client.answer())[2] == b'{"result": "hello"}'
            await client.send(head + b"Content-Length: 99000000\r\n\r\n")
            assert (await client.answer())[0] == 413

    run(test)


def test_head_has_no_body() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            status, headers, _ = await client.ask("HEAD", "/add/1/2")
            assert (status, headers["content-length"]) == (200, str(len(THREE)))
            assert (await client.ask("GET", "/add/1/2"))[2] == THREE

    run(test)


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"GET /" + b"a" * 9000 + b" HTTP/1.1\r\nHost: here\r\n\r\n", 414),
        (b"GET / HTTP/1.1\r\nHost: here\r\nX: " + b"a" * 40_000 + b"\r\n\r\n", 431),
        (b"POST / HTTP/1.1\r\nHost: here\r\nContent-Length: 9000000\r\n\r\n", 413),
        (b"\x00\x01\x02 garbage \xff\xfe\r\n\r\n", 400),
        (b"TRACE / HTTP/1.1\r\nHost: here\r\n\r\n", 405),
        (b"POST /echo HTTP/1.1\r\nHost: here\r\nContent-Length: 1\r\n\r\n\xff", 400),
    ],
)
def test_rejected_requests(data: bytes, status: int) -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            await client.send(data)
            assert (await client.answer())[0] == status
            assert await client.ended() == b""
            assert (await server.client().ask("GET", "/add/1/2"))[2] == THREE

    run(test)


@pytest.mark.parametrize(
    "start",
    [b"GET /add", GET[:-2], b"POST /echo HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\nabc"],
)
def test_a_slow_request_times_out(start: bytes) -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(request_seconds=5)) as server:
            client = server.client()
            begin = trio.current_time()
            await client.send(start)
            assert (await client.answer())[0] == 408
            assert 4 < trio.current_time() - begin < 7

    run(test)


def test_trickling_does_not_extend_the_deadline() -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(request_seconds=5)) as server:
            client = server.client()
            begin = trio.current_time()

            async def trickle() -> None:
                while True:
                    try:
                        await client.send(b"a")
                    except trio.BrokenResourceError:
                        return
                    await trio.sleep(0.5)

            async with trio.open_nursery() as nursery:
                await client.send(b"GET /")
                nursery.start_soon(trickle)
                assert (await client.answer())[0] == 408
                await client.ended()
            assert trio.current_time() - begin < 10

    run(test)


def test_idle_connections_end_silently() -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(idle_seconds=5)) as server:
            client = server.client()
            await client.ask("GET", "/add/1/2")
            begin = trio.current_time()
            assert await client.ended() == b""
            assert 4 < trio.current_time() - begin < 7

    run(test)


def test_a_connection_after_a_time_without_any_has_its_full_timeout() -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(request_seconds=5, idle_seconds=5)) as server:
            await trio.sleep(20)
            client = server.client()
            await trio.sleep(1)
            assert await client.json("GET", "/add/1/2") == {"result": 3}
            begin = trio.current_time()
            assert await client.ended() == b""
            assert 4 < trio.current_time() - begin < 7

    run(test)


def test_a_running_handler_has_no_deadline() -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(request_seconds=1, idle_seconds=1)) as server:
            assert await server.client().json("GET", "/nap/60000") == {"result": "rested"}

    run(test)


def test_connections_beyond_the_limit_are_rejected(monkeypatch) -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(connections=2)) as server:
            clients = [server.client() for _ in range(2)]
            for client in clients:
                await client.send(b"GET /add")
            await trio.testing.wait_all_tasks_blocked()
            lines = []
            monkeypatch.setattr(type(server.site.log), "line", lambda _, line: lines.append(line))
            for _ in range(3):
                assert (await server.client().answer())[0] == 503
            assert +server.site.queue.rejected == {"connections": 3}
            assert ["max_connections" in line for line in lines] == [True]
            await clients[0].stream.aclose()
            await trio.testing.wait_all_tasks_blocked()
            assert (await server.client().ask("GET", "/add/1/2"))[0] == 200

    run(test)


def test_a_full_server_closes_the_connection_that_was_idle_the_longest():
    async def test():
        async with serving(limits=ServeLimits(connections=4)) as server:
            regular = server.client()
            visitors = []
            for _ in range(20):
                assert (await regular.ask("GET", "/add/1/2"))[0] == 200
                visitors.append(server.client())
                assert (await visitors[-1].ask("GET", "/add/1/2"))[0] == 200
            with trio.fail_after(2):
                for visitor in visitors[:-3]:
                    assert await visitor.stream.receive_some() == b""
            for visitor in visitors[-3:]:
                assert (await visitor.ask("GET", "/add/1/2"))[0] == 200

    run(test)


def test_a_request_that_crosses_the_eviction_of_its_connection_is_served():
    async def test():
        async with serving(limits=ServeLimits(connections=2)) as server:
            clients = []
            for _ in range(3):
                clients.append(server.client())
                await clients[-1].ask("GET", "/add/1/2")
            status, headers, _ = await clients[0].ask("GET", "/nap/5000")
            assert (status, headers["connection"]) == (200, "close")

    run(test)


def test_streams_have_their_own_limit():
    async def test():
        async with serving(limits=ServeLimits(connections=1, streams=2)) as server:
            statuses = []
            for _ in range(3):
                await (client := server.client()).send(b"GET /feed HTTP/1.1\r\nHost: here\r\n\r\n")
                statuses.append((await client.answer())[0])
            await client.stream.aclose()
            await trio.testing.wait_all_tasks_blocked()
            assert statuses == [200, 200, 503]
            assert (await server.client().ask("GET", "/add/1/2"))[0] == 200

    run(test)


def test_probes_are_served_beyond_the_connection_limit():
    async def test():
        async with serving(limits=ServeLimits(connections=1, probe_connections=2)) as server:
            await server.client().send(b"GET /add")
            await trio.testing.wait_all_tasks_blocked()
            silent = [server.client() for _ in range(5)]
            for probe in ("health", "ready"):
                assert (await server.client().ask("GET", f"/__soma/{probe}"))[0] == 200
            assert (await server.client().ask("GET", "/add/1/2"))[0] == 503
            assert (await silent[0].answer())[0] == 503

    run(test)


def test_an_allowed_origin_sees_why_the_parser_rejected_its_request():
    async def test():
        async with serving(
            SiteOptions(cors=("https://a.example",)), ServeLimits(body_bytes=4)
        ) as server:
            client = server.client()
            head = b"POST /add HTTP/1.1\r\nHost: x\r\nOrigin: https://a.example\r\n"
            await client.stream.send_all(head + b"Content-Length: 5\r\n\r\n")
            status, headers, _ = await client.answer()
            assert (status, headers["access-control-allow-origin"]) == (413, "https://a.example")

    run(test)


def test_handlers_cannot_inject_headers() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            body = {"name": "X-A", "value": "1\r\nSet-Cookie: evil"}
            status, headers, content = await client.ask(
                "POST", "/headers", json.dumps(body).encode()
            )
            assert (status, "set-cookie" in headers) == (500, False)
            assert "control characters" in json.loads(content)["error"]
            good = await client.ask("POST", "/headers", b'{"name": "X-A", "value": "1"}')
            assert good[1]["x-a"] == "1"

    run(test)


# --- pages, files, origins -----------------------------------------------------------------------


def test_health_ready_and_status_page() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            assert await client.json("GET", "/__soma/health") == {"status": "ok"}
            assert (await client.ask("GET", "/__soma/ready"))[0] == 200
            server.site.startup.stop()
            assert (await client.ask("GET", "/__soma/ready"))[0] == 503
            assert (await client.ask("GET", "/__soma/health"))[0] == 200
            token = f"{TOKEN_HEADER}: {dashboard_token()}"
            status, headers, page = await client.ask("GET", "/__soma/", b"", token)
            assert status == 200
            assert headers["content-type"].startswith("text/html")
            assert b"cell <code>Shop</code>" in page
            assert b"Map&lt;String, Int&gt;" in page

    run(test)


def test_the_dashboard_is_local_only() -> None:
    async def test() -> None:
        from somart.core.http.messages.message import Request

        async with serving() as server:
            assert (
                await respond(server.site, Request("GET", "/__soma/"), local=False)
            ).status == 403
            health = await respond(server.site, Request("GET", "/__soma/health"), local=False)
            assert health.status == 200
        everywhere = SiteOptions(page_everywhere=True)
        async with serving(everywhere) as server:
            assert (
                await respond(server.site, Request("GET", "/__soma/"), local=False)
            ).status == 200

    run(test)


def test_static_files_support_chunks_and_conditional_requests(tmp_path: Path) -> None:
    (tmp_path / "film.mp4").write_bytes(b"0123456789" * 30_000)

    async def test() -> None:
        async with serving(SiteOptions(static_root=tmp_path)) as server:
            client = server.client()

            async def ask(*headers: str, method: str = "GET") -> Any:
                return await client.ask(method, "/static/film.mp4", b"", *headers)

            status, headers, body = await ask()
            assert (status, len(body), headers["accept-ranges"]) == (200, 300_000, "bytes")
            assert headers["content-type"] == "video/mp4"
            tag = headers["etag"]
            status, headers, body = await ask("Range: bytes=2-4")
            assert (status, body) == (206, b"234")
            assert headers["content-range"] == "bytes 2-4/300000"
            assert (await ask("Range: bytes=-3"))[2] == b"789"
            assert (await ask("Range: bytes=300000-"))[0] == 416
            assert (await ask("Range: bytes=2-4", 'If-Range: "other"'))[0] == 200
            for known in (tag, f"W/{tag}", f'"x", W/{tag}', "*"):  # a proxy may have weakened it
                assert (await ask(f"If-None-Match: {known}"))[0] == 304
            status, headers, body = await ask(method="HEAD")
            assert (status, headers["content-length"], body) == (200, "300000", b"")
            assert (await client.ask("GET", "/none"))[0] == 404  # on the same connection

    run(test, virtual=False)


def test_only_files_in_the_static_folder_are_served(tmp_path: Path) -> None:
    root = tmp_path / "static"
    (root / "css").mkdir(parents=True)
    (root / "css" / "a b.css").write_text("p {}")
    (root / "x.unknown").write_text("?")
    (tmp_path / "soma.toml").write_text("secret")
    (tmp_path / "static2").mkdir()
    (tmp_path / "static2" / "s").write_text("secret")
    for name in (".env", ".git/config", "css/.a.css.swp", ".well-known/security.txt"):
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text("public" if "known" in name else "secret")
    (root / "link").symlink_to(tmp_path / "soma.toml")
    (root / "out").symlink_to(tmp_path)

    async def test() -> None:
        async with serving(SiteOptions(static_root=root)) as server:
            client = server.client()
            status, headers, body = await client.ask("GET", "/static/css/a%20b.css?v=2")
            assert (status, body) == (200, b"p {}")
            assert headers["content-type"].startswith("text/css")
            tag = f"If-None-Match: {headers['etag']}"
            assert (await client.ask("GET", "/static/css/a%20b.css", b"", tag))[0] == 304
            _, headers, _ = await client.ask("GET", "/static/x.unknown")
            assert headers["content-type"] == "application/octet-stream"
            for name, wanted in {
                "nope": 404,
                "css": 404,
                ".well-known/security.txt": 200,
                ".env": 404,
                "css/../%2eenv": 404,
                ".git/config": 404,
                "css/.a.css.swp": 404,
                "": 403,
                "../soma.toml": 403,
                "..%2fsoma.toml": 403,
                "%2e%2e/soma.toml": 403,
                "css/../../soma.toml": 403,
                "../static2/s": 403,
                "/etc/passwd": 403,
                "%2fetc%2fpasswd": 403,
                "link": 403,
                "out/soma.toml": 403,
                "..%5csoma.toml": 403,
                "x.unknown%00.css": 403,
                "%252e%252e/soma.toml": 404,
            }.items():
                status, _, body = await client.ask("GET", f"/static/{name}")
                bodies = {200: b"public", 403: b"forbidden", 404: b"not found"}
                assert (name, status, body) == (name, wanted, bodies[wanted])

    run(test, virtual=False)


def test_only_configured_origins_are_allowed() -> None:
    async def test() -> None:
        origin = "Origin: https://a.example"
        async with serving() as server:
            client = server.client()
            for method in ("GET", "OPTIONS"):
                _, headers, _ = await client.ask(method, "/add/1/2", b"", origin)
                assert "access-control-allow-origin" not in headers
        async with serving(SiteOptions(cors=("https://a.example",))) as server:
            client = server.client()
            _, headers, _ = await client.ask("GET", "/add/1/2", b"", origin)
            assert headers["access-control-allow-origin"] == "https://a.example"
            _, headers, _ = await client.ask("GET", "/add/1/2", b"", "Origin: https://b.example")
            assert "access-control-allow-origin" not in headers
        async with serving(SiteOptions(cors=("*",))) as server:
            status, headers, _ = await server.client().ask("OPTIONS", "/any", b"", origin)
            assert (status, headers["access-control-allow-origin"]) == (204, "*")
            assert headers["access-control-allow-methods"] == (
                "GET, POST, PUT, PATCH, DELETE, OPTIONS"
            )
            assert headers["access-control-allow-headers"] == "Content-Type, Authorization"
            assert headers["access-control-max-age"] == "86400"
            asked = "Access-Control-Request-Headers: x-request-id, hx-request"
            _, headers, _ = await server.client().ask("OPTIONS", "/any", b"", origin, asked)
            assert headers["access-control-allow-headers"] == "x-request-id, hx-request"

    run(test)


def test_cross_origin_pages_change_nothing() -> None:
    """Browsers block the responses to such requests, but still send the requests."""

    async def test() -> None:
        async with serving(SiteOptions(cors=("https://a.example",))) as server:
            client = server.client()

            async def post(*headers: str, method: str = "POST") -> int:
                return (await client.ask(method, "/put/pen/3", b"", *headers))[0]

            assert await post() == 200
            assert await post("Origin: http://here:3000") == 200
            assert await post("Origin: https://a.example") == 200
            assert await post("Origin: https://b.example", "Sec-Fetch-Site: same-origin") == 200
            for foreign in ("https://evil.example", "null", "http://here.evil.example", "http://["):
                assert await post(f"Origin: {foreign}") == 403
            assert await post("Origin: https://evil.example", method="DELETE") == 403
            assert await post("Sec-Fetch-Site: cross-site", method="GET") == 405, "a picture"
            status, _, body = await client.ask(
                "GET", "/add/1/2", b"", "Origin: https://evil.example"
            )
            assert (status, body) == (200, b'{"result": 3}')

    run(test)


# --- log -----------------------------------------------------------------------------------------


def test_clients_cannot_forge_request_log_lines() -> None:
    out = io.StringIO()

    async def test() -> None:
        async with serving(log=ServerLog(stream=out)) as server:
            client = server.client()
            await client.ask("GET", "/add/1/2?x=%0aGET")
            await client.ask("GET", "/boom")

    run(test)
    first, second = (line.partition(": ")[2] for line in out.getvalue().splitlines())
    assert first.startswith("GET /add/1/2?x=%0aGET → 422 ")
    assert second.startswith("GET /boom → 500 ")
    assert second.endswith("ms cannot add Int and String: 1 + x")


def test_a_bus_client_on_the_http_port_gets_an_error_and_is_not_logged() -> None:
    out = io.StringIO()

    async def test() -> None:
        async with serving(log=ServerLog(stream=out)) as server:
            client = server.client()
            await client.send(opening_of_a_bus())
            status, _, body = await client.answer()
            assert status == 400
            assert b"the bus listens on this port + 2" in body
            assert out.getvalue() == ""
            stranger = server.client()
            await stranger.send(b"\x16\x03\x01 no request")
            assert (await stranger.answer())[0] == 400

    run(test)
    assert out.getvalue().endswith("Z - info: - - → 400 0ms\n")


def test_control_characters_are_escaped_in_the_log() -> None:
    out = io.StringIO()
    ServerLog(stream=out).request("GET", "/a\nb\x1b[2J\u2028", 500, 0.0016, "x\ny")
    assert out.getvalue().partition(": ")[2] == "GET /a\\nb\\x1b[2J\\u2028 → 500 2ms x\\ny\n"


@pytest.mark.parametrize(
    ("target", "status", "level"),
    [("/__soma/ready", 503, "warning"), ("/__soma/ready", 500, "error"), ("/ready", 503, "error")],
)
def test_a_node_that_is_not_ready_logs_no_error(target, status, level):
    out = io.StringIO()
    ServerLog(stream=out).request("GET", target, status, 0.0, None)
    assert f" {level}: GET {target}" in out.getvalue()


def test_verbose_shows_arguments_and_the_response() -> None:
    out = io.StringIO()

    async def test() -> None:
        async with serving(log=ServerLog(verbose=True, stream=out)) as server:
            await server.client().ask("GET", "/add/1/2")

    run(test)
    lines = [line.partition(": ")[2] for line in out.getvalue().splitlines()]
    assert lines[:2] == ["  signal: add", "  args: 1, 2"]
    assert lines[-1] == '  response body: {"result": 3}'


# --- event streams -------------------------------------------------------------------------------


async def chunk(client: Client) -> bytes:
    size = int(await client.until(b"\r\n"), 16)
    return (await client.until(b"\r\n"))[:-2] if size == 0 else (await exactly(client, size))


async def exactly(client: Client, size: int) -> bytes:
    while len(client.buffer) < size + 2:
        client.buffer += await client.stream.receive_some(65536)
    found, client.buffer = client.buffer[:size], client.buffer[size + 2 :]
    return found


def test_an_event_stream_filters_by_name_and_stays_alive() -> None:
    async def test() -> None:
        async with serving() as server:
            client, other = server.client(), server.client()
            await client.send(b"GET /feed HTTP/1.1\r\nHost: here\r\n\r\n")
            status, headers, _ = await client.answer()
            assert (status, headers["content-type"]) == (200, "text/event-stream")
            assert headers["cache-control"] == "no-cache"
            assert headers["x-accel-buffering"] == "no"
            connected = b'event: connected\ndata: {"status":"connected"}\n\n'
            assert without_id(await chunk(client)) == connected
            await other.ask("POST", "/shout/x")
            await other.ask("POST", "/put/pen/3")
            assert without_id(await chunk(client)) == b'event: stocked\ndata: ["pen", 3]\n\n'
            begin = trio.current_time()
            assert await chunk(client) == b": keepalive\n\n"
            assert 14 < trio.current_time() - begin < 16
            server.site.app.events.close()
            assert await chunk(client) == b""
            assert await client.ended() == b""

    run(test)


def without_id(frame: bytes) -> bytes:
    """Strip the first line, the id, from an event frame."""
    first, _, rest = frame.partition(b"\n")
    assert first.startswith(b"id: ")
    return rest


def test_a_reconnecting_client_gets_missed_events() -> None:
    async def test() -> None:
        async with serving() as server:
            other = server.client()

            async def listen(*headers: str) -> Any:
                client = server.client()
                more = "".join(f"{line}\r\n" for line in headers).encode()
                await client.send(b"GET /feed HTTP/1.1\r\nHost: here\r\n" + more + b"\r\n")
                await client.answer()
                return client

            client = await listen()
            begun = (await chunk(client)).splitlines()[0]
            await other.ask("POST", "/put/pen/1")
            seen = (await chunk(client)).splitlines()[0]
            await client.stream.aclose()
            await other.ask("POST", "/put/pen/2")
            await other.ask("POST", "/shout/x")  # not subscribed to
            await other.ask("POST", "/put/pen/3")
            for last, numbers in ((seen, (2, 3)), (begun, (1, 2, 3)), (b"id: other-1", ())):
                client = await listen(f"Last-Event-ID: {last[4:].decode()}")
                assert (b"event: gap" in await chunk(client)) == (not numbers)
                for number in numbers:
                    assert f'["pen", {number}]'.encode() in await chunk(client)
                await other.ask("POST", "/put/ink/1")
                assert b'["ink", 1]' in await chunk(client)
                await client.stream.aclose()

    run(test)


def test_a_disconnect_ends_the_stream() -> None:
    async def test() -> None:
        async with serving() as server:
            client = server.client()
            await client.send(b"GET /feed HTTP/1.1\r\nHost: here\r\n\r\n")
            await client.until(b"connected\n")
            await client.stream.aclose()
            await trio.testing.wait_all_tasks_blocked()
            assert not server.server._connections
            assert not server.site.app.events._subscribers

    run(test)


def test_a_stream_that_breaks_while_sending_is_harmless() -> None:
    async def test() -> None:
        out = io.StringIO()
        async with serving(log=ServerLog(requests=False, stream=out)) as server:
            client = server.client()
            await client.send(b"GET /feed HTTP/1.1\r\nHost: here\r\n\r\n")
            await client.until(b"connected\n")
            if isinstance(client.stream, trio.StapledStream):
                await client.stream.receive_stream.aclose()
            else:
                await client.stream.aclose()
            assert (await server.client().ask("POST", "/put/pen/3"))[0] == 200
            await trio.testing.wait_all_tasks_blocked()
            assert not server.site.app.events._subscribers
            assert (await server.client().ask("POST", "/put/pen/4"))[0] == 200
        assert out.getvalue() == ""

    run(test)


def test_an_internal_error_affects_only_one_client(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        out = io.StringIO()
        async with serving(log=ServerLog(requests=False, stream=out)) as server:
            with monkeypatch.context() as patched:
                patched.setattr(server.site, "respond", lambda *_: 1 / 0)
                patched.setattr(server.server.inline, "admit", lambda *_: 1 / 0)
                client = server.client()
                await client.send(GET)
                assert await client.ended() == b""
            assert (await server.client().ask("GET", "/add/1/2"))[2] == THREE
        assert "internal error: ZeroDivisionError" in out.getvalue()

    run(test)


def test_a_blocked_event_loop_does_not_time_out_other_clients() -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(request_seconds=5)) as server:
            client = server.client()
            await client.send(GET[:20])
            await trio.testing.wait_all_tasks_blocked()
            clock = trio.lowlevel.current_clock()
            assert isinstance(clock, trio.testing.MockClock)
            clock.jump(100)  # as if a handler had run that long
            await trio.testing.wait_all_tasks_blocked()
            await client.send(GET[20:])
            assert (await client.answer())[2] == THREE

    run(test)


# --- shutdown ------------------------------------------------------------------------------------


def test_requests_in_flight_finish_and_idle_connections_end() -> None:
    async def test() -> None:
        async with serving() as server:
            busy, idle, stream = server.client(), server.client(), server.client()
            await idle.ask("GET", "/add/1/2")
            await stream.send(b"GET /feed HTTP/1.1\r\nHost: here\r\n\r\n")
            await stream.until(b"connected\n")
            await busy.send(b"GET /nap/3000 HTTP/1.1\r\nHost: here\r\n\r\n")
            await trio.testing.wait_all_tasks_blocked()
            server.site.stop()
            server.server.stop()
            server.site.app.events.close()
            assert await idle.ended() == b""
            assert (await stream.ended()).endswith(b"0\r\n\r\n")
            status, headers, body = await busy.answer()
            assert (status, headers["connection"]) == (200, "close")
            assert body == b'{"result": "rested"}'
            assert await busy.ended() == b""

    run(test)


def test_the_grace_period_is_bounded() -> None:
    async def test() -> None:
        async with serving(limits=ServeLimits(grace_seconds=2)) as server:
            busy = server.client()
            await busy.send(b"GET /nap/60000 HTTP/1.1\r\nHost: here\r\n\r\n")
            await trio.testing.wait_all_tasks_blocked()
            begin = trio.current_time()
            server.server.stop()
            assert await busy.ended() == b""
            assert trio.current_time() - begin < 4

    run(test)
