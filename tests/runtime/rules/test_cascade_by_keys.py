"""A cascade that deletes the keys of an index range has the effects of one that reads each row."""

import pytest
import trio

from somart import App
from somart.core.backends.sqlite import index_tables
from somart.core.base import limits
from somart.core.rules.condition import Condition
from somart.core.rules.references import Referrers
from somart.core.storage.indexes import Index
from somart.core.storage.interface import Conflict, Mode, RunPlan
from somart.core.txn.transaction import CURRENT, Transaction, fetched
from somart.postgres.store.layout.table import PostgresTable
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled
from tests.support.waiting import until

TASKS = 40
BOARD = """cell type Task { id: Int, project: Int, title: String, price: Decimal, note: String }
cell type Step { task: Int }
cell type Link { task: Int? }
cell Shop {
    memory {
        projects: Map<Int, String> [persistent]
        tasks: Map<Int, Task> [persistent, references(project -> projects, cascade)]
        steps: Map<Int, Step> [persistent, references(task -> tasks, cascade)]
        bills: Map<Int, Step> [persistent, versioned, references(task -> tasks, cascade)]
        links: Map<Int, Link> [persistent, references(task -> tasks, set_null)]
        pins: Map<Int, Step> [persistent, references(task -> tasks)]
    }
    SCALE(projects, tasks, steps, bills, links, pins)
    on add(project: Int, id: Int) {
        tasks.set(id, { id, project, title: "t{id % 3}", price: decimal("1.50"), note: "" })
    }
    on fill(project: Int, size: Int) {
        projects.set(project, "p")
        for id in range(project, project + size) { add(project, id) }
    }
    on attach(task: Int) {
        steps.set(task, { task })
        bills.set(task, { task })
        links.set(task, { task })
    }
    on pin(task: Int) { pins.set(0, { task }) }
    on unpin() { pins.delete(0) }
    on annotate(project: Int) {
        for task in tasks.values |> filter(t => t.project == project) {
            tasks.set(task.id, { ...task, note: "done" })
        }
    }
    on contents() {
        [
            [projects.len, tasks.len, steps.len, bills.len],
            tasks.keys,
            [tasks.has(100), tasks[101]?.title, steps.has(100)],
            tasks.values |> count(t => t.project == 100),
            tasks.values |> filter(t => t.title == "t1") |> map(t => t.project),
            tasks.values |> count(t => t.price > decimal("1")),
            links.values |> map(l => l.task),
        ]
    }
    on remove(project: Int) { projects.delete(project) }
    on remove_and_look(project: Int) {
        projects.delete(project)
        contents()
    }
    on _remove_and_fail(project: Int) {
        projects.delete(project)
        require false else 409 "undone"
    }
    on try_to_remove(project: Int) { [(try { _remove_and_fail(project) }).error, contents()] }
    on remove_and_add(project: Int, id: Int) {
        projects.delete(project)
        add(project, id)
    }
    on replace(project: Int) {
        projects.delete(project)
        fill(project, 2)
    }
}"""


