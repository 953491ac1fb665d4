"""Merges transactions into the arguments of one call of `soma.commit`. No I/O.

Members take effect in their order. A read of an earlier member's write is checked here, and all
other reads by the database, against its state before the batch.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import count
from typing import Any
from zlib import crc32

from ...base import limits
from ...base.timer_ticks import operator_actions_table
from ...storage.interface import Busy, Conflict
from ...storage.rows import Key
from ...txn.entity_state_machine import SINCE
from ...txn.job_outbox import OUTBOX
from .cache import RowId, version_of
from .connection import GUARD, Array, Statement, bigints, bools, byteas, ints, texts
from .index_schema import MAINTAINED
from .legacy_layout import array_literal
from .member import ForeignConflict, Member
from .ranges import RangeRead
from .table import PostgresTable, Write

_CALL = (
    "select soma.indexed(soma.commit($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, "
    "$15, $16, $17, $18, $19, $20, $21, $22, $23::jsonb, $24::jsonb, $25, $26), "
    f"$12 || $21, $13 || $22, $27, $28, $29, $30) where {MAINTAINED} and {GUARD}"
)

_WATCHED = (OUTBOX, SINCE, operator_actions_table(""))
"""The name suffixes of tables that other nodes may watch although this one does not."""

_TURN, _TABLE, _KEY = (0x534F << 48 | kind << 46 for kind in range(3))
"""The ranges of advisory locks, which are taken in ascending order. A turn is taken before a
handler runs, and only prevents conflicts. A table is locked exclusively to protect a range of it,
and otherwise shared.
"""


def turn_lock(table: PostgresTable) -> int:
    return _TURN | table.id


def table_lock(table: PostgresTable | None) -> int:
    """Return a table's lock, or with None the number to which a table's id is added."""
    return _TABLE | (0 if table is None else table.id)


def lock_arguments(locks: Mapping[int, bool]) -> list[Array]:
    """Return locks in the order in which they are taken, and which of them are exclusive."""
    order = sorted(locks)
    return [bigints(order), bools([locks[lock] for lock in order])]


class Reads:
    """The reads of several transactions, in the form in which `soma.outdated` checks them."""

    def __init__(self) -> None:
        self.rows: dict[tuple[RowId, int], None] = {}
        self.ranges: dict[tuple[str, bytes], list[RangeRead]] = {}
        """The reads by their query and the digest of their result."""

    def add_ranges(self, reads: Iterable[RangeRead]) -> None:
        for read in reads:
            self.ranges.setdefault((read.query, read.digest()), []).append(read)

    def arguments(self) -> list[Any]:
        return [
            ints([row[0].id for row, _ in self.rows]),
            byteas([row[0].encode_key(row[1]) for row, _ in self.rows]),
            bigints([version for _, version in self.rows]),
            texts([query for query, _ in self.ranges]),
            byteas([digest for _, digest in self.ranges]),
        ]

    def outdated(self, items: Sequence[int]) -> Outdated:
        """Interpret the result of `soma.outdated`."""
        rows, ranges = list(self.rows), list(self.ranges.values())
        lost = {read for n in items if n < 0 for read in ranges[-n - 1]}
        return Outdated({rows[n - 1] for n in items if n > 0}, lost)


class Outdated:
    """The reads that the database has found to be outdated. Other nodes wrote `foreign` rows."""

    def __init__(self, rows: set[tuple[RowId, int]], ranges: set[RangeRead]) -> None:
        self.rows = rows
        self.foreign: set[RowId] = set()
        self._ranges = ranges

    def conflict_of(self, member: Member) -> Conflict | None:
        """Return the conflict if one of the reads is the member's."""
        for read in member.reads.items():
            if read in self.rows:
                return (ForeignConflict if read[0] in self.foreign else Conflict)(read[0][0].name)
        lost = next((read for read in member.ranges if read in self._ranges), None)
        return None if lost is None else Conflict(lost.tables[-1].name)


