"""What the server process needs from the part of a node that stores data and knows its peers."""

from __future__ import annotations

import socket
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Literal, NamedTuple, Protocol

import trio

from ..http.servers.site_startup import NodeStatusSource
from ..protocols.wire.cluster_options import join_address
from .shutdown_signals import ShutdownController
from .startup_banner import display_host
lazy from ..executor.app import App
lazy from ..http.access.idempotency import IdempotencyStore
lazy from ..http.auth.credentials import Credentials
lazy from ..jobs.dispatcher import JobOwnership
lazy from ..jobs.timers import TimerGate
lazy from ..operations.access_log import ServerLog
lazy from ..operations.site import Site
lazy from ..storage.interface import AnyStore
lazy from ..txn.program import ProgramSpec
lazy from .options import ServeOptions

Listeners = list[trio.SocketListener]
ServerListeners = Sequence[trio.abc.Listener[trio.abc.Stream]]

PortKind = Literal["http", "websocket", "metrics"]

Listen = Callable[[int, str], Awaitable[Listeners]]
"""Listens on a port of a host. Raises StartupError."""


class StartupError(Exception):
    """The node cannot start. The message is shown to the user."""


class NodeContext(NamedTuple):
    """What a server process gives to its backend."""

    spec: ProgramSpec
    options: ServeOptions
    log: ServerLog
    stopper: ShutdownController
    http_port: int
    listen: Listen


class NodeBackend(Protocol):
    """A standalone node, a cluster member or PostgreSQL. Methods are in the order of use."""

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


class DatabaseStorage(NodeStatusSource, Protocol):
    """PostgreSQL under a program that runs inside another application."""

    @property
    def store(self) -> AnyStore: ...

    @property
    def idempotency(self) -> IdempotencyStore: ...

    @property
    def policy(self) -> TimerGate: ...

    async def credentials(self) -> Credentials:
        """Load credentials with which a session is valid on every node. Raises MissingSecret."""

    def running(self, app: App, is_member: bool = True) -> AbstractAsyncContextManager[None]:
        """Let handlers run during the block. Only a member is listed, and may become the leader."""

    def attach(self, site: Site) -> None:
        """Give a site's dashboard the reports of the other nodes, and the operator commands."""

    async def link_peers(self, site: Site, address: tuple[str, int] | None) -> None:
        """Exchange calls and hints with the other nodes, within `running`. Raises SomaError."""


class SupervisedWorker(ShutdownController, ABC):
    """A node's link to the supervisor of `--workers`. Only the `first` worker logs the banner."""

    first: bool

    @abstractmethod
    def port(self, kind: PortKind) -> tuple[ServerListeners, int]:
        """Return the listeners and the number of a port."""

    @abstractmethod
    def attach(self, site: Site, nursery: trio.Nursery) -> None:
        """Start to take the supervisor's connections, and to exchange the site's metrics."""

    @abstractmethod
    def fail(self, reason: str) -> None:
        """Leave the reason for a failure to the supervisor, which logs it once for all workers."""


def port_of(listeners: Listeners) -> int:
    """Return the port of a server."""
    return int(listeners[0].socket.getsockname()[1])


def advertised_address(options: ServeOptions, port: int) -> str:
    """Return the address at which other machines reach a port of this node."""
    host = options.cluster.advertise or display_host(options.host).strip("[]")
    return join_address(socket.gethostname() if host in ("0.0.0.0", "::") else host, port)
