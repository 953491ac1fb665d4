"""Nodes as subprocesses, for tests that kill them."""

from __future__ import annotations

import json
import re
import subprocess
import threading
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from tests.support import forked
from tests.support.programs import share_bytecode
from tests.support.waiting import wait_until

START_SECONDS = 60
LISTENING = re.compile(r"listening on (http://[^\s/]+)")


class Server:
    """A node on loopback. It picks a free port unless given one, and prints it in its banner."""

    def __init__(self, command: list[str], folder: Path, data: Path, port: int = 0) -> None:
        share_bytecode(folder)
        self.process = forked.Popen(
            [*command, "-p", str(port), "--data", str(data)],
            cwd=folder,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        )
        self.log: list[str] = []
        self.url = ""
        self._listening = threading.Event()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()
        if not self._listening.wait(START_SECONDS) or not self.url:
            self.kill()
            raise AssertionError("no server came up:\n" + "".join(self.log))

    def _read(self) -> None:
        assert self.process.stderr is not None
        for line in self.process.stderr:
            self.log.append(line)
            if match := LISTENING.search(line):
                self.url = match[1].replace("localhost", "127.0.0.1")
                self._listening.set()
        self._listening.set()

    def call(self, path: str, body: Any = None, method: str | None = None) -> Any:
        """Return the JSON response to a request, or (status, body) for an HTTP error."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data=data, method=method)
        try:
            with urllib.request.urlopen(request, timeout=30) as answer:
                return json.loads(answer.read())
        except urllib.error.HTTPError as error:
            return error.code, json.loads(error.read())

    def kill(self) -> None:
        """End the process with SIGKILL."""
        self.process.kill()
        self._end()

    def stop(self) -> int:
        """Send SIGTERM and return the exit code."""
        self.process.terminate()
        return self._end()

    def _end(self) -> int:
        code = self.process.wait(timeout=60)
        self._reader.join(timeout=60)
        assert self.process.stderr is not None
        self.process.stderr.close()
        return code


def bus_of(server):
    found = wait_until(lambda: re.search(r"bus: listening on :(\d+)", "".join(server.log)), "a bus")
    return f"127.0.0.1:{found[1]}"
