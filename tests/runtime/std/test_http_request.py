"""`http_request` against a server on 127.0.0.1 that echoes requests."""

import gzip
import json
import ssl
import subprocess
from collections.abc import Iterator
from email import message_from_string
from email.message import Message
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import unquote

import pytest
import trio

from somart import SomaError, std
from somart.http_client import client
from somart.http_client.doubles import mock_client


class Peer(BaseHTTPRequestHandler):
    """Responds according to the path; `/seen` echoes the request."""

    protocol_version = "HTTP/1.1"
    connections = 0

    def setup(self) -> None:
        Peer.connections += 1
        super().setup()

    def log_message(self, *_: object) -> None:
        return

    def reply(self, status: int, body: bytes = b"", **headers: str) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def any(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = self.path.partition("?")[0]
        if path == "/seen":
            seen = {
                "method": self.command,
                "path": self.path,
                "headers": {name.lower(): value for name, value in self.headers.items()},
                "body": body.decode(),
            }
            self.reply(201, json.dumps(seen).encode(), Content_Type="application/json")
        elif path == "/moved":
            self.reply(303, Location="/seen", Set_Cookie="a=b")
        elif path == "/found":
            self.reply(302, Location="/seen")
        elif path == "/kept":
            self.reply(307, Location="/seen")
        elif path == "/circle":
            self.reply(302, Location="/circle")
        elif path == "/zipped":
            self.reply(200, gzip.compress(b"x" * 100_000), Content_Encoding="gzip")
        elif path == "/slow":
            self.rfile.read(1)
        elif path == "/short":
            self.send_response(200)
            self.send_header("Content-Length", "10")
            self.end_headers()
            self.wfile.write(b"12345")
            self.close_connection = True
        else:
            self.reply(404, "nö".encode("latin-1"), Content_Type="text/plain; charset=latin-1")

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = do_HEAD = do_OPTIONS = do_PURGE = any


@pytest.fixture(scope="module")
def peer() -> Iterator[str]:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Peer)
    server.daemon_threads = True
    thread = Thread(target=server.serve_forever)
    thread.start()
    yield f"http://127.0.0.1:{server.server_address[1]}"
    server.shutdown()
    thread.join()
    server.server_close()


@pytest.fixture(autouse=True)
def no_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_PROXY", "*")


def ask(*args: Any) -> Any:
    async def main() -> Any:
        with trio.fail_after(60):
            return await std.http_request(*args)

    return trio.run(main)