class EntryWrites:
    """The arguments of `soma.write_entries`."""

    def __init__(self) -> None:
        self._cleared: list[bytes] = []
        self._owners: list[bytes] = []
        self._added: list[bytes] = []

    def add(self, index_id: bytes, key: bytes, entries: list[bytes], is_new: bool = False) -> None:
        """Replace the entries of a row in an index."""
        if not is_new:
            self._cleared.append(index_id + key)
        self._owners += [index_id + key] * len(entries)
        self._added += [index_id + entry for entry in entries]

    def arguments(self) -> list[Array]:
        return [byteas(self._cleared), byteas(self._owners), byteas(self._added)]


class Batch:
    """The `members` that can commit together, and the `losers` that conflict with earlier ones."""

    def __init__(self, members: Iterable[Member]) -> None:
        self.members: list[Member] = []
        self.losers: list[tuple[Member, Busy]] = []
        self.reads = Reads()
        self.writes: dict[PostgresTable, dict[Key, Write]] = {}
        self._all_writes: dict[PostgresTable, list[Write]] = {}
        for member in members:
            if (conflict := self._conflict(member)) is None:
                self._add(member)
            else:
                self.losers.append((member, conflict))

    def _writes_to(self, table: PostgresTable) -> Iterator[Write]:
        """Yield all writes, since an overwritten one may have inserted or deleted its key."""
        return iter(self._all_writes.get(table, ()))

    def _conflict(self, member: Member) -> Busy | None:
        for (table, key), version in member.reads.items():
            earlier = self.writes[table].get(key) if table in self.writes else None
            if earlier is not None and version_of(earlier.entry) != version:
                return Busy(table.name, (table, key))
        return member.range_conflict(self._writes_to) if self.writes else None

    def _add(self, member: Member) -> None:
        self.members.append(member)
        for read in member.reads.items():
            if read[0][1] not in self.writes.get(read[0][0], ()):
                self.reads.rows[read] = None
        self.reads.add_ranges(member.ranges)
        for write in member.writes:
            self.writes.setdefault(write.table, {})[write.key] = write
            self._all_writes.setdefault(write.table, []).append(write)

    @property
    def has_effects(self) -> bool:
        """Whether the database has anything to store."""
        return bool(self.writes) or any(one.uses or one.events for one in self.members)

    @property
    def size(self) -> int:
        """The number of rows that it reads and writes, with an entry for each index."""
        ranges = sum(read.size for read, *_ in self.reads.ranges.values())
        written = sum(len(keys) * (1 + len(table.indexes)) for table, keys in self.writes.items())
        return ranges + len(self.reads.rows) + written

    def locks(self, has_turn: bool, key_locks: int) -> dict[int, bool]:
        """Return whether each of its locks is exclusive. At most `key_locks` are of keys."""
        rows = dict.fromkeys((row for row, _ in self.reads.rows), False)
        for writes in self.writes.values():
            rows.update((row, False) for write in writes.values() for row in write.state_rows())
        rows.update((row, True) for member in self.members for row in member.uses)
        rows.update(((t, key), True) for t, keys in self.writes.items() for key in keys)
        sizes = Counter(table for table, _ in rows)
        whole = {table for read, *_ in self.reads.ranges.values() for table in read.tables}
        whole.update(table for table in self.writes if table.log)  # its records need numbers
        for table, size in reversed(sizes.most_common()):
            if table in whole or size > key_locks:
                whole.add(table)
            else:
                key_locks -= size
        locks = {} if has_turn else {turn_lock(table): False for table in self.writes}
        locks.update((table_lock(table), table in whole) for table in (*sizes, *whole))
        for (table, key), exclusive in rows.items():
            if table not in whole:
                lock = _KEY | crc32(table.encode_key(key), table.id)
                locks[lock] = exclusive or locks.get(lock, False)
        return locks

    @property
    def seconds(self) -> float:
        """How long the server may take for it."""
        return limits.POSTGRES_SECONDS + self.size / limits.POSTGRES_ROWS_PER_SECOND

    def call(self, committer: int, number: int, locks: Mapping[int, bool]) -> Statement:
        """Return the call of `soma.commit`."""
        arguments = *lock_arguments(locks), *self.reads.arguments(), *self._effects()
        return Statement(
            _CALL, (committer, number, *arguments, *_encode_feed(self), *self._entries())
        )

    def _entries(self) -> list[Array]:
        """Return the indexes that it maintains, and the arguments of `soma.write_entries`."""
        known, found = [], EntryWrites()
        for table, writes in self._all_writes.items():
            first = {write.key: write for write in reversed(writes)} if table.indexes else {}
            for index, stored in table.indexes.items():
                known.append(stored.id)
                for key, write in self.writes[table].items():
                    old = first[key].replaced
                    if not index.is_unaffected(old, write.entry):
                        is_new = first[key].has_read and old is None
                        found.add(stored.id, table.encode_key(key), write.entries(index), is_new)
        return [byteas(known), *found.arguments()]

    def _effects(self) -> list[Any]:
        """Return the arguments from `layout_tables` to `ranks`."""
        stored: list[tuple[Any, ...]] = []
        deleted: list[tuple[int, bytes]] = []
        logs = []
        for table, writes in self.writes.items():
            first, layout = len(stored), table.layout
            for key, write in writes.items():
                if (entry := write.entry) is None:
                    deleted.append((table.id, table.encode_key(key)))
                    continue
                shape, sort_keys = layout.index_row(key, entry)
                row = entry.revision, write.kind, write.content, entry.written, entry.expires
                stored.append(
                    (table.id, table.encode_key(key), *row, shape, array_literal(sort_keys))
                )
            if table.log and len(stored) > first:
                logs.append(_appended(table, first, len(stored) - first))
        return [
            ints([table.id for table in self.writes]),
            ints([table.layout.number for table in self.writes]),
            *_columns(
                stored, ints, byteas, bigints, texts, byteas, bigints, bigints, byteas, texts
            ),
            *_columns(deleted, ints, byteas),
            json.dumps(logs),
            self._ranks(),
        ]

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


