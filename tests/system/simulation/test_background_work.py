"""Timers, `each` and `cancel` in clusters: through failovers, upgrades and wrong clocks."""

from functools import partial

import pytest

from somart.core.jobs.served_ticks import ServedTicks
from somart.sim.cluster_node import SimulatedMember
from tests.system.simulation.programs import compiled
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

CELL = """
cell A {{
    memory {{ rows: Map<String, Int> [persistent]  log: Map<String, Int> [persistent] }}
    scale {{ replicas: 3, consistency: {consistency}, tolerance: 1{more} }}
    on all() {{ rows.values }}
    on logged() {{ log.values }}
    {body}
}}
"""
OFTEN = 'every 2s { rows.set("{now_ms()}.{next_id()}", now_ms()) }'
DAILY = 'every 1d { log.set("daily", 1) }'


@pytest.fixture
def program(tmp_path):
    def compile_cell(body, consistency="strong", more=""):
        path = tmp_path / f"{len(list(tmp_path.iterdir()))}.cell"
        path.write_text(CELL.format(body=body, consistency=consistency, more=more), "utf-8")
        return compiled(path)[0]

    return compile_cell


async def result(stage, machine, *call):
    operation = await stage.ask(machine, *call)
    assert operation.status == "ok", operation.result
    return operation.result


async def replace_nodes(stage, between=lambda machine: None):
    for machine in stage.machines:
        machine.crash()
        between(machine)
        await stage.wait(500)
        machine.start()
        await stage.wait(5_000)


def assert_each_due_time_has_one_run(times):
    assert len(times) == times[-1] // 2000 - times[0] // 2000 + 1 > 10


@pytest.mark.parametrize("consistency", ["strong", "eventual"])
def test_the_next_leader_finishes_a_run(program, consistency):
    body = """every 45s {
        let run = "{now_ms()}"
        each 1 i in range(0, 20) {
            sleep(200)
            rows.set("{run}.{i}", (rows.get("{run}.{i}") ?? 0) + 1)
        }
        log.set(run, 1)
    }"""

    async def script(stage):
        await stage.wait(10_000)
        while len(await result(stage, stage.machines[1], "all")) < 5:
            await stage.wait(100)
        await stage.wait(70)
        first = stage.leader() if consistency == "strong" else stage.machines[0]
        first.crash()
        await stage.wait(35_000)
        assert await result(stage, stage.up[0], "all") == [1] * 20
        assert await result(stage, stage.up[0], "logged") == [1]

    Stage(program(body, consistency), 3, seed=1).direct(script)


def test_a_deposed_leader_and_its_successor_apply_each_step_once(program):
    body = (
        "every 30s { each 1 i in range(0, 40) { sleep(200)  rows.set(i, (rows.get(i) ?? 0) + 1) } }"
    )

    async def script(stage):
        await stage.wait(10_000)
        while not await result(stage, stage.machines[1], "all"):
            await stage.wait(100)
        leader = stage.leader()
        leader.pause()
        await stage.wait(3_000)
        leader.resume()
        await stage.wait(15_000)
        assert await result(stage, leader, "all") == [1] * 40

    Stage(program(body), 3, seed=2).direct(script)


@pytest.mark.parametrize("after", [OFTEN, OFTEN + DAILY])
def test_timer_schedules_survive_reordering(program, after):
    async def script(stage):
        await stage.wait(15_000)
        newer = partial(SimulatedMember, spec=program(after))
        await replace_nodes(stage, lambda machine: setattr(machine, "_factory", newer))
        assert_each_due_time_has_one_run(sorted(await result(stage, stage.machines[0], "all")))

    Stage(program(DAILY + OFTEN), 3, seed=3).direct(script)


