"""The dispatcher holds a bounded window of a backlog, and no backlog starves other due jobs."""

from collections import Counter
from contextlib import asynccontextmanager
from functools import cache

import pytest
import trio
import trio.testing

from somart import App, StandaloneEngine
from somart.core.base import limits
from somart.core.executor.operator_actions import QUEUE
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.job_admin import list_jobs, retry_jobs
from somart.core.jobs.outbox_feed import OutboxFeed
from somart.core.jobs.running_job import RunningJob
from somart.core.operations.status.node_overview import count_dead_letters
from somart.core.storage.rows import TableEntry
from somart.core.txn.outbox.job_outbox import decode_job
from tests.support.programs import compile_text

MANY = 300
"""Enough rows for a table to have indexes."""
PROGRAM = """
cell A {
    memory { log: List<String> [persistent] }
    on plain(n: Int) { for i in range(0, n) { later note("{i}") } }
    on delayed(n: Int) { for i in range(0, n) { later note("{i}") [in (n - i) * 1000] } }
    on keyed(n: Int, who: String) {
        for i in range(0, n) { later note("{who}{i}") [by who, rate 1 per 1h] }
    }
    on keyed_later(n: Int, who: String, wait: Int) {
        for i in range(0, n) { later note("{who}{i}") [by who, rate 1 per 1h, in wait] }
    }
    on urgent() { later note("urgent") [priority 9] }
    on other() { later second("other") }
    on doomed(n: Int) { for i in range(0, n) { later fail(i) [tries 1] } }
    on mapped() { later second({ a: 1, b: [{ c: 2, d: 3 }] }) [in 1s] }
    on unmap() { cancel second({ b: [{ d: 3, c: 2 }], a: 1 }) }
    on note(text: String) { log.append(text) }
    on second(text: Any) { log.append("{text}") }
    on fail(i: Int) { require log.len > 0 else "Empty" }
    on lines() { log.list }
    on stuck(n: Int) { for i in range(0, n) { later hang(i) [timeout 1d] } }
    on hang(i: Int) [outside] { sleep(1h) }
}
"""
program = cache(lambda: compile_text(PROGRAM))


class Ownership:
    """Makes a node run its own jobs, and those of the nodes in `dead`."""

    dead = ()

    def view(self):
        return self.dead

    def is_sole(self):
        return False

    def leader(self):
        return ""

    def owns_job(self, owner, stored_by, is_paused):
        return stored_by == "" or stored_by in self.dead

    def limits_start_at(self, owner):
        return 0

    def is_convergent(self, owner):
        return False


@pytest.fixture(autouse=True)
def small_windows(monkeypatch):
    for name, value in (("LANE_WINDOW", 8), ("KEY_WINDOW", 4), ("HINTS_PER_TURN", 32)):
        monkeypatch.setattr(limits, name, value)
    monkeypatch.setattr(limits, "CALLS_AT_ONCE", 1)


class Jobs:
    def __init__(self, app):
        self.app, self.ownership = app, Ownership()
        self.dispatcher = JobDispatcher(app, lambda _: None, job_owner=self.ownership)

    async def call(self, name, *args):
        return await self.app.invoke("A", name, args)

    @asynccontextmanager
    async def running(self):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.dispatcher.run)
            await trio.testing.wait_all_tasks_blocked()
            yield
            nursery.cancel_scope.cancel()

    async def lines_after(self, seconds):
        await trio.sleep(seconds)
        return await self.call("lines")

    @property
    def held(self):
        return len(list(self.dispatcher._queue.queued()))


def run(body):
    async def main():
        start = trio.current_time()
        engine = StandaloneEngine(clock=lambda: 10**12 + round((trio.current_time() - start) * 1e3))
        with App(program(), engine) as app:
            await body(Jobs(app))

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


@pytest.mark.parametrize("restarted", [False, True])
def test_a_backlog_runs_by_priority_and_then_in_order(restarted):
    async def body(jobs):
        if not restarted:
            jobs.dispatcher.watch()
        await jobs.call("plain", MANY)
        await jobs.call("urgent")
        async with jobs.running():
            assert await jobs.lines_after(1) == ["urgent", *map(str, range(MANY))]

    run(body)


@pytest.mark.slow
def test_only_the_next_jobs_are_held_in_memory():
    async def body(jobs):
        async with jobs.running():
            await jobs.call("delayed", MANY)
            for number in range(40):
                await jobs.call("keyed_later", 1, f"k{number}", 86_400_000)
            assert await jobs.lines_after(2.5) == [str(MANY - 1), str(MANY - 2)]
            assert jobs.held <= 4 * limits.LANE_WINDOW
            assert await jobs.lines_after(MANY) == [str(n) for n in reversed(range(MANY))]

    run(body)


@pytest.mark.parametrize("restarted", [False, True])
@pytest.mark.parametrize("delay", [(), (1000,)])
def test_a_limited_backlog_does_not_hold_up_another_key(restarted, delay):
    async def body(jobs):
        if not restarted:
            jobs.dispatcher.watch()
        for count, who in ((MANY, "ann"), (2, "bob")):
            await jobs.call("keyed_later" if delay else "keyed", count, who, *delay)
        async with jobs.running():
            assert sorted(await jobs.lines_after(2)) == ["ann0", "bob0"]
            assert delay or jobs.held <= 2 * limits.KEY_WINDOW + 1

    run(body)


