"""After voters are decommissioned, the rest stay available, however few and whichever led."""

from collections.abc import Awaitable, Callable

import pytest

from somart.cluster.replication.version_vector import member_of
from somart.sim.client_operations import OK
from somart.sim.machine import Machine
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

Script = Callable[[Stage], Awaitable[None]]


def play(script: Script, nodes: int, seed: int = 5) -> None:
    spec, _ = program("strong")
    Stage(spec, nodes, seed=seed).direct(script)


async def all_vote(stage: Stage) -> None:
    count = len(stage.machines)
    await stage.until(lambda: all(len(stage.voters(m)) == count for m in stage.machines))
    assert (await stage.ask(stage.machines[0], "write", "k", 1)).status == OK


async def goes_on(stage: Stage, staying: list[Machine]) -> None:
    """Those that stay are the group, and it writes and reads."""
    names = tuple(sorted(machine.name for machine in staying))
    await stage.until(lambda: all(tuple(map(member_of, stage.voters(m))) == names for m in staying))
    await stage.until(lambda: not any(stage.member(m).engine.log.rejection() for m in staying))
    for number, machine in enumerate(staying):
        assert (await stage.ask(machine, "write", "k", number + 2)).status == OK
        assert (await stage.ask(machine, "read", "k")).result == number + 2


@pytest.mark.parametrize("leads", [True, False])
@pytest.mark.parametrize("seed", range(5))
def test_one_of_two_voters_can_leave(leads: bool, seed: int) -> None:
    async def script(stage: Stage) -> None:
        await all_vote(stage)
        leaver = next(m for m in stage.machines if (m is stage.leader()) == leads)
        leaver.depart()
        await stage.until(lambda: leaver.process is None)
        await goes_on(stage, [m for m in stage.machines if m is not leaver])

    play(script, 2, seed)


@pytest.mark.parametrize("seed", range(5))
def test_two_of_three_leave_at_once(seed: int) -> None:
    async def script(stage: Stage) -> None:
        await all_vote(stage)
        stays = stage.machines[seed % 3]
        leavers = [machine for machine in stage.machines if machine is not stays]
        for machine in leavers:
            machine.depart()
        await stage.until(lambda: all(machine.process is None for machine in leavers))
        await goes_on(stage, [stays])

    play(script, 3, seed)


def test_a_voter_cannot_leave_without_a_remaining_majority() -> None:
    """One of three has just died undetected, so the second one's vote is needed."""

    async def script(stage: Stage) -> None:
        await all_vote(stage)
        first, second, third = stage.machines
        third.crash()
        voting = stage.member(second).driver.voting
        voting.resign()
        await stage.wait(5_000)
        assert voting.may_be_needed
        assert (await stage.ask(first, "write", "k", 2)).status == OK
        voting.resign(remains_voter=True)
        third.start()
        await goes_on(stage, [first, second, third])

    play(script, 3)


def test_a_voter_that_cancels_leaving_is_promoted_again() -> None:
    async def script(stage: Stage) -> None:
        await all_vote(stage)
        first, second = stage.machines
        voting = stage.member(second).driver.voting
        voting.resign()
        await stage.until(lambda: not voting.may_be_needed)
        assert (await stage.ask(second, "write", "k", 2)).status == OK, "it still serves"
        voting.resign(remains_voter=True)
        await goes_on(stage, [first, second])
        second.crash()
        assert (await stage.ask(first, "write", "k", 9)).status != OK, "two vote again"

    play(script, 2)
