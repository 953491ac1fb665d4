"""Runs an etcd member on loopback, with a time limit."""

import shutil
import signal
import subprocess
from base64 import b64decode, b64encode

import httpx
import pytest

from tests.support.ports import free_port
from tests.support.processes import Process
from tests.support.waiting import wait_until

needs_etcd = pytest.mark.skipif(
    shutil.which("etcd") is None,
    reason="no `etcd` on this machine (Debian: apt-get install etcd-server)",
)


def encoded(text):
    return b64encode(text.encode()).decode()


class EtcdServer(Process):
    """A cluster of one member. With `tls`, a client's SSL context, it serves HTTPS."""

    def __init__(self, folder, *options, tls=None):
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{free_port()}"
        peer = f"http://127.0.0.1:{free_port()}"
        command = ["timeout", "-k", "1", "240", "etcd", "--data-dir", str(folder / "etcd")]
        command += ["--listen-client-urls", self.url, "--advertise-client-urls", self.url]
        command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        command += ["--initial-cluster", f"default={peer}", "--election-timeout", "500"]
        command += ["--logger", "zap", "--log-level", "error", *map(str, options)]
        super().__init__(command, "etcd")
        self._client = httpx.Client(base_url=self.url, verify=tls or True, trust_env=False)
        wait_until(self._is_healthy, lambda: f"etcd is healthy\n{self.log}")

    def launch(self, command, **options):
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self):
        """End the member. `timeout` passes SIGTERM on, but could not do so with SIGKILL."""
        self._client.close()
        if self.is_running():
            self.stop(by=signal.SIGTERM)

    def _is_healthy(self):
        assert self.is_running(), self.log
        try:
            return self._client.get("/health").json()["health"] == "true"
        except httpx.TransportError:
            return False

    def call(self, path, **message):
        return self._client.post(f"/v3/{path}", json=message).raise_for_status().json()

    def put(self, key, value):
        self.call("kv/put", key=encoded(key), value=encoded(value))

    def pairs(self):
        """Return all keys and values in the order of their creation, which is that of a log."""
        stored = self.call("kv/range", key=encoded("\0"), range_end=encoded("\0")).get("kvs", [])
        stored.sort(key=lambda pair: int(pair["create_revision"]))
        return [
            [b64decode(pair["key"]).decode(), b64decode(pair.get("value", "")).decode()]
            for pair in stored
        ]
