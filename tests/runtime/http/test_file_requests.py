"""Uploads and downloads with effects, unusual headers and failures, on real nodes."""

from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import psycopg
import pytest

from tests.runtime.http.drive_nodes import ANN, LARGE, Drive

pytestmark = pytest.mark.slow

CONTENT = b"tea" * 1_000_000
DELETE_CHUNKS = "delete from soma.rows where key like 'soma-file-%/00000000'"
PROGRAM = """cell Drive {
    memory {
        files: Map<String, File> [persistent, public]
        counts: Map<String, Int> [persistent, public]
    }
    on identify(token: String) -> Caller? [authenticate] { return { user: token } }
    on stored() { files["a"] ?? fail(404, "none") }
    on put(file: File) [PUT "/file", user, max_body("9MiB")] { files.set("a", file) }
    on part(file: File, span: String [header("Content-Range")]) [PUT "/part", user, max_body(9)] {
        span
    }
    on get() [POST "/file", user] { send_file(stored()) }
    on buy(item: String) [POST "/buy/{item}", user] {
        counts.set(item, (counts[item] ?? 0) + 1)
        if item == "file" { send_file(stored()) } else { stream_csv([{ a: 1 }]) }
    }
    on redeem() [POST "/redeem", user] {
        require !counts.has("ticket") else 404 "used"
        counts.set("ticket", 1)
        send_file(stored())
    }
    on report() [GET "/report", user] {
        send_file({ ...stored(), content: bytes("{now_ms()} {stored().content.text}") })
    }
    on ask(url: String) [GET "/ask", user] {
        let file = stored()
        http_request("GET", url, { untrusted: false })
        send_file(file)
    }
    on echo(file: File) [PUT "/echo", user, max_body("50MiB")] { send_file(file) }
    on digests() [GET "/digests", user] {
        files.values |> filter(f => f.content.text != "") |> map(f => { md5: md5(f.content) })
            |> stream_csv()
    }
    on everything() [GET "/everything", user] { files.values |> stream_jsonl() }
    on whole() [GET "/whole", user] { return { ...stored(), extra: 1 } }
    on count(item: String) [GET "/count/{item}", user] { counts[item] }
}
"""


