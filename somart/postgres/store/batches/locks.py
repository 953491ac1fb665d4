"""The advisory locks that keep what a batch has validated true until it commits. No I/O.

* A row is locked shared by its readers, and exclusively by its writer.
* The reader of a range locks its rows, and exclusively the longest *prefix* of its positions: the
  columns that it fixes, or the first word of its keys. A write locks all prefixes of the positions
  that it adds, shared. It also locks the empty prefix if it removes one, which protects counts.
* A table is locked shared with any of these, and exclusively in place of them.

Writers that lock no prefixes, such as manual SQL, are kept out by the view `soma.gate`.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import accumulate
from zlib import crc32

from ....core.base import limits
from ....core.storage.index_keys import FAILED, successor
from ....core.storage.index_ranges import IndexRange
from ....core.storage.indexes import Index
from ....core.storage.rows import Key
from ..cached.ranges import RangeRead, Request
from ..cached.write_log import IndexChanges, WriteLog
from ..connections.connection import Array, bigints, bools, byteas
from ..layout.schema import PLANS
from ..layout.table import PostgresTable, RowId

_TURN, _TABLE, _KEY, _PREFIX = (0x534F << 48 | kind << 46 for kind in range(4))
"""The ranges of advisory locks, which are taken in ascending order."""

_WORD = re.compile(rb"[\0-/]*+[^\0-/]++(?=[\0-/])")
"""The start of a key up to a separator, such as `/` or the space that ends a tuple's component."""

LOCKING = rf"""
-- Readers that lock prefixes take its lock in one mode, and writers that do not in another. Each
-- mode excludes only the other. It is a transaction's last lock.
create or replace view soma.gate as select;

create or replace function soma.on_write() returns trigger language plpgsql as $$
begin
    -- No range has reserved keys, and the recovery of prepared transactions must not wait here.
    if substr(coalesce(new.key, old.key), 1, 2) <> '__'
        and (tg_op <> 'DELETE' or old.expires not between 1 and soma.now())
    then
        lock table soma.gate in share mode;
    end if;
    perform soma.note_writes(array[old.table_id, new.table_id], array[old.key, new.key], '{{}}');
    return null;
end $$;

-- `ranged` are the locks of the tables whose prefixes protect reads. A marker that is new to its
-- index concerns all ranges, so its table's lock, in `marked`, becomes exclusive.
create or replace function soma.lock_batch(locks bigint[], exclusive boolean[], ranged bigint[],
    marked bigint[], markers bytea[], written int[], known bytea[], timeout text
) returns boolean language plpgsql {PLANS} as $$
declare
    whole bigint[] := '{{}}';
begin
    if cardinality(markers) > 0 then
        whole := array(select l from unnest(marked, markers) w(l, m) where (
            select true from soma.entries where entry >= m and entry < m || '\xff'::bytea
            order by entry limit 1
        ) is null);
    end if;
    if cardinality(ranged) > 0 and not soma.has_trigger() then
        whole := whole || ranged;
    end if;
    perform set_config('lock_timeout', timeout, true);
    perform case when e or l = any(whole) then pg_advisory_xact_lock(l)
        else pg_advisory_xact_lock_shared(l) end from unnest(locks, exclusive) w(l, e);
    if exists (
        select from soma.indexes where not retired and table_id = any(written) and id <> all(known)
    ) then
        lock table soma.gate in share row exclusive mode;
    elsif cardinality(ranged) > 0 then
        lock table soma.gate in row exclusive mode;
    end if;
    return true;
end $$;
"""


def turn_flag(table: PostgresTable) -> int:
    """Return the lock that says that a call has its turn at rows of a table (`turns.py`)."""
    return _TURN | table.id


def turn_lock(table: PostgresTable, key: Key | None) -> int:
    """Return the lock of a turn at a row, or with None at all rows. It follows all flags."""
    return _TURN | 1 << 32 | crc32(ascii((table.name, key)).encode())


def table_lock(table: PostgresTable | None) -> int:
    """Return a table's lock, or with None the number to which a table's id is added."""
    return _TABLE | (0 if table is None else table.id)


