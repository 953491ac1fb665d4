"""The ids of `next_id` are unique and follow time, and usually cost no round trip."""

from contextlib import suppress
from itertools import count
from random import Random
from threading import Event, Thread

import pytest

from somart import SomaError
from somart.core.base import limits
from somart.postgres.store.connections.connection import Connection
from somart.postgres.store.layout.ids import Draw, IdCounter
from tests.backends.postgres import sharded_nodes
from tests.backends.postgres.shop_nodes import SCALE, node, run, sql, together
from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

DESK = """
memory { tickets: Map<Int, String> [persistent] }
on add() [POST "/add"] { let id = next_id()  tickets.set(id, "")  id }
on add_late() { let id = next_id()  sleep(1ms)  tickets.set(id, "")  id }
on add_file() [effects] { let id = next_id()  let _ = write_file("{id}.txt", "")  id }
on add_if_free() { let id = next_id()  require !tickets.has(id) else 409 "taken"  id }
on look(id: Int) { tickets.set(0, tickets[id] ?? "") }
on refuse() { let id = next_id()  require id < 0 else 400 "no" }
on upload(n: Int) { for _ in range(0, n) { tickets.set(next_id(), "") } }
"""
RESERVE_AS_0_5 = """insert into soma.counters as c values ('Shop.#next_id', 3)
on conflict (name) do update set last = c.last + 3 returning c.last"""


class Clock:
    """The time by which blocks of ids expire."""

    def __init__(self):
        self.now = 1000.0

    def __call__(self):
        self.now += 1e-6
        return self.now


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr("somart.postgres.store.layout.ids.monotonic", clock := Clock())
    return clock


def test_a_create_on_a_quiet_node_takes_one_round_trip(database_url, monkeypatch, clock):
    monkeypatch.setattr(limits, "POSTGRES_REFRESH_SECONDS", 1000)
    trips, send = [], Connection.run

    async def counting(self, *statements, **options):
        if not any("soma.require_primary() left join" in sql for sql, _ in statements):  # a poll
            trips.append(statements)
        return await send(self, *statements, **options)

    async def test():
        async with node(database_url, DESK) as desk:
            assert [await desk("add") for _ in range(2)] == [1, 2]
            monkeypatch.setattr(Connection, "run", counting)
            for expected in range(3, 8):
                clock.now += 60
                assert await desk("add") == expected
            assert len(trips) == 5

    run(test)


@pytest.mark.parametrize("databases", [1, 3])
def test_ids_follow_time_on_all_nodes_soon_after_a_burst(shard_urls, clock, databases):
    def start():
        if databases == 1:
            return node(shard_urls[0], DESK)
        scale = SCALE.replace("replicas: 3", "replicas: 3, shard: tickets")
        return sharded_nodes.node(shard_urls, f"cell Bank {{\n{DESK}\n{scale}\n}}")

    async def test():
        rng, ids = Random(1), []
        async with start() as first, start() as second:
            await first("upload", 300)
            await together((desk, "add_late") for desk in (first, second) * 50)
            clock.now += 2
            for _ in range(60):
                desk, handler = rng.choice([first, second]), rng.choice(["add", "add", "add_late"])
                with suppress(SomaError):
                    await rng.choice([first, second])("refuse")
                ids.append(await desk(handler))
                clock.now += 0.1
            async with start() as restarted:
                ids += [await desk("add") for desk in (restarted, first, restarted, second)]
        assert ids == sorted(set(ids))
        assert ids[0] > 400

    run(test)


def test_under_load_ids_are_out_of_order_by_at_most_two_seconds(database_url, clock):
    async def test():
        calls = []
        async with node(database_url, DESK) as busy, node(database_url, DESK) as other:
            await busy("add_late")
            await busy("upload", 3000)
            for number in range(400):
                calls.append((clock.now, await (other if number % 50 == 1 else busy)("add")))
                clock.now += 0.01
        delays = [
            later - earlier
            for earlier, first_id in calls
            for later, second_id in calls
            if later > earlier and second_id < first_id
        ]
        assert 0 < max(delays) <= 2

    run(test)


def test_a_wrong_guess_is_neither_passed_on_nor_the_cause_of_an_error(
    database_url, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)

    async def test():
        async with node(database_url, DESK) as desk, node(database_url, DESK) as other:
            assert [await desk("add"), await other("add")] == [1, 2]
            assert await desk("add_file") == 3
            assert [path.name for path in tmp_path.glob("*.txt")] == ["3.txt"]
            assert [await desk("add"), await other("add")] == [4, 5]
            await desk("look", 5)
            assert await desk("add_if_free") > 5

    run(test)


@pytest.mark.parametrize("seed", range(3))
def test_interleaved_runs_and_older_nodes_never_get_the_same_id(database_url, clock, seed):
    """Runs draw, restart, fail and commit in any order, while a node of 0.5 reserves blocks."""

    async def commit(pool, counter, draw):
        ids, claim = list(draw.ids), "update soma.counters set last = greatest(last, $2::bigint) "
        claim += "where last <= $1::bigint returning 1"
        if draw.bound is None or await pool.execute(claim, draw.bound, max(ids, default=0)):
            return ids
        counter.note_failed_claim()
        return []

    async def test():
        rng, issued = Random(seed), []
        async with node(database_url, DESK) as desk:
            pool = desk.store.pool
            counters = [IdCounter("Shop.#next_id", pool) for _ in range(2)]
            runs = [(counter, Draw()) for counter in counters[:1] * 2 + counters]
            for _ in range(1500):
                counter, draw = runs[position := rng.randrange(len(runs))]
                clock.now += rng.choice([0.01, 0.1])
                step = rng.random()
                if step < 0.5:
                    if counter.after(draw, max(draw.ids, default=0), rng.random() < 0.9) is None:
                        await counter.reserve(draw, len(draw.ids))
                elif step < 0.75:
                    counter.put_back(draw)
                elif step < 0.98:
                    issued += await commit(pool, counter, draw)
                    runs[position] = counter, Draw()
                else:
                    ((last,),) = await pool.execute(RESERVE_AS_0_5)
                    issued += range(last - 2, last + 1)
        assert len(issued) == len(set(issued)) > 100

    run(test)


def test_no_id_is_issued_twice_while_nodes_are_killed(database_url, tmp_path):
    program = tmp_path / "desk.cell"
    program.write_text(f"cell Shop {{\n{DESK}\n{SCALE}\n}}")
    names, issued, done = count(), [], Event()

    def start():
        return ServedNode(tmp_path, f"n{next(names)}", database_url, program=program)

    def client(desk):
        with suppress(Exception):  # the node is killed during a request
            while not done.is_set():
                issued.append(desk.call("add"))

    def wait_for_ids(wanted):
        wait_until(lambda: len(issued) > wanted, "ids are drawn")

    with start() as survivor:
        clients = [Thread(target=client, args=[survivor.wait_ready()])]
        clients[0].start()
        try:
            for _ in range(3):
                with start() as victim:
                    issued.append(victim.wait_ready().call("add"))
                    clients.append(Thread(target=client, args=[victim]))
                    clients[-1].start()
                    ((last,),) = sql(database_url, RESERVE_AS_0_5)
                    issued += range(last - 2, last + 1)
                    wait_for_ids(len(issued) + 100)
            assert clients[0].is_alive()
        finally:
            done.set()
            for thread in clients:
                thread.join()
    assert len(issued) == len(set(issued))
