"""`open_app`: calls from threads, asyncio and trio, and cases in which they must not hang."""

import asyncio
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from enum import StrEnum
from pathlib import Path
from typing import Any

import pytest
import trio

from somart import ProgramSpec, SomaError
from somart.embedded import EmbeddedApp, open_app


def test_handlers_are_functions_of_their_cell(orders: ProgramSpec, tmp_path: Path) -> None:
    with open_app(orders, tmp_path / "data") as app:
        assert app.Orders.place("o1", 5) == {"id": "o1", "amount": 5}
        assert app.Orders.place(amount=7, id="o2") == app.call("Orders", "order", "o2")
        assert app.Stock.put("pen", 3) == 3
        assert {"Orders", "Stock"} <= set(dir(app))
        assert "place" in dir(app.Orders)
    with open_app(orders, tmp_path / "data") as again:
        assert again.Orders.order("o1") == {"id": "o1", "amount": 5}
        assert again.Orders.count("starts") == 2


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda app: app.Orders.place("o1", 0), "require failed: an order needs an amount"),
        (lambda app: app.Orders.place("o1", "many"), 'amount: expected Int, got "many"'),
        (lambda app: app.Orders.place("o1"), "amount: expected Int, got nothing"),
        (lambda app: app.Orders.place("o1", 1, 2), "expected 2 arguments, got 3"),
        (lambda app: app.Orders.place("o1", id="o1"), "'id' was given twice"),
        (lambda app: app.Orders.place("o1", amuont=1), "'amuont' is not one of its parameters"),
        (lambda app: app.Orders.keep("o1", {"at": os}), "module is not a Soma value"),
        (lambda app: app.Orders.keep("o1", {1.5: 2}), "Strings, Ints or enums, got float"),
        (lambda app: app.call("Orders", "plaec"), "no handler found for signal 'plaec'"),
        (lambda app: app.call("Order", "place"), "no handler found for signal 'place'"),
    ],
)
def test_invalid_calls_raise_soma_error(
    orders: ProgramSpec, call: Callable[[EmbeddedApp], Any], message: str
) -> None:
    with open_app(orders, None) as app:
        with pytest.raises(SomaError, match=message):
            call(app)
        assert app.Orders.order("o1") is None


def test_misspelled_names_are_attribute_errors(orders: ProgramSpec) -> None:
    with open_app(orders, None) as app:
        with pytest.raises(AttributeError, match="did you mean 'Orders'"):
            app.Order.place  # noqa: B018
        with pytest.raises(AttributeError, match="did you mean 'place'"):
            app.Orders.plaec  # noqa: B018


def test_arguments_and_results_are_copied(orders: ProgramSpec) -> None:
    class Size(StrEnum):
        SMALL = "small"

    order: dict[str, Any] = {"lines": [1, (2, 3)], "size": Size.SMALL}
    with open_app(orders, None) as app:
        app.Orders.keep("o1", order)
        order["lines"].append(4)
        kept = app.Orders.order("o1")
        assert kept == {"lines": [1, [2, 3]], "size": "small"}
        assert type(kept["size"]) is str
        kept["lines"].clear()
        assert app.Orders.order("o1")["lines"] == [1, [2, 3]]


@pytest.mark.slow
@pytest.mark.parametrize("handler", ["add", "add_slowly"])
def test_calls_from_fifty_threads_are_serializable(
    orders: ProgramSpec, tmp_path: Path, handler: str
) -> None:
    """Each increment sees all earlier ones, so the results are 1, 2, 3 …, each once."""
    with open_app(orders, tmp_path / "data") as app:
        with ThreadPoolExecutor(50) as threads:
            answers = list(threads.map(lambda _: app.call("Orders", handler, "n"), range(500)))
        assert sorted(answers) == list(range(1, 501))
    with open_app(orders, tmp_path / "data") as again:
        assert again.Orders.count("n") == 500


@pytest.mark.parametrize("run", [asyncio.run, lambda main: trio.run(lambda: main)])
def test_tasks_of_any_event_loop_wait_for_their_call(
    orders: ProgramSpec, run: Callable[[Any], Any]
) -> None:
    async def main() -> None:
        async with open_app(orders, None) as app:
            assert await app.acall("Orders", "add", "n") == 1
            assert await app.acall("Orders", "add_slowly", name="n") == 2
            with pytest.raises(SomaError, match="needs an amount"):
                await app.acall("Orders", "place", "o1", 0)
        with pytest.raises(SomaError, match="is closed"):
            await app.acall("Orders", "add", "n")

    run(main())


