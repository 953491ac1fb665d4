"""The server process that `soma serve` and generated packages start."""

import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import redirect_stdout
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import trio

from .. import parts
from ..backends.sqlite.disk_health import is_disk_full
from ..base import limits
from ..base.debugging import event_loop_clock
from ..base.gc_tuning import tuned_gc
from ..base.standard_streams import replace_closed_streams
from ..base.system import allow_open_files, soft_limit
from ..base.thread_stacks import recursion_limit
from ..base.worker_threads import Work, in_thread
from ..errors import SomaError, ungrouped
from ..executor.app import App, configured
from ..executor.old_data import check_directory
from ..http.auth.secrets import MissingSecret
from ..http.messages.limits import DEFAULT_LIMITS
from ..http.servers.application import SiteOptions, served_cell
from ..http.servers.server import HttpServer
from ..http.servers.site_startup import STARTING
from ..operations.access_log import LogFile, ServerLog
from ..operations.metrics_server import ProbeServer, metrics_port_response, waiting_response
from ..operations.site import Site, dashboard_warning
from ..protocols.wire.transport_security import (
    BusSecurityError,
)
from ..schema.check import SchemaMismatch
from ..schema.start import check_schema
from ..storage.interface import AnyStore
from .backend_interface import (
    Listeners,
    NodeBackend,
    NodeContext,
    PortKind,
    ServerListeners,
    StartupError,
    SupervisedWorker,
    port_of,
)
from .fresh_start import archive_data
from .hosting_platform import PORT
from .listeners import listen, listen_for_metrics, websocket_port
from .options import MAX_PORT, ServeOptions, make_parser, options_of
from .otel_exporter import telemetry_of
from .shutdown_signals import ShutdownController, SignalHandlers, run_on_deep_stack
from .single_node import in_cluster, require_scale
from .startup import BackgroundWork, check_certificate, create_app
from .startup_banner import banner, display_host
lazy from ..http.servers.websocket import SocketServer
lazy from ..rules.proofs import check_proofs
lazy from ..txn.cell import Cell
lazy from ..txn.program import ProgramSpec

ROOM_SECONDS = 1.0
"""Interval between checks for free space on a full disk."""

_START_ERRORS = (StartupError, SomaError, MissingSecret, BusSecurityError)

UNVERIFIED_HELP = "start even if the package does not match its certificate"

OPERATOR_COMMANDS = ("backup", "restore", "calls", "cluster", "eval")
"""The first arguments with which a package runs a command instead of a node."""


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
    if argv and argv[0] in OPERATOR_COMMANDS:
        return int(parts.load("operator_commands").run_command(spec.package or spec.name, argv))
    parser = make_parser(prog or spec.package or spec.name, spec.manifest.description or None)
    parser.epilog = f"Commands for operators, each with --help: {', '.join(OPERATOR_COMMANDS)}."
    parser.add_argument("--version", action="version", version=spec.manifest.version)
    if built:
        parser.add_argument("--unverified", action="store_true", help=UNVERIFIED_HELP)
    try:
        root = static_root or (spec.folder and spec.folder / "static")
        found = parser.parse_args(argv)
        options = options_of(parser, found, root, spec.manifest, spec)
    except SystemExit as leaving:  # argparse has already printed the reason
        return leaving.code if isinstance(leaving.code, int) else 2
    if built and not _matches_certificate(spec, options, found.unverified):
        return 1
    return serve_program(spec, options)


def _matches_certificate(spec: ProgramSpec, options: ServeOptions, unverified: bool) -> bool:
    """Return whether a built package may start, and log any mismatch with its certificate."""
    log = _log_of(options)
    if log is None:
        return False
    try:
        check_certificate(spec, unverified, "start with --unverified", log.line)
    except SomaError as error:
        log.line(f"error: {error}")
        return False
    finally:
        log.close()
    return True


def serve_program(
    spec: ProgramSpec, options: ServeOptions, worker: SupervisedWorker | None = None
) -> int:
    """Serve until SIGTERM or SIGINT, finish in-flight requests, and return the exit code.

    The event loop runs in a thread with a large stack while the calling thread waits for signals. A
    second signal ends the grace period.
    """
    log = _log_of(options)
    if log is None:
        return 1
    try:
        spec = configured(spec)
        if spec.proved_rules and worker is None:
            check_proofs(spec, log.line)
    except SomaError as error:
        log.error(str(error))
        log.close()
        return 1
    reads_port = any(setting.name == PORT for setting in spec.settings)
    if options.port_warning and worker is None and not reads_port:
        log.line(f"warning: {options.port_warning}")
    options = _within_open_files(spec, options, log)
    if options.workers > 1 and worker is None:
        return _supervise(spec, options, log)
    stopper = worker or ShutdownController()
    outcome: list[int] = []
    failure: list[BaseException] = []

    def body() -> None:
        limit = sys.getrecursionlimit()
        sys.setrecursionlimit(max(recursion_limit(), limit))
        try:
            with tuned_gc():
                node = partial(_run_node, spec, options, stopper, log, worker)
                outcome.append(trio.run(node, clock=event_loop_clock()))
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


