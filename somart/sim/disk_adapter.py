"""The simulated disk as an engine sees it, for one life of a node.

Commits that come together are written together, take their time, and are kept or lost as a whole
when the node dies meanwhile.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

import trio

from ..backends.sqlite.database import Changes
from ..backends.sqlite.group_commit import CommitQueue, PendingCommit, merge_commit_rows
from .disk import SimulatedDatabase
from .machine import Machine


class SimulatedDrive:
    """An `engines.disk.Disk` under virtual time."""

    has_files = False
    eager = True
    busy = False

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._life = machine.life
        self._storing = False
        self._waiters = trio.lowlevel.ParkingLot()

    def open(self, folder: Path, key_file: Path | None) -> SimulatedDatabase:
        """The one database of the machine."""
        return self._machine.disk.open()

    def queued(self, commits: CommitQueue) -> None:
        """Writing begins in the same ms, with all that has come by then."""
        if not self._storing:
            self._storing = True
            self._machine.world.after(0, partial(self._begin, commits))

    def _begin(self, commits: CommitQueue) -> None:
        machine = self._machine
        if machine.life != self._life or not commits.waiting:
            self._storing = False
            return
        changes = commits.take_group()
        machine.disk.begin(changes)
        written = partial(self._on_written, commits, commits.writing, changes)
        machine.world.after(machine.disk.latency(), lambda: machine.do(lambda _: written()))

    def _on_written(
        self, commits: CommitQueue, group: list[PendingCommit], changes: Changes
    ) -> None:
        if self._machine.life == self._life:
            if commits.writing is group:  # `flush` has not been quicker
                self._complete_group(commits, changes)
            self._begin(commits)

    def _complete_group(self, commits: CommitQueue, changes: Changes) -> None:
        commits.settle(commits.write(changes))
        self._waiters.unpark_all()

    def flush(self, commits: CommitQueue) -> None:
        """Writes at once, also what was under way: at the start of a node, and at its end."""
        if commits.writing:
            self._complete_group(commits, merge_commit_rows(commits.writing))
        while commits.waiting:
            self._complete_group(commits, commits.take_group())

    def flush_if_fast(self, commits: CommitQueue, alone: bool = False) -> bool:
        """Never: each write takes its time."""
        return False

    async def settle(self, commits: CommitQueue, ticket: int) -> None:
        """Waits for the writes that are under way."""
        while ticket > commits.settled:
            await self._waiters.park()
