"""`JobQueue` against a simple model: concurrency limits, rate limits and priorities."""

from collections import defaultdict

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart.core.jobs.due_queue import JobQueue, JobSchedule


def test_due_jobs_run_in_order_within_the_concurrency_limit() -> None:
    agenda: JobQueue[str] = JobQueue()
    for name, due in (("b", 20), ("a", 10), ("c", 30), ("d", 99)):
        agenda.note(name, JobSchedule(due))
    assert agenda.next_due() == 10
    assert agenda.take(9, 9) == []
    assert agenda.take(30, 2) == ["a", "b"]
    assert agenda.take(30, 2) == []
    agenda.finished("a")
    assert agenda.take(30, 2) == ["c"]
    assert agenda.next_due() == 99


def test_concurrency_is_limited_per_key() -> None:
    agenda: JobQueue[str] = JobQueue()
    for name in ("ann 1", "ann 2", "bob 1"):
        agenda.note(name, JobSchedule(0, concurrency_key=name[:3], at_once=1))
    assert agenda.take(0, 9) == ["ann 1", "bob 1"]
    assert agenda.next_due() is None
    agenda.finished("bob 1")
    assert agenda.take(0, 9) == []
    agenda.finished("ann 1")
    assert agenda.take(0, 9) == ["ann 2"]


def test_a_rate_limit_counts_started_attempts() -> None:
    agenda: JobQueue[int] = JobQueue()
    for number in range(5):
        agenda.note(number, JobSchedule(0, concurrency_key="pay", rate=2, per=100))
    begun = []
    now = 0
    while (due := agenda.next_due()) is not None:
        now = max(now, due)
        for place in agenda.take(now, 9):
            begun.append((place, now))
            agenda.finished(place)
    assert begun == [(0, 0), (1, 0), (2, 100), (3, 100), (4, 200)]
    assert not agenda._groups, "nobody needs to know any more"


def test_priority_comes_before_age() -> None:
    agenda: JobQueue[str] = JobQueue()
    agenda.note("old", JobSchedule(1))
    agenda.note("urgent", JobSchedule(2, priority=5))
    assert agenda.take(2, 1) == ["urgent"]


def test_a_rescheduled_job_is_queued_once() -> None:
    agenda: JobQueue[str] = JobQueue()
    agenda.note("a", JobSchedule(1))
    agenda.note("a", JobSchedule(5))
    agenda.note("b", JobSchedule(1))
    agenda.note("b", None)
    assert agenda.take(4, 9) == []
    assert agenda.take(5, 9) == ["a"]
    agenda.note("a", JobSchedule(5))  # it runs: who ends it says what follows
    agenda.finished("a")
    assert agenda.next_due() is None


events = st.lists(
    st.tuples(
        st.sampled_from(["note", "take", "end", "drop"]),
        st.integers(0, 7),  # place
        st.integers(0, 30),  # how much later it is due, or what time passes
        st.integers(0, 2),  # priority
    ),
    max_size=60,
)
LANES = [(None, 0, 0, 0), ("one", 1, 0, 0), ("two", 2, 0, 0), ("slow", 0, 2, 20)]


@pytest.mark.slow
@settings(max_examples=300, deadline=None)
@given(events)
def test_the_queue_matches_a_reference_model(steps: list[tuple[str, int, int, int]]) -> None:
    agenda: JobQueue[int] = JobQueue()
    wanted: dict[int, JobSchedule] = {}
    running: set[int] = set()
    begun: dict[object, list[int]] = defaultdict(list)
    now = 0

    def may_begin(place: int) -> bool:
        concurrency_key, at_once, rate, per = LANES[place % 4]
        used = sum(LANES[other % 4][0] == concurrency_key for other in running)
        recent = [time for time in begun[concurrency_key] if time > now - per]
        full = (at_once and used >= at_once) or (rate and len(recent) >= rate)
        return wanted[place].due <= now and not full

    for what, place, time, priority in steps:
        if what == "note" and place not in running:
            wanted[place] = JobSchedule(now + time, *LANES[place % 4], priority)
            agenda.note(place, wanted[place])
        elif what == "drop" and place not in running:
            wanted.pop(place, None)
            agenda.note(place, None)
        elif what == "end" and place in running:
            running.discard(place)
            agenda.finished(place)
        elif what == "take":
            now += time
            for taken in agenda.take(now, 5):
                best = max(wanted[other].priority for other in wanted if may_begin(other))
                assert may_begin(taken)
                assert wanted[taken].priority == best
                del wanted[taken]
                running.add(taken)
                begun[LANES[taken % 4][0]].append(now)
            assert len(running) >= 5 or not any(map(may_begin, wanted)), "something waits in vain"
            due = agenda.next_due()
            if due is None:
                assert all(wanted[other].due <= now for other in wanted), "nobody would look again"


def test_a_shared_rate_limit_uses_the_longer_window() -> None:
    agenda: JobQueue[str] = JobQueue()
    begun: list[int] = []
    for second in range(50):
        agenda.note(f"slow {second}", JobSchedule(0, concurrency_key="mail", rate=3, per=20_000))
        agenda.note(
            f"quick {second}",
            JobSchedule(0, concurrency_key="mail", rate=9, per=1_000, priority=-1),
        )
        for place in agenda.take(second * 1_000, 9):
            begun.append(second)
            if place.startswith("slow"):
                assert sum(second - other < 20 for other in begun) <= 3
            agenda.finished(place)
    assert len(begun) > 6


def test_a_clock_set_back_does_not_stall_a_rate_limit() -> None:
    agenda: JobQueue[int] = JobQueue()
    for number in range(4):
        agenda.note(number, JobSchedule(0, concurrency_key="pay", rate=2, per=100))
    assert agenda.take(5_000_000, 9) == [0, 1]
    assert agenda.take(0, 9) == []
    agenda.recheck_all()
    assert agenda.take(0, 9) == []
    assert agenda.take(100, 9) == [2, 3]


def test_a_cancelled_job_is_dropped_before_it_is_due() -> None:
    agenda: JobQueue[int] = JobQueue()
    agenda.note(-1, JobSchedule(10**9 - 1))
    for number in range(10_000):
        agenda.note(number, JobSchedule(10**9))
        agenda.note(number, None)
    assert len(agenda._future) < 2_000
    assert agenda.take(10**9, 9) == [-1]
