"""One simulation run: its machines, faults and workload, all determined by a seed."""

import hashlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

import trio

from ..core.http.auth.passwords import QUICK
from ..core.protocols.wire.cluster_config import ClusterConfig
from . import fault_schedule
from .client_operations import ClientOperation
from .fake_http_service import FakeHttpService
from .fault_schedule import Fault
from .machine import Factory, Machine
from .network import SimulatedNetwork
from .trio_scheduler import WorldClock, deterministic_scheduling, settle
from .virtual_time import SimulatedWorld, TraceEvent

MINUTE = 60_000
QUIET_MS = 150_000
"""The length of the final, fault-free part of a run, in which replicas must converge."""
POLL_MS = 2_000
START_SPREAD_MS = 3_000
BURST = 0.75
"""The fraction of calls that closely follow the previous one, to provoke conflicts."""
BURST_MS = 6
NEAR = 0.5
"""The fraction of the other calls that start near a fault's start or end, to be interrupted by it.
"""
NEAR_MS = 1_000
"""The greatest distance of such a call from that moment. Most are much closer."""


@dataclass(frozen=True)
class SimulationSettings:
    """The settings of a run. The same program and settings always give the same run.

    `faults` are keys of `fault_schedule.KINDS`. `only_faults` and `only_calls` select faults and
    calls by number; None selects all.
    """

    nodes: int = 5
    seed: int = 1
    minutes: float = 10.0
    faults: tuple[str, ...] = ()
    calls: int = 200
    only_faults: frozenset[int] | None = None
    only_calls: frozenset[int] | None = None
    config: ClusterConfig = field(default_factory=ClusterConfig)

    @property
    def end(self) -> int:
        """The time at which the run ends, in ms."""
        return int(self.minutes * MINUTE)

    @property
    def heal_time(self) -> int:
        """The time at which faults and calls stop, in ms."""
        return max(self.end // 2, self.end - QUIET_MS)


@dataclass(frozen=True)
class SimulationFailure:
    """A violation, with the time it was detected and its node (empty for the whole cluster)."""

    at: int
    node: str
    text: str

    @property
    def kind(self) -> str:
        """The message's prefix, such as `lost write`, `misplaced` or an exception's name."""
        return self.text.partition(":")[0]

    def __str__(self) -> str:
        location = f" {self.node}:" if self.node else ""
        return f"{self.at / 1000:.3f} s:{location} {self.text}"


@dataclass
class SimulationResult:
    """The failures, trace and statistics of a run."""

    settings: SimulationSettings
    failures: list[SimulationFailure]
    trace: list[TraceEvent]
    faults: tuple[Fault, ...]
    calls: dict[str, int]
    messages: int
    bytes: int
    healed_ms: int
    """The time from the end of the faults until all checks passed."""
    names: tuple[str, ...] = ()
    """The names of all machines, including those that joined later."""
    operations: Sequence[ClientOperation] = ()
    """The client calls and their responses, if the workload records them."""

    @property
    def passed(self) -> bool:
        return not self.failures

    def digest(self) -> str:
        """Return a hash of the trace and failures, which is equal for identical runs."""
        hashed = hashlib.sha256()
        for line in self.trace:
            hashed.update(str(line).encode())
        hashed.update(repr(self.failures).encode())
        return hashed.hexdigest()


class Workload(Protocol):
    """The clients of a simulation, and the checks of what they observe."""

    calls: dict[str, int]
    """The number of calls by outcome: ok, error, unknown and so on."""

    def begin(self, simulation: Simulation) -> None:
        """Attach to the simulation's machines, before any of them starts."""

    def call(self, number: int) -> None:
        """Start call `number`, using a random stream of its own."""

    def look(self) -> Sequence[str]:
        """Return the current violations. Called periodically, including during faults."""

    def verdict(self) -> Sequence[str]:
        """Return the checks that still fail. Polled after the faults have ended."""

    def may_wipe(self, machine: Machine) -> bool: ...


def faults_of(settings: SimulationSettings) -> tuple[Fault, ...]:
    """Return all faults that the seed draws, including those that `only_faults` omits."""
    rng = SimulatedWorld(settings.seed).stream("faults")
    return fault_schedule.draw_faults(rng, settings.faults, settings.nodes, settings.heal_time)


class Simulation:
    """The state of one run. All machines use the first as their seed, as with `--join`."""

    def __init__(self, settings: SimulationSettings, factory: Factory, workload: Workload) -> None:
        self.settings = settings
        self.world = SimulatedWorld(settings.seed)
        self.network = SimulatedNetwork(self.world, settings.config)
        self.workload = workload
        self._drawn = faults_of(settings)
        only = settings.only_faults
        self.faults = tuple(f for f in self._drawn if only is None or f.number in only)
        self.machines = self._make_machines(factory)
        self.failures: list[SimulationFailure] = []
        self.outside = FakeHttpService(self.world.stream("outside"))
        self._nursery: trio.Nursery | None = None
        self._running = 0
        self._wake: float | None = None
        self._reported: set[str] = set()

    def _make_machines(self, factory: Factory) -> tuple[Machine, ...]:
        """Create the initial machines and those that join later."""
        first: tuple[str, ...] = ()
        machines: list[Machine] = []
        for number in range(fault_schedule.machine_count(self._drawn, self.settings.nodes)):
            name, config = f"n{number + 1}", self.settings.config
            machine = Machine(name, self.world, self.network, config, factory, first)
            machine.enlisted = number < self.settings.nodes
            first = first or (machine.address,)
            machines.append(machine)
        return tuple(machines)

    def present(self) -> list[Machine]:
        """Return the machines that belong to the cluster, including those that are down."""
        return [machine for machine in self.machines if machine.enlisted]

    def may_wipe(self, machine: Machine) -> bool:
        return self.workload.may_wipe(machine)

    def fail(self, text: str, node: str = "") -> None:
        """Record a violation, unless the same message was already recorded."""
        if text not in self._reported:
            self._reported.add(text)
            self.world.note(node, "FAILURE", text)
            self.failures.append(SimulationFailure(self.world.now, node, text))

    # --- Tasks ------------------------------------------------------------------------------------

    def spawn(
        self, machine: Machine, task: Callable[[], Awaitable[None]], lasting: bool = False
    ) -> None:
        """Start a task that is cancelled when the machine's current process ends.

        A `lasting` task does not count as busy, so it does not delay decommissioning.
        """
        assert self._nursery is not None
        scope = trio.CancelScope()
        machine.died.append(scope.cancel)
        self._running += 1
        machine.busy += not lasting
        self._nursery.start_soon(self._run_task, machine, scope, task, lasting)

    async def _run_task(
        self,
        machine: Machine,
        scope: trio.CancelScope,
        task: Callable[[], Awaitable[None]],
        lasting: bool,
    ) -> None:
        try:
            with scope:
                await task()
        except Exception as error:
            machine.broken(error)
        finally:
            self._running -= 1
            machine.busy -= not lasting
            if scope.cancel in machine.died:
                machine.died.remove(scope.cancel)

    async def _advance(self, until: int) -> None:
        """Run all events up to `until`, and the tasks that they wake."""
        world = self.world
        while (at := world.next_at()) is not None and at <= until:
            world.step()
            if self._running:
                self._schedule_wakeup(await settle())
        world.now = max(world.now, until)

    def _schedule_wakeup(self, seconds: float) -> None:
        """Schedule an empty event, so that virtual time stops when a task's sleep ends."""
        if seconds != float("inf"):
            wake = self.world.now + max(1, int(seconds * 1000 + 0.999))
            if self._wake is None or not self.world.now < self._wake <= wake:
                self._wake = wake
                self.world.after(wake - self.world.now, lambda: None)

    # --- Running ----------------------------------------------------------------------------------

    async def run(self) -> SimulationResult:
        """Run the whole simulation. Must be called inside trio."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            healed = await self._play()
            nursery.cancel_scope.cancel()
        return SimulationResult(
            self.settings,
            self.failures,
            self.world.trace,
            self.faults,
            self.workload.calls,
            self.network.messages,
            self.network.bytes,
            healed,
            tuple(machine.name for machine in self.machines),
        )

    async def _play(self) -> int:
        self._schedule()
        settings = self.settings
        while self.world.now < settings.heal_time and not self.failures:
            await self._advance(min(settings.heal_time, self.world.now + POLL_MS))
            for text in self.workload.look():
                self.fail(text)
        self.world.note("", "healed")
        fault_schedule.heal(self)
        await self._converge()
        return self.world.now - settings.heal_time

    async def _converge(self) -> None:
        """Run until all checks pass, and record the remaining failures if time runs out."""
        left: Sequence[str] = ()
        while not self.failures and self.world.now < self.settings.end:
            await self._advance(self.world.now + POLL_MS)
            for text in self.workload.look():
                self.fail(text)
            left = self.workload.verdict()
            if not left:
                return
        for text in left:
            self.fail(text)

    def _schedule(self) -> None:
        self.workload.begin(self)
        starts = self.world.stream("starts")
        for number, machine in enumerate(self.machines):
            machine.report_violation = self.fail
            delay = 0 if number == 0 else starts.randrange(START_SPREAD_MS)
            self.world.after(delay, machine.start)
        for fault in self.faults:
            self.world.after(fault.at, partial(self._begin_fault, fault))
        self._schedule_calls()

    def _begin_fault(self, fault: Fault) -> None:
        kind = fault_schedule.KINDS[fault.kind]
        self.world.note("", "fault", fault)
        kind.begin(self, fault)
        self.world.after(fault.duration_ms, partial(self._end_fault, fault))

    def _end_fault(self, fault: Fault) -> None:
        if self.world.now < self.settings.heal_time:
            self.world.note("", "fault ended", f"f{fault.number} {fault.kind}")
            fault_schedule.KINDS[fault.kind].end(self, fault)

    def _schedule_calls(self) -> None:
        settings, rng = self.settings, self.world.stream("calls")
        last = settings.heal_time
        first = at = min(5_000, max(START_SPREAD_MS, last // 10), last // 2)
        moments = [m for fault in self._drawn for m in (fault.at, fault.at + fault.duration_ms)]
        for number in range(settings.calls):
            if rng.random() < BURST:
                at = min(last - 1, at + int(rng.expovariate(1 / BURST_MS)))
            elif moments and rng.random() < NEAR:
                at = rng.choice(moments) + int(rng.choice((-1, 1)) * NEAR_MS ** rng.random())
                at = min(last - 1, max(first, at))
            else:
                at = rng.randrange(first, last)
            if settings.only_calls is None or number in settings.only_calls:
                self.world.after(at, partial(self.workload.call, number))


def simulate(
    settings: SimulationSettings, factory: Factory, workload: Workload
) -> SimulationResult:
    """Run a simulation to its end. Raises KeyError for an unknown fault type."""
    simulation = Simulation(settings, factory, workload)
    with deterministic_scheduling(settings.seed), simulation.outside.intercept_calls():
        token = QUICK.set(True)
        try:
            return trio.run(simulation.run, clock=WorldClock(simulation.world))
        finally:
            QUICK.reset(token)


def without(
    settings: SimulationSettings, faults: frozenset[int], calls: frozenset[int]
) -> SimulationSettings:
    """Return `settings` restricted to the given faults and calls."""
    return replace(settings, only_faults=faults, only_calls=calls)
