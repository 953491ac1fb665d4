"""The adapter between a storage engine and the simulated disk, for the lifetime of one process.

Concurrent commits are written as a group. The write takes virtual time, and a crash during it keeps
or loses the whole group.
"""

from functools import partial
from pathlib import Path

import trio

from ..core.backends.sqlite.database import Changes
from ..core.backends.sqlite.group_commit import CommitQueue, PendingCommit, merge_commit_rows
from .disk import SimulatedDatabase
from .machine import Machine


class SimulatedDrive:
    """The storage engine's `Disk` interface in virtual time."""

    eager = True
    busy = False

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._epoch = machine.incarnation
        self._storing = False
        self._waiters = trio.lowlevel.ParkingLot()

    def open(self, folder: Path, key_file: Path | None) -> SimulatedDatabase:
        """Open the machine's only database, ignoring the paths."""
        return self._machine.disk.open()

    def queued(self, commits: CommitQueue) -> None:
        """Start a write within this ms, with all commits that are queued by then."""
        if not self._storing:
            self._storing = True
            self._machine.world.after(0, partial(self._begin, commits))

    def _begin(self, commits: CommitQueue) -> None:
        machine = self._machine
        if machine.incarnation != self._epoch or not commits.waiting:
            self._storing = False
            return
        changes = commits.take_group()
        machine.disk.begin(changes)
        written = partial(self._on_written, commits, commits.writing, changes)
        machine.world.after(machine.disk.latency(), lambda: machine.do(lambda _: written()))

    def _on_written(
        self, commits: CommitQueue, group: list[PendingCommit], changes: Changes
    ) -> None:
        if self._machine.incarnation == self._epoch:
            if commits.writing is group:  # unless `flush` has already written it
                self._complete_group(commits, changes)
            self._begin(commits)

    def _complete_group(self, commits: CommitQueue, changes: Changes) -> None:
        commits.settle(commits.write(changes))
        self._waiters.unpark_all()

    def flush(self, commits: CommitQueue) -> None:
        """Write all queued and in-progress commits immediately, at startup and shutdown."""
        if commits.writing:
            self._complete_group(commits, merge_commit_rows(commits.writing))
        while commits.waiting:
            self._complete_group(commits, commits.take_group())

    def flush_if_fast(self, commits: CommitQueue, alone: bool = False) -> bool:
        """Return False: every write takes virtual time."""
        return False

    async def settle(self, commits: CommitQueue, ticket: int) -> None:
        """Wait until the commit with `ticket` has been written or has failed."""
        while ticket > commits.settled:
            await self._waiters.park()
