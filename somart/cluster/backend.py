"""The backend of a server process that is a member of an embedded cluster."""

from dataclasses import replace
from functools import partial

import trio

from ..core.backends.sqlite.file_rewrite import prepare_files_for_stop
from ..core.errors import SomaError
from ..core.http.access.idempotency import IdempotencyStore
from ..core.http.auth.credentials import Credentials, credentials_of
from ..core.http.auth.retired_secrets import mark_in_use
from ..core.http.auth.session_keys import SessionKeyRing
from ..core.http.servers.site_startup import JOIN_SECONDS, NodeStatusSource
from ..core.node.backend_interface import NodeContext, StartupError
from ..core.node.purge import Replication, run_purge
from ..core.operations.log_format import split_level
from ..core.operations.site import Site
from ..core.protocols.wire.messages import PURGE_STEPS, Command, Done, Status
from ..standalone.backend import load_data
from ..standalone.backup import BackupError
from ..standalone.bus_host import BusHost, BusMember, OperatorServices
from .bootstrap import ClusterNode
from .join_checks import BootError, has_peers, resolve_seeds, validate_program
from .log_purge import await_replication, purge_before_stop, purge_logs
from .member_deploy import MemberDeploy
from .member_links import MemberLinks
from .online_backup import member_backup, recovery_backup
from .peer_errors import fetch_peer_errors
from .quorum_loss_recovery import (
    RECOVER,
    recovery_rejection_reason,
    restore_recovery_backup,
    write_recovery_backup,
)
from .sharing.own_data import OwnData
lazy from ..core.executor.app import App
lazy from ..core.jobs.dispatcher import JobOwnership
lazy from ..core.jobs.timers import TimerGate
lazy from ..core.node.options import ServeOptions

_CLUSTER = "cluster: "
"""Prefix of log lines about the cluster."""


