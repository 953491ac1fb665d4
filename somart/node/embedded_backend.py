"""The backend of a node that stores its own data, alone or in a cluster, and listens on a bus."""

from __future__ import annotations

import json
import random
import secrets
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from ..backends.sqlite.engine import StandaloneEngine
from ..backends.sqlite.file_rewrite import rewrite_if_small
from ..cluster.bus.program_links import Links
from ..cluster.bus.server import Bus
from ..cluster.peer_errors import fetch_peer_errors
from ..cluster.single_node import NodeAddresses, StandaloneStatus, in_cluster
from ..errors import SomaError
from ..executor.admin.error_stats import TROUBLES
from ..executor.admin.node_overview import deploy_status
from ..http.application import JOIN_SECONDS, NodeStatusSource, Site
from ..http.auth.credentials import Credentials, credentials_of
from ..http.idempotency import IdempotencyStore
from ..http.log_format import split_level
from ..jobs.job_commands import JOB_COMMANDS, run_job_command
from ..protocols.wire.clocks import SystemClock
from ..protocols.wire.cluster_options import BUS_OFFSET
from ..protocols.wire.handshake import Hello
from ..protocols.wire.messages import DATA_COMMANDS, PURGE_STEPS, Command, Done, Status
from ..protocols.wire.transport_security import bus_security_of, check_bus_security
from .backend_interface import Listeners, StartupError, advertised_address, port_of
from .data_commands import run_data_command
from .member_deploy import MemberDeploy
from .options import DEFAULT_HOST, MAX_PORT, ServeOptions
from .purge import run_purge

if TYPE_CHECKING:
    from ..cluster.bootstrap import ClusterNode
    from ..executor.app import App
    from ..http.access_log import ServerLog
    from ..http.dashboard.peer_reports import QueryPeer
    from ..http.dashboard.routes import Dashboard
    from ..jobs.dispatcher import JobOwnership
    from ..jobs.timers import TimerGate
    from ..storage.interface import AnyStore
    from ..txn.program import ProgramSpec
    from .shutdown_signals import ShutdownController

_CLUSTER = "cluster: "
"""Prefix of log lines about the cluster."""

Listen = Callable[[int, str], Awaitable[Listeners]]
"""Listens on a port of a host. Raises StartupError."""


def open_data_directory(data: str | Path, cache: int) -> StandaloneEngine:
    """Return the engine of a standalone node. `soma build --backend postgres` omits this."""
    return StandaloneEngine(data, cache=cache)


