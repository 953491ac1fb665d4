"""A call of a function of Python from a handler: types on both sides, where it runs, how long."""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from .. import limits
from ..answers import as_data
from ..door.contract import Contracts, Unfit
from ..door.types import Mismatch, Type, type_of
from ..errors import type_error
from ..printable import printable
from ..program.spec import HandlerInfo
from ..program.tape import observe_async
from ..program.transaction import check_final
from ..values import Lambda, Value
from ..values.from_python import to_python
from .functions import Failure, Wrong, perform
from .worker import Ended, Worker

if TYPE_CHECKING:
    import trio

    from ..program.cell import Cell
    from ..running.app import App

Work = Callable[[Sequence[Value] | None], Any]
"""Calls a function; with None it only loads it."""

Outcome = dict[str, Value]
"""`{"yielded": value}`, or `{"failed": why}`: what a tape can hold."""
_FAILED = "failed"
_YIELDED = "yielded"


async def call_python(
    cell: Cell,
    handler: str,
    target: str,
    *args: Value,
    pure: bool = False,
    process: bool = False,
    limit: int = limits.PYTHON_MS,
) -> Value:
    """What the function `target` (`module:function`) yields for the arguments of a handler.

    `limit` is in milliseconds, and begins when the function is loaded. Raises SomaError for
    arguments and results of other types than the handler declares, for an exception of the function
    and at the time limit.
    """
    border = _border(cell.app)
    info = cell.soma_handlers[handler]
    given = border.arguments(info, args)
    if not pure:
        check_final(handler)

    async def ask() -> Value:
        async with cell.app.waiting():
            return await asking(border, target, given, pure, process, limit / 1000)

    outcome = await observe_async(target, ask)
    if _FAILED in outcome:
        raise type_error(outcome[_FAILED])
    return border.result(info, target, outcome[_YIELDED])


class Border:
    """What an app knows of its functions: their folder, declared types, idle processes."""

    def __init__(self, app: App) -> None:
        self.folder = app.spec.python_folder
        self._contracts = Contracts(app.spec)
        self._contracts.loose = False  # `[serve] types` is about what comes from outside
        self._results: dict[str, Type] = {}
        self.loaded: set[str] = set()
        self.idle: list[Worker] = []
        self.busy: set[Worker] = set()
        app.at_close.append(self.close)

    def arguments(self, info: HandlerInfo, args: Sequence[Value]) -> list[Value]:
        """Copies of the arguments, of the declared types. Raises SomaError."""
        if any(type(arg) is Lambda for arg in args):
            raise type_error(f"{info.name}(): a lambda cannot go to Python")
        try:
            return [to_python(arg) for arg in self._contracts.of(info).values(args)]
        except Unfit as unfit:
            raise type_error(f"{info.name}(): {unfit}") from None

    def result(self, info: HandlerInfo, target: str, value: Value) -> Value:
        """What the function has yielded, of the declared type. Raises SomaError."""
        wanted = self._results.get(info.returns)
        if wanted is None:
            wanted = self._results[info.returns] = type_of(info.returns, self._contracts.records)
        try:
            found = wanted.accept(value)
        except Mismatch as mismatch:
            place = "".join(f"[{part!r}]" for part in mismatch.place)
            raise type_error(
                f"{target} has yielded {mismatch.got}{f' at {place}' if place else ''}, and"
                f" {info.name}() declares {mismatch.wanted}"
            ) from None
        return as_data(found) if type(found) is dict else found

    def worker(self) -> Worker:
        """A process that has nothing to do: one that is kept, or a new one."""
        worker = self.idle.pop() if self.idle else Worker()
        self.busy.add(worker)
        return worker

    def release(self, worker: Worker, done: bool) -> None:
        """Keeps a process for the next call, or ends it where it is not `done`."""
        self.busy.discard(worker)
        if done:
            self.idle.append(worker)
        else:
            worker.end()

    def close(self) -> None:
        """Ends all processes."""
        for worker in (*self.idle, *self.busy):
            worker.end()
        self.idle.clear()


