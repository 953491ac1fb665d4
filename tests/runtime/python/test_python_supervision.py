"""Python handlers under supervision: exits, worker processes, deadlines and generators."""

import os
import signal
import subprocess
from pathlib import Path

import pytest
import trio
import trio.testing

from somart.core.base import limits
from somart.core.context.job_context import ATTEMPT, Attempt
from somart.core.errors import SomaError
from somart.core.txn.cell import Cell
from tests.runtime.python.python_programs import Open
from tests.support import forked
from tests.support.commands import SOMA
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MODES = pytest.mark.parametrize("mode", ["", ", process"], ids=["thread", "process"])


def program(*handlers: str, mode: str = "") -> str:
    """Return a cell whose handlers, such as `f(x: Int)`, are the functions of the same names."""
    lines = (f'on {one} [python("MODULE:{one.partition("(")[0]}"){mode}]' for one in handlers)
    return f"cell A {{ {' '.join(lines)} }}"


async def until(condition):
    await trio.to_thread.run_sync(wait_until, condition)


def is_alive(pid) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


async def as_job(attempt: Attempt, app, handler: str, *args):
    """Call a handler as the dispatcher does. Return its result, its error or `interrupted`."""
    ATTEMPT.set(attempt)
    with attempt.scope:
        try:
            return await app.invoke("A", handler, args)
        except SomaError as error:
            return str(error).partition(" ")[2]
    return "interrupted"


# --- exceptions -----------------------------------------------------------------------------------

RAISING = """
import asyncio
class Unprintable(Exception):
    def __str__(self):
        raise SystemExit
ERRORS = {
    "SystemExit": SystemExit(2),
    "KeyboardInterrupt": KeyboardInterrupt(),
    "CancelledError": asyncio.CancelledError(),
    "GeneratorExit": GeneratorExit(),
    "BaseExceptionGroup": BaseExceptionGroup("all", [SystemExit()]),
    "Unprintable": Unprintable(),
}
def plain(kind):
    raise ERRORS[kind]
async def waits(kind):
    plain(kind)
async def spawns(kind):
    await asyncio.create_task(waits(kind))
def yields(kind):
    yield 1
    plain(kind)
"""
KINDS = ["SystemExit", "KeyboardInterrupt", "CancelledError", "GeneratorExit"]


@MODES
def test_every_exception_is_an_error_of_the_handler(open_program: Open, mode: str) -> None:
    names = ["plain", "waits", "yields", "spawns"]
    app = open_program(program(*(f"{name}(kind: String)" for name in names), mode=mode), RAISING)
    for name in names:
        kinds = KINDS[:3] if name == "spawns" else [*KINDS, "BaseExceptionGroup", "Unprintable"]
        for kind in kinds:
            with pytest.raises(SomaError, match=f"has failed: {kind}$"):
                app.call("A", name, [kind])


def test_an_exit_during_the_import_is_an_error(open_program: Open) -> None:
    app = open_program(program("f()"), "import sys\nsys.exit(1)\ndef f(): pass")
    with pytest.raises(SomaError, match="cannot be loaded: SystemExit"):
        app.call("A", "f")


# --- async functions ------------------------------------------------------------------------------

ASYNC = """
import asyncio, pathlib
loops, barrier = set(), asyncio.Barrier(3)
async def count_loops():
    loops.add(asyncio.get_running_loop())
    return len(loops)
async def meet():
    return await barrier.wait()
async def hang(path):
    try:
        await asyncio.Event().wait()
    finally:
        pathlib.Path(path).touch()
"""


@MODES
def test_async_functions_keep_one_event_loop(open_program: Open, mode: str) -> None:
    app = open_program(program("count_loops()", mode=mode), ASYNC)
    assert [app.call("A", "count_loops") for _ in range(3)] == [1, 1, 1]


def test_async_functions_run_concurrently(open_program: Open) -> None:
    app, places = open_program(program("meet()"), ASYNC), set()

    async def meet() -> None:
        places.add(await app.invoke("A", "meet"))

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(meet)

    trio.run(run)
    assert places == {0, 1, 2}


def test_an_async_function_is_cancelled_at_its_timeout(open_program: Open, tmp_path: Path) -> None:
    app = open_program(program("hang(path: String)", mode=", timeout(200ms)"), ASYNC)
    with pytest.raises(SomaError, match="has no result"):
        app.call("A", "hang", [str(tmp_path / "cancelled")])
    wait_until((tmp_path / "cancelled").exists)


# --- worker processes -----------------------------------------------------------------------------

WORKER = """
import multiprocessing, os, pathlib, signal, subprocess
from threading import Event
def pause():
    Event().wait(60)
kept = []
def pid():
    return os.getpid()
def grow():
    kept.append(b"x" * (200 << 20))
    return os.getpid()
def family(path):
    forked = os.fork() or pause() or os._exit(0)
    started = subprocess.Popen(["sleep", "60"])
    pathlib.Path(path + ".new").write_text(f"{os.getpid()} {forked} {started.pid}")
    os.rename(path + ".new", path)
    pause()
def crash():
    os.fork() or pause()
    os._exit(1)
def signalled():
    os.kill(os.getpid(), signal.SIGTERM)
    os.kill(os.getpid(), signal.SIGINT)
    forked = multiprocessing.get_context("fork").Process(target=pause)
    forked.start()
    forked.terminate()
    forked.join()
    started = subprocess.Popen(["sleep", "60"])
    started.terminate()
    return [forked.exitcode, started.wait()]
"""
WORKER_PROGRAM = program(
    "pid()", "grow()", "family(path: String)", "crash()", "signalled()", mode=", process"
)


