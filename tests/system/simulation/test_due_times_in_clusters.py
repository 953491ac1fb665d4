"""Nodes that are deployed more often than a block is due: each due time has one run."""

from itertools import pairwise
from pathlib import Path

import pytest

from tests.system.simulation.programs import compiled
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

INTERVAL_MS = 120_000
RUNS = 4
PROGRAM = """
cell Reports {{
    memory {{ made: Map<String, Int> [persistent] }}
    scale {{ replicas: 3, consistency: {consistency}, tolerance: 1 }}
    every {rhythm} {{ made.set(to_string(now_ms()), 1) }}
    on all() {{ made.keys |> map(at => to_int(at)) }}
}}
"""


@pytest.mark.parametrize("consistency", ["eventual", "causal", "strong"])
@pytest.mark.parametrize("rhythm", ["2min", "day at 00:02, 00:04, 00:06, 00:08, 00:10, 00:12"])
def test_each_scheduled_run_happens_once(tmp_path: Path, consistency: str, rhythm: str) -> None:
    program = tmp_path / "reports.cell"
    program.write_text(PROGRAM.format(consistency=consistency, rhythm=rhythm), encoding="utf-8")
    found: list[int] = []

    async def script(stage: Stage) -> None:
        await stage.wait(10_000)
        for turn in range(RUNS * INTERVAL_MS // 30_000):
            machine = stage.machines[turn % 3]
            machine.crash()
            await stage.wait(2_000)
            machine.start()
            await stage.wait(28_000)
        found.extend((await stage.ask(stage.machines[0], "all")).result)

    Stage(compiled(program)[0], 3, seed=7).direct(script)
    assert RUNS - 1 <= len(found) <= RUNS + 1
    gaps = [later - earlier for earlier, later in pairwise(sorted(found))]
    assert all(abs(gap - INTERVAL_MS) < 30_000 for gap in gaps), gaps


STAYS = """
cell Orders {{
    memory {{ notes: Map<String, Int> [persistent] }}
    state order {{ initial: new  new -> unpaid -> paid  unpaid -> expired }}
    scale {{ replicas: 3, consistency: {consistency}, tolerance: 1 }}
    after 1min in unpaid {{
        notes.set(_id, (notes.get(_id) ?? 0) + 1)
        transition(_id, "expired")
    }}
    on place(id: String) {{ transition(id, "unpaid") }}
    on pay(id: String) {{ transition(id, "paid") }}
    on look() {{ {{ a: get_status("a"), b: get_status("b"), notes: notes.get("a") }} }}
}}
"""


@pytest.mark.parametrize("consistency", ["eventual", "causal", "strong"])
def test_a_state_timeout_fires_once_across_leader_changes(tmp_path: Path, consistency: str) -> None:
    program = tmp_path / "orders.cell"
    program.write_text(STAYS.format(consistency=consistency), encoding="utf-8")

    async def script(stage: Stage) -> None:
        first, second, third = stage.machines
        await stage.wait(10_000)
        await stage.ask(first, "place", "a")
        await stage.ask(second, "place", "b")
        await stage.wait(20_000)
        await stage.ask(third, "pay", "b")
        for machine in (first, second, third, first):
            await stage.wait(2_000)
            machine.crash()
            await stage.wait(5_000)
            machine.start()
        await stage.wait(5_000)
        assert (await stage.ask(third, "look")).result["a"] == "unpaid"
        await stage.wait(10_000)
        for machine in stage.machines:
            seen = (await stage.ask(machine, "look")).result
            assert seen == {"a": "expired", "b": "paid", "notes": 1}

    Stage(compiled(program)[0], 3, seed=7).direct(script)


OVERDUE = """
cell Boxes {{
    memory {{ runs: Map<String, Int> [persistent] }}
    state box {{ initial: new  new -> packed }}
    scale {{ replicas: 2, consistency: {consistency} }}
    after 3d in packed {{ runs.set("late", 1) }}
    every month on 15 at 02:00 {{ runs.set("monthly", 1) }}
    on pack() {{ transition("a", "packed") }}
    on ran() {{ runs.keys }}
}}
"""


@pytest.mark.parametrize("consistency", ["eventual", "causal"])
def test_a_joining_node_does_not_postpone_overdue_timers(tmp_path: Path, consistency: str) -> None:
    """As after a restore: one node has the rows, and an empty one has the lowest id."""
    program = tmp_path / "boxes.cell"
    program.write_text(OVERDUE.format(consistency=consistency), encoding="utf-8")
    stage = Stage(compiled(program)[0], 2, seed=7)
    empty, founder = stage.machines
    empty.enlisted, empty.seeds, founder.seeds = False, (founder.address,), ()

    async def script(stage: Stage) -> None:
        await stage.wait(5_000)
        await stage.ask(founder, "pack")
        for machine in stage.machines:
            machine.clock.jump(40 * 86_400_000)
        empty.enlisted = True
        empty.start()
        await stage.wait(10_000)
        soon = (await stage.ask(founder, "ran")).result
        await stage.wait(60_000)
        assert [soon, (await stage.ask(founder, "ran")).result] == [["late", "monthly"]] * 2

    stage.direct(script)