def prefix_of(request: Request, wanted: IndexRange | None) -> bytes | None:
    """Return the index's id and the prefix that protect a range. None: its tables must be locked.

    The server puts the states into entries, so writers cannot lock those. A narrowed range also
    depends on rows that it has skipped.
    """
    if request.is_narrowed or (wanted is not None and wanted.machine is not None):
        return None
    if request.form not in ("rows", "keys"):
        return request.index_id
    if wanted is None:
        word = _WORD.match(request.low)
        return word[0] if word and request.high <= word[0] + b"0" else b""
    prefix = b"".join(wanted.index.parts(request.low)[: wanted.fixed])
    return request.index_id + (prefix if request.high <= successor(prefix) else b"")


def _prefixes(index: Index | None, position: bytes) -> Iterable[bytes]:
    if index is not None:
        return accumulate(index.parts(position))
    return [word[0]] if (word := _WORD.match(position)) else []


class Locks:
    """The locks for some reads and writes. `modes` says of each whether it is exclusive.

    `rows` says the same of rows. Beyond `most` locks of rows and prefixes, tables are locked.
    """

    def __init__(
        self, rows: Mapping[RowId, bool], ranges: Iterable[RangeRead], log: WriteLog, most: int
    ) -> None:
        self._within: dict[PostgresTable, dict[int, bool]] = defaultdict(dict)
        self._whole = {table for table in log.by_table if table.log}  # its records need numbers
        self._ranged: set[PostgresTable] = set()
        self._markers: dict[bytes, int] = {}
        for (table, key), exclusive in rows.items():
            self._add(table, _KEY, table.encode_key(key), exclusive)
        for read in ranges:
            self._add_range(read)
        for changes in log.all_changes():
            self._add_changes(changes)
        self.modes: dict[int, bool] = {}
        for table, locks in sorted(self._within.items(), key=lambda one: len(one[1])):
            if table in self._whole or len(locks) > most:
                self._whole.add(table)
                continue
            most -= len(locks)
            self.modes[table_lock(table)] = False
            for lock, exclusive in locks.items():
                self.modes[lock] = exclusive or self.modes.get(lock, False)
        self.modes.update((table_lock(table), True) for table in self._whole)

    def _add(self, table: PostgresTable, kind: int, name: bytes, exclusive: bool) -> None:
        # Keys are numbered as in earlier releases, so similar ones of two tables often coincide.
        name = name if kind == _KEY else table.name.encode() + name
        locks, lock = self._within[table], kind | crc32(name, table.id)
        locks[lock] = exclusive or locks.get(lock, False)

    def _add_range(self, read: RangeRead) -> None:
        table = read.tables[0]
        size = len(self._within[table]) + len(read.seen)
        if read.prefix is None or size > limits.POSTGRES_KEY_LOCKS:
            self._whole.update(read.tables)
            return
        self._ranged.add(table)
        self._add(table, _PREFIX, read.prefix, True)
        for key in read.seen:
            self._add(table, _KEY, table.encode_key(key), False)

    def _add_changes(self, changes: IndexChanges) -> None:
        table, index = changes.index.table, changes.index.index
        if changes.index.machine is not None or table in self._whole:
            return
        has_failed = any(int.from_bytes(marker[1:]) & FAILED for marker in changes.markers)
        if has_failed or len(changes.by_key) > limits.POSTGRES_KEY_LOCKS:
            self._whole.add(table)
            return
        index_id = b"" if index is None else table.indexes[index].id
        self._markers.update((index_id + marker, table_lock(table)) for marker in changes.markers)
        added = (position for change in changes.by_key.values() for position in change.new)
        for prefix in {b"", *(one for position in added for one in _prefixes(index, position))}:
            self._add(table, _PREFIX, index_id + prefix, False)

    @property
    def has_markers(self) -> bool:
        """Whether the server decides if a table's lock becomes exclusive."""
        return bool(self._markers)

    def arguments(self) -> list[Array]:
        """Return the arguments of `soma.lock_batch` up to `markers`."""
        order = sorted(self.modes)
        return [
            bigints(order),
            bools([self.modes[lock] for lock in order]),
            bigints([table_lock(table) for table in self._ranged - self._whole]),
            bigints(list(self._markers.values())),
            byteas(list(self._markers)),
        ]