def test_a_worker_that_died_while_idle_is_replaced(open_program: Open) -> None:
    app = open_program(WORKER_PROGRAM, WORKER)
    first = app.call("A", "pid")
    os.kill(first, signal.SIGKILL)
    assert app.call("A", "pid") != first


def test_a_crash_is_noticed_while_a_child_is_running(open_program: Open) -> None:
    with pytest.raises(SomaError, match="has ended its process"):
        open_program(WORKER_PROGRAM, WORKER).call("A", "crash")


def test_a_large_worker_is_replaced(open_program: Open, monkeypatch, capsys) -> None:
    monkeypatch.setenv("SOMA_PYTHON_WORKER_MEMORY", "150MiB")
    app = open_program(WORKER_PROGRAM, WORKER)
    assert app.call("A", "pid") == app.call("A", "grow") != app.call("A", "pid")
    assert "SOMA_PYTHON_WORKER_MEMORY is 150 MiB" in capsys.readouterr().err


def test_an_invalid_memory_limit_is_reported(open_program: Open, monkeypatch) -> None:
    monkeypatch.setenv("SOMA_PYTHON_WORKER_MEMORY", "much")
    with pytest.raises(SomaError, match="SOMA_PYTHON_WORKER_MEMORY must be a size"):
        open_program(WORKER_PROGRAM, WORKER).call("A", "pid")


def test_a_worker_ignores_shutdown_signals_but_its_children_do_not(open_program: Open) -> None:
    assert open_program(WORKER_PROGRAM, WORKER).call("A", "signalled") == [-signal.SIGTERM] * 2


def test_a_worker_survives_sigterm_while_it_starts(open_program: Open, monkeypatch) -> None:
    class Terminated(subprocess.Popen):
        def __init__(self, *args, **options) -> None:
            super().__init__(*args, **options)
            started.append(self.pid)
            os.kill(self.pid, signal.SIGTERM)

    app, started = open_program(WORKER_PROGRAM, WORKER), []
    monkeypatch.setattr(subprocess, "Popen", Terminated)
    assert [app.call("A", "pid")] == started


def test_cancelling_a_job_kills_the_worker_and_its_children(open_program: Open, tmp_path) -> None:
    app, pids = open_program(WORKER_PROGRAM, WORKER), tmp_path / "pids"

    async def run() -> None:
        attempt = Attempt("key", 1, 60)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(as_job, attempt, app, "family", str(pids))
            await until(pids.exists)
            attempt.request_stop()
        await attempt.wait_until_released()
        assert not is_alive(pids.read_text().split()[0])

    trio.run(run)
    wait_until(lambda: not any(map(is_alive, pids.read_text().split())))


def test_workers_and_their_children_end_with_a_killed_node(tmp_path: Path) -> None:
    (tmp_path / "work.py").write_text(WORKER)
    (tmp_path / "app.cell").write_text(WORKER_PROGRAM.replace("MODULE", "work"))
    pids = tmp_path / "pids"
    command = [*SOMA, "run", "app.cell", "family", str(pids)]
    with forked.Popen(command, cwd=tmp_path) as node:
        try:
            wait_until(pids.exists)
        finally:
            node.kill()
    wait_until(lambda: not any(map(is_alive, pids.read_text().split())))


# --- deadlines and capacity -----------------------------------------------------------------------

WAITING = """
import os
from threading import Event
def block(path):
    while not os.path.exists(path):
        Event().wait(0.01)
    return "released"
def other():
    return "other"
def nap(seconds):
    Event().wait(seconds)
    return "rested"
def describe(*, soma_attempt):
    return [soma_attempt.key, soma_attempt.number, round(soma_attempt.seconds_left() / 100)]
def polite(path, *, soma_attempt):
    open(path, "w").close()
    while not soma_attempt.stop_requested:
        Event().wait(0.01)
    return "stopped early"
"""
WAITERS = "block(p: String)", "other()", "nap(s: Float)", "describe()", "polite(p: String)"


@MODES
def test_a_function_sees_its_attempt_and_inherits_its_deadline(open_program: Open, mode) -> None:
    app = open_program(program(*WAITERS, mode=mode), WAITING)
    assert trio.run(lambda: as_job(Attempt("key", 3, 900), app, "describe")) == ["key", 3, 9]
    assert app.call("A", "describe") == [None, 1, 1]


def test_a_written_timeout_applies_in_a_job(open_program: Open) -> None:
    app = open_program(program(*WAITERS, mode=", timeout(50ms)"), WAITING)
    found = trio.run(lambda: as_job(Attempt("key", 1, 900), app, "nap", 1.0))
    assert found == "has no result after 0.05 s"


