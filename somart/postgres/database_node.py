"""A program's store on PostgreSQL and its place among the other nodes.

Servers, ASGI applications and `open_app` all use it. psycopg is imported only when one is created.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

import trio

from ..core.backends.placement import distribution_of
from ..core.backends.sqlite.encryption import load_key
from ..core.errors import UNAVAILABLE, SomaError
from ..core.executor.deploy_link import Peer
from ..core.executor.node_events import build_of
from ..core.http.access.idempotency import IdempotencyStore
from ..core.http.auth.credentials import Credentials, credentials_of, needs_sessions
from ..core.jobs.job_commands import JOB_COMMANDS, run_job_command
from ..core.node.backend_interface import StartupError, port_of
from ..core.node.data_commands import run_data_command
from ..core.node.listeners import listen
from ..core.node.purge import run_purge
from ..core.operations.dashboard.signed_commands import SignedCommands
from ..core.operations.status.error_stats import encode_report, report_of, reported_version
from ..core.protocols.cluster_phase import DISTRIBUTED, PARTITIONED, SINGLE
from ..core.protocols.wire.messages import DATA_COMMANDS, PURGE_STEPS, Command, Done, Status
from ..core.schema.check import identify
from ..core.txn.sessions import starts_sessions
from .database_checks import (
    check_program,
    inspect_directory,
    local_data,
    per_process_warnings,
    reject_hidden_rows,
    require_driver,
)
from .lease_policy import LeasePolicy
from .session_secrets import retired_secrets, signing_secret
from .store.administration.leadership import Leadership
lazy from ..core.executor.app import App
lazy from ..core.node.database_url import DatabaseUrl
lazy from ..core.operations.site import Site
lazy from ..core.txn.program import ProgramSpec
lazy from .peer_setup import reachable_hosts, receipts_of, serving_build
lazy from .peers.forwarder import Forwarder
lazy from .peers.network import PeerNetwork
lazy from .sharded.store import ShardedStore
lazy from .store.store import PostgresStore

_NO_MEMBERS = (
    "this does not apply to nodes on PostgreSQL: they hold no shared data and have no vote, so "
    "just start and stop them"
)


class DatabaseSettings(NamedTuple):
    """Where a node stores its data. `data` is used only for what is `local`."""

    url: DatabaseUrl
    data: Path | None
    key_file: Path | None
    cache: int
    connections: int | None = None


def store_of(spec: ProgramSpec, settings: DatabaseSettings) -> PostgresStore | ShardedStore:
    """Return a program's store. One with `shard` can be spread over more databases at any time."""
    if distribution_of(spec):
        return ShardedStore(spec, *settings)
    if settings.url.further:
        raise SomaError(
            "several databases were given, but this program has nothing to spread over them: name "
            "a slot with `shard` in a `scale` section, or give one database"
        )
    return PostgresStore(spec, *settings)


