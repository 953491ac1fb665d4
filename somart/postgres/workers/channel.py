"""The messages between a supervisor and a worker, over a pair of Unix sockets.

The supervisor sends connections: a descriptor with one byte that names its port. The end of that
stream stops the worker, so it also stops if the supervisor is killed.
"""

import socket
from contextlib import suppress

import trio

HTTP, WEBSOCKET, METRICS = b"h", b"w", b"m"

ACCEPTING, RETIRING = b"a", b"r"
"""From a worker: it takes connections, or a signal has asked it to stop."""
FAILED = b"e"
"""From a worker: it cannot start. The rest of the stream is the reason."""

Connection = tuple[bytes, socket.socket]


def socket_pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected, non-blocking sockets."""
    pair = socket.socketpair()
    for end in pair:
        end.setblocking(False)
    return pair


def send_socket(channel: socket.socket, tag: bytes, sock: socket.socket) -> bool:
    """Send a copy of a socket. Return False if the channel is full or closed."""
    try:
        socket.send_fds(channel, [tag], [sock.fileno()])
    except OSError:
        return False
    return True


def receive_socket(channel: socket.socket) -> Connection | None:
    """Return the next socket, or None at the end of the stream. Raises BlockingIOError."""
    while True:
        try:
            tag, descriptors, _, _ = socket.recv_fds(channel, 1, 1)
        except ConnectionResetError:  # the other end was closed with unread messages
            return None
        if not tag:
            return None
        if descriptors:  # the kernel drops it if this process has too many open files
            sock = socket.socket(fileno=descriptors[0])
            sock.set_inheritable(False)
            return tag, sock


async def next_streams(channel: socket.socket, most: int) -> dict[bytes, list[trio.SocketStream]]:
    """Wait for up to `most` sockets, and return them by tag, or {} at the end of the stream."""
    streams: dict[bytes, list[trio.SocketStream]] = {}
    while not streams:
        await trio.lowlevel.wait_readable(channel)
        with suppress(BlockingIOError):
            for _ in range(most):
                if (received := receive_socket(channel)) is None:
                    return streams
                streams.setdefault(received[0], []).append(stream_of(received[1]))
    return streams


def stream_of(sock: socket.socket) -> trio.SocketStream:
    return trio.SocketStream(trio.socket.from_stdlib_socket(sock))
