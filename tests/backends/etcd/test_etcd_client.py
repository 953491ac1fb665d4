"""The etcd gateway client: endpoints, failover, timeouts, users, TLS and options."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
import trio
import trio.testing

from somart.core.model.program_spec import EtcdSpec
from somart.core.node.etcd_options import EtcdOptions, etcd_options_of, parse_endpoint
from somart.core.node.options import make_parser, options_of
from somart.etcd.client import EtcdClient, EtcdError, from_wire, key_after, to_wire
from somart.etcd.connection import EtcdConnection, TransportError

HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"


def answered(body: bytes, status: bytes = b"200 OK") -> bytes:
    return b"HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


class Member:
    """A fake member that sends scripted responses, one per request."""

    def __init__(self, answers: list[bytes | None]) -> None:
        self.answers = answers
        self.requests: list[bytes] = []
        self.connections = 0
        self.endpoint = ""

    async def serve(self, task_status: trio.TaskStatus[None]) -> None:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        self.endpoint = f"http://127.0.0.1:{listeners[0].socket.getsockname()[1]}"
        task_status.started()
        await trio.serve_listeners(self._connected, listeners)

    async def _connected(self, stream: trio.SocketStream) -> None:
        self.connections += 1
        while self.answers:
            request = b""
            while not _whole(request):
                data = await stream.receive_some()
                if not data:
                    return
                request += data
            self.requests.append(request)
            answer = self.answers.pop(0)
            if answer is None:  # says nothing
                await trio.sleep_forever()
                return
            await stream.send_all(answer)
        await stream.aclose()


def _whole(request: bytes) -> bool:
    head, found, body = request.partition(b"\r\n\r\n")
    if not found:
        return False
    length = next(int(line[15:]) for line in head.split(b"\r\n") if line[:15] == b"Content-Length:")
    return len(body) >= length


def run(
    members: list[Member], test: Callable[[EtcdClient], Awaitable[None]], user: str = ""
) -> None:
    async def bounded() -> None:
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                for member in members:
                    await nursery.start(member.serve)
                listed = tuple(parse_endpoint(member.endpoint) for member in members)
                client = EtcdClient(EtcdOptions(listed, user=user, password="p"))
                await test(client)
                await client.aclose()
                nursery.cancel_scope.cancel()

    trio.run(bounded)


@pytest.mark.slow
def test_connections_are_reused() -> None:
    member = Member([answered(b'{"n":1}'), answered(b'{"n":2}'), answered(b'{"n":3}')])

    async def test(client: EtcdClient) -> None:
        assert [(await client.call("kv/range", {}))["n"] for _ in range(3)] == [1, 2, 3]
        assert member.connections == 1

    run([member], test)


@pytest.mark.slow
def test_a_closed_idle_connection_is_not_reused() -> None:
    first = Member([answered(b"{}")])  # closes after its only response

    async def test(client: EtcdClient) -> None:
        await client.call("kv/range", {})
        first.answers = [answered(b'{"n":2}')]
        await trio.testing.wait_all_tasks_blocked()
        assert (await client.call("kv/range", {}))["n"] == 2

    run([first], test)


@pytest.mark.slow
def test_requests_fail_over_from_an_unresponsive_member() -> None:
    silent, other = Member([None, None]), Member([answered(b'{"n":2}')])

    async def test(client: EtcdClient) -> None:
        with pytest.raises(EtcdError, match="request timed out") as late:
            await client.call("kv/txn", {}, 0.1)
        assert late.value.sent
        assert (await client.call("kv/txn", {}))["n"] == 2

    run([silent, other], test)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("status", "code", "sent"),
    [(b"400 Bad Request", 3, False), (b"503 Service Unavailable", 14, True)],
)
def test_errors_report_whether_they_are_definite(status: bytes, code: int, sent: bool) -> None:
    body = json.dumps({"error": "why", "message": "why", "code": code}).encode()

    async def test(client: EtcdClient) -> None:
        with pytest.raises(EtcdError, match="why") as refused:
            await client.call("kv/txn", {})
        assert (refused.value.code, refused.value.sent) == (code, sent)

    run([Member([answered(body, status)])], test)


@pytest.mark.slow
@pytest.mark.parametrize(
    "answer", [b"nonsense\r\n\r\n", answered(b"<html>"), b"HTTP/1.1 200 OK\r\n"]
)
def test_a_non_etcd_server_is_an_error(answer: bytes) -> None:
    async def test(client: EtcdClient) -> None:
        with pytest.raises(EtcdError) as refused:
            await client.call("kv/txn", {}, 0.3)
        assert refused.value.sent

    run([Member([answer])], test)


@pytest.mark.slow
def test_a_refused_connection_is_a_definite_failure() -> None:
    async def test() -> None:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        port = listeners[0].socket.getsockname()[1]
        await listeners[0].aclose()
        client = EtcdClient(EtcdOptions((parse_endpoint(f"127.0.0.1:{port}"),)))
        with pytest.raises(EtcdError) as refused:
            await client.call("kv/txn", {})
        assert not refused.value.sent
        with pytest.raises(TransportError):
            await EtcdConnection.open(parse_endpoint(f"127.0.0.1:{port}"), None)

    trio.run(test)


@pytest.mark.slow
def test_an_expired_token_is_renewed() -> None:
    bad = json.dumps({"error": "etcdserver: invalid auth token", "code": 16}).encode()
    member = Member(
        [
            answered(b'{"token":"one"}'),
            answered(bad, b"401 Unauthorized"),
            answered(b'{"token":"two"}'),
            answered(b'{"n":1}'),
        ]
    )

    async def test(client: EtcdClient) -> None:
        assert (await client.call("kv/range", {}))["n"] == 1
        assert b"Authorization: one\r\n" in member.requests[1]
        assert b"Authorization: two\r\n" in member.requests[3]

    run([member], test, user="u")


@pytest.mark.slow
def test_concurrent_calls_share_one_token_renewal() -> None:
    """A log-in costs etcd a tenth of a second of its processor."""
    bad = json.dumps({"error": "etcdserver: invalid auth token", "code": 16}).encode()
    tokens: list[str] = []

    async def answer(stream: trio.SocketStream) -> None:
        while True:
            request = b""
            while not _whole(request):
                data = await stream.receive_some()
                if not data:
                    return
                request += data
            if b"/auth/authenticate" in request:
                tokens.append(f"token{len(tokens)}")
                await trio.sleep(0.05)  # all others come upon the outdated token meanwhile
                await stream.send_all(answered(json.dumps({"token": tokens[-1]}).encode()))
            elif tokens and f"Authorization: {tokens[-1]}\r\n".encode() in request:
                await stream.send_all(answered(b'{"n":1}'))
            else:
                await stream.send_all(answered(bad, b"401 Unauthorized"))

    async def test() -> None:
        async with trio.open_nursery() as nursery:
            listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
            nursery.start_soon(trio.serve_listeners, answer, listeners)
            port = listeners[0].socket.getsockname()[1]
            listed = (parse_endpoint(f"127.0.0.1:{port}"),)
            client = EtcdClient(EtcdOptions(listed, user="u", password="p"))
            client._token = "outdated"

            async def ask() -> None:
                assert (await client.call("kv/txn", {}))["n"] == 1

            async with trio.open_nursery() as calls:
                for _ in range(20):
                    calls.start_soon(ask)
            assert tokens == ["token0"]
            await client.aclose()
            nursery.cancel_scope.cancel()

    trio.run(test)


@pytest.mark.slow
def test_a_slow_response_does_not_time_out_while_data_arrives() -> None:
    async def slowly(stream: trio.SocketStream) -> None:
        await stream.receive_some()
        body = b'{"n":' + b" " * 40 + b"1}"
        await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body))
        for at in range(0, len(body), 8):
            await trio.sleep(0.05)
            await stream.send_all(body[at : at + 8])

    async def test() -> None:
        async with trio.open_nursery() as nursery:
            listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
            nursery.start_soon(trio.serve_listeners, slowly, listeners)
            port = listeners[0].socket.getsockname()[1]
            client = EtcdClient(EtcdOptions((parse_endpoint(f"127.0.0.1:{port}"),)))
            assert (await client.call("kv/range", {}, 0.2))["n"] == 1  # it took 0.3 s and more
            await client.aclose()
            nursery.cancel_scope.cancel()

    trio.run(test)


@pytest.mark.slow
@pytest.mark.parametrize(
    "why",
    ["rpc not supported for learner", "not leader", "not capable"],
)
def test_an_unavailable_member_is_skipped(why: str) -> None:
    body = json.dumps({"error": f"etcdserver: {why}", "code": 9}).encode()
    learner = Member([answered(body, b"400 Bad Request")])

    async def test(client: EtcdClient) -> None:
        assert (await client.call_with_retries("kv/range", {}, 5))["n"] == 2

    run([learner, Member([answered(b'{"n":2}')])], test)


@pytest.mark.slow
def test_an_unexpected_response_is_reported() -> None:
    said = b"CommonName of client sending a request against gateway will be ignored"

    async def test(client: EtcdClient) -> None:
        with pytest.raises(EtcdError, match="not etcd's gateway: status 400, 'CommonName") as no:
            await client.call("kv/txn", {})
        assert not no.value.sent

    run([Member([answered(said, b"400 Bad Request")])], test)


@pytest.mark.slow
def test_a_no_space_error_is_indefinite() -> None:
    body = json.dumps({"error": "etcdserver: mvcc: database space exceeded", "code": 8}).encode()

    async def test(client: EtcdClient) -> None:
        with pytest.raises(EtcdError) as refused:
            await client.call("kv/txn", {})
        assert refused.value.sent

    run([Member([answered(body, b"429 Too Many Requests")])], test)


@pytest.mark.slow
def test_a_watch_yields_results_in_order() -> None:
    lines = b'{"result":{"created":true}}\n{"result":{"events":[1]}}\n'
    halves = b'{"result":{"ev', b'ents":[2]}}\n'
    body = b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (lines, *halves))
    member = Member([HEAD + b"Transfer-Encoding: chunked\r\n\r\n" + body + b"0\r\n\r\n"])

    async def test(client: EtcdClient) -> None:
        found = [result async for result in client.watch(to_wire("a"), to_wire("b"), 5)]
        assert found == [{"created": True}, {"events": [1]}, {"events": [2]}]
        assert b'"start_revision":"5"' in member.requests[0]

    run([member], test)


def test_keys_round_trip() -> None:
    assert from_wire(to_wire("ünï/\0x")) == "ünï/\0x"
    assert from_wire(key_after(to_wire("a"))) == "a\0"


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("http://a:1", "http://a:1"),
        ("a:1", "http://a:1"),
        ("https://a", "https://a:2379"),
        ("http://[::1]:5", "http://[::1]:5"),
    ],
)
def test_endpoints_are_parsed(text: str, shown: str) -> None:
    assert str(parse_endpoint(text)) == shown


@pytest.mark.parametrize("text", ["ftp://a:1", "http://", "http://a:1/x", "http://u@a:1", "a:b"])
def test_an_invalid_endpoint_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"endpoint|[Pp]ort"):
        parse_endpoint(text)


def test_the_environment_alone_does_not_select_etcd(monkeypatch) -> None:
    monkeypatch.setenv("SOMA_ETCD_ENDPOINTS", "a:1")
    parser = make_parser()
    assert options_of(parser, parser.parse_args([])).etcd is None


def test_the_environment_overrides_the_manifest() -> None:
    spec = EtcdSpec(endpoints=("http://a:1",), prefix="/x/", authority="ca.pem")
    found = etcd_options_of(spec, {"SOMA_ETCD_USER": "u", "SOMA_ETCD_PASSWORD": "secret"})
    assert found is not None
    assert [str(one) for one in found.endpoints] == ["http://a:1"]
    assert (found.user, found.password, found.prefix) == ("u", "secret", "/x/")
    assert found.authority == Path("ca.pem")
    assert "secret" not in repr(found)
    found = etcd_options_of(spec, {"SOMA_ETCD_ENDPOINTS": "b:1, c:2"})
    assert found is not None
    assert [str(one) for one in found.endpoints] == ["http://b:1", "http://c:2"]


@pytest.mark.parametrize("spec", [EtcdSpec(prefix="/x"), EtcdSpec(certificate="a.pem")])
def test_options_that_are_invalid_are_rejected(spec: EtcdSpec) -> None:
    with pytest.raises(ValueError, match="etcd_"):
        etcd_options_of(spec, {})
