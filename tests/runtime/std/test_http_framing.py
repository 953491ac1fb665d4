"""`http_request` against a server on 127.0.0.1 that sends scripted bytes."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import pytest
import trio

from somart import std

Script = list[bytes]  # the server's response for each successive connection


async def _session(
    script: Script, client: Callable[[str], Awaitable[Any]], piecewise: bool = False
) -> tuple[Any, list[bytes]]:
    """Run a client against a scripted server, and return its result and the requests."""
    requests: list[bytes] = []
    answers = iter(script)

    async def serve(stream: trio.SocketStream) -> None:
        data = b""
        while b"\r\n\r\n" not in data:
            data += await stream.receive_some()
        head, _, body = data.partition(b"\r\n\r\n")
        for line in head.split(b"\r\n"):
            if line.lower().startswith(b"content-length:"):
                while len(body) < int(line.split(b":")[1]):
                    body += await stream.receive_some()
        requests.append(head + b"\r\n\r\n" + body)
        answer = next(answers)
        step = 1 if piecewise else max(len(answer), 1)
        try:
            for i in range(0, len(answer), step):
                await stream.send_all(answer[i : i + step])
            if answer == b"":
                await trio.sleep_forever()
        except trio.BrokenResourceError:
            return

    async with trio.open_nursery() as nursery:
        bound = partial(trio.serve_tcp, serve, 0, host="127.0.0.1")
        listeners = await nursery.start(bound)
        port = listeners[0].socket.getsockname()[1]
        with trio.fail_after(60):
            result = await client(f"http://127.0.0.1:{port}")
        nursery.cancel_scope.cancel()
    return result, requests


def run(script: Script, path: str = "/", piecewise: bool = False, *options: Any) -> Any:
    async def client(base: str) -> Any:
        return await std.http_request("GET", base + path, *options)

    result, _ = trio.run(_session, script, client, piecewise)
    return result


def answer(body: bytes, head: bytes = b"HTTP/1.1 200 OK") -> bytes:
    return head + b"\r\nContent-Length: %d\r\n\r\n" % len(body) + body


@pytest.mark.slow
@pytest.mark.parametrize("piecewise", [False, True])
@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (answer(b"hi"), "hi"),
        (answer(b"[oops"), "[oops"),
        (answer(b"5"), "5"),
        (b"HTTP/1.1 200 OK\r\n\r\nuntil the end", "until the end"),
        (
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n",
            "abc",
        ),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + answer(b"after"), "after"),
        (b"HTTP/1.1 204 No Content\r\n\r\n", ""),
    ],
)
def test_bodies(script: bytes, expected: Any, piecewise: bool) -> None:
    assert run([script], "/", piecewise)["body"] == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "reason"),
    [
        (
            b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort",
            "without sending complete message body",
        ),
        (b"garbage\r\n\r\n", "illegal status line"),
        (b"HTTP/1.1 200 OK\r\n" + b"X: " + b"y" * 70_000 + b"\r\n\r\n", "headers too large"),
    ],
)
def test_failures_are_values_that_name_the_url(script: bytes, reason: str) -> None:
    result = run([script], "/page")
    assert result["status"] == 0
    assert "/page: " in result["error"]
    assert reason in result["error"]


@pytest.mark.slow
def test_redirects_are_followed_up_to_a_limit() -> None:
    hop = b"HTTP/1.1 302 Found\r\nLocation: /next\r\nContent-Length: 0\r\n\r\n"
    assert run([hop, hop, answer(b"there")])["body"] == "there"
    assert "redirects" in run([hop] * 10)["error"]


@pytest.mark.slow
def test_options_limit_time_and_size() -> None:
    assert "more than 4 bytes" in run([answer(b"abcdef")], "/", False, {"max_bytes": 4})["error"]
    assert "no answer within 30 ms" in run([b""], "/", False, {"timeout": 30})["error"]


@pytest.mark.slow
def test_a_url_cannot_inject_a_header() -> None:
    async def client(base: str) -> Any:
        return await std.http_request("GET", base + "/a?q=1\r\nX: y")

    result, requests = trio.run(_session, [answer(b"5")], client)
    assert (result["status"], requests) == (0, [])


@pytest.mark.parametrize(
    "url", ["ftp://x/", "http:///x", "nothing", "http://h:99999/", "http://[/"]
)
def test_bad_addresses(url: str) -> None:
    result = trio.run(std.http_request, "GET", url)
    assert result["error"].startswith(url)


def test_a_refused_connection_is_reported() -> None:
    async def refused() -> Any:
        with trio.socket.socket() as unused:
            await unused.bind(("127.0.0.1", 0))
            return await std.http_request("GET", f"http://127.0.0.1:{unused.getsockname()[1]}/")

    assert "Connection refused" in trio.run(refused)["error"]
