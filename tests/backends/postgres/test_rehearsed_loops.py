"""A loop that writes shares the round trips of its iterations, and is otherwise unchanged."""

from contextlib import ExitStack
from math import inf
from random import Random

import pytest

from somart import SomaError
from somart.core.base import limits
from somart.core.context.call_context import Identity
from somart.core.executor.transaction_loop import TransactionLoop
from somart.core.std.containers.copy_on_write import CopyOnWrite
from somart.core.std.numbers import randomness
from somart.core.txn import preempt
from somart.core.txn.prefetch import rehearsal
from somart.core.txn.transaction import Transaction
from somart.postgres.store.reads.reader import PostgresPreview
from tests.backends.postgres.sharded_nodes import node, run, sql
from tests.backends.postgres.writing_loops import depot, random_loop
from tests.support.soak_cases import ci_keeps

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("stepwise")]

ANN = Identity("ann")
REHEARSAL_SECONDS = limits.REHEARSAL_SECONDS  # before `untimed` lifts it
NO_ORDER = "error", "require failed: no order 99: constraint violated"
SHIP = "for id in ids { _ship(id) }"
DEPTHS = {  # with the round trips for 20 items on a cold node
    SHIP: 2,
    "ids |> map(id => _ship(id))": 2,
    "each 100 id in ids { _ship(id) }": 2,
    "for id in ids { if id % 3 == 0 { continue }\n _ship(id) }": 2,
    "for lane in range(0, 20) { let id = _oldest(lane)\n waiting.delete(id)\n _ship(id) }": 3,
    """for lane in ids {
        let head = queues.keys |> filter(k => k[0] == lane) |> first() ?? fail(404, "empty")
        queues.delete(head)
        _ship(head[1])
    }""": 4,
    "for w in waiting.values |> filter(w => w.lane < 7) { _ship(w.order) }": 3,
    """for id in ids {
        let order = _order(id)
        for n in range(0, order.lines) { _credit(1000 + (lines[(id, n)] ?? 0), 1) }
    }""": 3,
    "for id in ids { for next in [id, id + 20, id + 40] { _ship(next) } }": 2,
    'for id in ids { if !_order(id).sent { transition(id, "sent") } }': 3,
    'for id in ids { notes.set(id, { team: id, words: "edited" }) }': 2,
    """let sent = []
    for id in ids {
        print(id, random(), uuid())
        later _remind(id) [in 1h]
        sent = push(sent, _ship(id))
    }""": 2,
    """let batch = { sent: [] }
    for id in ids { batch = { sent: [...batch.sent, _ship(id)] } }
    require len(batch.sent) == len(ids) else "RehearsalChangedTheList" """: 2,
    "for id in ids { if _ship(id) > 1000 { break } }": 4,
}


def forget_data(depot_node, keep=lambda _: False):
    """Empty the cache of the program's rows and ranges. The migration fence stays."""
    store = depot_node.store
    cache = (getattr(store, "databases", None) or store.first).node.cache
    for row in list(cache.rows):
        if not row[0].name.endswith("#migrations") and not keep(row):
            cache.forget(row)
    for page, index in list(cache.ranges.used.items()):
        index.remove(page)


async def call(depot_node, handler, ids):
    """Return a call's result or error, the round trips that it took, and the rows that it read."""
    metrics, name = depot_node.app.call_metrics.handlers, ("Bank", handler)
    before = (metrics[name].round_trips, metrics[name].rows_read) if name in metrics else (0, 0)
    try:
        result = await depot_node.app.invoke("Bank", handler, [ids], caller=ANN)
    except SomaError as error:
        result = "error", str(error)
    return result, metrics[name].round_trips - before[0], metrics[name].rows_read - before[1]


@pytest.fixture(autouse=True)
def untimed(monkeypatch):
    """Keeps the speed of the machine out of the round trips.

    A slow run would reserve smaller blocks of ids, and a garbage collection could use up the CPU
    time of the rehearsals.
    """
    monkeypatch.setattr(limits, "POSTGRES_ID_SECONDS", inf)
    monkeypatch.setattr(limits, "REHEARSAL_SECONDS", inf)


@pytest.fixture
def rehearsals(monkeypatch):
    """The positions of the items that have been rehearsed."""
    positions, start = [], rehearsal._Rehearsal.__init__

    def counted(self, position, *args):
        positions.append(position)
        start(self, position, *args)

    monkeypatch.setattr(rehearsal._Rehearsal, "__init__", counted)
    return positions


