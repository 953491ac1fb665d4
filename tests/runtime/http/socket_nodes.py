"""A node as a process, for tests that use its raw sockets."""

from __future__ import annotations

import http.client
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.support import forked

RUN = """
import sys
from somart.core.node.process import main
from tests.runtime.http.serve_cells import PROGRAM
sys.exit(main(PROGRAM, sys.argv[1:]))
"""


def said(line: str) -> str:
    """Strip the time, node and level from a log line."""
    return line.rstrip("\n").partition(": ")[2]


class RunningNode:
    """A node running as a subprocess."""

    def __init__(self, process: subprocess.Popen[str], lines: list[str]) -> None:
        self.process = process
        self.lines = lines
        self.port = int(self.line("listening on ").rpartition(":")[2])

    def line(self, start: str) -> str:
        return next(line for line in self.lines if line.startswith(start))

    def get(self, target: str) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request("GET", target)
            answer = connection.getresponse()
            return answer.status, answer.read()
        finally:
            connection.close()

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        self.process.send_signal(number)
        return self.process.wait(timeout=60)


@contextmanager
def node(
    data: Path, *options: str, program: Sequence[str] = (sys.executable, "-c", RUN)
) -> Iterator[RunningNode]:
    command = [*program, "-p", "0", "--data", str(data), *options]
    process = forked.Popen(command, stderr=subprocess.PIPE, text=True)
    assert process.stderr is not None
    try:
        lines: list[str] = []
        for line in process.stderr:
            lines.append(said(line))
            if lines[-1].startswith("websocket:"):
                break
        yield RunningNode(process, lines)
    finally:
        process.kill()
        process.wait()
        process.stderr.close()


HANDSHAKE = (
    b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
)


def read_until(client: socket.socket, mark: bytes) -> bytes:
    data = b""
    while mark not in data:
        piece = client.recv(4096)
        assert piece, data
        data += piece
    return data
