"""Voters among production nodes: a dead voter is removed only by a committed change."""

from collections.abc import Awaitable, Callable

import pytest

from somart.cluster.membership.member_table import REMOVED
from somart.cluster.quorum_loss_recovery import recovery_rejection_reason
from somart.cluster.replication.status import raft_status, status_of
from somart.cluster.replication.version_vector import member_of
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.sim.client_operations import ERROR, OK
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import STEP_MS, Stage

pytestmark = pytest.mark.slow

FORGET_MS = 60_000
CONFIG = ClusterConfig(forget_ms=FORGET_MS)
Script = Callable[[Stage], Awaitable[None]]


def play(script: Script, nodes: int = 3) -> None:
    spec, _ = program("strong")
    Stage(spec, nodes, seed=5, config=CONFIG).direct(script)


async def three_voters(stage: Stage) -> tuple[str, ...]:
    """A group that works; gives their identities."""
    await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in stage.machines))
    assert (await stage.ask(stage.machines[1], "write", "k", 1)).status == OK
    return stage.voters(stage.machines[0])


def shown(stage: Stage, number: int) -> object:
    """The summary of the status that a node shows."""
    member = stage.member(stage.machines[number])
    consensus = raft_status(member.core, member.engine.log.service, 50)["consensus"]
    assert isinstance(consensus, dict)
    return consensus["summary"]


def test_two_nodes_started_together_both_accept_writes() -> None:
    """The second one has a link before the log of the founder begins."""

    async def script(stage: Stage) -> None:
        await stage.until(lambda: all(len(stage.voters(m)) == 2 for m in stage.machines))
        for number, machine in enumerate(stage.machines):
            assert (await stage.ask(machine, "write", "k", number)).status == OK

    play(script, 2)


def test_the_founder_may_fail_as_soon_as_the_status_says_so() -> None:
    """While the third voter is being added, the first two are both still needed."""

    def tolerates_one(stage: Stage, number: int) -> bool:
        member = stage.member(stage.machines[number])
        has_started = member is not None and member.engine.log.service is not None
        return has_started and shown(stage, number) == "3 of 50, tolerates 1"

    async def script(stage: Stage) -> None:
        while not any(tolerates_one(stage, number) for number in (1, 2)):
            assert stage.world.now < 60_000
            await stage.wait(1)
        stage.machines[0].crash()
        await stage.until(lambda: stage.leader() is not None)
        await stage.wait(STEP_MS)
        assert (await stage.ask(stage.leader(), "write", "k", 1)).status == OK

    play(script)


@pytest.mark.parametrize("lives", [1, 3])
def test_an_interrupted_bootstrap_resumes_after_a_restart(lives: int) -> None:
    """It waits for members of an earlier cluster first, and may be stopped meanwhile."""

    async def script(stage: Stage) -> None:
        founder, *others = stage.machines
        for machine in others:
            machine.crash()  # with them there is a cluster at once
        for _ in range(lives):
            await stage.wait(STEP_MS)
            assert stage.member(founder).engine.log.service is None
            founder.crash()
            founder.start()
        for machine in others:
            machine.start()
        await three_voters(stage)
        assert stage.member(stage.machines[2]).core.store.row("core", "founding") is None

    play(script)


def test_each_voter_change_is_logged_once() -> None:
    """Members that get the log before they vote are no news."""

    async def script(stage: Stage) -> None:
        said: list[str] = []
        stage.world.note = lambda *words: said.append(str(words[-1]))  # type: ignore[method-assign]
        await three_voters(stage)
        groups = [text for text in said if "changing voters to" in text]
        assert groups[-1].endswith("changing voters to n1, n2, n3")
        assert len(set(groups)) == len(groups) <= 2

    play(script)


