"""Starts a process as a cluster node: loads its id and data and assembles its components."""

import math
import random
import secrets
import time
from collections.abc import Callable
from pathlib import Path

import trio

from ..core.backends.sqlite.disk_writer import LocalDisk
from ..core.base.atomic_files import make_folder, write_atomic
from ..core.base.log_escaping import printable
from ..core.bus.program_fingerprint import digests_of, is_cluster_mismatch
from ..core.errors import SomaError
from ..core.node.single_node import ID_FILE, NodeAddresses
from ..core.protocols.wire.clocks import Clock, SystemClock
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.io_actions import Send
from ..core.protocols.wire.messages import Command, Done
from .decommission import Decommission
from .driver import NodeDriver
from .engine import ClusterEngine
from .founder_rejoin import FounderRejoin
from .job_ownership import ClusterJobOwnership
from .join_checks import BootError, prepare
from .log_messages import ClockSkewLogger, ClusterEventLogger, ReadinessLogger
from .membership.cluster_id import ClusterIdentity
from .membership.duplicate_ids import is_duplicate_id
from .membership.member_table import JOINING, LEFT, REMOVED, Change, Superseded
from .membership.node_ids import generated_id
from .membership.seed_survey import survey_status, undecided_seeds
from .missing_voters import describe_missing, missing_majority, recovery_advice, recovery_command
from .node_assembly import NodeComponents, NodeSettings, voter_count
from .replication.core import ClusterCore
from .replication.status import raft_status, status_of
from .replication.version_vector import member_of
from .timer_leadership import TimerLeadership
lazy from ..core.bus.server import Bus
lazy from ..core.node.options import ServeOptions
lazy from ..core.protocols.wire.raft_messages import ServiceMessage
lazy from ..core.txn.event_hub import EventHub
lazy from ..core.txn.program import ProgramSpec
lazy from .raft.service import ConsensusService

READY_POLL_SECONDS = 0.02
ELECTION_SECONDS = 1.0
"""How long a node stays ready without a leader. Calls wait out an election, and a balancer would
otherwise drop all nodes at once whenever the leader is replaced.
"""

SCRUB_SLEEP_RATIO = 19
"""The ratio of sleep to work during a scrub, which limits it to 5% of the event loop."""
SCRUB_INTERVAL_SECONDS = 24 * 60 * 60


def node_id(data: Path, requested: str | None, clock: Clock) -> str:
    """Return the node id stored in the data directory, creating it on first use.

    Raises BootError if `requested` differs from the stored id.
    """
    file = data / ID_FILE
    try:
        stored = file.read_text(encoding="utf-8").strip()
    except FileNotFoundError:
        stored = ""
    except (OSError, UnicodeDecodeError) as error:
        raise BootError(f"cannot read '{file}': {error}") from error
    if stored and requested is not None and requested != stored:
        raise BootError(
            f"data directory '{data}' belongs to node '{stored}', not '{requested}': "
            "omit --node-id, or choose another directory with --data"
        )
    if stored:
        return stored
    name = requested or generated_id(clock.wall())
    try:
        make_folder(data)
        write_atomic(file, f"{name}\n".encode())
    except OSError as error:
        raise BootError(f"cannot write '{file}': {error.strerror}") from error
    return name