@pytest.mark.slow
@pytest.mark.parametrize("method", ["GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "purge"])
def test_any_method_with_headers_query_and_body(peer: str, method: str) -> None:
    options = {
        "headers": {"Authorization": "Bearer ä", "X-Many": ["1", "2"]},
        "query": {"q": "a b&c", "n": [1, 2], "none": None},
        "json": {"n": 1.5},
    }
    answer = ask(method, f"{peer}/seen?x=1", options)
    assert (answer["status"], answer["headers"]["content-type"]) == (201, "application/json")
    seen = answer["body"]
    assert (seen["method"], seen["body"]) == (method.upper(), '{"n": 1.5}')
    assert seen["path"] == "/seen?x=1&q=a+b%26c&n=1&n=2"
    assert seen["headers"]["authorization"].encode("latin-1").decode() == "Bearer ä"
    assert seen["headers"]["content-type"] == "application/json"


@pytest.mark.slow
def test_forms_and_strings(peer: str) -> None:
    seen = ask("POST", f"{peer}/seen", {"form": {"a": "ä b", "n": 5}})["body"]
    assert seen["body"] == "a=%C3%A4+b&n=5"
    assert seen["headers"]["content-type"] == "application/x-www-form-urlencoded"
    seen = ask("PUT", f"{peer}/seen", {"body": "<a/>", "headers": {"content-type": "text/xml"}})
    assert seen["body"]["body"] == "<a/>"
    assert seen["body"]["headers"]["content-type"] == "text/xml"


@pytest.mark.slow
def test_nested_forms_and_queries_have_brackets(peer: str) -> None:
    fields = {"meta": {"id": 7}, "items": [{"n": 1}], "tags": ["a", "b"]}
    seen = ask("POST", f"{peer}/seen", {"form": fields, "query": fields})["body"]
    assert unquote(seen["body"]) == "meta[id]=7&items[0][n]=1&tags=a&tags=b"
    assert seen["path"] == f"/seen?{seen['body']}"


@pytest.mark.slow
@pytest.mark.parametrize("method", ["PUT", "PATCH", "DELETE"])
def test_a_302_turns_no_write_into_a_get(peer: str, method: str) -> None:
    reply = ask(method, f"{peer}/found")
    assert reply["status"] == 302
    assert "not delivered" in reply["error"]


@pytest.mark.slow
@pytest.mark.parametrize("path", ["found", "moved", "kept"])
def test_a_redirect_within_the_origin_keeps_the_cookie(peer: str, path: str) -> None:
    seen = ask("POST", f"{peer}/{path}", {"headers": {"Cookie": "sid=1"}})["body"]
    assert seen["headers"]["cookie"] == "sid=1"


def parsed(seen: dict[str, Any]) -> Message:
    """Parse a multipart form with the email parser."""
    head = f"Content-Type: {seen['headers']['content-type']}\r\n\r\n"
    return message_from_string(head + seen["body"])


@pytest.mark.slow
def test_files_are_sent_with_form_fields(peer: str) -> None:
    brought = {"name": "note.txt", "type": "text/plain", "bytes": 3, "text": "tea"}
    files = {
        "plain": b"\x00\x01",
        "many": [{"filename": 'a"b.pdf', "content": "1"}, {"base64": "Mg==", "type": "x/y"}],
        "brought": brought,
        "none": None,
    }
    seen = ask("POST", f"{peer}/seen", {"form": {"n": 5, "t": ["x", "y"]}, "files": files})["body"]
    parts = [
        (
            part.get_param("name", header="content-disposition"),
            part.get_filename(),
            part["content-type"],
            part.get_payload(),
        )
        for part in parsed(seen).get_payload()
    ]
    assert parts == [
        ("n", None, None, "5"),
        ("t", None, None, "x"),
        ("t", None, None, "y"),
        ("plain", "upload", "application/octet-stream", "\x00\x01"),
        ("many", "a%22b.pdf", "application/pdf", "1"),
        ("many", "upload", "x/y", "2"),
        ("brought", "note.txt", "text/plain", "tea"),
    ]


@pytest.mark.slow
def test_error_statuses_are_returned_as_responses(peer: str) -> None:
    answer = ask("GET", f"{peer}/nothing")
    assert (answer["status"], answer["body"], answer["url"]) == (404, "nö", f"{peer}/nothing")
    assert "error" not in answer
    assert ask("HEAD", f"{peer}/zipped")["body"] == ""


@pytest.mark.slow
def test_redirects(peer: str) -> None:
    seen = ask("POST", f"{peer}/moved", {"json": 1})
    assert (seen["url"], seen["body"]["method"], seen["body"]["body"]) == (
        f"{peer}/seen",
        "GET",
        "",
    )
    assert "cookie" not in seen["body"]["headers"]
    assert ask("POST", f"{peer}/kept", {"json": 1})["body"]["body"] == "1"
    answer = ask("GET", f"{peer}/moved", {"redirects": 0})
    assert (answer["status"], answer["headers"]["location"]) == (303, "/seen")
    assert ask("GET", f"{peer}/circle") == {
        "status": 0,
        "error": f"{peer}/circle: more than 5 redirects",
    }


@pytest.mark.slow
def test_the_size_limit_applies_after_decompression(peer: str) -> None:
    assert ask("GET", f"{peer}/zipped")["body"] == "x" * 100_000
    answer = ask("GET", f"{peer}/zipped", {"max_bytes": 99_999})
    assert answer["error"].endswith("the body has more than 99999 bytes (`max_bytes`)")


@pytest.mark.slow
def test_a_download_is_renamed_only_when_complete(peer: str, tmp_path: Path) -> None:
    target = tmp_path / "page.txt"
    answer = ask("GET", f"{peer}/zipped", {"file": str(target)})
    assert (answer["status"], answer["file"], answer["bytes"]) == (200, str(target), 100_000)
    assert target.read_bytes() == b"x" * 100_000
    assert ask("GET", f"{peer}/nothing", {"file": str(target)})["body"] == "nö"
    assert ask("GET", f"{peer}/short", {"file": str(target)})["status"] == 0
    assert ask("GET", f"{peer}/zipped", {"file": str(tmp_path / "no" / "x")})["status"] == 0
    assert [path.name for path in tmp_path.iterdir()] == ["page.txt"]
    assert target.stat().st_size == 100_000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "options", "why"),
    [
        ("{peer}/slow", {"timeout": 200}, "no answer within 200 ms"),
        ("{peer}/short", {}, "closed"),
        ("http://127.0.0.1:1/", {}, "cannot connect: Connection refused (os error 111)"),
        ("ftp://127.0.0.1/", {}, "protocol"),
        ("127.0.0.1", {}, "protocol"),
        ("http://[/", {}, ""),
        ("{peer}/seen", {"headers": {"X-A": "b\r\nX-C: d"}}, "header"),
        ("{peer}/seen", {"headers": {"X A": "b"}}, "header"),
    ],
)
def test_a_transport_failure_is_a_value(
    peer: str, url: str, options: dict[str, Any], why: str
) -> None:
    url = url.format(peer=peer)
    answer = ask("GET", url, options)
    assert answer["status"] == 0
    assert answer["error"].startswith(f"{url}: ")
    assert why in answer["error"]


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("GET",), "http_request(method, url, options)"),
        (("GET /", "http://x"), "http_request(method, url, options)"),
        (("GET", "http://x", 5), "options as a Map"),
        (("GET", "http://x", {"header": {}}), "unknown option `header`"),
        (("GET", "http://x", {"headers": []}), "`headers` is a Map"),
        (("GET", "http://x", {"timeout": 0}), "`timeout` is an Int of 1 or more"),
        (("PUT", "http://x", {"json": 1, "body": ""}), "`json` and `body` are two bodies"),
        (("GET", "http://x", {"file": 1}), "name of a file"),
        (("PUT", "http://x", {"files": "x"}), "a Map of fields and their files"),
        (("PUT", "http://x", {"files": {"a": "b"}, "body": ""}), "`body` and `files` are two"),
        (("PUT", "http://x", {"files": {"a": {"path": "b"}}}), "the file of `a` has `filename`"),
        (("PUT", "http://x", {"files": {"a": {"base64": "?"}}}), "the `base64` of `a` is none"),
    ],
)
def test_invalid_input_is_an_error(args: tuple[Any, ...], message: str) -> None:
    with pytest.raises(SomaError) as caught:
        ask(*args)
    assert message in str(caught.value)


