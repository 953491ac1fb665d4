"""Signal handling and graceful shutdown, and the thread that runs the event loop."""

import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import trio

from ..base import system
from ..base.thread_stacks import start_deep


def run_on_deep_stack(body: Callable[[], None]) -> None:
    """Run `body` in a thread with a large stack, and handle signals until it returns."""
    sys.set_int_max_str_digits(0)
    ended = threading.Event()
    with wakeup_socketpair() as (waker, woken):

        def whole() -> None:
            try:
                body()
            finally:
                ended.set()
                with suppress(BlockingIOError):  # a full buffer already wakes the reader
                    waker.send(b"\0")

        thread = threading.Thread(target=whole, name="soma")
        start_deep(thread)
        while not ended.is_set():
            woken.recv(64)
        thread.join()


@contextmanager
def wakeup_socketpair() -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yield a socket pair to which every signal writes a byte.

    Python runs signal handlers only in the main thread, but the kernel may deliver a signal to any
    thread. A signal that goes to another thread, or arrives just before the main thread blocks on a
    lock, would not wake it, and the node would miss the shutdown request. A read from this socket
    returns in both cases.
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
    """Passes shutdown requests from a signal handler, in any thread, to the event loop."""

    def __init__(self) -> None:
        self.requests = 0
        self._token: trio.lowlevel.TrioToken | None = None
        self._changed: trio.Event | None = None

    def request(self) -> None:
        """Request a graceful shutdown; a second request forces an immediate one."""
        self.requests += 1
        if self._token is not None:
            try:
                self._token.run_sync_soon(self._notify)
            except trio.RunFinishedError:
                return

    def withdraw(self) -> bool:
        """Withdraw the node's own shutdown request. Return False if another is still pending."""
        self.requests -= 1
        return self.requests == 0

    def _notify(self) -> None:
        assert self._changed is not None
        self._changed.set()
        self._changed = trio.Event()

    async def wait(self, times: int) -> None:
        """Wait until shutdown has been requested `times` times."""
        if self._changed is None:
            self._changed = trio.Event()
            self._token = trio.lowlevel.current_trio_token()
        while self.requests < times:
            await self._changed.wait()


class SignalHandlers:
    """A context in which SIGTERM and SIGINT request shutdown. A no-op outside the main thread.

    SIGHUP and SIGUSR1, which tools such as logrotate send after moving a log file, call `reopen`.
    Without a log file, SIGHUP means that the terminal was closed and stops the node, unless the
    signal is ignored (nohup).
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
        for number in system.STOP_SIGNALS:
            self._set(number, self._stopper.request)
        for number in system.REOPEN_SIGNALS:
            self._set(number, self._reopen)
        for number in system.HANGUP_SIGNALS:
            if self._has_file:
                self._set(number, self._reopen)
            elif signal.getsignal(number) is not signal.SIG_IGN:
                self._set(number, self._stopper.request)

    def _set(self, number: int, act: Callable[[], None]) -> None:
        self._before[number] = signal.signal(number, lambda *_: act())

    def __exit__(self, *_: object) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)