class DatabaseNode:
    """Also the node's `NodeStatusSource`. Raises SomaError if the program cannot run here."""

    causal = False

    def __init__(
        self,
        spec: ProgramSpec,
        settings: DatabaseSettings,
        log: Callable[[str], None],
        name: str,
        address: str = "",
    ) -> None:
        check_program(spec)
        local = local_data(spec)
        if local and settings.data is None:
            raise SomaError(
                f"{local[0]} is `local`, and would be lost at a restart: pass a directory as `data`"
            )
        require_driver()
        self._spec = spec
        self._url = settings.url
        self._log = log
        self._build = build_of(spec)
        self._is_sharded = bool(distribution_of(spec))
        self._key_file = settings.key_file
        self._app: App
        self._nursery: trio.Nursery
        self._forwarder: Forwarder | None = None
        self._contact = ""
        self._is_member = False
        self._own_ids = inspect_directory(spec, settings.data) if settings.data else {}
        data = settings.data if local else None
        self.store = store_of(spec, settings._replace(data=data))
        self.store.notify = log
        self.store.node.replaces_views = False
        self.store.fences = True  # `policy` hands out the due times
        self.idempotency = IdempotencyStore(spec, self.store, shared=True)
        self._leadership = Leadership(self.store.pool, name, address, self._on_cluster_event)
        self.policy = LeasePolicy(self._leadership, self.store.clock)

    async def credentials(self, shared: bytes | None = None) -> Credentials:
        """Load credentials with which a session is valid on every node. Raises MissingSecret."""
        spec = self._spec
        has_sessions = starts_sessions(spec) and needs_sessions(spec)
        if has_sessions and shared is None and not spec.manifest.auth.get("secret"):
            shared = await signing_secret(spec, self._url, self.store.pool)
        credentials = credentials_of(spec, None, shared, log=self._log)
        signing = credentials.secret or shared
        if signing and has_sessions:
            retired = await retired_secrets(self.store.pool, signing, bool(credentials.secret))
            credentials.sessions.accept_retired(retired)
        return credentials

    def attach(self, site: Site) -> None:
        """Give a site's dashboard the reports of the other nodes, and the operator commands."""
        site.dashboard.neighbors.query_peer = self._leadership.report_of
        key = partial(self._leadership.secret, "commands")
        site.dashboard.commands = SignedCommands(key, self.store.clock, self._run_command)

    async def link_peers(
        self, site: Site, address: tuple[str, int] | None, advertise: str | None = None
    ) -> None:
        """Exchange calls and hints with the other nodes, within `running`. Raises SomaError."""
        if address is None or not self._is_member:
            return
        store, build = self.store, serving_build(site.app)
        has_key = any(table.rules.encrypted for table in store.tables.values())
        key = load_key(self._key_file, False) if has_key and self._key_file else b""
        try:
            sockets = listen(*address)
        except StartupError as error:
            raise SomaError(f"cannot listen for peers (--peer-listen): {error.__cause__}") from None
        listeners = [trio.SocketListener(trio.socket.from_stdlib_socket(one)) for one in sockets]
        hosts = reachable_hosts(listeners[0].socket.getsockname()[0], advertise, self._url)
        forwarder = Forwarder(site, build, receipts_of(store), store.node.hints, self._nursery)
        site.calls.forwarding = self._forwarder = forwarder
        network = PeerNetwork(self._leadership, key, self._log, forwarder.use, forwarder.serve)
        self._contact = network.contact(build, hosts, port_of(listeners))
        await self._leadership.try_beat(self._report())
        self._nursery.start_soon(network.run, listeners)

    @asynccontextmanager
    async def running(self, app: App, is_member: bool = True) -> AsyncIterator[None]:
        """Let handlers run during the block. Only a member is listed, and may become the leader."""
        self._app, leadership = app, self._leadership
        app.node = leadership.me.name
        identify(app)  # before the first heartbeat
        app.deploy.census, app.deploy.build_indexes = self._census, self.store.build_indexes
        app.deploy.publish = self.store.publish
        app.deploy.announce_work = lambda: leadership.beat(self._report())
        leadership.is_capable = lambda: app.deploy.is_working and app.is_capable
        self.store.node.loops = leadership.loops = app.loops
        app.loops.is_partial_outage = self.store.has_failed_shard
        app.loops.needs_restart = self.store.needs_restart
        for warning in per_process_warnings(self._spec, self.store.tables):
            self._log(warning)
        for counter in app.counters.values():
            if counter.name in self._own_ids:  # this node's local rows have these ids
                app.engine.skip_ids(counter, self._own_ids[counter.name])
        await self.store.local.load()
        self._is_member = is_member
        if is_member:  # a node that cannot write still serves reads, as a running one would
            await leadership.try_beat(self._report())
        async with self.store.running(app.events):
            try:
                await reject_hidden_rows(self._spec, self.store.database_rows)
                async with trio.open_nursery() as nursery:
                    if is_member:
                        nursery.start_soon(leadership.run, self._report)
                    self._nursery = nursery
                    yield
                    if self._forwarder is not None:
                        await self._forwarder.drain()
                    nursery.cancel_scope.cancel()
            finally:
                if is_member:
                    await leadership.leave()

    async def _census(self) -> list[Peer]:
        """Raises SomaError unless this node's own heartbeats arrive, as the others' could not."""
        others = await self._leadership.others()
        if self._leadership.failure:
            raise SomaError(self._leadership.failure, UNAVAILABLE)
        if self.store.has_failed_shard():
            raise SomaError("a shard is down", UNAVAILABLE)
        return [Peer(name, reported_version(report), is_alive) for name, report, is_alive in others]

    def _on_cluster_event(self, line: str) -> None:
        self._log(line)
        self._app.node_events.notify(line.rpartition("cluster: ")[2])

    def _report(self) -> str:
        unready = self.store.local.health_problem() or self._app.loops.unready()
        unready = unready or self._app.start_failure
        if not unready and not self._app.deploy.is_working:
            unready = "not serving"
        report = report_of(self._app, self._build, unready or None)._replace(contact=self._contact)
        if any(table.rules.encrypted for table in self.store.tables.values()):
            # An error may quote a value that must not reach the database unencrypted.
            hidden = [one._replace(message="see the node's log") for one in report.troubles]
            report = report._replace(troubles=hidden)
        report = report._replace(decrypts_events=self.store.node.events.cipher is not None)
        return encode_report(
            report._replace(sharded=self._is_sharded, reaches=self.store.reached_shards())
        )

    async def _run_command(self, wanted: Command) -> Done | Status:
        if wanted.name in JOB_COMMANDS:
            return await run_job_command(self._app, wanted)
        if wanted.name in DATA_COMMANDS:
            return await run_data_command(self._app, wanted, self._log)
        if wanted.name in PURGE_STEPS:
            return await run_purge(
                self._app, wanted, self.idempotency, self.store.local, None, self.store
            )
        return Done(_NO_MEMBERS, True)

    # --- status -----------------------------------------------------------------------------------

    def unready(self) -> str:
        return self.store.health_problem()

    def outside(self) -> str:
        return ""

    def token(self) -> str:
        return ""

    async def seen(self, token: str) -> None:
        """Return at once, since every transaction sees all earlier commits."""

    def status(self) -> dict[str, object]:
        """Return the live nodes and the leader, in the format of a cluster member's status."""
        nodes, lease = self._leadership.nodes, self._leadership.lease
        failure = self.store.health_problem()
        if self.store.first.feed.problem or failure:  # the last heartbeat is outdated
            nodes, lease = [self._leadership.me], None
        alive = {"address": "", "status": "alive", "ring": "ready"}
        members = [{"id": n.name, "http": n.address, "started": n.started, **alive} for n in nodes]
        status: dict[str, object] = {
            "node": self._leadership.me.name,
            "leader": lease and lease.holder.name,
            "term": lease and lease.term,
            "phase": PARTITIONED if failure else DISTRIBUTED if len(nodes) > 1 else SINGLE,
            "ready": not failure,
            "database": str(self._url),
            "halted": failure,
            "members": members,
            **self.store.status(),
        }
        if data_loss := self.store.first.feed.data_loss:  # another shard would be marked stale
            status["warnings"] = [data_loss]
        return status