@pytest.mark.parametrize("databases", [1, 3])
def test_round_trips_depend_on_the_depth_of_the_reads(shard_urls, databases):
    async def test():
        async with node(shard_urls[:databases], depot([*DEPTHS], databases > 1)) as depot_node:
            trips = {}
            for n, body in enumerate(DEPTHS):
                await depot_node("fill")
                forget_data(depot_node)
                result, trips[body], _ = await call(depot_node, f"h{n}", list(range(20)))
                assert not isinstance(result, tuple), (body, result)
            fence = databases > 1  # it may be read in another database than before
            assert {body: n for body, n in trips.items() if n > DEPTHS[body] + fence} == {}

    run(test)


def test_rehearsals_are_bounded(database_url, rehearsals, monkeypatch):
    async def test():
        async with node([database_url], depot([SHIP], is_sharded=False)) as depot_node:
            await depot_node("fill")
            rehearsals.clear()
            await call(depot_node, "h0", list(range(60)))
            assert rehearsals == []  # all is cached

            cache = depot_node.store.first.node.cache
            cache.forget((depot_node.app.cells["Bank"].totals.table, "1005"))
            await call(depot_node, "h0", list(range(60)))
            assert rehearsals == list(range(6, 6 + limits.IDLE_REHEARSALS))

            monkeypatch.setattr(limits, "READ_BATCH_ITEMS", 10)
            forget_data(depot_node)
            rehearsals.clear()
            assert (await call(depot_node, "h0", [0, 99, *range(58)]))[0] == NO_ORDER
            assert rehearsals == list(range(1, 10))

    run(test)


def test_a_rehearsal_neither_copies_nor_checks_a_long_list(database_url, monkeypatch):
    body = """let all: Map<String, List<Int [ge(0)]>> = { a: range(0, 500), b: range(0, 500) }
    for id in ids {
        all = { ...all, a: push(all.a ?? [], id) }
        _ship(id)
    }
    len(all.a ?? [])"""
    lengths = []

    def measure(owner, name):
        original = getattr(owner, name)

        def measured(self, value, *others):
            lengths.append(len(value))
            return original(self, value, *others)

        monkeypatch.setattr(owner, name, measured)

    async def test():
        async with node([database_url], depot([body], is_sharded=False)) as depot_node:
            await depot_node("fill")
            forget_data(depot_node)
            measure(CopyOnWrite, "_copy")
            measure(CopyOnWrite, "_changes")
            assert (await call(depot_node, "h0", list(range(20))))[:2] == (520, 2)

    run(test)
    assert sum(length >= 500 for length in lengths) == 22  # the real run: 21 checks and a copy


def test_rehearsals_start_over_a_few_times_if_they_mislead(database_url, rehearsals):
    shifted = """for id in ids {
        if id == 1 && _order(id).lines > 0 && totals[0] == () { totals.set(0, 20) }
        _ship(id + (totals[0] ?? 0))
    }"""
    chained = "let next = 0\n for id in ids { next = _order(next).id + 1 }"

    async def test():
        async with node([database_url], depot([shifted, chained], is_sharded=False)) as depot_node:
            await depot_node("fill")
            forget_data(depot_node)
            assert (await call(depot_node, "h0", list(range(20))))[1] <= 7
            forget_data(depot_node)
            rehearsals.clear()
            await call(depot_node, "h1", list(range(20)))
            assert rehearsals.count(10) == 1 + limits.REPEATED_REHEARSALS

    run(test)


def test_a_rehearsal_that_computes_for_long_is_abandoned(database_url, rehearsals, monkeypatch):
    monkeypatch.setattr(limits, "REHEARSAL_SECONDS", REHEARSAL_SECONDS)
    body = "for id in ids { for n in range(0, id) { id % 2 }\n _ship(_oldest(id) + 99) }"

    async def test():
        async with node([database_url], depot([body], is_sharded=False)) as depot_node:
            await depot_node("fill")
            forget_data(depot_node)
            rehearsals.clear()
            monkeypatch.setattr(preempt, "due", True)
            monkeypatch.setattr(preempt, "start_timer", lambda: None)
            result, *_ = await call(depot_node, "h0", [0, 10**15, 10**15])
            assert (result, rehearsals[0]) == (NO_ORDER, 1)

    run(test)


def test_a_damaged_row_fails_only_the_iteration_that_reaches_it(database_url):
    body = "for id in ids { if _ship(id) > 10 { return id } }\n -1"

    async def test():
        async with node([database_url], depot([body], is_sharded=False)) as depot_node:
            await depot_node("fill")
            sql(database_url, "update soma.rows set value = '{' where key = '1008' returning 1")
            forget_data(depot_node)
            assert (await call(depot_node, "h0", [1, 20, 8]))[0] == 20
            assert "damaged" in (await call(depot_node, "h0", [1, 8, 20]))[0][1]

    run(test)


