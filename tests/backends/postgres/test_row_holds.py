"""Calls that update one row queue for it, instead of overtaking each other."""

from collections import Counter
from itertools import chain
from random import Random

import pytest
import trio

from somart import SomaError
from somart.core.base import limits
from somart.core.executor import call_queue
from somart.core.executor.call_queue import Permit
from somart.postgres.store.reads.fetcher import Fetcher
from tests.backends.postgres.linked_nodes import post, remote_shop, result, two_nodes
from tests.backends.postgres.sharded_nodes import node, run
from tests.backends.postgres.shop_nodes import together
from tests.support.programs import compile_text
from tests.support.waiting import until

pytestmark = pytest.mark.slow

# The key of a ticket depends on the quota, so no call can fetch it in advance.
PROGRAM = """cell Bank {
    memory {
        quotas: Map<String, Int> [persistent]
        tickets: Map<String, Int> [persistent]
    }
    scale { replicas: 2, SHARD consistency: strong }
    on _take(quota: String) {
        quotas.set(quota, (quotas.get(quota) ?? 0) + 1)
        quotas.get(quota)
    }
    on _issue(ticket: String) { tickets.set(ticket, (tickets.get(ticket) ?? 0) + 1) }
    on buy(quota: String, buyer: String) {
        let seat = _take(quota)
        _issue("{buyer} {quota} {seat}")
        require buyer != "broke" else 402 "no money"
        seat
    }
    on buy_late(quota: String, buyer: String) {
        let seat = (quotas.get(quota) ?? 0) + 1
        _issue("{buyer} {quota} {seat}")
        quotas.set(quota, seat)
        seat
    }
    on buy_with_id(quota: String, buyer: String) {
        let id = next_id()
        let seat = _take(quota)
        _issue("{id} {seat}")
        seat
    }
    on buy_both(first: String, second: String) {
        _issue("{first} {_take(first)}")
        _issue("{second} {_take(second)}")
    }
    on buy_all(names: List<String>) {
        let before = names |> map(name => quotas.get(name) ?? 0)
        for name in names { _issue("{name} {_take(name)}") }
        before
    }
    on buy_after_search(quota: String, round_trips: Int) {
        let seat = _take(quota)
        let next = 0
        for _ in range(0, round_trips) { next += 1 + (tickets.get("free {next}") ?? 0) }
        _issue("slow {next}")
        seat
    }
    on note(quota: String) { _issue("note {quotas.get(quota)}") }
    on taken(quota: String) { quotas.get(quota) ?? 0 }
}"""
UNSHARDED = PROGRAM.replace("SHARD", "")


@pytest.fixture(autouse=True)
def without_stalls(monkeypatch):
    """A wait that should not happen then fails its test, and a busy machine ends none."""
    monkeypatch.setattr(limits, "POSTGRES_HOLD_SECONDS", 600)


class Gate:
    """Delays the fetch of the tickets of the buyer "slow" until it is `opened`."""

    def __init__(self):
        self.reached, self.opened = trio.Event(), trio.Event()


@pytest.fixture
def gate(monkeypatch):
    gate, fetch = Gate(), Fetcher.fetch

    async def gated(self, rows, *args):
        if any(str(key).startswith("slow") for _, key in rows):
            gate.reached.set()
            await gate.opened.wait()
        return await fetch(self, rows, *args)

    monkeypatch.setattr(Fetcher, "fetch", gated)
    return gate


@pytest.fixture
def on_two_nodes(postgres_server, monkeypatch):
    return two_nodes(postgres_server, monkeypatch, lambda _: compile_text(UNSHARDED))


def conflicts(*apps):
    return sum(app.call_metrics.conflicts.total() for app in apps)


def queues(app):
    return app.engine.first.node.holds.queues


def waiting(app):
    return sum(len(queue) - 1 for queue in queues(app).values())


def purchase(quota, buyer="ada"):
    return {"quota": quota, "buyer": buyer}


@pytest.mark.parametrize("databases", [1, 3])
def test_a_burst_on_a_cold_node_runs_each_call_once(shard_urls, databases):
    source = PROGRAM.replace("SHARD", "shard: tickets," if databases > 1 else "")

    async def test():
        async with node(shard_urls[:databases], source) as bank:
            await together([(bank, "buy", "hall", "ada")] * 30)
            assert not bank.app.call_metrics.reruns
            assert await bank("taken", "hall") == 30
            assert not queues(bank.app)

    run(test)


@pytest.mark.parametrize("handler", ["buy_late", "buy_with_id"])
def test_other_shapes_queue_once_their_handler_has_run(database_url, handler):
    async def test():
        async with node([database_url], UNSHARDED) as bank:
            await bank(handler, "another", "ada")
            await together([(bank, handler, "hall", "ada")] * 30)
            assert conflicts(bank.app) == 0
            assert await bank("taken", "hall") == 30

    run(test)


def test_only_the_writers_of_a_held_row_wait_and_they_keep_their_order(database_url, gate):
    seats = {}

    async def buy(bank, buyer):
        seats[buyer] = await bank("buy", "hall", buyer)

    async def test():
        async with node([database_url], UNSHARDED) as bank, trio.open_nursery() as nursery:
            await bank("note", "hall")
            nursery.start_soon(buy, bank, "slow")
            await gate.reached.wait()
            for count, buyer in enumerate("abc", 1):
                nursery.start_soon(buy, bank, buyer)
                await until(lambda count=count: waiting(bank.app) == count)
            assert await bank("buy", "balcony", "ada") == 1
            assert await bank("taken", "hall") == 0
            await bank("note", "hall")
            gate.opened.set()
            await until(lambda: len(seats) == 4)

    run(test)
    assert seats == {"slow": 1, "a": 2, "b": 3, "c": 4}


