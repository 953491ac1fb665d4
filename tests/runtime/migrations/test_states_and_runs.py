"""New keys take the states and runs of their rows along, and `drop` removes those that ended."""

from contextlib import asynccontextmanager

import pytest
import trio

from somart import SomaError
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.migrations.runner import run_pending
from somart.core.schema.start import check_schema_blocking
from somart.core.storage.hints import hinted
from somart.testing import TestApp
from tests.backends.stores.engine_hosts import of_three
from tests.runtime.migrations.migration_hosts import host_of, rows_of, serving
from tests.runtime.migrations.migration_programs import errors_of, spec_of
from tests.runtime.migrations.migration_project import Project
from tests.runtime.migrations.migration_steps import opened, step

pytestmark = pytest.mark.slow

BACKENDS = ["single", "raft", "postgres", "shards"]
SCALE = "scale { replicas: 3, shard: orders, consistency: strong, tolerance: 1 }"
MACHINES = """
    state payment [rows(orders)] { initial: open  open -> paid -> settled -> archived }
    after 5d in settled { transition(_id, "archived") }
    workflow fulfil(id: Int, note: String) [rows(orders), keep(30d)] {
        step waiting: until orders[id]?.is_ready == true [timeout 9d] else {
            notes.append("{id} {note} timed out")
            end expired
        }
        step shipping: ship(id, note) [in 1ms]
    }
    on ship(id: Int, note: String) [per_user] { notes.append("{id} {note} sees {orders.len}") }
    on order(id: Int, user: String, is_paid: Bool) [POST "/orders"] {
        orders.set(id, { user, is_ready: false })
        if is_paid { transition(id, "paid")  transition(id, "settled") }
        fulfil(id, "was {id}")
    }
    on seed(id: Int, is_paid: Bool) [bypass_policies] { order(id, "ann", is_paid) }
    on states(id: Int) [bypass_policies] { [get_status(id, "payment"), get_status(id, "fulfil")] }
"""
SHOP = f"""
cell type Order {{ user: String, is_ready: Bool }}
cell Shop [user] {{
    memory {{ orders: Map<Int, Order> [persistent]  notes: List<String> [persistent, public] }}
    policy "own" for o in orders {{ o.user == caller.user }}
    {MACHINES}
    on release(id: Int, user: String) [bypass_policies] {{
        orders.set(id, {{ user, is_ready: true }})
    }}
    on remove(id: Int) [bypass_policies] {{ orders.delete(id) }}
    on report() {{ sort(notes.list) }}
}}"""
TO_STRING = {"Map<Int": "Map<String", "id: Int": "id: String"}


def with_steps(source, steps):
    return source.replace("    on report", f"{steps}\n    on report")


SHIFTED = with_steps(SHOP, "migrate 1 { convert keys orders(key: Int) { key + 1 } }")
DROPS = "migrate 1 { drop payment [machine]  drop fulfil [workflow] }"
DROPPED = with_steps(SHOP.replace(MACHINES, ""), DROPS)


def versions(backend, request, *sources):
    """Return a context manager for each version, on the same data."""
    host = host_of(backend, request)
    if backend == "raft":  # these hosts cannot restart a cluster of several nodes
        host = of_three(request.getfixturevalue("tmp_path"), 1)
    return [_running(host, with_steps(x, "" if backend == "single" else SCALE)) for x in sources]


@asynccontextmanager
async def _running(host, source):
    async with serving(host, source) as calls, trio.open_nursery() as nursery:
        nursery.start_soon(JobDispatcher(calls.apps[0], print).run)
        with trio.fail_after(60):
            yield calls
        nursery.cancel_scope.cancel()


async def ship(calls, key):
    await calls("release", key, "ann")
    while (await calls("states", key))[1] != "done":  # noqa: ASYNC110
        await trio.sleep(0.02)


async def histories(calls, key):
    app = calls.apps[0]
    machines = app.Shop.soma_bound
    return await hinted(app.engine, lambda x: [m.entities.history(x, str(key)) for m in machines])


