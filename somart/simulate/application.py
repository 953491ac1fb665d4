"""A program on a simulated machine: the app and its engine, with the disk's time made virtual."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from ..cluster.members.belonging import Belonging
from ..engines.standalone import StandaloneEngine
from ..errors import SomaError
from ..program.spec import ProgramSpec
from ..running.app import App
from ..running.dispatch import Duty
from ..running.timers import Gate
from ..std.clock import ClockTape
from ..values import Value
from .drive import Drive
from .history import ERROR, OK, RUNNING, UNKNOWN, Operation
from .machine import Birth

if TYPE_CHECKING:
    from ..wire.messages import Message
    from ..wire.outputs import Output

FOLDER = Path("data")


class Application:
    """A process without a cluster: the program alone, as after `serve` without `--join`."""

    def __init__(self, birth: Birth, spec: ProgramSpec) -> None:
        self.id = birth.machine.name
        self.machine = birth.machine
        self.app = self._open(birth, spec)
        self.tape = ClockTape(birth.machine.clock.wall)  # `repeatable` has seeded `random`

    @property
    def gate(self) -> Gate | None:
        """Who may run timers; None: this node, always."""
        return None

    @property
    def duty(self) -> Duty | None:
        """Which stored calls it carries out; None: all."""
        return None

    def _open(self, birth: Birth, spec: ProgramSpec) -> App:
        engine = StandaloneEngine(FOLDER, clock=birth.clock.wall, disk=Drive(birth.machine))
        self.commits = engine.commits
        return (spec.app_class or App)(spec, engine)

    async def call(self, operation: Operation) -> None:
        """Carries out a client's call and notes its answer."""
        RUNNING.set(operation)
        with self.tape.running():
            status, result = await self._invoke(operation)
        operation.end(self.machine.world.now, status, result)

    async def _invoke(self, operation: Operation) -> tuple[str, Value]:
        try:
            return OK, await self.app.invoke(
                operation.cell, operation.handler, list(operation.args)
            )
        except SomaError as error:
            return UNKNOWN if error.definite is False else ERROR, str(error)

    # --- the process -----------------------------------------------------------------------------

    boot = ""
    belonging: Belonging | None = None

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

    def leave(self, for_good: bool = False) -> None:
        pass

    def staying(self) -> str:
        return ""

    def departure(self) -> Callable[[], bool]:
        return lambda: True

    def take(self) -> Iterable[Output]:
        return ()

    def stop(self) -> None:
        self.app.events.close()
