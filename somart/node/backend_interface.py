"""What the server process needs from the part of a node that stores data and knows its peers."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Protocol

import trio

from ..protocols.wire.cluster_options import join_address
from .startup_banner import display_host

if TYPE_CHECKING:
    from ..executor.app import App
    from ..http.application import NodeStatusSource, Site
    from ..http.auth.credentials import Credentials
    from ..http.idempotency import IdempotencyStore
    from ..jobs.dispatcher import JobOwnership
    from ..jobs.timers import TimerGate
    from ..storage.interface import AnyStore
    from .options import ServeOptions

Listeners = list[trio.SocketListener]


class StartupError(Exception):
    """The node cannot start. The message is shown to the user."""


class NodeBackend(Protocol):
    """The embedded engine with its bus, or PostgreSQL. Methods are listed in the order of use."""

    @property
    def store(self) -> AnyStore: ...

    @property
    def idempotency(self) -> IdempotencyStore: ...

    @property
    def name(self) -> str:
        """The name that identifies this node in its log and to its peers, after `prepare`."""

    @property
    def location(self) -> str:
        """Where the data is stored, for the banner."""

    async def prepare(self, app: App) -> str:
        """Open what the node needs besides its HTTP ports. Return the banner's line on the bus."""

    async def credentials(self) -> Credentials:
        """Load the credentials for authentication. Raises MissingSecret."""

    def status_source(self) -> NodeStatusSource: ...

    async def start(self, site: Site, nursery: trio.Nursery) -> bool:
        """Start the tasks that handlers depend on. Return whether handlers may run."""

    def gate(self) -> TimerGate | None: ...

    def job_ownership(self) -> JobOwnership | None: ...

    async def stop(self) -> None:
        """End the tasks of `start`, after the last handler."""

    def successor(self) -> ServeOptions | None:
        """Return the options of the node that replaces this one in the same process, if any."""


def port_of(listeners: Listeners) -> int:
    """Return the port of a server."""
    return int(listeners[0].socket.getsockname()[1])


def advertised_address(options: ServeOptions, port: int) -> str:
    """Return the address at which other machines reach a port of this node."""
    host = options.cluster.advertise or display_host(options.host).strip("[]")
    return join_address(socket.gethostname() if host in ("0.0.0.0", "::") else host, port)
