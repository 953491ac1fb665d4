"""A bank with strong memory, in a Raft group of one node."""

from collections.abc import Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from copy import copy
from pathlib import Path
from random import Random
from typing import Any

import trio
import trio.testing

from somart import App, Cell, ProgramSpec, SomaError, handler
from somart.cluster.engine import ClusterEngine
from somart.cluster.raft.core import HardState, Raft, RaftConfig
from somart.cluster.raft.log import RaftLog
from somart.cluster.raft.log_storage import load
from somart.cluster.raft.replicated_state import ReplicatedState
from somart.cluster.raft.service import ConsensusService
from somart.core.model.program_spec import ScaleSpec
from somart.core.protocols.wire.raft_messages import Configuration
from somart.core.values import Value
from tests.backends.cluster_unit.cluster_cells import ManualClock, Shop
from tests.support.engine_shells import Bystander, InGoodStanding


@handler("both", "key")
async def both(self: Any, key: Value) -> Value:
    """Adds one in strong memory and in the node's own."""
    number = (await self.stock.get(key) or 0) + 1
    await trio.lowlevel.checkpoint()
    await self.stock.set(key, number)
    self.mine.set(key, (self.mine.get(key) or 0) + 1)
    return number


@handler("tell", "name", "write")
async def tell(self: Any, name: Value, write: Value) -> Value:
    """Emits, in a transaction that writes strong memory or none."""
    if write:
        await self.stock.set("told", 1)
    self.emit(name)


SCALE = ScaleSpec(replicas=3, shard="stock", consistency="strong", tolerance=1)
PARTS = {k: copy(part) for k, part in vars(Shop).items() if not k.startswith(("__", "soma"))}
for declaration in (part for part in PARTS.values() if hasattr(part, "table")):
    declaration.table = ""  # the new class names its tables
Bank: Any = type(
    "Bank", (Cell,), {**PARTS, "soma_name": "Bank", "soma_scale": SCALE, "both": both, "tell": tell}
)


class Solo:
    """A group of one, whose clock stands still."""

    def __init__(self, data: Path | None = None) -> None:
        self.clock = ManualClock()
        self.shell = Bystander()
        self.engine = ClusterEngine(
            ProgramSpec("bank", (Bank,)), "a", data, clock=self.clock, host=self.shell
        )
        self.app = App(ProgramSpec("bank", (Bank,)), self.engine)
        state = ReplicatedState(self.engine.log.tables)
        log, hard, applied = RaftLog(1, 0, Configuration(("a",))), HardState(), 1
        if self.engine.local.database is not None:
            found = load(self.engine.log, state)
            if not found.fresh:
                log, hard, applied = found.log, found.state, found.applied
                log = RaftLog(1, 0, Configuration(("a",)), log.entries)
        raft = Raft(
            "a", RaftConfig(), Random(1), self.clock.now, state=hard, log=log, applied=applied
        )
        service = ConsensusService(raft, state, self.engine.log.tables, self.engine.shared.boot)
        self.engine.log.start(service, InGoodStanding())

    async def carry(self) -> None:
        while True:
            self.engine.log.drive(self.clock.monotonic())
            if self.engine.local.last_ticket:
                with suppress(SomaError):  # a full disk: reported to the commit's waiter
                    await self.engine.wait_durable(self.engine.local.last_ticket)
            self.engine.log.drive(self.clock.monotonic())
            await self.shell.woken.wait()
            self.shell.woken = trio.Event()

    def lead(self) -> None:
        """Lets so much time pass that the only member elects itself."""
        service = self.engine.log.service
        assert service is not None
        self.clock.now += 5_000
        service.tick(self.clock.now)
        self.shell.woken.set()

    @asynccontextmanager
    async def running(self) -> Any:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.carry)
            self.lead()
            yield self
            nursery.cancel_scope.cancel()
        self.app.close()

    async def call(self, name: str, *args: Value) -> Any:
        return await self.app.invoke("Bank", name, args)


def solo(body: Callable[[Solo], Awaitable[None]], data: Path | None = None) -> None:
    """Run a body on a member that uses its log and, unless it has `data`, on one that does not."""

    async def main(bypasses: bool) -> None:
        node = Solo(data)
        if not bypasses:
            node.engine.bypass.poll = lambda _has_pending: None
        with trio.fail_after(20):
            async with node.running():
                while bypasses and not node.engine.bypass.is_open:
                    node.shell.woken.set()
                    await trio.lowlevel.checkpoint()
                await body(node)

    modes = (False,) if data else (False, True)
    for bypasses in modes:
        trio.run(main, bypasses)
