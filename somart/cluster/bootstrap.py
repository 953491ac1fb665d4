"""How a process becomes a node of a cluster: its id, its data, its parts put together."""

from __future__ import annotations

import math
import random
import secrets
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from ..backends.cluster_engine import ClusterEngine
from ..backends.sqlite.disk_writer import LocalDisk
from ..base.atomic_files import make_folder, write_atomic
from ..base.log_escaping import printable
from ..errors import SomaError
from ..protocols.wire.clocks import Clock, SystemClock
from ..protocols.wire.handshake import Hello
from ..protocols.wire.io_actions import Send
from ..protocols.wire.messages import Command, Done
from .decommission import Decommission
from .driver import NodeDriver
from .founder_rejoin import FounderRejoin
from .job_ownership import ClusterJobOwnership
from .join_checks import BootError, prepare
from .membership.cluster_id import ClusterIdentity
from .membership.duplicate_ids import is_duplicate_id
from .membership.member_table import JOINING, REMOVED, Change, Superseded
from .membership.program_fingerprint import digests_of, is_cluster_mismatch
from .membership_log import ClockSkewLogger, ClusterEventLogger, ReadinessLogger
from .node_assembly import NodeComponents, NodeSettings, voter_count
from .replication.core import ClusterCore
from .replication.status import raft_status
from .replication.version_vector import member_of
from .single_node import ID_FILE, NodeAddresses
from .timer_leadership import TimerLeadership

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..backends.etcd.engine import EtcdBackend
    from ..model.program_spec import ProgramSpec
    from ..node.options import ServeOptions
    from ..protocols.raft.messages import ServiceMessage
    from ..protocols.raft.service import ConsensusService
    from ..txn.event_hub import EventHub
    from .bus.server import Bus

READY_POLL_SECONDS = 0.02

SCRUB_PAUSE = 19
"""The scrub pauses so many times as long as it has worked: it takes 5 % of the event loop."""
SCRUB_INTERVAL_SECONDS = 24 * 60 * 60

_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"


def node_id(data: Path, given: str | None, clock: Clock) -> str:
    """The id of the node, kept in its data directory. Raises BootError when another one is given.

    Made-up ids order by the time of their making, so that the founder leads.
    """
    file = data / ID_FILE
    try:
        known = file.read_text(encoding="utf-8").strip()
    except FileNotFoundError:
        known = ""
    except (OSError, UnicodeDecodeError) as error:
        raise BootError(f"cannot read '{file}': {error}") from error
    if known and given is not None and given != known:
        raise BootError(
            f"the data in '{data}' are those of node '{known}', not of '{given}': "
            "leave --node-id out, or choose another folder with --data"
        )
    if known:
        return known
    name = given or f"n{_base36(clock.wall())}-{secrets.token_hex(2)}"
    try:
        make_folder(data)
        write_atomic(file, f"{name}\n".encode())
    except OSError as error:
        raise BootError(f"cannot write '{file}': {error.strerror}") from error
    return name


def _base36(number: int) -> str:
    text = ""
    while number:
        number, digit = divmod(number, 36)
        text = _DIGITS[digit] + text
    return text


