"""Hands out ports for servers that tests start, without giving one to two tests.

A port is chosen before its server listens, and a killed server is restarted on it. Probing alone
therefore cannot tell whether a port is taken. Instead, all test processes of a user advance one
counter, so a port is used again only after thousands of others.

As a script, this prints the result of `free_port`.
"""

import fcntl
import os
import socket
from contextlib import ExitStack

BLOCK = 3
"""A node listens on three consecutive ports: HTTP, WebSocket and the bus."""
PORTS = range(10_000, 20_000 - BLOCK, BLOCK)
"""Below the ephemeral range, so that no outgoing connection takes one."""
COUNTER = f"/tmp/soma-test-ports-{os.getuid()}"
"""Not in `TMPDIR`, which tests change."""


def _next_block():
    with open(os.open(COUNTER, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600), "r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        count = int.from_bytes(file.read(8))
        file.seek(0)
        file.write((count + 1).to_bytes(8))
    return PORTS[count % len(PORTS)]


def _is_free(first):
    with ExitStack() as stack:
        try:
            for port in range(first, first + BLOCK):
                stack.enter_context(socket.socket()).bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def free_port():
    """Return a loopback port that is free, as are the next two."""
    for _ in PORTS:
        if _is_free(port := _next_block()):
            return port
    raise OSError(f"no free ports from {PORTS.start} to {PORTS.stop}")


if __name__ == "__main__":
    print(free_port())
