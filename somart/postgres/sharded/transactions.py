"""Turns a finished run into one member for each database that it has used, and submits them."""

from collections import defaultdict

from ...core.backends.sqlite.engine import LocalCommit
from ...core.base import limits
from ...core.errors import SomaError
from ...core.storage.interface import Busy, Commit, Conflict
from ..store.administration.catalog import PLACEMENT
from ..store.batches.member import Member, Outcome
from ..store.batches.size_limit import SizeMeter
from ..store.layout.table import Write
from ..store.receipts import add_receipt
from ..store.transactions import (
    EncodedChanges,
    add_node_effects,
    check_member,
    divide_writes,
    may_be_torn,
    member_of,
)
from .layout import in_order
from .statement_reader import ShardStatementReader
from .table import ShardedTable
lazy from .databases import Databases
lazy from .reader import ShardedNodeTable, ShardedReader


class ShardedTransactions:
    """The commit methods of `Store`. `commits` counts those that wrote to a database."""

    def __init__(self, databases: Databases) -> None:
        self._databases = databases
        self._node = databases.node
        self.commits = self.cross_shard_commits = 0

    def commit(self, transaction: Commit[ShardedNodeTable, ShardedReader], /) -> int:
        """See `Store.commit`."""
        node = self._node
        reader = transaction.base
        if (outage := reader.outage) is not None:
            raise outage
        stored, local_writes = divide_writes(reader.own, transaction.writes, ShardedTable)
        version, meter = node.new_version(), SizeMeter(node.size_limit, transaction)
        encoded: dict[str, EncodedChanges] = defaultdict(lambda: EncodedChanges(version, meter))
        for table, pending in stored:
            for name, changes in reader.route(table, pending).items():
                encoded[name].add(reader.part(name), table.parts[name], changes)
        writes = {name: changes.writes for name, changes in encoded.items()}
        has_writes = any(writes.values())
        if not (has_writes or local_writes or any(part.uses for part in reader.parts.values())):
            return self.confirm(reader)
        if isinstance(reader, ShardStatementReader):  # it has recorded no reads
            reader.abandon()
        members = self._members(reader, node.check_local(reader.local, local_writes), writes)
        if not members:
            return node.local.commit(LocalCommit(reader.local, local_writes))
        for name, member in members.items():
            encoded[name].pass_to(member)
        add_node_effects(node, [*members.values()][-1], transaction, local_writes, has_writes)
        add_receipt(self._databases.get(decider := [*members][-1]), members[decider])
        outcome = self._submit(reader, members)
        if has_writes:
            outcome.when_done(lambda: self._count(outcome, len(members)))
        return node.ticket(outcome)

    def _count(self, outcome: Outcome, databases: int) -> None:
        if outcome.failure is None:
            self.commits += 1
            self.cross_shard_commits += databases > 1

    def _members(
        self, reader: ShardedReader, local_ticket: int, writes: dict[str, list[Write]]
    ) -> dict[str, Member]:
        """Return the members in the order of their databases. The last has the local reads."""
        members = {}
        for name in in_order((*reader.parts,)):
            part = reader.parts[name]
            if part.reads or part.ranges or part.uses or writes.get(name):
                members[name] = member_of(part, local_ticket)
        self._move_reference_reads(reader, members)
        for member in [*members.values()][:-1]:
            member.local_reads = None
        return members

    def _move_reference_reads(self, reader: ShardedReader, members: dict[str, Member]) -> None:
        """Let another database validate what was read only from the copies in `reader.home`."""
        holders = [name for name in members if name in reader.placement.current.databases]
        if reader.home not in members or reader.home in reader.anchors or len(holders) < 2:
            return
        moved = members.pop(reader.home)
        if moved.ranges:  # their SQL is for that database, but the rerun knows where to read
            raise Busy(moved.ranges[0].tables[0].name, None)
        name = next(name for name in holders if name != reader.home)
        tables = self._databases.shards[name].tables
        for (table, key), version in moved.reads.items():
            members[name].reads[tables[table.name], key] = version

    def _submit(self, reader: ShardedReader, members: dict[str, Member]) -> Outcome:
        databases = self._databases
        first = [
            name
            for name, member in members.items()
            if check_member(databases.get(name), reader.parts[name], member)
        ]
        databases.guard(members, reader.placement)
        return databases.submit(members, first)

    def confirm(self, reader: ShardedReader) -> int:
        """See `Store.confirm`. Hints are not confirmed by the databases."""
        node = self._node
        if (outage := reader.outage) is not None:
            return node.failed_ticket(outage)
        if isinstance(reader, ShardStatementReader):
            reader.statement.confirm(may_be_torn(node, reader.statement))
        local_ticket = node.check_local(reader.local, {})
        if reader.plan is None or self._is_snapshot(reader):
            return local_ticket
        members = self._members(reader, local_ticket, {})
        try:
            return node.ticket(self._validate(reader, members)) if members else local_ticket
        except SomaError as error:
            return node.failed_ticket(error)

    def _is_snapshot(self, reader: ShardedReader) -> bool:
        """Return whether a run has read one snapshot. Raises Conflict for an old placement."""
        parts = reader.parts.values()
        if any(not part.guards or may_be_torn(self._node, part) for part in parts):
            return False
        for part in parts:
            if any(one.revision != reader.placement.number for one in part.guard_entries()):
                raise Conflict(PLACEMENT)
        return True

    def _validate(self, reader: ShardedReader, members: dict[str, Member]) -> Outcome:
        databases = self._databases
        assert reader.plan is not None
        if sum(member.rows_read for member in members.values()) > limits.POSTGRES_SNAPSHOT_ROWS:
            for name in members:
                databases.get(name).admission.note_large(reader.plan)
        is_alone = len(reader.placement.members) == 1
        has_ranges = any(member.ranges for member in members.values())
        has_speculated = any(part.is_queued for part in reader.parts.values())
        if has_speculated or not (is_alone or has_ranges):
            return self._submit(reader, members)
        databases.guard(members, reader.placement)
        if is_alone:  # no commit is ever half visible, so this needs no locks
            return databases.first.admission.validate(reader.plan, *members.values())
        return _as_loss(databases.submit(members))


def _as_loss(outcome: Outcome) -> Outcome:
    """Return the outcome with a plain Conflict for Busy, so that the rerun gets a snapshot."""
    found = Outcome(outcome.local_ticket)

    def decide() -> None:
        failure = outcome.failure
        found.decide(Conflict(failure.table) if isinstance(failure, Busy) else failure)

    outcome.when_done(decide)
    return found
