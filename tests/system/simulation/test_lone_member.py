"""A lone member commits without its log, and loses nothing when a second node joins it."""

from itertools import count

import pytest

from somart.sim.client_operations import OK
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow


def kill_first(first, _second):
    first.crash()


def kill_second(_first, second):
    second.crash()


def kill_both(first, second):
    first.crash()
    second.crash()


def fill_disk(first, _second):
    first.disk.full = True


class Join:
    """A join under load. `fault` strikes after the disks have been written `step` times."""

    def __init__(self, step, fault):
        self.step, self.fault = step, fault
        self.writes = []
        self.was_complete = False

    async def load(self, stage, is_done):
        for elapsed in range(20_000):
            if is_done():
                return
            # Later writes are sparse, because the learner then only waits to become a voter.
            if elapsed % (5 if len(self.writes) < 55 else 200) == 0:
                self.writes.append(stage.call(stage.machines[0], "write", len(self.writes)))
            await stage.wait(1)
        pytest.fail("the join made no progress")

    async def __call__(self, stage):
        first, second = machines = stage.machines

        def has_joined():
            return all(len(stage.voters(machine)) == 2 for machine in machines)

        def disk_writes():
            return first.disk.writes + second.disk.writes

        second.crash()
        engine = stage.member(first).engine
        await stage.until(lambda: engine.bypass.is_open)
        await self.load(stage, lambda: len(self.writes) == 5)
        await stage.wait(1500)
        await self.load(stage, lambda: len(self.writes) == 10)
        assert self.writes[0].status == OK
        assert not engine.log.service.raft.log.entries
        second.start()
        await self.load(stage, lambda: not engine.bypass.is_open)
        last = disk_writes() + self.step
        await self.load(stage, lambda: has_joined() or disk_writes() >= last)
        self.was_complete = has_joined()
        self.fault(first, second)
        await stage.wait(200)
        first.disk.full = False
        if engine.halted:
            first.crash()
        for machine in machines:
            if machine not in stage.up:
                machine.start()
        await stage.until(has_joined)
        await stage.wait(10_000)  # for an election
        await self.check(stage)

    async def check(self, stage):
        for machine in stage.machines:
            self.writes.append(await stage.ask(machine, "write", len(self.writes)))
            assert self.writes[-1].status == OK, str(self.writes[-1])
        await stage.wait(3000)
        first, second = [(await stage.ask(m, "everything")).result for m in stage.machines]
        assert first == second
        values, journal, total, recent = first
        assert sorted(values) == sorted(journal) == sorted(set(journal))
        assert (total, recent) == (sum(journal), 0)
        assert {write.args[0] for write in self.writes if write.status == OK} <= set(journal)
        assert (
            0 < (await stage.ask(stage.machines[1], "ticks")).result <= stage.world.now / 1000 + 1
        )


@pytest.mark.parametrize("fault", [kill_first, kill_second, kill_both, fill_disk])
def test_nothing_acknowledged_is_lost_at_any_step_of_a_join(fault):
    for step in count():
        Stage(program("lone")[0], 2, seed=1).direct(join := Join(step, fault))
        if join.was_complete:
            break
    assert step > 20