def _within_open_files(spec: ProgramSpec, options: ServeOptions, log: ServerLog) -> ServeOptions:
    """Allow only as many streams as leave descriptors for requests, the data and the bus."""
    cell, wanted = served_cell(spec), options.limits.streams
    kinds = 1 + (cell is not None and websocket_port(cell, options) is not None)
    reserved = 2 * max(options.limits.connections, DEFAULT_LIMITS.connections)
    allow_open_files(reserved + kinds * wanted)
    if (files := soft_limit("NOFILE")) is None or files >= reserved + kinds * wanted:
        return options
    if 2 * (spec.manifest.serve.max_connections or 0) > files:
        log.line(f"warning: {files} open files are too few for max_connections: raise `ulimit -Hn`")
    streams = min(wanted, max(files - reserved, files // 2) // kinds)
    if spec.manifest.serve.max_streams and streams < wanted:
        log.line(f"warning: {files} open files allow only {streams} streams: raise `ulimit -Hn`")
    return replace(options, limits=replace(options.limits, streams=streams))


def _supervise(spec: ProgramSpec, options: ServeOptions, log: ServerLog) -> int:
    try:
        supervise = parts.load("postgres").supervise
        return int(supervise(spec, options, log, partial(serve_program, spec)))
    except _START_ERRORS as error:
        log.line(f"error: {error}")
        return 1
    finally:
        log.close()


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
    spec: ProgramSpec,
    options: ServeOptions,
    stopper: ShutdownController,
    log: ServerLog,
    worker: SupervisedWorker | None,
) -> int:
    try:
        if options.fresh:
            log.line(archive_data(options.data))
        node: ServerNode | None = ServerNode(spec, options, log, worker)
        while node is not None:
            await node.run(stopper)
            node = node.successor()
    except _START_ERRORS as error:
        if worker is None:
            is_list = isinstance(error, SchemaMismatch)
            lines = str(error).splitlines() if is_list else [str(error)]
            for line in lines:
                log.line(f"error: {line}")
        else:
            worker.fail(str(error))
        return 1
    return 0


class ServerNode:
    """A program with its storage engine, timers and servers. `run` may raise StartupError."""

    def __init__(
        self,
        spec: ProgramSpec,
        options: ServeOptions,
        log: ServerLog,
        worker: SupervisedWorker | None = None,
    ) -> None:
        cell = served_cell(spec)
        if cell is None:
            raise StartupError(
                "no cell found that has a handler: add one, such as `on ping() { 1 }`"
            )
        self._spec = spec
        self._cell: type[Cell] = cell
        self._options = options
        self._log = log
        self._worker = worker
        self._logs_banner = worker is None or worker.first
        self.http_port = 0
        self.socket_port: int | None = None
        self._backend: NodeBackend
        self._fenced: SomaError | None = None

    def successor(self) -> ServerNode | None:
        """Return the node that replaces this stopped one in the same process, if any."""
        options = self._backend.successor()
        return None if options is None else ServerNode(self._spec, options, self._log)

    def _make_backend(self, stopper: ShutdownController) -> NodeBackend:
        spec, options, log = self._spec, self._options, self._log
        if options.database is not None:
            part = "postgres"
        else:
            parts.load("standalone")  # without it, the package can only use a database
            if options.cluster.join:
                require_scale(spec)
            part = "cluster" if in_cluster(spec, options) else "standalone"
        if part == "cluster":  # a member changes its directory before it creates the app
            check_directory(spec, options.data)
        context = NodeContext(spec, options, log, stopper, self.http_port, self._listen)
        backend: NodeBackend = parts.load(part).open_backend(context)
        return backend

    async def run(self, stopper: ShutdownController) -> None:
        """Start the node, serve, and shut down without dropping a response."""
        http_listeners, self.http_port = await self._open_port(self._options.port, "http")
        try:
            self._backend = self._make_backend(stopper)
            if self._options.database is None or self._worker is not None:
                app = await self._open_app(self._backend.store, stopper)
            else:
                app = await self._open_app_on_database(http_listeners, stopper)
            with app:
                app.http_port = self.http_port
                app.calls.ports.add(self.http_port)
                self._options.jobs.apply(app)
                await self._serve(app, http_listeners, stopper)
            if self._fenced is not None:
                raise self._fenced
        except BaseExceptionGroup as group:
            error = ungrouped(group)
            raise error if isinstance(error, _START_ERRORS) else group from None
        finally:
            for listener in http_listeners:
                await listener.aclose()

    async def _open_app(self, engine: AnyStore, stopper: ShutdownController) -> App:
        """Create the app. If that needs a write and the disk is full, wait for free space."""
        reported = False
        while True:
            try:
                return create_app(self._spec, engine)
            except SomaError as error:
                if not is_disk_full(error):
                    raise
                if not reported:
                    self._log.line(f"waiting for disk space: {error}")
                reported = True
            with trio.move_on_after(ROOM_SECONDS):
                await stopper.wait(1)
                raise StartupError("stopped while waiting for disk space")

    async def _open_app_on_database(
        self, http_listeners: ServerListeners, stopper: ShutdownController
    ) -> App:
        """Create the app in a thread, which may wait for the database or for a lock in it."""
        create = partial(create_app, self._spec, self._backend.store)
        async with trio.open_nursery() as waiting:
            waiting.start_soon(self._answer_probes, http_listeners, stopper)
            app = await in_thread(Work.DATABASE, create, abandon_on_cancel=True)
            waiting.cancel_scope.cancel()
        return app

    async def _answer_probes(
        self, http_listeners: ServerListeners, stopper: ShutdownController
    ) -> None:
        """Show that a waiting node is alive, until cancelled. Raises StartupError at a signal."""
        await trio.sleep(limits.START_HOLD_SECONDS)  # requests wait for a start that is quick
        # A server closes its listeners, and the node's own server still needs these.
        listeners = [
            trio.SocketListener(listener.socket.dup())
            for listener in http_listeners
            if isinstance(listener, trio.SocketListener)
        ]
        if self._options.metrics_port is not None:
            listeners += _listeners_of(listen_for_metrics(self._options))
        server = ProbeServer(waiting_response, self._log, self._options.limits)
        async with trio.open_nursery() as serving:
            serving.start_soon(server.serve, listeners)
            await stopper.wait(1)
            raise StartupError("stopped while waiting for the database")

    async def _serve(
        self, app: App, http_listeners: ServerListeners, stopper: ShutdownController
    ) -> None:
        socket_listeners = await self._listen_for_sockets()
        backend = self._backend
        bus_line = await backend.prepare(app)
        site = await self._site(app)
        server = HttpServer(site, self._options.limits)
        if self._logs_banner:
            banner(self._log, app, self._cell, self._options, self.http_port, backend.location)
            self._log.line(bus_line)
        metrics_listeners = self._listen_for_metrics()
        async with trio.open_nursery() as serving:
            serving.start_soon(self._end_now, stopper, serving.cancel_scope)
            if self._options.companion is not None:
                serving.start_soon(self._options.companion, site, server)
            telemetry = telemetry_of(self._spec, backend.name, self._log.line)
            if telemetry is not None:
                serving.start_soon(telemetry.run, site.metrics)
            if metrics_listeners:
                probes = ProbeServer(partial(metrics_port_response, site), self._log, site.limits)
                serving.start_soon(probes.serve, metrics_listeners)
            async with trio.open_nursery() as servers:
                async with trio.open_nursery() as clients:  # the backend must outlive the clients
                    clients.start_soon(server.serve, http_listeners)
                    work = BackgroundWork(app, self._log.line, self._log.error, clients)
                    stop_sockets = self._start_sockets(site, clients, socket_listeners)
                    with app.startup.busy(STARTING, limits.START_LONGEST_HOLD_SECONDS):
                        has_backend = await backend.start(site, servers)
                    if has_backend and await self._start_unless_stopped(
                        work, site, serving, stopper
                    ):
                        site.open()
                        await stopper.wait(1)
                    self._log.line("stopping")
                    work.stop()
                    site.stop()
                    server.stop()
                    stop_sockets()
                    app.events.close()
                await backend.stop()
            serving.cancel_scope.cancel()

    async def _start_unless_stopped(
        self, work: BackgroundWork, site: Site, nursery: trio.Nursery, stopper: ShutdownController
    ) -> bool:
        """Check the stored schema and start the program. Return False if the node is to stop."""
        async with trio.open_nursery() as waiting:

            async def give_up() -> None:
                await stopper.wait(1)
                waiting.cancel_scope.cancel()

            waiting.start_soon(give_up)
            work.deploy = await check_schema(site.app, self._log.line, nursery, work.hook)
            try:
                await self._start_work(work, site, nursery, stopper)
            except SomaError:
                site.stop()  # the requests that wait get a response before the node exits
                await trio.sleep(2 * limits.START_POLL_SECONDS)
                raise
            waiting.cancel_scope.cancel()
            return True
        return False

    async def _start_work(
        self, work: BackgroundWork, site: Site, nursery: trio.Nursery, stopper: ShutdownController
    ) -> None:
        """Start the program. The node stops serving once a newer version fences it."""
        app, backend, grace = site.app, self._backend, self._options.limits.grace_seconds

        def on_fenced(error: SomaError) -> None:
            if self._options.database is None and not is_alone():  # the new nodes need its vote
                self._log.line(f"error: {error}. This node only replicates until it is replaced")
                work.stop()
                site.stop()
                return
            self._fenced = error
            stopper.request()
            nursery.start_soon(force_stop)

        async def force_stop() -> None:  # its jobs would retry until the grace period ends
            await trio.sleep(limits.MIGRATION_POLL_SECONDS)
            stopper.request()

        def is_alone() -> bool:  # on PostgreSQL, the list of members may lag behind
            members: Any = self._backend.status_source().status()["members"]
            return self._options.database is None and len(members) == 1

        await work.start(grace, backend.gate(), on_fenced, backend.job_ownership())
        if self._worker is not None:
            self._worker.attach(site, nursery)
            nursery.start_soon(app.job_switch.follow, app)
        for address in self._spec.manifest.peers.values():
            app.links.keep(address)

    async def _site(self, app: App) -> Site:
        options = SiteOptions(
            credentials=await self._backend.credentials(),
            static_root=self._options.static_root,
            frontend_root=self._options.frontend_root,
            cors=tuple(self._spec.manifest.cors),
            page_everywhere=self._options.dashboard_everywhere,
            page_behind_proxy=self._options.dashboard_behind_proxy,
            limits=self._options.limits,
        )
        if self._logs_banner and (warning := dashboard_warning(app, options)):
            self._log.line(f"warning: {warning}")
        status, idempotency_store = self._backend.status_source(), self._backend.idempotency
        return Site(app, self._cell, options, self._log, status, idempotency_store)

    async def _end_now(self, stopper: ShutdownController, scope: trio.CancelScope) -> None:
        await stopper.wait(2)
        scope.cancel()

    # --- listening -------------------------------------------------------------------------------

    async def _listen(self, port: int, host: str | None = None) -> Listeners:
        return _listeners_of(listen(host or self._options.host, port))

    async def _open_port(self, port: int, kind: PortKind) -> tuple[ServerListeners, int]:
        """Return the listeners of a port and its actual number. A worker's port is open already."""
        if self._worker is not None:
            return self._worker.port(kind)
        listeners = await self._listen(port)
        return listeners, port_of(listeners)

    async def _listen_for_sockets(self) -> ServerListeners:
        port = websocket_port(self._cell, self._options)
        if port is None:
            return []
        if port > MAX_PORT:
            self._log.line(f"websocket: off, {port} is not a valid port")
            return []
        listeners, self.socket_port = await self._open_port(port, "websocket")
        return listeners

    def _listen_for_metrics(self) -> ServerListeners:
        options = self._options
        if options.metrics_port is None:
            return []
        if self._worker is not None:
            listeners, port = self._worker.port("metrics")
        else:
            listeners = own = _listeners_of(listen_for_metrics(options))
            port = port_of(own)
        if self._logs_banner:
            host = display_host(options.metrics_host or options.host)
            self._log.line(f"metrics: http://{host}:{port}/metrics")
        return listeners

    def _start_sockets(
        self, site: Site, nursery: trio.Nursery, listeners: ServerListeners
    ) -> Callable[[], None]:
        """Start the WebSocket server, if any, and return a function to stop it."""
        if not listeners:
            return _noop_stop
        server = SocketServer(site, self._options.limits)
        nursery.start_soon(server.serve, listeners)
        host = display_host(self._options.host)
        if self._logs_banner:
            self._log.line(f"websocket: listening on ws://{host}:{self.socket_port}")
        return server.stop


def _listeners_of(sockets: Sequence[socket.socket]) -> Listeners:
    return [trio.SocketListener(trio.socket.from_stdlib_socket(sock)) for sock in sockets]


def _noop_stop() -> None:
    """Stand in for the stop function of a service that was not started."""
