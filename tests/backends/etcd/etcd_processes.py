"""Nodes on etcd as real processes."""

from __future__ import annotations

import http.client
import json
import os
import re
import signal
import subprocess
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.support.commands import SOMA

_PAUSE = threading.Event()  # never set

MANIFEST = """
[package]
name = "pricing"

[cluster]
engine = "etcd"
etcd_prefix = "/soma/processes/"
"""


class Served:
    """`soma serve` of a folder's `app.cell` as a process."""

    def __init__(self, folder: Path, name: str, endpoints: tuple[str, ...], *options: str) -> None:
        self._log = folder / f"{name}.log"
        command = ["timeout", "-k", "1", "60", *SOMA, "serve", "app.cell"]
        command += ["-p", "0", "--data", name, "--node-id", name, *options]
        environment = {**os.environ, "SOMA_ETCD_ENDPOINTS": ",".join(endpoints)}
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(
                command,
                cwd=folder,
                env=environment,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.port = self._wait()

    @property
    def log(self) -> str:
        return self._log.read_text("utf-8")

    def _wait(self) -> int:
        for _ in range(1_000):
            text = self.log
            found = re.search(r"listening on http://localhost:(\d+)", text)
            if found:
                self.port = int(found[1])
                with suppress(OSError):
                    if self.get("/__soma/ready")[0] == 200:
                        return self.port
            assert self._process.poll() is None, text
            _PAUSE.wait(0.02)
        raise AssertionError(text)

    def get(self, path: str) -> tuple[int, Any]:
        return self._request("GET", path, None)

    def call(self, handler: str, **args: Any) -> tuple[int, Any]:
        return self._request("POST", f"/{handler}", json.dumps(args))

    def repeat(self, key: str, handler: str, **args: Any) -> tuple[int, Any]:
        return self._request("POST", f"/{handler}", json.dumps(args), {"Idempotency-Key": key})

    def _request(
        self, method: str, path: str, body: str | None, headers: dict[str, str] | None = None
    ) -> tuple[int, Any]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=10)
        try:
            connection.request(method, path, body, headers or {})
            answer = connection.getresponse()
            text = answer.read()
            return answer.status, json.loads(text) if text[:1] in b"{[" else text
        finally:
            connection.close()

    def kill(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait(60)
