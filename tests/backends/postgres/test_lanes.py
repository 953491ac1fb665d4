"""Which reads share a round trip and who gets a connection, in virtual time."""

import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.connections.connection import CANCELED, DatabaseError
from somart.postgres.store.connections.connection_limit import ConnectionLimit, Use
from somart.postgres.store.connections.lanes import Lanes, Timings

URL = DatabaseUrl("postgresql://localhost/shop")


def round_trips(arrivals, state=CANCELED):
    """Return the start in ms and the requests of each round trip, and the requests that failed.

    A round trip takes 10 ms. One with the request "bad" then fails with an SQLSTATE.
    """
    started, failed = [], []

    async def process(requests, _use):
        started.append((round(1000 * trio.current_time()), "+".join(requests)))
        await trio.sleep(0.01)
        if "bad" in requests:
            raise DatabaseError(URL, "no response", state)

    async def main():
        lanes = Lanes(process, lambda request, _error: failed.append(request), identity=str)
        with trio.move_on_after(10):
            async with trio.open_nursery() as nursery:
                workers = dict.fromkeys((Use.BRIEF, Use.GROWING, Use.SLOW), 2)
                lanes.start(nursery, workers, ConnectionLimit(12))
                for milliseconds, use, requests in arrivals:
                    await trio.sleep_until(milliseconds / 1000)
                    for request in requests.split():
                        lanes.add(request, use, may_be_short=request.startswith("count"))

    trio.run(main, clock=MockClock(autojump_threshold=0))
    return sorted(started), failed


def test_a_read_waits_only_while_all_workers_of_its_lane_are_busy():
    arrivals = [(1, Use.BRIEF, "a b c d"), (2, Use.BRIEF, "e"), (3, Use.BRIEF, "f")]
    arrivals += [(4, Use.BRIEF, "g"), (5, Use.GROWING, "count")]
    assert round_trips(arrivals)[0] == [(1, "a+b+c+d"), (2, "e"), (5, "count"), (11, "f+g")]


def test_slow_reads_share_a_round_trip_only_if_they_are_equal():
    started, _ = round_trips([(1, Use.SLOW, "may june july may"), (2, Use.BRIEF, "user")])
    assert started == [(1, "june"), (1, "may+may"), (2, "user"), (11, "july")]


def test_a_read_that_may_be_short_does_not_queue_behind_slow_ones():
    arrivals = [(1, Use.SLOW, "may june july august"), (2, Use.SLOW, "count1 count2")]
    started = {request: start for start, request in round_trips(arrivals)[0]}
    assert [started[request] for request in ("july", "count1", "count2")] == [11, 2, 12]


def test_a_slow_read_may_be_short_if_it_is_the_first_or_the_last_was():
    timings = Timings()
    assert [timings.forecast(["sum"]) for _ in range(2)] == [(Use.SLOW, True), (Use.SLOW, False)]
    timings.record("sum", 0.08)
    assert timings.forecast(["sum"]) == (Use.SLOW, True)
    timings.record("sum", 0.5)
    assert timings.forecast(["sum"]) == (Use.SLOW, False)


def test_a_timeout_fails_only_the_read_that_causes_it():
    started, failed = round_trips([(1, Use.GROWING, "a bad c")])
    assert started == [(1, "a+bad+c"), (11, "a"), (11, "bad"), (11, "c")]
    assert failed == ["bad"]


def test_an_outage_fails_a_round_trip_at_once():
    assert round_trips([(1, Use.BRIEF, "a bad")], state="") == ([(1, "a+bad")], ["a", "bad"])


def test_a_growing_read_shares_round_trips_while_it_is_quick():
    timings = Timings()
    assert (timings.use_for([]), timings.use_for(["sum"])) == (Use.BRIEF, Use.SLOW)
    timings.record("sum", 0.001)
    assert timings.use_for(["sum"]) is Use.GROWING
    timings.record("sum", 0.21)
    for _ in range(10):
        assert timings.use_for(["sum"]) is Use.SLOW
        timings.record("sum", 0.001)
    assert timings.use_for(["sum"]) is Use.GROWING


def test_long_uses_leave_each_other_and_brief_ones_a_connection():
    for most in range(4, 40):
        limit = ConnectionLimit(most)
        for use in (Use.SLOW, Use.SNAPSHOT, Use.LOCKS, Use.BRIEF):
            assert sum(limit.try_acquire(use) for _ in range(most)) >= 1
        assert limit.borrowed == most


def test_borrowers_are_admitted_in_order_unless_their_share_is_taken():
    limit, admitted = ConnectionLimit(4), []

    async def borrow(name, use):
        admitted.append((name, await limit.acquire(use, deadline=5)))

    async def main():
        for use in (Use.SLOW, Use.BRIEF, Use.BRIEF, Use.BRIEF):
            assert limit.try_acquire(use)
        async with trio.open_nursery() as nursery:
            for name, use in (("report", Use.SLOW), ("first", Use.BRIEF), ("second", Use.BRIEF)):
                nursery.start_soon(borrow, name, use)
                await wait_all_tasks_blocked()
            for _ in range(3):
                limit.release(Use.BRIEF)
                await wait_all_tasks_blocked()

    trio.run(main, clock=MockClock(autojump_threshold=0))
    assert admitted == [("first", True), ("second", True), ("report", False)]
    assert limit.borrowed == 3
