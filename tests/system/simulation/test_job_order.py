"""Jobs with one concurrency key start in the order of their commits, whichever nodes made them.

The handlers append to a log, which is in commit order and adds no conflicts.
"""

from functools import cache
from random import Random

import pytest
import trio
import trio.testing

import somart.core.std
from somart import App
from somart.core.base import limits
from somart.core.executor.operator_actions import QUEUE
from somart.core.jobs import dispatcher
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.storage.interface import ALL
from somart.core.storage.rows import TableEntry
from somart.core.txn.outbox.job_order import JobSequencer
from somart.core.txn.outbox.job_ranks import POSITION
from somart.core.txn.transaction import CURRENT
from somart.sim.trio_scheduler import deterministic_scheduling
from tests.support.programs import compile_text
from tests.system.simulation.remote_database import RemoteDatabase
from tests.system.simulation.remote_store import Network, RemoteStore
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

PROGRAM = """
cell A {
    memory { commits: List<String> [persistent] }
    SCALE
    on submit(key: String, ids: List<String>, wait: Int) {
        for id in ids {
            commits.append(id)
            if ends_with(id, "o") { later opened(id) [by key] } else { later closed(id) [by key] }
        }
        if wait > 0 { sleep(wait) }
    }
    on urgent(key: String, id: String) { later closed(id) [by key, priority 1] }
    on delayed(key: String, id: String) { later closed(id) [by key, in 1min] }
    on patient(key: String, id: String) { later closed(id) [by key, pause 10min..10min] }
    on hopeless(key: String, id: String) { later closed(id) [by key, tries 1] }
    on several(key: String, id: String) { later closed(id) [by key, at_once 3] }
    on elsewhere(key: String, id: String) { B.forward(key, id) }
    on fan(keys: List<String>, id: String) { for key in keys { later closed(key + id) [by key] } }
    on stop(id: String) { cancel closed(id) }
    on opened(id: String) [outside] { http_request("POST", "", { json: id }) }
    on closed(id: String) [outside] { http_request("POST", "", { json: id }) }
    on committed() { commits.list }
}
cell B {
    memory { seen: Map<String, Bool> [persistent] }
    SCALE
    on forward(key: String, id: String) { later deliver(id) [by key] }
    on deliver(id: String) [outside] { http_request("POST", "", { json: id }) }
}
"""


@cache
def program(scale=""):
    return compile_text(PROGRAM.replace("SCALE", scale))


class Receiver:
    """Records the attempts. Each takes `seconds`, and the first of an id in `failing` fails."""

    def __init__(self):
        self.attempts, self.failing, self.seconds = [], set(), 0.3

    async def post(self, _method, _url, options):
        id = options["json"]
        self.attempts.append(id)
        await trio.sleep(self.seconds)
        is_failure = id in self.failing and self.attempts.count(id) == 1
        return {"error": "busy"} if is_failure else {"ok": True}

    def of(self, key):
        """Return the attempts of a key, without the immediate repeats that a crash causes."""
        ids = [id for id in self.attempts if id.startswith(key)]
        return [id for id, before in zip(ids, [None, *ids], strict=False) if id != before]


@pytest.fixture
def receiver(monkeypatch):
    made = Receiver()
    monkeypatch.setattr(somart.core.std, "http_request", made.post)
    for name, value in (("KEY_WINDOW", 2), ("HINTS_PER_TURN", 4), ("FAMILY_WINDOW", 8)):
        monkeypatch.setattr(limits, name, value)
    return made


