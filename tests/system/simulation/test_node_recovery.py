"""Production nodes after a disk fault: which ones halt, and when a replacement is ready."""

import pytest

from somart.cluster.redundancy_gate import RedundancyGate
from somart.cluster.replication.status import raft_status
from somart.core.backends.sqlite.disk_health import damaged_error
from somart.core.base.timer_ticks import BACKUP_TIME, RESTORED_TICKS
from somart.sim.client_operations import ERROR, OK
from tests.system.simulation.programs import compiled, program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

NOTES = """
cell Notes {{
    memory {{ notes: Map<String, Int> [persistent] }}
    scale {{ replicas: 3, shard: notes, consistency: {consistency}, tolerance: 1 }}
    on fill() {{ for n in range(0, 60) {{ notes.set("k{{n}}", n) }} }}
    on size() {{ len(notes.values) }}
    {more}
}}
"""


def notes(tmp_path, consistency, nodes=3, more=""):
    file = tmp_path / "notes.cell"
    file.write_text(NOTES.format(consistency=consistency, more=more), encoding="utf-8")
    return Stage(compiled(file)[0], nodes, seed=3)


async def voting(stage):
    await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in stage.machines))


async def assert_only_halted(stage, halted, reason):
    engine = stage.member(halted).engine
    await stage.until(lambda: engine.halted)
    assert reason in engine.halted
    assert "an empty data directory and --join" in engine.halted
    for call in (("read", "k"), ("write", "k", 0)):
        rejected = await stage.ask(halted, *call)
        assert (rejected.status, reason in str(rejected.result)) == (ERROR, True)
    first, second = (machine for machine in stage.machines if machine is not halted)
    await stage.wait(3_000)
    assert (await stage.ask(first, "write", "k", 99)).status == OK
    assert (await stage.ask(second, "read", "k")).result == 99
    member = stage.member(first)
    assert raft_status(member.core, member.engine.log.service, 3)["consensus"]["tolerates"] == 0
    halted.wipe()
    halted.seeds = (first.address,)
    halted.start()
    await stage.wait(5_000)
    assert (await stage.ask(halted, "read", "k")).result == 99


@pytest.mark.parametrize(("old", "new"), [(8, 2), (2, 8)])
def test_only_the_node_with_a_divergent_log_halts(old, new):
    async def script(stage):
        await voting(stage)
        forked = stage.leader()
        forgetful, behind = (machine for machine in stage.machines if machine is not forked)
        behind.crash()
        copy = forgetful.disk.copy()
        for number in range(old):
            assert (await stage.ask(forked, "write", "k", number)).status == OK
        await stage.wait(1_000)
        forked.crash()
        forgetful.crash()
        forgetful.disk.roll_back(copy)
        forgetful.start()
        behind.start()
        await stage.wait(6_000)
        for number in range(new):
            assert (await stage.ask(behind, "write", "k", -number)).status == OK
        forked.start()
        await assert_only_halted(stage, forked, "has diverged")

    Stage(program("strong")[0], 3, seed=5).direct(script)


def test_a_leader_with_damaged_rows_halts_and_is_replaced():
    async def script(stage):
        await voting(stage)
        leader = stage.leader()
        stage.member(leader).engine.local.database.condition.damaged["Some.slot"] = "a bit"
        await assert_only_halted(stage, leader, "damaged data: Some.slot")

    Stage(program("strong")[0], 3, seed=5).direct(script)


@pytest.mark.parametrize("consistency", ["eventual", "strong"])
def test_a_member_halts_when_replication_reads_a_damaged_row(tmp_path, monkeypatch, consistency):
    async def script(stage):
        await stage.wait(8_000)
        healthy, damaged, _ = stage.machines
        member = stage.member(damaged)

        def fail(*_args):
            member.engine.local.database.condition.damaged["Notes.notes"] = "a bit"
            raise damaged_error("Notes.notes")

        monkeypatch.setattr(member.engine.log.tables, "has", fail)
        monkeypatch.setattr(member.engine.shared, "apply", fail)
        assert (await stage.ask(healthy, "fill")).status == OK
        await stage.until(lambda: member.engine.halted)
        assert (await stage.ask(damaged, "fill")).status == ERROR
        assert not member.job_ownership.owns_job(member.app.top_level[0], damaged.name, bool)
        await stage.wait(5_000)
        assert (await stage.ask(healthy, "size")).result == 60

    notes(tmp_path, consistency).direct(script)


async def until_ready(stage, machine):
    member = stage.member(machine)
    gate = RedundancyGate(member.driver)

    def is_open():
        if not (member.driver.missing_data() or member.core.startup_gate.waits_for()):
            gate.step()
        return not gate.waits_for

    await stage.until(is_open)


@pytest.mark.parametrize("new_id", [False, True])
@pytest.mark.parametrize("consistency", ["eventual", "causal", "strong"])
def test_the_next_node_may_stop_when_a_replacement_is_ready(tmp_path, consistency, new_id):
    async def script(stage):
        first, second, lost, spare = stage.machines
        spare.wipe()
        await stage.wait(8_000)
        assert (await stage.ask(first, "fill")).status == OK
        await stage.wait(2_000)
        lost.wipe()
        replacement = spare if new_id else lost
        if new_id:
            address = lost.address
            lost.move("nowhere:1")
            spare.move(address)
        replacement.start()
        await until_ready(stage, replacement)
        first.crash()
        await stage.wait(3_000)
        assert (await stage.ask(second, "size")).result == 60

    notes(tmp_path, consistency, nodes=4).direct(script)


def test_a_restarted_node_is_ready_when_it_has_the_writes_that_it_missed(tmp_path):
    async def script(stage):
        first, second, third = stage.machines
        await stage.wait(8_000)
        second.crash()
        assert (await stage.ask(first, "fill")).status == OK
        await stage.wait(1_000)
        second.start()
        await until_ready(stage, second)
        first.crash()
        await stage.wait(3_000)
        assert (await stage.ask(third, "size")).result == 60

    notes(tmp_path, "eventual").direct(script)


@pytest.mark.parametrize("consistency", ["eventual", "strong"])
def test_a_member_reports_that_it_has_lost_its_data(tmp_path, consistency):
    async def script(stage):
        await stage.wait(8_000)
        *others, wiped = stage.machines
        assert stage.member(wiped).driver.missing_data() == ""
        for machine in others:
            machine.pause()
        wiped.wipe()
        wiped.start()
        await stage.wait(3_000)
        assert "still fetching" in stage.member(wiped).driver.missing_data()

    notes(tmp_path, consistency).direct(script)


@pytest.mark.parametrize(("row", "runs"), [("Notes._every_1", 1), (BACKUP_TIME, 1), ("other", 0)])
def test_a_restored_cluster_catches_up_a_missed_timer_run(tmp_path, row, runs):
    async def script(stage):
        (machine,) = stage.machines
        two_days_ago = stage.member(machine).engine.clock() - 2 * 86_400_000
        machine.wipe()
        restored = {row: (row, str(two_days_ago), "string", 0, 0)}
        machine.disk.tables[f"#cluster.{RESTORED_TICKS}"] = restored
        machine.start()
        await stage.wait(8_000)
        assert (await stage.ask(machine, "size")).result == runs

    daily = 'every day at 12:00 { notes.set("{notes.len}", 1) }'
    notes(tmp_path, "strong", nodes=1, more=daily).direct(script)