def test_due_times_pass_between_leaders_of_version_0_1_and_later_ones(program, monkeypatch):
    """Version 0.1 reads and advances only the sequencer's ticks."""
    old = set()
    last, claim = ServedTicks.last, ServedTicks.claim

    def last_of(self, hints, positional, now):
        return positional if self._app.node in old else last(self, hints, positional, now)

    monkeypatch.setattr(ServedTicks, "last", last_of)
    monkeypatch.setattr(ServedTicks, "claim", lambda s, t: s._app.node in old or claim(s, t))

    async def script(stage):
        await stage.wait(8_000)
        for is_old in (True, False, True, False):
            leader = stage.leader()
            leader.crash()
            old.clear()
            old.update(machine.name for machine in stage.machines if is_old)
            await stage.wait(5_000)
            leader.start()
            await stage.wait(3_000)
        assert_each_due_time_has_one_run(sorted(await result(stage, stage.machines[0], "all")))

    Stage(program(DAILY + OFTEN), 3, seed=4).direct(script)


@pytest.mark.parametrize("ahead", [365 * 86_400_000, 30_000])
def test_a_timer_waits_out_clock_skew_but_not_a_wrong_clock(program, ahead):
    async def script(stage):
        await stage.wait(8_000)
        leader = stage.leader()
        leader.clock.jump(ahead)
        await stage.wait(5_000)
        leader.clock.jump(-ahead)
        await stage.wait(100)
        before = len(await result(stage, leader, "all"))
        await stage.wait(10_000)
        runs = len(await result(stage, leader, "all")) - before
        assert runs >= 4 if ahead > 30_000 else runs == 0

    Stage(program(OFTEN), 3, seed=5).direct(script)


def test_cancel_through_a_follower_sees_every_acknowledged_job(program):
    body = """
        on plan(id: Int) { later remind(id) [in 6s] }
        on unplan(id: Int) { cancel remind(id) }
        on put_off(id: Int) { log.set(id, 1)  cancel remind(id)  later remind(id) [in 6s] }
        on remind(id: Int) { rows.set(id, (rows.get(id) ?? 0) + 1) }
    """

    async def in_a_row(stage, first, second):
        operation = stage.call(*first)
        while operation.ended < 0:
            await stage.wait(1)
        assert await result(stage, *second) is None

    async def script(stage):
        await stage.wait(10_000)
        leader = stage.leader()
        one, other = (machine for machine in stage.machines if machine is not leader)
        for number in range(6):
            second = one, "unplan" if number % 2 else "put_off", number
            await in_a_row(stage, (leader, "plan", number), second)
        metrics = stage.member(other).app.call_metrics
        unrelated = [stage.call(m, "put_off", 10 + n) for n, m in enumerate(stage.machines * 3)]
        await stage.wait(10_000)
        assert all(operation.status == "ok" for operation in unrelated)
        assert not metrics.reruns
        assert await result(stage, leader, "all") == [1] * 12
        leader.crash()
        one.crash()
        assert (await stage.ask(other, "unplan", 99)).status != "ok"

    Stage(program(body), 3, seed=6).direct(script)


@pytest.mark.parametrize(("consistency", "more"), [("strong", ""), ("eventual", ", shard: rows")])
def test_a_row_deleted_through_another_node_stays_deleted(program, consistency, more):
    body = """
        on fill() { for i in range(0, 9) { rows.set(i, i) } }
        on work() { each 1 n in rows.values { sleep(300)  rows.set(n, n + 100) } }
        on remove(key: Int) { rows.delete(key) }
    """

    async def script(stage):
        await stage.wait(10_000)
        first, second, _ = stage.machines
        await result(stage, first, "fill")
        await stage.wait(1_000)
        work = stage.call(first, "work")
        await stage.wait(500)
        for key in (6, 7, 8):
            await result(stage, second, "remove", key)
        await stage.until(lambda: work.ended >= 0)
        await stage.wait(1_000)
        assert await result(stage, second, "all") == list(range(100, 106))

    Stage(program(body, consistency, more), 3, seed=7).direct(script)
