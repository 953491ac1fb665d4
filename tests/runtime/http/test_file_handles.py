"""Files that handlers read, generate, join and forward, on real nodes."""

import json
from email import message_from_bytes
from hashlib import md5, sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from tests.runtime.http.drive_nodes import MIB, SMALL, backend, start
from tests.support.waiting import wait_until

__all__ = ["backend", "start"]  # fixtures


pytestmark = pytest.mark.slow

FUNCTIONS = """import io, tempfile, zipfile

def render(size):
    return {"name": "r", "content_type": "a/b", "content": b"r" * size}

def swap(file):
    blocks = iter(lambda: file["content"].read(70_000), b"")
    return {**file, "content": (block.swapcase() for block in blocks)}

def pack(file):
    packed = tempfile.TemporaryFile()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("a", file["content"].read())
    return {**file, "content": packed}

async def unpack(file):
    return {**file, "content": zipfile.ZipFile(file["content"]).open("a")}

def rename(file):
    return {**file, "name": "renamed"}

def class_of(file):
    return type(file["content"]).__name__

def broken(how):
    def failing():
        yield bytes(2_000_000)
        raise KeyError(how)
    with io.BytesIO() as closed:
        contents = {"closed": closed, "text": io.StringIO("a"), "failing": failing()}
    return {"name": "b", "content_type": "a/b", "content": contents[how]}
"""
PROGRAM = """cell Drive {
    memory {
        files: Map<String, File> [persistent]
        drafts: Map<String, File> [persistent, versioned]
        log: List<File> [persistent]
    }
    on stored(id: String) -> File { files[id] ?? fail(404, "none") }
    on put(id: String, file: File) [PUT "/files/{id}", max_body("99MiB")] { files.set(id, file) }
    on get(id: String) [GET "/files/{id}"] { send_file(stored(id)) }
    on info(id: String) -> FileInfo? [GET "/info/{id}"] { file_info(files[id]) }
    on clear() [POST "/clear"] { for id in files.keys { files.delete(id) } }
    on part(id: String, from: Int, to: Int?) [GET "/part/{id}"] {
        slice(stored(id).content, from, to ?? stored(id).size)
    }
    on render(size: Int) -> File [python("functions:render"), pure]
    on swap(file: File) -> File [python("functions:swap"), outside, file_streams, effects]
    on pack(file: File) -> File [python("functions:pack"), pure, process, file_streams]
    on unpack(file: File) -> File [python("functions:unpack"), pure, file_streams]
    on rename(file: File) -> File [python("functions:rename"), pure, file_streams]
    on class_of(file: File) -> String [python("functions:class_of"), pure]
    on broken(how: String) -> File [python("functions:broken"), pure]
    on swap_done(file: File, result: File) { files.set("swapped", result) }
    on begin() [POST "/swap"] { later swap(stored("a")) }
    on repack() [GET "/repack"] { send_file(unpack(pack(stored("a")))) }
    on digest() [GET "/digest"] { md5(unpack(pack(stored("a"))).content) }
    on renamed() [POST "/rename"] { files.set("renamed", rename(stored("a"))) }
    on class_name(id: String) [GET "/class/{id}"] { class_of(stored(id)) }
    on fails(how: String) [POST "/broken/{how}"] { files.set("b", broken(how)) }
    on generate(size: Int) [POST "/generate"] {
        let file = render(size)
        files.set("one", file)
        later keep("two", file)
    }
    on draw(size: Int) -> File [python("functions:render"), outside, effects]
    on flip(file: File) -> File [python("functions:swap"), outside, file_streams, effects]
    workflow publishing(id: String, size: Int) {
        step drawing: let drawn = draw(size)
        step flipping: let flipped = flip(drawn)
        step waiting: until files.has("go")
        files.set(id, flipped)
    }
    on launch(size: Int) [POST "/runs"] { publishing("published", size) }
    on stage() [GET "/runs"] { get_status("published") }
    on keep(id: String, file: File) { files.set(id, file) }
    on wrap(content: Bytes [body]) [PUT "/wrap"] {
        files.set("wrapped", { name: "w", content_type: "a/b", content })
    }
    on joined(ids: String) [POST "/join"] {
        files.set("joined", join_files(split(ids, ",") |> map(id => stored(id))))
    }
    on record() [POST "/record"] {
        log.append(stored("a"))
        drafts.set("a", stored("a"))
    }
    on recorded() [GET "/record"] { (log.list + drafts.values) |> map(f => md5(f.content)) }
    on fetch(url: String, most: Int) [POST "/fetch", effects] {
        let reply = http_request("GET", url, { as_file: true, max_bytes: most, untrusted: false })
        if reply.status == 200 { files.set("fetched", reply.body) }
        reply.status
    }
    on checksum(file: File) -> String { md5(file.content) }
    on forward(url: String, file: File) [POST "/forward", max_body("9MiB"), effects] {
        http_request("PUT", "{url}/moved", { body: file, untrusted: false })
        let parts = { f: [file, stored("empty"), file] }
        http_request("PUT", url, { files: parts, form: { n: 1 }, untrusted: false })
        return [files.has(slice(file.content, 0, 3).base64), map([file], f => checksum(f))]
    }
}
"""


