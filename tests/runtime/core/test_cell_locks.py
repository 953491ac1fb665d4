"""Cell locks: what may run while a handler waits for external I/O."""

from collections.abc import Callable
from functools import partial
from typing import Any, cast

import pytest
import trio
import trio.testing

from somart import App, Cell, ProgramSpec, Prop, SlotDecl, Value, handler
from somart import std as so
from somart.core.executor.app import current_app
from somart.core.executor.cell_locks import CellLocks
from somart.core.storage.interface import Conflict
from somart.core.txn.transaction import check_final


class Shop(Cell):
    """Pays by a provider that takes a second, in the four ways in which that can stand."""

    soma_name = "Shop"
    orders = SlotDecl("orders", "Map<String, Int>", (Prop("ephemeral"),))
    asked = 0

    @handler("ping")
    def ping(self) -> Value:
        return "pong"

    @handler("put", "who", "v")
    def put(self, who: Value, v: Value) -> Value:
        self.orders.set(who, v)
        return v

    async def ask(self, final: bool) -> None:
        """A GET can be repeated, a POST cannot."""
        self.asked += 1
        if final:
            check_final("http_request")
        async with current_app().waiting():
            await trio.sleep(1)

    @handler("pay", "final")
    async def pay(self, final: Value) -> Value:
        await self.ask(bool(final))
        number = (self.orders.get("a") or 0) + 1
        self.orders.set("a", number)
        return number

    @handler("look_and_pay", "final")
    async def look_and_pay(self, final: Value) -> Value:
        before = self.orders.get("a") or 0
        await self.ask(bool(final))
        self.orders.set("a", before + 1)
        return before + 1

    @handler("nap")
    async def nap(self) -> Value:
        await so.sleep(1000)
        return "rested"


SHOP = ProgramSpec("shop", (Shop,))


def run(main: Callable[[], Any]) -> Any:
    return trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


async def beside(app: App, name: str, *args: Value) -> tuple[float, float, list[Value]]:
    """Calls a handler four times at once, and a quick one: when that was done, when all were, and
    what they gave."""
    given: list[Value] = []
    begun = trio.current_time()
    pinged = 0.0

    async def call() -> None:
        given.append(await app.invoke("Shop", name, args))

    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(call)
        await trio.testing.wait_all_tasks_blocked()
        assert await app.invoke("Shop", "ping") == "pong"
        pinged = trio.current_time() - begun
    return pinged, trio.current_time() - begun, sorted(given, key=str)


@pytest.mark.parametrize(
    ("name", "args", "seconds"),
    [("nap", (), 1), ("pay", (False,), 1), ("pay", (True,), 1)],
)
def test_handlers_that_have_read_nothing_wait_concurrently(
    start: Callable[..., App], name: str, args: tuple[Value, ...], seconds: int
) -> None:
    app = start(SHOP)
    pinged, done, given = run(partial(beside, app, name, *args))
    assert (pinged, done) == (0, seconds)
    if name == "pay":
        assert given == [1, 2, 3, 4]
        assert app.top_level[0].asked == 4


def test_a_repeatable_handler_is_retried_on_conflict(
    start: Callable[..., App],
) -> None:
    app = start(SHOP)
    pinged, done, given = run(partial(beside, app, "look_and_pay", False))
    assert pinged == 0
    assert given == [1, 2, 3, 4], "no update is lost"
    assert done == 4, "each that runs again keeps its turn"
    assert app.top_level[0].asked == 7


def test_a_non_repeatable_handler_keeps_its_lock(start: Callable[..., App]) -> None:
    app = start(SHOP)
    pinged, done, given = run(partial(beside, app, "look_and_pay", True))
    assert (pinged, done, given) == (4, 4, [1, 2, 3, 4])
    assert app.top_level[0].asked == 4, "nobody is charged twice"


def test_exclusive_and_waiting_handlers_do_not_deadlock(
    start: Callable[..., App], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "somart.core.base.limits.OPTIMISTIC_RUNS", 0
    )  # all want to run alone at once
    app = start(SHOP)
    assert run(partial(beside, app, "pay", False))[2] == [1, 2, 3, 4]
    monkeypatch.setattr("somart.core.base.limits.OPTIMISTIC_RUNS", 1)

    async def main() -> None:
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                for name, args in (("pay", [False]), ("look_and_pay", [False]), ("nap", [])) * 3:
                    nursery.start_soon(app.invoke, "Shop", name, args)
                for number in range(20):
                    await trio.sleep(0.3)
                    await app.invoke("Shop", "put", ["a", number])

    run(main)


