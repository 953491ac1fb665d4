"""A finished transaction on its way to the database, as a member of a batch. No I/O.

A member is held while it is one part of a transaction on several databases. A later member may
overtake a held member, or a member in the other lane. It waits only if its locks conflict with
theirs, or with those of another waiting member.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from sys import maxsize
from time import monotonic
from typing import NamedTuple

lazy import trio

from ....core.base import limits
from ....core.storage.interface import DURABLE, Busy, Conflict
from ....core.storage.table_writes import TableWrites
from ..cached.cached_read import CachedRead
from ..cached.ranges import RangeRead
from ..cached.write_log import WriteLog
from ..layout.ids import Claim, IdCounter
from ..layout.table import PostgresTable, RowId, Write
from .range_deletions import DeletedRange
lazy from ....core.backends.tables.read_set import ReadSet
lazy from ....core.backends.tables.table import Table
lazy from ....core.storage.indexes import Index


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
            event = trio.Event()
            self.when_done(event.set)
            await event.wait()


class Rivalry(NamedTuple):
    """The start of a range from which calls take rows, as from a queue.

    It is the same in all shards. Otherwise each would have its own queue of reruns, and these
    would overtake each other.
    """

    table: str
    table_index: Index | None
    low: bytes

    @classmethod
    def of(cls, read: CachedRead) -> Rivalry:
        return cls(read.index.table.name, read.index.index, read.request.low)


class Route(Enum):
    """How a member is sent."""

    BATCHED = auto()
    """In the quick lane, together with others."""
    PROBE = auto()
    """In the quick lane, to find out whether it is in the half that has held up its batch."""
    SLOW = auto()
    """In the slow lane, because it is large, repeats a slow read or has to wait for a lock."""


@dataclass(eq=False, slots=True)
class Member:
    """A transaction's reads, by version, and its effects.

    `version` is that of the rows that it writes. `uses` are the rows that move in their eviction
    order. The `local_` fields concern the tables that stay on the node (`local_writes.py`).
    A member that `is_part` of a transaction on several databases keeps its place in the queue
    while it `is_held`, and `on_front` is called when no earlier one is in its way. `footprint` has
    the locks that decide this. `depends` are the versions of the pending writes that it has read,
    which it can do if it `speculates`. It has not read the `assumed` rows, only taken as absent.
    Its `claims` are for the ids that it has guessed. The rows of its `deleted_ranges` need not be
    among its `writes`. The committer sets its `size`, its `route` and `most_members`, which limits
    its batch.
    """

    reads: dict[RowId, int]
    ranges: Sequence[RangeRead]
    outcome: Outcome
    writes: list[Write] = field(default_factory=list)
    deleted_ranges: Sequence[DeletedRange] = ()
    version: int = -1
    uses: Sequence[RowId] = ()
    events: Sequence[str] = ()
    local_reads: ReadSet | None = None
    local_writes: Mapping[Table, TableWrites] = field(default_factory=dict)
    is_part: bool = False
    is_held: bool = False
    on_front: Callable[[], None] | None = None
    depends: Collection[int] = ()
    assumed: Collection[RowId] = ()
    speculates: bool = False
    footprint: dict[int, bool] = field(default_factory=dict)
    claims: Mapping[IdCounter, Claim] = field(default_factory=dict)
    size: int = 0
    route: Route = Route.BATCHED
    most_members: int = maxsize
    created: float = field(default_factory=monotonic)

    def measure(self) -> int:
        """Return the bytes that it writes, with an overhead for each row that it uses."""
        written = sum([len(write.content) + limits.POSTGRES_ROW_OVERHEAD for write in self.writes])
        return written + self.rows_read * limits.POSTGRES_ENTRY_OVERHEAD

    @property
    def rows_read(self) -> int:
        return len(self.reads) + sum(read.size for read in self.ranges)

    @property
    def rivalry(self) -> Rivalry | None:
        """Its first range in which it changes a row. All its reruns queue there."""
        for read in self.ranges:
            if isinstance(read, CachedRead) and any(
                write.table in read.tables and write.key in read.seen for write in self.writes
            ):
                return Rivalry.of(read)
        return None

    def merge_claims_into(self, claims: dict[IdCounter, Claim]) -> None:
        for counter, claim in self.claims.items():
            claims[counter] = claim.merged(claims.get(counter, claim))

    def row_conflict(self, row: RowId) -> Busy:
        """Return the conflict with a write of this node to a row that it has read."""
        for read in self.ranges:
            if row[0] in read.tables and row[1] in read.seen:
                return self._busy(row[0], read)
        return (Overtaken if self.speculates else Busy)(row[0].name, self.rivalry or row)

    def _busy(self, table: PostgresTable, read: RangeRead) -> Busy:
        """Return a conflict whose reruns queue for a range, since each may use another row."""
        if isinstance(read, CachedRead):
            kind = Overtaken if self.speculates else Busy
            # A plain tuple names the same queue, but holds up no newcomers.
            return kind(table.name, self.rivalry or tuple(Rivalry.of(read)))
        return Busy(table.name, read.query)

    def range_conflict(
        self, log: WriteLog, is_valid: Callable[[CachedRead, WriteLog], bool]
    ) -> Busy | None:
        """Return the conflict if one of its ranges cannot follow the writes of a log."""
        for read in self.ranges:
            if isinstance(read, CachedRead):
                if not is_valid(read, log):
                    return self._busy(read.tables[-1], read)
                continue
            for table in read.tables:
                if any(map(read.is_changed_by, log.by_table.get(table, ()))):
                    return self._busy(table, read)
        return None


class ForeignConflict(Conflict):
    """Another node has changed a row or a range that was read.

    `contended` identifies that, if the transaction writes there too.
    """

    contended: Hashable = None


class Overtaken(Busy):
    """A rerun can read the write that was in the way, so any wait would make it lose again."""


class _Footprint:
    """The locks of some members, and whether each is exclusive."""

    def __init__(self, members: Iterable[Member] = ()) -> None:
        self._locks: dict[int, bool] = {}
        for member in members:
            self.add(member)

    def add(self, member: Member) -> None:
        for lock, exclusive in member.footprint.items():
            self._locks[lock] = exclusive or self._locks.get(lock, False)

    def conflicts_with(self, member: Member) -> bool:
        return are_conflicting(member.footprint, self._locks)


def are_conflicting(wanted: Mapping[int, bool], held: Mapping[int, bool]) -> bool:
    """Return whether one of some locks would wait for another."""
    return any(wanted[lock] or held[lock] for lock in wanted.keys() & held.keys())


def sendable(sending: Sequence[Member], queue: Sequence[Member], is_slow: bool) -> list[Member]:
    """Return the members that a lane can send now, while the other one is `sending` some."""
    ready: list[Member] = []
    footprint = _Footprint(sending)
    for member in queue:
        is_own = (member.route is Route.SLOW) == is_slow
        if is_own and not member.is_held and not footprint.conflicts_with(member):
            ready.append(member)
        else:
            footprint.add(member)
    return ready


def first_batch(ready: Sequence[Member], most_members: int) -> list[Member]:
    """Return the first members, up to a size that keeps locks and messages small."""
    batch: list[Member] = []
    size = 0
    for member in ready:
        size += member.size
        most_members = min(most_members, member.most_members)
        is_full = len(batch) >= most_members or size > limits.POSTGRES_BATCH_BYTES
        if batch and (is_full or member.route is not batch[0].route):
            break
        batch.append(member)
    return batch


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