@pytest.mark.slow
def test_connections_are_reused(peer: str) -> None:
    async def main() -> None:
        for _ in range(20):
            assert (await std.http_request("GET", f"{peer}/seen"))["status"] == 201

    before = Peer.connections
    trio.run(main)
    assert Peer.connections == before + 1


@pytest.mark.slow
def test_concurrent_requests(peer: str) -> None:
    done: list[int] = []

    async def one() -> None:
        done.append((await std.http_request("GET", f"{peer}/seen"))["status"])

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(50):
                nursery.start_soon(one)

    trio.run(main)
    assert done == [201] * 50


@pytest.mark.parametrize(
    ("data", "content_type", "body"),
    [
        (b'{"b": 1}', "application/problem+json; charset=utf-8", {"b": 1}),
        (b"\xef\xbb\xbf[1]", "application/json", [1]),
        (b"", "application/json", ""),
        (rb'["\ud83c", "\ud83c\udf89"]', "application/json", ["\ufffd", "🎉"]),
        (b'["Z\xfcrich"]', "application/json", ["Z\ufffdrich"]),
        (b"\x92", 'text/plain; note="charset=koi8-r"; charset="ISO-8859-1"', "’"),
        ("Grüße".encode("cp1252"), "text/html", "Grüße"),
        ("Grüße".encode("utf-16"), "text/html; charset=utf-16", "Grüße"),
        ("Zürich ".encode() + b"\xc3.", "text/html; charset=utf-8", "Zürich \ufffd."),
        ("Zürich ".encode() + b"\xc3.", "text/html", "Zürich \ufffd."),
        ("会社①".encode("cp932"), "text/html; charset=Shift_JIS", "会社①"),
        (b'<?xml encoding="koi8-r"?>\xf1', "application/xml", '<?xml encoding="koi8-r"?>Я'),
        (b"<meta charset=latin2>\xa3", "text/html", "<meta charset=latin2>Ł"),
        ("Jiří Dvořák".encode("cp1250"), "text/csv", "Jiří Dvořák"),
        (b"abc", "text/plain; charset=none-such", "abc"),
        (b"6162", "text/plain; charset=hex", "6162"),
        (b"abc", "", "abc"),
    ],
)
def test_bodies_are_decoded_by_content_type(data: bytes, content_type: str, body: Any) -> None:
    assert received(data, content_type)["body"] == body


