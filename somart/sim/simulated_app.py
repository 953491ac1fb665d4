"""A standalone app and its engine on a simulated machine, with disk writes in virtual time."""

from collections.abc import Callable, Iterable
from pathlib import Path

from ..cluster.membership.cluster_id import ClusterIdentity
from ..core.backends.sqlite.engine import StandaloneEngine
from ..core.errors import SomaError
from ..core.executor.app import App
from ..core.jobs.dispatcher import JobOwnership
from ..core.jobs.timers import TimerGate
from ..core.std.times.clock import ClockOverride
from ..core.txn.program import ProgramSpec
from ..core.values import Value
from .client_operations import ERROR, OK, RUNNING, UNKNOWN, ClientOperation
from .disk_adapter import SimulatedDrive
from .machine import ProcessContext
lazy from ..core.protocols.wire.io_actions import Output
lazy from ..core.protocols.wire.messages import Message

FOLDER = Path("data")


class StandaloneProcess:
    """A process that is not part of a cluster, like `soma serve` without `--join`."""

    def __init__(self, birth: ProcessContext, spec: ProgramSpec) -> None:
        self.id = birth.machine.name
        self.machine = birth.machine
        self.app = self._open(birth, spec)
        self.tape = ClockOverride(birth.machine.clock.wall)  # `random` is already seeded

    @property
    def gate(self) -> TimerGate | None:
        """The gate that decides which timers run here, or None to run all."""
        return None

    @property
    def job_ownership(self) -> JobOwnership | None:
        """The policy that decides which jobs run here, or None to run all."""
        return None

    def _open(self, birth: ProcessContext, spec: ProgramSpec) -> App:
        engine = StandaloneEngine(
            FOLDER, clock=birth.clock.wall, disk=SimulatedDrive(birth.machine)
        )
        self.commits = engine.commits
        return (spec.app_class or App)(spec, engine)

    async def call(self, operation: ClientOperation) -> None:
        """Execute a client's call and record its response."""
        RUNNING.set(operation)
        with self.tape.running():
            status, result = await self._invoke(operation)
        operation.end(self.machine.world.now, status, result)

    async def _invoke(self, operation: ClientOperation) -> tuple[str, Value]:
        try:
            return OK, await self.app.invoke(
                operation.cell, operation.handler, list(operation.args)
            )
        except SomaError as error:
            return UNKNOWN if error.definite is False else ERROR, str(error)

    # --- SimulatedProcess -------------------------------------------------------------------------

    boot = ""
    cluster_identity: ClusterIdentity | None = None

    def admit(self, peer: str, boot: str) -> str:
        return ""

    def link_up(self, peer: str, dialled: str = "") -> None:
        pass

    def link_down(self, peer: str) -> None:
        pass

    def receive(self, peer: str, message: Message) -> None:
        pass

    def tick(self) -> None:
        pass

    def due(self) -> int | None:
        return None

    def leave(self, permanently: bool = False) -> None:
        pass

    def decommission_blocker(self) -> str:
        return ""

    def start_decommission(self) -> Callable[[], bool]:
        return lambda: True

    def take(self) -> Iterable[Output]:
        return ()

    def stop(self) -> None:
        self.app.events.close()
