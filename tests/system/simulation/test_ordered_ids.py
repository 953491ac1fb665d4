"""The ids of strong cells follow time on every node, and none is issued twice."""

from functools import partial

import pytest

from somart.sim.client_operations import OK
from somart.sim.cluster_clients import ClusterWorkload
from somart.sim.cluster_invariants import duplicate_ids, unordered_ids
from somart.sim.cluster_node import SimulatedMember
from somart.sim.simulation import simulate
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage
from tests.system.simulation.workloads import ALL, settings_of

pytestmark = pytest.mark.slow


def play(script, nodes=3, seed=1):
    async def checked(stage):
        await all_vote(stage)
        await script(stage)
        assert duplicate_ids(stage.clients.operations) == []

    Stage(program("tickets")[0], nodes, seed).direct(checked)


async def all_vote(stage):
    await stage.until(lambda: all(len(stage.voters(m)) == len(stage.machines) for m in stage.up))


async def draw(stage, machines):
    """Return an id from each machine in turn, with retries while the cluster has no leader."""
    ids = []
    for machine in machines:
        for _ in range(30):
            if (operation := await stage.ask(machine, "open", 1)).status == OK:
                break
            await stage.wait(500)
        ids.append(int(operation.result))
    return ids


async def restart(stage, machine):
    machine.start()
    await stage.until(lambda: machine.process is not None)
    await all_vote(stage)


def test_consecutive_calls_get_consecutive_ids_on_any_node():
    async def script(stage):
        first, *later = await draw(stage, stage.machines * 3)
        assert later == list(range(first + 1, first + 9))
        assert first < 10_000

    play(script)


@pytest.mark.parametrize("seed", range(3))
def test_ids_ascend_through_the_crash_of_each_node(seed):
    async def script(stage):
        ids = []
        for machine in stage.machines:
            machine.crash()
            ids += await draw(stage, [*stage.up] * 2)
            await restart(stage, machine)
            ids += await draw(stage, stage.machines)
        assert ids == sorted(ids)
        assert ids[-1] - ids[0] < 100

    play(script, seed=seed)


def test_concurrent_calls_of_all_kinds_get_their_ids():
    async def script(stage):
        handlers = ["open_counted", "open_many", "open_slowly", "try_to_open"] * 3
        for _ in range(3):
            calls = [stage.call(machine, name) for name in handlers for machine in stage.machines]
            await stage.until(lambda calls=calls: all(call.ended >= 0 for call in calls))
            assert {call.status for call in calls} == {OK}
            results = [
                call.result if type(call.result) is list else [call.result] for call in calls
            ]
            assert all(ids == sorted(ids) for ids in results)
            assert len({int(number) for ids in results for number in ids}) == 9 * (1 + 40 + 2 + 1)
        assert unordered_ids(stage.clients.operations) == []

    play(script)


@pytest.mark.parametrize("seed", range(4))
def test_ids_are_ordered_and_unique_under_random_faults(seed):
    spec, entries = program("tickets")
    workload = ClusterWorkload(spec, entries)
    settings = settings_of(seed, minutes=3, calls=150, faults=(*ALL, "join", "depart"))
    outcome = simulate(settings, partial(SimulatedMember, spec=spec), workload)
    assert outcome.passed, outcome.failures
    assert (
        sum(call.status == OK and bool(call.ordered_counters) for call in workload.operations) > 30
    )


def test_the_last_member_keeps_counting_after_its_peers_have_left():
    async def script(stage):
        stays, leaves = stage.machines
        ids = await draw(stage, stage.machines)
        leaves.depart()
        await stage.until(lambda: stage.member(stays).engine.log.service.is_alone)
        await stage.wait(1000)
        for _ in range(2):
            stays.crash()
            stays.start()
            await stage.until(lambda: stays.process and stage.member(stays).engine.bypass.is_open)
            ids += await draw(stage, [stays] * 2)
        assert ids == list(range(ids[0], ids[0] + 6))

    play(script, nodes=2)
