"""Cross-shard commits with the node or a database killed at each step, and partial failures."""

from contextlib import ExitStack, suppress

import pytest
import trio

from somart import SomaError
from somart.core.base import limits
from somart.core.errors import UNAVAILABLE, UNKNOWN
from somart.core.jobs.dispatcher import JobDispatcher
from somart.postgres.store.connections.connection import Connection, DatabaseError
from tests.backends.postgres.sharded_nodes import BANK, eventually, node, prepared, resharding, run
from tests.support.postgres import PostgresServer
from tests.support.waiting import until

pytestmark = pytest.mark.slow

STEPS = ("lock 1", "prepare 1", "lock 2", "prepare 2", "decide 3", "commit 1", "commit 2")
MOMENTS = [(when, step) for step in STEPS for when in ("before", "after")]
DECIDED = MOMENTS.index(("after", "decide 3"))
at_moments = pytest.mark.parametrize(
    "moments",
    [MOMENTS[DECIDED - 1 : DECIDED + 1], pytest.param(MOMENTS, marks=pytest.mark.soak)],
    ids=["around the decision", "all"],
)
_MARKS = {
    "lock": "soma.commit(",
    "prepare": "prepare transaction",
    "commit": "commit prepared",
    "decide": "soma.commit(",  # on the last database
}


@pytest.fixture
def at(monkeypatch):
    """Returns a function that arranges for one fault, at a moment of the next commit."""
    armed, send = {}, Connection.run

    async def faulty(self, *statements, **options):
        text = " ".join(sql for sql, _ in statements).replace("soma_commit_", "soma.commit(")
        step = next((mark for mark in _MARKS.values() if mark in text), ""), self._url.secret
        if fault := armed.pop(("before", *step), None):
            await fault()
        rows = await send(self, *statements, **options)
        if fault := armed.pop(("after", *step), None):
            await fault()
            self.close()
            raise DatabaseError(self._url, "the connection was lost")
        return rows

    def arm(moment, urls, fault):
        assert not armed
        name, number = moment[1].split()
        armed[moment[0], _MARKS[name], urls[int(number) - 1]] = fault

    monkeypatch.setattr(Connection, "run", faulty)
    return arm


@pytest.fixture
def servers():
    with ExitStack() as stack:
        yield [stack.enter_context(PostgresServer()) for _ in range(3)]


async def balances(bank, ids):
    return [await eventually(bank, "balance", one) for one in ids]


def transferred(before):
    return [before[0] - 2, before[1] + 1, before[2] + 1]


@at_moments
def test_another_node_finishes_the_commit_of_one_that_dies_at_any_step(
    shard_urls, at, moments, monkeypatch
):
    monkeypatch.setattr(limits, "SHARD_DECISION_SECONDS", 0)
    monkeypatch.setattr(limits, "SHARD_RECOVERY_SECONDS", 1000)

    async def die_at(moment, ids):
        with trio.CancelScope() as life:

            async def die():
                life.cancel()
                await trio.sleep_forever()

            async with node(shard_urls) as victim:
                await victim.store.databases.recover()  # the round at its start is over by now
                at(moment, shard_urls, die)
                await victim("transfer", ids)
        assert life.cancel_called

    async def test():
        async with node(shard_urls) as bank:
            await bank("open", 0, 30)
            ids = [bank.keys_in(name)[0] for name in "123"]
            for moment in moments:
                before = await balances(bank, ids)
                await die_at(moment, ids)
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(bank.store.databases.recover)
                    assert await bank("total") == [3000, 30]
                assert not prepared(shard_urls)
                expected = transferred(before) if moment in MOMENTS[DECIDED:] else before
                assert await balances(bank, ids) == expected, moment

    run(test)


@at_moments
def test_a_database_is_killed_at_a_step_of_the_commit(servers, at, moments, monkeypatch):
    monkeypatch.setattr(limits, "SHARD_DECISION_SECONDS", 1)
    urls = [server.create_database() for server in servers]

    async def transfer_with_kill(bank, ids, moment):
        """Return whether the transfer is said to have happened, or None."""
        server = servers[int(moment[1][-1]) - 1]
        async with trio.open_nursery() as nursery:

            async def kill():
                server.kill()
                nursery.start_soon(trio.to_thread.run_sync, server.start)

            at(moment, urls, kill)
            try:
                await bank("transfer", ids)
            except SomaError as error:
                return None if error.kind == UNKNOWN else False
            return True

    async def test():
        async with node(urls) as bank:
            await bank("open", 0, 30)
            ids = [bank.keys_in(name)[0] for name in "123"]
            for moment in moments:
                before = await balances(bank, ids)
                told = await transfer_with_kill(bank, ids, moment)
                assert await eventually(bank, "total") == [3000, 30]
                await until(lambda: not prepared(urls))
                allowed = {True: [transferred(before)], False: [before]}
                assert await balances(bank, ids) in allowed.get(told, [before, transferred(before)])

    run(test)


