"""Makes a commit atomic that also uses tables which stay on the node.

The database decides. Until it has, the transaction holds its local rows, and conflicting
transactions wait. Writes to persistent local tables are first stored as an intent, with the number
of their batch, so that the next process can finish them after a crash.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import trio

from ....core.backends.intents import Writes, decode_writes, encode_writes
from ....core.backends.sqlite.engine import LocalCommit, StandaloneEngine
from ....core.backends.tables.read_set import ReadSet
from ....core.backends.tables.table import Table
from ....core.base import limits
from ....core.errors import UNAVAILABLE, SomaError
from ....core.model.slot_properties import SlotRules
from ....core.node.database_url import FIRST
from ....core.storage.interface import DURABLE, Busy
from ....core.storage.rows import Key, TableEntry
from ....core.storage.table_writes import TableWrites
from .member import Member, Outcome

_INTENT, _KEY = "#intent.postgres", "open"


class LocalBusy(Busy):
    """An unfinished commit holds a local row until `released` is done."""

    def __init__(self, row: tuple[Table, Key], released: Outcome) -> None:
        super().__init__(row[0].name, row)
        self._released = released

    async def wait(self) -> None:
        """Wait until the row is free. Raises SomaError if the database does not decide."""
        with trio.move_on_after(limits.POSTGRES_SECONDS):
            await self._released.wait()
            return
        raise SomaError(f"a write to '{self.table}' is waiting for the database", UNAVAILABLE)


class LocalWrites:
    """The local halves of this node's unfinished commits. `applied` counts the finished ones."""

    def __init__(self, local: StandaloneEngine) -> None:
        self._local = local
        self._holders: dict[Member, Outcome] = {}
        self._intents: Table | None = None
        self.applied = 0

    def declare(self) -> None:
        """Create the table of intents if it can be needed. Call this after all other tables."""
        if durable := list(self._local.stored()):
            encrypted = any(table.rules.encrypted for table in durable)
            rules = SlotRules(persistent=True, encrypted=encrypted)
            self._intents = self._local.table(_INTENT, rules)

    @property
    def has_intents(self) -> bool:
        return self._intents is not None

    def check(self, reads: ReadSet, writes: Writes) -> None:
        """Raise Busy if a transaction conflicts with an unfinished commit."""
        for member, released in self._holders.items():
            for row in _overlap(member.local_writes, reads, writes):
                raise LocalBusy(row, released)
            for row in _overlap(writes, member.local_reads or ReadSet(), {}):
                raise LocalBusy(row, released)

    def hold(self, member: Member) -> None:
        if member.local_reads or member.local_writes:
            self._holders[member] = Outcome()

    def release(self, member: Member) -> None:
        if (released := self._holders.pop(member, None)) is not None:
            released.decide()

    async def prepare(
        self, database: str, members: Sequence[Member], committer: int, number: int
    ) -> None:
        """Make durable what a batch has read locally, and its intent. Raises SomaError."""
        for ticket in {member.outcome.local_ticket for member in members} - {DURABLE}:
            await self._local.wait_durable(ticket)
        if number and (rows := encode_writes(_merged(members))):
            intent = self._intent(database, [committer, number, rows])
            await self._local.wait_durable(self._commit(intent))

    async def finish(self, database: str, members: Sequence[Member]) -> None:
        """Apply the local writes of a committed batch. Raises SomaError, and can be repeated."""
        if writes := _merged(members):
            is_durable = any(table.durable for table in writes)
            done = self._intent(database, None) if is_durable else {}
            ticket = self._commit({**writes, **done})
            self.applied += 1
            await self._local.wait_durable(ticket)

    def recover(self, fence: Callable[[str, int, int], bool]) -> None:
        """Finish or drop the previous process's intents. `fence` tells if a batch was applied."""
        if self._intents is None:
            return
        for key, entry in self._local.hints().scan(self._intents):
            committer, number, rows = entry.value
            database = key.removeprefix(_KEY) or FIRST
            is_applied = fence(database, committer, number)
            writes = decode_writes(rows, self._local.known) if is_applied else {}
            self._local.flush(self._commit({**writes, **self._intent(database, None)}))

    def _intent(self, database: str, value: list[Any] | None) -> Writes:
        assert self._intents is not None
        pending = TableWrites()
        key = _KEY if database == FIRST else _KEY + database
        pending.put(key, None if value is None else TableEntry(value))
        return {self._intents: pending}

    def _commit(self, writes: Writes) -> int:
        return self._local.commit(LocalCommit(self._local.hints(), writes))


def _merged(members: Sequence[Member]) -> Writes:
    merged: dict[Table, TableWrites] = {}
    for member in members:
        for table, pending in member.local_writes.items():
            merged.setdefault(table, TableWrites()).data.update(pending.data)
    return merged


def _overlap(writes: Writes, reads: ReadSet, others: Writes) -> Iterator[tuple[Table, Key]]:
    """Yield the rows of `writes` that `reads` cover, or that `others` write too."""
    ranged = {*reads.shapes, *(*part.tables for part in reads.parts)}
    for table, pending in writes.items():
        other = others.get(table)
        is_whole = table in ranged or (other is not None and table.log)
        for key in pending.data:
            if is_whole or (table, key) in reads.keys or (other is not None and key in other.data):
                yield table, key
