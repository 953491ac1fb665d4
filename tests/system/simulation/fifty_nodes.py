"""The paper's scenario: fifty production nodes run the pricing example in virtual time.

With 24 nodes dead, trades are booked and confirmed. With 25 dead, every write fails with a definite
error. After healing, the cluster resumes and every node has every acknowledged trade.
"""

from collections import Counter
from collections.abc import Sequence
from random import Random
from typing import Any

from somart.sim.client_operations import ERROR, OK, UNKNOWN, ClientOperation
from somart.sim.machine import Machine
from tests.support.paths import TESTS
from tests.system.simulation.programs import compiled
from tests.system.simulation.scripted import Stage

PRICING = TESTS / "programs" / "pricing" / "app.cell"
NODES = 50
REFUSED = "refused"


def what(operation: ClientOperation) -> str:
    """Classify a call as ok, unknown (504), or definitely rejected for lack of a quorum (503)."""
    refused = operation.status == ERROR and str(operation.result).startswith("no quorum")
    return REFUSED if refused else operation.status


class Desk:
    """Clients who book trades and confirm them, on nodes that are up, and note what they heard."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.rng: Random = stage.world.stream("desk")
        self.bookings: dict[str, ClientOperation] = {}
        self.confirmations: dict[str, ClientOperation] = {}

    def book(self) -> ClientOperation:
        name = f"T{len(self.bookings)}"
        data = {"id": name, "symbol": self.rng.choice("AB"), "quantity": 10, "price": 2.5}
        self.bookings[name] = call = self.stage.call(self._somewhere(), "book_trade", data)
        return call

    def confirm(self, trade: str) -> ClientOperation:
        self.confirmations[trade] = call = self.stage.call(self._somewhere(), "confirm", trade)
        return call

    def _somewhere(self) -> Machine:
        return self.rng.choice(self.stage.up)

    async def work(self, count: int) -> Counter[str]:
        """Books so many trades, and confirms some that are booked; gives how the calls ended."""
        stage, calls = self.stage, []
        for _ in range(count):
            calls.append(self.book())
            booked = [t for t, call in self.bookings.items() if call.status == OK]
            fresh = [trade for trade in booked if trade not in self.confirmations]
            if fresh and self.rng.random() < 0.5:
                calls.append(self.confirm(self.rng.choice(fresh)))
            await stage.wait(self.rng.randint(1, 60))
        await stage.until(lambda: all(call.ended >= 0 for call in calls))
        assert all(call.ended - call.began < 5_000 for call in calls), "nobody is left hanging"
        return Counter(map(what, calls))

    def owed(self, blotter: Sequence[dict[str, Any]]) -> None:
        """Check a node's data against the responses that clients received."""
        shown = {trade["id"]: trade["status"] for trade in blotter}
        for trade, call in self.bookings.items():
            assert what(call) == UNKNOWN or (trade in shown) == (what(call) == OK), trade
        for trade, call in self.confirmations.items():
            if what(call) != UNKNOWN:
                assert (shown[trade] == "confirmed") == (what(call) == OK), trade


def fifty(seed: int) -> Counter[str]:
    """Run the scenario. Return the outcomes of calls made before the last death was detected."""
    told: Counter[str] = Counter()

    async def script(stage: Stage) -> None:
        await stage.until(lambda: all(len(stage.voters(m)) == NODES for m in stage.machines))
        desk = Desk(stage)
        assert set(await desk.work(20)) == {OK}
        victims = desk.rng.sample(stage.machines, 25)
        await _with_24_dead(stage, desk, victims)
        victims[24].crash(silent=desk.rng.random() < 0.5)
        told.update(await desk.work(10))
        assert OK not in told
        await _with_25_dead(stage, desk)
        await _healed(stage, desk, victims)

    spec, _ = compiled(PRICING)
    Stage(spec, NODES, seed).direct(script)
    return told


async def _with_24_dead(stage: Stage, desk: Desk, victims: Sequence[Machine]) -> None:
    for machine in victims[:24]:
        machine.crash(silent=desk.rng.random() < 0.5)
    await stage.wait(2_000)  # a leader among the dead is replaced
    assert set(await desk.work(40)) == {OK}, "26 of 50 are a quorum"


async def _with_25_dead(stage: Stage, desk: Desk) -> None:
    await stage.until(lambda: stage.leader() is None, 5_000)
    assert set(await desk.work(40)) == {REFUSED}, "25 of 50 are none"
    assert all(
        len(stage.member(m).engine.log.service.raft.configuration.voters) == NODES for m in stage.up
    )


async def _healed(stage: Stage, desk: Desk, victims: Sequence[Machine]) -> None:
    desk.rng.choice(victims).start()
    await stage.until(lambda: stage.leader() is not None)
    await stage.wait(2_000)
    assert set(await desk.work(20)) == {OK}, "26 again"
    for machine in victims:
        machine.start()
    await stage.wait(10_000)
    assert set(await desk.work(20)) == {OK}
    blotters = [await stage.ask(machine, "blotter") for machine in stage.machines]
    assert all(call.result == blotters[0].result for call in blotters)
    desk.owed(blotters[0].result)
