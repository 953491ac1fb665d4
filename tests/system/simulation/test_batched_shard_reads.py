"""Reads of a slot that is sharded over a cluster are batched, unless it is causal."""

import pytest

from somac.load import load_text
from tests.support.programs import compile_program
from tests.system.simulation.scripted import Stage

SOURCE = """cell Orders {
    memory { orders: Map<String, Map> [persistent] }
    scale { replicas: 3, shard: orders, consistency: LEVEL, tolerance: 1 }
    on fill() { for n in range(0, 60) { orders.set(n, { n, customer: n % 10 }) } }
    on joined() {
        range(0, 30) |> map(n => {
            let own = orders.get(n).customer
            orders.values |> count(o => o.customer == own)
        })
    }
    on looped() {
        let total = 0
        for n in range(0, 60) { total += orders.get(n).n }
        total
    }
}"""


@pytest.mark.slow
@pytest.mark.parametrize("level", ["eventual", "causal"])
def test_only_causal_reads_stay_in_sequence(level):
    async def script(stage):
        await stage.wait(4_000)
        await stage.ask(stage.machines[0], "fill")
        await stage.wait(2_000)
        reader = stage.machines[1]
        assert list((await stage.ask(reader, "joined")).result) == [6] * 30
        assert (await stage.ask(reader, "looped")).result == sum(range(60))
        metrics = reader.process.app.call_metrics.handlers
        trips = [metrics["Orders", name].round_trips for name in ("joined", "looped")]
        assert min(trips) > 10 if level == "causal" else max(trips) <= 2, trips

    program = load_text(SOURCE.replace("LEVEL", level), "orders.cell").program
    Stage(compile_program(program), 3, 1).direct(script)
