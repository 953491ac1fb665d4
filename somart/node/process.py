"""The server process that `soma serve` and generated packages start."""

from __future__ import annotations

import errno
import json
import os
import random
import resource
import secrets
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import redirect_stdout, suppress
from dataclasses import replace
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from ..backends.sqlite.disk_health import is_disk_full
from ..backends.sqlite.engine import StandaloneEngine
from ..base.build_certificate import mismatch
from ..base.gc_tuning import tuned_gc
from ..base.standard_streams import replace_closed_streams
from ..base.thread_stacks import recursion_limit
from ..cluster.bus.program_links import Links
from ..cluster.bus.server import Bus
from ..cluster.peer_errors import fetch_peer_errors
from ..cluster.single_node import NodeAddresses, StandaloneStatus, in_cluster
from ..errors import SomaError
from ..executor.admin.error_stats import TROUBLES
from ..executor.app import App
from ..http.access_log import LogFile, ServerLog, printable
from ..http.application import JOIN_SECONDS, NodeStatusSource, Site, SiteOptions, served_cell
from ..http.auth.credentials import Credentials, credentials_of
from ..http.auth.secrets import MissingSecret
from ..http.dashboard.peer_reports import Ask
from ..http.dashboard.routes import Dashboard
from ..http.idempotency import IdempotencyStore
from ..http.routing import start_hook
from ..http.server import HttpServer
from ..jobs.dispatcher import JobDispatcher
from ..jobs.job_admin import DROP, LIST, RETRY, drop, list_jobs, retry_jobs
from ..jobs.timers import run_timers
from ..protocols.wire.clocks import SystemClock
from ..protocols.wire.cluster_options import BUS_OFFSET, join_address
from ..protocols.wire.handshake import Hello
from ..protocols.wire.messages import Command, Done, Status
from ..protocols.wire.transport_security import (
    BusSecurityError,
    bus_security_of,
    check_bus_security,
)
from ..storage.interface import Store
from .options import DEFAULT_HOST, MAX_PORT, ServeOptions, make_parser, options_of
from .otel_exporter import telemetry_of
from .shutdown_signals import ShutdownController, SignalHandlers, run_on_deep_stack
from .startup_banner import banner, display_host

if TYPE_CHECKING:
    from ..cluster.bootstrap import ClusterNode
    from ..txn.cell import Cell
    from ..txn.program import ProgramSpec

ROOM_SECONDS = 1.0
"""Interval between checks for free space on a full disk."""

_CLUSTER = "cluster: "
"""Prefix of log lines about the cluster."""

Listeners = list[trio.SocketListener]


UNVERIFIED_HELP = "start although the package is not what its certificate says"


class StartupError(Exception):
    """The node cannot start. The message is shown to the user."""


def main(
    spec: ProgramSpec,
    argv: Sequence[str],
    *,
    prog: str | None = None,
    static_root: Path | None = None,
    built: bool = False,
) -> int:
    """Run a generated package's command line. Return 0, 1 on failure, or 2 on a usage error.

    `static_root` is the `static/` directory of a program that is not a package on disk. A `built`
    package starts only if it matches its certificate, or with `--unverified`.
    """
    replace_closed_streams()
    parser = make_parser(prog or spec.package or spec.name, spec.manifest.description or None)
    parser.add_argument("--version", action="version", version=spec.manifest.version)
    if built:
        parser.add_argument("--unverified", action="store_true", help=UNVERIFIED_HELP)
    try:
        root = static_root or (spec.folder and spec.folder / "static")
        found = parser.parse_args(argv)
        options = options_of(parser, found, root, spec.manifest)
    except SystemExit as leaving:  # argparse has already printed the reason
        return leaving.code if isinstance(leaving.code, int) else 2
    if built and not _matches_certificate(spec, options, found.unverified):
        return 1
    return serve_program(spec, options)


def _matches_certificate(spec: ProgramSpec, options: ServeOptions, unverified: bool) -> bool:
    """Return whether a built package may start, and log any mismatch with its certificate."""
    folder = spec.folder
    wrong = f"package '{spec.package}' is not loaded" if folder is None else mismatch(folder)
    if wrong is None:
        return True
    log = _log_of(options)
    if log is None:
        return False
    if unverified:
        log.line(f"warning: {wrong}; its proofs may not hold")
    else:
        log.line(f"error: {wrong}; run `soma build` again, or start with --unverified")
    log.close()
    return unverified


