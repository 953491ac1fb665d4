"""`rows(slot)` ties the states and runs of a machine to the rows of that slot, without policies."""

import re

import pytest
import trio

from somart import SomaError
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.state_sweep import state_sweeps
from somart.testing import TestApp
from tests.backends.stores.engine_hosts import BACKENDS, host_of, run
from tests.support.programs import compile_text

SHOP = """cell Shop {
    memory {
        bills: Map<Int, Int> [PROPERTIES]
        notes: List<String>
    }
    state bill [rows(bills)] { initial: open  open -> paid }
    workflow flow(id: Int) [rows(bills)] {
        undo { notes.append("undone {id}") }
        STEPS
        notes.append("done {id}")
    }
    on put(id: Int) { bills.set(id, 1) }
    on pay(id: Int) { transition(id, "paid") }
    on put_paid(id: Int) { pay(id)  put(id) }
    on begin(id: Int) { flow(id)  put(id) }
    on remove(id: Int) { bills.delete(id) }
    on state_of(id: Int) -> String { get_status(id) }
    on report(id: Int) { [get_status(id, "flow"), ...notes.list] }
    on ship(id: Int) { notes.append("shipped {id}") }
    on send(id: Int) [outside] { print("sent") }
    SCALE
}"""
HOUR = 3600


def spec_of(properties="persistent", steps="step waiting: sleep 1d", scale=""):
    source = SHOP.replace("PROPERTIES", properties).replace("STEPS", steps)
    return compile_text(source.replace("SCALE", scale))


def shop(*parts, data=None):
    return TestApp(spec_of(*parts), data)


def stored_states(app):
    return app.hints().keys(app.Shop.soma_bound[0].table)


def test_a_state_ends_with_its_row():
    with shop() as app:
        app.Shop.put_paid(1)
        app.Shop.put(1)
        assert app.Shop.state_of(1) == "paid"
        app.Shop.remove(1)
        assert not stored_states(app.portal.value)


def test_a_state_without_a_row_is_kept_until_a_new_row_takes_its_key():
    with shop() as app:
        app.Shop.pay(1)
        assert app.Shop.state_of(1) == "paid"
        app.Shop.put(1)
        assert app.Shop.state_of(1) == "open"


def test_a_state_expires_with_its_row_and_not_before():
    with shop("ttl(2h)") as app:
        app.Shop.put_paid(1)
        app.clock.move(hours=1)
        app.Shop.put(1)
        app.clock.move(minutes=119)
        assert app.Shop.state_of(1) == "paid"
        app.clock.move(minutes=1)
        assert app.Shop.state_of(1) == "open"
        with pytest.raises(SomaError, match="'bills' has no row for this transition"):
            app.Shop.pay(1)
        app.Shop.put(1)
        assert app.Shop.state_of(1) == "open"


def test_the_sweep_deletes_expired_states_but_not_those_of_an_earlier_release():
    with shop("ttl(2h)") as app:
        running = app.portal.value
        sweep = state_sweeps(running)[0].sweep
        app.Shop.put_paid(1)
        app.clock.move(hours=3)
        with running.transaction() as transaction:  # as if 0.9.0 had run so far
            key = f"expiry {running.Shop.soma_bound[0].table.name}"
            transaction.write(running.schema_tables[-1], key, None)
        app.portal.call(sweep)
        app.Shop.put_paid(2)
        app.Shop.put_paid(3)
        app.clock.move(hours=1)
        app.Shop.put(3)
        app.clock.move(minutes=90)
        app.portal.call(sweep)
        assert stored_states(running) == ["1", "3"]


def test_an_evicted_row_takes_its_state_and_cancels_its_run():
    with shop("capacity(1), evict(lru)") as app:
        app.Shop.begin(1)
        app.Shop.pay(1)
        app.Shop.put(2)
        app.clock.move(days=2)
        assert [app.Shop.state_of(1), *app.Shop.report(1)] == ["open", "new", "undone 1"]


