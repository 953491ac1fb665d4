"""Jobs and timers on stateless nodes, whose every read waits for a database and may fail."""

from functools import partial
from random import Random

import pytest
import trio
import trio.testing

from somart import App
from somart.core.base import limits
from somart.core.executor.operator_actions import QUEUE
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.job_admin import drop, list_jobs
from somart.core.jobs.timers import run_timers
from somart.core.operations.status.node_overview import state_of
from somart.core.storage.hints import hinted
from somart.sim.trio_scheduler import deterministic_scheduling
from tests.system.simulation.programs import compiled
from tests.system.simulation.remote_database import RemoteDatabase
from tests.system.simulation.remote_store import Network, RemoteStore

pytestmark = pytest.mark.slow

PROGRAM = """
cell A {
    memory { runs: Map<String, Int> [persistent]  rows: Map<String, Int> [persistent] }
    state s { initial: new  new -> open -> late }
    on count(name: String) { runs.set(name, (runs.get(name) ?? 0) + 1) }
    on setup() {
        for i in range(0, 12) { later count("job {i}") [in 1s] }
        for i in range(0, 3) { transition("e{i}", "open")  rows.set(i, i) }
        later count("cancelled") [in 5s]
        later fail() [tries 1]
    }
    on forget() { cancel count("cancelled") }
    on fail() { require false else "Always" }
    on all() { runs.keys |> map(key => [key, runs.get(key)]) }
    after 2s in open { count(_id)  transition(_id, "late") }
    every 40s { count("tick")  each 1 n in rows.values { count("step {n}") } }
}
"""


@pytest.mark.parametrize("failures", [0, 0.05])
def test_all_background_work_happens_once_on_two_nodes(tmp_path, monkeypatch, failures):
    monkeypatch.setattr(limits, "LANE_WINDOW", 2)
    (tmp_path / "a.cell").write_text(PROGRAM, "utf-8")
    spec = compiled(tmp_path / "a.cell")[0]

    async def main():
        start = trio.current_time()
        database = RemoteDatabase(lambda: 10**12 + round((trio.current_time() - start) * 1000))
        network = Network(Random(1))
        first, second = (App(spec, RemoteStore(database, network)) for _ in range(2))
        pause, cell = second.operator_actions.pause, second.cells["A"]
        async with trio.open_nursery() as nursery:
            for app in (first, second):
                nursery.start_soon(JobDispatcher(app, lambda _: None, rng=Random(2)).run)
                nursery.start_soon(run_timers, app, lambda _: None)
            await pause(cell, QUEUE, "A.count", "operator", on=False)
            await first.invoke("A", "setup")
            await second.invoke("A", "forget")
            await trio.sleep(1.5)
            assert await first.invoke("A", "all") == []
            await pause(cell, QUEUE, "A.count", "operator", on=True)
            network.failures = failures
            await trio.sleep(60)
            network.failures = 0
            state = await hinted(first.engine, partial(state_of, first, {}, None, None, ""))
            assert [one["count"] for one in state["attention"] if one["kind"] == "call"] == [1]
            assert (await list_jobs(first))["stopped"] == await drop(second, "") == 1
            found = dict(await second.invoke("A", "all"))
            nursery.cancel_scope.cancel()
        return found

    with deterministic_scheduling(1):
        found = trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    names = [*(f"job {n}" for n in range(12)), "e0", "e1", "e2", "tick"]
    assert found == dict.fromkeys([*names, "step 0", "step 1", "step 2"], 1)