def test_threads_asyncio_and_trio_call_at_the_same_time(orders: ProgramSpec) -> None:
    answers: list[int] = []

    async def in_asyncio(app: EmbeddedApp) -> None:
        calls = [app.acall("Orders", "add_slowly", "n") for _ in range(20)]
        answers.extend(await asyncio.gather(*calls))

    async def in_trio(app: EmbeddedApp) -> None:
        async def one() -> None:
            answers.append(await app.acall("Orders", "add", "n"))

        async with trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(one)

    with open_app(orders, None) as app, ThreadPoolExecutor(3) as threads:
        waits = [
            threads.submit(lambda: asyncio.run(in_asyncio(app))),
            threads.submit(trio.run, in_trio, app),
            threads.submit(lambda: answers.extend(app.Orders.add("n") for _ in range(20))),
        ]
        for wait in waits:
            wait.result(timeout=30)
    assert sorted(answers) == list(range(1, 61))


def test_a_cancelled_task_cancels_its_call(orders: ProgramSpec) -> None:
    async def main(app: EmbeddedApp) -> None:
        with trio.move_on_after(0.01) as scope:
            await app.acall("Orders", "rest", 60_000)
        assert scope.cancelled_caught
        # The cell lock was released; otherwise this would wait for a minute.
        with trio.fail_after(40):
            assert await app.acall("Orders", "add_slowly", "n") == 1
            assert await app.acall("Orders", "count", "rested") == 0

    with open_app(orders, None) as app:
        trio.run(main, app)


# --- calls that could never complete --------------------------------------------------------------


def test_a_call_from_the_thread_of_the_app_is_rejected(orders: ProgramSpec) -> None:
    """Such a call can come from a redirected `print` or from a finalizer."""
    with open_app(orders, None) as app:
        said: list[str] = []

        async def inside() -> None:
            for use in (lambda: app.Orders.add("n"), app.close):
                with pytest.raises(SomaError) as caught:
                    use()
                said.append(str(caught.value))

        app.portal.call(inside)
        assert "from its own thread" in said[0]
        assert "cannot be closed by one of its own handlers" in said[1]
        assert app.Orders.add("n") == 1


def test_closing_waits_for_calls_in_flight(orders: ProgramSpec) -> None:
    app = open_app(orders, None)
    with ThreadPoolExecutor(1) as threads:
        earlier_tasks = app.portal._nursery.child_tasks
        resting = threads.submit(app.Orders.rest, 50)
        while app.portal._nursery.child_tasks <= earlier_tasks and not resting.done():
            os.sched_yield()
        app.close()
        app.close()  # closing twice is harmless
        assert resting.result(timeout=60) == "rested"
    with pytest.raises(SomaError, match="app 'app' is closed"):
        app.Orders.add("n")


@pytest.mark.slow
def test_a_data_directory_cannot_be_opened_twice(orders: ProgramSpec, tmp_path: Path) -> None:
    with open_app(orders, tmp_path), pytest.raises(SomaError, match="is in use"):
        open_app(orders, tmp_path)


def test_timers_run_when_enabled(orders: ProgramSpec) -> None:
    with open_app(orders, None, timers=True) as app:
        while app.Orders.count("ticks") < 3:
            os.sched_yield()
    before = threading.active_count()
    with open_app(orders, None) as app:
        app.Orders.rest(60)
        assert app.Orders.count("ticks") == 0
    assert threading.active_count() == before


PREFACE = """
import os, sys
from tests.runtime.embedding.embedding_programs import ORDERS
from tests.support.programs import compile_text
from somart import SomaError
from somart.embedded import open_app
app = open_app(compile_text(ORDERS), sys.argv[1])
app.Orders.add("n")
"""


def python(script: str, data: Path) -> str:
    """Run a script that opens an app, require a clean exit, and return its output."""
    command = [sys.executable, "-c", PREFACE + script, str(data)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.slow
def test_a_process_exits_without_closing_the_app(tmp_path: Path) -> None:
    assert python("print('end')", tmp_path) == "end\n"
    assert python("print(app.Orders.count('n'))", tmp_path) == "2\n"


@pytest.mark.slow
def test_a_forked_process_is_reported_and_is_harmless(tmp_path: Path) -> None:
    """A forked process must not use or close SQLite, which would delete the WAL."""
    script = """
child = os.fork()
if not child:
    try:
        app.Orders.add("n")
    except SomaError as error:
        print(error, flush=True)
    app.close()
    sys.exit(0)
os.waitpid(child, 0)
app.Orders.add("n")
print(os.path.exists(os.path.join(sys.argv[1], "soma.db-wal")), flush=True)
os._exit(0)  # as if it was killed
"""
    told = "app 'app' was opened before this process was forked: open it afterwards"
    assert python(script, tmp_path) == f"{told}\nTrue\n"
    assert python("print(app.Orders.count('n'))", tmp_path) == "3\n"