_borders: WeakKeyDictionary[App, Border] = WeakKeyDictionary()
_limiters: WeakKeyDictionary[trio.lowlevel.TrioToken, dict[str, trio.CapacityLimiter]] = (
    WeakKeyDictionary()
)


def _border(app: App) -> Border:
    found = _borders.get(app)
    if found is None:
        found = _borders[app] = Border(app)
    return found


async def _ask(
    border: Border, target: str, args: list[Value], pure: bool, process: bool, seconds: float
) -> Outcome:
    run = _in_process if process else _in_thread
    try:
        found = await run(border, target, args, seconds)
    except _Late as late:
        return {_FAILED: f"{target} {late}"}
    except Ended:
        return {_FAILED: f"{target} has ended its process"}
    return told(target, found)


asking: Callable[..., Awaitable[Outcome]] = _ask
"""How functions are asked. A simulation puts a way of its own in its place."""


def told(target: str, found: Any) -> Outcome:
    """The outcome of `perform`, in the form of a tape."""
    if isinstance(found, Wrong):
        return {_FAILED: f"{target} has yielded no value of Soma: {found.reason}"}
    if isinstance(found, Failure):
        return {_FAILED: _logged(target, found)}
    return {_YIELDED: found}


def _logged(target: str, failure: Failure) -> str:
    """The program's error; text and line of the exception go to the log, and only there."""
    what = "cannot be loaded" if failure.loading else "has failed"
    sys.stderr.write(
        f"[python] {target} {what}: {printable(f'{failure.kind}: {failure.text}')}\n"
        f"  at {printable(failure.place)}\n"
    )
    return f"{target} {what}: {failure.kind}"


# --- where it runs -------------------------------------------------------------------------------


class _Late(Exception):
    """The limit has passed; the text says what has not happened by then."""


async def _in_thread(border: Border, target: str, args: list[Value], seconds: float) -> Any:
    """The thread goes on after the limit: nothing can end it."""
    work = partial(perform, border.folder, target)
    return await _loaded_and_called(work, target, args, seconds, border.loaded)


async def _in_process(border: Border, target: str, args: list[Value], seconds: float) -> Any:
    """The process is ended at the limit, and when nobody waits for it any more."""
    import trio

    async with _limiters_now()[PROCESSES]:
        worker = await trio.to_thread.run_sync(border.worker)
        done = False
        try:
            work = partial(worker.ask, border.folder, target)
            found = await _loaded_and_called(work, target, args, seconds, worker.loaded)
            done = True
            return found
        finally:
            border.release(worker, done)


async def _loaded_and_called(
    work: Work, target: str, args: list[Value], seconds: float, loaded: set[str]
) -> Any:
    """Loading has a limit of its own: large libraries take longer than most calls."""
    if target not in loaded:
        failure = await _in_time(work, None, limits.PYTHON_LOAD_SECONDS)
        if failure is not None:
            return failure
        loaded.add(target)
    return await _in_time(work, args, seconds)


async def _in_time(work: Work, args: list[Value] | None, seconds: float) -> Any:
    import trio

    begun = False

    def begin() -> Any:
        nonlocal begun
        begun = True
        return work(args)

    with trio.move_on_after(seconds):
        threads = _limiters_now()[THREADS]
        return await trio.to_thread.run_sync(begin, abandon_on_cancel=True, limiter=threads)
    if begun:
        raise _Late(f"has {'not been loaded' if args is None else 'no result'} after {seconds:g} s")
    raise _Late(f"has waited {seconds:g} s for a thread: {limits.PYTHON_THREADS} are busy")


THREADS, PROCESSES = "threads", "processes"


def _limiters_now() -> dict[str, trio.CapacityLimiter]:
    """How many functions run at once, for the event loop that runs."""
    import trio

    loop = trio.lowlevel.current_trio_token()
    found = _limiters.get(loop)
    if found is None:
        found = _limiters[loop] = {
            THREADS: trio.CapacityLimiter(limits.PYTHON_THREADS),
            PROCESSES: trio.CapacityLimiter(os.cpu_count() or 1),
        }
    return found
