"""The transaction loop on a store whose every read waits, and whose round trips may fail."""

from contextlib import suppress
from functools import cache
from random import Random

import pytest
import trio
import trio.testing

from somart import App, SomaError
from somart.core.operations.status.entity_view import describe_entity
from somart.core.operations.status.node_overview import state_of
from somart.core.txn.transaction import fetched
from somart.sim.trio_scheduler import deterministic_scheduling
from tests.support.programs import compile_text
from tests.system.simulation.remote_database import RemoteDatabase
from tests.system.simulation.remote_store import Network, RemoteStore

SOURCE = """cell Bank {
    memory {
        accounts: Map<String, Map> [persistent]
        spent: Map<String, Int> [persistent]
    }
    memory {
        caps: Map<String, Int> [persistent]
        used: Map<String, Int> [persistent]
        invariant (used.get(_key) ?? 0) <= (caps.get(_key) ?? 0)
    }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    state account {
        initial: fresh
        fresh -> open { guard { accounts.get(_id).cents > 0 } }
        open -> closed
    }
    on create(id: String, cents: Int) { accounts.set(id, { id: id, cents: cents }) }
    on activate(id: String) { transition(id, "open").to }
    on status(id: String) { get_status(id) }
    on active() { accounts.values |> filter(a => get_status(a.id) == "open") |> map(row => row.id) }
    on rich(n: Int) { accounts.values |> filter(a => a.cents >= n) |> sort_by("cents") |> first() }
    on cap(id: String, n: Int) { caps.set(id, n) }
    on spend(id: String, n: Int) { used.set(id, n) }
    on transfer(a: String, b: String, mark: String) {
        accounts.set(a, { ...accounts.get(a), cents: accounts.get(a).cents - 1 })
        accounts.set(b, { ...accounts.get(b), cents: accounts.get(b).cents + 1 })
        spent.set(mark, 1)
    }
    on total() { range(0, 4) |> map(n => accounts.get("{n}")) |> sum_by("cents") }
    on marks() { spent.keys }
}"""


@cache
def spec():
    return compile_text(SOURCE, path="bank.cell")


def run(test, nodes=1, seed=1):
    """Run `test(network, *apps)` in virtual time."""

    async def main():
        database = RemoteDatabase(lambda: int(trio.current_time() * 1000))
        network = Network(Random(seed), latency=0.01)
        await test(network, *(App(spec(), RemoteStore(database, network)) for _ in range(nodes)))

    with deterministic_scheduling(seed):
        trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def reruns(*apps):
    return sum(app.call_metrics.reruns.total() for app in apps)


def test_reads_wait_in_invariants_guards_states_and_queries_without_a_rerun():
    async def test(network, app):
        def call(handler, *args):
            return app.invoke("Bank", handler, args)

        await call("create", "a", 5)
        await call("create", "b", 0)
        assert await call("activate", "a") == "open"
        with pytest.raises(SomaError, match="guard failed"):
            await call("activate", "b")
        assert [await call("status", name) for name in "ab"] == ["open", "fresh"]
        assert await call("active") == ["a"]
        assert await call("rich", 1) == {"id": "a", "cents": 5}
        await call("cap", "a", 10)
        await call("spend", "a", 10)
        with pytest.raises(SomaError, match="invariant violated"):
            await call("spend", "a", 11)
        assert reruns(app) == 0
        (entity,) = await describe_entity(app, "a")
        assert [step["state"] for step in entity["history"]] == ["open"]
        page = await fetched(state_of, app, {}, None, None, "", app.engine.hints())
        assert [state["count"] for state in page["lifecycles"][0]["states"]] == [0, 1, 0]

    run(test)


def test_a_failed_read_in_an_invariant_fails_the_write():
    async def test(network, app):
        await app.invoke("Bank", "cap", ["a", 10])
        plain = network.call

        async def second_fails(request, changes=False):
            network.failures = float(network.round_trips == before + 1)
            await plain(request, changes)

        before, network.call = network.round_trips, second_fails
        with pytest.raises(SomaError, match="cannot be reached"):
            await app.invoke("Bank", "spend", ["a", 99])
        assert not app.engine.database.tables.get("Bank.used")

    run(test)


def test_no_lock_is_held_while_a_read_waits():
    async def test(network, app):
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            for number in range(100):
                nursery.start_soon(app.invoke, "Bank", "cap", [f"k{number}", 1])
        round_trips = network.round_trips / 100
        assert trio.current_time() - began <= round_trips * 2 * network.latency

    run(test)


def test_the_reruns_on_a_hot_row_queue_up():
    async def test(network, app):
        for name in "01":
            await app.invoke("Bank", "create", [name, 100])
        async with trio.open_nursery() as nursery:
            for number in range(40):
                nursery.start_soon(app.invoke, "Bank", "transfer", ["0", "1", f"m{number}"])
        assert len(await app.invoke("Bank", "marks")) == 40
        assert reruns(app) < 2 * 40

    run(test)


@pytest.mark.parametrize("seed", range(3))
def test_transfers_are_atomic_under_latency_and_failures(seed):
    rng, acknowledged, rejected = Random(seed), set(), set()

    async def client(app, name):
        for number in range(15):
            a, b = rng.sample("0123", 2)
            try:
                await app.invoke("Bank", "transfer", [a, b, f"{name}.{number}"])
                acknowledged.add(f"{name}.{number}")
            except SomaError as error:
                rejected.update([f"{name}.{number}"] if error.definite else [])
            with suppress(SomaError):
                totals.append(await app.invoke("Bank", "total"))

    async def test(network, *apps):
        for name in "0123":
            await apps[0].invoke("Bank", "create", [name, 100])
        network.failures = 0.03
        async with trio.open_nursery() as nursery:
            for name in range(6):
                nursery.start_soon(client, apps[name % 3], name)
        network.failures = 0.0
        marks = set(await apps[0].invoke("Bank", "marks"))
        assert acknowledged <= marks
        assert rejected
        assert not rejected & marks
        assert not any(name.handler == "total" for app in apps for name in app.call_metrics.reruns)

    totals = []
    run(test, nodes=3, seed=seed)
    assert set(totals) == {400}
