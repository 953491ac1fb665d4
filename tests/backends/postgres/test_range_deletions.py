"""A large cascade deletes an index range in the database, and leaves no trace of its rows."""

import pytest
import trio

from somart import SomaError
from somart.core.base import limits
from somart.core.storage.interface import Mode, RunPlan
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import Transaction
from somart.postgres.store.batches.range_deletions import DeletedRange
from somart.postgres.store.cached.ranges import RangeRead
from somart.postgres.store.commits.committer import Committer
from somart.postgres.store.layout.table import Write
from tests.backends.postgres.held_locks import uncommitted
from tests.backends.postgres.shop_nodes import build, counted, node, run, sql
from tests.support.waiting import until

pytestmark = pytest.mark.slow

TASKS = limits.POSTGRES_KEY_LOCKS + 88
TYPES = "cell type Task { project: Int, owner: Int, title: String }\ncell type Note { task: Int }\n"
BOARD = """
memory {
    projects: Map<Int, String>
    tasks: Map<Int, Task> [
        references(project -> projects, cascade), references(owner -> projects, cascade)
    ]
    notes: Map<Int, Note> [references(task -> tasks, cascade)]
}
on annotate() { for id in tasks.keys { notes.set(id, { task: id }) } }
on annotated() { notes.keys }
on add(id: Int, project: Int, owner: Int) { tasks.set(id, { project, owner, title: "a b{id}" }) }
on fill(project: Int, size: Int) {
    projects.set(project, "p")
    for id in range(project, project + size) { add(id, project, project) }
}
on remove(project: Int) { projects.delete(project) }
on remove_but_keep(project: Int, id: Int, other: Int) {
    projects.delete(project)
    add(id, other, other)
}
on replace(project: Int, id: Int) {
    projects.delete(project)
    projects.set(project, "new")
    add(id, project, project)
}
on title(id: Int) { tasks[id]?.title }
on rename(id: Int) { if tasks.has(id) { tasks.set(id, { ...tasks[id], title: "new" }) } }
on size() { tasks.len }
"""
SEARCH = 'on search(q: String) { tasks.values |> text_search(q, "title") |> take(9) }'
STORED = """select count(*), (select sum(rows) from soma.counts where table_id = t.id), (
        select count(distinct substr(owner, 9)) from soma.entries e join soma.indexes i
        on i.id = substr(owner, 1, 8) where i.table_id = t.id
    ) from soma.tables t join soma.rows r on r.table_id = t.id
    where t.name = 'Shop.tasks' group by t.id"""
"""The number of tasks by their rows, by the table's count and by the entries of all indexes."""


async def fill(one):
    await one("fill", 1000, TASKS)
    await one("fill", 5000, 3)


def test_the_work_of_a_commit_does_not_grow_with_the_rows(database_url, monkeypatch):
    async def test():
        async with node(database_url, BOARD + SEARCH, TYPES) as one:
            await fill(one)
            writes = counted(monkeypatch, Write, "__init__")
            await one("remove", 1000)
            assert len(writes) == 2
            assert sql(database_url, STORED) == [(3, 3, 3)]
            assert [await one("title", 1001), len(await one("search", "a"))] == [None, 3]

    run(test)


def test_the_children_of_many_rows_are_found_with_one_read(database_url, monkeypatch):
    async def test():
        async with node(database_url, BOARD, TYPES) as one:
            await one("fill", 5000, 3)
            await one("fill", 1000, TASKS)
            await one("add", 1300, 5000, 5000)  # between the tasks that go
            await one("annotate")
            reads = counted(monkeypatch, RangeRead, "__init__")
            writes = counted(monkeypatch, Write, "__init__")
            await one("remove", 1000)
            assert len(reads) < 30
            assert len(writes) == 3
            assert await one("annotated") == [1300, 5000, 5001, 5002]

    run(test)


@pytest.mark.parametrize(
    ("options", "left"),
    [
        ("references(task -> tasks, set_null)", [None, 5000]),
        ("versioned, references(task -> tasks, cascade)", [5000]),
    ],
)
def test_children_whose_rows_are_needed_are_found_with_one_read_too(
    database_url, monkeypatch, options, left
):
    links = f"""memory {{ links: Map<Int, Link> [{options}] }}
        on link(task: Int) {{ links.set(task, {{ task }}) }}
        on linked() {{ links.values |> map(one => one.task) }}"""

    async def test():
        types = f"{TYPES}cell type Link {{ task: Int? }}\n"
        async with node(database_url, BOARD + links, types) as one:
            await fill(one)
            await one("link", 1300)
            await one("link", 5000)
            reads = counted(monkeypatch, RangeRead, "__init__")
            await one("remove", 1000)
            assert len(reads) < 30
            assert await one("linked") == left

    run(test)


def test_children_that_an_index_has_not_reached_yet_are_deleted_too(database_url, monkeypatch):
    async def test():
        without_key = BOARD.replace("[references(task -> tasks, cascade)]", "")
        async with node(database_url, without_key, TYPES) as old:
            await fill(old)
            await old("annotate")
        async with node(database_url, BOARD, TYPES) as new:
            await new("remove", 1000)
            assert await new("annotated") == [5000, 5001, 5002]

    run(test)


