"""A workload of clients that call random handlers on random nodes, and its checks."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any, Protocol

from ..core.executor.app import App
from ..core.jobs.dispatcher import JobDispatcher
from ..core.txn.program import ProgramSpec
from ..core.values import Value
from ..samples.random_arguments import ArgumentGenerator, IdentifierPool
from .client_operations import ERROR, OK, RUNNING, UNKNOWN, ClientOperation
from .machine import Machine
from .state_machine_checks import AllRules, StateObserver
from .timers import SimulatedTimers
lazy from .simulation import Simulation

TIMEOUT_MS = 30_000
"""A client's timeout. A call that times out may still take effect."""
WINDOW = 12
"""The number of consecutive calls that share key names. Later calls use other names, so they do not
overwrite the evidence of a bug.
"""
TRIES = 3
"""The most nodes that a client tries to connect to."""


@dataclass(frozen=True, slots=True)
class EntryPoint:
    """A handler that clients can call. `types` are its parameter types as written in the source."""

    cell: str
    handler: str
    types: tuple[str, ...] = ()


class CallTarget(Protocol):
    """The interface through which clients call a process."""

    app: App

    async def call(self, operation: ClientOperation) -> None: ...


class ClientWorkload:
    """A workload that calls handlers and records the history of the calls.

    Calls are drawn from `entries`, unless a subclass overrides `choose`.
    """

    def __init__(
        self, spec: ProgramSpec, entries: Sequence[EntryPoint], rules: AllRules | None = None
    ) -> None:
        self.spec = spec
        self.entries = list(entries)
        self.calls: dict[str, int] = {OK: 0, ERROR: 0, UNKNOWN: 0, "refused": 0}
        self.operations: list[ClientOperation] = []
        self.carried: list[ClientOperation] = []
        """One pseudo-operation per process, which collects the writes of its jobs."""
        self.ticks: list[tuple[int, str, str]] = []
        """The timer runs, as (time, node, timer name)."""
        self.pool = IdentifierPool()
        self.observer = StateObserver(rules or {})
        self._arguments = ArgumentGenerator(spec.types, self.pool)

    def begin(self, simulation: Simulation) -> None:
        """Attach to the simulation's machines, before any of them starts."""
        self.simulation = simulation
        for machine in simulation.machines:
            machine.born.append(self._born)

    def _born(self, machine: Machine) -> None:
        process: Any = machine.process
        self.observer.watch(machine, process.app, self._report_violation)
        spawn = self.simulation.spawn
        rng = self.simulation.world.stream(f"calls/{machine.name}/{machine.incarnation}")
        if any(cell.soma_stores or cell.soma_timers for cell in process.app.cells.values()):
            process.app.new_key = lambda: f"{rng.getrandbits(128):032x}"
            process.app.node = process.id
        SimulatedTimers(machine, process.app, process.gate, process.tape, spawn, self.on_timer_tick)
        if process.app.outboxes:
            spawn(machine, self._job_runner(machine, process, rng), lasting=True)

    def _job_runner(
        self, machine: Machine, process: Any, rng: Random
    ) -> Callable[[], Awaitable[None]]:
        """Return a task that runs the job dispatcher of a process."""
        world = self.simulation.world

        def log(line: str) -> None:
            world.note(machine.name, "log", line)

        dispatcher = JobDispatcher(process.app, log, rng=rng, job_owner=process.job_ownership)
        operation = ClientOperation(-1, machine.name, "", "jobs", (), world.now)
        self.carried.append(operation)

        async def run() -> None:
            RUNNING.set(operation)
            with process.tape.running():
                await dispatcher.run()

        return run

    def on_timer_tick(self, node: str, timer: str) -> None:
        """Record that an `every` or `after` block runs on a node."""
        self.ticks.append((self.simulation.world.now, node, timer))

    def _report_violation(self, node: str, sentence: str) -> None:
        self.simulation.fail(sentence, node)

    # --- Calls ------------------------------------------------------------------------------------

    def call(self, number: int) -> None:
        """Start call `number` on the first of a few random nodes that accepts connections."""
        rng = self.simulation.world.stream(f"call/{number}")
        machines = self._pick_machines(rng, number)
        cell, handler, args = self.choose(rng, number)
        up = next((m for m in machines if m.process is not None and not m.stopping), None)
        if up is None:
            self.calls["refused"] += 1
            return
        now = self.simulation.world.now
        operation = ClientOperation(number, up.name, cell, handler, tuple(args), now)
        self.operations.append(operation)
        self.send(up, operation)

    def _pick_machines(self, rng: Random, number: int) -> list[Machine]:
        machines = self.simulation.present()
        return rng.sample(machines, min(rng.randint(1, TRIES), len(machines)))

    def choose(self, rng: Random, number: int) -> tuple[str, str, Sequence[Value]]:
        """Return the cell, handler and arguments for call `number`."""
        entry = rng.choice(self.entries)
        window = number // WINDOW
        args = [self._arguments.draw(rng, text, window) for text in entry.types]
        return entry.cell, entry.handler, args

    def send(self, machine: Machine, operation: ClientOperation) -> None:
        """Deliver a call to a machine. A paused machine handles it when it resumes."""
        self.simulation.world.note(machine.name, "call", operation)
        process: Any = machine.process
        called: CallTarget = process

        async def run() -> None:
            await called.call(operation)
            machine.drain()
            self.ended(operation)

        machine.do(lambda _: self.simulation.spawn(machine, run))

    def ended(self, operation: ClientOperation) -> None:
        """Record the response to a call."""
        self.calls[operation.status] += 1
        self.simulation.world.note(operation.node, "answer", str(operation))
        if operation.status == OK:
            self.pool.learn(operation.result)

    # --- Checks -----------------------------------------------------------------------------------

    def look(self) -> Sequence[str]:
        return self.observer.invariants(self.processes())

    def verdict(self) -> Sequence[str]:
        self.calls[UNKNOWN] = sum(operation.status == UNKNOWN for operation in self.operations)
        return ()

    def may_wipe(self, machine: Machine) -> bool:
        return False

    def processes(self) -> list[Any]:
        """Return the running processes, in machine order."""
        machines = self.simulation.machines
        return [machine.process for machine in machines if machine.process is not None]


def entry_points_of(
    spec: ProgramSpec, types: Callable[[str, str], Sequence[str]], left_out: Iterable[str] = ()
) -> tuple[EntryPoint, ...]:
    """Return the public handlers of live cells. `types` returns a handler's parameter types."""
    skipped = {"request", "ws", "event", *left_out}
    return tuple(
        EntryPoint(cell.soma_name, info.name, tuple(types(cell.soma_name, info.name)))
        for cell in spec.live
        for info in cell.soma_handlers.values()
        if not info.private and info.name not in skipped
    )


def signatures(known: Mapping[tuple[str, str], Sequence[str]]) -> Callable[[str, str], list[str]]:
    """Turn parameter types by (cell, handler) into the `types` argument of `entry_points_of`."""
    return lambda cell, handler: list(known[cell, handler])