# --- the law: reading ahead changes nothing but the round trips -----------------------------------


def footprint(transaction):
    """Return the rows and ranges with whose changes a run would conflict, and the rows it used."""
    reader = getattr(transaction.base, "raw", transaction.base)
    rows, ranges, uses = set(), set(), []
    for part in getattr(reader, "parts", {"": reader}).values():
        rows.update((table.name, key) for table, key in part.reads)
        uses += [key for _, key in part.uses]
        for read in part.ranges.values():
            rows.update((read.tables[0].name, key) for key in read.seen)
            ranges.add((read.tables[0].name, read.request.low))
    return rows, ranges, uses


def observe(server, databases, seed, capsys, reads_ahead):
    """Run generated loops on new databases. Return what can be observed, and each call's costs."""
    rng, seen, costs = Random(seed), [], []
    bodies = [random_loop(rng) for _ in range(30)]

    def noting(end):
        def noted(loop, transaction, outcome):
            if transaction.cause is not None and transaction.cause.caller is ANN:
                events = len(transaction.events)
                seen.append(("reads", footprint(transaction), events))
            return end(loop, transaction, outcome)

        return noted

    async def test():
        async with node(urls, depot(bodies, databases > 1)) as depot_node:
            app, job_ids = depot_node.app, iter(range(10**6))
            app.new_key = lambda: f"{next(job_ids):032x}"
            app.policies.observer = lambda denial: seen.append(("denial", denial))
            for n, body in enumerate(bodies):
                await depot_node("fill")
                share, ids = rng.choice([0, 0, 0.5]), rng.choices(range(64), k=rng.randrange(2, 20))
                forget_data(
                    depot_node, lambda row, share=share: Random(repr(row[1])).random() < share
                )
                randomness.generator.seed(n)
                randomness._FOR_REHEARSALS.seed(1000 + n)  # they must not guess the real draws
                result, waits, rows = await call(depot_node, f"h{n}", ids)
                costs.append((waits, rows))
                drawn = randomness.generator.random(), next(job_ids)
                seen.append((body, ids, result, drawn, capsys.readouterr().out))
                seen.append(await depot_node("contents"))

    with ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        urls = [stack.enter_context(server.database()) for _ in range(databases)]
        for name in ("_commit", "_abort"):
            patch.setattr(TransactionLoop, name, noting(getattr(TransactionLoop, name)))
        if not reads_ahead:
            patch.setattr(Transaction, "take_expected", lambda _: [])
        run(test)
    return seen, costs


@pytest.mark.parametrize(("databases", "seed"), ci_keeps([(1, 1), (1, 2), (3, 3)], (1, 1), (3, 3)))
def test_reading_ahead_changes_only_the_round_trips(postgres_server, capsys, databases, seed):
    expected, sequential = observe(postgres_server, databases, seed, capsys, reads_ahead=False)
    seen, costs = observe(postgres_server, databases, seed, capsys, reads_ahead=True)
    for step, wanted in zip(seen, expected, strict=True):
        assert step == wanted
    for (trips, rows), (most_trips, most_rows) in zip(costs, sequential, strict=True):
        assert trips <= most_trips
        assert rows <= most_rows + trips  # an operation that waits counts its rows again
    assert sum(trips for trips, _ in costs) < sum(trips for trips, _ in sequential) * 0.6


def record_reads(patch):
    start = PostgresPreview.__init__

    def sharing(self, real):
        start(self, real)
        self.reads = real.reads

    patch.setattr(PostgresPreview, "__init__", sharing)


def keep_writes(patch):
    scratch = rehearsal._scratch

    def sharing(real, *args):
        transaction = scratch(real, *args)
        transaction.writes = real.writes
        return transaction

    patch.setattr(rehearsal, "_scratch", sharing)


FAULTS = {
    "reads are recorded": record_reads,
    "writes are kept": keep_writes,
    "effects happen": lambda patch: patch.setattr(Transaction, "is_rehearsal", False),
    "lines are printed": lambda patch: patch.setattr(rehearsal, "_ALREADY_PRINTED", 0),
    "Lists are shared": lambda patch: patch.setattr(rehearsal, "_unaliased", lambda value: value),
}


@pytest.mark.soak
def test_the_law_finds_planted_faults(postgres_server, capsys):
    expected, _ = observe(postgres_server, 1, 1, capsys, reads_ahead=False)
    for name, plant in FAULTS.items():
        with pytest.MonkeyPatch.context() as patch:
            plant(patch)
            assert observe(postgres_server, 1, 1, capsys, reads_ahead=True)[0] != expected, name