def test_a_handler_cancelled_while_waiting_releases_everything(start: Callable[..., App]) -> None:
    app = start(SHOP)

    async def main() -> None:
        with trio.move_on_after(0.5):
            await app.invoke("Shop", "pay", [False])
        with trio.fail_after(60):
            assert await app.invoke("Shop", "pay", [True]) == 1
            assert await app.invoke("Shop", "ping") == "pong"

    run(main)


class Queue:
    """Tasks that wait for one cell's lock, and the order in which they have had it."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self.locks, self.cell, self.served = CellLocks(), cast("Cell", object()), list[str]()
        self._nursery = nursery

    async def add(self, name: str, is_rerun: bool, trips: int = 0) -> trio.CancelScope:
        """Queue a task that releases the lock for each of its round `trips`."""
        scope = trio.CancelScope()

        async def call() -> None:
            with scope:
                async with self.locks.hold(self.cell, False, is_rerun):
                    self.served.append(name)
                    for _ in range(trips):
                        async with self.locks.temporarily_released():
                            pass
                        self.served.append(name)

        self._nursery.start_soon(call)
        await trio.testing.wait_all_tasks_blocked()
        return scope


def served(fill: Callable[[Queue], Any], then: Callable[[Any], None] = lambda _: None) -> str:
    """Return the order of the tasks that `fill` queues. `then` runs as the lock is passed on."""

    async def main() -> str:
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                queue = Queue(nursery)
                async with queue.locks.hold(queue.cell, alone=False):
                    filled = await fill(queue)
                then(filled)
        assert queue.locks.free(queue.cell)
        assert not queue.locks.held
        return "".join(queue.served)

    return str(run(main))


def test_a_rerun_goes_before_first_runs_also_after_each_round_trip() -> None:
    async def fill(queue: Queue) -> None:
        for name in "abcde":
            await queue.add(name, is_rerun=False)
        await queue.add("R", is_rerun=True, trips=2)

    assert served(fill) == "RaRbRcde"


def test_reruns_do_not_starve_first_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("somart.core.base.limits.OVERTAKING_RERUNS", 3)

    async def fill(queue: Queue) -> None:
        for name in "abRSTUVWXYZ":
            await queue.add(name, is_rerun=name.isupper())

    assert served(fill) == "RSTaUVWbXYZ"


@pytest.mark.parametrize("cancelled", ["a", "R", "RS", "ab", "abRS"])
def test_a_call_that_is_cancelled_in_the_queue_never_has_the_lock(cancelled: str) -> None:
    async def fill(queue: Queue) -> None:
        scopes = {name: await queue.add(name, name.isupper()) for name in "abRS"}
        for name in cancelled:
            scopes[name].cancel()

    assert served(fill) == "".join(name for name in "RSab" if name not in cancelled)


@pytest.mark.parametrize("trips", [0, 1])
def test_a_rerun_that_is_cancelled_as_it_gets_the_lock_passes_it_on(trips: int) -> None:
    async def fill(queue: Queue) -> trio.CancelScope:
        await queue.add("a", is_rerun=False)
        return await queue.add("R", is_rerun=True, trips=trips)

    assert served(fill, trio.CancelScope.cancel) == "Ra" + "R" * trips


@pytest.fixture
def goes_first(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """For each run, whether it has asked for its cell's lock as a rerun."""
    hold, reruns = CellLocks.hold, []

    def spy(locks: CellLocks, cell: Cell | None, alone: bool, is_rerun: bool = False) -> Any:
        reruns.append(is_rerun)
        return hold(locks, cell, alone, is_rerun)

    monkeypatch.setattr(CellLocks, "hold", spy)
    return reruns


def test_a_call_that_has_lost_a_conflict_takes_the_lock_as_a_rerun(
    start: Callable[..., App], goes_first: list[bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    app, conflicts = start(SHOP), [Conflict()] * 2
    commit = app.engine.commit

    def conflicting(transaction: Any) -> Any:
        if conflicts:
            raise conflicts.pop()
        return commit(transaction)

    monkeypatch.setattr(app.engine, "commit", conflicting)
    assert run(partial(app.invoke, "Shop", "put", ["a", 5])) == 5
    assert goes_first[-1]


def test_a_rerun_that_keeps_the_lock_while_it_waits_does_not_go_first(
    start: Callable[..., App], goes_first: list[bool]
) -> None:
    app = start(SHOP)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(app.invoke, "Shop", "look_and_pay", [False])
            await trio.testing.wait_all_tasks_blocked()
            await app.invoke("Shop", "put", ["a", 5])
            goes_first.clear()

    run(main)
    assert goes_first == [False]