@pytest.mark.parametrize("when", ["before", pytest.param("after", marks=pytest.mark.soak)])
def test_resharding_dies_while_the_new_database_decides_to_join(shard_urls, at, when, monkeypatch):
    monkeypatch.setattr(limits, "SHARD_DECISION_SECONDS", 1)
    first, second, _ = shard_urls

    async def test():
        async with node([first]) as bank:
            await bank("open", 0, 30)
            with trio.CancelScope() as life:

                async def die():
                    life.cancel()
                    await trio.sleep_forever()

                at((when, "decide 2"), shard_urls, die)
                await resharding([first], [second]).run()
            assert life.cancel_called
            await until(lambda: not prepared(shard_urls))
            assert await bank("total") == [3000, 30]
            assert (await resharding([first], [second]).run()).members == ("1", "2")
            assert await bank("total") == [3000, 30]

    run(test)


def test_handlers_that_do_not_need_a_database_work_while_it_is_down(servers, at, monkeypatch):
    monkeypatch.setattr(limits, "POSTGRES_SECONDS", 2.0)
    urls = [server.create_database() for server in servers]

    async def stop_the_decider():
        servers[2].kill()

    async def unavailable(bank, why, *call):
        with pytest.raises(SomaError, match=why) as found:
            await bank(*call)
        assert found.value.kind == UNAVAILABLE

    async def while_down(bank, ids):
        await until(lambda: bank.store.first.committer.blocked)
        await unavailable(bank, "locked by a cross-shard transaction", "balance", ids[0])
        await unavailable(bank, "is unavailable", "balance", ids[2])
        await unavailable(bank, "is unavailable", "total")
        free = [bank.keys_in(name, 2)[1] for name in "12"]
        await bank("transfer", free)
        await bank("transfer", free[::-1])
        assert not bank.store.health_problem()
        assert [bool(one["problem"]) for one in bank.store.status()["shards"]] == [0, 0, 1]
        return free

    async def test():
        async with node(urls) as bank, trio.open_nursery() as nursery:
            await bank("open", 0, 30)
            ids = [bank.keys_in(name)[0] for name in "123"]
            jobs = JobDispatcher(bank.app, print)
            nursery.start_soon(jobs.run)
            await bank("activate", int(bank.keys_in("1", 3)[2]))
            await until(lambda: bank.store.status()["commits"] > 3 and not jobs._queue.running)
            at(("after", "decide 3"), urls, stop_the_decider)
            with suppress(SomaError):
                await bank("transfer", ids)
            free = await while_down(bank, ids)
            await bank("activate", int(free[1]))
            while not await bank("is_welcome", int(free[1])):  # noqa: ASYNC110
                await trio.sleep(0.05)
            async with node(urls) as late:
                await while_down(late, ids)
                await trio.to_thread.run_sync(servers[2].start)
                assert await balances(late, ids) == [98, 101, 101]
            assert await eventually(bank, "total") == [3000, 30]
            nursery.cancel_scope.cancel()

    run(test)


@pytest.mark.parametrize("restarted", [[0], [1], [0, 1]], ids=str)
def test_a_node_that_draws_ids_recovers_after_an_outage(servers, restarted):
    """The floor of `next_id` is read whenever a database is back, from the first one."""
    urls = [server.create_database() for server in servers[:2]]
    draw = "on draw() { let id = next_id()  lines.set((id, 0), id)  id }"
    source = BANK.replace("on notes_kept()", f"{draw}\non notes_kept()")

    async def test():
        async with node(urls, source) as bank:
            await bank("open", 0, 30)
            first = await bank("draw")
            feeds = [bank.store.databases.shards[str(at + 1)].feed for at in restarted]
            for at in restarted:
                servers[at].kill()
            await until(lambda: all(feed.problem for feed in feeds))
            for at in reversed(restarted):
                await trio.to_thread.run_sync(servers[at].start)
            await until(lambda: not any(feed.problem for feed in feeds))
            assert await eventually(bank, "total") == [3000, 30]
            assert await eventually(bank, "draw") > first

    run(test)


def test_a_server_without_prepared_transactions_is_rejected(database_url):
    async def test():
        async with node([database_url, server.create_database()]):
            pass

    refused = pytest.raises(SomaError, match="set max_prepared_transactions = 100")
    with PostgresServer(max_prepared_transactions="0") as server, refused:
        run(test)