@pytest.fixture
def node(start, tmp_path):
    (tmp_path / "functions.py").write_text(FUNCTIONS)
    with start(text=PROGRAM) as started:
        started.put("/files/a", SMALL, {"Content-Type": "image/png"})
        yield started


def call(node, method, path, body=None):
    status, content, _ = node.send(method, path, body)
    assert status == 200, content
    return content


def assert_file(node, name, expected):
    wait_until(lambda: node.send("HEAD", f"/files/{name}")[0] == 200, f"'{name}' is stored")
    _, content, headers = node.send("GET", f"/files/{name}")
    digests = {sha256(content).hexdigest(), headers["ETag"].strip('"')}
    assert digests == {sha256(expected).hexdigest()}


def assert_all_collected(node):
    call(node, "POST", "/clear")
    wait_until(lambda: node.file_rows() == (0, 0), "nothing is left")


def test_python_reads_and_returns_streams(node):
    call(node, "POST", "/rename")
    assert node.file_rows()[0] == 9  # it shares the chunks of its argument
    call(node, "POST", "/swap")
    assert_file(node, "swapped", SMALL.swapcase())
    assert md5(call(node, "GET", "/repack")).digest() == md5(SMALL).digest()
    assert md5(SMALL).hexdigest().encode() in call(node, "GET", "/digest")
    assert b"bytes" in call(node, "GET", "/class/a")
    for how, error in [("closed", b"is closed"), ("text", b"not str"), ("failing", b"KeyError")]:
        status, body, _ = node.send("POST", f"/broken/{how}")
        assert (status, error in body) == (500, True), body
    node.put("/files/a", b"tea")
    assert call(node, "GET", "/repack") == b"tea"
    assert_all_collected(node)


def test_a_large_file_is_in_chunks_wherever_it_comes_from(node):
    call(node, "POST", f"/generate?size={8 * MIB}")
    call(node, "PUT", "/wrap", SMALL[:MIB])
    assert_file(node, "two", b"r" * 8 * MIB)
    assert_file(node, "wrapped", SMALL[:MIB])
    node.wait_for_chunks(9 + 64 + 8)
    call(node, "POST", "/generate?size=3")
    node.put("/files/empty", b"")
    for parts, whole in [("a,one,empty,a", SMALL + b"rrr" + SMALL), ("empty", b""), ("a", SMALL)]:
        call(node, "POST", f"/join?ids={parts}")
        assert_file(node, "joined", whole)
    for first, end in [(0, 4), (131_071, 131_073), (-5, -1), (9, 5), (MIB, 9 * MIB)]:
        assert call(node, "GET", f"/part/a?from={first}&to={end}") == SMALL[first:end]
    assert call(node, "GET", "/part/one?from=1") == b"rr"
    call(node, "POST", "/record")
    assert_all_collected(node)
    assert call(node, "GET", "/record").count(md5(SMALL).hexdigest().encode()) == 2


