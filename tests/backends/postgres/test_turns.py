"""Rival calls queue behind each other, and hold up nothing else."""

import pytest
import trio

from somart.core.base import limits
from somart.postgres.peer_setup import receipts_of
from somart.postgres.store.receipts import RECEIPTS
from tests.backends.postgres.held_locks import WITHOUT_TIMEOUTS
from tests.backends.postgres.shop_nodes import BANK, node, run, together

QUEUES = """
    memory { waiting: Map<String, Map> [persistent]  totals: Map<String, Int> [persistent] }
    on fill() { for id in range(0, 90) { waiting.set("{id}", { id: id, queue: id % 3 }) } }
    on deliver() {
        print("run")
        for queue in range(0, 3) {
            let oldest = waiting.values |> filter(o => o.queue == queue) |> sort_by("id") |> first()
            waiting.delete("{oldest?.id}")
            totals.set("{oldest?.id}", (totals.get("{oldest?.id}") ?? 0) + 1)
        }
    }
"""


@pytest.mark.slow
def test_a_turn_holds_up_only_the_writers_of_its_rows(database_url, monkeypatch):
    monkeypatch.setattr(limits, "POSTGRES_TURN_SECONDS", 60)
    monkeypatch.setattr("somart.postgres.store.batches.turns._LOCK", WITHOUT_TIMEOUTS)
    finished = []

    async def add(caller, key):
        await caller("add", key)
        finished.append(key)

    async def test():
        async with node(database_url, BANK) as a, node(database_url, BANK) as b:
            turn = a.store.first.committer.turns.request(
                (table, "hot") for table in a.store.tables.values()
            )
            await turn.begun.wait()
            async with trio.open_nursery() as nursery:
                for caller in (a, b):
                    nursery.start_soon(add, caller, "hot")
                for caller in (a, b, a, b):
                    await add(caller, "other")
                turn.end()
        assert finished == ["other"] * 4 + ["hot"] * 2

    run(test)


@pytest.mark.slow
def test_calls_that_take_from_queues_rerun_once_on_a_cold_node(database_url, capsys):
    async def test():
        async with node(database_url, QUEUES) as warm:
            await warm("fill")
        async with node(database_url, QUEUES) as cold:
            await cold("deliver")
            capsys.readouterr()
            await together([(cold, "deliver")] * 20)

    run(test)
    assert 20 <= capsys.readouterr().out.count("run") <= 42


@pytest.mark.slow
def test_the_fence_of_a_lost_link_waits_for_a_turn(database_url, monkeypatch):
    """A forwarded call reads the fence's row, so its turn can cover that row."""
    monkeypatch.setattr(limits, "POSTGRES_TURN_SECONDS", 60)

    async def test():
        async with node(database_url, BANK) as owner, node(database_url, BANK) as caller:
            database = owner.store.first
            turn = database.committer.turns.request([(database.tables[RECEIPTS], None)])
            await turn.begun.wait()
            turns = caller.store.first.committer.turns
            wait = turns.wait

            async def end_turn_and_wait(conflict):
                turn.end()
                await wait(conflict)

            turns.wait = end_turn_and_wait
            assert await receipts_of(caller.store).fence(database.name, "link", [0]) == []
            assert turn.ended.is_set()

    run(test)