class EmbeddedBackend:
    """See `NodeBackend`."""

    def __init__(
        self,
        spec: ProgramSpec,
        options: ServeOptions,
        log: ServerLog,
        stopper: ShutdownController,
        http_port: int,
        listen: Listen,
    ) -> None:
        self._spec = spec
        self._options = options
        self._log = log
        self._stopper = stopper
        self._http_port = http_port
        self._listen = listen
        self._listeners: Listeners = []
        self._addresses = NodeAddresses("", advertised_address(options, http_port))
        self._begins_anew = False
        self._running = trio.CancelScope()
        self._app: App | None = None
        self._bus: Bus
        self._dashboard: Dashboard
        self._query_member: QueryPeer
        member = self._member = self._join()
        self.store: AnyStore
        if member is None:
            self.store = self._engine = open_data_directory(options.data, options.cache)
        else:
            self.store, self._engine, log.node = member.engine, member.engine.local, member.id
        self._engine.notify = log.line
        upgrading = None if member is None else member.engine.log.has_unscoped_members
        self.idempotency = IdempotencyStore(spec, self.store, upgrading)

    def _join(self) -> ClusterNode | None:
        """Create this process's cluster node, or return None if it runs standalone."""
        if not in_cluster(self._spec, self._options):
            return None
        from ..cluster.backup import BackupError  # lazy, for faster standalone startup
        from ..cluster.bootstrap import ClusterNode
        from ..cluster.join_checks import BootError, validate_program
        from ..cluster.quorum_loss_recovery import restore_recovery_backup

        try:
            if self._options.cluster.join:  # reject `--join` for a program without `scale`
                validate_program(self._spec, self._options)
            restore_recovery_backup(self._options.data, self._log.line)
            stop = self._stopper.request
            return ClusterNode(self._spec, self._options, self._on_cluster_event, stop)
        except (BootError, BackupError, OSError) as error:
            raise StartupError(str(error)) from error

    def _on_cluster_event(self, line: str) -> None:
        """Log a cluster message, and record membership changes as node events."""
        self._log.line(line)
        line = split_level(line)[1]
        if self._app is not None and line.startswith(_CLUSTER):
            self._app.node_events.notify(line.removeprefix(_CLUSTER))

    @property
    def name(self) -> str:
        if self._member is not None:
            return self._member.id
        return self._link_name

    @property
    def _link_name(self) -> str:
        return self._options.node_id or self._addresses.bus or self._addresses.http

    @property
    def location(self) -> str:
        return str(self._engine.database_path or self._options.data / "soma.db")

    async def prepare(self, app: App) -> str:
        self._app = app
        self._listeners, line = await self._listen_for_bus()
        if self._listeners:
            bus = advertised_address(self._options, port_of(self._listeners))
            self._addresses = self._addresses._replace(bus=bus)
        self._log.node = self.name
        self._bus = self._make_bus(app)
        return line

    async def credentials(self) -> Credentials:
        options = self._options
        return credentials_of(self._spec, options.data, options.cluster.secret, log=self._log.line)

    def status_source(self) -> NodeStatusSource:
        if self._member is not None:
            return self._member
        return StandaloneStatus(self.name, self._addresses, self._engine.health_problem)

    async def start(self, site: Site, nursery: trio.Nursery) -> bool:
        member, stopper = self._member, self._stopper
        self._dashboard = site.dashboard
        if member is not None:
            site.dashboard.neighbors.query_peer = self._query_member
            peers = MemberDeploy(site.app, member, self._query_member)
            nursery.start_soon(peers.leave_timers_to_others, self._running)
        await self._load()
        nursery.start_soon(self._bus.run, self._listeners)
        if member is None:
            return True
        nursery.start_soon(member.run)
        await member.wait_ready(JOIN_SECONDS, lambda: stopper.requests > 0)
        return not (stopper.requests and member.outside())

    async def _load(self) -> None:
        """Load the stored data while health probes are already being served.

        A standalone node runs without its damaged data. A cluster member must not start, because
        its peers would send it writes that it cannot apply.
        """
        try:
            await self._engine.load()
        except MemoryError:
            raise StartupError("out of memory: make `[storage] cache` smaller") from None
        failure = self._engine.health_problem()
        if self._member is not None and failure:
            raise StartupError(f"this node cannot be a member of its cluster: {failure}")

    def gate(self) -> TimerGate | None:
        return None if self._member is None else self._member.gate()

    def job_ownership(self) -> JobOwnership | None:
        return None if self._member is None else self._member.job_ownership()

    async def stop(self) -> None:
        self._running.cancel()
        if self._member is not None:
            from ..cluster.log_purge import purge_before_stop

            await purge_before_stop(self._member)
            await self._member.leave()
        self._bus.stop()
        await rewrite_if_small(self._engine)

    def successor(self) -> ServeOptions | None:
        """See `NodeBackend.successor`.

        After recovery from quorum loss, the node founds a new cluster. A founder that lost its disk
        rejoins its old cluster and merges the writes that it accepted in the meantime.
        """
        cluster = self._options.cluster
        returning = None if self._member is None else self._member.returning
        if self._begins_anew and self._stopper.withdraw():
            cluster = replace(cluster, join=())
        elif returning is None or not returning.begun or not self._stopper.withdraw():
            return None
        elif returning.address:
            cluster = replace(cluster, join=(returning.address,), local_data="merge")
        return replace(self._options, port=self._http_port, cluster=cluster)

    # --- the bus ----------------------------------------------------------------------------------

    async def _listen_for_bus(self) -> tuple[Listeners, str]:
        """Return the bus listeners and their banner line. A standalone node can run without."""
        cluster, needed = self._options.cluster, self._member is not None
        port = 0 if self._options.port == 0 else self._http_port + BUS_OFFSET
        if port > MAX_PORT:
            return [], f"bus: off, {port} is not a valid port"
        host, secured = self._options.host, cluster.tls is not None
        unsafe = check_bus_security(host, cluster.secret, secured, cluster.insecure)
        if unsafe is not None and needed:
            raise StartupError(unsafe)
        try:
            listeners = await self._listen(port, host if unsafe is None else DEFAULT_HOST)
        except StartupError as error:
            if needed:
                raise
            return [], f"bus: off, {error}"
        limited = "" if unsafe is None else " loopback only: no secret or TLS is configured"
        return listeners, f"bus: listening on :{port_of(listeners)}{limited}"

    def _make_bus(self, app: App) -> Bus:
        options = self._options
        protection = bus_security_of(options.cluster)
        addresses, name = self._addresses, self._link_name
        instance = f"{name}-{secrets.token_hex(8)}"
        rng = random.Random(instance)
        config = options.cluster.config
        me = Hello("link", name, instance, addresses.bus, addresses.http)
        app.links = Links(
            app, me, config=config, protection=protection, rng=rng, log=self._log.line
        )
        self._query_member = partial(fetch_peer_errors, protection, config)
        member = self._member
        if member is not None:
            member.attach(addresses, app.events)
        bus = Bus(
            me if member is None else member.hello(addresses),
            config=config,
            protection=protection,
            clock=SystemClock(),
            rng=rng,
            log=self._log.line,
            fault=self._log.fault,
            links=app.links,
            core=None if member is None else member.driver,
            cluster_identity=None if member is None else member.cluster_identity,
            concealed=_always_false if member is None else member.is_redacted,
            status=lambda: json.dumps(
                {**self.status_source().status(), "deploy": deploy_status(app)}
            ),
            command=partial(self._run_admin_command, app),
            backup=partial(self._backup, name),
        )
        if member is not None:
            app.node = member.id
            member.run_with(bus)
        return bus

    async def _backup(self, node: str) -> Iterator[bytes]:
        """Take an online backup. Its modules load in a thread, so requests are not blocked."""
        for module in ("..cluster.backup", "..cluster.online_backup"):
            await trio.to_thread.run_sync(import_module, module, __package__)
        from ..cluster.backup import standalone_backup
        from ..cluster.online_backup import member_backup

        if self._member is None:
            return await standalone_backup(self._spec, self._engine, node)
        return await member_backup(self._spec, self._member)

    async def _run_admin_command(self, app: App, wanted: Command) -> Done | Status:
        """Execute an operator's command."""
        if wanted.name == TROUBLES:
            return Status(self._dashboard.error_report())
        if wanted.name in JOB_COMMANDS:
            return await run_job_command(app, wanted)
        if wanted.name in DATA_COMMANDS:
            return await run_data_command(app, wanted, self._log.line)
        if wanted.name in PURGE_STEPS:
            return await run_purge(app, wanted, self.idempotency, self._engine, self._member)
        if self._member is None:
            return Done("this node is not part of a cluster", True)
        from ..cluster.quorum_loss_recovery import RECOVER

        if wanted.name == RECOVER:
            return await self._recover(self._member, wanted.member)
        return await self._member.command(wanted)

    async def _recover(self, member: ClusterNode, lost: str) -> Done:
        """Restart without a quorum at an operator's request.

        See `cluster/quorum_loss_recovery.py`.
        """
        from ..cluster.online_backup import recovery_backup
        from ..cluster.quorum_loss_recovery import recovery_rejection_reason, write_recovery_backup

        problem = recovery_rejection_reason(member.status(), filter(None, lost.split(",")))
        if problem:
            return Done(problem, True)
        try:
            parts = await recovery_backup(self._spec, member, self._log.line)
            await write_recovery_backup(parts, self._options.data)
        except (SomaError, OSError) as error:
            return Done(f"nothing was changed: {error}; retry, or restart the node", True)
        self._log.line(f"warning: cluster: recovering without {lost}, which are permanently lost")
        self._begins_anew = True
        member.stop()
        return Done(
            f"'{member.id}' is restarting the cluster without {lost}; see /__soma/ready and its log"
        )


def _always_false(_table: str) -> bool:
    return False
