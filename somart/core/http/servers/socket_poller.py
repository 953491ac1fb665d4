"""An epoll-based poller that reads all of a server's plain sockets in one event loop iteration.

Each socket is registered once, edge-triggered (see epoll(7)), so a request costs one read and one
write and no system call to re-arm it. Data is passed to a callback without waking the connection's
task, which sleeps until something requires waiting. Requests that arrive together are thus handled
together and share a group commit.
"""

import os
import select

import trio

from ...base import system
from .socket_streams import HOLD, LEAVE, Disconnected, Pipe, SocketPipe, StreamPipe, Take


class Poller:
    """Reads from ready sockets. Start `run` as a task, and call `close` after it ends."""

    def __init__(self, turn_reads: int) -> None:
        self._turn_reads = turn_reads
        self._epoll = select.epoll()
        self._mask = select.EPOLLIN | select.EPOLLRDHUP | select.EPOLLET
        self._last = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
        self._pipes: dict[int, PolledPipe] = {}

    async def run(self) -> None:
        """Poll until cancelled."""
        while True:
            await trio.lowlevel.wait_readable(self._epoll.fileno())
            self._poll_ready()

    def _poll_ready(self) -> None:
        """Read until no socket is ready, or until it is time to yield to other tasks."""
        left = self._turn_reads
        while left > 0:
            events = self._epoll.poll(0, left)
            if not events:
                return
            left -= len(events)
            for descriptor, mask in events:
                pipe = self._pipes.get(descriptor)
                if pipe is not None:
                    pipe.arrived(mask & self._last != 0)

    def add(self, pipe: PolledPipe, descriptor: int) -> None:
        """Register a socket. Data that has already arrived is reported too. Raises OSError."""
        self._epoll.register(descriptor, self._mask)
        self._pipes[descriptor] = pipe

    def forget(self, descriptor: int) -> None:
        """Unregister a socket. Call this before closing it, as its number may be reused at once."""
        if self._pipes.pop(descriptor, None) is not None and not self._epoll.closed:
            self._epoll.unregister(descriptor)

    def close(self) -> None:
        """Close the epoll descriptor."""
        self._epoll.close()


def make_poller(turn_reads: int) -> Poller | None:
    """Return a poller, or None without epoll, in which case each socket is awaited separately."""
    return Poller(turn_reads) if system.HAS_EPOLL else None


class PolledPipe(SocketPipe):
    """A socket driven by a poller. Only one task may receive at a time. May raise OSError."""

    is_inline = True

    def __init__(self, stream: trio.SocketStream, poller: Poller) -> None:
        super().__init__(stream)
        self._poller = poller
        self._task: trio.lowlevel.Task | None = None
        self._take: Take = _leave
        self._limit = 0
        self._ready = False  # data may be available
        self._ending = False  # EOF follows, and epoll will not report it again
        self._held = False
        self._leaving = False
        self._broken: OSError | None = None
        poller.add(self, self._fd)

    async def receive(self, limit: int) -> bytes:
        found = b""

        def keep(data: bytes) -> int:
            nonlocal found
            found = data
            return LEAVE

        await self.serve(limit, keep)
        return found

    async def serve(self, limit: int, take: Take) -> None:
        self._limit, self._take = limit, take
        self._leaving = False
        try:
            while True:
                if self._ready and not self._held:
                    await trio.lowlevel.checkpoint()  # a nonstop sender must not starve others
                    self._read()
                else:
                    await self._park()
                if self._broken is not None:
                    raise Disconnected from self._broken
                if self._leaving:
                    return
        finally:
            self._held = False

    async def _park(self) -> None:
        self._task = trio.lowlevel.current_task()

        def abort(_: object) -> trio.lowlevel.Abort:
            self._task = None
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)

    def _wake(self) -> None:
        task, self._task = self._task, None
        if task is not None:
            trio.lowlevel.reschedule(task)

    def arrived(self, ending: bool) -> None:
        """Handle readiness from the poller. `ending` is true if the peer has closed."""
        self._ready = True
        if ending:
            self._ending = True
        if self._task is not None and not self._held:
            self._read()
            if self._ready or self._leaving:
                self._wake()

    def release(self, step: int) -> None:
        """Resume after HOLD."""
        self._held = False
        if step is LEAVE:
            self._leaving = True
        if self._leaving or self._ready:
            self._wake()

    def has_ended(self) -> bool:
        return self._ending

    def _read(self) -> None:
        """Read once, pass the data to the callback and record its result."""
        try:
            data = os.read(self._fd, self._limit)
        except BlockingIOError:
            self._ready = False
            return
        except OSError as error:
            self._broken = error
            return
        self._ready = self._ending or len(data) == self._limit
        step = self._take(data)
        if step is HOLD:
            self._held = True
        elif step is LEAVE:
            self._leaving = True

    async def close(self) -> None:
        self._poller.forget(self._fd)
        self._take = _leave  # break the reference cycle with the connection
        await super().close()


def _leave(_: bytes) -> int:
    return LEAVE


def pipe_for(stream: trio.abc.Stream, poller: Poller | None = None) -> Pipe:
    """Return the fastest pipe implementation for a stream."""
    if not isinstance(stream, trio.SocketStream) or not system.IS_UNIX:
        return StreamPipe(stream)
    if poller is not None:
        try:
            return PolledPipe(stream, poller)
        except OSError:  # the system's epoll watch limit; fall back to the slower pipe
            return SocketPipe(stream)
    return SocketPipe(stream)
