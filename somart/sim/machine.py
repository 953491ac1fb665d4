"""A simulated machine, whose disk, clock and address outlast the processes that run on it."""

from __future__ import annotations

import traceback
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, Protocol

from ..cluster.membership.cluster_id import ClusterIdentity
from ..core.errors import SomaError
from ..core.protocols.wire.cluster_config import ClusterConfig
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.io_actions import Dial, DropLink, LogLine, Output, Send, Undial
from ..core.protocols.wire.messages import Message
from .disk import SimulatedDisk
from .network import SimulatedDialler, SimulatedNetwork
from .virtual_time import EPOCH_MS, SimulatedWorld, VirtualTimer

RESTART_MS = 3_000
LEAVING_MS = 2_000
"""The time that a leaving node has to announce its departure."""
DRAIN_MS = 10_000
"""The longest that a decommissioned node waits for its handoff to complete."""
DRAIN_POLL_MS = 100

_PER_MILLION = 1_000_000


class NodeClock:
    """An implementation of `wire.clocks.Clock` in virtual time.

    `skew` is the wall clock's initial error in ms. `drift` is how fast both clocks gain, in parts
    per million (up to about ±100 for quartz; tests use more).
    """

    def __init__(self, world: SimulatedWorld, skew: int = 0, drift: int = 0) -> None:
        self._world = world
        self._skew = skew
        self._drift = drift
        self._since = 0  # the virtual time of the last rate change
        self._elapsed = 0  # the monotonic clock's reading at that time

    def monotonic(self) -> int:
        passed = self._world.now - self._since
        if self._drift:
            passed += passed * self._drift // _PER_MILLION
        return self._elapsed + passed

    def wall(self) -> int:
        return EPOCH_MS + self.monotonic() + self._skew

    def jump(self, by: int) -> None:
        """Step the wall clock by `by` ms, which may be negative."""
        self._skew += by

    def set_drift(self, drift: int) -> None:
        """Change the rate of both clocks without making them jump."""
        self._elapsed, self._since = self.monotonic(), self._world.now
        self._drift = drift


class SimulatedProcess(Protocol):
    """The machine's interface to one run of the production code, from start to stop or crash.

    `id` is the member id. After each input, the machine executes the actions that `take` returns.
    """

    id: str
    boot: str
    """A token that distinguishes this process from others with the same id."""
    cluster_identity: ClusterIdentity | None
    """The cluster that the process belongs to, or None if it does not check."""

    def admit(self, peer: str, boot: str) -> str:
        """Return why a link with `peer` is rejected, or "" to accept. Called at both ends."""

    def link_up(self, peer: str, dialled: str = "") -> None: ...

    def link_down(self, peer: str) -> None: ...

    def receive(self, peer: str, message: Message) -> None: ...

    def tick(self) -> None: ...

    def due(self) -> int | None:
        """Return the monotonic time at which `tick` should next be called."""

    def leave(self, permanently: bool = False) -> None:
        """Prepare to stop, which may include notifying peers."""

    def decommission_blocker(self) -> str:
        """Return why the node cannot be decommissioned, or "" if it can."""

    def start_decommission(self) -> Callable[[], bool]:
        """Start the handoff. Return a function to poll for its completion."""

    def take(self) -> Iterable[Output]: ...

    def stop(self) -> None:
        """End the process, on shutdown or crash, and abandon all pending work."""


@dataclass(frozen=True, slots=True)
class ProcessContext:
    """The environment of a new process. It schedules its disk writes through `machine`."""

    machine: Machine
    seeds: tuple[str, ...]
    clock: NodeClock
    disk: SimulatedDisk
    rng: Random
    config: ClusterConfig


Factory = Callable[[ProcessContext], SimulatedProcess]