@pytest.mark.slow
def test_paused_and_foreign_backlogs_are_skipped():
    async def body(jobs):
        pause, cell = jobs.app.operator_actions.pause, jobs.app.cells["A"]
        await pause(cell, QUEUE, "A.note", "operator", on=False)
        await jobs.call("plain", MANY)
        jobs.app.node = "peer"
        await jobs.call("plain", MANY)
        await jobs.call("other")
        jobs.app.node = ""
        await jobs.call("other")
        async with jobs.running():
            assert (await jobs.lines_after(1), jobs.held) == (["other"], 0)
            await pause(cell, QUEUE, "A.note", "operator", on=True)
            assert len(await jobs.lines_after(1)) == MANY + 1
            jobs.ownership.dead = ("peer",)
            assert len(await jobs.lines_after(5)) == 2 * MANY + 2

    run(body)


def test_jobs_that_version_0_1_stored_run_beside_new_ones():
    async def body(jobs):
        await jobs.call("plain", MANY)
        (table,) = jobs.app.outboxes.values()
        with jobs.app.transaction() as transaction:
            for key, entry in transaction.scan(table)[::2]:
                transaction.write(table, key, TableEntry(decode_job(entry.value).row()))
        async with jobs.running():
            assert sorted(map(int, await jobs.lines_after(1))) == list(range(MANY))

    run(body)


@pytest.mark.parametrize("counted", [5_000, 50])
def test_dead_letters_are_listed_and_retried_among_a_backlog(monkeypatch, counted):
    monkeypatch.setattr(limits, "FAILED_JOBS_COUNTED", counted)

    async def body(jobs):
        await jobs.call("keyed_later", MANY, "ann", 86_400_000)
        await jobs.call("doomed", 60)
        async with jobs.running():
            await trio.sleep(1)
            found = await list_jobs(jobs.app)
            assert (found["stopped"], found["waiting"]) == (60, MANY)
            assert [job["state"] for job in found["calls"][59:61]] == ["stopped", "waiting"]
            assert count_dead_letters(jobs.app) == min(60, counted)
            await jobs.call("note", "now it works")
            assert await retry_jobs(jobs.app, "") == 60
            await trio.sleep(1)
            assert (await list_jobs(jobs.app))["stopped"] == count_dead_letters(jobs.app) == 0

    run(body)


@pytest.mark.parametrize("backlog", [0, MANY])
def test_cancel_finds_an_equal_map_with_another_key_order(backlog):
    async def body(jobs):
        await jobs.call("keyed_later", backlog, "ann", 86_400_000)
        await jobs.call("mapped")
        await jobs.call("unmap")
        async with jobs.running():
            assert await jobs.lines_after(5) == []

    run(body)


@pytest.mark.slow
@pytest.mark.parametrize("restarted", [False, True])
def test_blocked_keys_beyond_the_window_are_visited_in_rotation(monkeypatch, restarted):
    monkeypatch.setattr(limits, "FAMILY_WINDOW", 64)
    monkeypatch.setattr(limits, "FAMILY_TURN_MS", 100_000)
    monkeypatch.setattr(limits, "JOB_DUTY_SECONDS", 30)
    keys = [f"k{number}-" for number in range(MANY // 2)]

    async def body(jobs):
        if not restarted:
            jobs.dispatcher.watch()
        for key in keys:
            await jobs.call("keyed", 2, key)
        await jobs.call("other")
        async with jobs.running():
            assert "other" in await jobs.lines_after(1)
            for _ in range(10):
                assert jobs.held <= 64 + limits.KEY_WINDOW
                lines = await jobs.lines_after(100)
            assert sorted(lines) == sorted(["other", *(f"{key}0" for key in keys)])
            assert len(await jobs.lines_after(4000)) == 2 * len(keys) + 1

    run(body)


class WorkPerTurn(trio.abc.Instrument):
    """Counts the calls of a method in each turn of the event loop."""

    def __init__(self, monkeypatch, owner, name):
        self.turn, self.calls = 0, Counter()
        method = getattr(owner, name)

        def counted(*args):
            self.calls[self.turn] += 1
            return method(*args)

        monkeypatch.setattr(owner, name, counted)
        trio.lowlevel.add_instrument(self)

    def before_io_wait(self, timeout):
        self.turn += 1

    @property
    def during_a_request(self):
        steps = range(limits.REQUEST_STEPS)
        return max(sum(self.calls[turn + step] for step in steps) for turn in list(self.calls))


def test_interrupted_jobs_are_stored_a_few_at_a_time(monkeypatch):
    monkeypatch.setattr(limits, "CALLS_AT_ONCE", MANY)
    monkeypatch.setattr(limits, "LANE_WINDOW", MANY)

    async def body(jobs):
        await jobs.call("stuck", 150)
        async with jobs.running():
            stored = WorkPerTurn(monkeypatch, RunningJob, "_store")
            jobs.dispatcher.stop()
            await trio.sleep(limits.GRACE_SECONDS + 0.1)
        assert stored.calls.total() == 150
        assert stored.during_a_request <= limits.JOBS_PER_TURN

    run(body)


@pytest.mark.slow
def test_a_window_is_refilled_a_page_at_a_time(monkeypatch):
    monkeypatch.setattr(limits, "LANE_WINDOW", 4 * limits.HINTS_PER_TURN)

    async def body(jobs):
        await jobs.call("delayed", MANY)
        async with jobs.running():
            offered = WorkPerTurn(monkeypatch, OutboxFeed, "_offer")
            assert len(await jobs.lines_after(MANY + 1)) == MANY
        assert offered.during_a_request <= 2 * limits.HINTS_PER_TURN

    run(body)