class StatelessNodes:
    """Nodes on a simulated database. Their clocks are wrong by up to `skew` ms."""

    def __init__(self, nursery, rng, skew):
        self._nursery, self._rng, self._skew = nursery, rng, skew
        self.database = RemoteDatabase(lambda: 10**12 + round(trio.current_time() * 1000))
        self.apps, self._scopes = {}, {}
        for name in "abc":
            self.restart(name)

    def restart(self, name):
        """Kill a node, if it runs, and start it again."""
        if name in self._scopes:
            self._scopes[name].cancel()
        rng, skew = Random(self._rng.random()), self._rng.randint(-self._skew, self._skew)
        store = RemoteStore(self.database, Network(rng))
        store.clock = lambda: self.database.clock() + skew
        app = self.apps[name] = App(program(), store)
        app.node, app.new_key = name, lambda: f"{rng.getrandbits(128):032x}"
        scope = self._scopes[name] = trio.CancelScope()

        async def run():
            with scope:
                await JobDispatcher(app, lambda _: None, 1, rng).run()

        self._nursery.start_soon(run)

    async def call(self, name, handler, *args):
        return await self.apps[name].invoke("A", handler, args)

    async def drain(self):
        rows = lambda cell: self.database.snapshot().scan(f"{cell}.#outbox", ALL)  # noqa: E731
        with trio.fail_after(600):
            while rows("A") or rows("B"):  # noqa: ASYNC110 - the time is virtual
                await trio.sleep(0.5)


def on_stateless_nodes(script, seed=1, skew=0):
    async def main():
        async with trio.open_nursery() as nursery:
            await script(StatelessNodes(nursery, Random(seed), skew))
            nursery.cancel_scope.cancel()

    with deterministic_scheduling(seed):
        trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


@pytest.mark.parametrize(
    "seed", [1, 2, *(pytest.param(n, marks=pytest.mark.soak) for n in range(3, 60))]
)
def test_order_survives_concurrent_clients_skewed_clocks_and_crashes(receiver, seed):
    rng, keys = Random(seed), "wxyz"

    async def client(nodes, number):
        for call in range(6):
            key = rng.choice(keys)
            ids = [f"{key}{number}.{call}.{n}{rng.choice('oc')}" for n in range(rng.randint(1, 4))]
            receiver.failing.update(id for id in ids if rng.random() < 0.2)
            await nodes.call(rng.choice("abc"), "submit", key, ids, rng.choice([0, 0, 200]))

    async def script(nodes):
        async with trio.open_nursery() as clients:
            for number in range(4):
                clients.start_soon(client, nodes, number)
        for _ in range(3):
            await trio.sleep(2 * rng.random())
            nodes.restart(rng.choice("abc"))
        await nodes.drain()
        committed = await nodes.call("a", "committed")
        for key in keys:
            assert receiver.of(key) == [id for id in committed if id.startswith(key)]

    on_stateless_nodes(script, seed, skew=20_000)


def counters_of(nodes):
    rows = nodes.database.snapshot().scan("#attempts", ALL)
    return {key: entry for key, entry in rows if key.startswith("o ")}


def test_each_key_has_its_own_counter_which_expires(receiver):
    async def script(nodes):
        app = nodes.apps["a"]
        await app.operator_actions.pause(app.cells["A"], QUEUE, "A.closed", "operator", on=False)
        await nodes.call("a", "fan", [f"a{number}" for number in range(100)], "")
        earlier = {key: entry.value for key, entry in counters_of(nodes).items()}
        await nodes.call("b", "fan", [f"b{number}" for number in range(100)], "")
        counters = counters_of(nodes)
        assert len(counters) == 200
        assert {key: counters[key].value for key in earlier} == earlier
        latest = nodes.database.clock() + limits.ORDER_RETENTION_MS + 1
        assert all(0 < entry.expires <= latest for entry in counters.values())

    on_stateless_nodes(script)


