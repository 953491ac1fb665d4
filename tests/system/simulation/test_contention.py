"""Strong memory under contention: group commit, turns between nodes, readers and mixed commits."""

from collections import Counter

import pytest

from somart.cluster.strong.local_half import LocalHalves
from somart.sim.client_operations import ERROR, OK, UNKNOWN
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow


def directed(script, nodes=3, seed=1):
    """Run `script(stage, leader, *followers)`."""

    async def whole(stage):
        await stage.until(lambda: all(len(stage.voters(m)) == nodes for m in stage.machines))
        await stage.wait(1_000)
        await script(stage, *sorted(stage.machines, key=lambda m: m is not stage.leader()))

    Stage(program("contended")[0], nodes, seed).direct(whole)


async def load(stage, clients, milliseconds):
    """Let each client, a (machine, handler, *args), repeat its call. Returns all calls."""
    end, calls = stage.world.now + milliseconds, [stage.call(*client) for client in clients]
    current = list(calls)
    while any(call.ended < 0 for call in current):
        stage.world.after(0, lambda: None)  # new calls start only at an event, and a node may idle
        await stage.wait(1)
        for number, call in enumerate(current):
            if call.ended >= 0 and stage.world.now < end:
                current[number] = stage.call(*clients[number])
                calls.append(current[number])
    assert {call.status for call in calls} == {OK}
    return calls


def reruns(stage, handler):
    metrics = [stage.member(machine).app.call_metrics for machine in stage.up]
    return sum(one.reruns["Office", handler] for one in metrics)


def revision(stage, machine):
    return stage.member(machine).engine.log.revision


@pytest.mark.parametrize("through", [0, 1], ids=["leader", "follower"])
def test_a_hot_row_commits_in_groups_without_reruns(through):
    async def script(stage, *machines):
        calls = await load(stage, [(machines[through], "draw", "a")] * 16, 300)
        assert sorted(call.result for call in calls) == list(range(1, len(calls) + 1))
        assert reruns(stage, "draw") == 0
        assert revision(stage, machines[through]) < len(calls) / 4

    directed(script)


def test_a_hot_queue_commits_in_groups_without_reruns():
    async def script(stage, leader, follower, _):
        for number in range(20):
            stage.call(leader, "enqueue", "x", number)
        await stage.wait(500)
        calls = [stage.call(follower, "dequeue", "x") for _ in range(20)]
        await stage.wait(200)
        assert sorted(call.result for call in calls) == list(range(20))
        assert reruns(stage, "dequeue") == 0

    directed(script)


def test_nodes_take_turns_at_a_hot_row():
    async def script(stage, *machines):
        calls = await load(stage, [(machine, "draw", "a") for machine in machines] * 6, 1_500)
        assert sorted(call.result for call in calls) == list(range(1, len(calls) + 1))
        assert min(Counter(call.node for call in calls).values()) > len(calls) / 4
        assert reruns(stage, "draw") < len(calls) / 4
        conflicts = stage.member(machines[1]).app.call_metrics.conflicts
        assert conflicts[("Office", "draw"), "Office.counters"] > 0

    directed(script)


def test_the_turn_of_a_crashed_node_passes_on():
    async def script(stage, leader, follower, other):
        await load(
            stage, [(machine, "draw", "a") for machine in (leader, follower, other)] * 3, 300
        )
        await load(stage, [(other, "draw", "a")], 300)  # nobody else asks, so it keeps the turn
        assert stage.member(other).engine.strong.admission.turns._holds_turn
        other.crash()
        calls = await load(stage, [(leader, "draw", "a"), (follower, "draw", "a")], 2_000)
        assert min(Counter(call.node for call in calls).values()) > 5

    directed(script)


def test_a_handler_that_waits_is_not_starved_by_those_that_do_not():
    async def script(stage, leader):
        calls = await load(stage, [(leader, "draw", "a")] * 8 + [(leader, "draw_slowly", "a")], 400)
        assert sorted(call.result for call in calls) == list(range(1, len(calls) + 1))
        slow = sum(call.handler == "draw_slowly" for call in calls)
        assert slow > 5
        assert reruns(stage, "draw_slowly") <= 2 * slow

    directed(script, nodes=1)


