"""Files that are stored in chunks, on real nodes: transfers, lifetimes and failures."""

import hashlib
import http.client
import re
from pathlib import Path

import pytest

from tests.runtime.http.drive_nodes import ANN, LARGE, MIB, SMALL, Drive, backend, start
from tests.support.waiting import wait_until

__all__ = ["backend", "start"]  # fixtures


pytestmark = pytest.mark.slow


def form(content):
    head = b'--b\r\nContent-Disposition: form-data; name="file"; filename="caf\xc3\xa9.html"\r\n'
    field = b'--b\r\nContent-Disposition: form-data; name="folder"\r\n\r\n7\r\n--b--\r\n'
    body = head + b"Content-Type: text/html\r\n\r\n" + content + b"\r\n" + field
    return body, {"Content-Type": "multipart/form-data; boundary=b"}


def test_a_file_returns_whole_in_ranges_and_conditionally(start):
    digest = hashlib.sha256(SMALL).hexdigest()
    with start() as node:
        described = {"name": "café.html", "size": len(SMALL), "sha": digest}
        assert node.put("/docs/a", *form(SMALL)) == described
        assert node.put("/docs/chunked", iter([SMALL[:5], SMALL[5:]]))["sha"] == digest
        assert node.put("/docs/empty", b"")["size"] == 0
        assert node.send("GET", "/docs/empty")[:2] == (200, b"")
        assert hashlib.md5(SMALL).hexdigest().encode() in node.send("GET", "/md5/a")[1]

        status, body, headers = node.send("GET", "/docs/a")
        assert (status, body == SMALL, headers["ETag"]) == (200, True, f'"{digest}"')
        assert headers["Content-Disposition"] == "attachment; filename*=UTF-8''caf%C3%A9.html"
        assert (headers["Content-Type"], headers["Content-Security-Policy"]) == (
            "text/html",
            "sandbox",
        )
        assert node.send("HEAD", "/docs/a")[2]["Content-Length"] == str(len(SMALL))
        for asked, expected in [
            ({"Range": "bytes=131071-700000"}, (206, SMALL[131_071:700_001])),
            ({"Range": "bytes=-5", "If-Range": f'"{digest}"'}, (206, SMALL[-5:])),
            ({"Range": "bytes=5-", "If-Range": '"other"'}, (200, SMALL)),
            ({"Range": "bytes=9-5"}, (200, SMALL)),
            ({"Range": f"bytes={len(SMALL)}-"}, (416, b"")),
            ({"If-None-Match": f'"other", W/"{digest}"'}, (304, b"")),
            ({"If-Match": '"other"'}, (412, b"")),
        ]:
            is_expected = node.send("GET", "/docs/a", None, asked)[:2] == expected
            assert is_expected, asked
        assert node.send("GET", "/docs/a", None, {"Authorization": "Bearer bob"})[0] == 404

        for _ in range(2):  # the retry is not applied to a second copy
            assert node.put("/docs/once", SMALL, {"Idempotency-Key": "k" * 20})["sha"] == digest
        assert node.send("PUT", "/docs/once", b"other", {"Idempotency-Key": "k" * 20})[0] == 422


@pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="it reads Linux's /proc")
@pytest.mark.parametrize("backend", ["embedded"])
def test_memory_does_not_grow_with_a_file(start):
    def peak():
        status = Path(f"/proc/{node.process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) * 1024

    with start() as node:
        node.put("/docs/a", *form(LARGE))  # which fills the caches
        before = peak()
        size = node.put("/docs/b", *form(LARGE * 2))["size"]
        assert len(node.send("GET", "/docs/b")[1]) == size
        assert peak() - before < size / 4
        stored = sum(path.stat().st_size for path in (node.directory / "data").glob("soma.db"))
        assert stored < 1.1 * 3 * len(LARGE)


def test_a_file_lives_as_long_as_a_row_or_a_job_holds_it(start):
    with start() as node:
        node.put("/docs/a", *form(SMALL))
        assert node.send("POST", "/copy?id=a&to=b")[0] == 200
        node.put("/docs/a", b"replaced")
        assert node.send("PUT", "/docs/bad", SMALL)[0] == 409
        node.put("/log", SMALL)  # which stores a copy, and no reference
        node.put("/queue", SMALL)
        node.put("/draft", SMALL)
        md5 = hashlib.md5(SMALL).hexdigest().encode()
        wait_until(lambda: md5 in node.send("GET", "/sizes")[1], "the job has read its file")
        # The draft expires, which only a pass of the collector or a purge notices.
        wait_until(lambda: node.purge() and node.file_rows()[0] == 10, "a purge")
        assert node.send("GET", "/docs/b")[1] == SMALL
        for path in ("/folders/7", "/docs/a"):
            assert b"true" in node.send("DELETE", path)[1]
        assert node.send("GET", "/docs/b")[0] == 404
        wait_until(lambda: node.file_rows() == (0, 0), "nothing is left")


@pytest.mark.parametrize("backend", ["embedded"])
def test_a_body_is_not_read_before_its_caller_and_size_are_accepted(start):
    expect, ann = "Expect: 100-continue", "Authorization: Bearer ann"
    with start() as node:
        for path, length, headers, status in [
            ("/docs/a", 50 * MIB, [expect], 401),
            ("/docs/a", 50 * MIB, [], 401),
            ("/note", MIB, [], 401),
            ("/note", 5, [expect], 401),
            ("/note", MIB + 1, [expect, ann], 413),
            ("/draft", 2 * MIB + 1, [expect, ann], 413),
        ]:
            with node.begin_upload(path, length, *headers) as client:
                assert client.recv(12) == b"HTTP/1.1 %d" % status, path
        with node.begin_upload("/note", 3, expect, ann) as client:
            assert client.recv(100) == b"HTTP/1.1 100 Continue\r\n\r\n"
            client.sendall(b"teaGET /sizes HTTP/1.1\r\nHost: drive\r\nConnection: close\r\n\r\n")
            responses = client.makefile("rb").read()
            assert responses.startswith(b"HTTP/1.1 200")
            assert b"HTTP/1.1 401" in responses
        assert node.send("PUT", "/draft", iter([SMALL, SMALL]))[0] == 413
        node.wait_for_chunks(0)


@pytest.mark.parametrize("backend", ["raft"])
def test_raft_rejects_a_file_beyond_its_limit(start):
    with start() as node:
        status, body, _ = node.send("PUT", "/docs/a", bytes(64 * MIB + 1))
        assert (status, b"under Raft, a file can have 67108864" in body) == (413, True)


@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_an_interrupted_upload_leaves_nothing(start, backend):
    with start() as node:
        with node.begin_upload("/docs/a", 50 * MIB, "Authorization: Bearer ann") as client:
            client.sendall(SMALL)
            node.wait_for_chunks(8)
        node.wait_for_chunks(0)
        with node.begin_upload("/docs/a", 50 * MIB, "Authorization: Bearer ann") as client:
            client.sendall(SMALL)
            node.wait_for_chunks(8)
            node.kill()
    with start() as node:
        assert node.send("GET", "/docs/a")[0] == 404
        if backend == "postgres":  # another node might still be receiving it
            assert node.file_rows() == (8, 1)
        else:
            wait_until(lambda: node.file_rows() == (0, 0), "nothing is left")


@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_a_download_fails_once_it_is_replaced_or_forbidden(start):
    def interrupt(path, change):
        with node.connect() as connection:
            connection.request("GET", path, None, ANN)
            response = connection.getresponse()
            assert (response.status, len(response.read(100))) == (200, 100)
            change()
            with pytest.raises(http.client.IncompleteRead):
                response.read()

    with start() as node:
        node.put("/docs/a", LARGE)
        interrupt("/docs/a", lambda: node.put("/docs/a", b"new"))
        node.put("/docs/a", LARGE)
        assert node.send("POST", f"/fill?text={'x' * 7_000}")[0] == 200
        interrupt("/docs/a", lambda: interrupt("/lines.csv", lambda: node.call("ban", name="ann")))


@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_files_are_encrypted_restored_and_migrated(start, backend, tmp_path):
    before = """cell Drive {
        memory { docs: Map<String, File> [persistent, encrypted] }
        on put(file: File) [PUT "/doc", max_body("2MiB")] { docs.set("a", file) }
    }"""
    after = """cell type Doc { file: File }
    cell Drive {
        memory { docs: Map<(Int, String), Doc> [persistent, encrypted] }
        migrate 1 {
            convert docs(file: File) { { file } }
            convert keys docs(id: String) { (1, id) }
        }
        on get() [GET "/doc"] { send_file((docs[(1, "a")] ?? fail(404, "none")).file) }
    }"""
    secret, key = b"a secret text " * 20_000, tmp_path / "key"
    key.write_bytes(bytes(range(32)))
    with start(*(["--key-file", str(key)] if backend == "postgres" else []), text=before) as node:
        node.put("/doc", secret)
        node.soma("restore", str(node.backup()), "--data", str(tmp_path / "restored"))
    key = key if backend == "postgres" else node.directory / "data" / "soma.key"
    (tmp_path / "restored" / "soma.key").write_bytes(key.read_bytes())
    assert not any(b"a secret" in path.read_bytes() for path in tmp_path.rglob("soma.db*"))
    (tmp_path / "app.cell").write_text(after)
    options = ("--data", str(tmp_path / "restored"))
    with Drive(tmp_path, "copy", None, *options, program=tmp_path / "app.cell") as node:
        assert node.wait_ready().send("GET", "/doc")[1] == secret
        node.soma("purge", node.bus)
        assert node.send("GET", "/doc")[1] == secret
