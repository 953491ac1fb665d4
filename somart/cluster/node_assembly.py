"""Assembles a cluster node, for both real processes and the simulator.

Everything that differs between the two is injected: the engine and its disk, the clock, the random
generator, and the host, which transports messages and receives notifications.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

from msgspec.structs import replace

from ..core.jobs.timers import timer_name
from ..core.node.single_node import NodeAddresses
from ..core.protocols.wire.clocks import Clock
from ..core.protocols.wire.cluster_config import ClusterConfig
from .driver import NodeDriver
from .event_broadcast import ClusterEventFeed
from .host_interface import NodeHost
from .job_ownership import ClusterJobOwnership
from .membership.member_table import first_record
from .membership.swim import Membership
from .raft.core import RaftConfig
from .redundancy_gate import RedundancyGate
from .replication.core import ClusterCore
from .replication.member_records import (
    stored_cluster,
    stored_lost_founder,
    stored_members,
    stored_record,
)
from .timer_leadership import TimerLeadership
lazy from ..core.txn.event_hub import EventHub
lazy from ..core.txn.program import ProgramSpec
lazy from .engine import ClusterEngine
lazy from .raft.service import ServiceConfig


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """The settings for one run of a node.

    Without `seeds`, it founds a cluster unless its data already belongs to one. `service` sets the
    limits of the Raft log, which tests may lower. With `may_found`, its host restarts it without
    seeds if none of them has a cluster (`membership/seed_survey.py`).
    """

    addresses: NodeAddresses
    seeds: Sequence[str]
    config: ClusterConfig
    clock: Clock
    rng: Random
    service: ServiceConfig | None = None
    may_found: bool = False


class NodeComponents:
    """Membership, replication and consensus on top of an open engine.

    `hub` carries the program's events. Raises SomaError if the data cannot be read or written.
    """

    def __init__(
        self,
        spec: ProgramSpec,
        engine: ClusterEngine,
        hub: EventHub,
        settings: NodeSettings,
        host: NodeHost,
    ) -> None:
        shared = engine.shared
        config = settings.config
        clock = settings.clock
        rng = settings.rng
        self._engine = engine
        self._clock = clock
        self._founds = stored_record(shared) is None and not settings.seeds
        self.membership = self._create_membership(settings, host)
        self.core = core = ClusterCore(config, clock, rng, shared, self.membership, host)
        self.driver = NodeDriver(
            core,
            engine,
            clock,
            rng,
            ClusterEventFeed(core, hub, shared.origin, shared.boot),
            host,
            replicas=voter_count(spec),
            raft=raft_config(config),
            service=settings.service,
            schedules=_strong_schedules(spec),
        )
        self.redundancy = RedundancyGate(self.driver)

    def _create_membership(self, settings: NodeSettings, host: NodeHost) -> Membership:
        """Resume membership from the stored records, with this run's addresses."""
        shared = self._engine.shared
        bus, http = settings.addresses.bus, settings.addresses.http
        record = stored_record(shared) or first_record(shared.node_id, bus, http, self._founds)
        return Membership(
            replace(record, address=bus, http=http),
            settings.config,
            settings.clock,
            settings.rng,
            seeds=tuple(settings.seeds),
            known=stored_members(shared),
            cluster=stored_cluster(shared),
            on_lost_member_claim=host.on_lost_member_claim,
            may_found=settings.may_found,
            lost_founder=stored_lost_founder(shared),
        )

    def start(self) -> None:
        """Start the components once the host can take callbacks. Raises SomaError."""
        self.core.startup_gate.await_members()
        self.driver.start()
        if self._founds:
            self._engine.flush()  # persist the cluster name before a joining node adopts it

    def gate(self) -> TimerLeadership:
        """Return the component that decides which node runs timers."""
        return TimerLeadership(self.core, self._engine.log, self._clock, self.job_ownership())

    def job_ownership(self) -> ClusterJobOwnership:
        """Return the component that decides which jobs this node runs."""
        return ClusterJobOwnership(self.core, self._engine)


def voter_count(spec: ProgramSpec) -> int:
    """Return the number of voters: the largest `replicas` of a strong cell, or 0 if none."""
    scales = (cell.soma_scale for cell in spec.all_cells if cell.soma_scale is not None)
    return max((scale.replicas for scale in scales if scale.consistency == "strong"), default=0)


def _strong_schedules(spec: ProgramSpec) -> list[str]:
    """Return the names of the `every` blocks whose runs go through the log."""
    return [
        timer_name(cell.soma_path, info)
        for cell in spec.all_cells
        if cell.soma_scale is not None and cell.soma_scale.consistency == "strong"
        for info in cell.soma_timers
        if info.kind == "every"
    ]


def raft_config(config: ClusterConfig) -> RaftConfig:
    """Return the Raft timeouts, keeping the default ratio of heartbeat to election timeout."""
    defaults = RaftConfig()
    heartbeat_ms = max(1, defaults.heartbeat_ms * config.election_ms // defaults.election_ms)
    return RaftConfig(election_ms=config.election_ms, heartbeat_ms=heartbeat_ms)
