"""Conversion of ASGI scopes to requests, and the application's lifespan."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from somart import ProgramSpec, SomaError
from somart.asgi import AsgiApp
from somart.asgi.messages import is_local, messages_of, path_of, request_of
from somart.core.http.messages.message import RequestRejected, Response


def scope(path: str = "/", **more: Any) -> dict[str, Any]:
    basis = {"type": "http", "method": "GET", "http_version": "1.1", "path": path, "headers": []}
    return {**basis, **more}


@pytest.mark.parametrize(
    ("given", "path"),
    [
        (scope("/a/b"), "/a/b"),
        (scope("/a b", raw_path=b"/a%20b"), "/a%20b"),
        (scope("/a b"), "/a%20b"),  # `raw_path` is optional
        (scope("/shop/a/b", root_path="/shop", raw_path=b"/shop/a%2Fb"), "/a%2Fb"),
        (scope("/my shop/a", root_path="/my shop", raw_path=b"/my%20shop/a"), "/a"),
        (scope("/shop", root_path="/shop"), "/"),
        (scope("/shop/a", root_path="/shop/"), "/a"),
        (scope("/shopping/a", root_path="/shop"), "/shopping/a"),
        (scope("/a", root_path="/shop"), "/a"),  # a server that leaves the root out of the path
    ],
)
def test_paths_are_relative_to_the_mount_point(given: dict[str, Any], path: str) -> None:
    assert path_of(given) == path


def test_repeated_headers_are_joined_as_on_a_node() -> None:
    cookies = [(b"Cookie", b"a=1"), (b"cookie", b"b=2"), (b"x-a", b"1"), (b"x-a", b"2")]
    request = request_of(scope(headers=cookies, query_string=b"q=%20"), b"")
    assert request.headers == {b"cookie": b"a=1; b=2", b"x-a": b"1, 2"}
    assert request.target == "/?q=%20"
    with pytest.raises(RequestRejected, match="repeated header 'host'"):
        request_of(scope(headers=[(b"host", b"a"), (b"host", b"b")]), b"")


def test_an_unknown_address_is_not_local() -> None:
    assert is_local(scope(client=("127.0.0.1", 1)))
    assert is_local(scope(client=("::1", 1)))
    for client in (None, ("192.0.2.1", 1), ("localhost", 1)):
        assert not is_local(scope(client=client))


def test_header_injection_is_rejected() -> None:
    start, body = messages_of(Response(headers=(("X-A", "1\r\nX-B: 2"),)), None)
    assert start["status"] == 500
    assert b"invalid value of response header" in body["body"]
    assert all(b"\n" not in value for _, value in start["headers"])


@pytest.mark.slow
def test_the_program_starts_with_the_first_request_if_no_server_starts_it(
    orders: ProgramSpec, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_DATA", str(tmp_path / "data"))
    application = AsgiApp(orders)
    sent: list[Any] = []

    async def receive() -> dict[str, Any]:
        return {"type": "http.request", "body": b"", "more_body": False}

    async def send(message: Any) -> None:
        sent.append(message)

    async def ask() -> None:
        await application(scope("/add/n", method="POST"), receive, send)

    async def ask_many() -> None:
        await asyncio.gather(*(ask() for _ in range(10)))

    try:
        asyncio.run(ask_many())
        asyncio.run(ask())  # in another event loop
        bodies = [m["body"] for m in sent if m["type"] == "http.response.body"]
        assert sorted(bodies, key=len)[-1] == b'{"result": 11}'
        assert application.app.Orders.count("n") == 11
    finally:
        application.app.close()


def test_cluster_members_cannot_run_under_asgi(
    orders: ProgramSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SOMA_SEEDS", "other:8082")
    with pytest.raises(SomaError, match="start it as a node"):
        AsgiApp(orders).app  # noqa: B018