def test_a_transaction_with_too_many_keys_keeps_its_place(receiver, monkeypatch):
    monkeypatch.setattr(limits, "ORDER_COUNTERS", 2)
    monkeypatch.setattr(JobSequencer, "_last_stored", lambda *_: [])  # as on a lagging replica
    stage = Stage(program("scale { replicas: 3, consistency: strong }"), 3, seed=4)
    receiver.seconds = 5

    async def script(stage):
        await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in stage.up))
        for machine, skew in zip(stage.machines, (4_000, 0, -4_000), strict=True):
            machine.clock.jump(skew)
        await stage.wait(10_000)
        turns = [(0, "k"), (0, "kxy"), (1, "k"), (2, "kxy")]
        for number, (at, keys) in enumerate(turns):
            await stage.ask(stage.machines[at], "fan", list(keys), str(number))
        app = stage.member(stage.machines[2]).app
        rows = app.engine.hints().keys(app.attempt_tables[app.outboxes[app.cells["A"]]], ALL)
        assert sum(key.startswith("o ") for key in rows) == 2
        await stage.until(lambda: len(receiver.of("k")) == 4, 120_000)

    stage.direct(script)
    assert receiver.of("k") == ["k0", "k1", "k2", "k3"]


def test_only_priorities_and_delays_change_the_order(receiver):
    async def script(nodes):
        receiver.failing, receiver.seconds = {"k1"}, 5
        await nodes.call("a", "submit", "k", ["k0", "k1", "k2", "k3"], 0)
        await trio.sleep(3)
        await nodes.call("b", "delayed", "k", "k delayed")
        await nodes.call("c", "elsewhere", "k", "k4")
        await nodes.call("a", "submit", "k", ["k5"], 0)
        await nodes.call("b", "urgent", "k", "k urgent")
        await nodes.call("c", "stop", "k3")
        await nodes.drain()
        expected = ["k0", "k urgent", "k1", "k1", "k2", "k4", "k5", "k delayed"]
        assert receiver.attempts == expected

    on_stateless_nodes(script)


def test_a_delayed_job_neither_overtakes_a_retry_nor_loses_its_own_place(receiver):
    async def script(nodes):
        receiver.failing = {"k0", "k1"}
        await nodes.call("a", "patient", "k", "k0")
        await nodes.call("b", "delayed", "k", "k1")
        await trio.sleep(90)
        await nodes.call("c", "submit", "k", ["k2"], 0)
        await trio.sleep(600)
        await nodes.drain()
        assert receiver.attempts == ["k0", "k0", "k1", "k1", "k2"]

    on_stateless_nodes(script)


def test_a_retry_holds_back_only_its_key_and_the_waiting_jobs_are_rarely_checked(
    receiver, monkeypatch
):
    claims, claim_jobs = [], dispatcher.claim_jobs
    monkeypatch.setattr(dispatcher, "claim_jobs", lambda *a: claims.append(a) or claim_jobs(*a))

    async def script(nodes):
        receiver.failing = {"k0", "j0"}
        await nodes.call("a", "patient", "k", "k0")
        for number in range(1, 5):
            await trio.sleep(5)
            await nodes.call("b", "submit", "k", [f"k{number}"], 0)
        await nodes.call("a", "hopeless", "j", "j0")
        await nodes.call("a", "submit", "j", ["j1"], 0)
        await trio.sleep(60)
        assert receiver.attempts == ["k0", "j0", "j1"]
        assert len(claims) < 50
        await trio.sleep(600)
        assert receiver.of("k") == ["k0", "k1", "k2", "k3", "k4"]

    on_stateless_nodes(script)


def test_a_paused_job_holds_back_only_the_jobs_that_are_ordered_after_it(receiver):
    async def script(nodes):
        app = nodes.apps["a"]
        await app.operator_actions.pause(app.cells["A"], QUEUE, "A.opened", "operator", on=False)
        await nodes.call("a", "submit", "k", ["k0", "k1o", "k2"], 0)
        await trio.sleep(10)
        await nodes.call("b", "submit", "j", ["j0"], 0)
        await nodes.call("b", "urgent", "k", "k urgent")
        await trio.sleep(10)
        assert sorted(receiver.attempts) == ["j0", "k urgent", "k0"]
        await app.operator_actions.pause(app.cells["A"], QUEUE, "A.opened", "operator", on=True)
        await trio.sleep(5)
        assert receiver.attempts[3:] == ["k1o", "k2"]

    on_stateless_nodes(script)


