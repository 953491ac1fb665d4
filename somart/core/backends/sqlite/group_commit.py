"""Group commit: the tickets, groups and outcomes of commits that await the disk. Performs no I/O.

A commit is applied in memory before it is queued here, and queued commits are written as one group.
If the write fails, the commits queued behind the group fail too, since they may have read its
writes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from typing import Protocol

from ...base import limits
from ...errors import SomaError
from ...storage.interface import DURABLE
from ...storage.rows import Key, TableEntry
from ..tables.eviction import EvictionOrder
from ..tables.table import Table
from .disk_health import storage_error
lazy from .database import Changes

DurableCallback = Callable[[bool], None]
"""Called with True if a commit is stored, or False if it and all later ones are lost."""
Undo = list[tuple[Table, Key, TableEntry | None, TableEntry | None]]
"""The writes of a commit: table, key, previous entry and new entry."""

Ranks = dict[tuple[EvictionOrder, Key], int | None]
"""The rank of each key in an eviction order."""


class EvictionOrderUndo(list[tuple[Table, Key, TableEntry | None, TableEntry | None]]):
    """A commit's undo record, together with the eviction order of its tables."""

    def __init__(self, undo: Undo, ranks: Ranks) -> None:
        super().__init__(undo)
        self.ranks = ranks


def apply_undo(undo: Undo) -> None:
    """Restore the entries that a lost commit replaced, unless they have been replaced again."""
    for table, key, before, after in reversed(undo):
        table.ticket = DURABLE
        if not table.resident or table.entry(key) is not after:
            continue
        if before is None:
            table.drop(key)
        else:
            table.put(key, before)
    if isinstance(undo, EvictionOrderUndo):
        for (order, key), rank in undo.ranks.items():
            order.restore_rank(key, rank)


@dataclass(slots=True)
class PendingCommit:
    """Rows to be stored, and how to roll memory back if that fails.

    `undo` restores the tables, and then `take_back` restores anything else that changed with them.
    """

    ticket: int
    changes: Changes
    undo: Undo
    take_back: Callable[[], None] | None = None


class CommitHost(Protocol):
    """The owner of the in-memory state, and of the database that commits are written to."""

    def complete(self, group: list[PendingCommit]) -> None:
        """Add the rows that must be stored with a group that is about to be written."""

    def write(self, changes: Changes) -> None:
        """Store `changes` atomically, or raise SomaError. This may run in another thread."""

    def written(self, group: list[PendingCommit]) -> None:
        """Handle commits that have become durable."""

    def lost(self, commits: list[PendingCommit]) -> None:
        """Roll memory back to its state before these commits, which will never be stored."""


class CommitQueue:
    """The commits of one node. Tickets count up from 1 and are settled in order."""

    def __init__(self, holder: CommitHost) -> None:
        self._holder = holder
        self.writing: list[PendingCommit] = []
        self.waiting: list[PendingCommit] = []
        self.last = DURABLE
        """The ticket of the newest commit."""
        self.settled = DURABLE
        """All commits up to this ticket are stored or lost."""
        self.large = DURABLE
        """The ticket of the newest commit that is slow to write even on a fast disk."""
        self.failed: deque[tuple[int, int, SomaError]] = deque(maxlen=limits.FAILED_RANGES)
        """The ticket ranges of commits that were lost together, each with its error."""
        self.undoing = False
        """Whether memory is currently being rolled back to the stored state."""
        self._callbacks: list[tuple[int, int, DurableCallback]] = []
        self._order = count()

    def check(self, ticket: int) -> None:
        """Raise the SomaError of a lost commit."""
        for low, high, error in self.failed:
            if low <= ticket <= high:
                raise SomaError(str(error), error.kind) from error

    def is_lost(self, ticket: int) -> bool:
        """Return whether writing this commit has failed."""
        return any(low <= ticket <= high for low, high, _ in self.failed)

    def on_durable(self, ticket: int, callback: DurableCallback) -> None:
        """Call `callback` when a ticket is stored or lost, possibly at once. Calls are in ticket
        order."""
        if ticket <= self.settled:
            callback(not self.is_lost(ticket))
        else:
            heappush(self._callbacks, (ticket, next(self._order), callback))

    # --- for the disk ----------------------------------------------------------------------------

    def take_group(self) -> Changes:
        """Start writing the oldest commits, and return their rows."""
        # A group is a prefix of the queue and one SQLite transaction. So a crash leaves a prefix of
        # the commit order, and never a commit without those that it has read from.
        group = self.writing = self.waiting[: limits.BATCH_TRANSACTIONS]
        self.waiting = self.waiting[limits.BATCH_TRANSACTIONS :]
        self._holder.complete(group)
        return merge_commit_rows(group)

    def write(self, changes: Changes) -> SomaError | None:
        """Store the rows of a group, and return the error if that fails.

        This changes nothing in memory, so it may run in another thread.
        """
        try:
            self._holder.write(changes)
        except SomaError as error:
            return error
        return None

    def settle(self, failure: SomaError | None) -> None:
        """Record that the group being written is stored, or has failed with `failure`."""
        group, self.writing = self.writing, []
        if failure is None:
            self.settled = group[-1].ticket
            self._holder.written(group)
        else:
            self._roll_back_group(group, failure)
        # Only now does memory match the outcome, so the callbacks may read and commit.
        while self._callbacks and self._callbacks[0][0] <= self.settled:
            heappop(self._callbacks)[2](failure is None)

    def _roll_back_group(self, group: list[PendingCommit], failure: SomaError) -> None:
        lost, self.waiting = group + self.waiting, []
        last, tried = lost[-1].ticket, group[-1].ticket
        self.settled = last
        if failure.definite is False and tried < last:  # the waiting commits were not written
            self.failed.append((tried + 1, last, storage_error("an earlier write failed")))
            last = tried
        self.failed.append((lost[0].ticket, last, failure))
        self.undoing = True
        self._holder.lost(lost)
        self.undoing = False
        for commit in reversed(lost):
            if commit.take_back is not None:
                commit.take_back()


def merge_commit_rows(group: list[PendingCommit]) -> Changes:
    """Return the net changes of storing the commits in order."""
    if len(group) == 1:
        return group[0].changes
    changes: Changes = {}
    for commit in group:
        changes.update(commit.changes)
    return changes
