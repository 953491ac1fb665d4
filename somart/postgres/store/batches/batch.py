"""Merges transactions into the arguments of one commit. No I/O.

Members take effect in their order. A read of an earlier member's write is checked here, and all
other reads by the database, against its state before the batch.
"""

import json
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from copy import copy
from itertools import chain, count
from typing import Any

from ....core.base import limits
from ....core.base.timer_ticks import operator_actions_table
from ....core.storage.interface import Busy, Conflict
from ....core.storage.rows import Key
from ....core.txn.machines.entity_state_machine import SINCE
from ....core.txn.outbox.job_outbox import OUTBOX
from ..cached.cache import Cache, observe, version_of
from ..cached.cached_read import CachedRead
from ..cached.ranges import RangeRead
from ..cached.write_log import WriteLog
from ..connections.connection import BY_INDEX, GUARD, Array, Statement, bigints, byteas, ints, texts
from ..layout.ids import Claim, IdCounter
from ..layout.index_schema import MAINTAINED
from ..layout.lock_schema import LOCKS_GROUPS
from ..layout.table import PostgresTable, RowId, Write
from .locks import Locks, table_lock
from .member import ForeignConflict, Member, Overtaken
from .range_deletions import DeletedRange

_CALL = (
    "select soma.indexed(soma.commit($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, "
    "$15, $16, $17::jsonb, $18::jsonb, $19, $20, $21, $22, $23), "
    f"$8 || $15, $9 || $16, $24, $25, $26, $27) where {MAINTAINED} and {GUARD} "
    "and not exists (select from unnest($35::bigint[]) flag "
    "where not pg_try_advisory_xact_lock_shared(flag)) "
    f"and case when {LOCKS_GROUPS} and soma.lock_batch($28, $29, $30, $31, $32, $33, $24, $34) "
    "then soma.lock_groups(false, $36, $37, $38) end"
)

IDS_TAKEN = [0]
"""The result of a commit that was not applied because one of its claims has failed."""

_WATCHED = (OUTBOX, SINCE, operator_actions_table(""))
"""The name suffixes of tables that other nodes may watch although this one does not."""


class Reads:
    """The reads of several transactions, in the form in which `soma.outdated` checks them."""

    def __init__(self) -> None:
        self.rows: dict[tuple[RowId, int], None] = {}
        self.ranges: dict[tuple[str, bytes], list[RangeRead]] = {}
        """The reads by their query and the digest of their result."""
        self._guessers: dict[tuple[RowId, int], list[RangeRead]] = {}
        self._assumed: set[RowId] = set()

    def add(self, member: Member, earlier: WriteLog) -> None:
        """Add what must be stored for a member's reads to hold after some earlier writes."""
        self._assumed.update(member.assumed)
        for seen in member.reads.items():
            if seen[0] not in earlier.last:
                self.rows[seen] = None
        for read in member.ranges:
            if not isinstance(read, CachedRead):
                self.ranges.setdefault((read.query, read.digest()), []).append(read)
                continue
            for check in read.checks(earlier):
                self.ranges.setdefault(check, []).append(read)
            for guess in read.guesses(earlier):
                self.rows[guess] = None
                self._guessers.setdefault(guess, []).append(read)

    def row_columns(self) -> list[Array]:
        return [
            ints([row[0].id for row, _ in self.rows]),
            byteas([row[0].encode_key(row[1]) for row, _ in self.rows]),
            bigints([version for _, version in self.rows]),
        ]

    def arguments(self) -> list[Array]:
        return [
            *self.row_columns(),
            texts([query for query, _ in self.ranges]),
            byteas([digest for _, digest in self.ranges]),
        ]

    def outdated(self, items: Sequence[int], cache: Cache) -> Outdated:
        """Interpret the result of `soma.outdated`, and remove those reads from the cache."""
        rows, ranges, found = list(self.rows), list(self.ranges.values()), Outdated()
        for seen in (rows[n - 1] for n in items if n > 0):
            found.reads.update(dict.fromkeys(self._guessers.get(seen, ()), Conflict))
            found.reads[seen] = self._forget_row(*seen, cache)
        for read in (*ranges[-n - 1] for n in items if n < 0):
            found.reads[read] = _forget_range(read, cache)
        return found

    def _forget_row(self, row: RowId, version: int, cache: Cache) -> type[Conflict]:
        known = cache.rows.get(row)
        if known is not None and version_of(known.entry) == version:
            cache.forget(row)
            observe(row[0], True)
            known = None
        if row in self._assumed:
            cache.refute(row)
        return Conflict if row in self._assumed or (known and known.is_own) else ForeignConflict


