"""The memory and space that a streamed file takes: `files.py embedded|postgres|raft [MB]`.

It uploads one file as a form, and downloads it ten times in parallel.
"""

import hashlib
import http.client
import os
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import psycopg
from processes import server, wait_for
from serving import free_port

from tests.support.postgres import PostgresServer

DOWNLOADS = 10
MB, MIB = 10**6, 2**20
STRONG = "scale { replicas: 3, consistency: strong, tolerance: 1 }\n"
PROGRAM = """cell Files {
    memory { files: Map<String, File> [persistent] }
    on upload(file: File) [POST "/file", max_body("2GiB")] { files.set("file", file) }
    on download() [GET "/file"] { send_file(files["file"] ?? fail(404, "no file")) }
}
"""


def connect(port: int) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection("127.0.0.1", port, timeout=300))


def upload(port: int, megabytes: int) -> str:
    """Upload random data, and return its digest."""
    digest = hashlib.sha256()

    def form() -> Iterator[bytes]:
        yield b'--boundary\r\nContent-Disposition: form-data; name="file"; filename="a"\r\n\r\n'
        for _ in range(megabytes):
            digest.update(block := os.urandom(MB))
            yield block
        yield b"\r\n--boundary--\r\n"

    with connect(port) as connection:
        headers = {"Content-Type": "multipart/form-data; boundary=boundary"}
        connection.request("POST", "/file", form(), headers)
        response = connection.getresponse()
        assert response.status == 200, response.read()
    return digest.hexdigest()


def download(port: int) -> str:
    with connect(port) as connection:
        connection.request("GET", "/file")
        return hashlib.file_digest(connection.getresponse(), "sha256").hexdigest()


def is_ready(port: int) -> bool:
    with connect(port) as connection:
        connection.request("GET", "/__soma/ready")
        return connection.getresponse().status == 200


def peak_memory(pid: int) -> int:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024


def stored_bytes(data: Path, url: str) -> int:
    if not url:
        return sum(path.stat().st_size for path in data.rglob("*") if path.is_file())
    with psycopg.connect(url) as connection:
        return int(
            connection.execute("select pg_database_size(current_database())").fetchall()[0][0]
        )


def main(backend: str, megabytes: int) -> None:
    with ExitStack() as stack:
        folder, port = Path(stack.enter_context(tempfile.TemporaryDirectory())), free_port()
        url = (
            stack.enter_context(PostgresServer()).create_database() if backend == "postgres" else ""
        )
        (folder / "soma.toml").write_text('[package]\nname = "app"\n')
        (folder / "app.cell").write_text((STRONG if backend == "raft" else "") + PROGRAM)
        command = [
            sys.executable,
            "-m",
            "somac",
            "serve",
            str(folder / "app.cell"),
            "-p",
            str(port),
        ]
        command += ["--database", url] if url else ["--data", str(folder / "data")]
        node = stack.enter_context(server("node", command, port, folder, limit=900))
        wait_for(lambda: is_ready(port), "the node to be ready")
        memory, stored = peak_memory(node.pid), stored_bytes(folder / "data", url)
        began = time.monotonic()
        digest = upload(port, megabytes)
        uploaded = time.monotonic()
        print(
            f"upload: {uploaded - began:.1f} s, +{(peak_memory(node.pid) - memory) / MIB:.0f} MiB"
        )
        with ThreadPoolExecutor(DOWNLOADS) as pool:
            assert set(pool.map(download, [port] * DOWNLOADS)) == {digest}
        added = (peak_memory(node.pid) - memory) / MIB
        print(
            f"{DOWNLOADS} downloads: {time.monotonic() - uploaded:.1f} s, +{added:.0f} MiB in all"
        )
        overhead = (stored_bytes(folder / "data", url) - stored) / (megabytes * MB) - 1
        print(f"stored: {overhead:+.1%}")


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]) if sys.argv[2:] else 600)
