"""A program that stores files, and fixtures that serve it on each backend."""

import json
import random
import socket

import pytest

from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

MIB = 1024 * 1024
SMALL = random.Random(1).randbytes(MIB + 12_345)
LARGE = SMALL * 24
"""More than the sockets can buffer, so that a download waits for its client."""
ANN = {"Authorization": "Bearer ann"}
STRONG = "scale { replicas: 3, consistency: strong, tolerance: 1 }\n"
DRIVE = """cell type Doc { owner: String, file: File, folder: Int? }
cell type Line { id: Int, text: String }
cell Drive {
    memory {
        folders: Map<Int, Bool> [persistent, public]
        docs: Map<String, Doc> [persistent, references(folder -> folders, cascade)]
        drafts: Map<String, File> [persistent, public, ttl(2s)]
        history: List<File> [persistent, public]
        lines: Map<Int, Line> [persistent]
        banned: Map<String, Bool> [persistent, public]
        sizes: Map<String, Int> [persistent, public]
    }
    policy "owner" [except_cascade] for doc in docs {
        doc.owner == caller.user && !banned.has(caller.user)
    }
    policy "reader" [any_caller] for line in lines { !banned.has(caller.user) }
    on identify(token: String) -> Caller? [authenticate] { return { user: token } }

    on put(id: String, file: File, folder: Int?, req: Request)
        [PUT "/docs/{id}", user, max_body("100MiB")] {
        require id != "bad" else 409 "bad id"
        if folder != () { folders.set(folder, true) }
        docs.set(id, { owner: req.user, file, folder })
        return { name: file.name, size: len(file.content), sha: sha256(file.content) }
    }
    on get(id: String) -> Bytes [GET "/docs/{id}", user] {
        let doc = docs[id] ?? fail(404, "no such document")
        send_file(doc.file)
    }
    on md5_of(id: String) [GET "/md5/{id}", user] {
        let doc = docs[id] ?? fail(404, "no such document")
        md5(doc.file.content)
    }
    on copy(id: String, to: String) [POST "/copy", user] {
        docs.set(to, docs[id] ?? fail(404, "no such document"))
    }
    on remove(id: String) [DELETE "/docs/{id}", user] { docs.delete(id) }
    on remove_folder(id: Int) [DELETE "/folders/{id}", user] { folders.delete(id) }
    on draft(file: File) [PUT "/draft", user, max_body("2MiB")] { drafts.set("draft", file) }
    on log(file: File) [PUT "/log", user, max_body("2MiB")] { history.append(file) }
    on queue(file: File) [PUT "/queue", user, max_body("2MiB")] { later measure(file) [in 2s] }
    on measure(file: File) { sizes.set(md5(file.content), len(file.content)) }
    on measured() [GET "/sizes", user] { sizes.keys }
    on note(text: Bytes [body]) [PUT "/note", user] { len(text) }
    on ban(name: String) [POST "/ban", public] { banned.set(name, true) }
    on fill(text: String) [POST "/fill", user] {
        each 500 id in range(0, 2500) { lines.set(id, { id, text }) }
    }
    on table() [GET "/lines.csv", user] { lines.values |> stream_csv() }
}
"""


class Drive(ServedNode):
    patience = 60

    def send(self, method, path, body=None, headers=None):
        """Return the status, the body and the headers of Ann's request."""
        return self.exchange(method, path, body, ANN | (headers or {}))

    def put(self, path, content, headers=None):
        status, body, _ = self.send("PUT", path, content, headers)
        assert status == 200, body
        return json.loads(body)

    def begin_upload(self, path, length, *headers):
        client = socket.create_connection(("127.0.0.1", self.port), timeout=60)
        lines = [f"PUT {path} HTTP/1.1", "Host: drive", f"Content-Length: {length}", *headers]
        client.sendall("\r\n".join([*lines, "", ""]).encode())
        return client

    def soma(self, *words):
        return self.run_beside("-m", "somac", *words)

    def purge(self):
        return self.soma("purge", self.address if "://" in self.source else self.source)

    def backup(self):
        self.soma("backup", self.source, "-o", "backup.json")
        return self.directory / "backup.json"

    def file_rows(self):
        """Return the number of stored chunks, and of the other rows about files."""
        path = self.backup()
        header, *rows, _ = map(json.loads, path.read_text().splitlines())
        path.unlink()
        names = [header["tables"][row[0]][0] for row in rows if row[2] is not None]
        return names.count("#chunks"), names.count("#files")

    def wait_for_chunks(self, count):
        wait_until(lambda: self.file_rows()[0] == count, f"{count} chunks are stored")


@pytest.fixture(params=["embedded", "postgres", "raft"])
def backend(request):
    return request.param


@pytest.fixture
def start(backend, request, tmp_path):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n[serve]\nmax_body = "1MiB"\n')
    url = request.getfixturevalue("database_url") if backend == "postgres" else None

    def start_node(*options, text=DRIVE):
        (tmp_path / "app.cell").write_text((STRONG if backend == "raft" else "") + text)
        bus = () if url or "--data" in options else ("--data", "data")
        node = Drive(tmp_path, "node", url, *bus, *options, program=tmp_path / "app.cell")
        node.source = url or node.bus
        return node.wait_ready()

    return start_node
