"""Snapshots for handlers that only read: transactions that stay open, so nothing is validated.

A snapshot is taken by its first read. Every call that joined before then can therefore share it.
"""

from __future__ import annotations

import trio

from ...base import limits
from ...errors import SomaError
from .connection import BEGIN_SNAPSHOT, COMMIT, Pool, Statement
from .fetcher import Fetcher

_IDLE_TIMEOUT = Statement("set local idle_in_transaction_session_timeout = '5min'")
"""The snapshot of a node that has vanished would keep the server from vacuuming."""


class Snapshot:
    """An open transaction, which ends when all its users have released it."""

    def __init__(self) -> None:
        self.fetcher: Fetcher
        self.is_open = False
        self.users = 0
        self.ready = trio.Event()
        self.released = trio.Event()

    def release(self) -> None:
        self.users -= 1
        if not self.users and self.ready.is_set():
            self.released.set()


class Snapshots:
    """Opens snapshots on the connections of `pool`, as tasks of `nursery`."""

    def __init__(self, pool: Pool) -> None:
        self.pool = pool
        self.nursery: trio.Nursery
        self._next: Snapshot | None = None

    async def share(self) -> Snapshot | None:
        """Return a snapshot to release later, or None if none becomes available soon."""
        if self._next is None:
            self._next = Snapshot()
            self.nursery.start_soon(self._hold, self._next)
        snapshot, is_taken = self._next, False
        snapshot.users += 1
        try:
            with trio.move_on_after(limits.POSTGRES_TURN_SECONDS):
                await snapshot.ready.wait()
                is_taken = snapshot.is_open
        finally:
            if not is_taken:
                snapshot.release()
        return snapshot if is_taken else None

    async def _hold(self, snapshot: Snapshot) -> None:
        try:
            async with self.pool.connection() as connection:
                await connection.run(BEGIN_SNAPSHOT, _IDLE_TIMEOUT)
                async with trio.open_nursery() as nursery:
                    snapshot.fetcher, snapshot.is_open = Fetcher(connection.run, None), True
                    snapshot.fetcher.start(nursery)
                    self._next = None
                    snapshot.ready.set()
                    if snapshot.users:
                        await snapshot.released.wait()
                    nursery.cancel_scope.cancel()
                await connection.run(COMMIT)
        except SomaError:  # its users read without it, and report the failure themselves
            if self._next is snapshot:
                self._next = None
                snapshot.ready.set()
