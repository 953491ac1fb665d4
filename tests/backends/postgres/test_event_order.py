"""Events arrive in commit order on every node, and resume on any of them or report a gap."""

import psycopg
import pytest
import trio

from somart.core.base import limits
from somart.core.txn.event_hub import GAP, Event, EventHub
from tests.backends.postgres.sharded_nodes import eventually, node, run
from tests.support.postgres import PostgresServer
from tests.support.waiting import until

BIDS = """cell Bank {
    scale { replicas: 2, shard: bids }
    memory { bids: Map<String, Int> [persistent] }
    on announce(lot: String) { publish(lot, 0) }
    on quote(lot: String) { publish(lot, bids.get(lot)) }
    on bid(lot: String) {
        let price = (bids.get(lot) ?? 0) + 1
        bids.set(lot, price)
        publish(lot, price)
    }
}"""


async def take(subscription, count):
    return [await subscription.receive() for _ in range(count)]


@pytest.mark.slow
@pytest.mark.parametrize("databases", [1, 3])
def test_successive_commits_arrive_in_order_and_resume_on_a_new_node(shard_urls, databases):
    urls, lots = shard_urls[:databases], [str(n) for n in range(30)]

    async def test():
        async with node(urls, BIDS) as a, node(urls, BIDS) as b:
            await b("bid", "before the subscription")
            await b.app.events.catch_up()
            with b.app.events.subscribe(resumes=True) as events:
                for one, lot in zip([a, b] * 15, lots, strict=True):
                    await one(("bid", "announce", "quote")[int(lot) % 3], lot)
                seen = await take(events, 30)
        assert [event.name for event in seen] == lots
        async with node(urls, BIDS) as later:
            await later.app.events.catch_up()
            for number, event in enumerate(seen, 1):
                missed, has_gap = later.app.events.history.since(event.id, None)
                assert ([one.name for one in missed], has_gap) == (lots[number:], False)

    run(test)


@pytest.mark.slow
def test_concurrent_commits_have_one_order_on_all_nodes(database_url):
    async def client(one, lot):
        for _ in range(20):
            await one("bid", lot)

    async def test():
        async with node(database_url, BIDS) as a, node(database_url, BIDS) as b:
            with a.app.events.subscribe() as at_a, b.app.events.subscribe() as at_b:
                async with trio.open_nursery() as nursery:
                    for one, lot in zip([a, b] * 2, "xxyz", strict=True):
                        nursery.start_soon(client, one, lot)
                assert (seen := await take(at_a, 80)) == await take(at_b, 80)
        assert [event.payload for event in seen if event.name == "x"] == list(range(1, 41))

    run(test)


@pytest.mark.slow
@pytest.mark.parametrize(("end", "names"), [("commit", ["slow", "x"]), ("rollback", ["x"])])
def test_an_event_waits_for_an_open_commit_with_a_smaller_id(database_url, end, names):
    insert = """insert into soma.feed (origin, events) values (1, '[["slow", [], true]]')"""

    async def test():
        async with node(database_url, BIDS) as bank:
            await bank.app.events.catch_up()
            order = bank.store.node.events
            with bank.app.events.subscribe() as events, psycopg.connect(database_url) as slow:
                slow.execute(insert)
                await bank("bid", "x")
                several_polls = order.tick() + 10
                await until(lambda: order._tick > several_polls)
                slow.execute(end)
                assert [event.name for event in await take(events, len(names))] == names

    run(test)


@pytest.mark.slow
def test_a_restart_of_the_database_is_a_gap_and_repeats_no_event():
    async def test():
        async with node(server.create_database(), BIDS) as bank:
            await bank.app.events.catch_up()
            with bank.app.events.subscribe(["x"], resumes=True) as events:
                await bank("bid", "x")
                first = await events.receive()
                await trio.to_thread.run_sync(server.restart)
                await eventually(bank, "bid", "x")
                assert await events.receive() is GAP
                assert (await events.receive()).payload == 2
            assert bank.app.events.history.since(first.id, None).has_gap

    with PostgresServer() as server:
        run(test)


def test_an_id_that_is_too_old_or_from_another_process_is_a_gap(monkeypatch):
    monkeypatch.setattr(limits, "EVENT_HISTORY", 2)
    hub, ids = EventHub(), []
    with hub.subscribe((), resumes=True):
        for number in range(4):
            hub.show([Event("n", (number,))])
            ids.append(hub.history.last_id)
    replays = [hub.history.since(one, None) for one in ids]
    assert [(len(events), gap) for events, gap in replays] == [
        (2, True),
        (2, False),
        (1, False),
        (0, False),
    ]
    for foreign in (EventHub().history.last_id, ids[-1] + "0", "nonsense", "9" * 5000):
        assert hub.history.since(foreign, None) == ([], True)