def test_an_old_child_whose_reference_has_another_type_is_deleted_too(database_url):
    async def test():
        async with node(database_url, BOARD, TYPES) as one:
            await fill(one)
            transaction = Transaction(one.app, one.store.begin(RunPlan("test", Mode.WAITING)))
            transaction.write(one.store.tables["Shop.notes"], "1", TableEntry({"task": "1300"}))
            await one.store.wait_durable(one.store.commit(transaction))
            assert await one("annotated") == [1]
            await one("remove", 1000)
            assert await one("annotated") == []

    run(test)


def test_an_index_that_the_node_does_not_know_loses_its_entries_too(database_url, monkeypatch):
    monkeypatch.setattr(limits, "POSTGRES_REFRESH_SECONDS", 1000)

    async def test():
        async with node(database_url, BOARD, TYPES) as old:
            await fill(old)
            async with node(database_url, BOARD + SEARCH, TYPES) as new:
                await build(new)
                statements = counted(monkeypatch, DeletedRange, "statement")
                await old("remove", 1000)
                assert statements
                assert sql(database_url, STORED) == [(3, 3, 3)]

    run(test)


def test_a_row_that_the_transaction_writes_again_stays(database_url):
    async def test():
        async with node(database_url, BOARD, TYPES) as one:
            await fill(one)
            await one("remove_but_keep", 1000, 1007, 5000)
            assert sql(database_url, STORED) == [(4, 4, 4)]
            assert await one("title", 1007) == "a b1007"

    run(test)


def test_a_row_that_the_transaction_adds_to_the_range_stays(database_url):
    async def test():
        async with node(database_url, BOARD, TYPES) as one:
            await fill(one)
            await one("replace", 1000, 9000)
            assert sql(database_url, STORED) == [(4, 4, 4)]

    run(test)


def test_a_row_that_manual_sql_has_changed_is_deleted_too(database_url):
    async def test():
        async with node(database_url, BOARD, TYPES) as one:
            await fill(one)
            sql(database_url, "update soma.rows set version = 7 where key = '1599' returning 1")
            await one("remove", 1000)
            assert sql(database_url, STORED) == [(3, 3, 3)]

    run(test)


def test_a_call_that_has_a_cached_row_cannot_bring_it_back(database_url, monkeypatch):
    async def test():
        async with node(database_url, BOARD, TYPES) as one, trio.open_nursery() as nursery:
            await fill(one)
            async with uncommitted(monkeypatch, one, "remove", 1000):
                queued = counted(monkeypatch, Committer, "add")
                nursery.start_soon(one, "rename", 1300)
                await until(lambda: queued)
        assert sql(database_url, STORED) == [(3, 3, 3)]

    run(test)


def test_it_waits_for_a_writer_on_another_node(database_url, monkeypatch):
    waits = """select from pg_stat_activity
        where wait_event_type = 'Lock' and datname = current_database()"""

    async def test():
        async with (
            node(database_url, BOARD + SEARCH, TYPES) as one,
            node(database_url, BOARD + SEARCH, TYPES) as other,
            trio.open_nursery() as nursery,
        ):
            await fill(one)
            async with uncommitted(monkeypatch, other, "rename", 1300):
                nursery.start_soon(one, "remove", 1000)
                await until(lambda: sql(database_url, waits))
        assert sql(database_url, STORED) == [(3, 3, 3)]

    run(test)


@pytest.mark.parametrize("options", ["", "retain(1ms),"])
def test_its_rows_do_not_count_towards_the_size_limit(database_url, monkeypatch, options):
    board = BOARD.replace("Task> [", f"Task> [{options}")

    async def test():
        async with node(database_url, board, TYPES) as one:
            await fill(one)
        monkeypatch.setenv("SOMA_TRANSACTION_SIZE", "0.25MiB")
        async with node(database_url, board, TYPES) as one:
            await one("remove", 1000)
            assert sql(database_url, STORED) == [(3, 3, 3)]

    run(test)


def test_the_few_children_of_each_of_some_rows_go_by_range_too(database_url, monkeypatch):
    more = """on annotate_often(task: Int) {
        for id in range(task * 1000, task * 1000 + 300) { notes.set(id, { task }) }
    }"""

    async def test():
        async with node(database_url, BOARD + more, TYPES) as one:
            await one("fill", 1, 3)
            for task in 1, 2, 3:
                await one("annotate_often", task)
        monkeypatch.setenv("SOMA_TRANSACTION_SIZE", "0.25MiB")
        async with node(database_url, BOARD + more, TYPES) as one:
            await one("remove", 1)
            assert await one("annotated") == []

    run(test)


def test_versioned_rows_count_towards_the_size_limit(database_url, monkeypatch):
    board = BOARD.replace("Task> [", "Task> [versioned,")
    message = f"SOMA_TRANSACTION_SIZE.*a cascade deletes {TASKS} rows of 'Shop.tasks'.*`each"

    async def test():
        async with node(database_url, board, TYPES) as one:
            await fill(one)
        monkeypatch.setenv("SOMA_TRANSACTION_SIZE", "0.25MiB")
        async with node(database_url, board, TYPES) as one:
            with pytest.raises(SomaError, match=message):
                await one("remove", 1000)
            assert await one("size") == TASKS + 3

    run(test)