@pytest.fixture(autouse=True)
def small_bulk_sizes(monkeypatch):
    for name in "ROWS_PER_PAGE", "POSTGRES_KEY_LOCKS", "POSTGRES_CACHED_PAGE_ROWS":
        monkeypatch.setattr(limits, name, TASKS // 2)


def calls_of(monkeypatch, owner, name):
    """Return a list that gets the arguments and the result of each call of a function."""
    calls, function = [], getattr(owner, name)

    def recording(*args):
        calls.append((args, result := function(*args)))
        return result

    monkeypatch.setattr(owner, name, recording)
    return calls


async def indexed(shop):
    """Wait until the indexes of `tasks` are complete."""
    slot = getattr(shop.app.Shop.tasks, "local", shop.app.Shop.tasks)
    if not slot.table.remote:
        slot.table.ready()
        await until(lambda: all(index.complete for index in slot.table.indexes.values()), 60)
    return slot


async def observe(backend):
    """Return what a program sees of some cascades, and leave its slots empty."""
    seen, changed = {}, set()
    async with backend.deploy(BOARD) as shop:
        await shop("fill", 100, TASKS)
        await shop("fill", 200, 3)
        for task in 100, 101, 200:
            await shop("attach", task)
        slot = await indexed(shop)
        seen["before"] = await shop("contents")
        seen["tried"] = await shop("try_to_remove", 100)
        for task in 100, 199:  # a row as it was, and a new one
            assert not await shop.accepts("remove_and_add", 100, task)
        await shop("pin", 105)
        assert not await shop.accepts("remove", 100)
        await shop("unpin")
        assert await shop("contents") == seen["tried"][1] == seen["before"]

        bills = getattr(shop.app.Shop.bills, "local", shop.app.Shop.bills)
        versions = await count_of(shop, bills.history.table)
        shop.app.engine.watch(slot.table, lambda _table, key: changed.add(key))
        seen["within"] = await shop("remove_and_look", 100)
        assert await shop("contents") == seen["within"]
        seen["changed"] = changed - {None}
        seen["versions"] = await count_of(shop, bills.history.table) - versions
    async with backend.deploy(BOARD) as shop:
        assert await shop("contents") == seen["within"]
        await shop("replace", 200)
        seen["replaced"] = await shop("contents")
        await shop("remove", 200)
    return seen


async def count_of(shop, table):
    return len(await fetched(shop.app.hints().keys, table))


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_both_paths_have_the_same_effects(backend, monkeypatch):
    listings = calls_of(monkeypatch, Referrers, "keys")
    by_keys = trio.run(observe, backend)
    assert TASKS in [len(keys) for _, keys in listings if keys]
    monkeypatch.setattr(Referrers, "keys", lambda *_: None)
    assert trio.run(observe, backend) == by_keys
    assert by_keys["within"] == [
        [1, 3, 1, 1],
        [200, 201, 202],
        [False, None, False],
        0,
        [200],
        3,
        [None, None, 200],
    ]
    assert by_keys["changed"] == {str(key) for key in range(100, 100 + TASKS)}
    assert by_keys["versions"] == 2


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_concurrent_child_conflicts(backend):
    async def unfinished(shop, operation, *args):
        """Run and check a slot's operation, and return its transaction."""
        transaction = Transaction(shop.app, shop.app.engine.begin(RunPlan("test", Mode.WAITING)))
        token = CURRENT.set(transaction)
        try:
            await fetched(operation, *args)
            await shop.app.rules.check(transaction)
        finally:
            CURRENT.reset(token)
        return transaction

    async def assert_conflicts(shop, transaction):
        with pytest.raises(Conflict):
            await shop.app.engine.wait_durable(shop.app.engine.commit(transaction))

    async def test():
        async with backend.deploy(BOARD) as shop:
            await shop("fill", 100, TASKS)
            tasks = await indexed(shop)
            projects = getattr(shop.app.Shop.projects, "local", shop.app.Shop.projects)
            deletion = await unfinished(shop, projects.delete, 100)
            assert deletion.cascaded
            await shop("add", 100, 199)
            await assert_conflicts(shop, deletion)
            assert (await shop("contents"))[0] == [1, TASKS + 1, 0, 0]

            row = (await fetched(shop.app.hints().get, tasks.table, "199")).value
            insertion = await unfinished(shop, tasks.set, 198, row)
            await shop("remove", 100)
            await assert_conflicts(shop, insertion)
            assert (await shop("contents"))[0] == [0, 0, 0, 0]

    trio.run(test)


def test_a_cascade_tests_no_row_and_no_rule(monkeypatch):
    source = BOARD.replace("SCALE(projects, tasks, steps, bills, links, pins)", "")
    app = App(compiled(source.replace("references(task -> tasks)", "versioned")))
    app.call("Shop", "fill", [100, TASKS])
    app.call("Shop", "contents")
    tests = calls_of(monkeypatch, Referrers, "refers"), calls_of(monkeypatch, Condition, "evaluate")
    assert app.call("Shop", "remove_and_look", [100])[0] == [0, 0, 0, 0]
    assert tests == ([], [])


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["postgres", "shards"], indirect=True)
def test_a_cascade_fetches_no_child(backend, monkeypatch):
    async def test():
        async with backend.deploy(BOARD) as shop:
            await shop("fill", 100, TASKS)
        async with backend.deploy(BOARD) as shop:
            decoded = calls_of(monkeypatch, PostgresTable, "decode")
            await shop("remove", 100)
            assert "Shop.tasks" not in {table.name for (table, *_), _ in decoded}

    trio.run(test)


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
def test_a_count_after_a_cascade_takes_few_round_trips(backend, monkeypatch):
    async def test():
        async with backend.deploy(BOARD) as shop:
            await shop("fill", 100, TASKS)
        async with backend.deploy(BOARD) as shop:
            counts = calls_of(monkeypatch, Transaction, "count")
            await shop("remove_and_look", 100)
            assert max(transaction.round_trips for (transaction, *_), _ in counts) < TASKS // 2

    trio.run(test)


@pytest.mark.parametrize("backend", [BACKENDS[0], BACKENDS[2]], indirect=True)
def test_an_update_computes_no_entry_that_stays(backend, monkeypatch):
    async def test():
        async with backend.deploy(BOARD) as shop:
            await shop("fill", 100, TASKS)
            before = await shop("contents")
        async with backend.deploy(BOARD) as shop:
            await indexed(shop)
            with monkeypatch.context() as patch:
                stored = calls_of(patch, index_tables.SqlIndex, "entries_of")
                computed = calls_of(patch, Index, "entries")
                await shop("annotate", 100)
            assert not stored
            assert len(computed) < TASKS  # the size limit samples some rows
            assert await shop("contents") == before

    trio.run(test)
