"""Decides when and where commits are written: on the local disk, or on the simulator's.

The first task that waits for a ticket writes for all. It yields to the other runnable tasks, then
stores all queued commits in one SQLite transaction with one fsync. On a fast disk this happens on
the event loop, and otherwise in a thread so that the loop is not blocked.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from ...base import limits
from ...errors import SomaError
from .group_commit import CommitQueue

if TYPE_CHECKING:
    import trio

    from .database import Changes, DatabaseFactory, Role, Storage

RETRY_SECONDS = 1
"""The pause of a cluster's node after a write that nobody waited for has failed."""


class Disk(Protocol):
    """The disk of one engine.

    * `has_files`: the data directory may contain files other than the database.
    * `eager`: it also writes commits that nothing waits for, so it must be notified of each.
    * `busy`: a group is being written, so it cannot `flush` now.
    """

    has_files: bool
    eager: bool
    busy: bool

    def open(self, folder: Path, key_file: Path | None) -> Storage:
        """The database of a data directory. Raises SomaError when it cannot be used."""

    def queued(self, commits: CommitQueue) -> None:
        """A commit waits to be written."""

    def flush(self, commits: CommitQueue) -> None:
        """Writes all commits before it returns."""

    def flush_if_fast(self, commits: CommitQueue, alone: bool = False) -> bool:
        """The same, if that holds nobody up. Whether it has. `alone`: there is one client, who
        waits for this."""

    async def settle(self, commits: CommitQueue, ticket: int) -> None:
        """Returns when a ticket is stored or lost."""


class LocalDisk:
    """SQLite in a local directory, or the database that `factory` opens."""

    def __init__(self, factory: DatabaseFactory | None = None, role: Role = "member") -> None:
        self._role: Role = role
        self._factory = factory
        self.has_files = factory is None
        self.eager = False
        self.busy = False
        self._parked: trio.lowlevel.ParkingLot | None = None
        self._queued: trio.Event | None = None
        self._seconds = 0.0
        """How long a group takes to write, on average."""
        self._groups = 0

    def open(self, folder: Path, key_file: Path | None) -> Storage:
        """See `Disk.open`."""
        if self._factory is not None:
            return self._factory(folder, key_file)
        from .database import Database

        return Database(folder, key_file, self._role)

    def queued(self, commits: CommitQueue) -> None:
        """Wakes `run_background_flush`."""
        if self._queued is not None:
            self._queued.set()

    async def run_background_flush(
        self, commits: CommitQueue, complain: Callable[[SomaError], None]
    ) -> None:
        """Stores also what no client waits for, until it is cancelled: on a node of a cluster these
        are batches of others, the log and acknowledgements."""
        import trio

        self.eager = True
        while True:
            self._queued, ticket = trio.Event(), commits.last
            try:
                await self.settle(commits, ticket)
                commits.check(ticket)
            except SomaError as error:
                complain(error)
                await trio.sleep(RETRY_SECONDS)
            await self._queued.wait()

    def flush(self, commits: CommitQueue) -> None:
        """See `Disk.flush`."""
        if self.busy:
            raise RuntimeError("App.call and App.close must not run beside App.invoke")
        while commits.waiting:
            commits.settle(self._write(commits, commits.take_group()))

    def flush_if_fast(self, commits: CommitQueue, alone: bool = False) -> bool:
        """See `Disk.flush_if_fast`."""
        if self.busy or not self._is_fast(commits, alone):
            return False
        self.flush(commits)
        return True

    async def settle(self, commits: CommitQueue, ticket: int) -> None:
        """The first who waits does the work for all."""
        import trio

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

    async def _write_group(self, commits: CommitQueue) -> None:
        import trio

        waiting = 0
        for _ in range(limits.JOIN_TURNS):  # others may join the group, as long as they come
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
        """Whether the disk is quick enough to write on the event loop.

        Times measured in a thread include its wait for the interpreter, so now and then a commit
        on the loop finds out whether it is quick again.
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
