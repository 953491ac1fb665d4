"""A simulated cluster node, made of the production engine, membership, replication and driver."""

from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from typing import Any
from zlib import crc32

from ..cluster.engine import ClusterEngine, NodeCommit
from ..cluster.eventual.replicated_memory import ReplicatedStore
from ..cluster.membership.member_table import Change
from ..cluster.node_assembly import NodeComponents, NodeSettings
from ..cluster.raft.service import ServiceConfig
from ..cluster.replication.decommission_drain import DepartureDrain, decommission_blocker
from ..core.base import limits
from ..core.executor.app import App
from ..core.jobs.dispatcher import JobOwnership
from ..core.jobs.timers import TimerGate
from ..core.node.single_node import NodeAddresses
from ..core.protocols.hash_ring import HashRing
from ..core.protocols.key_versions import ABSENT
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.io_actions import Output
from ..core.protocols.wire.messages import Message
from ..core.protocols.wire.raft_messages import ServiceMessage
from ..core.storage.interface import Conflict
from ..core.txn.program import ProgramSpec
from .client_operations import RUNNING, RecordedWrite
from .disk_adapter import SimulatedDrive
from .machine import Machine, ProcessContext
from .simulated_app import FOLDER, StandaloneProcess

NO_CACHE = 1
"""The cache size of about half of the nodes, which forces their tables and versions to disk. They
must behave like the others.
"""


class WriteRecorder:
    """A `CommitObserver` that records the writes of client calls, with their versions."""

    def __init__(self, shared: Callable[[], ReplicatedStore]) -> None:
        self._shared = shared

    def commit(self, commit: Callable[[NodeCommit], int], transaction: Any) -> int:
        operation = RUNNING.get()
        if operation is None:
            return commit(transaction)
        replicated = self._shared().replicated
        before = {
            (table, key): found[1].get(key)
            for table, pending in transaction.writes.items()
            if (found := replicated(table.name)) is not None
            for key in pending.data
        }
        try:
            ticket = commit(transaction)
        except Conflict:
            operation.discard_attempt(transaction)
            raise
        operation.commits[ticket] = transaction
        for table in dict.fromkeys(table for table, _ in before):
            found = replicated(table.name)
            assert found is not None
            for key, entry in transaction.writes[table].data.items():  # new records have new keys
                earlier, value = before.get((table, key)), ABSENT if entry is None else entry.value
                written = RecordedWrite(table.name, key, found[1].get(key), earlier, value)
                operation.writes.append(written)
        return ticket

    async def wait_durable(self, wait: Callable[[int], Awaitable[None]], ticket: int) -> None:
        try:
            await wait(ticket)
        except Conflict:
            operation = RUNNING.get()
            if operation is not None:
                operation.discard_attempt(operation.commits.get(ticket))
            raise


class SimulatedMember(StandaloneProcess):
    """One process of a cluster node, and its `NodeHost`.

    Tests can pass `service` to tighten the limits of the Raft log.
    """

    def __init__(
        self, birth: ProcessContext, spec: ProgramSpec, service: ServiceConfig | None = None
    ) -> None:
        self._waking = False
        super().__init__(birth, spec)
        addresses = NodeAddresses(birth.machine.address, birth.machine.address)
        setting = NodeSettings(
            addresses, birth.seeds, birth.config, birth.clock, birth.rng, service
        )
        self._parts = parts = NodeComponents(spec, self.engine, self.app.events, setting, self)
        self.membership, self.core, self.driver = parts.membership, parts.core, parts.driver
        self.boot = self.membership.me.boot
        self.cluster_identity = self.membership.cluster_identity
        self._gate = parts.gate()
        parts.start()

    @property
    def gate(self) -> TimerGate:
        return self._gate

    @property
    def job_ownership(self) -> JobOwnership:
        return self._parts.job_ownership()

    def _storage(self, machine: Machine) -> tuple[Path, SimulatedDrive]:
        return FOLDER, SimulatedDrive(machine)

    def _open(self, birth: ProcessContext, spec: ProgramSpec) -> App:
        name = birth.machine.name
        folder, drive = self._storage(birth.machine)
        self.engine: ClusterEngine = ClusterEngine(
            spec,
            name,
            folder,
            host=self,
            clock=birth.clock,
            disk=drive,
            config=birth.config,
            observer=WriteRecorder(lambda: self.engine.shared),
            cache=NO_CACHE if crc32(name.encode()) % 2 else limits.CACHE_BYTES,
        )
        self.commits = self.engine.local.commits
        return (spec.app_class or App)(spec, self.engine)

    # --- NodeHost ---------------------------------------------------------------------------------

    def wake(self) -> None:
        if not self._waking:
            self._waking = True
            self.machine.world.after(0, self._on_wake)

    def _on_wake(self) -> None:
        self._waking = False
        if self.machine.process is self:
            self.machine.do(lambda _: None)  # the machine collects output after each input

    def send_immediately(self, messages: list[tuple[str, ServiceMessage]]) -> None:
        """Do nothing: work takes no virtual time, so heartbeats are never held up."""

    def divergence_reason(self) -> str:
        return ""

    def on_leader_change(self, leader: str) -> None:
        """Do nothing: the driver already logs the change to the trace."""

    def changed(self, change: Change) -> None:
        """Do nothing: simulated machines never share an id."""

    def on_lost_member_claim(self, peer: Hello) -> str:
        """Return no objection: a wiped machine has seeds, so it never founds a cluster."""
        return ""

    def has_pending_handshake(self) -> bool:
        """Return False: handshakes take no virtual time."""
        return False

    # --- SimulatedProcess -------------------------------------------------------------------------

    def admit(self, peer: str, boot: str) -> str:
        return self.driver.admit(Hello("node", peer, boot))

    def link_up(self, peer: str, dialled: str = "") -> None:
        self.driver.connected(Hello("node", peer), dialled)

    def link_down(self, peer: str) -> None:
        self.driver.disconnected(peer)

    def receive(self, peer: str, message: Message) -> None:
        self.driver.receive(peer, message)

    def tick(self) -> None:
        self.driver.tick()

    def due(self) -> int | None:
        return self.driver.next_wakeup()

    def leave(self, permanently: bool = False) -> None:
        self.driver.leave(permanently)

    def decommission_blocker(self) -> str:
        return decommission_blocker(self.core)

    def start_decommission(self) -> Callable[[], bool]:
        departure, voting = DepartureDrain(self.core), self.driver.voting
        if voting is not None:
            voting.resign()
        return lambda: not departure.waiting_for() and not (voting and voting.may_be_needed)

    def take(self) -> Iterable[Output]:
        outputs = self.driver.take()
        self.driver.store()  # only starts the write, which completes later
        return outputs

    # --- ReplicaView ------------------------------------------------------------------------------

    @property
    def idle(self) -> bool:
        """Whether all commits have been written to disk."""
        return not (self.commits.waiting or self.commits.writing)

    @property
    def replica(self) -> Any:
        return self.engine.shared.replica

    @property
    def ring(self) -> HashRing:
        return self.membership.ring
