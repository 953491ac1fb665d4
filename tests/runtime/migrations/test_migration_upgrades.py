"""Two versions on shared data: the fence, and steps beside concurrent writes."""

import random
from functools import partial
from itertools import count

import pytest
import trio
import trio.testing

from somart import SomaError
from somart.core.backends.sqlite.engine import wall_clock
from somart.core.jobs.transactions import commit
from somart.core.migrations.runner import CellRunner, run_pending
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT
from tests.backends.stores.engine_hosts import of_three, on_postgres, run
from tests.runtime.migrations.migration_programs import (
    NEW,
    OLD,
    new_user,
    old_user,
    one_quick,
    spec_of,
    strong,
)
from tests.runtime.migrations.shared_database import ROWS, VersionApp, call, fill, in_virtual_time
from tests.system.simulation.remote_database import RemoteDatabase


def test_a_step_that_conflicts_with_requests_shrinks_until_it_commits():
    async def scenario():
        database = RemoteDatabase(wall_clock)
        await fill(VersionApp(OLD, database, 1).app)
        app, writer = (
            VersionApp(NEW, database, 2).app,
            VersionApp(NEW, database, 3, latency=0.0001).app,
        )
        runner = CellRunner(app, app.migrations, app.migrations.cells[0], [].append)
        while runner.progress is None or runner.progress.phase != "converting":
            await runner.step(ROWS, may_start=True)

        async def write_the_last_row():
            for number in count():
                await call(writer, "put", f"u{ROWS - 1}", new_user(number))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write_the_last_row)
            await runner.step(ROWS, may_start=True)
            nursery.cancel_scope.cancel()
        assert runner.progress.rows == ROWS // 2

    in_virtual_time(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("seed", one_quick(0, 1, 2))
def test_steps_on_two_nodes_lose_no_concurrent_write(seed):
    async def client(node, key, rng):
        while not node.is_done():
            number = rng.randrange(1000)
            await call(node.app, "register", key, new_user(number), f"x{number}")
            await trio.sleep(rng.uniform(0, 0.1))
            assert await call(node.app, "one", key) == new_user(number)
            assert await call(node.app, "hash_of", key) == f"x{number}"

    async def scenario():
        database = RemoteDatabase(wall_clock)
        await fill(VersionApp(OLD, database, seed).app)
        nodes = [VersionApp(NEW, database, seed + index) for index in (1, 2)]

        async def serve(node, keys):
            async with node.running(), trio.open_nursery() as clients:
                for key in keys:
                    clients.start_soon(client, node, f"u{key:02}", random.Random(seed + key))

        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(serve, nodes[0], (1, 9, 17))
                nursery.start_soon(serve, nodes[1], (4, 12, 19))
        assert await call(nodes[0].app, "one", "u05") == new_user(5)

    in_virtual_time(scenario)


async def assert_fenced(app):
    for request in (("one", "u01"), ("guarded", "u01"), ("put", "z", old_user(1)), ("like", "z")):
        with pytest.raises(SomaError, match="too old") as raised:
            await call(app, *request)
        assert raised.value.kind == "Unavailable"


@pytest.mark.slow
def test_a_paused_node_on_postgres_can_neither_read_nor_write(database_url):
    async def scenario(calls):
        (old,) = calls.apps
        await fill(old)
        assert await call(old, "one", "u01") == old_user(1)  # now it is cached
        async with on_postgres(database_url, 1)(spec_of(strong(NEW))) as (new,):
            await run_pending(new, lambda _: None)
            await assert_fenced(old)
            assert await call(new, "everyone") == [new_user(n) for n in range(ROWS)]

    run(on_postgres(database_url, 1), spec_of(strong(OLD)), scenario)


@pytest.mark.slow
def test_a_follower_of_a_raft_cluster_runs_a_migration(tmp_path):
    def store_old_rows(app):
        app.migrations.unwrap(CURRENT.get())
        for number in range(ROWS):
            CURRENT.get().write(app.Shop.users.table, f"u{number:02}", TableEntry(old_user(number)))

    async def scenario(calls):
        first, rows = calls.apps[0], [new_user(number) for number in range(ROWS)]
        await commit(first, first.Shop, partial(store_old_rows, first))
        assert await calls.everywhere("everyone") == [rows] * 3
        await run_pending(calls.apps[2], lambda _: None)
        assert await calls.everywhere("everyone") == [rows] * 3
        assert await calls.everywhere("hash_of", "u03") == ["h3"] * 3
        assert first.engine.hints().get(first.Shop.users.table, "u03").value == rows[3]

    run(of_three(tmp_path), spec_of(strong(NEW)), scenario)
