"""The bus of a node with a data directory, alone or in a cluster: its port, links and commands."""

import json
import random
import secrets
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import NamedTuple

lazy import trio

from ..core.bus.operator_key import OperatorKey
from ..core.bus.program_links import Links
from ..core.bus.server import Bus, BusDriver, BusIdentity
from ..core.jobs.job_commands import JOB_COMMANDS, run_job_command
from ..core.node.backend_interface import (
    Listeners,
    NodeContext,
    StartupError,
    advertised_address,
    port_of,
)
from ..core.node.data_commands import run_data_command
from ..core.node.options import DEFAULT_HOST, MAX_PORT
from ..core.node.single_node import NodeAddresses
from ..core.operations.last_backup import record_backup
from ..core.operations.status.error_stats import TROUBLES
from ..core.operations.status.node_overview import deploy_status
from ..core.protocols.wire.clocks import SystemClock
from ..core.protocols.wire.cluster_options import BUS_OFFSET, join_address
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.messages import BACKED_UP, DATA_COMMANDS, Command, Done, Status
from ..core.protocols.wire.transport_security import bus_security_of, check_bus_security
lazy from ..core.executor.app import App
lazy from ..core.operations.dashboard.routes import Dashboard
lazy from ..core.operations.site import Site

_TO_BE_JOINED = (
    "before other machines can join, give all nodes --cluster-secret-file FILE, or --tls-cert, "
    "--tls-key and --tls-ca"
)


class OperatorServices(NamedTuple):
    """What a backend does for operators. `command` gets the commands that depend on the backend."""

    status: Callable[[], dict[str, object]]
    command: Callable[[Command], Awaitable[Done | Status]]
    backup: Callable[[], Awaitable[Iterator[bytes]]]


class BusMember(NamedTuple):
    """What a cluster member adds to its bus. See `Bus`."""

    hello: Hello
    driver: BusDriver | None
    identity: BusIdentity | None
    is_redacted: Callable[[str], bool]


class BusHost:
    """Call `listen`, `open` and `start` in this order."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._listeners: Listeners = []
        self.addresses = NodeAddresses("", advertised_address(context.options, context.http_port))
        self.protection = bus_security_of(context.options.cluster)
        self.bus: Bus
        self._dashboard: Dashboard

    @property
    def name(self) -> str:
        """The name by which linked programs know this node."""
        return self._context.options.node_id or self.addresses.bus or self.addresses.http

    async def listen(self, is_member: bool = False, has_peers: bool = False) -> str:
        """Open the port and return the banner's line. Raises StartupError.

        Only a cluster member needs the port. An unprotected bus stays on loopback, which is an
        error if the node has peers.
        """
        options = self._context.options
        cluster = options.cluster
        port = 0 if options.port == 0 else self._context.http_port + BUS_OFFSET
        if port > MAX_PORT:
            return f"bus: off, {port} is not a valid port"
        has_tls = cluster.tls is not None
        unsafe = check_bus_security(options.host, cluster.secret, has_tls, cluster.insecure)
        if unsafe is not None and has_peers:
            raise StartupError(unsafe)
        try:
            host = options.host if unsafe is None else DEFAULT_HOST
            self._listeners = await self._context.listen(port, host)
        except StartupError as error:
            if is_member:
                raise
            return f"bus: off, {error}"
        port = port_of(self._listeners)
        address, line = advertised_address(options, port), f"bus: listening on :{port}"
        if unsafe is not None:
            line += " loopback only: no secret or TLS is configured"
            if is_member:  # a local node that joins must be able to dial it
                address, line = join_address(host, port), f"{line}; {_TO_BE_JOINED}"
        self.addresses = self.addresses._replace(bus=address)
        return line

    def open(self, app: App, services: OperatorServices, member: BusMember | None = None) -> None:
        """Create the bus, and the app's links to other programs."""
        config, protection = self._context.options.cluster.config, self.protection
        log, folder = self._context.log, self._context.options.data
        instance = f"{self.name}-{secrets.token_hex(8)}"
        rng = random.Random(instance)
        me = Hello("link", self.name, instance, self.addresses.bus, self.addresses.http)
        app.links = Links(app, me, config=config, protection=protection, rng=rng, log=log.line)
        app.serves_backups = True
        member = member or BusMember(me, None, None, lambda _table: False)
        self.bus = Bus(
            member.hello,
            config=config,
            protection=protection,
            clock=SystemClock(),
            rng=rng,
            log=log.line,
            fault=log.fault,
            links=app.links,
            core=member.driver,
            cluster_identity=member.identity,
            concealed=member.is_redacted,
            status=lambda: json.dumps({**services.status(), "deploy": deploy_status(app)}),
            command=partial(self._run_command, app, services),
            backup=services.backup,
            operator_key=None if protection.authenticates else OperatorKey(folder),
        )

    def start(self, site: Site, nursery: trio.Nursery) -> None:
        """Accept connections until `bus.stop()`."""
        self._dashboard = site.dashboard
        nursery.start_soon(self.bus.run, self._listeners)

    async def _run_command(
        self, app: App, services: OperatorServices, command: Command
    ) -> Done | Status:
        if command.name == TROUBLES:
            return Status(self._dashboard.error_report())
        if command.name == BACKED_UP:
            try:
                record_backup(app)
            except OSError as error:
                self._context.log.line(f"warning: cannot record the time of a backup: {error}")
            return Done("")
        if command.name in JOB_COMMANDS:
            return await run_job_command(app, command)
        if command.name in DATA_COMMANDS:
            return await run_data_command(app, command, self._context.log.line)
        return await services.command(command)