def test_unrelated_keys_never_conflict():
    """Not through a small slot's query, the row count of an invariant, or the id counter."""

    async def script(stage, *machines):
        for line in "xyz":
            for number in range(5):
                await stage.ask(machines[0], "enqueue", line, number)
        for machine in machines:  # the first call shows a node that the handler draws an id
            await stage.ask(machine, "restock", "first")
        await stage.wait(500)
        for number in range(5):
            calls = [
                stage.call(m, "dequeue", line) for m, line in zip(machines, "xyz", strict=True)
            ]
            for name, machine in enumerate(machines * 2):
                stage.call(machine, "restock", f"{number}.{name}")
            await stage.wait(300)
            assert [call.result for call in calls] == [number] * 3
        assert (reruns(stage, "dequeue"), reruns(stage, "restock")) == (0, len(machines))

    directed(script)


@pytest.mark.parametrize("report", ["total", "total_slowly"])
def test_a_long_read_completes_under_steady_writes(report):
    async def script(stage, leader, follower, other):
        calls = await load(stage, [(leader, "shift", "a", "b")] * 4 + [(other, report)], 600)
        reports = [call.result for call in calls if call.handler == report]
        assert len(reports) > 2
        assert set(reports) == {0}
        assert reruns(stage, report) <= len(reports)

    directed(script)


def test_readers_of_expired_rows_write_nothing():
    async def script(stage, leader, follower, _):
        await stage.ask(leader, "login", 50)
        # The sweep has not come yet.
        stage.member(leader).engine.log.overdue = lambda table: []
        await stage.wait(11_000)
        before = revision(stage, leader)
        assert (await stage.ask(follower, "logged_in")).result == [None, 0]
        assert revision(stage, leader) == before

    directed(script)


def test_writing_an_expired_row_again_conflicts_with_a_count():
    async def script(stage, leader, one, other):
        await stage.ask(leader, "login", 2)
        stage.member(leader).engine.log.overdue = lambda table: []
        await stage.wait(11_000)
        calls = [stage.call(one, "renew", "s0"), stage.call(other, "renew", "s1")]
        await stage.wait(500)
        assert sorted(call.result for call in calls) == [1, 2]

    directed(script)


def test_mixed_commits_lose_no_local_update():
    async def script(stage, leader, follower, _):
        calls = []
        for number in range(30):
            calls += [stage.call(follower, "order", f"o{number}"), stage.call(follower, "browse")]
            await stage.wait(2)
        await stage.wait(500)
        assert {call.status for call in calls} == {OK}
        assert (await stage.ask(follower, "seen")).result == [30, 60]

    directed(script)


def test_a_mixed_commit_that_times_out_is_completed_later():
    async def script(stage, leader, *followers):
        for follower in followers:
            follower.pause()
        assert (await stage.ask(leader, "order", "o")).status == UNKNOWN
        assert (await stage.ask(leader, "browse")).status == ERROR  # its row is in doubt
        for follower in followers:
            follower.resume()
        await stage.until(lambda: not stage.member(leader).engine.strong.halves.is_open)
        await stage.wait(3_000)
        assert (await stage.ask(leader, "seen")).result in ([0, 0], [1, 1])

    directed(script)


def test_a_mixed_commit_is_atomic_whenever_its_node_crashes(monkeypatch):
    resolved, plain = [], LocalHalves._resolve_intent
    monkeypatch.setattr(
        LocalHalves, "_resolve_intent", lambda *args: resolved.append(args[1]) or plain(*args)
    )

    async def script(stage, leader, follower, _):
        for delay in range(0, 24, 2):
            stage.call(follower, "order", f"o{delay}")
            await stage.wait(delay)
            follower.crash()
            await stage.wait(200)
            follower.start()
            await stage.wait(500)
            while (seen := await stage.ask(follower, "seen")).status != OK:
                await stage.wait(200)
            assert seen.result[0] == seen.result[1]

    directed(script)
    assert True in resolved
