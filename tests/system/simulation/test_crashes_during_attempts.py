"""Nodes of a simulated cluster crash while their jobs wait for a provider."""

import pytest

from somart.core.storage.interface import ALL
from somart.sim.client_operations import RUNNING
from tests.system.simulation.programs import FOLDER, compiled
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

ORDERS = 9
POISON = "o4"


@pytest.mark.parametrize("consistency", ["eventual", "strong"])
def test_a_job_that_crashes_every_node_fails_permanently(consistency, tmp_path):
    source = (FOLDER / "payments.cell").read_text("utf-8")
    path = tmp_path / "app.cell"
    path.write_text(source.replace("consistency: eventual", f"consistency: {consistency}"), "utf-8")
    stage = Stage(compiled(path)[0], 3, seed=5)
    ask, crashes = stage.outside._handle, []

    async def crashing(request, key):
        if request.body["id"] == POISON:
            machine = next(one for one in stage.machines if one.name == RUNNING.get().node)
            crashes.append(machine.name)
            stage.world.after(0, machine.crash)
            stage.world.after(2000, machine.start)
        return await ask(request, key)

    def rows(machine, table):
        engine = stage.member(machine).app.engine
        found = engine.hints().scan(engine.table(table, None), ALL)
        return {key: entry.value for key, entry in found}

    def is_settled(machine):
        jobs = rows(machine, "Shop.#outbox").values()
        return [(job["args"], job["stopped"]) for job in jobs] == [([POISON], True)]

    async def script(stage):
        await stage.until(
            lambda: all(len(stage.member(m).core.membership.live()) == 3 for m in stage.up)
        )
        if consistency == "strong":
            await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in stage.up))
        for number in sorted(range(ORDERS), key=lambda n: f"o{n}" == POISON):
            await stage.ask(stage.machines[number % 3], "pay", f"o{number}")
        await stage.until(lambda: len(stage.up) == 3 and all(map(is_settled, stage.up)), 300_000)
        told = rows(stage.machines[0], "Shop.told")
        assert told.keys() == {f"o{number}" for number in range(ORDERS)} - {POISON}
        assert consistency != "strong" or set(told.values()) == {1}

    stage.outside._handle = crashing
    with stage.outside.intercept_calls():
        stage.direct(script)
    assert 5 <= len(crashes) <= (5 if consistency == "strong" else 15)