def _forget_range(read: RangeRead, cache: Cache) -> type[Conflict]:
    if isinstance(read, CachedRead):
        if read.is_assumed:
            cache.refute((read.index.table, read.request.low))
            return Conflict
        if read.index.forget(read.covered):
            observe(read.index, True)
    return ForeignConflict


def _conflict(kind: type[Conflict], table: PostgresTable, contended: Hashable) -> Conflict:
    conflict = kind(table.name)
    if isinstance(conflict, ForeignConflict) and contended is not None:
        conflict.contended = table.name, contended
    return conflict


class Outdated:
    """The `reads` that the database has rejected, and the `versions` of failed members."""

    def __init__(self) -> None:
        self.reads: dict[tuple[RowId, int] | RangeRead, type[Conflict]] = {}
        self.versions: dict[int, Conflict] = {}

    def conflict_of(self, member: Member) -> Conflict | None:
        """Return the conflict if a member has made one of the reads, or read a lost write."""
        conflicts = list(self._conflicts(member)) if self.reads else []
        contended = (one for one in conflicts if getattr(one, "contended", None))
        return next(chain(contended, conflicts), None) or self.inherited_by(member)

    def _conflicts(self, member: Member) -> Iterator[Conflict]:
        written = {(write.table, write.key) for write in member.writes}
        for row, version in member.reads.items():
            if kind := self.reads.get((row, version)):
                yield _conflict(kind, row[0], row[1] if row in written else None)
        tables = {table for table, _ in written}
        for read in member.ranges:
            if kind := self.reads.get(read):
                table = read.tables[-1]
                yield _conflict(kind, table, read.query if table in tables else None)

    def inherited_by(self, member: Member) -> Conflict | None:
        """Return the conflict if a member has read a lost write."""
        for version in member.depends:
            if (lost := self.versions.get(version)) is not None:
                is_busy = isinstance(lost, Busy)
                return Overtaken(lost.table, member.rivalry) if is_busy else copy(lost)
        return None


class EntryWrites:
    """The arguments of `soma.write_entries`."""

    def __init__(self) -> None:
        self.cleared: list[bytes] = []
        self.owners: list[bytes] = []
        self.added: list[bytes] = []

    def add(self, index_id: bytes, key: bytes, entries: list[bytes], is_new: bool = False) -> None:
        """Replace the entries of a row in an index."""
        if not is_new:
            self.cleared.append(index_id + key)
        self.owners += [index_id + key] * len(entries)
        self.added += [index_id + entry for entry in entries]

    def arguments(self) -> list[Array]:
        return [byteas(self.cleared), byteas(self.owners), byteas(self.added)]


class RowWrites:
    """The rows that a batch stores and deletes, and the `logs` that get new records."""

    def __init__(self, writes: Mapping[PostgresTable, Mapping[Key, Write]]) -> None:
        self.stored: list[tuple[Any, ...]] = []
        self.deleted: list[tuple[int, bytes]] = []
        self.logs: list[dict[str, int]] = []
        for table, by_key in writes.items():
            # New records come last, and get their numbers. A rewritten one keeps its own.
            new = {key: x for key, x in by_key.items() if x.is_new_record} if table.log else {}
            old = {key: x for key, x in by_key.items() if key not in new} if new else by_key
            for key, write in (*old.items(), *new.items()):
                if (entry := write.entry) is None:
                    self.deleted.append((table.id, table.encode_key(key)))
                else:
                    row = entry.revision, write.kind, write.content, entry.written, entry.expires
                    self.stored.append((table.id, table.encode_key(key), *row))
            if new:
                self.logs.append(_appended(table, len(self.stored) - len(new), len(new)))

    def stored_columns(self) -> list[Array]:
        return _columns(self.stored, ints, byteas, bigints, texts, byteas, bigints, bigints)

    def deleted_columns(self) -> list[Array]:
        return _columns(self.deleted, ints, byteas)