def test_calls_that_take_rows_in_opposite_orders_do_not_deadlock(database_url):
    async def test():
        async with node([database_url], UNSHARDED) as bank:
            await together([(bank, "buy_both", *pair) for pair in ("ab", "bc", "ca", "ba")] * 5)
            assert [await bank("taken", quota) for quota in "abc"] == [15, 15, 10]
            assert not queues(bank.app)

    run(test)


@pytest.mark.parametrize("databases", [1, 3])
def test_batched_reads_wait_for_several_rows_beside_their_fetches(shard_urls, databases):
    source = PROGRAM.replace("SHARD", "shard: quotas," if databases > 1 else "")
    rng = Random(1)
    baskets = [[*rng.sample("abcdef", 3), f"cold {n}"] for n in range(40)]

    async def test():
        async with node(shard_urls[:databases], source) as bank:
            await together((bank, "buy_all", basket) for basket in baskets)
            for name, count in Counter(chain.from_iterable(baskets)).items():
                assert await bank("taken", name) == count
            assert not queues(bank.app)

    run(test)


def test_failed_and_cancelled_calls_leave_the_queue(database_url, gate):
    async def fail(bank):
        with pytest.raises(SomaError, match="no money"):
            await bank("buy", "hall", "broke")

    async def test():
        async with node([database_url], UNSHARDED) as bank, trio.open_nursery() as outer:
            async with trio.open_nursery() as cancelled:
                cancelled.start_soon(bank, "buy", "hall", "slow")
                await gate.reached.wait()
                cancelled.start_soon(bank, "buy", "hall", "ada")
                outer.start_soon(fail, bank)
                await until(lambda: waiting(bank.app) == 2)
                cancelled.cancel_scope.cancel()
            assert await bank("buy", "hall", "bob") == 1
            await until(lambda: not queues(bank.app))

    run(test)


def test_calls_pass_a_holder_that_has_stalled(database_url, gate, monkeypatch):
    monkeypatch.setattr(limits, "POSTGRES_HOLD_SECONDS", 0.01)

    async def test():
        async with node([database_url], UNSHARDED) as bank:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(bank, "buy", "hall", "slow")
                await gate.reached.wait()
                assert await bank("buy", "hall", "ada") == 1
                gate.opened.set()
            assert await bank("taken", "hall") == 2

    run(test)


def test_calls_pass_a_holder_that_makes_many_round_trips(database_url, gate):
    async def test():
        async with node([database_url], UNSHARDED) as bank:
            async with trio.open_nursery() as nursery:
                round_trips = limits.POSTGRES_HOLD_ROUND_TRIPS + 1
                nursery.start_soon(bank, "buy_after_search", "hall", round_trips)
                await gate.reached.wait()
                assert not queues(bank.app)
                assert await bank("buy", "hall", "ada") == 1
                gate.opened.set()
            assert await bank("taken", "hall") == 2

    run(test)


def test_queued_requests_leave_room_for_other_rows_and_time_out(on_two_nodes, gate, monkeypatch):
    monkeypatch.setattr(call_queue, "RUNNING", 3)

    async def test(site, _):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(result, site, "/buy", purchase("hall", "slow"))
            await gate.reached.wait()
            for _ in range(5):
                nursery.start_soon(result, site, "/buy", purchase("hall"), None, Permit(60))
            await until(lambda: waiting(site.app) == 5)
            assert await result(site, "/buy", purchase("balcony")) == 1
            assert (await post(site, "/buy", purchase("hall"), None, Permit(0.2))).status == 503
            gate.opened.set()
        assert await result(site, "/taken", {"quota": "hall"}) == 6
        assert (site.queue.running, site.queue.queued) == (0, 0)

    on_two_nodes(test)


def test_queued_requests_move_to_the_owner_of_their_row(on_two_nodes, gate):
    async def test(first, second):
        quota = await remote_shop(first)
        hot_keys = first.calls.forwarding._contention._hot
        announced = dict(hot_keys)
        hot_keys.clear()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(result, first, "/buy", purchase(quota, "slow"))
            await gate.reached.wait()
            for _ in range(10):
                nursery.start_soon(result, first, "/buy", purchase(quota), None, Permit(60))
            await until(lambda: waiting(first.app) == 10)
            hot_keys.update(announced)
            gate.opened.set()
        assert first.calls.forwarding._results["answered"] >= 10
        assert await result(second, "/taken", {"quota": quota}) == 11

    on_two_nodes(test)


@pytest.mark.parametrize("has_owner", [True, False])
def test_a_race_on_two_nodes_conflicts_only_until_its_row_has_an_owner(on_two_nodes, has_owner):
    """How many calls commit before the first conflict is reported depends on the machine."""
    seats = []

    async def buy(site, quota):
        seats.append(await result(site, "/buy", purchase(quota), None, Permit(60)))

    async def test(first, second):
        quota = await remote_shop(first) if has_owner else "hall"
        await together((buy, site, quota) for site in [first, second] * 50)
        assert sorted(seats) == list(range(1, 101))
        assert conflicts(first.app, second.app) <= (0 if has_owner else len(seats))

    on_two_nodes(test)