class ClusterNode:
    """Hosts a cluster node in a real process.

    Pass `engine` to the App, then call `attach` once the App has opened it. `stop` ends the process
    after a decommission, when another process has taken over the id, or for a restart.
    """

    def __init__(
        self,
        spec: ProgramSpec,
        options: ServeOptions,
        log: Callable[[str], None],
        stop: Callable[[], None],
    ) -> None:
        self._spec = spec
        self._options = options
        self._log = log
        self.clock = SystemClock()
        self.rng = random.Random(secrets.randbits(64))
        prepare(spec, options, log)
        self.id = node_id(options.data, options.node_id, self.clock)
        self._disk = LocalDisk()
        self.engine = ClusterEngine(
            spec,
            self.id,
            options.data,
            host=self,
            clock=self.clock,
            disk=self._disk,
            config=options.cluster.config,
            cache=options.cache,
        )
        self.rejoin = FounderRejoin(self.id, self.engine.log.tables, self.clock, log, stop)
        self._components: NodeComponents | None = None
        self.driver: NodeDriver | None = None
        self.core: ClusterCore | None = None
        self.stop = stop
        self.stops_to_found = False
        """Whether the node is stopping in order to found a cluster, since its seeds have none."""
        self.warnings: Callable[[], list[str]] = list
        """Returns the warnings for the status."""
        self._bus: Bus | None = None
        self._writable_at = -math.inf
        """When strong memory was last seen to be writable, by `time.monotonic`."""
        self._decommission: Decommission | None = None
        self._event_logger = ClusterEventLogger(self.id, self._cluster_view, self._log)
        self._wakeup_event = trio.Event()
        self._membership_changed = trio.lowlevel.ParkingLot()
        self._running = trio.CancelScope()

    def attach(self, addresses: NodeAddresses, hub: EventHub) -> None:
        """Assemble and start the node. `hub` carries the program's events. Raises SomaError."""
        cluster = self._options.cluster
        settings = NodeSettings(
            addresses,
            cluster.join,
            cluster.config,
            self.clock,
            self.rng,
            may_found=bool(cluster.other_seeds),
        )
        components = NodeComponents(self._spec, self.engine, hub, settings, self)
        self._components = components
        self.core = components.core
        self.driver = components.driver
        components.start()

    @property
    def cluster_identity(self) -> ClusterIdentity:
        """The identity of this node's cluster, used in bus handshakes."""
        assert self.core is not None
        return self.core.membership.cluster_identity

    def _cluster_view(self) -> tuple[int, str] | None:
        """Return the live member count and the leader, or None if this node is not a member."""
        if self.core is None or self.core.membership.leaving:
            return None
        membership, service = self.core.membership, self.engine.log.service
        if membership.me.ring == JOINING and len(membership.live()) == 1:
            return None  # not admitted yet
        if service is None:
            return len(membership.live()), membership.lowest_live()
        leader = service.raft.leader
        return len(membership.live()), member_of(leader) if leader else ""

    # --- callbacks from the components (`NodeHost`) -----------------------------------------------

    def wake(self) -> None:
        """Make the bus collect pending outputs on the next event loop iteration."""
        self._wakeup_event.set()

    def send_immediately(self, messages: list[tuple[str, ServiceMessage]]) -> None:
        """Send consensus messages without waiting for the next pump."""
        if self._bus is not None:
            self._bus.say(Send(member_of(to), message) for to, message in messages)

    def divergence_reason(self) -> str:
        """Return why the local strong memory differs from that of this node's former cluster."""
        return self.rejoin.unready()

    def on_leader_change(self, leader: str) -> None:
        """Log the new leader."""
        self._event_logger.log_cluster_view()

    def changed(self, change: Change) -> None:
        """Log a membership change, and stop if another process has taken over this node's id."""
        self._event_logger.changed(change)
        self._membership_changed.unpark_all()
        if isinstance(change, Superseded):
            self.stop()

    def on_lost_member_claim(self, peer: Hello) -> str:
        """See `FounderRejoin.on_lost_member_claim`."""
        if peer.id in self._options.cluster.survivors:
            return ""  # the operator has had this node leave them, with its data
        return self.rejoin.on_lost_member_claim(peer)

    def has_pending_handshake(self) -> bool:
        """Return whether a handshake is in progress."""
        return self._bus is not None and self._bus.pending > 0

    # --- lifecycle --------------------------------------------------------------------------------

    def run_with(self, bus: Bus) -> None:
        """Use `bus` as the transport for the node's messages."""
        assert self.driver is not None
        self._bus = bus
        self._decommission = Decommission(self.driver, bus.pump, self._log)
        self.wake()

    async def run(self) -> None:
        """Run the node's background tasks until `leave` is called."""
        self._event_logger.begin()
        with self._running:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._pump)
                nursery.start_soon(self._watch_consensus)
                nursery.start_soon(
                    self._disk.run_background_flush, self.engine.local.commits, self._log_error
                )
                nursery.start_soon(self._log_while_unready)
                nursery.start_soon(self._survey_seeds)
                nursery.start_soon(self._scrub)
                nursery.start_soon(self._confirm_redundancy)

    async def _pump(self) -> None:
        """Pump the bus one iteration after a wake-up, so concurrent proposals share an entry."""
        while True:
            await self._wakeup_event.wait()
            self._wakeup_event = trio.Event()
            if self._bus is not None:
                self._bus.pump()

    async def wait_for_peers(self) -> None:
        """Return once the cluster has another member, which need not be alive."""
        assert self.core is not None
        while len(self.core.membership.members) < 2:
            await self._membership_changed.park()

    async def _watch_consensus(self) -> None:
        """Record when strong memory was last writable, so that readiness outlasts an election."""
        await self.wait_for_peers()
        while True:
            await trio.sleep(ELECTION_SECONDS / 4)
            if self.engine.log.service is not None and not self._consensus_problem():
                self._writable_at = time.monotonic()

    async def _survey_seeds(self) -> None:
        """Stop the node, to restart as a founder, once every seed reports having no cluster."""
        assert self._bus is not None
        while self._is_surveying_seeds:
            if not undecided_seeds(self._options.cluster.other_seeds, self._bus.dial_failures):
                self._log(f"cluster: {self._survey_status()}")
                self.stops_to_found = True
                self.stop()
                return
            await trio.sleep(READY_POLL_SECONDS)

    @property
    def _is_surveying_seeds(self) -> bool:
        """Whether this is a first seed without data that no cluster has admitted yet."""
        return bool(self._options.cluster.other_seeds) and self.cluster_identity.newcomer

    def _survey_status(self) -> str:
        cluster, bus = self._options.cluster, self._bus
        failures = {} if bus is None else bus.dial_failures
        status = survey_status(cluster.own_seed, cluster.other_seeds, failures)
        return f"{bus.distrust}; {status}" if bus is not None and bus.distrust else status

    async def _scrub(self) -> None:
        """Find damage in rows that no request reads."""
        while True:
            began = trio.current_time()
            for _ in self.engine.local.scrub():
                await trio.sleep(min(SCRUB_SLEEP_RATIO * (trio.current_time() - began), 1.0))
                began = trio.current_time()
            await trio.sleep(SCRUB_INTERVAL_SECONDS)

    async def _confirm_redundancy(self) -> None:
        """Advance the redundancy gate, while this node can serve, until the gate opens."""
        assert self._components is not None
        redundancy = self._components.redundancy
        while redundancy.waits_for:
            if self._has_dialled_all() and not self._unable_to_serve():
                redundancy.step()
            await trio.sleep(READY_POLL_SECONDS)

    def _log_error(self, error: SomaError) -> None:
        self._log(f"error: cluster: {error}")

    async def _log_while_unready(self) -> None:
        """Check once a second for lasting unreadiness and clock skew, and log them."""
        readiness = ReadinessLogger()
        clock_skew = ClockSkewLogger()
        while True:
            await trio.sleep(1)
            if self.core is None or self.core.membership.leaving:
                continue
            now = self.clock.monotonic()
            rejected_for_ms = self.engine.shared.replica.rejected_for_ms()
            for line in (
                readiness.line_to_log(self.unready(), now),
                clock_skew.line_to_log(rejected_for_ms, now),
            ):
                if line:
                    self._log(printable(line))

    async def leave(self) -> None:
        """Announce the shutdown and give peers time to receive the announcement."""
        if self._decommission is not None:
            await self._decommission.announce_shutdown()
        self._running.cancel()

    def hello(self, addresses: NodeAddresses) -> Hello:
        """Return this node's handshake message."""
        assert self.core is not None
        me = self.core.membership.me
        return Hello(
            "node",
            self.id,
            me.boot,
            addresses.bus,
            addresses.http,
            digests=digests_of(self._spec),
        )

    def gate(self) -> TimerLeadership:
        """Return the component that decides which node runs timers. Requires `attach`."""
        assert self._components is not None
        return self._components.gate()

    def job_ownership(self) -> ClusterJobOwnership:
        """Return the component that decides which jobs this node runs. Requires `attach`."""
        assert self._components is not None
        return self._components.job_ownership()

    def is_redacted(self, table: str) -> bool:
        """Return whether `bus tail` must hide the values of `table`."""
        replicated = self.engine.shared.replicated(table)
        return replicated is not None and replicated[0].rules.encrypted

    def missing_data(self) -> str:
        """Return why this node lacks some of its share of the data, or "" if it has all of it."""
        assert self.driver is not None
        return self.rejoin.unready() or self.outside() or self.driver.missing_data()

    # --- operator commands ------------------------------------------------------------------------

    async def command(self, command: Command) -> Done:
        """Execute a `soma cluster` command and respond when it has finished."""
        assert self.core is not None
        assert self._decommission is not None
        if command.name == "remove":
            problem = self.core.membership.remove(command.member)
            if problem:
                return Done(problem, True)
            warning = await self._decommission.removed(command.member)
            return Done(f"'{command.member}' was removed from the ring{warning}")
        if command.name == "leave":
            problem = await self._decommission.request(self.stop)
            return Done(problem or f"'{self.id}' has left the cluster permanently", bool(problem))
        return Done(f"unknown command '{command.name}'", True)

    # --- status for the HTTP server ---------------------------------------------------------------

    @property
    def causal(self) -> bool:
        """Whether clients carry causality tokens."""
        return self.core is not None and self.core.context.causal

    def outside(self) -> str:
        """Return why no handler may run on this node, or "" if handlers may run.

        The node may be waiting to be admitted, may have to rejoin its former cluster, or may be
        running on a copy of a live member's data. A member gets "" even if no peer is reachable.
        """
        if self.rejoin.is_rejoining:
            return "it has lost its data and is rejoining its cluster"
        outside = self.core is not None and self.core.membership.outside
        return self._unable_to_serve() if outside or is_duplicate_id(self._rejection_reason) else ""

    @property
    def _rejection_reason(self) -> str:
        """Which peer rejected this node and why, or "" while any peer is connected."""
        return "" if self._bus is None or self._bus.peers else self._bus.rejected_by

    def unready(self) -> str:
        """Return why the node should get no requests or a rolling restart must wait, else ""."""
        if reason := self._unable_to_serve():
            return reason
        return "" if self._components is None else self._components.redundancy.waits_for

    def _unable_to_serve(self) -> str:
        """Return the first reason why this node cannot serve requests, or "" if it can."""
        if (core := self.core) is None:
            return "starting"
        if self.engine.halted:
            return self.engine.halted
        if self._is_surveying_seeds:
            return f"joining: {self._survey_status()}"
        if core.membership.me.ring == JOINING:
            if any(core.membership.is_linked(id) for id in core.membership.live()):
                return "joining: fetching its data"
            return f"joining: {self._describe_rejection() or 'no member has responded yet'}"
        if is_duplicate_id(self._rejection_reason):
            return self._describe_rejection()
        if not core.fetcher.complete or not core.causality.caught_up():
            return "catching up"
        if problem := self.engine.local.health_problem():
            return problem
        if waits_for := core.startup_gate.waits_for():
            return waits_for
        if divergence := self.rejoin.unready():
            return divergence
        # Requests wait out an election, so a short time without a leader is not reported.
        was_recently_writable = time.monotonic() < self._writable_at + ELECTION_SECONDS
        return "" if was_recently_writable else self._consensus_problem()

    def _consensus_problem(self) -> str:
        """Return why strong memory cannot be written, or "" if it can or there is none."""
        core, service = self.core, self.engine.log.service
        no_majority = ""
        if core is not None and service is not None:
            no_majority = self._no_majority_reason(core, service)
            if not service.raft.leader:
                reason = no_majority or self._no_leader_reason(core, service)
                return f"no leader is known: {reason}"
        quorum = None if self.driver is None else self.driver.quorum
        rejection = self.engine.log.stalled()
        if not rejection and quorum is not None and quorum.rejection:
            rejection = no_majority or quorum.rejection
        return f"strong memory is not writable: {rejection}" if rejection else ""

    def _describe_rejection(self) -> str:
        """Describe which peer rejected or distrusted this node, why, and how to fix it."""
        rejection = self._rejection_reason
        if is_duplicate_id(rejection):
            return (
                f"{rejection}: stop that process, or start this one with an empty data directory "
                "and another id"
            )
        if is_cluster_mismatch(rejection):
            return f"{rejection}: to join that cluster, start with an empty data directory"
        if rejection or self._bus is None or self._bus.peers:
            return rejection
        return self._bus.distrust

    def _members_without_data(self) -> list[str]:
        """Return the members that no longer vote because they lost their data."""
        voting = None if self.driver is None else self.driver.voting
        return [] if voting is None else voting.without_data()

    def _no_majority_reason(self, core: ClusterCore, service: ConsensusService) -> str:
        """Name the voters that this node lacks for a majority, and the remedy; else return ""."""
        membership, lost = core.membership, self._members_without_data()
        voters = len(service.raft.configuration.voters)
        if 2 * (voters - len(lost)) <= voters and lost:
            names = ", ".join(f"'{name}'" for name in lost)
            return (
                f"{names} restarted without its data, and the remaining voters are not a "
                f"majority: run {recovery_command(membership)} to continue with this node's data"
            )
        missing = missing_majority(membership, service, lost)
        if not missing:
            return ""
        # Members that reject this node are running, and the rejection gives the cause.
        remedy = self._rejection_advice() or recovery_advice(membership, missing)
        return f"{describe_missing(membership, missing, lost)}: {remedy}"

    def _no_leader_reason(self, core: ClusterCore, service: ConsensusService) -> str:
        """Explain why this node knows no leader, although it lacks no known majority."""
        if service.raft.configuration.voters:
            return "an election is in progress"
        if core.context.linked:
            return "no reachable member knows a leader"
        return self._rejection_advice() or "no other member has responded yet"

    def _rejection_advice(self) -> str:
        """Return advice for a node that is rejected at its members' addresses, or ""."""
        rejection = self._describe_rejection()
        if is_cluster_mismatch(rejection):
            return (
                f"{rejection}; if all addresses have changed, restart this node with --join and a "
                "new address"
            )
        return rejection

    def _has_dialled_all(self) -> bool:
        """Return whether all members that may run are dialled. Any may report a duplicate id."""
        core, bus = self.core, self._bus
        assert core is not None
        assert bus is not None
        return all(
            core.membership.is_linked(id) or bus.has_tried(member.state.address)
            for id, member in core.membership.members.items()
            if core.membership.should_dial(id) and member.state.status not in (LEFT, REMOVED)
        )

    async def wait_ready(self, seconds: float, should_stop: Callable[[], bool]) -> None:
        """Wait until the node has joined its cluster and no peer has reported a duplicate id.

        The timeout of `seconds` runs only while the node is a member.
        """
        with trio.CancelScope() as timeout:
            while True:
                if (self._has_dialled_all() and not self._unable_to_serve()) or should_stop():
                    return
                if self.outside():
                    timeout.deadline = math.inf
                elif timeout.deadline == math.inf:
                    timeout.deadline = trio.current_time() + seconds
                await trio.sleep(READY_POLL_SECONDS)

    def token(self) -> str:
        """Return a causality token for everything this node has seen."""
        return "" if self.core is None else self.core.token()

    async def seen(self, token: str) -> None:
        """Wait until this node has seen everything that `token` covers. Raises SomaError."""
        assert self.core is not None
        responded = trio.Event()
        failure: SomaError | None = None

        def on_result(error: SomaError | None) -> None:
            nonlocal failure
            failure = error
            responded.set()

        self.core.wait_for_token(token, on_result)
        await responded.wait()
        if failure is not None:
            raise failure

    def status(self) -> dict[str, object]:
        """Return the body of `/__soma/cluster`, omitting removed members."""
        assert self.core is not None
        core = self.core
        service = self.engine.log.service
        status: dict[str, object] = status_of(core)
        if self.engine.halted:
            status["ready"] = False
            status["halted"] = self.engine.halted
        if warnings := self.warnings():
            status["warnings"] = warnings
        status["cluster"] = core.membership.cluster_identity.name or None
        members = status["members"]
        assert isinstance(members, list)
        status["members"] = [member for member in members if member["status"] != REMOVED]
        quorum = None if self.driver is None else self.driver.quorum
        if quorum is not None:
            status["phase"] = quorum.phase
        if service is not None:
            status.update(
                raft_status(core, service, voter_count(self._spec), self._members_without_data())
            )
        return status
