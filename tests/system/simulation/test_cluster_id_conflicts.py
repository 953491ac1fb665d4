"""Two clusters of one program on one network, with addresses that are reassigned."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import pytest

from somart.cluster.replication.version_vector import member_of
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.sim.client_operations import OK
from somart.sim.machine import Machine
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

Script = Callable[[Stage], Awaitable[None]]
CONFIG = ClusterConfig(forget_ms=600_000)


def play(name: str, nodes: int, seed: int, script: Script, late: int = 0) -> None:
    """The last `late` machines do not start with the others."""
    spec, _ = program(name)
    stage = Stage(spec, nodes, seed=seed, config=CONFIG)
    for machine in stage.machines[nodes - late :]:
        machine.enlisted = False
    stage.direct(script)


def come(machine: Machine, address: str, *seeds: Machine) -> None:
    """A new node starts at an address that another one had."""
    machine.seeds, machine.enlisted = tuple(seed.address for seed in seeds), True
    machine.move(address)
    machine.start()


def name_of(stage: Stage, machine: Machine) -> str:
    name: str = stage.member(machine).cluster_identity.name
    return name


def sees(stage: Stage, machine: Machine) -> set[str]:
    """Return the members a node knows, itself included, except those only reported as gone."""
    return set(stage.member(machine).membership.ring.ids)


def formed(stage: Stage, *clusters: Sequence[Machine]) -> Callable[[], bool]:
    """Return whether each cluster's nodes know exactly each other, under one cluster id."""

    def check() -> bool:
        return all(
            sees(stage, machine) == {one.name for one in cluster}
            and stage.member(machine).membership.me.ring == "ready"
            and len({name_of(stage, one) for one in cluster} - {""}) == 1
            for cluster in clusters
            for machine in cluster
        )

    return check


async def two_clusters(stage: Stage) -> tuple[list[Machine], list[Machine]]:
    """n1 to n3, and n4 with n5; n6 is yet to come."""
    *ours, fourth, fifth, _ = stage.machines
    come(fourth, fourth.address)
    come(fifth, fifth.address, fourth)
    await stage.until(formed(stage, ours, [fourth, fifth]))
    assert name_of(stage, ours[0]) != name_of(stage, fourth)
    return ours, [fourth, fifth]


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("cells", ["registers", "strong"])
def test_an_address_can_be_reused_by_another_cluster(cells: str, seed: int) -> None:
    async def script(stage: Stage) -> None:
        ours, theirs = await two_clusters(stage)
        gone, new = ours[2], stage.machines[5]
        gone.crash(silent=seed % 2 == 1)
        come(new, gone.address, theirs[0])
        await stage.until(formed(stage, [*theirs, new]))
        await stage.wait(60_000)
        assert formed(stage, [*theirs, new])()
        for machine in ours[:2]:
            assert sees(stage, machine) == {"n1", "n2", "n3"}
        gone.move("elsewhere:1")  # with its disk
        gone.start()
        await stage.until(formed(stage, ours, [*theirs, new]))

    play(cells, 6, seed, script, late=3)


@pytest.mark.parametrize("seed", range(3))
def test_two_clusters_stay_separate_when_addresses_are_shuffled(seed: int) -> None:
    async def script(stage: Stage) -> None:
        ours, theirs = await two_clusters(stage)
        both = [*ours, *theirs]
        addresses = [machine.address for machine in both]
        for machine in both:
            machine.crash()
        for number, machine in enumerate(both):
            machine.move(addresses[(number + 3) % len(both)])
        for number, machine in enumerate(both):  # now at an address of the other cluster
            machine.seeds = (both[0 if number < 3 else 3].address,)
            machine.start()
        await stage.until(formed(stage, ours, theirs))

    play("registers", 6, seed, script, late=3)


def forget_name(stage: Stage, machine: Machine) -> None:
    """Its data are those of a version that knew no names."""
    database: Any = machine.disk.open()
    database.write({("#cluster.core", "cluster"): None})


@pytest.mark.parametrize("seed", range(6))
def test_members_without_a_cluster_id_agree_on_one(seed: int) -> None:
    async def script(stage: Stage) -> None:
        machines = list(stage.machines)
        await stage.until(formed(stage, machines))
        first = name_of(stage, machines[0])
        for machine in machines:
            machine.crash()
            forget_name(stage, machine)
        for machine in machines[:-1]:
            machine.start()
        await stage.wait(30_000)
        assert {name_of(stage, machine) for machine in machines[:-1]} == {""}, "one is missing"
        machines[-1].start()
        await stage.until(formed(stage, machines))
        assert name_of(stage, machines[0]) != first
        late = machines[seed % len(machines)]  # one that has slept through it
        late.crash()
        forget_name(stage, late)
        late.start()
        await stage.until(formed(stage, machines))

    play("registers", 4, seed, script)


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("cells", ["sharded", "strong"])
def test_a_new_node_replaces_a_dead_member_at_the_same_address(cells: str, seed: int) -> None:
    """A node that lost its disk comes back under another name. One more dies, and all is there."""

    async def script(stage: Stage) -> None:
        *old, new = stage.machines
        await stage.until(formed(stage, old))
        gone, rest = old[seed % 3], [m for m in old if m is not old[seed % 3]]
        if cells == "strong":
            await stage.until(lambda: len(stage.voters(rest[0])) == 3)
        write = "write" if cells == "strong" else "store"
        keys = [f"k{number}" for number in range(40)]
        for key in keys:
            assert (await stage.ask(rest[0], write, key, 1)).status == OK
        await stage.wait(5_000)
        gone.crash(silent=seed % 2 == 1)
        come(new, gone.address, rest[0])
        await stage.wait(5_000)
        assert gone.name in sees(stage, rest[0]), "it may only be slow"
        await stage.until(formed(stage, [*rest, new]), 60_000)
        if cells == "strong":
            voting = {new.name, *(machine.name for machine in rest)}
            await stage.until(lambda: set(map(member_of, stage.voters(rest[0]))) == voting)
        await stage.wait(5_000)
        rest[1].crash()
        if cells == "strong":
            await stage.until(lambda: stage.leader() in (new, rest[0]))
            answer = await stage.ask(new, "read", keys[0])
            assert (answer.status, answer.result) == (OK, 1)
        else:
            answer = await stage.ask(new, "size")
            assert (answer.status, answer.result) == (OK, len(keys))

    play(cells, 4, seed, script, late=1)


def test_a_member_that_changes_address_replaces_no_other() -> None:
    async def script(stage: Stage) -> None:
        machines = list(stage.machines)
        await stage.until(formed(stage, machines))
        stays, moves, away = machines
        moves.crash()
        away.crash()
        moves.move(away.address)
        moves.start()
        await stage.wait(5 * CONFIG.dead_ms)
        assert sees(stage, stays) == {"n1", "n2", "n3"}, "both have disks"
        away.move("elsewhere:1")
        away.start()
        await stage.until(formed(stage, machines))

    play("registers", 3, 1, script)
