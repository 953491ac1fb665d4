"""The simulated disk as an engine sees it, for one life of a node.

Commits that come together are written together, take their time, and are kept or lost as a whole
when the node dies meanwhile.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

import trio

from ..engines.commits import Commit, Commits, rows_of
from ..engines.database import Changes
from .disk import SimulatedDatabase
from .machine import Machine


class Drive:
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

    def queued(self, commits: Commits) -> None:
        """Writing begins in the same ms, with all that has come by then."""
        if not self._storing:
            self._storing = True
            self._machine.world.after(0, partial(self._begin, commits))

    def _begin(self, commits: Commits) -> None:
        machine = self._machine
        if machine.life != self._life or not commits.waiting:
            self._storing = False
            return
        changes = commits.take_group()
        machine.disk.begin(changes)
        written = partial(self._written, commits, commits.writing, changes)
        machine.world.after(machine.disk.latency(), lambda: machine.do(lambda _: written()))

    def _written(self, commits: Commits, group: list[Commit], changes: Changes) -> None:
        if self._machine.life == self._life:
            if commits.writing is group:  # `flush` has not been quicker
                self._settle(commits, changes)
            self._begin(commits)

    def _settle(self, commits: Commits, changes: Changes) -> None:
        commits.settle(commits.write(changes))
        self._waiters.unpark_all()

    def flush(self, commits: Commits) -> None:
        """Writes at once, also what was under way: at the start of a node, and at its end."""
        if commits.writing:
            self._settle(commits, rows_of(commits.writing))
        while commits.waiting:
            self._settle(commits, commits.take_group())

    def flush_if_quick(self, commits: Commits, alone: bool = False) -> bool:
        """Never: each write takes its time."""
        return False

    async def settle(self, commits: Commits, ticket: int) -> None:
        """Waits for the writes that are under way."""
        while ticket > commits.settled:
            await self._waiters.park()
