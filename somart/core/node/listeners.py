"""The listening sockets of a node's ports. Opening them needs no event loop."""

import errno
import os
import socket
from contextlib import ExitStack

from ..base.system import IS_UNIX
from ..executor.job_switch import JOBS
from ..http.servers.listener_drain import admit_new_connections
from .backend_interface import StartupError
lazy from ..txn.cell import Cell
lazy from .options import ServeOptions

BACKLOG = 1024

INHERITED: dict[tuple[str, int], list[socket.socket]] = {}
"""The sockets that `soma serve --watch` keeps open across restarts, by the requested address."""


def listen(host: str, port: int, option: str = "-p") -> list[socket.socket]:
    """Listen on each address of a host. Raises StartupError, which names the port's `option`."""
    if inherited := INHERITED.get((host, port)):
        if port == 0:  # the next request for any free port is not for this one
            del INHERITED[host, port]
        for sock in inherited:
            admit_new_connections(sock)
            sock.setblocking(False)
        return [sock.dup() for sock in inherited] if port else inherited
    try:
        return _listen(host, port)
    except OSError as error:
        reason = error.strerror or os.strerror(error.errno or 0)
        if error.errno == errno.EADDRINUSE:
            reason = f"{reason} (another port: {option} {port + 10}, any free one: {option} 0)"
        raise StartupError(f"cannot start server on {host}:{port}: {reason}") from error


def listen_for_metrics(options: ServeOptions) -> list[socket.socket]:
    """Listen on `--metrics-port`, which must be set. Raises StartupError."""
    assert options.metrics_port is not None
    return listen(options.metrics_host or options.host, options.metrics_port, "--metrics-port")


def _listen(host: str, port: int) -> list[socket.socket]:
    addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    sockets = []
    with ExitStack() as undo:
        for family, kind, protocol, _, address in addresses:
            try:
                sock = undo.enter_context(socket.socket(family, kind, protocol))
            except OSError as error:
                if error.errno != errno.EAFNOSUPPORT:  # such as IPv6 in a kernel without it
                    raise
                continue
            if IS_UNIX:  # elsewhere, it would let two processes have the port
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            sock.bind(address)
            sock.listen(BACKLOG)
            sock.setblocking(False)
            sockets.append(sock)
            if port == 0:  # each further address would get a different port
                break
        if not sockets:
            raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))
        undo.pop_all()
    return sockets


def websocket_port(cell: type[Cell], options: ServeOptions) -> int | None:
    """Return the port to request for WebSocket clients, or None if the node serves none."""
    if "ws" not in cell.soma_handlers or options.jobs.role == JOBS:
        return None
    return options.port and options.port + 1
