"""Turns finished runs into members of batches, and hands out the tickets for their outcomes."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from random import Random, SystemRandom

from ...base import limits
from ...errors import SomaError
from ...storage.interface import DURABLE, Busy, Commit, RunPlan
from ...storage.rows import TableEntry
from ...storage.table_writes import TableWrites
from ...values.numbers import I64_MAX
from ..intents import Writes
from ..sqlite.engine import LocalCommit, StandaloneEngine
from ..tables.read_set import ReadSet
from ..tables.reader import TableReader
from .admission import Admission, Grant
from .cache import Cache, version_of
from .committer import Committer
from .feed import encode_event
from .fetcher import Fetch, Fetcher
from .local_writes import LocalWrites
from .member import NEW_RECORDS, Member, Outcome, RangeBusy, Write
from .reader import PostgresReader
from .table import PostgresTable


class Transactions:
    """The transaction methods of `Store`. Negative tickets are the database's, others local."""

    def __init__(
        self,
        local: StandaloneEngine,
        local_writes: LocalWrites,
        cache: Cache,
        fetcher: Fetcher,
        committer: Committer,
        admission: Admission,
    ) -> None:
        self._local = local
        self._local_writes = local_writes
        self._cache = cache
        self._fetcher = fetcher
        self._committer = committer
        self._admission = admission
        self._outcomes: dict[int, Outcome] = {}
        self._tickets = count(-1, -1)
        self._versions = Random(SystemRandom().getrandbits(128))

    def hints(self) -> PostgresReader:
        """See `Store.hints`."""
        reader = PostgresReader(self._fetcher)
        reader.local = self._local.hints()
        return reader

    def begin(self, plan: RunPlan) -> PostgresReader:
        """See `Store.begin`."""
        reader = self._admission.reader_for(plan)
        reader.local = TableReader(self._local.clock, ReadSet())
        return reader

    # --- commits ----------------------------------------------------------------------------------

    def commit(self, transaction: Commit, /) -> int:
        """See `Store.commit`."""
        reader: PostgresReader = transaction.base
        if reader.outage is not None:
            raise reader.outage
        version = self._versions.getrandbits(63) or 1
        writes: list[Write] = []
        local_writes = {}
        for table, pending in transaction.writes.items():
            if not table.remote:
                local_writes[table] = pending
            elif table.ids is None:
                writes += self._writes_of(reader, table, pending, version)
            elif last := pending.data.get("next_id"):
                table.ids.put_back(reader.ids.pop(table, []), last.value)
        reader.put_back_ids()
        if not (writes or reader.uses or local_writes):
            return self.confirm(reader)
        local_ticket = self._check_local(reader, local_writes)
        if not (writes or reader.uses or reader.reads or reader.ranges):
            return self._local.commit(LocalCommit(reader.local, local_writes))
        member = self._member(reader, local_ticket)
        member.writes, member.version = writes, version
        member.uses, member.local_writes = reader.uses, local_writes
        if local_writes:  # reject now what could not be stored once the database has committed
            self._local.changes(LocalCommit(reader.local, local_writes))
        if writes and transaction.events:
            member.events = [encode_event(event) for event in transaction.events]
            transaction.events_replicated = True
        return self._enqueue(reader, member)

    def _writes_of(
        self, reader: PostgresReader, table: PostgresTable, pending: TableWrites, version: int
    ) -> list[Write]:
        found = []
        for key, entry in pending.data.items():
            existed = None
            if (table, key) in reader.reads:
                existed = reader.get(table, key) is not None
            if entry is not None:
                entry = TableEntry(entry.value, entry.written, min(entry.expires, I64_MAX), version)
            elif table.log and key >= NEW_RECORDS:  # evicted by the transaction that added it
                continue
            found.append(Write(table, key, entry, existed))
        return found

    def _check_local(self, reader: PostgresReader, writes: Writes) -> int:
        """Validate the use of local tables, and return the ticket of what was read from them."""
        if (reads := reader.local.reads) or writes:
            self._local_writes.check(reads or ReadSet(), writes)
        return self._local.confirm(reader.local)

    def _member(self, reader: PostgresReader, local_ticket: int) -> Member:
        reads = {row: version_of(entry) for row, entry in reader.reads.items()}
        member = Member(reads, list(reader.ranges.values()), Outcome(local_ticket))
        member.local_reads = reader.local.reads
        return member

    def _enqueue(self, reader: PostgresReader, member: Member) -> int:
        """Queue a member, unless this node already knows that it would be rejected."""
        plan = reader.plan
        grant: Grant | None = None if plan is None else plan.admission
        is_alone = grant is not None and grant.is_alone
        if plan and member.writes and (table := self._admission.awaited_turn(plan)):
            raise Busy(table.name, None)
        if not is_alone:
            if (conflict := self._outdated_row(member)) is not None:
                if plan and grant and plan.memory_only and type(conflict) is Busy:
                    grant.stays, conflict.row = True, None  # it need not queue for the row
                raise conflict
            if conflict := member.range_conflict(lambda table: iter(table.pending.values())):
                raise conflict
        self._committer.add(member, first=is_alone)
        return self._ticket(member.outcome)

    def _outdated_row(self, member: Member) -> Busy | None:
        cached = self._cache.rows
        for row, version in member.reads.items():
            latest = row[0].pending.get(row[1]) or cached.get(row)
            if latest is not None and version_of(latest.entry) != version:
                is_listed = any(
                    row[0] in one.tables and row[1] in one.seen for one in member.ranges
                )
                return (RangeBusy if is_listed else Busy)(row[0].name, row)
        return None

    def confirm(self, reader: PostgresReader) -> int:
        """See `Store.confirm`. Hints are not confirmed by the database."""
        if reader.outage is not None:
            (failed := Outcome()).decide(reader.outage)
            return self._ticket(failed)
        plan = reader.plan
        local_ticket = self._check_local(reader, {})
        if plan is None or not (reader.reads or reader.ranges):
            return local_ticket
        has_local_reads = reader.local.has_reads
        if has_local_reads and reader.local_commits != self._local_writes.applied:
            is_consistent = False  # it may have seen only the local half of a commit
        elif reader.fetcher is not self._fetcher:
            is_consistent = True  # a snapshot
        else:
            is_consistent = [type(one) for one in reader.sources] == [Fetch]
        if is_consistent:
            return local_ticket
        member = self._member(reader, local_ticket)
        if reader.PENDING in reader.sources:
            return self._enqueue(reader, member)
        size = len(member.reads) + sum(len(read.found) for read in member.ranges)
        if size > limits.POSTGRES_SNAPSHOT_ROWS:
            self._admission.note_large(plan)
        return self._ticket(self._fetcher.validate(member))

    # --- tickets ----------------------------------------------------------------------------------

    def _ticket(self, outcome: Outcome) -> int:
        self._outcomes[ticket := next(self._tickets)] = outcome
        return ticket

    async def wait_durable(self, ticket: int, /) -> None:
        """See `Store.wait_durable`. A ticket of the database can be waited for once."""
        if ticket < DURABLE:
            outcome = self._outcomes.pop(ticket)
            await outcome.wait()
            if outcome.failure is not None:
                raise outcome.failure
            ticket = outcome.local_ticket
        if ticket != DURABLE:
            await self._local.wait_durable(ticket)

    def when_decided(self, ticket: int, tell: Callable[[], None]) -> bool:
        """See `Store.when_decided`."""
        outcome = self._outcomes.get(ticket)
        if outcome is None or outcome.done:
            return False
        outcome.when_done(tell)
        return True

    def flush(self, ticket: int = DURABLE, if_fast: bool = False) -> bool:
        """See `Store.flush`. Only an event loop can wait for the database."""
        if ticket < DURABLE and not if_fast:
            raise SomaError("a commit on PostgreSQL needs an event loop: call `invoke`, not `call`")
        return not if_fast and self._local.flush(ticket)