def received(data: bytes, content_type: str, call: Any = None, status: int = 200) -> Any:
    """Return the result of a builtin, by default a GET, whose response has this body."""
    response = status, {"content-type": content_type}, data
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(client, "_stub_for", lambda _: mock_client(response))
        return trio.run(call or partial(std.http_request, "GET"), "https://api.example/")


def test_bytes_are_base64() -> None:
    reply = received(b"\xff\x00", "image/png")
    assert (reply["body"], reply["base64"]) == (None, "/wA=")


@pytest.mark.parametrize(
    "data", [b'{"items": [1', b'{"n": NaN}', b'<b>Warning</b>{"n": 1}', b"[" * 200 + b"]" * 200]
)
def test_unreadable_json_is_an_error(data: bytes) -> None:
    assert received(data, "application/json")["status"] == 0
    for call in (None, partial(std.http_request, "POST")):
        assert "is not valid JSON" in received(data, "application/json", call)["error"]
    assert received(data, "application/json", status=500)["body"] == data.decode()


def test_only_a_request_with_an_effect_may_be_acknowledged_with_a_word() -> None:
    assert received(b"OK", "application/json", partial(std.http_request, "POST"))["body"] == "OK"
    assert received(b"OK", "application/json")["status"] == 0


def test_json_is_parsed_after_white_space() -> None:
    assert received(b'\n{"n": 1}', "application/json")["body"] == {"n": 1}


def certificate(folder: Path) -> ssl.SSLContext:
    """Return a server context with a self-signed certificate for 127.0.0.1."""
    files = [str(folder / "key.pem"), str(folder / "cert.pem")]
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run(
        [*command.split(), *names, "-keyout", files[0], "-out", files[1]],
        check=True,
        capture_output=True,
    )
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(files[1], files[0])
    return context


@pytest.mark.slow
def test_certificates_are_checked(tmp_path: Path) -> None:
    """This server's certificate is not signed by a trusted authority."""
    context = certificate(tmp_path)

    async def serve(stream: Any) -> None:
        try:
            await stream.do_handshake()
        except trio.BrokenResourceError, trio.ClosedResourceError:
            return

    async def main() -> Any:
        async with trio.open_nursery() as nursery:
            bound = partial(trio.serve_ssl_over_tcp, serve, 0, context, host="127.0.0.1")
            listeners = await nursery.start(bound)
            port = listeners[0].transport_listener.socket.getsockname()[1]
            answer = await std.http_request("GET", f"https://127.0.0.1:{port}/")
            nursery.cancel_scope.cancel()
        return answer

    assert "certificate verify failed" in trio.run(main)["error"]