class Machine:
    """A host that runs successive processes of one node. `incarnation` counts their starts."""

    def __init__(
        self,
        name: str,
        world: SimulatedWorld,
        network: SimulatedNetwork,
        config: ClusterConfig,
        factory: Factory,
        seeds: tuple[str, ...] = (),
    ) -> None:
        self.name = name
        self.address = f"{name}:8082"
        self.world = world
        self.network = network
        self.config = config
        self.seeds = seeds
        self.clock = NodeClock(world)
        self.disk = SimulatedDisk(world.stream(f"disk/{name}"))
        self.enlisted = True
        """Whether the machine should run: False before it joins and after it is decommissioned."""
        self.stopping = False
        """Whether the machine has stopped accepting calls."""
        self.busy = 0
        """The number of running calls and timers."""
        self.incarnation = 0
        self.wipes = 0
        self.reverts = 0
        self._copies: deque[dict[str, dict[Any, Any]]] = deque()
        self.process: SimulatedProcess | None = None
        self.report_violation: Callable[[str, str], None] = lambda text, node: None
        self.born: list[Callable[[Machine], None]] = []
        """Callbacks to run when a process has started, before its first input."""
        self.died: list[Callable[[], None]] = []
        """Callbacks to run once, when the current process ends."""
        self._factory = factory
        self._dialler: SimulatedDialler | None = None
        self._paused = False
        self._held: deque[Callable[[], None]] = deque()
        self._ticker: VirtualTimer | None = None
        self._ticks_at = 0
        network.attach(self)

    # --- NetworkHost ------------------------------------------------------------------------------

    @property
    def identity(self) -> str | None:
        return None if self.process is None else self.process.id

    @property
    def paused(self) -> bool:
        return self._paused

    @property
    def boot(self) -> str:
        return "" if self.process is None else self.process.boot

    def hello(self, address: str) -> Hello:
        """Return the process's handshake message. `address` is the one it dials, if any."""
        me = Hello("node", self.identity or "", self.boot)
        cluster_identity = None if self.process is None else self.process.cluster_identity
        return me if cluster_identity is None else cluster_identity.introduce(me, address)

    def admit(self, peer: Hello, dialled: str) -> bool:
        if self.process is None:
            return False
        cluster_identity = self.process.cluster_identity
        is_excluded = cluster_identity is not None and cluster_identity.judge(
            self.hello(""), peer, dialled
        )
        rejected = is_excluded or self.process.admit(peer.id, peer.instance)
        if rejected:
            self.world.note(self.name, "refuse", f"{peer.id}: {rejected}")
        self.drain()
        return not rejected

    def move(self, address: str) -> None:
        """Change the address for the next process, possibly to that of a machine that is down."""
        self.address = address
        self.network.attach(self)

    def link_up(self, peer: str, dialled: str) -> None:
        self.world.note(self.name, "link up", peer)
        self.do(lambda process: process.link_up(peer, dialled))

    def link_down(self, peer: str) -> None:
        self.world.note(self.name, "link down", peer)
        if self._dialler is not None:
            self._dialler.lost(peer)
        self.do(lambda process: process.link_down(peer))

    def receive(self, peer: str, message: Message) -> None:
        self.world.note(self.name, "receive", (peer, message))
        self.do(lambda process: process.receive(peer, message))

    # --- Inputs and outputs -----------------------------------------------------------------------

    def do(self, action: Callable[[SimulatedProcess], None]) -> None:
        """Deliver an input to the current process, or hold it while the machine is paused."""
        if self._paused:
            self._held.append(partial(self._run_action, self.incarnation, action))
        else:
            self._run_action(self.incarnation, action)

    def _run_action(self, epoch: int, action: Callable[[SimulatedProcess], None]) -> None:
        if self.process is None or self.incarnation != epoch:
            return
        try:
            action(self.process)
            self.drain()
        except Exception as error:
            self.broken(error)

    def broken(self, error: Exception) -> None:
        """Fail the run because the node's own code raised an exception."""
        frames = traceback.extract_tb(error.__traceback__)
        location = " < ".join(f"{Path(f.filename).name}:{f.lineno}" for f in reversed(frames[-4:]))
        self.report_violation(f"{type(error).__name__}: {error} at {location}", self.name)

    def drain(self) -> None:
        """Execute the process's pending actions and schedule its next tick."""
        process, dialler = self.process, self._dialler
        if process is None or dialler is None:
            return
        for output in process.take():
            match output:
                case Send(to, message):
                    self.network.send(self, to, message)
                case Dial(address):
                    dialler.want(address)
                case Undial(address):
                    dialler.give_up(address)
                case DropLink(peer, reason):
                    self.world.note(self.name, "drop", f"{peer}: {reason}")
                    self.network.hang_up(self, peer)
                case LogLine(text):
                    self.world.note(self.name, "log", text)
        self._schedule_tick(process)

    def _schedule_tick(self, process: SimulatedProcess) -> None:
        due = process.due()
        if due is None:
            return
        at = self.world.now + max(1, due - self.clock.monotonic())
        if self._ticker is not None:
            if self._ticks_at <= at:
                return
            self._ticker.cancel()
        self._ticks_at = at
        self._ticker = self.world.after(at - self.world.now, self._tick)

    def _tick(self) -> None:
        self._ticker = None
        self.do(lambda process: process.tick())

    # --- Process lifecycle ------------------------------------------------------------------------

    def start(self) -> None:
        """Start a process on the existing disk, unless one is running or `enlisted` is False."""
        if self.process is not None or not self.enlisted:
            return
        self.incarnation += 1
        self.stopping = False
        self.world.note(self.name, "start", f"life {self.incarnation}")
        rng = self.world.stream(f"process/{self.name}/{self.incarnation}")
        self._dialler = SimulatedDialler(self.world, self.network, self, self.config, rng)
        birth = ProcessContext(self, self.seeds, self.clock, self.disk, rng, self.config)
        try:
            self.process = self._factory(birth)
        except SomaError as error:
            self._on_start_failed(error)
            return
        for callback in self.born:
            callback(self)
        for seed in self.seeds:
            self._dialler.want(seed)
        self.drain()

    def _on_start_failed(self, error: SomaError) -> None:
        """Schedule another start, as a process supervisor would."""
        self.world.note(self.name, "start failed", error)
        self.disk.crash()
        self.world.after(RESTART_MS, self.start)

    def crash(self, silent: bool = False) -> None:
        """Kill the process. `silent` simulates a power failure, which closes no connections."""
        self._terminate("crash", silent)

    def leave(self, permanently: bool = False) -> None:
        """Have the node announce its departure, and stop it `LEAVING_MS` later."""
        if self.process is None:
            return
        self.world.note(self.name, "leave", "permanently" if permanently else "")
        self.enlisted = not permanently
        self.do(lambda process: process.leave(permanently))
        incarnation = self.incarnation
        self.world.after(LEAVING_MS, partial(self._left, incarnation))

    def depart(self) -> None:
        """Decommission the node, if it is allowed to leave.

        It leaves permanently once its handoff completes. If that takes longer than `DRAIN_MS`, it
        stops but remains a member.
        """
        process = self.process
        rejected = "it is down" if process is None else process.decommission_blocker()
        if process is None or rejected:
            self.world.note(self.name, "stays", rejected)
            return
        self.stopping = True  # accept no new calls, and let running ones finish
        self._await_handoff(
            self.incarnation, process.start_decommission(), self.world.now + DRAIN_MS
        )

    def _await_handoff(self, epoch: int, done: Callable[[], bool], until: int) -> None:
        if self.process is None or self.incarnation != epoch:
            return
        if self._paused:
            self._held.append(lambda: self._await_handoff(epoch, done, until))
        elif not self.busy and done():
            self.leave(permanently=True)
        elif self.world.now >= until:
            self.leave()
        else:
            again = partial(self._await_handoff, epoch, done, until)
            self.world.after(DRAIN_POLL_MS, again)
        self.drain()

    def _left(self, epoch: int) -> None:
        if self.incarnation == epoch:
            self._terminate("stop", silent=False)

    def _terminate(self, how: str, silent: bool) -> None:
        process, dialler = self.process, self._dialler
        if process is None or dialler is None:
            return
        self.world.note(self.name, how)
        self.process = None
        self._paused = False
        self._held.clear()
        dialler.stop()
        if self._ticker is not None:
            self._ticker.cancel()
            self._ticker = None
        process.stop()
        self.disk.crash()
        self.network.crashed(self, silent)
        died, self.died = self.died, []
        for callback in died:
            callback()

    def wipe(self) -> None:
        """Crash and lose all data."""
        self.crash()
        self.world.note(self.name, "wipe")
        self.wipes += 1
        self.disk.wipe()

    def snapshot_disk(self) -> None:
        """Take a snapshot of the disk for `roll_back`."""
        self._copies.append(self.disk.copy())

    def roll_back(self, allowed: bool) -> None:
        """Consume the oldest snapshot and, if `allowed`, crash and restart from it."""
        copy = self._copies.popleft()
        if allowed:
            self.crash()
            self.world.note(self.name, "older copy")
            self.reverts += 1
            self.disk.roll_back(copy)
            self.start()

    def pause(self) -> None:
        """Suspend the process, like SIGSTOP. Its clock keeps running and its links stay open."""
        if self.process is not None:
            self.world.note(self.name, "pause")
            self._paused = True

    def resume(self) -> None:
        """Resume the process, like SIGCONT, and deliver all held inputs at once."""
        if not self._paused:
            return
        self.world.note(self.name, "resume")
        self._paused = False
        while self._held and not self._paused:
            self._held.popleft()()