@pytest.mark.parametrize("victim", [0, 2])
def test_a_long_dead_voter_is_removed(victim: int) -> None:
    async def script(stage: Stage) -> None:
        voters = await three_voters(stage)
        dead = stage.machines[victim]
        rest = [machine for machine in stage.machines if machine is not dead]
        dead.crash()
        await stage.wait(CONFIG.dead_ms + FORGET_MS - 5_000)
        assert [len(stage.voters(machine)) for machine in rest] == [3, 3], "it keeps its place"
        assert (await stage.ask(rest[0], "write", "k", 2)).status == OK
        left = voters[:victim] + voters[victim + 1 :]
        await stage.until(lambda: all(stage.voters(m) == left for m in rest), 30_000)
        assert (await stage.ask(rest[1], "read", "k")).result == 2
        dead.start()  # with its data, by which it is known: it learns that it was removed
        await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in rest), 60_000)

    play(script)


def test_no_voter_is_removed_without_a_majority() -> None:
    async def script(stage: Stage) -> None:
        voters = await three_voters(stage)
        alone, *others = stage.machines
        for machine in others:
            machine.crash()
        await stage.wait(5 * (CONFIG.dead_ms + FORGET_MS))
        assert stage.voters(alone) == voters
        known = stage.member(alone).membership.members
        assert all(one.state.status != REMOVED for one in known.values())
        assert stage.member(alone).membership.remove("n3") == ""
        await stage.wait(10_000)
        assert stage.voters(alone) == voters, "an order is not a majority"
        refused = await stage.ask(alone, "write", "k", 2)
        assert (refused.status, str(refused.result)[:9]) == (ERROR, "no quorum")
        assert refused.ended - refused.began < 5_000
        others[0].start()
        await stage.until(lambda: stage.leader() is not None)
        assert (await stage.ask(others[0], "read", "k")).result == 1
        await stage.until(lambda: stage.voters(alone) == voters[:2], 30_000)

    play(script)


def test_a_wiped_voter_rejoins_with_a_new_identity() -> None:
    async def script(stage: Stage) -> None:
        voters = await three_voters(stage)
        wiped = stage.machines[2]
        wiped.wipe()
        wiped.start()
        await stage.until(lambda: len(set(stage.voters(wiped)) - set(voters)) == 1)
        await stage.until(lambda: len(stage.voters(wiped)) == 3)
        assert stage.voters(wiped)[:2] == voters[:2]
        assert member_of(stage.voters(wiped)[2]) == "n3"
        assert (await stage.ask(wiped, "read", "k")).result == 1

    play(script)


def test_one_of_two_voters_loses_its_disk() -> None:
    """The other cannot know that the loss is permanent, so an operator must say so."""

    async def script(stage: Stage) -> None:
        left, wiped = stage.machines
        await stage.until(lambda: all(len(stage.voters(m)) == 2 for m in stage.machines))
        assert (await stage.ask(left, "write", "k", 1)).status == OK
        wiped.wipe()
        wiped.start()
        node = stage.member(left)
        await stage.until(lambda: node.driver.voting.without_data() == ["n2"])
        assert node.membership.is_linked("n2")
        group = raft_status(node.core, node.engine.log.service, 3, ["n2"])
        assert isinstance(group["consensus"], dict)
        assert (group["consensus"]["present"], group["consensus"]["tolerates"]) == (1, 0)
        status = {**status_of(node.core), **group}
        asked = recovery_rejection_reason(status, [])
        assert asked.startswith("'n2' restarted without data. Only if they are permanently lost")
        assert asked.endswith("with --lost n2")
        assert recovery_rejection_reason(status, ["n2"]) == ""

    play(script, 2)


def test_the_status_reports_the_fault_tolerance() -> None:
    async def script(stage: Stage) -> None:
        await three_voters(stage)
        assert [shown(stage, number) for number in range(3)] == ["3 of 50, tolerates 1"] * 3
        stage.machines[2].crash()
        await stage.until(lambda: shown(stage, 0) == "3 of 50, tolerates 0")

    play(script)