@pytest.mark.parametrize("backend", ["embedded"])
def test_a_file_beyond_the_limit_of_memory_is_read_in_ranges(node):
    node.put("/files/a", bytes(64 * MIB) + b"end")
    assert call(node, "GET", "/part/a?from=-3") == b"end"
    assert b"BufferedReader" in call(node, "GET", "/class/a")
    assert node.send("GET", "/part/a?from=0")[0] == 422
    assert node.send("POST", "/record")[0] == 422


def test_a_run_keeps_its_generated_files_across_a_restart(node, start):
    call(node, "POST", f"/runs?size={8 * MIB}")
    wait_until(lambda: b"waiting" in call(node, "GET", "/runs"), "the run waits")
    node.stop()
    with start(text=PROGRAM) as restarted:
        restarted.purge()
        restarted.put("/files/go", b"")
        assert_file(restarted, "published", b"R" * 8 * MIB)


class Peer(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(404 if self.path == "/none" else 200)
        self.send_header("Content-Disposition", "attachment; filename*=UTF-8''..%2Fcaf%C3%A9")
        self.send_header("Content-Length", str(len(SMALL) + (self.path == "/short")))
        self.end_headers()
        self.wfile.write(SMALL)

    def do_PUT(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.received.append((self.headers["Content-Type"], body))
        self.send_response(307 if self.path == "/moved" else 200)
        self.send_header("Location", "/")
        self.end_headers()


@pytest.fixture
def peer():
    with ThreadingHTTPServer(("127.0.0.1", 0), Peer) as server:
        server.received = []
        Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_http_request_sends_and_receives_files(node, peer):
    url = f"http://127.0.0.1:{peer.server_port}"
    node.put("/files/empty", b"")
    _, body, _ = node.send("POST", f"/forward?url={url}", SMALL, {"Content-Type": "image/png"})
    assert md5(SMALL).hexdigest().encode() in body
    *raw, (form_type, form) = peer.received[-3:]
    assert [(kind, content == SMALL) for kind, content in raw] == [("image/png", True)] * 2
    parts = message_from_bytes(f"Content-Type: {form_type}\r\n\r\n".encode() + form).get_payload()
    assert [len(part.get_payload(decode=True)) for part in parts] == [1, len(SMALL), 0, len(SMALL)]
    assert form.count(SMALL) == 2

    for path, most, status in [("none", 9, 404), ("short", 9, 0), ("a", 1, 0), ("a", 9, 200)]:
        reply = call(node, "POST", f"/fetch?url={url}/{path}&most={most * MIB}")
        assert json.loads(reply) == {"result": status}
    assert_file(node, "fetched", SMALL)
    described = {"name": "café", "content_type": "application/octet-stream", "size": len(SMALL)}
    assert json.loads(call(node, "GET", "/info/fetched")) == described
    assert_all_collected(node)


@pytest.mark.parametrize("backend", ["embedded"])
def test_a_json_body_is_the_file_unless_it_describes_one(node):
    as_json = {"Content-Type": "application/json"}
    for content in (b"{}", b'{"file": "a.js"}', b"[" + b"1," * MIB + b"1]"):
        node.put("/files/a", content, as_json)
        assert_file(node, "a", content)
    file = {"name": "n", "content_type": "a/b", "content": "dGVh"}
    node.put("/files/a", json.dumps({"file": file}), as_json)
    assert_file(node, "a", b"tea")
    assert node.send("PUT", "/files/a", json.dumps(file), as_json)[0] == 422  # a misplaced one
    assert node.send("PUT", "/files/a", b"", as_json)[0] == 422

    name = "filename=\"a; filename*=UTF-8''b\"; filename*=UTF-8''caf%C3%A9"
    node.put("/files/raw", b"x", {"Content-Disposition": f"attachment; {name}"})
    form = f'--b\r\nContent-Disposition: form-data; name="file"; {name}\r\n\r\nx\r\n--b--\r\n'
    node.put("/files/form", form, {"Content-Type": "multipart/form-data; boundary=b"})
    for stored in ("raw", "form"):
        assert json.loads(call(node, "GET", f"/info/{stored}"))["name"] == "café"
