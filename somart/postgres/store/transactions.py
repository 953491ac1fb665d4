"""Turns finished runs into members of batches."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from ...core.backends.intents import Writes
from ...core.backends.sqlite.engine import LocalCommit
from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.errors import UNKNOWN, SomaError
from ...core.storage.interface import Busy, Commit, Conflict
from ...core.storage.rows import TableEntry
from ...core.storage.table_writes import Changed, TableWrites
from ...core.values.numbers import I64_MAX
from .batches.member import Member, Outcome, Overtaken
from .batches.range_deletions import DeletedRange, deleted_ranges
from .batches.size_limit import SizeMeter
from .cached.cache import version_of
from .cached.cached_read import CachedRead
from .layout.ids import Claim, IdCounter
from .layout.table import NEW_RECORDS, PostgresTable, RemoteTable, Write
from .reads.fetcher import Fetch
from .reads.reader import NodeTable, PostgresReader
from .receipts import add_receipt
from .statements.reader import StatementReader
lazy from .batches.node_state import NodeState
lazy from .database import Database


class Transactions:
    """The commit methods of a `Store` on one database."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._node = database.node

    def commit(self, transaction: Commit[NodeTable, PostgresReader], /) -> int:
        """See `Store.commit`."""
        node, reader = self._node, transaction.base
        if reader.outage is not None:
            raise reader.outage
        claims = claims_of(reader, transaction.writes)
        stored, local_writes = divide_writes(reader, transaction.writes, PostgresTable)
        changes = EncodedChanges(node.new_version(), SizeMeter(node.size_limit, transaction))
        for table, pending in stored:
            changes.add(reader, table, pending.data)
        writes = changes.writes
        if not (writes or reader.uses or local_writes or claims):
            return self.confirm(reader)
        if isinstance(reader, StatementReader):  # it has recorded no reads
            reader.abandon()
        # Nothing yields from here until the member holds its local rows, so this stays true.
        local_ticket = node.check_local(reader.local, local_writes)
        if not (writes or reader.uses or reader.reads or reader.ranges or claims):
            return node.local.commit(LocalCommit(reader.local, local_writes))
        member = member_of(reader, local_ticket)
        changes.pass_to(member)
        member.claims = claims
        add_node_effects(node, member, transaction, local_writes, has_writes=bool(writes))
        add_receipt(self._database, member)
        return self._enqueue(reader, member)

    def _enqueue(self, reader: PostgresReader, member: Member) -> int:
        has_turn = check_member(self._database, reader, member)
        self._database.committer.add(member, first=has_turn)
        return self._node.ticket(member.outcome)

    def confirm(self, reader: PostgresReader) -> int:
        """See `Store.confirm`. Hints are not confirmed by the database."""
        node, database = self._node, self._database
        if reader.outage is not None:
            return node.failed_ticket(reader.outage)
        if isinstance(reader, StatementReader):
            reader.confirm(may_be_torn(node, reader))
        plan = reader.plan
        local_ticket = node.check_local(reader.local, {})
        if claims := claims_of(reader, {}):  # the run may have failed because of a wrong guess
            member = member_of(reader, local_ticket)
            member.claims = claims
            return self._enqueue(reader, member)
        if plan is None or not (reader.reads or reader.ranges):
            return local_ticket
        if may_be_torn(node, reader):
            is_consistent = False
        elif reader.fetcher is not database.fetcher:
            is_consistent = True  # a snapshot
        else:
            # A single fetch is one snapshot, taken after the call began.
            is_consistent = [type(one) for one in reader.sources] == [Fetch]
        if is_consistent:
            return local_ticket
        member = member_of(reader, local_ticket)
        if member.rows_read > limits.POSTGRES_SNAPSHOT_ROWS:
            database.admission.note_large(plan)
        if reader.is_queued:
            return self._enqueue(reader, member)
        return node.ticket(database.admission.validate(plan, member))


def claims_of(
    reader: PostgresReader, writes: Mapping[NodeTable, TableWrites]
) -> dict[IdCounter, Claim]:
    """Return a claim for each counter at which a run has guessed, even if it uses no id."""
    last_ids = _last_ids(writes)
    return {
        counter: Claim(draw.bound, last_ids.get(counter, 0))
        for counter, draw in reader.draws.items()
        if draw.bound is not None
    }


def _last_ids[T](writes: Mapping[T, TableWrites]) -> dict[IdCounter, int]:
    """Return the last id that a transaction uses of each counter."""
    return {
        table.ids: entry.value
        for table, pending in writes.items()
        if isinstance(table, PostgresTable) and table.ids is not None
        if (entry := pending.data.get("next_id"))
    }


def divide_writes[T, S: RemoteTable](
    reader: PostgresReader, writes: Mapping[T, TableWrites], kind: type[S]
) -> tuple[list[tuple[S, TableWrites]], Writes]:
    """Return the writes to remote tables of a class and to local ones, and give back unused ids."""
    stored: list[tuple[S, TableWrites]] = []
    local: dict[Table, TableWrites] = {}
    for table, pending in writes.items():
        if isinstance(table, PostgresTable) and table.ids is not None:
            continue
        if isinstance(table, kind):
            stored.append((table, pending))
        else:
            assert isinstance(table, Table)
            local[table] = pending
    last_ids = _last_ids(writes)
    for counter, draw in reader.draws.items():
        counter.put_back(draw, last_ids.get(counter, 0))
    return stored, local