def _encode_feed(batch: Batch) -> tuple[bytes | None, bytes | None]:
    """Return a batch's changed keys and its events, or None for what it does not have."""
    changes = {
        table.name: list(writes) if len(writes) <= limits.POSTGRES_FEED_ROWS else [None]
        for table, writes in batch.writes.items()
        if table.listeners or table.name.endswith(_WATCHED)
    }
    events = ",".join([event for member in batch.members for event in member.events])
    return (
        json.dumps(changes).encode() if changes else None,
        f"[{events}]".encode("utf-8", "surrogatepass") if events else None,
    )


def notify_changes(batch: Batch) -> None:
    """Tell this node's listeners about its own committed batch."""
    for table, writes in batch.writes.items():
        for key in writes if table.listeners else ():
            table.notify(key)


def _appended(table: PostgresTable, first: int, number: int) -> dict[str, int | None]:
    """Describe the new records of a log, which follow `first` other rows in the arguments."""
    return {"t": table.id, "first": first, "count": number, "keep": table.rules.keep_newest}


def _columns(rows: Sequence[tuple[Any, ...]], *types: Callable[[Any], Array]) -> list[Array]:
    columns = zip(*rows, strict=True) if rows else [()] * len(types)
    return [pack(column) for pack, column in zip(types, columns, strict=True)]


def take_batch(queue: list[Member]) -> list[Member]:
    """Remove and return the first members, up to a size that keeps locks and messages small."""
    size = 0
    for number, member in enumerate(queue):
        size += sum(len(write.content) + 512 for write in member.writes)
        if number and size > limits.POSTGRES_BATCH_BYTES:
            break
    else:
        number = len(queue)
    taken, queue[:number] = queue[:number], []
    return taken