@pytest.mark.parametrize("backend", BACKENDS)
def test_a_new_key_may_be_the_id_of_another_entity(backend, request):
    async def scenario(old, new):
        async with old as calls:
            for key in range(1, 7):
                await calls("seed", key, key % 2 == 1)
            await ship(calls, 2)
            before = [(await calls("states", x), await histories(calls, x)) for x in range(8)]
            assert [record.state for record in before[1][1][0]] == ["paid", "settled"]
        async with new as calls:
            after = [(await calls("states", x), await histories(calls, x)) for x in range(1, 9)]
            assert after == before
            await ship(calls, 2)
            assert await calls("report") == ["2 was 1 sees 6", "2 was 2 sees 6"]

    trio.run(scenario, *versions(backend, request, SHOP, SHIFTED))


def fill(spec, data):
    with TestApp(spec, data) as app:
        for key, user in enumerate(["ann", "bob", "bob", "eve"], 1):
            app.as_user(user).Shop.order(key, user, True)
        for key, user in ((3, "bob"), (4, "eve")):
            app.Shop.release(key, user)
        app.clock.move(seconds=1)
        app.Shop.remove(4)


def test_runs_keep_their_users_and_timeouts_under_keys_of_another_type(tmp_path, capsys):
    shop = Project(tmp_path, capsys, SHOP)
    fill(shop.spec(), tmp_path / "data")
    shop.edit(TO_STRING)
    shop.write()
    shop.fill('"o{key}"')
    code, plan = shop.soma("migrate", "--check", tmp_path / "old" / "main.cell", shop.main)
    assert code == 0
    assert "to the ids in 'payment' too" in " ".join(plan.split())
    with TestApp(shop.spec(), tmp_path / "data") as app:
        assert app.Shop.states("o3") == ["settled", "done"]
        app.Shop.release("o1", "ann")
        app.clock.move(days=10)
        assert app.Shop.report()[2:] == ["o1 was 1 sees 1", "o2 was 2 timed out"]
        app.clock.move(days=60)
        assert [app.Shop.states(f"o{key}") for key in (1, 2, 3)] == [["archived", "new"]] * 3


@pytest.mark.parametrize("policy", ["", 'policy "all" [any_caller] for note in notes { true }'])
def test_ids_follow_a_slot_without_a_policy_whose_rows_change_too(tmp_path, capsys, policy):
    source = SHOP.replace('policy "own" for o in orders { o.user == caller.user }', policy)
    source = source.replace("[bypass_policies]", "")
    source = source.replace(
        "Order> [persistent]", "Order> [public, persistent]" if policy else "Order>"
    )
    source = source.replace(", public]", "]")
    source = source.replace("[per_user]", "")
    source = source.replace("[rows(orders)", "[public").replace("Bool }", "Bool, fax: String? }")
    source = source.replace("{ user, is_ready", "{ fax: (), user, is_ready")
    shop = Project(tmp_path, capsys, source)
    fill(shop.spec(), tmp_path / "data")
    shop.edit(TO_STRING | {", fax: String?": "", "fax: (), ": ""})
    shop.edit({"[public, keep": "[public, rows(orders), keep"})
    shop.write()
    shop.fill('"o{key}"')
    _, plan = shop.soma("migrate", "--check", tmp_path / "old" / "main.cell", shop.main)
    assert "but not the ids in 'payment'" in plan
    assert "declare it as `[public, rows(orders)]`" in plan
    shop.edit({"[public]": "[public, rows(orders)]"})
    assert shop.errors() == []
    with TestApp(shop.spec(), tmp_path / "data") as app:
        assert app.Shop.states("o1") == ["settled", "waiting"]
        app.Shop.release("o1", "ann")
        app.clock.move(seconds=1)
        assert app.Shop.states("o1") == ["settled", "done"]


def test_the_plan_warns_of_copies_that_skip_a_conversion(tmp_path, capsys):
    source = SHOP.replace("step waiting", "let copy = orders[id]\n step waiting")
    shop = Project(tmp_path, capsys, source.replace("end expired", "print(copy)  end expired"))
    shop.write("--convert", "orders")
    shop.fill("{ ...old, user: uppercase(old.user) }")
    _, plan = shop.soma("migrate", "--check", tmp_path / "old" / "main.cell", shop.main)
    assert "each Order in a waiting job or run keeps its values: see fulfil" in plan


