"""How a served process ends: signals, their way to the event loop, and the thread it runs in."""

from __future__ import annotations

import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import trio

from ..base.thread_stacks import start_deep


def run_on_deep_stack(body: Callable[[], None]) -> None:
    """Runs it to its end in a thread with a deep stack; handlers of signals run meanwhile."""
    sys.set_int_max_str_digits(0)
    ended = threading.Event()
    with _wakeup_socketpair() as (waker, woken):

        def whole() -> None:
            try:
                body()
            finally:
                ended.set()
                with suppress(BlockingIOError):  # full: then there is something to wake up from
                    waker.send(b"\0")

        thread = threading.Thread(target=whole, name="soma")
        start_deep(thread)
        while not ended.is_set():
            woken.recv(64)
        thread.join()


@contextmanager
def _wakeup_socketpair() -> Iterator[tuple[socket.socket, socket.socket]]:
    """Two ends of a line on which each signal writes a byte.

    Python runs the handlers of signals in the main thread alone, but the kernel may give a signal
    to any thread. One that arrives elsewhere, or just before the main thread begins to wait for a
    lock, would not wake it up, and the node would not hear that it is to stop. A read from this
    line ends in each of these cases.
    """
    woken, waker = socket.socketpair()
    waker.setblocking(False)
    is_main = threading.current_thread() is threading.main_thread()
    before = signal.set_wakeup_fd(waker.fileno(), warn_on_full_buffer=False) if is_main else -1
    try:
        yield waker, woken
    finally:
        if is_main:
            signal.set_wakeup_fd(before)
        waker.close()
        woken.close()


class ShutdownController:
    """Carries the wish to stop from a signal handler, in any thread, to the event loop."""

    def __init__(self) -> None:
        self.requests = 0
        self._token: trio.lowlevel.TrioToken | None = None
        self._changed: trio.Event | None = None

    def request(self) -> None:
        """Stop; the second time, at once."""
        self.requests += 1
        if self._token is not None:
            try:
                self._token.run_sync_soon(self._notify)
            except trio.RunFinishedError:
                return

    def withdraw(self) -> bool:
        """Takes the node's own wish to stop back; False when somebody else wants it, too."""
        self.requests -= 1
        return self.requests == 0

    def _notify(self) -> None:
        assert self._changed is not None
        self._changed.set()
        self._changed = trio.Event()

    async def wait(self, times: int) -> None:
        """Until stopping was asked for that many times."""
        if self._changed is None:
            self._changed = trio.Event()
            self._token = trio.lowlevel.current_trio_token()
        while self.requests < times:
            await self._changed.wait()


class SignalHandlers:
    """SIGTERM and SIGINT ask to stop while this context lasts; only in the main thread.

    SIGHUP and SIGUSR1 are what tools like logrotate send when they have moved a log file away:
    `reopen` is called. Without a log file SIGHUP is the end of the terminal, which stops the node,
    unless it was to be outlived (nohup).
    """

    def __init__(
        self, stopper: ShutdownController, reopen: Callable[[], None], has_file: bool
    ) -> None:
        self._stopper = stopper
        self._reopen = reopen
        self._has_file = has_file
        self._before: dict[int, Any] = {}

    def __enter__(self) -> None:
        if threading.current_thread() is not threading.main_thread():
            return
        for number in (signal.SIGTERM, signal.SIGINT):
            self._set(number, self._stopper.request)
        self._set(signal.SIGUSR1, self._reopen)
        if self._has_file:
            self._set(signal.SIGHUP, self._reopen)
        elif signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
            self._set(signal.SIGHUP, self._stopper.request)

    def _set(self, number: int, act: Callable[[], None]) -> None:
        self._before[number] = signal.signal(number, lambda *_: act())

    def __exit__(self, *_: object) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)
