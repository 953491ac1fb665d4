"""A finished transaction on its way to the database, as a member of a batch. No I/O.

A member is held while it is one part of a transaction on several databases. Later members wait for
it only if their locks would conflict with its own, or with those of another member that waits.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ...storage.interface import DURABLE, Busy, Conflict
from ...storage.table_writes import TableWrites
from .cache import RowId
from .ranges import RangeRead
from .table import PostgresTable, Write

if TYPE_CHECKING:
    from ..tables.read_set import ReadSet
    from ..tables.table import Table


class Outcome:
    """The result of a commit or validation, which is `done` once it is known."""

    __slots__ = ("_callbacks", "done", "failure", "local_ticket")

    def __init__(self, local_ticket: int = DURABLE) -> None:
        self.done = False
        self.failure: Exception | None = None
        self.local_ticket = local_ticket
        """The commit of the node's own tables that must be durable too."""
        self._callbacks: list[Callable[[], None]] = []

    def decide(self, failure: Exception | None = None) -> None:
        if not self.done:
            self.done, self.failure = True, failure
            while self._callbacks:
                self._callbacks.pop(0)()

    def when_done(self, callback: Callable[[], None]) -> None:
        self._callbacks.append(callback)

    async def wait(self) -> None:
        """Wait until it is done."""
        if not self.done:
            import trio

            event = trio.Event()
            self.when_done(event.set)
            await event.wait()


@dataclass(eq=False, slots=True)
class Member:
    """A transaction's reads, by version, and its effects.

    `version` is that of the rows that it writes. `uses` are the rows that move in their eviction
    order. The `local_` fields concern the tables that stay on the node (`local_writes.py`).
    A member that `is_part` of a transaction on several databases keeps its place in the queue
    while it `is_held`, and `on_front` is called when its turn has come.
    """

    reads: dict[RowId, int]
    ranges: Sequence[RangeRead]
    outcome: Outcome
    writes: list[Write] = field(default_factory=list)
    version: int = -1
    uses: Sequence[RowId] = ()
    events: Sequence[str] = ()
    local_reads: ReadSet | None = None
    local_writes: Mapping[Table, TableWrites] = field(default_factory=dict)
    is_part: bool = False
    is_held: bool = False
    on_front: Callable[[], None] | None = None
    _footprint: tuple[set[RowId], set[PostgresTable], set[PostgresTable]] | None = None

    @property
    def rows_read(self) -> int:
        return len(self.reads) + sum(read.size for read in self.ranges)

    def footprint(self) -> tuple[set[RowId], set[PostgresTable], set[PostgresTable]]:
        """Return the rows that it writes, the tables of its ranges, and all its tables."""
        if self._footprint is None:
            written = {(write.table, write.key) for write in self.writes}.union(self.uses)
            written.update(row for write in self.writes for row in write.state_rows())
            ranged = {table for read in self.ranges for table in read.tables}
            used = ranged.union(table for table, _ in (*self.reads, *written))
            self._footprint = written, ranged, used
        return self._footprint

    def range_conflict(self, writes: Callable[[PostgresTable], Iterator[Write]]) -> Busy | None:
        """Return the conflict if one of the `writes` to a table changes a range read."""
        for read in self.ranges:
            for table in read.tables:
                for write in writes(table):
                    if read.is_changed_by(write):
                        return RangeBusy(table.name, (table, write.key))
        return None


class ForeignConflict(Conflict):
    """Another node has written a row that was read."""


class RangeBusy(Busy):
    """A write of this node is within a range that was read. The rerun waits until it is stored."""


class _Footprint:
    """The rows and tables that some members lock."""

    def __init__(self, members: Iterable[Member] = ()) -> None:
        self._read: set[RowId] = set()
        self._written: set[RowId] = set()
        self._ranged: set[PostgresTable] = set()
        self._used: set[PostgresTable] = set()
        for member in members:
            self.add(member)

    def add(self, member: Member) -> None:
        written, ranged, used = member.footprint()
        self._read.update(member.reads)
        self._written |= written
        self._ranged |= ranged
        self._used |= used

    def conflicts_with(self, member: Member) -> bool:
        written, ranged, used = member.footprint()
        return not (
            self._written.isdisjoint(member.reads)
            and self._written.isdisjoint(written)
            and self._read.isdisjoint(written)
            and self._ranged.isdisjoint(used)
            and self._used.isdisjoint(ranged)
        )


def split_queue(queue: Sequence[Member]) -> tuple[list[Member], list[Member]]:
    """Return the members that can be sent now, and those that have to wait."""
    ready: list[Member] = []
    waiting: list[Member] = []
    footprint = _Footprint()
    for member in queue:
        if member.is_held or (waiting and footprint.conflicts_with(member)):
            waiting.append(member)
            footprint.add(member)
        else:
            ready.append(member)
    return ready, waiting


def at_front(sending: Sequence[Member], queue: Sequence[Member]) -> list[Member]:
    """Return the members with an `on_front` that no earlier member is in the way of.

    They start in the order of the queue. A later one could otherwise take the last connection,
    and then wait for the earlier one in another database.
    """
    left = sum(member.on_front is not None for member in queue)
    found: list[Member] = []
    footprint = _Footprint(one for one in sending if left and not one.outcome.done)
    for member in queue:
        if len(found) == left:
            break
        if member.on_front is not None:
            if footprint.conflicts_with(member):
                break
            found.append(member)
        footprint.add(member)
    return found