@MODES
def test_a_function_sees_a_stop_request(open_program: Open, mode, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(limits, "CANCEL_GRACE_SECONDS", 30)
    app = open_program(program(*WAITERS, mode=mode), WAITING)

    async def stop(attempt: Attempt) -> None:
        await until((tmp_path / "begun").exists)
        attempt.request_stop()

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stop, attempt := Attempt("key", 1, 60))
            assert await as_job(attempt, app, "polite", str(tmp_path / "begun")) == "stopped early"

    trio.run(run)


@MODES
def test_waiting_for_capacity_does_not_count(open_program: Open, mode, tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "PYTHON_THREADS", 1)
    monkeypatch.setattr(os, "cpu_count", lambda: 1)
    app, results = open_program(program(*WAITERS, mode=mode), WAITING), []
    clock = trio.testing.MockClock()

    async def job(seconds: float, path: Path) -> None:
        results.append(await as_job(Attempt("key", 1, seconds), app, "block", str(path)))

    async def run() -> None:
        assert await app.invoke("A", "block", [str(tmp_path)]) == "released"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(job, 1000, tmp_path / "go")
            await trio.testing.wait_all_tasks_blocked(0.05)
            nursery.start_soon(job, 5, tmp_path)
            assert await app.invoke("A", "other") == "other"
            clock.jump(20)
            await trio.testing.wait_all_tasks_blocked(0.05)
            assert not results
            (tmp_path / "go").touch()

    trio.run(run, clock=clock)
    assert results == ["released"] * 2


def test_an_abandoned_thread_holds_its_job_and_only_its_handler(
    open_program: Open, tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr(limits, "PYTHON_THREADS", 1)
    monkeypatch.setattr(limits, "PYTHON_MS", 100)
    app, go = open_program(program(*WAITERS), WAITING), tmp_path / "go"

    async def run() -> None:
        attempt = Attempt("key", 1, 0.2)
        assert await as_job(attempt, app, "block", str(go)) == "interrupted"
        assert attempt.is_held
        assert await as_job(Attempt("other", 1, 60), app, "other") == "other"
        refused = await as_job(Attempt("next", 1, 60), app, "block", str(go))
        assert refused == "has waited 0.1 s for a thread: 1 are busy"
        go.touch()
        await attempt.wait_until_released()
        assert await as_job(Attempt("last", 1, 60), app, "block", str(go)) == "released"

    trio.run(run)


# --- generators -----------------------------------------------------------------------------------

GENERATORS = """
import itertools, pathlib
def words(stream):
    yield from ("a", "b")
async def tokens(stream):
    for token in ("a", "b"):
        yield token
def summed(stream):
    yield 1
    return "sum"
def invalid(stream):
    yield object()
def endless(stream, path):
    try:
        for number in itertools.count():
            pathlib.Path(path).write_text(str(number))
            yield number
    finally:
        pathlib.Path(path).write_text(f"closed at {number}")
async def endless_async(stream, path):
    numbers = endless(stream, path)
    try:
        for number in numbers:
            yield number
    finally:
        numbers.close()
"""


@MODES
def test_a_generator_streams_its_values(open_program: Open, mode: str, monkeypatch) -> None:
    seen = []

    async def progress(cell, stream, value) -> None:
        seen.append(f"{stream}{value}")

    monkeypatch.setattr(Cell, "soma_progress", progress)
    others = (f"{name}(stream: String)" for name in ("words", "summed", "invalid"))
    app = open_program(program("tokens(stream: String) -> String", *others, mode=mode), GENERATORS)
    assert app.call("A", "words", ["w"]) == ["a", "b"]
    assert app.call("A", "tokens", ["t"]) == "ab"
    assert app.call("A", "summed", ["s"]) == "sum"
    with pytest.raises(SomaError, match="no value of Soma"):
        app.call("A", "invalid", ["i"])
    assert seen == ["wa", "wb", "ta", "tb", "s1"]


def test_the_collected_values_are_bounded(open_program: Open, monkeypatch) -> None:
    monkeypatch.setattr(limits, "PYTHON_YIELDS", 1)
    with pytest.raises(SomaError, match="a generator of more than 1 values must return one"):
        open_program(program("words(name: String)"), GENERATORS).call("A", "words", [""])


@MODES
@pytest.mark.parametrize("name", ["endless", "endless_async"])
def test_a_generator_waits_for_the_stream_and_is_closed_by_a_stop(
    open_program: Open, mode: str, name: str, tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr(limits, "CANCEL_GRACE_SECONDS", 30)
    app = open_program(program(f"{name}(stream: String, path: String)", mode=mode), GENERATORS)
    trace = tmp_path / "trace"

    async def progress(cell, stream, value) -> None:
        await trio.testing.wait_all_tasks_blocked(0.01)
        assert trace.read_text() == str(value)
        if value == 2:
            ATTEMPT.get().request_stop()

    monkeypatch.setattr(Cell, "soma_progress", progress)
    found = trio.run(lambda: as_job(Attempt("key", 1, 60), app, name, "s", str(trace)))
    assert (found, trace.read_text()) == ("was stopped", "closed at 2")