def test_a_rewrite_with_runs_resumes_after_any_step(tmp_path):
    fill(spec_of(SHOP), tmp_path)

    def crash(line):  # after the check, which each process would begin again
        if "converting" in line:
            raise InterruptedError

    with opened(SHIFTED, tmp_path) as app, pytest.raises(InterruptedError):
        check_schema_blocking(app, crash)
    remains = True
    while remains:
        with opened(SHIFTED, tmp_path) as app:
            remains = step(app, size=2)
    with TestApp(spec_of(SHIFTED), tmp_path) as app:
        app.Shop.release(2, "ann")
        app.Shop.release(3, "eve")  # Bob's run must notice that it has lost this very row.
        app.clock.move(seconds=1)
        assert [app.Shop.states(key)[1] for key in range(1, 5)] == [
            "new",
            "done",
            "waiting",
            "done",
        ]


@pytest.mark.parametrize(
    ("handler", "args", "reason"),
    [
        ("release", [1, "ann"], "its call in step 'shipping' may have the old id"),
        ("remove", [1], "'orders' has no row for it"),
    ],
)
def test_a_run_that_cannot_get_a_new_id_prevents_the_start(
    tmp_path, monkeypatch, handler, args, reason
):
    # Up to 0.8.0, any handler could delete the row of a run.
    monkeypatch.setattr("somart.core.workflows.workflow.Workflow.check_deletion", lambda *_: None)
    old, new = (spec_of(source.replace("in 1ms", "in 1d")) for source in (SHOP, SHIFTED))
    with TestApp(old, tmp_path) as app:
        app.Shop.seed(1, True)
        getattr(app.Shop, handler)(*args)
        app.clock.move(seconds=1)
    with pytest.raises(SomaError, match=reason):
        TestApp(new, tmp_path).__enter__()
    with TestApp(old, tmp_path) as app:
        app.clock.move(days=10)
    with TestApp(new, tmp_path) as app:
        assert len(app.Shop.report()) == 1


@pytest.mark.parametrize("backend", BACKENDS)
def test_drop_leaves_no_state_history_or_job(backend, request):
    async def scenario(old, new, again):
        async with old as calls:
            for key in range(1, 5):
                await calls("seed", key, True)
                await ship(calls, key)
        async with new as calls:
            await run_pending(app := calls.apps[0], print)
            for table in (*app.migrations.cells[0].dropped[1], app.outboxes[app.Shop]):
                assert await rows_of(app, table) == []
        async with again as calls:
            for key in range(1, 5):
                assert await calls("states", key) == ["open", "new"]
                assert await histories(calls, key) == [[], []]

    trio.run(scenario, *versions(backend, request, SHOP, DROPPED, with_steps(SHOP, "migrate 1 {}")))


def test_drop_spares_unfinished_runs(tmp_path):
    fill(spec_of(SHOP), tmp_path)
    with pytest.raises(SomaError, match=r"was removed \(2 rows\): let its runs finish first"):
        TestApp(spec_of(DROPPED), tmp_path).__enter__()


def test_a_declared_machine_cannot_be_dropped():
    messages = [error.message for error in errors_of(with_steps(SHOP, DROPS))]
    assert messages == [
        "cannot drop 'payment': machine 'payment' of cell 'Shop' is stored under that name",
        "cannot drop 'fulfil': workflow 'fulfil' of cell 'Shop' is stored under that name",
    ]


def test_a_workflow_that_may_be_renamed_is_not_dropped_without_a_question(tmp_path, capsys):
    shop = Project(tmp_path, capsys, SHOP)
    shop.edit({"fulfil": "deliver"})
    assert "or else declare `deliver [was fulfil]`" in shop.write()
    shop.edit({"keep(30d)]": "keep(30d), was fulfil]"})
    shop.write()
    assert (shop.files, shop.errors()) == ([], [])
