"""The HTTP client: proxies, decoding and credentials."""

import gzip
import json
import random
import tracemalloc
import zlib
from base64 import b64encode
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
import trio

from somart import std
from somart.core.base.url_credentials import redacted
from somart.http_client.decoding import BodyDecodingError, Decompressor
from somart.http_client.proxies import ProxyError, proxy_for

TEXT = random.Random(1).randbytes(100_000).hex().encode() + b"x" * 200_000


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        return

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.seen.append({k.lower(): v for k, v in self.headers.items()})
        self.server.paths.append(self.path)
        status, headers, body = self.server.responses.pop(0)
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


@contextmanager
def serving(*responses):
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.responses, server.seen, server.paths = list(responses), [], []
        server.url = f"http://127.0.0.1:{server.server_port}"
        server.handle_error = lambda *_: None
        thread = Thread(target=server.serve_forever, args=(0.005,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture(autouse=True)
def no_proxy_variables(monkeypatch):
    for name in ("http_proxy", "https_proxy", "all_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


def request(url, **options):
    return trio.run(std.http_request, "GET", url, options)


def body_or_error(url):
    response = request(url)
    return {"error": response["error"]} if "error" in response else response["body"]


@pytest.mark.slow
def test_the_proxy_is_used_except_for_no_proxy(monkeypatch):
    with serving((200, {}, b"direct")) as target, serving((200, {}, b"proxy")) as proxy:
        monkeypatch.setenv("HTTP_PROXY", proxy.url.replace("//", "//ann:pw@"))
        assert body_or_error(f"{target.url}/a") == "proxy"
        assert proxy.paths == [f"{target.url}/a"]
        assert proxy.seen[0]["proxy-authorization"] == f"Basic {b64encode(b'ann:pw').decode()}"
        monkeypatch.setenv("NO_PROXY", "fd00::/8, 127.0.0.0/8")
        assert body_or_error(target.url) == "direct"


@pytest.mark.slow
@pytest.mark.parametrize("proxy", ["socks5://ann:hunter2@127.0.0.1:1", "http://ann:hunter2/@x"])
def test_an_unusable_proxy_fails_only_where_it_applies(proxy, monkeypatch):
    monkeypatch.setenv("ALL_PROXY", proxy)
    with serving((200, {}, b"direct")) as target:
        error = body_or_error(target.url)["error"]
        assert "ALL_PROXY" in error
        assert "hunter2" not in error
        monkeypatch.setenv("NO_PROXY", "127.0.0.1")
        assert body_or_error(target.url) == "direct"


@pytest.mark.parametrize(
    ("entry", "host", "direct"),
    [
        ("*", "a.example", True),
        ("example.org", "api.Example.org.", True),
        (".example.org", "example.org", True),
        ("*.example.org", "api.example.org", True),
        ("example.org", "badexample.org", False),
        ("example.org:80", "example.org", True),
        ("example.org:81", "example.org", False),
        ("10.0.0.0/8", "10.1.2.3", True),
        ("10.0.0.0/8", "11.1.2.3", False),
        ("2.3", "10.1.2.3", False),
        ("fd00::/8", "fd12::1", True),
        ("::1", "::1", True),
        ("[::1]:80", "::1", True),
        ("::1/128", "127.0.0.1", False),
    ],
)
def test_no_proxy_entries(entry, host, direct):
    environment = {"http_proxy": "proxy:3128", "NO_PROXY": f"other, {entry}"}
    assert proxy_for("http", host, 80, environment) == (None if direct else "http://proxy:3128")


def test_each_scheme_has_its_variable():
    assert proxy_for("https", "a", 443, {"HTTP_PROXY": "http://p"}) is None
    with pytest.raises(ProxyError, match="HTTPS_PROXY"):
        proxy_for("https", "a", 443, {"HTTPS_PROXY": "ftp://p", "ALL_PROXY": "http://p"})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("headers", "body"),
    [
        ({"Content-Type": "text/plain; charset=ISO-8859-1"}, "grüße".encode("latin-1")),
        ({"Content-Type": "text/csv"}, "grüße".encode("utf-16")),
        ({"Content-Encoding": "gzip"}, gzip.compress("grüße".encode("utf-8-sig"))),
    ],
    ids=["charset", "utf-16", "gzip"],
)
def test_bodies_are_decoded(headers, body):
    with serving((200, headers, body)) as server:
        assert body_or_error(server.url) == "grüße"


@pytest.mark.parametrize("step", [1, 1000, 10**6])
@pytest.mark.parametrize(
    ("encoding", "compress"),
    [
        ("gzip", gzip.compress),
        ("gzip", lambda data: gzip.compress(data[:9]) + gzip.compress(data[9:]) + b"\0\0"),
        ("deflate", zlib.compress),
        ("deflate", lambda data: zlib.compress(data, wbits=-15)),
        ("deflate, identity, GZIP", lambda data: gzip.compress(zlib.compress(data))),
    ],
)
def test_decompression_in_pieces_of_any_size(encoding, compress, step):
    text = TEXT[-200_500:] if step == 1 else TEXT
    data, decompressor, found = compress(text), Decompressor(encoding), []
    for start in range(0, len(data), step):
        found += decompressor.feed(data[start : start + step])
    decompressor.finish()
    assert b"".join(found) == text
    assert max(map(len, found)) <= 64 * 1024


@pytest.mark.parametrize("encoding", ["br", "gzip," * 5, "gzip"])
def test_invalid_compressed_data_is_an_error(encoding):
    with pytest.raises(BodyDecodingError):
        list(Decompressor(encoding).feed(b"plain text"))


@pytest.mark.slow
def test_a_compressed_body_that_ends_early_is_a_failure():
    with serving((200, {"Content-Encoding": "gzip"}, gzip.compress(TEXT)[:-4])) as server:
        assert "ends before its end marker" in body_or_error(server.url)["error"]


@pytest.mark.slow
def test_a_file_stays_as_it_was_when_the_body_ends_early(tmp_path):
    target = tmp_path / "rows.csv"
    target.write_text("before")
    with serving((200, {"Content-Encoding": "gzip"}, gzip.compress(TEXT)[:20_000])) as server:
        assert request(server.url, file=str(target))["status"] == 0
    assert [path.read_text() for path in tmp_path.iterdir()] == ["before"]


@pytest.mark.slow
def test_stacked_encodings_are_bounded_by_max_bytes():
    bomb = gzip.compress(gzip.compress(bytes(1 << 20), 9) * 500)
    with serving((200, {}, b""), (200, {"Content-Encoding": "gzip, gzip"}, bomb)) as server:
        request(server.url)
        tracemalloc.start()
        try:
            assert "more than 100000 bytes" in request(server.url, max_bytes=100_000)["error"]
            assert tracemalloc.get_traced_memory()[1] < 5 << 20
        finally:
            tracemalloc.stop()


@pytest.mark.slow
def test_a_timeout_ends_a_body_that_decompresses_to_nothing():
    endless = gzip.compress(gzip.compress(gzip.compress(b"") * 50_000) * 5_000)
    with serving((200, {"Content-Encoding": "gzip, gzip, gzip"}, endless)) as server:
        assert "no answer within 100 ms" in request(server.url, timeout=100)["error"]


@pytest.mark.slow
def test_userinfo_authenticates_and_stays_out_of_results():
    with serving((401, {}, b"no")) as server:
        url = server.url.replace("//", "//ann:hunter%402@")
        assert "hunter" not in json.dumps(body_or_error(url))
        assert server.seen[0]["authorization"] == f"Basic {b64encode(b'ann:hunter@2').decode()}"
    assert body_or_error(url)["error"].startswith(f"{server.url}: ")


@pytest.mark.parametrize("url", ["http://ann:hunter/2@127.0.0.1:1/", "ftp://hunter@127.0.0.1/"])
def test_a_malformed_url_does_not_show_its_password(url):
    assert "hunter" not in body_or_error(url)["error"]


@pytest.mark.slow
def test_an_illegal_header_value_is_not_shown():
    with serving() as server:
        error = request(server.url, headers={"Authorization": "Bearer hunter2\n"})["error"]
    assert "header value" in error
    assert "hunter" not in error


def test_secret_parameters_are_hidden():
    assert redacted("http://u:p@h/@a?q=x@y&api_key=k#f") == "http://h/@a?q=x@y&api_key=…#f"


@pytest.mark.slow
def test_credentials_follow_a_redirect_only_within_the_origin():
    secrets = {"authorization": "Bearer a", "x-api-key": "b", "private-thing": "c"}
    with serving((200, {}, b"ok")) as other:
        hops = (302, {"Location": "/next"}, b""), (307, {"Location": other.url}, b"")
        with serving(*hops) as first:
            headers = {**secrets, "cookie": "d=e", "accept": "text/csv"}
            assert request(first.url, headers=headers)["body"] == "ok"
    assert secrets.items() <= first.seen[1].items()
    assert not {*secrets, "cookie"} & set(other.seen[0])
    assert other.seen[0]["accept"] == "text/csv"


@pytest.mark.slow
def test_userinfo_does_not_follow_a_redirect_to_another_origin():
    with serving((200, {}, b"ok")) as other, serving((307, {"Location": other.url}, b"")) as first:
        assert body_or_error(first.url.replace("//", "//ann:pw@")) == "ok"
    assert "authorization" not in other.seen[0]