@pytest.mark.parametrize(
    "steps",
    [
        "step waiting: sleep 1d",
        "step waiting: until notes.len > 5",
        "step resting: sleep 1h  step shipping: ship(id) [in 1d]",
        "step sending: send(id) [in 1d]",
    ],
)
def test_the_run_of_an_expired_row_is_cancelled_when_that_expires(steps, capsys):
    with shop("ttl(2h)", steps) as app:
        app.Shop.begin(1)
        app.clock.move(minutes=90)
        app.Shop.put(1)
        app.clock.move(minutes=119)
        assert app.Shop.report(1)[1:] == []
        app.clock.move(minutes=2)
        assert app.Shop.report(1) == ["new", "undone 1"]
        app.Shop.begin(1)
        assert app.Shop.report(1)[0] != "new"
    assert capsys.readouterr().out == ""


@pytest.mark.parametrize("steps", ["step shipping: ship(id) [in 1h]", "step resting: sleep 1h"])
@pytest.mark.parametrize("is_replaced", [False, True])
@pytest.mark.slow
def test_no_step_runs_for_a_row_that_has_expired_while_the_node_was_down(
    tmp_path, steps, is_replaced
):
    with shop("ttl(2h)", steps, data=tmp_path) as app:
        app.Shop.begin(1)
        later = app.clock.now.replace(year=app.clock.now.year + 4)
    with shop("ttl(2h)", steps, data=tmp_path) as app:
        app.clock.set(later)
        if is_replaced:
            app.Shop.put(1)
        app.clock.move(minutes=1)
        assert app.Shop.report(1) == ["new", "undone 1"]


def test_a_run_that_ends_in_time_leaves_no_job():
    with shop("ttl(2h)", "step shipping: ship(id)") as app:
        app.Shop.begin(1)
        app.clock.move(minutes=1)
        assert app.Shop.report(1) == ["done", "shipped 1", "done 1"]
        running = app.portal.value
        assert not running.hints().keys(running.outboxes[running.Shop])


@pytest.mark.parametrize("properties", ["persistent", "ttl(2d)"])
def test_a_run_may_store_its_row_later_or_delete_it(properties):
    with shop(properties, "step a: sleep 1h  step b: put(id)  step c: sleep 1h") as app:
        app.Shop.flow(1)
        app.clock.move(days=1)
        assert app.Shop.report(1) == ["done", "done 1"]
    with shop(properties, "step a: remove(id)  step b: sleep 3d") as app:
        app.Shop.begin(1)
        app.clock.move(days=4)
        assert app.Shop.report(1) == ["new", "done 1"]


async def eventually(calls, expected, handler, *args):
    while True:
        if await calls.everywhere(handler, *args) == [expected] * len(calls.apps):
            return
        await trio.sleep(0.02)


@pytest.mark.parametrize("backend", ["raft-3", "postgres", "postgres-shards"])
@pytest.mark.slow
def test_the_run_of_an_expired_row_is_cancelled_on_each_backend(backend, request):
    shard = "shard: bills, " if backend == "postgres-shards" else ""
    scale = f"scale {{ replicas: 3, {shard}consistency: strong }}"

    async def test(calls):
        async with trio.open_nursery() as nursery:
            for app in calls.apps:
                nursery.start_soon(JobDispatcher(app, pytest.fail, 1).run)
            await calls("begin", 1)
            await calls("put_paid", 2)
            await eventually(calls, ["new", "undone 1"], "report", 1)
            await eventually(calls, "open", "state_of", 2)
            await state_sweeps(calls.apps[-1])[0].sweep()
            nursery.cancel_scope.cancel()

    run(host_of(backend, request), spec_of("ttl(2s)", scale=scale), test, 60)


@pytest.mark.parametrize("backend", ["raft-3", "postgres", "eventual", "causal"])
@pytest.mark.slow
def test_a_deletion_ends_the_state_on_each_node(backend, request):
    source = re.sub(r"(?s)    workflow.*?\n    }|    on (begin|report).*?\n", "", SHOP)
    scale = f"scale {{ replicas: 3, {BACKENDS[backend][1]} }}"
    spec = compile_text(source.replace("PROPERTIES", "persistent").replace("SCALE", scale))

    async def test(calls):
        await calls("put_paid", 1)
        await eventually(calls, "paid", "state_of", 1)
        await calls.at(0, "remove", 1)
        await eventually(calls, "open", "state_of", 1)

    run(host_of(backend, request), spec, test, 60)