class Batch:
    """The `members` that can commit together, and the `losers` that conflict with earlier ones."""

    def __init__(self, members: Iterable[Member], cache: Cache) -> None:
        self.members: list[Member] = []
        self.losers: list[tuple[Member, Busy]] = []
        self.reads = Reads()
        self.writes: dict[PostgresTable, dict[Key, Write]] = {}
        self.deleted_ranges: list[DeletedRange] = []
        self.claims: dict[IdCounter, Claim] = {}
        self.log = WriteLog(cache)
        for member in members:
            if (conflict := self._conflict(member)) is None:
                self._add(member)
            else:
                self.losers.append((member, conflict))

    def _conflict(self, member: Member) -> Busy | None:
        for row, version in member.reads.items():
            earlier = self.log.last.get(row)
            if earlier is not None and version_of(earlier.entry) != version:
                return member.row_conflict(row)
        return member.range_conflict(self.log, CachedRead.agrees_with) if self.writes else None

    def _add(self, member: Member) -> None:
        assert not self.deleted_ranges, "no later read could be checked against those deletions"
        self.deleted_ranges += member.deleted_ranges
        self.members.append(member)
        self.reads.add(member, self.log)
        self.log.extend(member.writes)
        for write in member.writes:
            self.writes.setdefault(write.table, {})[write.key] = write
        member.merge_claims_into(self.claims)

    @property
    def has_effects(self) -> bool:
        """Whether the database has anything to store."""
        if self.writes or self.claims:
            return True
        return any(member.uses or member.events for member in self.members)

    @property
    def cleared_tables(self) -> set[PostgresTable]:
        """The tables in which it deletes more rows than `writes` has."""
        return {deleted.table for deleted in self.deleted_ranges}

    @property
    def size(self) -> int:
        """The number of rows that it reads and writes, and of their index entries."""
        ranges = sum(read.size for read, *_ in self.reads.ranges.values())
        written = sum(1 + write.entry_count for write in self.log.last.values())
        return ranges + len(self.reads.rows) + written

    def locks(self, most: int) -> Locks:
        """Return its locks, of which at `most` so many are of rows and prefixes."""
        rows = dict.fromkeys((row for row, _ in self.reads.rows), False)
        for writes in self.writes.values():
            rows.update((row, False) for write in writes.values() for row in write.state_rows())
        rows.update((row, True) for member in self.members for row in member.uses)
        rows.update(((t, key), True) for t, keys in self.writes.items() for key in keys)
        ranges = (*member.ranges for member in self.members)
        locks = Locks(rows, ranges, self.log, most, self.cleared_tables)
        if self.claims:  # `end_stalled_sessions` finds a session only by its advisory locks
            locks.modes[table_lock(None)] = False
        return locks

    @property
    def seconds(self) -> float:
        """How long the server may take for it."""
        return limits.POSTGRES_SECONDS + self.size / limits.POSTGRES_ROWS_PER_SECOND

    def call(
        self, committer: int, number: int, locks: Locks, seconds: float, flags: Sequence[int] = ()
    ) -> list[Statement]:
        """Return the call of `soma.commit`, and then the statements that delete ranges.

        The call waits for each lock for some `seconds`. It does nothing and has no result if one of
        the `flags` of turns is taken.
        """
        rows = RowWrites(self.writes)
        arguments = (
            committer,
            number,
            *self.reads.arguments(),
            *rows.stored_columns(),
            *rows.deleted_columns(),
            json.dumps(rows.logs),
            self._ranks(),
            *self.feed_row(),
            *self.claim_columns(),
            byteas(self.index_ids()),
            *self.entries().arguments(),
            *locks.arguments(),
            ints([table.id for table in self.writes]),
            lock_timeout(seconds),
            bigints(flags),
            *locks.group_arguments(),
        )
        statements = [Statement(_CALL, arguments)]
        for deleted in self.deleted_ranges:
            statements += BY_INDEX, deleted.statement(committer, number)
        return statements

    def index_ids(self) -> list[bytes]:
        """Return the ids of the indexes that it maintains, in ascending order."""
        return sorted([stored.id for table in self.writes for stored in table.indexes.values()])

    def entries(self) -> EntryWrites:
        """Return its changes of index entries."""
        entries = EntryWrites()
        for table, writes in self.writes.items():
            for index, stored in table.indexes.items():
                for key, write in writes.items():
                    old = (first := self.log.first[table, key]).replaced
                    # A pending row that is written all the time would outrun each repair.
                    if stored.has_pending or not index.is_unaffected(old, write.entry):
                        is_new = first.has_read and old is None
                        entries.add(stored.id, table.encode_key(key), write.entries(index), is_new)
        return entries

    def claim_columns(self) -> list[Array]:
        """Return the counters, bounds and last ids, in the order in which all nodes lock them."""
        claims = sorted([(counter.name, *claim) for counter, claim in self.claims.items()])
        return _columns(claims, texts, bigints, bigints)

    def _ranks(self) -> str | None:
        """Return how rows move in their eviction orders: to the end, and by how many uses."""
        transitions: dict[RowId, dict[str, Any]] = {}
        sort_keys = count()

        def move(row: RowId, reset: bool, uses: int) -> None:
            if reset or row not in transitions:
                key = f"\\x{row[0].encode_key(row[1]).hex()}"
                transitions[row] = {"t": row[0].id, "key": key, "place": next(sort_keys), "uses": 0}
                transitions[row]["reset"] = reset
            transitions[row]["uses"] += uses

        for member in self.members:
            for row in member.uses:
                move(row, row[0].rules.evict == "lru", int(row[0].rules.evict == "lfu"))
            for write in member.writes:
                policy = write.table.rules.evict
                if policy is not None and write.entry is not None and not write.table.log:
                    move((write.table, write.key), policy == "lru" or write.existed is False, 0)
        return json.dumps(list(transitions.values())) if transitions else None

    def feed_row(self) -> tuple[bytes | None, bytes | None]:
        """Return its changed keys and its events, or None for what it does not have."""
        changes: dict[str, list[Key | None]] = {}
        for table, writes in self.writes.items():
            if table.listeners or table.name.endswith(_WATCHED):
                has_many = len(writes) > limits.POSTGRES_FEED_ROWS or table in self.cleared_tables
                changes[table.name] = [None] if has_many else list(writes)
        events = ",".join([*member.events for member in self.members])
        return (
            json.dumps(changes).encode() if changes else None,
            f"[{events}]".encode("utf-8", "surrogatepass") if events else None,
        )


def lock_timeout(seconds: float) -> str:
    """Return a value of the setting `lock_timeout`."""
    return f"{round(1000 * seconds)}ms"


def notify_changes(batch: Batch) -> None:
    """Tell this node's listeners about its own committed batch."""
    for table, writes in batch.writes.items():
        if table.listeners:
            for key in writes:
                table.notify(key)
    for deleted in batch.deleted_ranges:
        if deleted.table.listeners:
            for key in deleted.keys:
                deleted.table.notify(key)


def _appended(table: PostgresTable, first: int, number: int) -> dict[str, int]:
    """Describe the new records of a log, which follow `first` other rows in the arguments."""
    return {"t": table.id, "first": first, "count": number}


def _columns(rows: Sequence[tuple[Any, ...]], *types: Callable[[Any], Array]) -> list[Array]:
    columns = zip(*rows, strict=True) if rows else [()] * len(types)
    return [pack(column) for pack, column in zip(types, columns, strict=True)]