def serve_program(spec: ProgramSpec, options: ServeOptions) -> int:
    """Serve until SIGTERM or SIGINT, finish in-flight requests, and return the exit code.

    The event loop runs in a thread with a large stack while the calling thread waits for signals. A
    second signal ends the grace period.
    """
    log = _log_of(options)
    if log is None:
        return 1
    _allow_open_files(options.limits.connections)
    stopper = ShutdownController()
    outcome: list[int] = []
    failure: list[BaseException] = []

    def body() -> None:
        limit = sys.getrecursionlimit()
        sys.setrecursionlimit(max(recursion_limit(), limit))
        try:
            with tuned_gc():
                outcome.append(trio.run(_run_node, spec, options, stopper, log))
        except BaseException as error:
            failure.append(error)
        finally:
            sys.setrecursionlimit(limit)  # the limit is global; other stacks are smaller

    signals = SignalHandlers(stopper, log.reopen, options.log_file is not None)
    with signals, redirect_stdout(log.output(sys.stdout)):
        run_on_deep_stack(body)
    log.close()
    if failure:
        raise failure[0]
    return outcome[0]


def _allow_open_files(connections: int) -> None:
    """Raise the soft limit, so that full HTTP and WebSocket ports leave descriptors for probes,
    the data directory and the bus."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 4 * connections if hard == resource.RLIM_INFINITY else min(4 * connections, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def _log_of(options: ServeOptions) -> ServerLog | None:
    """Open the configured log. If its file cannot be opened, print an error and return None."""
    file = options.log_file
    try:
        stream = None if file is None else LogFile(file)
    except OSError as error:
        ServerLog(form=options.log_format).line(f"error: cannot write '{file}': {error.strerror}")
        return None
    log = ServerLog(options.log_requests, options.verbose, stream, options.log_format)
    log.node = options.node_id or log.node
    return log


async def _run_node(
    spec: ProgramSpec, options: ServeOptions, stopper: ShutdownController, log: ServerLog
) -> int:
    try:
        node: ServerNode | None = ServerNode(spec, options, log)
        while node is not None:
            await node.run(stopper)
            node = node.successor(stopper)
    except (StartupError, SomaError) as error:
        log.line(f"error: {error}")
        return 1
    return 0


class ServerNode:
    """A program with its storage engine, timers and servers. `run` may raise StartupError."""

    def __init__(self, spec: ProgramSpec, options: ServeOptions, log: ServerLog) -> None:
        cell = served_cell(spec)
        if cell is None:
            raise StartupError("no cell found")
        self._spec = spec
        self._cell: type[Cell] = cell
        self._options = options
        self._log = log
        self.http_port = 0
        self.socket_port: int | None = None
        self.bus_port: int | None = None
        self._member: ClusterNode | None = None
        self._answers: IdempotencyStore | None = None
        self._begins_anew = False
        self._engine: StandaloneEngine
        self._app: App | None = None
        self._dashboard: Dashboard
        self._ask_member: Ask

    def _join(self, stopper: ShutdownController) -> ClusterNode | None:
        """Create this process's cluster node, or return None if it runs standalone."""
        if not in_cluster(self._spec, self._options):
            return None
        from ..cluster.backup import BackupError  # lazy, for faster standalone startup
        from ..cluster.bootstrap import ClusterNode
        from ..cluster.join_checks import BootError, validate_program
        from ..cluster.quorum_loss_recovery import restore_recovery_backup

        try:
            restore_recovery_backup(self._options.data, self._log.line)
            if self._options.cluster.join:  # reject `--join` for a program without `scale`
                validate_program(self._spec, self._options)
            return ClusterNode(self._spec, self._options, self._on_cluster_event, stopper.request)
        except (BootError, BackupError, OSError) as error:
            raise StartupError(str(error)) from error

    def _on_cluster_event(self, line: str) -> None:
        """Log a cluster message, and record membership changes as node events."""
        self._log.line(line)
        if self._app is not None and line.startswith(_CLUSTER):
            self._app.news.tell(line.removeprefix(_CLUSTER))

    def successor(self, stopper: ShutdownController) -> ServerNode | None:
        """Return the node that replaces this stopped one in the same process, if any.

        After recovery from quorum loss, it founds a new cluster. A founder that lost its disk
        rejoins its old cluster and merges the writes that it accepted in the meantime.
        """
        if self._begins_anew and stopper.withdraw():
            alone = replace(self._options.cluster, join=())
            options = replace(self._options, port=self.http_port, cluster=alone)
            return ServerNode(self._spec, options, self._log)
        returning = None if self._member is None else self._member.returning
        if returning is None or not returning.begun or not stopper.withdraw():
            return None
        cluster = self._options.cluster
        if returning.address:
            cluster = replace(cluster, join=(returning.address,), local_data="merge")
        options = replace(self._options, port=self.http_port, cluster=cluster)
        return ServerNode(self._spec, options, self._log)

    async def run(self, stopper: ShutdownController) -> None:
        """Start the node, serve, and shut down without dropping a response."""
        http_listeners = await self._listen(self._options.port)
        self.http_port = _port_of(http_listeners)
        self._member = self._join(stopper)
        if self._member is not None:
            self._log.node = self._member.id
        engine: Store
        if self._member is None:
            engine = self._engine = StandaloneEngine(self._options.data, cache=self._options.cache)
        else:
            engine, self._engine = self._member.engine, self._member.engine.local
        self._engine.tell = self._log.line
        upgrading = None if self._member is None else self._member.engine.log.has_unscoped_members
        self._answers = IdempotencyStore(self._spec, engine, upgrading)
        app = self._app = await self._open_app(engine, stopper)
        app.calls.ports.add(self.http_port)
        try:
            await self._serve(app, http_listeners, stopper)
        except BaseExceptionGroup as group:
            raise _start_failure(group) or group from None
        finally:
            for listener in http_listeners:
                await listener.aclose()
            app.close()

    async def _open_app(self, engine: Store, stopper: ShutdownController) -> App:
        """Create the app. If that needs a write and the disk is full, wait for free space."""
        told = False
        while True:
            try:
                return (self._spec.app_class or App)(self._spec, engine)
            except SomaError as error:
                if not is_disk_full(error):
                    raise
                if not told:
                    self._log.line(f"waiting until there is room: {error}")
                told = True
            with trio.move_on_after(ROOM_SECONDS):
                await stopper.wait(1)
                raise StartupError("stopped before there was room on the disk")

    async def _serve(
        self, app: App, http_listeners: Listeners, stopper: ShutdownController
    ) -> None:
        socket_listeners = await self._listen_for_sockets()
        bus_listeners, bus_line = await self._listen_for_bus()
        self._log.node = self._name()
        bus = self._bus(app, bus_listeners)
        site = self._site(app)
        self._dashboard = site.dashboard
        if self._member is not None:
            site.dashboard.neighbors.ask = self._ask_member
        server = HttpServer(site, self._options.limits)
        banner(self._log, app, self._cell, self._options, self.http_port)
        self._log.line(bus_line)
        async with trio.open_nursery() as serving:
            serving.start_soon(self._end_now, stopper, serving.cancel_scope)
            telemetry = telemetry_of(self._spec, self._name(), self._log.line)
            if telemetry is not None:
                serving.start_soon(telemetry.run, site.metrics)
            async with trio.open_nursery() as servers:
                async with trio.open_nursery() as clients:  # the bus must outlive the clients
                    clients.start_soon(server.serve, http_listeners)
                    await self._load()
                    servers.start_soon(bus.run, bus_listeners)
                    if self._member is not None:
                        servers.start_soon(self._member.run)
                        await self._member.wait_ready(JOIN_SECONDS, lambda: stopper.requests > 0)
                    stop_calls = stop_sockets = _noop_stop
                    if self._member is None or not (stopper.requests and self._member.outside()):
                        await self._initialise(app)
                        for address in self._spec.manifest.peers.values():
                            bus.link(address)
                        stop_sockets = await self._start_sockets(site, clients, socket_listeners)
                        stop_calls = self._start_jobs(app, clients)
                        await self._open(app, site, stopper)
                    self._log.line("stopping")
                    stop_calls()
                    site.stop()
                    server.stop()
                    stop_sockets()
                    app.events.close()
                if self._member is not None:
                    await self._member.leave()
                bus.stop()
            serving.cancel_scope.cancel()

    async def _load(self) -> None:
        """Load the stored data while health probes are already being served.

        A standalone node runs without its damaged data. A cluster member must not start, because
        its peers would send it writes that it cannot apply.
        """
        try:
            await self._engine.load()
        except MemoryError:
            raise StartupError("out of memory: make `[storage] cache` smaller") from None
        trouble = self._engine.health_problem()
        if self._member is not None and trouble:
            raise StartupError(f"this node cannot be a member of its cluster: {trouble}")

    async def _open(self, app: App, site: Site, stopper: ShutdownController) -> None:
        """Run timers and accept requests until shutdown is requested."""
        async with trio.open_nursery() as timers:
            gate = None if self._member is None else self._member.gate()
            timers.start_soon(run_timers, app, self._log.line, gate)
            site.open()
            await stopper.wait(1)
            timers.cancel_scope.cancel()

    def _start_jobs(self, app: App, nursery: trio.Nursery) -> Callable[[], None]:
        """Start the job dispatcher if the program has jobs, and return a function to stop it."""
        if not app.outboxes:
            return _noop_stop
        job_owner = None if self._member is None else self._member.job_ownership()
        calls = JobDispatcher(
            app, self._log.line, self._options.limits.grace_seconds, job_owner=job_owner
        )
        nursery.start_soon(calls.run)
        return calls.stop

    def _credentials(self) -> Credentials:
        """Load the credentials for authentication. Sessions are valid across a cluster."""
        try:
            return credentials_of(
                self._spec, self._options.data, self._options.cluster.secret, log=self._log.line
            )
        except MissingSecret as error:
            raise StartupError(str(error)) from error

    def _site(self, app: App) -> Site:
        options = SiteOptions(
            credentials=self._credentials(),
            static_root=self._options.static_root,
            cors=tuple(self._spec.manifest.cors),
            page_everywhere=self._options.dashboard_everywhere,
            limits=self._options.limits,
        )
        return Site(app, self._cell, options, self._log, self._node_status(), self._answers)

    def _node_status(self) -> NodeStatusSource:
        if self._member is not None:
            return self._member
        addresses = self._addresses(self.bus_port is not None)
        return StandaloneStatus(self._name(), addresses, self._engine.health_problem)

    def _name(self) -> str:
        """Return the name that identifies this node in its log and to its peers."""
        if self._member is not None:
            return self._member.id
        addresses = self._addresses(self.bus_port is not None)
        return self._options.node_id or addresses.bus or addresses.http

    async def _end_now(self, stopper: ShutdownController, scope: trio.CancelScope) -> None:
        await stopper.wait(2)
        scope.cancel()

    async def _initialise(self, app: App) -> None:
        """Call `on init()`, or else `on start()`. An error is logged and startup continues."""
        with suppress(SomaError):  # skip the startup event if the disk is full
            await app.run(app.top_level[0], False, app.news.begin)
        name = start_hook(self._cell.soma_handlers)
        if name is None:
            return
        try:
            await app.invoke(self._cell.soma_name, name, [])
        except SomaError as error:
            self._log.line(f"init: {name} failed: {printable(str(error))}")
        else:
            self._log.line(f"init: {name} executed")

    # --- listening -------------------------------------------------------------------------------

    async def _listen(self, port: int, host: str | None = None) -> Listeners:
        host = host or self._options.host
        try:
            listeners = await trio.open_tcp_listeners(port, host=host, backlog=1024)
        except OSError as error:
            reason = error.strerror or os.strerror(error.errno or 0)
            if error.errno == errno.EADDRINUSE:
                reason = f"{reason} (another port: -p {port + 10}, any free one: -p 0)"
            raise StartupError(f"cannot start server on {host}:{port}: {reason}") from error
        if port == 0:  # each address of the host got a different port, so keep only one
            for listener in listeners[1:]:
                await listener.aclose()
            del listeners[1:]
        return listeners

    async def _listen_for_sockets(self) -> Listeners:
        if "ws" not in self._cell.soma_handlers:
            return []
        port = 0 if self._options.port == 0 else self.http_port + 1
        if port > MAX_PORT:
            self._log.line(f"websocket: off, {port} is no port")
            return []
        listeners = await self._listen(port)
        self.socket_port = _port_of(listeners)
        return listeners

    async def _listen_for_bus(self) -> tuple[Listeners, str]:
        """Return the bus listeners and their banner line. A standalone node can run without."""
        cluster, needed = self._options.cluster, self._member is not None
        port = 0 if self._options.port == 0 else self.http_port + BUS_OFFSET
        if port > MAX_PORT:
            return [], f"bus: off, {port} is no port"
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
        self.bus_port = _port_of(listeners)
        limited = "" if unsafe is None else " for this machine only: it has neither secret nor TLS"
        return listeners, f"bus: listening on :{self.bus_port}{limited}"

    def _bus(self, app: App, listeners: Listeners) -> Bus:
        options = self._options
        try:
            protection = bus_security_of(options.cluster)
        except BusSecurityError as error:
            raise StartupError(str(error)) from error
        addresses = self._addresses(bool(listeners))
        name = options.node_id or addresses.bus or addresses.http
        instance = f"{name}-{secrets.token_hex(8)}"
        rng = random.Random(instance)
        config = options.cluster.config
        me = Hello("link", name, instance, addresses.bus, addresses.http)
        app.links = Links(
            app, me, config=config, protection=protection, rng=rng, log=self._log.line
        )
        self._ask_member = partial(fetch_peer_errors, protection, config)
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
            status=lambda: json.dumps(self._node_status().status()),
            command=partial(self._run_admin_command, app),
            backup=partial(self._backup, name),
        )
        if member is not None:
            app.node = member.id
            member.run_with(bus)
        return bus

    async def _backup(self, node: str) -> Iterator[bytes]:
        """Take an online backup. Its modules load in a thread, so requests are not blocked."""
        await trio.to_thread.run_sync(import_module, "..cluster.online_backup", __package__)
        from ..cluster.online_backup import member_backup, standalone_backup

        if self._member is None:
            return await standalone_backup(self._spec, self._engine, node)
        return await member_backup(self._spec, self._member)

    async def _run_admin_command(self, app: App, wanted: Command) -> Done | Status:
        """Execute an operator's command."""
        if wanted.name == TROUBLES:
            return Status(self._dashboard.troubles())
        if wanted.name == LIST:
            try:
                return Status(json.dumps(await list_jobs(app)))
            except SomaError as error:
                return Done(str(error), True)
        if wanted.name in (RETRY, DROP):
            change, done = (
                (retry_jobs, "tried again") if wanted.name == RETRY else (drop, "dropped")
            )
            try:
                count = await change(app, wanted.member)
            except SomaError as error:
                return Done(str(error), True)
            return Done(f"{count} {'call' if count == 1 else 'calls'} {done}", not count)
        if self._member is None:
            return Done("this is not a node of a cluster", True)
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
            pieces = await recovery_backup(self._spec, member, self._log.line)
            await write_recovery_backup(pieces, self._options.data)
        except (SomaError, OSError) as error:
            return Done(f"nothing is changed: {error}; repeat this, or restart the node", True)
        self._log.line(f"warning: cluster: told to go on without {lost}, which are gone for good")
        self._begins_anew = True
        member.stop()
        return Done(f"'{member.id}' begins anew without {lost}; see /__soma/ready and its log")

    def _addresses(self, with_bus: bool) -> NodeAddresses:
        """Return the addresses that this node advertises."""
        host = self._options.cluster.advertise or display_host(self._options.host).strip("[]")
        if host in ("0.0.0.0", "::"):
            host = socket.gethostname()
        bus = join_address(host, self.bus_port or 0) if with_bus else ""
        return NodeAddresses(bus, join_address(host, self.http_port))

    async def _start_sockets(
        self, site: Site, nursery: trio.Nursery, listeners: Listeners
    ) -> Callable[[], None]:
        """Start the WebSocket server, if any, and return a function to stop it."""
        if not listeners:
            return lambda: None
        from ..http.websocket import SocketServer

        server = SocketServer(site, self._options.limits)
        nursery.start_soon(server.serve, listeners)
        host = display_host(self._options.host)
        self._log.line(f"websocket: listening on ws://{host}:{self.socket_port}")
        return server.stop


def _noop_stop() -> None:
    """Stand in for the stop function of a service that was not started."""


def _always_false(_table: str) -> bool:
    return False


def _start_failure(group: BaseExceptionGroup[BaseException]) -> StartupError | None:
    """Return the StartupError in an exception group, if it is the group's only exception."""
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error if isinstance(error, StartupError) else None


def _port_of(listeners: Listeners) -> int:
    return int(listeners[0].socket.getsockname()[1])
