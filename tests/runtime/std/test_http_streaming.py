"""`on_line` and `on_event` of `http_request`, and the parsers behind them."""

import zlib
from contextlib import suppress

import pytest
import trio
import trio.testing

from somart import App, SomaError, std
from somart.core.base import limits
from somart.core.values import Lambda
from somart.http_client.response_body import BodyTooLarge
from somart.http_client.stream_parsers import EventParser, LineParser
from tests.runtime.std.http_provider import attempt_of, no_proxy, provider, serving
from tests.support.programs import compile_text

__all__ = ["no_proxy"]  # fixtures


HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream; charset=utf-8\r\n"


def parse(parser, chunks):
    return [item for chunk in chunks for item in parser.feed(chunk)] + list(parser.finish())


def splits(data):
    yield [bytes([byte]) for byte in data]
    yield from ([data[:at], b"", data[at:]] for at in range(len(data)))


def message(data, event="message", id=""):
    return {"event": event, "data": data, "id": id}


def test_lines_do_not_depend_on_how_the_bytes_arrive():
    data = "\ufeffa\r\n\né\r\r\n€\u2028\x0b\r\n\n\ufeffz".encode() + b"\xff"
    for chunks in splits(data):
        assert parse(LineParser(), chunks) == ["a", "", "é", "", "€\u2028\x0b", "", "\ufeffz\ufffd"]


@pytest.mark.parametrize("end", ["\n", "\r", "\r\n"])
@pytest.mark.parametrize(
    ("text", "events"),
    [
        ("data: a|data:  b|data|data:c:d||", [message("a\n b\n\nc:d")]),
        ("\ufeffdata: 🫖||: comment|retry: 5|Data: x||data||", [message("🫖"), message("")]),
        ("event: a|data: 1||event: b||data: 2||", [message("1", "a"), message("2")]),
        ("id: 7||data: 1||id: \0|data: 2||", [message("1", id="7"), message("2", id="7")]),
        ("id: 7|id|data: 1||data: unfinished|", [message("1")]),
    ],
)
def test_events_follow_the_html_standard(text, events, end):
    for chunks in splits(text.replace("|", end).encode()):
        assert parse(EventParser(), chunks) == events


@pytest.mark.parametrize("chunk", [b"x", b"data\n"])
def test_a_line_and_an_event_are_bounded(chunk, monkeypatch):
    monkeypatch.setattr(limits, "HTTP_BODY", 20)
    with pytest.raises(BodyTooLarge):
        parse(EventParser(), [chunk] * 21)


def request(url, option, function, **options):
    return std.http_request("POST", url, {option: Lambda("x", function), **options})


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["identity", "gzip"])
def test_each_event_is_delivered_before_the_next_is_sent(encoding):
    async def main():
        acknowledge, acknowledged = trio.open_memory_channel(0)

        async def serve(stream):
            gzip = zlib.compressobj(wbits=31)
            await stream.receive_some()
            await stream.send_all(HEAD + f"Content-Encoding: {encoding}\r\n\r\n".encode())
            for data in (b"data: a\n\n", b"data: skip\n\n", b"data: b\r\r"):
                compressed = gzip.compress(data) + gzip.flush(zlib.Z_SYNC_FLUSH)
                await stream.send_all(compressed if encoding == "gzip" else data)
                await acknowledged.receive()
            await stream.send_all(gzip.flush() if encoding == "gzip" else b"")

        async def on_event(event):
            await acknowledge.send(None)
            return None if event["data"] == "skip" else event["data"]

        async with serving(serve) as url:
            return await request(url, "on_event", on_event)

    response = trio.run(main)
    assert (response["status"], response["body"]) == (200, ["a", "b"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("status", "option", "body"),
    [(429, "on_line", {"a": 1}), (200, "on_event", {"a": 1}), (200, "on_line", [5, 2])],
)
def test_only_a_successful_response_of_the_right_type_is_streamed(status, option, body):
    async def main():
        async with provider(status, '{"a":\n1}') as server:
            return await request(server.url, option, len)

    response = trio.run(main)
    assert (response["status"], response["body"]) == (status, body)


def stalling(closed, head=HEAD + b"\r\n"):
    async def serve(stream):
        await stream.receive_some()
        await stream.send_all(head + b"data: 1\n\n")
        with suppress(trio.BrokenResourceError):
            async for _ in stream:
                pass
        closed.set()

    return serve


@pytest.mark.slow
@pytest.mark.parametrize("error", [SomaError("no"), ValueError("no")])
def test_an_error_of_the_lambda_is_raised_and_closes_the_connection(error):
    def fail(_event):
        raise error

    async def main():
        closed = trio.Event()
        async with serving(stalling(closed)) as url:
            with pytest.raises(type(error), match="no"):
                await request(url, "on_event", fail)
            await closed.wait()

    trio.run(main)


@pytest.mark.slow
def test_a_stop_ends_a_streaming_attempt_without_a_grace_period(monkeypatch):
    monkeypatch.setattr(limits, "CANCEL_GRACE_SECONDS", 3600)

    async def main():
        closed = trio.Event()
        async with serving(stalling(closed)) as url:
            with attempt_of(3600) as attempt:
                await request(url, "on_event", lambda _: attempt.request_stop())
            await closed.wait()
        assert attempt.scope.cancelled_caught
        assert attempt.on_stop == []

    trio.run(main)


@pytest.mark.slow
def test_a_stream_that_is_cut_off_or_too_long_is_a_failure():
    async def main():
        async with provider(body="a\nb\n", headers="Content-Length: 9\r\n") as server:
            cut = await request(server.url, "on_line", len)
            long = await request(server.url, "on_line", len, max_bytes=3)
        assert (cut["status"], long["status"]) == (0, 0)
        assert "closed connection" in cut["error"]
        assert "`max_bytes`" in long["error"]

    trio.run(main)


@pytest.mark.slow
def test_the_lambda_can_call_a_host_whose_connections_are_all_taken(monkeypatch):
    monkeypatch.setattr(limits, "HTTP_HOST_CONNECTIONS", 1)

    async def body_of(url):
        return (await std.http_request("GET", url))["body"]

    async def main():
        async with provider(body="[1]") as server:
            return await request(server.url, "on_line", lambda _: body_of(server.url))

    assert trio.run(main)["body"] == [[1]]


@pytest.mark.slow
def test_a_transaction_lets_others_run_while_it_waits_for_a_line():
    source = """cell Feed {
        memory { lines: Map<String, Int> }
        on read(url: String) {
            http_request("GET", url, { on_line: line => { lines.set(line, 1)  len(line) } }).body
        }
        on size() { lines.len }
    }"""
    spec = compile_text(source, path="feed.cell")

    async def main():
        async def serve(stream):
            await stream.receive_some()
            for part in (HEAD + b"\r\na\n", b"bc"):
                assert await app.invoke("Feed", "size") == 0
                await stream.send_all(part)
                await trio.testing.wait_all_tasks_blocked()

        with App(spec) as app:
            async with serving(serve) as url:
                return await app.invoke("Feed", "read", [url]), await app.invoke("Feed", "size")

    assert trio.run(main) == ([1, 2], 2)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"on_line": "handler"}, "`on_line` is a lambda"),
        ({"on_event": Lambda("x", len), "file": "x"}, "only one of `on_event` and `file`"),
    ],
)
def test_invalid_stream_options_are_rejected(options, expected):
    with pytest.raises(SomaError, match=expected):
        trio.run(std.http_request, "GET", "http://127.0.0.1:1/", options)