@pytest.fixture
def start(tmp_path):
    def start_node(url=None, text=PROGRAM):
        (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
        (tmp_path / "app.cell").write_text(text)
        options = () if url else ("--data", "data")
        node = Drive(tmp_path, "node", url, *options, program=tmp_path / "app.cell")
        return node.wait_ready()

    return start_node


def test_an_idempotency_key_keeps_a_download_from_repeating_its_effects(start):
    with start() as node:
        node.put("/file", b"tea")
        for item in ("file", "rows"):
            key = {"Idempotency-Key": item}
            assert [node.send("POST", f"/buy/{item}", None, key)[0] for _ in "12"] == [200, 410]
            assert node.send("GET", f"/count/{item}")[1] == b'{"result": 1}'
        key = {"Idempotency-Key": "read"}
        assert [node.send("POST", "/file", None, key)[1] for _ in "12"] == [b"tea", b"tea"]


def test_a_partial_or_compressed_upload_is_rejected(start):
    with start() as node:
        node.put("/file", b"tea", {"Content-Encoding": "identity"})
        assert node.send("PUT", "/file", b"pot", {"Content-Range": "bytes 3-5/6"})[0] == 400
        assert b"3-5" in node.send("PUT", "/part", b"pot", {"Content-Range": "bytes 3-5/6"})[1]
        assert node.send("PUT", "/file", b"pot", {"Content-Encoding": "gzip"})[0] == 415
        assert node.send("POST", "/file")[1] == b"tea"


class Visit(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.visits += 1
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def service():
    with HTTPServer(("127.0.0.1", 0), Visit) as server:
        server.visits = 0
        Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_a_download_does_not_depend_on_repeating_its_handler(start, service):
    with start() as node:
        node.put("/file", CONTENT)
        assert len(node.send("POST", "/redeem")[1]) == len(CONTENT)
        assert node.send("POST", "/redeem")[0] == 404
        assert len(node.send("GET", "/report")[1]) > len(CONTENT)
        url = f"http://127.0.0.1:{service.server_port}/"
        assert len(node.send("GET", f"/ask?url={url}")[1]) == len(CONTENT)
        assert service.visits == 1


def test_a_file_that_is_only_sent_back_outlasts_its_download(start):
    with start() as node, node.connect() as connection:
        node.source = node.bus
        connection.request("PUT", "/echo", LARGE, ANN)
        response = connection.getresponse()
        uploaded = node.file_rows()[0]
        node.purge()
        assert node.file_rows()[0] == uploaded > 0
        assert len(response.read()) == len(LARGE)
        node.wait_for_chunks(0)


def test_a_download_that_cannot_begin_has_an_error_status(start, database_url):
    with start(database_url) as node, psycopg.connect(database_url, autocommit=True) as database:
        node.put("/file", b"tea")
        assert database.execute(DELETE_CHUNKS).rowcount == 1
        status, body, headers = node.send("POST", "/file")
        assert (status, b'"error"' in body, headers["Content-Disposition"]) == (500, True, None)


def test_rows_and_results_wait_for_the_chunks_in_a_database(start, database_url):
    with start(database_url) as node:
        node.put("/file", b"tea")
        assert node.send("GET", "/digests")[1] == b"md5\n7239ea2b5dc943f61f3c0a0276c20974\n"
        for path in ("/everything", "/whole"):
            assert b'"content": "dGVh"' in node.send("GET", path)[1]


def test_a_route_without_a_limit_reads_an_empty_or_malformed_form_to_its_end(start):
    text = 'cell A { on add(file: File?, note: String?) [POST "/add"] { file == () } }'
    part = b'--b\r\nContent-Disposition: form-data; name="%b"%b\r\n\r\n%b\r\n'
    large = part % (b"file", b'; filename="a"', CONTENT) + b"--b--\r\n"
    with start(text=text) as node, node.connect() as connection:
        for body, media_type, status in [
            (iter([]), "multipart/form-data; boundary=b", 200),
            (part % (b"note", b"", b"\xff") + large, "multipart/form-data; boundary=b", 400),
            (large, "multipart/form-data", 400),
            (large, "multipart/form-data; boundary=b", 200),
        ]:
            connection.request("POST", "/add", body, {"Content-Type": media_type})
            response = connection.getresponse()
            assert (response.status, response.will_close) == (status, False), response.read()
            response.read()


RANGES = """cell type Doc { tag: String, file: File }
cell Drive {
    memory {
        docs: Map<String, Doc> [persistent]
        tags: Map<String, Int> [persistent, public]
    }
    policy "no ink" [public, any_caller] for doc in docs { magic(doc.file) != "in" }
    rule "no ox" [enforced] for doc in docs { magic(doc.file) != "ox" }
    on magic(file: File) -> String { slice(file.content, 0, 2).text }
    on put(file: File) [PUT "/file", public, max_body(9)] {
        tags.set(slice(file.content, 0, 2).text, 1)
        docs.set("a", { tag: "te", file })
    }
    on uses() [GET "/uses", public] {
        let file = docs["a"]?.file ?? fail(404, "none")
        let found = 0
        for end in [1, 2] { found += tags[slice(file.content, 0, end).text] ?? 0 }
        return [
            found,
            "<{slice(file.content, match found { 1 -> 2, _ -> fail(409, "no") }).text}>",
            docs.values |> filter(d => d.tag == slice(file.content, 0, 2).text) |> len,
            docs.values |> filter(d => slice(d.file.content, 0, 1) == bytes("t")) |> len,
            docs.values |> filter(d => magic(d.file) == "te") |> len,
            docs.values |> sort_by(d => magic(d.file)) |> take(1) |> map(d => magic(d.file)),
        ]
    }
    on table() [GET "/table", public] {
        docs.values |> map(d => { magic: magic(d.file) }) |> stream_csv()
    }
}
"""


@pytest.mark.parametrize("has_database", [False, True])
def test_a_range_is_read_in_keys_queries_rules_and_policies(start, request, has_database):
    with start(request.getfixturevalue("database_url") if has_database else None, RANGES) as node:
        node.put("/file", b"tea")
        assert [node.send("PUT", "/file", content)[0] for content in (b"ink", b"ox")] == [403, 409]
        assert node.get("/uses") == [1, "<a>", 1, 1, 1, ["te"]]
        assert node.get("/table") == "magic\nte\n"
