"""Runs a Python function in a thread of the node (decision 026)."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from threading import Semaphore
from typing import Any

import trio

from ...values import Value
from .call_state import CallState
from .function_loader import Progress, call_function


class FunctionThread:
    """The `Runner` of one call in a thread. A thread cannot be killed, so it may outlive `end`."""

    def __init__(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        self._post, self._messages = trio.open_memory_channel[Any](math.inf)  # at most two
        self._taken = Semaphore(0)
        self._call = CallState()
        self._is_running = False
        self._on_end: Callable[[], None] | None = None

    async def start(
        self, folder: str, target: str, args: Sequence[Value] | None, call: CallState, emits: bool
    ) -> None:
        self._call, call.emit = call, self._emit if emits else None
        work = partial(call_function, folder, target, args, call)
        trio.lowlevel.start_thread_soon(work, lambda done: self._soon(self._finish, done.unwrap()))
        self._is_running = True

    async def receive(self) -> Any:
        return await self._messages.receive()

    async def resume(self) -> None:
        self._taken.release()

    def request_stop(self) -> None:
        self._call.stop_requested = True

    def end(self, then: Callable[[], None]) -> None:
        """Interrupt the function as far as possible, and call `then` once it has returned."""
        if not self._is_running:
            then()
            return
        self._on_end = then
        self._call.interrupt()
        self._taken.release()

    def _finish(self, result: Any) -> None:
        self._is_running = False
        self._post.send_nowait(result)
        if self._on_end is not None:
            self._on_end()

    def _emit(self, value: Value) -> None:
        self._soon(self._post.send_nowait, Progress(value))
        self._taken.acquire()

    def _soon(self, function: Callable[[Any], None], argument: Any) -> None:
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(function, argument)