class ClusterBackend:
    """See `NodeBackend`. Raises StartupError if the node cannot be a member."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._spec = context.spec
        self._options = context.options
        self._log = context.log
        self._host = BusHost(context)
        self._restarts_after_recovery = False
        self._running = trio.CancelScope()
        self._app: App | None = None
        self._has_peers: bool
        member = self._member = self._create_member()
        try:
            self._own_data = OwnData(self._spec, self._options, member.engine)
        except OSError as error:
            raise StartupError(f"cannot use '{self._options.data}': {error}") from error
        member.warnings = self._own_data.warnings
        self._links: MemberLinks
        self.store = member.engine
        self._local = member.engine.local
        self.name = self._log.node = member.id
        self._local.notify = self._log.line
        self.idempotency = IdempotencyStore(self._spec, self.store)

    def _create_member(self) -> ClusterNode:
        """Check and prepare the data directory, and create the node. Raises StartupError."""
        try:
            if self._options.cluster.join:
                validate_program(self._spec, self._options)
            restore_recovery_backup(self._options.data, self._log.line)
            self._has_peers = has_peers(self._spec, self._options)
            cluster = resolve_seeds(self._spec, self._options)
            self._options = replace(self._options, cluster=cluster)
            stop = self._context.stopper.request
            return ClusterNode(self._spec, self._options, self._on_cluster_event, stop)
        except (BootError, BackupError, OSError, SomaError) as error:
            raise StartupError(str(error)) from error

    def _on_cluster_event(self, line: str) -> None:
        """Log a cluster message, and record membership changes as node events."""
        self._log.line(line)
        line = split_level(line)[1]
        if self._app is not None and line.startswith(_CLUSTER):
            self._app.node_events.notify(line.removeprefix(_CLUSTER))

    @property
    def location(self) -> str:
        return str(self._local.database_path or self._options.data / "soma.db")

    async def prepare(self, app: App) -> str:
        """Listen on the bus and connect it to the node. See `NodeBackend.prepare`."""
        self._app = app
        member, host = self._member, self._host
        line = await host.listen(is_member=True, has_peers=self._has_peers)
        member.attach(host.addresses, app.events)
        backup = partial(member_backup, self._spec, member)
        hello = member.hello(host.addresses)
        assert member.driver is not None
        guard = self._own_data.guard(hello)
        self._links = MemberLinks(
            member.driver, member.engine.log, guard.rejection_reason, self._log.line
        )
        host.open(
            app,
            OperatorServices(member.status, partial(self._run_command, app), backup),
            BusMember(hello, self._links, member.cluster_identity, member.is_redacted),
        )
        app.node = member.id
        member.run_with(host.bus)
        return line

    async def credentials(self) -> Credentials:
        """Return the credentials. A secret that this node generated is shared with its peers."""
        data, secret = self._options.data, self._options.cluster.secret
        credentials = credentials_of(self._spec, data, secret, log=self._log.line)
        self._links.session_keys = credentials.retired
        if own := credentials.own_secret:
            if self._options.cluster.insecure:  # anyone may learn it, so it must not outlive that
                mark_in_use(data, False)
            ring = SessionKeyRing(own, data, credentials.sessions, self._member.clock.wall)
            self._links.session_keys = ring
        return credentials

    def status_source(self) -> NodeStatusSource:
        return self._member

    async def start(self, site: Site, nursery: trio.Nursery) -> bool:
        """Load the data, start the node and wait until it is ready.

        Returns False if it is told to stop before it can serve. Raises StartupError.
        """
        member = self._member
        stopper = self._context.stopper
        cluster = self._options.cluster
        query_member = partial(fetch_peer_errors, self._host.protection, cluster.config)
        site.dashboard.neighbors.query_peer = query_member
        peers = MemberDeploy(site.app, member, query_member)
        nursery.start_soon(peers.yield_leadership_while_unready, self._running)
        if self._options.preloads or cluster.join:
            await load_data(self._local)
        if failure := self._local.health_problem():  # it could not apply the writes of its peers
            raise StartupError(f"this node cannot be a member of its cluster: {failure}")
        self._host.start(site, nursery)
        nursery.start_soon(member.run)
        await member.wait_ready(JOIN_SECONDS, lambda: stopper.requests > 0)
        if stopper.requests and member.outside():
            return False
        return await self._own_data.merge(site.app, self._log.line, stopper)

    def gate(self) -> TimerGate | None:
        return self._member.gate()

    def job_ownership(self) -> JobOwnership | None:
        return self._member.job_ownership()

    async def stop(self) -> None:
        self._running.cancel()
        await purge_before_stop(self._member)
        await self._member.leave()
        self._host.bus.stop()
        await prepare_files_for_stop(self._local)

    def successor(self) -> ServeOptions | None:
        """See `NodeBackend.successor`.

        The node founds a cluster after recovery from quorum loss, or if its seeds have none. A
        founder that lost its disk rejoins its old cluster and merges the writes that it accepted in
        the meantime.
        """
        cluster, stopper = self._options.cluster, self._context.stopper
        rejoin = self._member.rejoin
        # `withdraw` cancels the node's own stop request, and fails if another request is pending.
        if self._restarts_after_recovery and stopper.withdraw():
            assert self._member.core is not None
            survivors = self._member.core.membership.live()
            cluster = replace(cluster, join=(), other_seeds=(), survivors=survivors)
        elif self._member.stops_to_found and stopper.withdraw():
            if self._member.cluster_identity.newcomer:  # else a seed has admitted it meanwhile
                cluster = replace(cluster, join=(), other_seeds=())
        elif not rejoin.is_rejoining or not stopper.withdraw():
            return None
        elif rejoin.address:
            cluster = replace(cluster, join=(rejoin.address,), local_data="merge")
        return replace(self._options, port=self._context.http_port, cluster=cluster)

    async def _run_command(self, app: App, command: Command) -> Done | Status:
        """Execute an operator's command that has arrived over the bus."""
        member = self._member
        if command.name in PURGE_STEPS:
            steps = Replication(partial(await_replication, member), partial(purge_logs, member))
            return await run_purge(app, command, self.idempotency, self._local, steps)
        if command.name == RECOVER:
            return await self._recover(command.member)
        return await member.command(command)

    async def _recover(self, lost: str) -> Done:
        """Restart without a quorum at an operator's request. See `quorum_loss_recovery.py`.

        `lost` lists the permanently lost members, separated by commas.
        """
        member = self._member
        problem = recovery_rejection_reason(member.status(), filter(None, lost.split(",")))
        if problem:
            return Done(problem, True)
        try:
            chunks = await recovery_backup(self._spec, member, self._log.line)
            await write_recovery_backup(chunks, self._options.data)
        except (SomaError, OSError) as error:
            return Done(f"nothing was changed: {error}; retry, or restart the node", True)
        self._log.line(f"warning: cluster: recovering without {lost}, which are permanently lost")
        self._restarts_after_recovery = True
        member.stop()
        return Done(
            f"'{member.id}' is restarting the cluster without {lost}; see /__soma/ready and its log"
        )
