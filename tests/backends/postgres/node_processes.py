"""Runs `soma serve` on PostgreSQL in real processes."""

from __future__ import annotations

import http.client
import json
import os
import re
import sys
from pathlib import Path

from tests.support import forked
from tests.support.waiting import wait_until

STOREFRONT = Path(__file__).with_name("storefront.cell")


class NodeProcess:
    """A node on a free port, in an empty directory of its own. Use it as a context manager."""

    def __init__(self, folder, name, url, *options, program=STOREFRONT, command=None):
        self.name = name
        self.directory = folder / name
        self.directory.mkdir(exist_ok=True)
        self._log = folder / f"{name}.log"
        self._place = {
            "cwd": self.directory,
            "env": os.environ | ({"SOMA_DATABASE_URL": url} if url else {}),
        }
        command = command or ["-m", "somac", "serve", str(program)]
        with self._log.open("wb") as log:
            self.process = forked.Popen(
                [sys.executable, *command, "-p", "0", "--quiet", "--node-id", name, *options],
                stdout=log,
                stderr=log,
                **self._place,
            )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        print(f"--- {self.name}\n{self.log}")

    @property
    def log(self):
        return self._log.read_text("utf-8")

    def wait_for_log(self, pattern):
        def found():
            has_ended = self.process.poll() is not None
            match = re.search(pattern, self.log)
            assert match or not has_ended, self.log
            return match

        return wait_until(found, f"{self.name} logs {pattern}")

    @property
    def port(self):
        return int(self.wait_for_log(r"listening on http://localhost:(\d+)")[1])

    @property
    def address(self):
        return f"127.0.0.1:{self.port}"

    def ready(self):
        wait_until(lambda: self.request("GET", "/__soma/ready")[0] == 200, f"{self.name} is ready")
        return self

    def request(self, method, path, body=None, headers=None):
        """Return the status, the decoded body and the headers of a response."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        try:
            data = None if body is None else json.dumps(body)
            connection.request(method, path, data, headers or {})
            response = connection.getresponse()
            text = response.read().decode()
            is_json = response.headers.get_content_type() == "application/json"
            return response.status, json.loads(text) if is_json else text, response.headers
        finally:
            connection.close()

    def get(self, path):
        status, body, _ = self.request("GET", path)
        assert status == 200, body
        return body

    def call(self, handler, **arguments):
        status, body, _ = self.request("POST", f"/{handler}", arguments)
        assert status == 200, body
        return body["result"] if isinstance(body, dict) and "result" in body else body

    def leader(self):
        return self.get("/__soma/cluster")["leader"]

    def run_beside(self, *arguments):
        """Run Python in this node's directory and on its database, and return the output."""
        done = forked.run(
            [sys.executable, *arguments], capture_output=True, text=True, timeout=60, **self._place
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def stop(self):
        self.process.terminate()
        return self.process.wait(60)

    def kill(self):
        self.process.kill()
        self.process.wait()
