"""An event loop in a dedicated thread, callable from other threads, asyncio and trio.

A caller waits only for its own result. A call that could never finish raises an error instead: one
from the loop's own thread, after shutdown, or in a forked process.
"""

import atexit
import os
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, suppress
from contextvars import Context, copy_context
from typing import Any
lazy import asyncio

import trio

from ..base.debugging import event_loop_clock
from ..base.thread_stacks import start_deep
from ..errors import UNAVAILABLE, UNKNOWN, SomaError, ungrouped


class LoopPortal[T]:
    """Runs async functions inside the context manager `lifespan`, whose result is `value`.

    The context stays open until `close`, which gives in-flight calls `grace` seconds to finish. The
    constructor raises any error from entering `lifespan`.
    """

    value: T

    def __init__(self, lifespan: AbstractAsyncContextManager[T], name: str, grace: float) -> None:
        self._lifespan = lifespan
        self._name = name
        self._grace = grace
        self._process = os.getpid()
        self._begun, self._ended = _uncancelled(), _uncancelled()
        self._calls: set[_PortalCall] = set()
        self._nursery: trio.Nursery | None = None
        self._token: trio.lowlevel.TrioToken
        self._stop: trio.Event
        self._context: Context
        # A daemon thread, so that a program that never calls `close` can still exit.
        self._thread = threading.Thread(target=self._run, name=f"soma {name}", daemon=True)
        start_deep(self._thread)
        try:
            self._begun.result()
        except KeyboardInterrupt:  # loading the data can take a long time
            self._begun.add_done_callback(lambda _: self._request_stop())
            raise
        atexit.register(self.close)

    # --- caller side ------------------------------------------------------------------------------

    def call(self, body: Callable[..., Awaitable[Any]], *args: Any) -> Any:
        """Run an async function and block until it returns. Not for use in the loop's thread."""
        call = self._begin(body, args)
        try:
            return call.future.result()
        except BaseException:  # the loop's thread would not see a KeyboardInterrupt
            self._cancel_call(call)
            raise

    async def acall(self, body: Callable[..., Awaitable[Any]], *args: Any) -> Any:
        """Run an async function from an asyncio or trio task. Cancelling the task cancels it."""
        call = self._begin(body, args)
        try:
            return await await_future(call.future)
        except BaseException:
            self._cancel_call(call)
            raise

    def call_soon(self, function: Callable[[], object]) -> None:
        """Have the loop call `function`, unless it has ended. Safe in a signal handler."""
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(function)

    def close(self) -> None:
        """Let in-flight calls finish, exit `lifespan`, and wait for the thread to end."""
        if self._process != os.getpid():
            return  # the thread belongs to the parent of this forked process
        if threading.current_thread() is self._thread:
            raise self._unavailable_error("cannot be closed by one of its own handlers")
        self._request_stop()
        self._ended.result()
        self._thread.join()

    async def aclose(self) -> None:
        """Close the portal from an asyncio or trio task."""
        if self._process == os.getpid():
            self._request_stop()
            await await_future(self._ended)

    def _begin(self, body: Callable[..., Awaitable[Any]], args: tuple[Any, ...]) -> _PortalCall:
        if self._process != os.getpid():
            raise self._unavailable_error(
                "was opened before this process was forked: open it afterwards"
            )
        if threading.current_thread() is self._thread:
            raise self._unavailable_error("was called from its own thread, which would deadlock")
        call = _PortalCall(body, args)
        self._calls.add(call)
        try:
            self._token.run_sync_soon(self._start, call)
        except trio.RunFinishedError:
            self._calls.discard(call)
            raise self._closed_error() from None
        return call

    def _cancel_call(self, call: _PortalCall) -> None:
        if not call.future.done():
            self.call_soon(call.scope.cancel)

    def _request_stop(self) -> None:
        atexit.unregister(self.close)
        self.call_soon(self._stop.set)

    def _closed_error(self) -> SomaError:
        return self._unavailable_error("is closed")

    def _interrupted_error(self) -> SomaError:
        why = "was closed during a call, which may or may not have committed"
        return SomaError(f"app '{self._name}' {why}", UNKNOWN)

    def _unavailable_error(self, why: str) -> SomaError:
        return SomaError(f"app '{self._name}' {why}", UNAVAILABLE)

    # --- event loop side --------------------------------------------------------------------------

    def _run(self) -> None:
        failure: BaseException | None = None
        try:
            trio.run(self._main, clock=event_loop_clock())
        except BaseException as error:
            failure = ungrouped(error)
        for call in list(self._calls):  # nothing else can complete them now
            call.end(failure=self._interrupted_error())
        if not self._begun.done():
            self._begun.set_exception(failure or self._closed_error())
            failure = None
        if failure is None:
            self._ended.set_result(None)
        else:
            self._ended.set_exception(failure)

    async def _main(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        self._stop = trio.Event()
        async with self._lifespan as self.value, trio.open_nursery() as self._nursery:
            scope = self._nursery.cancel_scope
            self._context = copy_context()  # calls inherit the context variables set by `lifespan`
            self._begun.set_result(None)
            try:
                await self._stop.wait()
            finally:
                self._nursery = None  # reject new calls
            scope.deadline = trio.current_time() + self._grace

    def _start(self, call: _PortalCall) -> None:
        if self._nursery is None:
            self._complete(call, failure=self._closed_error())
        else:
            self._context.run(self._nursery.start_soon, self._execute, call)

    async def _execute(self, call: _PortalCall) -> None:
        try:
            with call.scope:
                self._complete(call, await call.body(*call.args))
        except Exception as error:
            self._complete(call, failure=error)
        finally:
            self._complete(call, failure=self._interrupted_error())  # no-op if already complete

    def _complete(
        self, call: _PortalCall, result: Any = None, failure: Exception | None = None
    ) -> None:
        self._calls.discard(call)
        call.end(result, failure)


class _PortalCall:
    """A pending call, with its cancel scope and the future for its result."""

    __slots__ = ("args", "body", "future", "scope")

    def __init__(self, body: Callable[..., Awaitable[Any]], args: tuple[Any, ...]) -> None:
        self.body = body
        self.args = args
        self.scope = trio.CancelScope()
        self.future = _uncancelled()

    def end(self, result: Any = None, failure: Exception | None = None) -> None:
        """Set the result or the exception, unless the call is already complete."""
        if self.future.done():
            return
        if failure is None:
            self.future.set_result(result)
        else:
            self.future.set_exception(failure)


def _uncancelled() -> Future[Any]:
    """Return a future that waiters cannot cancel, so that it can always be completed."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


async def await_future[T](future: Future[T]) -> T:
    """Await another thread's future from an asyncio or trio task."""
    if not trio.lowlevel.in_trio_run():
        return await asyncio.wrap_future(future)
    done, token = trio.Event(), trio.lowlevel.current_trio_token()

    def notify(_: Future[T]) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(done.set)

    future.add_done_callback(notify)
    await done.wait()
    return future.result()