def test_a_job_behind_a_paused_one_is_rarely_checked_and_runs_once_that_is_gone(
    receiver, monkeypatch
):
    claims, claim_jobs = [], dispatcher.claim_jobs
    monkeypatch.setattr(dispatcher, "claim_jobs", lambda *a: claims.append(a) or claim_jobs(*a))

    async def script(nodes):
        app = nodes.apps["a"]
        await app.operator_actions.pause(app.cells["A"], QUEUE, "A.closed", "operator", on=False)
        await nodes.call("a", "submit", "k", ["k0", "k1o"], 0)
        await trio.sleep(25)
        assert (receiver.attempts, len(claims)) == ([], len(nodes.apps))
        await nodes.call("a", "stop", "k0")
        await trio.sleep(limits.ORDER_RECHECK_MS / 1000)
        assert receiver.attempts == ["k1o"]

    on_stateless_nodes(script)


def test_with_a_higher_limit_the_oldest_job_gets_each_free_slot(receiver):
    async def script(nodes):
        receiver.seconds, ids = 10, [f"k{number}" for number in range(12)]
        for number, id in enumerate(ids):
            await nodes.call("abc"[number % 3], "several", "k", id)
            await trio.sleep(2 if number < 3 else 0.01)
        await nodes.drain()
        assert receiver.attempts == ids

    on_stateless_nodes(script)


def test_jobs_of_version_0_4_run_before_newer_ones(receiver):
    async def script(nodes):
        app, ids = nodes.apps["a"], [f"k{number}" for number in range(12)]
        outbox = app.outboxes[app.cells["A"]]

        def strip():
            transaction = CURRENT.get()
            for key, entry in transaction.scan(outbox):
                assert POSITION in entry.value
                row = {n: v for n, v in entry.value.items() if n not in (POSITION, "sequence")}
                transaction.write(outbox, key, TableEntry(row))

        await app.operator_actions.pause(app.cells["A"], QUEUE, "A.closed", "operator", on=False)
        for id in ids[:8]:
            await nodes.call("b", "submit", "k", [id], 0)
        await app.run(app.cells["A"], False, strip)
        await nodes.call("c", "submit", "k", ids[8:], 0)
        await app.operator_actions.pause(app.cells["A"], QUEUE, "A.closed", "operator", on=True)
        await nodes.drain()
        assert receiver.attempts == ids

    on_stateless_nodes(script)


@pytest.mark.parametrize("consistency", ["strong", "causal"])
def test_an_embedded_cluster_keeps_the_order_through_a_failover(receiver, consistency):
    stage = Stage(program(f"scale {{ replicas: 3, consistency: {consistency} }}"), 3, seed=4)
    ids = [f"k{number}{'oc'[number % 2]}" for number in range(15)]
    receiver.seconds, receiver.failing = 1, {ids[2], ids[12]}

    async def script(stage):
        await stage.until(
            lambda: all(len(stage.member(m).membership.live()) == 3 for m in stage.up)
        )
        if consistency == "strong":
            await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in stage.up))
        for machine, skew in zip(stage.machines, (0, 4_000, -4_000), strict=True):
            machine.clock.jump(skew)
        await stage.wait(10_000)
        for number, id in enumerate(ids):
            machine = stage.machines[number % 3]
            if consistency == "causal":  # as a client's causality token would
                commits = stage.member(machine).app.engine.table("A.commits#log", None)
                await stage.until(lambda table=commits, count=number: table.visible() == count)
            await stage.ask(machine, "submit", "k", [id], 0)
        (stage.leader() or stage.machines[0]).crash()
        await stage.until(lambda: ids[-1] in receiver.attempts, 120_000)

    stage.direct(script)
    assert receiver.of("k") == ids