class EncodedChanges:
    """The `writes` and the deleted ranges of one transaction in one database."""

    def __init__(self, version: int, meter: SizeMeter) -> None:
        self._version = version
        self._meter = meter
        self._deleted_ranges: list[DeletedRange] = []
        self.writes: list[Write] = []

    def add(self, reader: PostgresReader, table: PostgresTable, changes: Changed) -> None:
        """Add the changes of a table. Raises SomaError."""
        # The caller of a nested call can tolerate only the writes that are pending.
        is_nested = reader.plan is not None and reader.plan.nested
        if not is_nested and (ranges := deleted_ranges(reader.ranges.values(), table, changes)):
            self._deleted_ranges += ranges
            remaining = set(changes).difference(*(deleted.keys for deleted in ranges))
            # One write remains, so that the table counts as written everywhere.
            remaining.add(next(key for key in changes if key not in remaining))
            if table.rules.versioned:  # each leaves a version, which the node holds and sends
                count = len(changes) - len(remaining)
                self._meter.add(count * limits.POSTGRES_ROW_OVERHEAD, count)
            changes = {key: changes[key] for key in sorted(remaining)}
        self.writes += map(self._meter.counted, _writes_of(reader, table, changes, self._version))

    def pass_to(self, member: Member) -> None:
        member.writes, member.version = self.writes, self._version
        member.deleted_ranges = self._deleted_ranges


def _writes_of(
    reader: PostgresReader, table: PostgresTable, changes: Changed, version: int
) -> Iterator[Write]:
    """Yield the changes of a table in their stored form. Raises SomaError."""
    ranges = (read for read in reader.ranges.values() if read.tables[0] is table)
    listed = dict(*read.validated_rows() for read in ranges)
    for key, entry in changes.items():
        replaced = listed.get(key)
        existed = None if replaced is None else True
        if (table, key) in reader.reads:
            existed, replaced = reader.header(table, key) is not None, reader.reads[table, key]
        if entry is not None:
            entry = TableEntry(entry.value, entry.written, min(entry.expires, I64_MAX), version)
        elif table.log and key >= NEW_RECORDS:  # evicted by the transaction that added it
            continue
        write = Write(table, key, entry, existed)
        write.has_read, write.replaced = existed is not None, replaced
        write.version = version
        yield write


def member_of(reader: PostgresReader, local_ticket: int) -> Member:
    """Return a member with the reads of a run."""
    reads = {row: version_of(entry) for row, entry in reader.reads.items()}
    member = Member(reads, list(reader.ranges.values()), Outcome(local_ticket), uses=reader.uses)
    member.local_reads = reader.local.reads
    member.depends, member.assumed = reader.depends, reader.assumed_rows
    member.speculates = reader.pending is not None
    return member


def add_node_effects[T](
    node: NodeState,
    member: Member,
    transaction: Commit[T, Any],
    local_writes: Writes,
    has_writes: bool,
) -> None:
    """Let a member decide a transaction's local writes and events. Raises SomaError."""
    member.local_writes = local_writes
    if local_writes:  # reject now what could not be stored once the database has committed
        node.local.changes(LocalCommit(transaction.base.local, local_writes))
    if has_writes and transaction.events:
        member.events = [node.events.encode(event) for event in transaction.events]
        transaction.events_replicated = True


def commit_with_events[T, R](
    commit: Callable[[Commit[T, R]], int], database: Database, transaction: Commit[T, R], /
) -> int:
    """Commit, and if no write carries the events, let the ticket also wait for their feed row.

    The caller's next request may go to another node, and its events must not overtake these.
    """
    ticket = commit(transaction)
    if not transaction.events or transaction.events_replicated or database.feed.problem:
        return ticket
    committed = database.node.take_outcome(ticket)
    appended, result = Outcome(committed.local_ticket), Outcome(committed.local_ticket)
    events = [database.node.events.encode(event) for event in transaction.events]
    member = Member({}, (), appended, events=events)

    def append() -> None:
        if committed.failure is None:
            database.committer.add(member)
        else:
            result.decide(committed.failure)

    def finish() -> None:  # the transaction stands either way, and the hub takes unsent events
        failure = appended.failure
        is_unsent = isinstance(failure, SomaError) and failure.kind != UNKNOWN
        transaction.events_replicated = not is_unsent
        result.decide()

    appended.when_done(finish)
    if committed.done:
        append()
    else:
        committed.when_done(append)
    return database.node.ticket(result)


def may_be_torn(node: NodeState, reader: PostgresReader) -> bool:
    """Return whether a run may have seen only the local half of a commit."""
    return reader.local.has_reads and reader.local_commits != node.local_writes.applied


def check_member(database: Database, reader: PostgresReader, member: Member) -> bool:
    """Raise Conflict if this node already knows that a member would be rejected.

    Return whether it has its turn, and so goes before the node's other commits.
    """
    grant = None if reader.plan is None else database.admission.grant_of(reader.plan)
    if grant is not None and grant.turn is not None and grant.has_turn:
        grant.turn.member = member
        return True
    plan = reader.plan
    if plan is not None and reader.holder is not None:
        database.node.holds.learn(plan, member)
    if (
        plan is not None
        and member.speculates
        and not plan.nested
        and database.admission.overtakes(plan, member)
    ):
        raise Overtaken(member.writes[0].table.name, member.rivalry)
    if (conflict := _known_conflict(database, member)) is None:
        return False
    is_queued_reader = member.speculates and reader.plan is not None and reader.plan.read_only
    raise Conflict(conflict.table) if is_queued_reader else conflict  # which gets it a snapshot


def _known_conflict(database: Database, member: Member) -> Busy | None:
    cached = database.node.cache.rows
    for row, version in member.reads.items():
        latest = row[0].pending.get(row[1]) or cached.get(row)
        if latest is not None and version_of(latest.entry) != version:
            return member.row_conflict(row)
    pending = database.committer.pending
    return member.range_conflict(pending(), CachedRead.is_current) if member.ranges else None
