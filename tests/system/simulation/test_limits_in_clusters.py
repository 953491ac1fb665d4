"""Job concurrency limits hold across a cluster, whichever nodes enqueued the jobs."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from somart.sim.fake_http_service import FakeHttpService
from tests.system.simulation.programs import FOLDER, compiled
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

MOST = 2
ORDERS = 24


@contextmanager
def counted(outside: FakeHttpService) -> Iterator[list[int]]:
    """Record the concurrency at each request. A request ends when its sender does."""
    running: list[object] = []
    found: list[int] = []
    plain = outside._handle

    async def ask(request: object, key: object) -> str:
        running.append(request)
        found.append(len(running))
        try:
            return await plain(request, key)  # type: ignore[arg-type]
        finally:
            running.remove(request)

    outside._handle = ask  # type: ignore[method-assign]
    with outside.intercept_calls():
        yield found


async def without_its_leader(stage: Stage) -> None:
    """Cuts off who leads, until another one has led for a while."""
    leader = stage.leader()
    assert leader is not None
    others = [machine for machine in stage.machines if machine is not leader]
    pairs = [pair for m in others for pair in ((leader.name, m.name), (m.name, leader.name))]
    stage.network.conditions.cut.update(pairs)
    await stage.until(lambda: stage.leader() in others)
    await stage.wait(30_000)
    stage.network.conditions.cut.subtract(pairs)
    stage.network.healed(pairs)


@pytest.mark.parametrize("consistency", ["eventual", "strong"])
def test_the_concurrency_limit_holds_across_nodes(consistency: str, tmp_path: Path) -> None:
    source = (FOLDER / "payments.cell").read_text("utf-8")
    source = source.replace("consistency: eventual", f"consistency: {consistency}")
    path = tmp_path / "app.cell"
    path.write_text(source.replace("[tries 1000,", f"[at_once {MOST}, tries 1000,"), "utf-8")
    stage = Stage(compiled(path)[0], 3, seed=11)

    def told() -> int:
        """How many orders have ended on all nodes that live."""
        tables = [stage.member(m).app.engine.table("Shop.told", None) for m in stage.up]
        return min(table.visible() for table in tables)

    async def script(stage: Stage) -> None:
        first = stage.machines[0]
        await stage.until(
            lambda: all(len(stage.member(m).core.membership.live()) == 3 for m in stage.up)
        )
        if consistency == "strong":
            await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in stage.up))
        for number in range(ORDERS):
            await stage.ask(stage.machines[number % 3], "pay", f"o{number}")
        await stage.until(lambda: told() > 3)
        if consistency == "strong":  # it still runs, and waits for whom it has asked
            await without_its_leader(stage)
        else:
            first.crash()
            await stage.until(lambda: told() > 8, 120_000)
            first.start()
        await stage.until(lambda: told() == ORDERS, 400_000)

    with counted(stage.outside) as found:
        stage.direct(script)
    assert len(found) >= ORDERS
    assert max(found) == MOST
