"""Decides when and where commits are written: on the local disk, or on the simulator's.

The first task that waits for a ticket writes for all. It yields to the other runnable tasks, then
stores all queued commits in one SQLite transaction with one fsync. On a fast disk this happens on
the event loop, and otherwise in a thread so that the loop is not blocked.
"""

import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Protocol

lazy import trio

from ...base import limits
from ...errors import SomaError
from .group_commit import CommitQueue
lazy from .database import Changes, Database, DatabaseFactory, Role, Storage

RETRY_SECONDS = 1
"""The delay before a cluster node retries a failed background write."""


class Disk(Protocol):
    """The disk of one engine.

    * `eager`: it also writes commits that nothing waits for, so it must be notified of each.
    * `busy`: a group is being written, so it cannot `flush` now.
    """

    eager: bool
    busy: bool

    def open(self, folder: Path, key_file: Path | None) -> Storage:
        """Open the database of a data directory. Raises SomaError if it cannot be used."""

    def queued(self, commits: CommitQueue) -> None:
        """Handle a newly queued commit."""

    def flush(self, commits: CommitQueue) -> None:
        """Write all queued commits before returning."""

    def flush_if_fast(self, commits: CommitQueue, alone: bool = False) -> bool:
        """Flush if that delays no other task, and return whether it was done.

        `alone` means that the only client is waiting for this write.
        """

    async def settle(self, commits: CommitQueue, ticket: int) -> None:
        """Wait until a ticket is stored or lost."""


class LocalDisk:
    """SQLite in a local directory, or the database that `factory` opens."""

    def __init__(self, factory: DatabaseFactory | None = None, role: Role = "member") -> None:
        self._role: Role = role
        self._factory = factory
        self.eager = False
        self.busy = False
        self._parked: trio.lowlevel.ParkingLot | None = None
        self._queued: trio.Event | None = None
        self._seconds = 0.0
        """The moving average of the time to write a group."""
        self._groups = 0

    def open(self, folder: Path, key_file: Path | None) -> Storage:
        """See `Disk.open`."""
        if self._factory is not None:
            return self._factory(folder, key_file)
        return Database(folder, key_file, self._role)

    def queued(self, commits: CommitQueue) -> None:
        """Wake `run_background_flush`."""
        if self._queued is not None:
            self._queued.set()

    async def run_background_flush(
        self, commits: CommitQueue, on_error: Callable[[SomaError], None]
    ) -> None:
        """Write the commits that no client waits for, until cancelled.

        On a cluster node, these are batches from peers, Raft entries and acknowledgements.
        """
        self.eager = True
        while True:
            self._queued, ticket = trio.Event(), commits.last
            try:
                await self.settle(commits, ticket)
                commits.check(ticket)
            except SomaError as error:
                on_error(error)
                await trio.sleep(RETRY_SECONDS)
            await self._queued.wait()

    def flush(self, commits: CommitQueue) -> None:
        """See `Disk.flush`."""
        if self.busy:
            raise RuntimeError("App.call and App.close must not run concurrently with App.invoke")
        while commits.waiting:
            commits.settle(self._write(commits, commits.take_group()))

    def flush_if_fast(self, commits: CommitQueue, alone: bool = False) -> bool:
        """See `Disk.flush_if_fast`."""
        if self.busy or not self._is_fast(commits, alone):
            return False
        self.flush(commits)
        return True

    async def settle(self, commits: CommitQueue, ticket: int) -> None:
        """See `Disk.settle`. The first waiter writes for all."""
        if self._parked is None:
            self._parked = trio.lowlevel.ParkingLot()
        while ticket > commits.settled:
            if self.busy:
                await self._parked.park()
                continue
            self.busy = True
            try:
                await self._write_group(commits)
            finally:
                self.busy = False
                self._parked.unpark_all()

    @asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Write no commit during the block."""
        if self._parked is None:
            self._parked = trio.lowlevel.ParkingLot()
        while self.busy:
            await self._parked.park()
        self.busy = True
        try:
            yield
        finally:
            self.busy = False
            self._parked.unpark_all()

    async def _write_group(self, commits: CommitQueue) -> None:
        waiting = 0
        for _ in range(limits.JOIN_TURNS):  # let more commits join while they keep arriving
            if len(commits.waiting) == waiting:
                break
            waiting = len(commits.waiting)
            await trio.lowlevel.cancel_shielded_checkpoint()
        changes = commits.take_group()
        if self._is_fast(commits):
            commits.settle(self._write(commits, changes))
            return
        with trio.CancelScope(shield=True):
            failure = await trio.to_thread.run_sync(self._write, commits, changes)
        commits.settle(failure)

    def _is_fast(self, commits: CommitQueue, alone: bool = False) -> bool:
        """Return whether the disk is fast enough to write on the event loop.

        Times measured in a thread include its wait for the GIL, so an occasional commit on the loop
        tests whether the disk is fast again.
        """
        if commits.large > commits.settled:
            return False
        if alone:
            return self._seconds < limits.LONE_COMMIT_SECONDS
        allowed = limits.INLINE_COMMIT_SECONDS
        self._groups += 1
        if self._groups % limits.INLINE_PROBE == 0:
            allowed *= 10
        return self._seconds < allowed

    def _write(self, commits: CommitQueue, changes: Changes) -> SomaError | None:
        begin = time.perf_counter()
        failure = commits.write(changes)
        if failure is None:
            self._seconds += (time.perf_counter() - begin - self._seconds) / 4
        return failure
