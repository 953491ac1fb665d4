"""Calls from handlers to Python functions: type validation, threads, processes and timeouts."""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakKeyDictionary

from ...base import limits
from ...base.log_escaping import printable
from ...errors import type_error
from ...model.program_spec import HandlerInfo
from ...txn.replay_recording import observe_async
from ...txn.transaction import check_final
from ...validation.declared_types import Type, TypeMismatch, type_of
from ...validation.handler_signature import ContractRegistry, ValidationError
from ...values import Lambda, Value
from ...values.from_python import to_python
from ...values.response_marker import as_data
from .function_loader import InvalidResult, PythonFailure, call_function
from .worker_process import PythonWorker, WorkerExited

if TYPE_CHECKING:
    import trio

    from ...txn.cell import Cell
    from ..app import App

Work = Callable[[Sequence[Value] | None], Any]
"""Calls a function with the given arguments, or only loads it if given None."""

Outcome = dict[str, Value]
"""`{"yielded": value}` or `{"failed": reason}`, a form that a replay recording can store."""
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
    """Call `target` (`module:function`) with a handler's arguments and return its result.

    `limit` is a timeout in milliseconds that starts once the function is loaded. Raises SomaError
    if an argument or the result does not have its declared type, or if the function raises or times
    out.
    """
    border = _bridge_of(cast("App", cell.app))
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


class PythonBridge:
    """An app's state for Python handlers: the module folder, declared types and workers."""

    def __init__(self, app: App) -> None:
        self.folder = app.spec.python_folder
        self._contracts = ContractRegistry(app.spec)
        self._contracts.loose = False  # `[serve] types` only applies to external input
        self._results: dict[str, Type] = {}
        self.loaded: set[str] = set()
        self.idle: list[PythonWorker] = []
        self.busy: set[PythonWorker] = set()
        app.at_close.append(self.close)

    def arguments(self, info: HandlerInfo, args: Sequence[Value]) -> list[Value]:
        """Return copies of the arguments, validated against their types. Raises SomaError."""
        if any(type(arg) is Lambda for arg in args):
            raise type_error(f"{info.name}(): a lambda cannot go to Python")
        try:
            return [to_python(arg) for arg in self._contracts.of(info).values(args)]
        except ValidationError as invalid:
            raise type_error(f"{info.name}(): {invalid}") from None

    def result(self, info: HandlerInfo, target: str, value: Value) -> Value:
        """Return the function's result, validated against its declared type. Raises SomaError."""
        wanted = self._results.get(info.returns)
        if wanted is None:
            wanted = self._results[info.returns] = type_of(info.returns, self._contracts.records)
        try:
            found = wanted.accept(value)
        except TypeMismatch as mismatch:
            place = "".join(f"[{part!r}]" for part in mismatch.place)
            raise type_error(
                f"{target} has yielded {mismatch.got}{f' at {place}' if place else ''}, and"
                f" {info.name}() declares {mismatch.wanted}"
            ) from None
        return as_data(found) if type(found) is dict else found

    def worker(self) -> PythonWorker:
        """Return an idle worker process, starting one if there is none."""
        worker = self.idle.pop() if self.idle else PythonWorker()
        self.busy.add(worker)
        return worker

    def release(self, worker: PythonWorker, done: bool) -> None:
        """Return a worker to the pool, or terminate it if its call is not `done`."""
        self.busy.discard(worker)
        if done:
            self.idle.append(worker)
        else:
            worker.end()

    def close(self) -> None:
        """Terminate all worker processes."""
        for worker in (*self.idle, *self.busy):
            worker.end()
        self.idle.clear()


_borders: WeakKeyDictionary[App, PythonBridge] = WeakKeyDictionary()
_limiters: WeakKeyDictionary[trio.lowlevel.TrioToken, dict[str, trio.CapacityLimiter]] = (
    WeakKeyDictionary()
)


def _bridge_of(app: App) -> PythonBridge:
    found = _borders.get(app)
    if found is None:
        found = _borders[app] = PythonBridge(app)
    return found


async def _invoke(
    border: PythonBridge, target: str, args: list[Value], pure: bool, process: bool, seconds: float
) -> Outcome:
    run = _in_process if process else _in_thread
    try:
        found = await run(border, target, args, seconds)
    except _CallTimeout as late:
        return {_FAILED: f"{target} {late}"}
    except WorkerExited:
        return {_FAILED: f"{target} has ended its process"}
    return encode_outcome(target, found)


asking: Callable[..., Awaitable[Outcome]] = _invoke
"""The function that performs Python calls. The simulator replaces it."""


def encode_outcome(target: str, found: Any) -> Outcome:
    """Convert the result of `call_function` to an `Outcome`."""
    if isinstance(found, InvalidResult):
        return {_FAILED: f"{target} has yielded no value of Soma: {found.reason}"}
    if isinstance(found, PythonFailure):
        return {_FAILED: _log_failure(target, found)}
    return {_YIELDED: found}


def _log_failure(target: str, failure: PythonFailure) -> str:
    """Log an exception and return the program's error, which omits its message and location."""
    what = "cannot be loaded" if failure.loading else "has failed"
    sys.stderr.write(
        f"[python] {target} {what}: {printable(f'{failure.kind}: {failure.text}')}\n"
        f"  at {printable(failure.place)}\n"
    )
    return f"{target} {what}: {failure.kind}"


# --- threads and processes ------------------------------------------------------------------------


class _CallTimeout(Exception):
    """A time limit expired. The message says what had not finished."""


async def _in_thread(border: PythonBridge, target: str, args: list[Value], seconds: float) -> Any:
    """Run the function in a thread. Threads cannot be killed, so it continues after a timeout."""
    work = partial(call_function, border.folder, target)
    return await _load_and_call(work, target, args, seconds, border.loaded)


async def _in_process(border: PythonBridge, target: str, args: list[Value], seconds: float) -> Any:
    """Run the function in a worker process, which is terminated on timeout or cancellation."""
    import trio

    async with _limiters_now()[PROCESSES]:
        worker = await trio.to_thread.run_sync(border.worker)
        done = False
        try:
            work = partial(worker.ask, border.folder, target)
            found = await _load_and_call(work, target, args, seconds, worker.loaded)
            done = True
            return found
        finally:
            border.release(worker, done)


async def _load_and_call(
    work: Work, target: str, args: list[Value], seconds: float, loaded: set[str]
) -> Any:
    """Load and call the function. Loading has its own timeout, as large libraries load slowly."""
    if target not in loaded:
        failure = await _with_timeout(work, None, limits.PYTHON_LOAD_SECONDS)
        if failure is not None:
            return failure
        loaded.add(target)
    return await _with_timeout(work, args, seconds)


async def _with_timeout(work: Work, args: list[Value] | None, seconds: float) -> Any:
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
        raise _CallTimeout(
            f"has {'not been loaded' if args is None else 'no result'} after {seconds:g} s"
        )
    raise _CallTimeout(f"has waited {seconds:g} s for a thread: {limits.PYTHON_THREADS} are busy")


THREADS, PROCESSES = "threads", "processes"


def _limiters_now() -> dict[str, trio.CapacityLimiter]:
    """Return the running event loop's limiters for concurrent threads and processes."""
    import trio

    loop = trio.lowlevel.current_trio_token()
    found = _limiters.get(loop)
    if found is None:
        found = _limiters[loop] = {
            THREADS: trio.CapacityLimiter(limits.PYTHON_THREADS),
            PROCESSES: trio.CapacityLimiter(os.cpu_count() or 1),
        }
    return found