class ClusterNode:
    """A process as the host of a node. `engine` goes to the App; `attach` follows once that has
    opened it. `stop` ends the process: when it has left for good, when another one has its id now,
    or to begin anew."""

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
        self._etcd = self._create_coordinator(spec)
        self._disk = LocalDisk()
        self.engine = ClusterEngine(
            spec,
            self.id,
            options.data,
            shell=self,
            clock=self.clock,
            disk=self._disk,
            config=options.cluster.config,
            coordinator=self._etcd,
            cache=options.cache,
        )
        self.returning = FounderRejoin(self.id, self.engine.order.tables, self.clock, log, stop)
        self._parts: NodeComponents | None = None
        self.driver: NodeDriver | None = None
        self.core: ClusterCore | None = None
        self.stop = stop
        self._bus: Bus | None = None
        self._leaving: Decommission | None = None
        self._announcer = ClusterEventLogger(self.id, self._cluster_view, self._log)
        self._kicked = trio.Event()
        self._running = trio.CancelScope()

    def _create_coordinator(self, spec: ProgramSpec) -> EtcdBackend | None:
        """That of `[cluster] engine = "etcd"`. Raises BootError when it cannot be used."""
        options = self._options
        if options.etcd is None:
            return None
        from ..backends.etcd.engine import EtcdBackend

        try:
            return EtcdBackend(spec, self.id, options.etcd, self._log, clock=self.clock.wall)
        except OSError as error:
            raise BootError(f"[cluster] in soma.toml: TLS files of etcd: {error}") from error

    def attach(self, addresses: NodeAddresses, hub: EventHub) -> None:
        """Puts the node together; `hub` has the events of its program. Raises SomaError."""
        cluster = self._options.cluster
        setting = NodeSettings(addresses, cluster.join, cluster.config, self.clock, self.rng)
        self._parts = parts = NodeComponents(self._spec, self.engine, hub, setting, self)
        self.core, self.driver = parts.core, parts.driver
        if self._etcd is not None:
            self._etcd.session.about = {"bus": addresses.bus, "http": addresses.http}
            self._etcd.session.on_change = self._announcer.log_cluster_view
        parts.start()

    @property
    def cluster_identity(self) -> ClusterIdentity:
        """To which cluster it belongs, for the bus."""
        assert self.core is not None
        return self.core.membership.cluster_identity

    def _cluster_view(self) -> tuple[int, str] | None:
        """How many live members there are, and who leads; None while this node is not one."""
        if self.core is None or self.core.membership.leaving:
            return None
        membership, service = self.core.membership, self.engine.log.service
        if self._etcd is not None:
            return self._etcd.view()
        if membership.me.ring == JOINING and len(membership.live()) == 1:
            return None
        if service is None:
            return len(membership.live()), membership.lowest_live()
        leader = service.raft.leader
        return len(membership.live()), member_of(leader) if leader else ""

    # --- what the parts tell (`hosts.Host`) ------------------------------------------------------

    def wake(self) -> None:
        """The bus is to look for outputs, in the next turn."""
        self._kicked.set()

    def send_immediately(self, messages: list[tuple[str, ServiceMessage]]) -> None:
        """Sends at once."""
        if self._bus is not None:
            self._bus.say(Send(member_of(to), message) for to, message in messages)

    def divergence_reason(self) -> str:
        """Why its strong memory is not that of the cluster which misses it."""
        return self.returning.unready()

    def on_leader_change(self, leader: str) -> None:
        """That is worth a line in the log."""
        self._announcer.log_cluster_view()

    def changed(self, change: Change) -> None:
        """Likewise; and a process ends whose id another one has now."""
        self._announcer.changed(change)
        if isinstance(change, Superseded):
            self.stop()

    def missed(self, peer: Hello) -> str:
        """See `FounderRejoin.missed`."""
        return self.returning.missed(peer)

    def is_called_on(self) -> bool:
        """Whether a handshake is under way."""
        return self._bus is not None and self._bus.pending > 0

    # --- life ------------------------------------------------------------------------------------

    def run_with(self, bus: Bus) -> None:
        """Lets the bus carry what the parts have to say."""
        assert self.driver is not None
        self._bus = bus
        self._leaving = Decommission(self.driver, bus.pump, self._log)
        self.wake()

    async def run(self) -> None:
        """Carries on what nobody waits for, until `leave`."""
        self._announcer.begin()
        with self._running:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._pump)
                nursery.start_soon(
                    self._disk.run_background_flush, self.engine.local.commits, self._log_error
                )
                nursery.start_soon(self._log_while_unready)
                nursery.start_soon(self._scrub)
                nursery.start_soon(self._confirm_redundancy)
                if self._etcd is not None:
                    nursery.start_soon(self._etcd.run)

    async def _pump(self) -> None:
        """One turn later, so that what has been proposed meanwhile shares an entry."""
        while True:
            await self._kicked.wait()
            self._kicked = trio.Event()
            if self._bus is not None:
                self._bus.pump()

    async def _scrub(self) -> None:
        """Find damage in rows that no request reads."""
        while True:
            began = trio.current_time()
            for _ in self.engine.local.scrub():
                await trio.sleep(min(SCRUB_PAUSE * (trio.current_time() - began), 1.0))
                began = trio.current_time()
            await trio.sleep(SCRUB_INTERVAL_SECONDS)

    async def _confirm_redundancy(self) -> None:
        assert self._parts is not None
        redundancy = self._parts.redundancy
        while redundancy.waits_for:
            if self._has_dialled_all() and not self._unable_to_serve():
                redundancy.step()
            await trio.sleep(READY_POLL_SECONDS)

    def _log_error(self, error: SomaError) -> None:
        self._log(f"cluster: {error}")

    async def _log_while_unready(self) -> None:
        readiness, stamps = ReadinessLogger(), ClockSkewLogger()
        while True:
            await trio.sleep(1)
            if self.core is None or self.core.membership.leaving:
                continue
            now = self.clock.monotonic()
            ahead = self.engine.shared.replica.rejected_for_ms()
            for line in (readiness.look(self.unready(), now), stamps.look(ahead, now)):
                if line:
                    self._log(printable(line))

    async def leave(self) -> None:
        """Says good-bye, and gives others the time to hear it."""
        if self._leaving is not None:
            await self._leaving.announce_shutdown()
        self._running.cancel()

    def hello(self, addresses: NodeAddresses) -> Hello:
        """How the node introduces itself on the bus."""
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
        """Who runs the timers. To be asked once the parts are put together."""
        assert self._parts is not None
        return self._parts.gate()

    def job_ownership(self) -> ClusterJobOwnership:
        """Which stored calls it carries out. To be asked once the parts are put together."""
        assert self._parts is not None
        return self._parts.job_ownership()

    def is_redacted(self, table: str) -> bool:
        """Whether `bus tail` must not show the values of a table."""
        found = self.engine.shared.replicated(table)
        return found is not None and found[0].rules.encrypted

    def missing_data(self) -> str:
        """Why this node lacks a part of its cluster's data; empty if it has its share."""
        assert self.driver is not None
        return self.returning.unready() or self.outside() or self.driver.missing_data()

    # --- what operators order --------------------------------------------------------------------

    async def command(self, wanted: Command) -> Done:
        """Carries out what `somac cluster` asks for; answers when it has come to its end."""
        assert self.core is not None
        assert self._leaving is not None
        if wanted.name == "remove":
            problem = self.core.membership.remove(wanted.member)
            if problem:
                return Done(problem, True)
            more = await self._leaving.removed(wanted.member)
            return Done(f"'{wanted.member}' is out of the ring{more}")
        if wanted.name == "leave":
            problem = await self._leaving.ask(self.stop)
            return Done(problem or f"'{self.id}' has left for good", bool(problem))
        return Done(f"this node knows no command '{wanted.name}'", True)

    # --- what the HTTP server asks (`serve.site.Standing`) ---------------------------------------

    @property
    def causal(self) -> bool:
        """Whether clients carry tokens."""
        return self.core is not None and self.core.context.causal

    def outside(self) -> str:
        """Why no handler may run here: the node was told to join, and nobody has let it in; or its
        cluster misses it, which it has yet to join again; or it runs on a copy of the data of a
        member that is there. Empty once it is a member, whoever of the others can be reached."""
        if self.returning.begun:
            return "it has lost its data, and joins the members that miss it"
        outside = self.core is not None and self.core.membership.outside
        return self._unable_to_serve() if outside or is_duplicate_id(self._rejection_reason) else ""

    @property
    def _rejection_reason(self) -> str:
        """Who has refused this node, and why; empty while there is a link with anybody."""
        return "" if self._bus is None or self._bus.peers else self._bus.refused_by

    def unready(self) -> str:
        """Why the node should get no requests, or the next node must not be stopped yet; empty if
        it is ready."""
        return self._unable_to_serve() or (
            "" if self._parts is None else self._parts.redundancy.waits_for
        )

    def _unable_to_serve(self) -> str:
        core, service = self.core, self.engine.log.service
        if core is None:
            return "starting"
        if self.engine.halted:
            return self.engine.halted
        if core.membership.me.ring == JOINING:
            if any(core.membership.is_linked(id) for id in core.membership.live()):
                return "joining: fetching its data"
            return f"joining: {self._describe_rejection() or 'no member answers yet'}"
        if is_duplicate_id(self._rejection_reason):
            return self._describe_rejection()
        if not core.fetching.complete or not core.causality.caught_up():
            return "catching up"
        if trouble := self.engine.local.health_problem():
            return trouble
        waits_for = core.beginning.waits_for() if self._etcd is None else ""
        if waits_for:
            return waits_for
        if missed := self.returning.unready():
            return missed
        if service is not None and not service.raft.leader:
            return f"no leader is known: {self._no_leader_reason(core, service)}"
        agreement = None if self.driver is None else self.driver.agreement
        refusal = self.engine.log.stalled() or ("" if agreement is None else agreement.refusal)
        if refusal:
            return f"no writes to strong memory: {refusal}"
        return "" if self._etcd is None else self._etcd.unready()

    def _describe_rejection(self) -> str:
        """Who has refused this node, or could not trust it, why, and what helps."""
        refusal = self._rejection_reason
        if is_duplicate_id(refusal):
            return f"{refusal}: stop that one, or give this one an empty folder and another id"
        if is_cluster_mismatch(refusal):
            return f"{refusal}: to join that one, start with an empty folder"
        if refusal or self._bus is None or self._bus.peers:
            return refusal
        return self._bus.distrust

    def _members_without_data(self) -> list[str]:
        """Members that do not vote any more, as they have lost their data."""
        voting = None if self.driver is None else self.driver.voting
        return [] if voting is None else voting.without_data()

    def _no_leader_reason(self, core: ClusterCore, service: ConsensusService) -> str:
        """Why there is no leader, as far as this node knows, and what helps."""
        lost, voters = self._members_without_data(), len(service.raft.configuration.voters)
        if 2 * (voters - len(lost)) <= voters and lost:
            names = ", ".join(f"'{name}'" for name in lost)
            return (
                f"{names} came back without the data of a voter, and the rest is no majority: "
                "`soma cluster recover` goes on with what this node has"
            )
        if not voters and core.context.linked:
            return "the members that this node reaches have none"
        return f"too few members can be reached{self._rejoin_hint(core)}"

    def _rejoin_hint(self, core: ClusterCore) -> str:
        """What helps a node that finds nobody, or strangers, where the others were."""
        others = [id for id in core.membership.ring.ids if id != core.me]
        if not others or any(core.membership.is_linked(id) for id in others):
            return ""
        refused = f"; {found}" if (found := self._describe_rejection()) else ""
        if refused and not is_cluster_mismatch(refused):
            return refused  # they are there, and it says what keeps this node out
        return f"{refused}; if all have new addresses, start this node with --join and one of these"

    def _has_dialled_all(self) -> bool:
        """Whether all members have been dialled, who may know of another process with this id."""
        core, bus = self.core, self._bus
        assert core is not None
        assert bus is not None
        return all(
            core.membership.is_linked(id) or bus.has_tried(member.state.address)
            for id, member in core.membership.members.items()
            if core.membership.should_dial(id)
        )

    async def wait_ready(self, seconds: float, given_up: Callable[[], bool]) -> None:
        """Returns when the node has joined its cluster, and nobody has told it that its id is in
        use; or when that time is over, if it is a member at least."""
        with trio.CancelScope() as patience:
            while True:
                if (self._has_dialled_all() and not self._unable_to_serve()) or given_up():
                    return
                if self.outside():
                    patience.deadline = math.inf
                elif patience.deadline == math.inf:
                    patience.deadline = trio.current_time() + seconds
                await trio.sleep(READY_POLL_SECONDS)

    def token(self) -> str:
        """What this node has seen, for a client."""
        return "" if self.core is None else self.core.token()

    async def seen(self, token: str) -> None:
        """Returns when this node has seen as much. Raises SomaError."""
        assert self.core is not None
        answered = trio.Event()
        failure: SomaError | None = None

        def answer(error: SomaError | None) -> None:
            nonlocal failure
            failure = error
            answered.set()

        self.core.wait_for_token(token, answer)
        await answered.wait()
        if failure is not None:
            raise failure

    def status(self) -> dict[str, object]:
        """What `/__soma/cluster` shows: without members that are out of the cluster."""
        assert self.core is not None
        core = self.core
        service = self.engine.log.service
        found: dict[str, object] = dict(core.status())
        if self.engine.halted:
            found["ready"], found["halted"] = False, self.engine.halted
        found["cluster"] = core.membership.cluster_identity.name or None
        members = found["members"]
        assert isinstance(members, list)
        found["members"] = [one for one in members if one["status"] != REMOVED]
        agreement = None if self.driver is None else self.driver.agreement
        if agreement is not None:
            found["phase"] = agreement.phase
        if service is not None:
            found.update(
                raft_status(core, service, voter_count(self._spec), self._members_without_data())
            )
        if self._etcd is not None:
            found["etcd"] = self._etcd.status()
            found["leader"], found["term"] = self._etcd.leader
        return found
