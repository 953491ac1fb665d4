"""A handler that only reads sees one state, and holds up no other call, however long it runs."""

import random
from functools import cache

import pytest
import trio

from somart.core.base import limits
from tests.backends.stores.engine_hosts import BACKENDS, host_of, run
from tests.support.programs import compile_text

pytestmark = pytest.mark.slow

PAUSE_MS = 4321
PROGRAM = """
cell type Order { id: Int, customer: Int, amount: Int }
cell Shop {
    memory { rows: Map<Int, Order>  brief: Map<Int, Int>  kept: Map<Int, Int> }
    state order { initial: open  open -> paid  paid -> open }
    scale { replicas: 3, SCALE }

    on put(id: Int, customer: Int, amount: Int) {
        rows.set(id, Order { id: id, customer: customer, amount: amount })
    }
    on drop(id: Int) { rows.delete(id) }
    on flip(id: Int) {
        if rows.has(id) { transition(id, if get_status(id) == "open" { "paid" } else { "open" }) }
    }
    on view() {
        let own = rows.values |> filter(order => order.customer == 1)
        [
            rows.len, rows.keys, rows[3], own, len(own),
            rows.values |> map(order => order.amount) |> sum,
            rows.values |> sort_by("amount") |> take(3),
            rows.values |> filter(order => get_status(order.id) == "paid"),
        ]
    }
    on waiting_report() {
        let before = view()
        sleep(4321)
        [before, view()]
    }
    on computing_report() {
        let before = view()
        let steps = 0
        while steps < 300000 { steps += 1 }
        [before, view()]
    }
    on copy_total() {
        let before = rows.len
        sleep(4321)
        if rows.len == before && before % 2 == 0 { kept.set(1, before) }
    }
    on copied() { kept[1] }
    on charge() {
        if rows.len == 1 {  // the first run, which writes nothing
            sleep(4321)
            return ()
        }
        sleep(4321)
        rows.set(0, { ...rows[0], amount: rows[0].amount - 10 })
    }
    on amount() { rows[0]?.amount }
}
"""
ENGINES = ["memory", "sqlite", "raft-3", "postgres", "postgres-shards", "eventual"]


@cache
def spec_of(scale):
    return compile_text(PROGRAM.replace("SCALE", scale))


async def change_rows(call, rng):
    """Commit some changes on the first node, and return the state after each."""
    states = []
    for _ in range(6):
        key = rng.randrange(8)
        change = rng.choice([("drop", key), ("flip", key), ("put", key, key % 2, rng.randrange(9))])
        for handler, *args in (change, ("put", 3, 1, rng.randrange(10**6))):
            await call.at(0, handler, *args)
            states.append(await call.at(0, "view"))
    return states


@pytest.fixture
def pauses(monkeypatch):
    """Hold each `sleep` of the program until the test sets the event that it receives."""
    send, receive = trio.open_memory_channel(1)
    sleep = trio.sleep

    async def held(seconds):
        if seconds != PAUSE_MS / 1000:
            return await sleep(seconds)
        send.send_nowait(resume := trio.Event())
        return await resume.wait()

    monkeypatch.setattr(trio, "sleep", held)
    return send, receive


async def beside(call, handler, pauses, during_pause):
    """Return a handler's result and the number of its runs."""
    send, receive = pauses
    results, runs = [], 0

    async def slow():
        results.append(await call.at(0, handler))
        send.close()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(slow)
        async for resume in receive:
            runs += 1
            await during_pause(runs)
            resume.set()
    return results[0], runs


@pytest.mark.parametrize("backend", ENGINES)
def test_others_commit_during_each_run_of_a_report(backend, request, pauses):
    async def test(call):
        rng = random.Random(backend)
        states = await change_rows(call, rng)
        del states[:-1]

        async def during_pause(_run):
            states.extend(await change_rows(call, rng))

        (before, after), runs = await beside(call, "waiting_report", pauses, during_pause)
        assert before == after
        assert before in states[:-1]
        assert runs == 2

    run(host_of(backend, request), spec_of(BACKENDS[backend][1]), test, 120)


@pytest.mark.parametrize("backend", ENGINES)
def test_a_snapshot_does_not_let_a_run_write_outdated_data(backend, request, pauses):
    async def test(call):
        await call.at(0, "put", 0, 0, 0)

        async def during_pause(number):
            if number <= 2:  # the first run sees 1 row and writes nothing, and the second sees 2
                await call.at(0, "put", number, 0, 0)

        _, runs = await beside(call, "copy_total", pauses, during_pause)
        assert (runs, await call.at(0, "copied")) == (3, None)

    run(host_of(backend, request), spec_of(BACKENDS[backend][1]), test, 120)


@pytest.mark.parametrize("backend", ENGINES)
def test_a_row_that_changes_before_a_snapshot_reads_it_loses_no_update(backend, request, pauses):
    async def test(call):
        await call.at(0, "put", 0, 0, 0)

        async def during_pause(number):
            if number == 1:
                await call.at(0, "put", 1, 0, 0)
            elif number == 2:
                await call.at(0, "put", 0, 0, 100)

        await beside(call, "charge", pauses, during_pause)
        assert await call.at(0, "amount") == 90

    run(host_of(backend, request), spec_of(BACKENDS[backend][1]), test, 120)


@pytest.mark.parametrize("backend", ["memory", "sqlite"])
def test_a_long_computation_is_not_repeated(backend, request, monkeypatch):
    monkeypatch.setattr(limits, "TIME_SLICE_SECONDS", 0.001)
    monkeypatch.setattr(limits, "PREEMPT_SECONDS", 0.001)

    async def test(call):
        [app], rng = call.apps, random.Random(backend)
        states = await change_rows(call, rng)
        app.enable_time_slicing()
        results = []

        async def report():
            results.append(await call("computing_report"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(report)
            while not app.slicer.paused:
                await trio.lowlevel.checkpoint()
            await change_rows(call, rng)
        assert results == [[states[-1], states[-1]]]
        snapshots = [w for w in app.engine.known("Shop.rows").watchers if "Earlier" in repr(w)]
        assert not snapshots

    run(host_of(backend, request), spec_of(BACKENDS[backend][1]), test, 120)


HISTORY = """cell Shop {
    memory { bills: Map<Int, Int> [versioned] }
    state bill [rows(bills)] { initial: open  open -> paid }
    on add(id: Int) { bills.set(id, 5) }
    on pay() { transition(1, "paid") }
    on drop() { bills.delete(1) }
    on report() {
        let count = bills.len
        sleep(4321)
        [count, bills.history(1, 100, ["bill"]) |> map(c => c.transition?.new ?? c.action)]
    }
}"""


def test_a_snapshot_never_shows_a_row_with_a_later_history(request, pauses):
    async def test(call):
        await call("add", 1)
        await call("pay")

        async def during_pause(number):
            if number <= 2:
                await (call("add", 2) if number == 1 else call("drop"))

        result, _ = await beside(call, "report", pauses, during_pause)
        assert result == [2, ["paid", "created"]] or (result[0], "paid" in result[1]) == (1, False)

    run(host_of("memory", request), compile_text(HISTORY), test)
