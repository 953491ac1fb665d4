"""A Python job converts a large upload, also while its node is killed again and again.

file_campaign.py embedded|postgres [MB] [KILLS]
"""

import hashlib
import http.client
import json
import random
import re
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from somart.core.txn.slots.file_store import CHUNK_BYTES, CHUNKS
from tests.support import forked
from tests.support.commands import SOMA
from tests.support.nodes import ServedNode
from tests.support.postgres import PostgresServer
from tests.support.waiting import wait_until

MB, MIB = 10**6, 2**20
MOST_ADDED_MIB = 100
PATIENCE_SECONDS = 600
PROGRAM = """cell Files {
    memory { files: Map<String, File> [persistent] }
    on upload(file: File) [PUT "/source", max_body("2GiB")] { files.set("source", file) }
    on begin() [POST "/begin"] {
        files.delete("result")
        later convert(files["source"] ?? fail(404, "none")) [tries forever, timeout 1h]
    }
    on convert(file: File) -> File [python("converter:convert"), outside, file_streams, effects]
    on convert_done(file: File, result: File) { files.set("result", result) }
    on download() [GET "/result"] { send_file(files["result"] ?? fail(404, "none")) }
}
"""
CONVERTER = """import os, pathlib, signal

def blocks(source):
    order = pathlib.Path("kill")
    fatal = int(order.read_text()) if order.exists() else None
    while True:
        if fatal is not None and source.tell() >= fatal:
            order.unlink()
            os.kill(os.getpid(), signal.SIGKILL)
        if not (block := source.read(100_000)):
            return
        yield block.upper()

def convert(file):
    return {**file, "content": blocks(file["content"])}
"""


class Campaign:
    """One store with one source file. `url` is that of its database, if it has one."""

    def __init__(self, stack, folder, url, megabytes):
        self._stack, self._folder, self._url = stack, folder, url
        self.size = megabytes * MB
        self._expected = hashlib.sha256()
        (folder / "soma.toml").write_text('[package]\nname = "app"\n')
        (folder / "app.cell").write_text(PROGRAM)
        (folder / "converter.py").write_text(CONVERTER)
        self._start()

    def _start(self):
        options = () if self._url else ("--data", "data")
        program = self._folder / "app.cell"
        self._node = ServedNode(self._folder, "node", self._url, *options, program=program)
        self._stack.callback(self._node.kill)
        self._node.wait_ready()

    def _send(self, method, path, body=None):
        """Return the status of a response, and the digest of its body."""
        with closing(http.client.HTTPConnection("127.0.0.1", self._node.port)) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, hashlib.file_digest(response, "sha256").digest()

    def peak_mib(self):
        status = Path(f"/proc/{self._node.process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) * 1024 / MIB

    def upload(self):
        def blocks():
            for number in range(self.size // MB):
                block = random.Random(number).randbytes(MB)
                self._expected.update(block.upper())
                yield block

        assert self._send("PUT", "/source", blocks())[0] == 200

    def convert(self):
        self._node.call("begin")
        self._check_result()

    def kill_at_byte(self, position):
        (self._node.directory / "kill").write_text(str(position))
        with suppress(OSError, http.client.HTTPException):  # the job may overtake the response
            self._node.call("begin")
        self._node.process.wait(PATIENCE_SECONDS)
        self._start()
        self._check_result()

    def kill_after(self, seconds):
        self._node.call("begin")
        threading.Timer(seconds, self._node.process.kill).start()
        self._node.process.wait(seconds + PATIENCE_SECONDS)
        self._start()
        self._check_result()

    def _check_result(self):
        """The first result that a client can see must be complete."""
        wait_until(lambda: self._send("HEAD", "/result")[0] == 200, "a result", PATIENCE_SECONDS)
        assert self._send("GET", "/result") == (200, self._expected.digest())

    def wait_for_collection(self):
        """Wait until only the chunks of the source and the result are left, and count them."""
        needed = 2 * -(-self.size // CHUNK_BYTES)
        wait_until(lambda: self._chunks() == needed, f"{needed} chunks", PATIENCE_SECONDS)
        return needed

    def _chunks(self):
        node = self._node
        source = self._url or node.bus
        command = [*SOMA, "backup", source, "-o", "backup"]
        forked.run(command, cwd=node.directory, check=True, stdout=subprocess.DEVNULL)
        with (node.directory / "backup").open("rb") as backup:
            (node.directory / "backup").unlink()
            tables = json.loads(next(backup))["tables"]
            rows = (row for row in map(json.loads, backup) if type(row) is list)
            return sum(tables[row[0]][0] == CHUNKS and row[2] is not None for row in rows)


def main(backend, megabytes=600, kills=2):
    with ExitStack() as stack:
        folder, url = Path(stack.enter_context(tempfile.TemporaryDirectory())), None
        if backend == "postgres":
            url = stack.enter_context(PostgresServer()).create_database()
        campaign = Campaign(stack, folder, url, megabytes)
        before = campaign.peak_mib()
        campaign.upload()
        began = time.monotonic()
        campaign.convert()
        seconds = time.monotonic() - began
        added = campaign.peak_mib() - before
        print(
            f"{backend}: {megabytes} MB converted in {seconds:.0f} s, +{added:.0f} MiB", flush=True
        )
        assert added <= MOST_ADDED_MIB
        campaign.kill_at_byte(campaign.size)
        for _ in range(kills - 1):
            campaign.kill_after(random.uniform(0, seconds))
        chunks = campaign.wait_for_collection()
        print(f"{kills} kills: every result is whole, and only the {chunks} needed chunks are left")


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
