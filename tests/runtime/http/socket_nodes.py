"""A node as a process, for tests that use its raw sockets."""

import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.support.nodes import Node

RUN = """
import sys
from somart.core.node.process import main
from tests.runtime.http.serve_cells import PROGRAM
sys.exit(main(PROGRAM, sys.argv[1:]))
"""


def said(line: str) -> str:
    """Strip the time, node and level from a log line."""
    return line.rstrip("\n").partition(": ")[2]


@contextmanager
def node(
    data: Path, *options: str, program: Sequence[str] = (sys.executable, "-c", RUN)
) -> Iterator[Node]:
    command = [*program, "-p", "0", "--data", str(data), *options]
    with Node(command, stdout=subprocess.DEVNULL) as running:
        running.wait_for_log("websocket: ")
        yield running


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
