"""Snapshots for handlers that only read: transactions that stay open, so nothing is validated.

A snapshot is taken by its first read. Every call that joined before then can therefore share it.
Those that read much share theirs only with each other, as it has one connection for all reads.
One of several databases is taken while their commits pause, so that it is a state of them all.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack

import trio

from ....core.base import limits
from ....core.errors import SomaError
from ..connections.connection import BEGIN_SNAPSHOT, COMMIT, Pool, Statement
from .fetcher import Fetcher

_IDLE_TIMEOUT = Statement("set local idle_in_transaction_session_timeout = '5min'")
"""The snapshot of a node that has vanished would keep the server from vacuuming."""
_FIRST_READ = Statement("select 1")


class Snapshot:
    """An open transaction in each database, which ends when all its users have released it."""

    def __init__(self, is_expensive: bool) -> None:
        self.is_expensive = is_expensive
        self.fetchers: dict[Pool, Fetcher] = {}
        self.is_open = False
        self.users = 0
        self.ready = trio.Event()
        self.released = trio.Event()

    def retained(self) -> Snapshot:
        """Return it for one more user."""
        self.users += 1
        return self

    def release(self) -> None:
        self.users -= 1
        if not self.users and self.ready.is_set():
            self.released.set()


class Snapshots:
    """Opens snapshots on a connection of each of `pools`, as tasks of `nursery`.

    `pause`, if it is set, keeps the databases from committing during a block.
    """

    def __init__(self, pools: Sequence[Pool]) -> None:
        self._pools = pools
        self.pause: Callable[[], AbstractAsyncContextManager[None]] | None = None
        self.nursery: trio.Nursery
        self._next: dict[bool, Snapshot] = {}
        """The snapshot that calls can still join, by whether they are expensive."""
        self._expensive = trio.Semaphore(limits.POSTGRES_SNAPSHOTS)

    async def share(self, is_expensive: bool = False) -> Snapshot | None:
        """Return a snapshot to release later, or None if none becomes available soon."""
        if is_expensive not in self._next:
            self._next[is_expensive] = Snapshot(is_expensive)
            self.nursery.start_soon(self._hold, self._next[is_expensive])
        snapshot, is_taken = self._next[is_expensive], False
        snapshot.users += 1
        try:
            with trio.move_on_after(limits.POSTGRES_SNAPSHOT_WAIT_SECONDS):
                await snapshot.ready.wait()
                is_taken = snapshot.is_open
        finally:
            if not is_taken:
                snapshot.release()
        return snapshot if is_taken else None

    async def _hold(self, snapshot: Snapshot) -> None:
        try:
            async with AsyncExitStack() as stack:
                if snapshot.is_expensive:
                    await stack.enter_async_context(self._expensive)
                connections = []
                for pool in self._pools:
                    connection = await stack.enter_async_context(pool.connection())
                    connections.append(connection)
                    await connection.run(BEGIN_SNAPSHOT, _IDLE_TIMEOUT)
                    snapshot.fetchers[pool] = Fetcher(connection.run, None)
                del self._next[snapshot.is_expensive]
                if self.pause is not None:
                    async with self.pause():
                        for connection in connections:
                            await connection.run(_FIRST_READ)
                await _serve(snapshot)
                for connection in connections:
                    await connection.run(COMMIT)
        except SomaError:  # its users read without it, and report the failure themselves
            if self._next.get(snapshot.is_expensive) is snapshot:
                del self._next[snapshot.is_expensive]
            snapshot.ready.set()


async def _serve(snapshot: Snapshot) -> None:
    async with trio.open_nursery() as nursery:
        for fetcher in snapshot.fetchers.values():
            fetcher.start(nursery)
        snapshot.is_open = True
        snapshot.ready.set()
        if snapshot.users:
            await snapshot.released.wait()
        nursery.cancel_scope.cancel()
