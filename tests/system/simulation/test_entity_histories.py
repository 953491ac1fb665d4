"""Entity histories converge on all nodes despite crashes, full disks and truncated logs."""

from functools import partial
from random import Random

import pytest

from somart.cluster.raft.settings import ServiceConfig
from somart.cluster.replication.history_sync import HistorySync
from somart.cluster.strong.tables import StrongTables
from somart.core.base import limits
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.sim.client_operations import OK
from somart.sim.cluster_node import SimulatedMember
from tests.system.simulation.programs import compiled
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

SOURCE = """
cell Lamps {
    memory { lamps: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: CONSISTENCY }
    state lamp { initial: lit  lit -> lit }
    on turn(id: String) { transition(id, "lit")  id }
}
"""
LAMPS = [f"lamp {number}" for number in range(8)]


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "BACKLOG_BYTES", 3_000)
    service = ServiceConfig(log_entries=8, retained_entries=2, chunk_bytes=500)
    monkeypatch.setattr(
        "tests.system.simulation.scripted.SimulatedMember",
        partial(SimulatedMember, service=service),
    )

    def run(consistency, seed, script):
        (path := tmp_path / "lamps.cell").write_text(SOURCE.replace("CONSISTENCY", consistency))
        config = ClusterConfig(journal_batches=3)
        Stage(compiled(path)[0], 3, seed, config).direct(script)

    return run


def histories(stage, machine):
    member = stage.member(machine)
    past = member.app.Lamps.soma_bound[0].entities.past
    return {lamp: past.of(lamp, member.engine.clock()) for lamp in LAMPS}


async def turn(stage, machine, lamps):
    for lamp in lamps:
        assert (await stage.ask(machine, "turn", lamp)).status == OK


async def outages(stage):
    """Each node is away once, while the others go on. One of them has a full disk instead."""
    rng = Random(stage.settings.seed)
    await stage.wait(10_000)
    for number, away in enumerate(stage.machines):
        others = [machine for machine in stage.machines if machine is not away]
        await turn(stage, away, LAMPS)
        await stage.wait(rng.randrange(300, 600))
        if number == 1:
            away.disk.full = True
        else:
            away.crash()
        await stage.wait(8_000)
        for other in others:
            await turn(stage, other, LAMPS)
        away.disk.full = False
        if number != 1:
            away.start()
        await stage.wait(15_000)
    await everybody_has(stage, 9)


async def everybody_has(stage, steps):
    for machine in stage.machines:
        machine.crash()
        machine.start()
    await stage.wait(5_000)
    first, *others = (histories(stage, machine) for machine in stage.machines)
    assert others == [first, first], "a gap"
    assert {len(told) for told in first.values()} == {steps}


@pytest.mark.parametrize("consistency", ["strong", "eventual", "causal"])
def test_histories_converge_on_all_nodes(run, consistency):
    run(consistency, 1, outages)


def test_compacted_history_arrives_with_the_snapshot(run, monkeypatch):
    monkeypatch.setattr(StrongTables, "_merge_histories", lambda _, row: "#shelves" in row[0])
    with pytest.raises(ExceptionGroup) as raised:
        run("strong", 1, outages)
    assert "a gap" in str(raised.value.exceptions[0])


async def overtaken(stage):
    """The last step of each entity is still in the journal, the one before it is not: the states
    come by the stream, and comparing finds nothing."""
    await stage.wait(10_000)
    writer, _, away = stage.machines
    away.crash()
    await turn(stage, writer, [*LAMPS[:2], *LAMPS[2:3] * 4, *LAMPS[:3]])
    await stage.wait(3_000)
    away.start()
    await stage.wait(30_000)
    assert histories(stage, away) == histories(stage, writer), "a gap"


def test_a_missed_transition_is_fetched(run, monkeypatch):
    run("eventual", 1, overtaken)
    monkeypatch.setattr(HistorySync, "step", lambda _: None)
    with pytest.raises(ExceptionGroup) as raised:
        run("eventual", 1, overtaken)
    assert "a gap" in str(raised.value.exceptions[0])
