"""Long computations: they share the event loop, can be stopped, and stay serializable."""

import math
import threading
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import trio
import trio.testing

from somac.load import load
from somart import App, SomaError, StandaloneEngine
from somart.core.base import limits
from somart.core.context.call_context import call_scope
from somart.core.context.job_context import ATTEMPT, Attempt
from somart.core.executor.transaction_loop import lock_free, memory_only
from somart.core.txn import preempt
from tests.support.programs import compile_program

SOURCE = """
cell A {
    memory { n: Map<String, Int> }

    on put(key: String, value: Int) { n.set(key, value) }
    on read(key: String) { n.get(key) }

    on spin() { n.set("spun", 1)  let i = 0  while i >= 0 { i += 1 } }
    on count_up() { for i in range(0, 1000000000000) { if i < 0 { return i } } }
    on fork(depth: Int) { if depth == 0 { 0 } else { fork(depth - 1) + fork(depth - 1) } }
    on recurse() { fork(100) }
    on nested() {
        let xs = range(0, 5000)
        count(xs, a => count(xs, b => count(xs, c => a + b < c) < 0) < 0)
    }
    on fold() {
        let xs = range(0, 100000)
        reduce(xs, 0, (acc, val) => acc + reduce(xs, 0, (acc, val) => acc + val))
    }
    on stubborn() { while true { try { spin() } } }
    on delegated() { delegate("A", "spin") }
    on after_wait() { sleep(1)  spin() }
    on beside() [outside] { fork(100) }

    on after_effect(path: String) { write_file(path, "x")  read("any")  spin() }
    on increment() {
        print("begun")
        let before = n.get("total") ?? 0
        while n.get("go") == () {}
        n.set("total", before + 1)
    }
    on work(steps: Int) {
        print("begun")
        let i = 0
        while i < steps { i += 1 }
        print("ended")
        n.set("runs", (n.get("runs") ?? 0) + 1)
        i
    }
    on ratio(steps: Int) { work(steps) / 0 }
}
"""
ENDLESS = "spin count_up recurse nested fold stubborn delegated after_wait beside"


@cache
def compiled():
    with TemporaryDirectory() as folder:
        (source := Path(folder) / "a.cell").write_text(SOURCE)
        loaded = load(str(source))
    assert loaded.program is not None, loaded.diagnostics
    return compile_program(loaded.program)


@pytest.fixture
def app(monkeypatch):
    monkeypatch.setattr(limits, "TIME_SLICE_SECONDS", 0.001)
    monkeypatch.setattr(limits, "PREEMPT_SECONDS", 0.001)
    with App(compiled(), StandaloneEngine(None)) as app:
        app.enable_time_slicing()
        yield app


async def until_paused(app, count: int = 1) -> None:
    while app.slicer.paused < count:
        await trio.lowlevel.checkpoint()


@pytest.mark.parametrize("handler", ENDLESS.split())
def test_an_endless_handler_lets_others_run_and_can_be_cancelled(app, handler) -> None:
    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(app.invoke, "A", handler)
            await until_paused(app)
            await app.invoke("A", "put", ["other", 7])
            nursery.cancel_scope.cancel()

    trio.run(run)
    assert [app.call("A", "read", [key]) for key in ("other", "spun")] == [7, None]


def test_a_preempted_run_has_its_effects_once(app, capsys) -> None:
    assert trio.run(app.invoke, "A", "work", [2_000_000]) == 2_000_000
    assert ("A", "work") in app.slicer.long
    assert capsys.readouterr().out == "begun\nended\n"
    assert app.call("A", "read", ["runs"]) == 1


def test_a_long_run_reports_its_error_and_is_rolled_back(app) -> None:
    with pytest.raises(SomaError, match="division by zero"):
        trio.run(app.invoke, "A", "ratio", [2_000_000])
    assert app.call("A", "read", ["runs"]) is None


def test_a_long_run_is_retried_on_conflict(app) -> None:
    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(app.invoke, "A", "increment")
            await until_paused(app)
            await app.invoke("A", "put", ["total", 10])
            await app.invoke("A", "put", ["go", 1])

    trio.run(run)
    assert app.call("A", "read", ["total"]) == 11


def test_a_lock_free_transaction_does_not_wait_for_the_cell_lock(app, tmp_path) -> None:
    @lock_free
    @memory_only
    async def renew() -> str:
        return "renewed"

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(app.invoke, "A", "after_effect", [str(tmp_path / "file")])
            await until_paused(app)
            assert not app.loop.locks.free(app.A)
            assert await app.run(app.A, True, renew) == "renewed"
            nursery.cancel_scope.cancel()

    trio.run(run)


@pytest.mark.parametrize("limit", ["request", "job", "written", "cancel"])
def test_an_endless_transaction_fails_and_cannot_catch_that(app, limit, monkeypatch) -> None:
    name = {"request": "COMPUTE", "job": "JOB_COMPUTE", "cancel": "CANCEL_GRACE"}.get(limit)
    if name:
        monkeypatch.setattr(limits, f"{name}_SECONDS", 0.02)

    async def run() -> None:
        attempt = Attempt("key", 1)
        attempt.compute_seconds = 0.02 if limit == "written" else math.inf
        if limit == "cancel":
            attempt.request_stop()
        ATTEMPT.set(None if limit == "request" else attempt)
        with call_scope("A", "stubborn"):
            await app.run(app.A, False, app.A.stubborn)

    message = "was cancelled" if limit == "cancel" else r"computed for more than 0\.02 s"
    with pytest.raises(SomaError, match=message):
        trio.run(run)


def test_the_number_of_long_runs_is_bounded(app, monkeypatch) -> None:
    monkeypatch.setattr(limits, "LONG_COMPUTATIONS", 1)

    async def spin(scope: trio.CancelScope) -> None:
        with pytest.raises(SomaError, match="1 long computations are already running"):
            await app.invoke("A", "spin")
        scope.cancel()

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(spin, nursery.cancel_scope)

    trio.run(run)


def test_without_time_slicing_a_long_run_is_never_interrupted() -> None:
    async def run(app: App) -> None:
        with trio.testing.assert_no_checkpoints():
            await app.invoke("A", "work", [2_000_000])

    with App(compiled(), StandaloneEngine(None)) as app:
        trio.run(run, app)


def test_only_handlers_that_can_reach_a_loop_are_marked() -> None:
    (cell,) = compiled().cells
    assert set(cell.soma_handlers) - set(cell.soma_loops) == {"put", "read"}


def test_time_without_the_cpu_does_not_make_a_handler_long(app, monkeypatch):
    monkeypatch.setattr(limits, "PREEMPT_SECONDS", 0.03)
    monkeypatch.setattr(preempt, "due", True)
    monkeypatch.setattr(preempt, "start_timer", lambda: threading.Event().wait(0.02))  # throttled
    preempted = []
    monkeypatch.setattr(app.slicer, "preempted", lambda *run: preempted.append(run))
    assert trio.run(app.invoke, "A", "work", [5]) == 5
    assert not preempted
