"""Conversion of values to responses, and response serialization that prevents injection."""

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart.core.errors import SomaError
from somart.core.http.messages.message import DateHeader, Request, Response, encode
from somart.core.http.routes.response_builder import error_reply, reply
from somart.core.std import html, redirect, response, sse
from somart.core.values import Variant


@pytest.mark.parametrize(
    ("value", "body"),
    [
        ({"a": 1, "b": [1, "x"]}, '{"a": 1, "b": [1, "x"]}'),
        ([], "[]"),
        ({"u": None}, '{"u": null}'),
        (None, "{}"),
        ('{"raw":1}', '{"raw":1}'),
        ("[1,2]", "[1,2]"),
        ("[x] buy milk", '{"result": "[x] buy milk"}'),
        ("plain", '{"result": "plain"}'),
        ('a"b\\c\n', '{"result": "a\\"b\\\\c\\n"}'),
        ("", '{"result": ""}'),
        (42, '{"result": 42}'),
        (2**70, '{"result": 1180591620717411303424}'),
        (1.5, '{"result": 1.5}'),
        (float("nan"), '{"result": null}'),
        (True, '{"result": true}'),
        (Variant("T", "High"), '{"result": "High"}'),
        ([Variant("T", "High", (1,))], '["High(1)"]'),
        ("ünï", '{"result": "ünï"}'),
    ],
)
def test_values(value: Any, body: str) -> None:
    got = reply(value)
    assert (got.status, got.content_type, got.body.decode()) == (200, "application/json", body)


def test_response_sets_status_body_and_headers() -> None:
    got = reply(response(201, {"id": 1}, "X-Rate", 5, "Location", "/a"))
    assert (got.status, got.body) == (201, b'{"id": 1}')
    assert got.headers == (("X-Rate", "5"), ("Location", "/a"))
    assert reply(response(204)).body == b"{}"


def test_an_absent_header_is_left_out() -> None:
    headers = ("X-Next", None, "Content-Type", None, "Set-Cookie", None, "Set-Cookie", "a=1")
    got = reply(response(200, "x", *headers))
    assert (got.headers, got.body) == ((("Set-Cookie", "a=1"),), b'{"result": "x"}')


@pytest.mark.parametrize(
    ("content_type", "body"),
    [
        ("application/x-ndjson", b"1\n2\n"),
        ("text/plain; name=json", b"1\n2\n"),
        ("Application/Problem+JSON; charset=utf-8", b'{"result": "1\\n2\\n"}'),
    ],
)
def test_only_a_json_media_type_wraps_a_string(content_type: str, body: bytes) -> None:
    assert reply(response(200, "1\n2\n", "Content-Type", content_type)).body == body


def test_html_is_sent_as_it_is() -> None:
    got = reply(html("<p>{}</p>"))
    assert (got.content_type, got.body) == ("text/html; charset=utf-8", b"<p>{}</p>")


def test_text_of_another_type_is_sent_as_it_is() -> None:
    got = reply(response(200, "a,b", "Content-Type", "text/csv"))
    assert (got.content_type, got.body, got.headers) == ("text/csv", b"a,b", ())


def test_redirect() -> None:
    got = reply(redirect("/there"))
    assert (got.status, got.body, got.headers) == (
        302,
        b'{"result": ""}',
        (("Location", "/there"),),
    )


def test_a_stream_names_its_events() -> None:
    assert reply(sse("a", "b")).stream == ("a", "b")


@pytest.mark.parametrize("status", [0, 100, 199, 600, 99999])
def test_unusable_status(status: Any) -> None:
    with pytest.raises(SomaError, match="response status"):
        reply({"_status": status})


@pytest.mark.parametrize("status", ["x", None, 2.5, True, {"error": "no"}])
def test_a_non_numeric_status_is_an_error(status: Any) -> None:
    with pytest.raises(SomaError, match="status must be an Int"):
        reply({"_status": status, "_body": ()})


def test_a_status_may_be_a_string_of_digits() -> None:
    assert reply({"_status": "404", "_body": ()}).status == 404


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("X", "a\r\nSet-Cookie: b"),
        ("X", "a\nb"),
        ("X", "a\x00b"),
        ("X\r\nY", "a"),
        ("X Y", "a"),
        ("X:", "a"),
        ("", "a"),
        ("Ünï", "a"),
        ("Content-Length", "5"),
        ("transfer-encoding", "chunked"),
        ("Connection", "close"),
        ("Content-Type", "text/html\r\n\r\n<script>"),
    ],
)
def test_headers_cannot_be_injected(name: str, value: str) -> None:
    with pytest.raises(SomaError, match="response header"):
        reply({"_status": 200, name: value})


def test_an_error_is_escaped() -> None:
    got = error_reply(SomaError('say "no"\n\\'))
    assert json.loads(got.body) == {"error": 'say "no"\n\\'}
    assert (got.status, got.error) == (500, 'say "no"\n\\')


@pytest.mark.slow
@given(st.text(max_size=20), st.text(max_size=20))
@settings(max_examples=100, deadline=None)
def test_no_header_adds_a_line(name: str, value: str) -> None:
    try:
        got = reply({"_status": 200, "_body": "x", "X-" + name: value})
    except SomaError:
        return
    head, _, body = encode(got, None, True).partition(b"\r\n\r\n")
    assert len(head.split(b"\r\n")) == len(head.splitlines()) == 5
    assert body == b'{"result": "x"}'


@pytest.mark.slow
@given(
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.floats() | st.text(),
        lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
        max_leaves=8,
    )
)
@settings(max_examples=60, deadline=None)
def test_every_body_is_json(value: Any) -> None:
    if isinstance(value, dict) and ("_status" in value or "_sse" in value):
        return
    if isinstance(value, str) and value[:1] in ("{", "["):
        return
    json.loads(reply(value).body)


def test_bodies_that_are_not_sent() -> None:
    body = Response(200, b"abc")
    head = encode(body, Request("HEAD", "/"), True)
    assert b"Content-Length: 3\r\n" in head
    assert head.endswith(b"\r\n\r\n")
    empty = encode(Response(204, b"abc"), Request("GET", "/"), True)
    assert b"Content-Length" not in empty
    assert empty.endswith(b"\r\n\r\n")


def test_http_1_0_gets_a_keep_alive_header() -> None:
    request = Request("GET", "/", http10=True)
    assert b"Connection: keep-alive\r\n" in encode(Response(), request, True)
    assert b"Connection: close\r\n" in encode(Response(), request, False)
    assert b"Connection" not in encode(Response(), Request("GET", "/"), True)


def test_the_date_follows_the_clock() -> None:
    now = [0.0]
    line = DateHeader(lambda: now[0])
    assert line() == b"Date: Thu, 01 Jan 1970 00:00:00 GMT\r\n"
    now[0] = 86_400.5
    assert line() == b"Date: Fri, 02 Jan 1970 00:00:00 GMT\r\n"
