"""Reads of many rows: their requests, and the writes that would change their results.

A read is validated by repeating it and comparing a digest of the keys and versions.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from copy import copy
from hashlib import sha256
from typing import Any, NamedTuple, Self

from ....core.base import limits
from ....core.storage.entry_tests import EntryTest, passing
from ....core.storage.index_folds import Ranking, Total
from ....core.storage.index_questions import IndexRow, KeySetOf
from ....core.storage.index_ranges import IndexRange
from ....core.storage.indexes import (
    FIRST,
    MARKER,
    SEPARATOR,
    Index,
    flags_of,
    index_key_of,
    key_of,
    keys_of,
)
from ....core.storage.interface import KeyRange
from ....core.storage.narrowing import Intersection, Substrings
from ....core.storage.rows import Item, Key, TableEntry, is_reserved_key
from ..layout.index_schema import NO_VALUE
from ..layout.schema import VISIBLE
from ..layout.table import NEW_RECORDS, PostgresTable, RowId, Write
from .folds import fold_query
from .key_sets import decode_key_set, key_set_query, matching_query
from .narrowed_ranges import EntryQuery, Page, key_query

_PENDING, _INCOMPLETE, _STATE = b"\0", b"\xfe", b"\xff"

Decode = Callable[[RowId, tuple[Any, ...]], TableEntry]
"""Returns the entry of a row from its result of `soma.read`."""


class Request(NamedTuple):
    """A `soma.range` of an index or, without `index_id`, of a table's keys.

    Rows that have expired by `now` are left out. So are those that fail an `intersection` in its
    `index`, that fail `tests`, that lack `substrings`, or whose keys are not `among` some or
    `matching` a key set.
    """

    form: str
    table: PostgresTable
    now: int
    low: bytes = b""
    high: bytes = b"\xff"
    limit: int | None = None
    backwards: bool = False
    index_id: bytes = b""
    substrings: Substrings = ()
    index: Index | None = None  # type: ignore[assignment]
    intersection: Intersection | None = None
    among: frozenset[str] | None = None
    matching: IndexRange | None = None
    ranking: Ranking | None = None
    tests: tuple[EntryTest, ...] = ()

    @property
    def is_narrowed(self) -> bool:
        """Whether it skips rows for more than their positions, so that any write may change it."""
        has_conditions = self.tests or self.substrings or self.intersection or self.matching
        return bool(has_conditions) or self.among is not None

    def __str__(self) -> str:
        now = 0 if self.table.rules.ttl is None else self.now
        if self.is_narrowed:
            return self._narrowed_query(now)
        limit = "" if self.limit is None else min(self.limit, 1 << 62)
        return (
            rf"({self.form},{self.table.id},{now},\\x{self.low.hex()},\\x{self.high.hex()},{limit},"
            rf"{self.backwards},\\x{self.index_id.hex()},{limits.POSTGRES_PENDING_ROWS})"
        )

    def _narrowed_query(self, now: int) -> str:
        bounds = self.low, self.high, self.limit, self.backwards
        page = Page(self.table, now, *bounds, self.form == "rows", self.substrings, self.among)
        if self.matching is not None:
            return matching_query(page, self.index_id, self.matching, self.empty_range())
        if self.index is None:
            return key_query(page)
        entries = EntryQuery(page, self.index, self.intersection, self.tests)
        query = entries.count() if self.form == "count" else entries.page()
        # The empty range gives the index's markers and pending rows.
        return f"select * from soma.query('{self.empty_range()}', true) union all ({query})"

    def empty_range(self) -> str:
        """Return the query for only the markers and the pending rows of its index."""
        return str(
            Request("rows", self.table, self.now, self.low, self.low, index_id=self.index_id)
        )

    def through(self, last: bytes) -> Request:
        return self._replace(low=last) if self.backwards else self._replace(high=last + b"\0")

    def has(self, position: bytes) -> bool:
        if not self.low <= position < self.high:
            return False
        return not (self.index and self.tests) or any(passing(self.index, self.tests, [position]))

    def hides(self, row: TableEntry | None) -> bool:
        return row is not None and 0 < row.expires <= self.now


def key_request(table: PostgresTable, wanted: KeyRange, values: bool, now: int) -> Request:
    if table.log:
        # A repeated `append` draws another provisional key, so a request with one never recurs.
        if wanted.after is not None and wanted.after > NEW_RECORDS:
            wanted = wanted._replace(after=NEW_RECORDS)
        if wanted.before is not None and wanted.before >= NEW_RECORDS:
            wanted = wanted._replace(before=None)
    low = b"" if wanted.after is None else table.encode_key(wanted.after) + b"\0"
    high = b"\xff" if wanted.before is None else table.encode_key(wanted.before)
    bounds = low, high, wanted.limit, wanted.last
    form = "rows" if values else "keys"
    return Request(form, table, now, *bounds, substrings=wanted.substrings, among=wanted.among)


def digest_of(found: Sequence[tuple[bytes, int]]) -> bytes:
    """Return what `soma.outdated` computes for a result with these keys and versions."""
    parts = [sha256(key).digest() + n.to_bytes(8, signed=True) for key, n in found]
    return sha256(b"".join(parts)).digest()


class LockScope(NamedTuple):
    """What the reader of a range locks in an index or, without its id, among keys (`locks.py`).

    `prefix` is given by column. Unless it `needs_group`, it may lock its rows instead of that.
    """

    index_id: bytes
    prefix: tuple[bytes, ...] = ()
    group: bytes = b""
    needs_group: bool = False

    @property
    def name(self) -> bytes:
        """Identifies its prefix within its table."""
        return self.index_id + b"".join(self.prefix)

    def without_rows(self) -> LockScope | None:
        """Return the scope for a reader that cannot lock its rows, or None if there is no group."""
        return self._replace(needs_group=True) if self.group else None


class RangeRead:
    """A read by `query`, for `soma.query`. `tables` begin with the one that its rows belong to.

    Once it is fetched, `found` has `size` keys with their versions, `seen` the keys of its rows,
    and `entries` the rows that later lookups may use. It locks its `scope`, or else its tables.
    """

    def __init__(self, tables: tuple[PostgresTable, ...], query: str) -> None:
        self.tables = tables
        self.query = query
        self.name: Hashable = None
        """What its reader finds it by."""
        self.scope: LockScope | None = None
        self.seen: set[Key] = set()
        self.entries: dict[RowId, TableEntry | None] = {}
        self.found: list[tuple[bytes, int]] = []
        self.size, self._digest = 0, b""

    def _set_found(self, found: list[tuple[bytes, int]]) -> None:
        self.found, self.size, self._digest = found, len(found), b""

    def receive(self, rows: Sequence[tuple[Any, ...]], decode: Decode) -> None:
        """Take the result of `query`. Raises SomaError if a row is damaged."""
        self._set_found([(row[1], row[2]) for row in rows])

    @property
    def has_pending(self) -> bool:
        """Whether its result has rows that no node has indexed yet."""
        return False

    @property
    def known_keys(self) -> Collection[Key]:
        """The keys of the rows that its validation proves to be in its range."""
        return self.seen

    def validated_rows(self) -> Iterable[Item]:
        """Return the rows of its first table whose versions its validation proves."""
        return ()

    def digest(self) -> bytes:
        """Return what `soma.outdated` computes for an unchanged result."""
        self._digest = self._digest or digest_of(self.found)
        return self._digest

    def is_changed_by(self, write: Write) -> bool:
        """Return whether a write to one of `tables` may change the result."""
        return True

    def summary(self) -> RangeRead:
        """Return a read that is validated like this one, but holds none of its rows."""
        found = RangeRead(self.tables, self.query)
        found.size, found._digest = self.size, self.digest()
        found.scope = None if self.scope is None else self.scope.without_rows()
        return found


class PageRead(RangeRead):
    """A read by `request`. `covered` is its range without what follows a full page.

    If it `fills` the cache, its result is added to that of `index`.
    """

    index: Index | None = None
    fills = False

    def __init__(self, tables: tuple[PostgresTable, ...], request: Request) -> None:
        super().__init__(tables, str(request))
        self.request = self.covered = request

    def contents(self) -> tuple[list[tuple[bytes, int]], frozenset[bytes]] | None:
        """Return the matches and the markers of a fetched read, unless it has anything else."""
        return self.found, frozenset()

    def through(self, last: bytes) -> Self:
        """Return a fetched read without what follows a position, wherever that row is."""
        cut = copy(self)
        cut.request = cut.covered = self.request.through(last)
        cut.query = str(cut.request)
        cut._trim()
        return cut

    def _trim(self) -> None:
        """Remove the results that are outside `request`."""
        self._set_found([one for one in self.found if self.request.has(one[0])])
        self.seen = {self.tables[0].decode_key(key) for key, _ in self.found}


class KeyRead(PageRead):
    """The ascending `keys` of a range and, with `values`, their `rows`."""

    def __init__(self, request: Request) -> None:
        super().__init__((request.table,), request)
        self.keys: list[Key] = []
        self.rows: list[Item] = []

    def receive(self, rows: Sequence[tuple[Any, ...]], decode: Decode) -> None:
        super().receive(rows, decode)
        table, request = self.tables[0], self.request
        is_full = rows and len(rows) == request.limit
        self.covered = request.through(rows[-1][1]) if is_full else request
        rows = rows[::-1] if request.backwards else rows
        self.keys = [table.decode_key(row[1]) for row in rows]
        self.seen = set(self.keys)
        if request.form == "rows":
            pairs = zip(self.keys, rows, strict=True)
            self.rows = [(key, decode((table, key), row)) for key, row in pairs]

    def validated_rows(self) -> Iterable[Item]:
        return (row for row in self.rows if row[0] in self.seen)

    def is_changed_by(self, write: Write) -> bool:
        if write.key in self.seen:
            return self.request.form == "rows" or write.entry is None
        if write.entry is None or is_reserved_key(write.key) or self.request.limit == 0:
            return False
        if self.request.among is not None and write.key not in self.request.among:
            return False
        return self.covered.has(write.table.encode_key(write.key))


class IndexRead(PageRead):
    """A read of an index. If it `is_usable`, it has the index's type `flags` and its `totals`.

    Those are the entries and numbers from the server, followed by those of the pending rows.
    """

    def __init__(self, request: Request, wanted: IndexRange) -> None:
        table, self.index = request.table, wanted.index
        super().__init__((table, wanted.machine) if wanted.machine else (table,), request)
        self.wanted = wanted
        self.is_usable, self.flags = False, 0
        self.totals: list[Total] = []

    @property
    def count(self) -> int:
        return sum(number for _, number in self.totals)

    def receive(self, rows: Sequence[tuple[Any, ...]], decode: Decode) -> None:
        super().receive(rows, decode)
        self._decode(rows, decode)
        self.is_usable, self.flags, self.totals = False, 0, []
        pending = [key_of(entry) for entry, _ in self.found if entry[:1] == _PENDING]
        if self.found[:1] == [(_INCOMPLETE, 0)] or len(pending) >= limits.POSTGRES_PENDING_ROWS:
            return
        if pending and (self.wanted.intersects_links or self.request.matching):
            return  # the server cannot test them
        self.is_usable = True
        found = list(self.found)
        for key in pending:
            sources = [self.entries[table, key] for table in self.tables]
            entries = self.wanted.index.entries(key, *sources)
            found += [(entry, 1) for entry in entries if entry < FIRST]
            found += self._matches_of_pending(key, entries)
        for entry, number in found:
            if entry[:1] == MARKER:
                self.flags |= flags_of(entry)
            elif entry[:1] not in (_PENDING, _STATE):
                self.totals.append((entry, number))

    def _matches_of_pending(self, key: str, entries: list[bytes]) -> list[tuple[bytes, int]]:
        """Return what the server would have sent for a row if it had its entries."""
        if self.request.among is not None and key not in self.request.among:
            return []
        return [(entry, 1) for entry in entries if self.request.has(entry)]

    @property
    def has_pending(self) -> bool:
        return any(entry[:1] == _PENDING for entry, _ in self.found)

    def contents(self) -> tuple[list[tuple[bytes, int]], frozenset[bytes]] | None:
        if not self.is_usable or self.has_pending:
            return None
        markers = frozenset(index_key_of(entry) for entry, _ in self.found if entry[:1] == MARKER)
        return [one for one in self.found if one[0][:1] not in (MARKER, _STATE)], markers

    def _decode(self, rows: Sequence[tuple[Any, ...]], decode: Decode) -> None:
        table, machine = self.tables[0], self.tables[-1]
        self.entries = {}
        for row in rows:
            entry = row[1]
            if entry[:1] == _STATE:
                key = machine.decode_key(entry[1:])
                self.entries[machine, key] = decode((machine, key), row)
            elif row[3] is not None:
                key = key_of(entry)
                self.entries.setdefault((machine, key), None)
                self.entries[table, key] = decode((table, key), row)

    def _trim(self) -> None:
        has = self.request.has
        self.seen = {key_of(entry) for entry, _ in self.found if entry < MARKER or has(entry)}
        states = {_STATE + self.tables[0].encode_key(key) for key in self.seen}
        self._set_found([(e, n) for e, n in self.found if e < FIRST or has(e) or e in states])

    def is_changed_by(self, write: Write) -> bool:
        if not self.is_usable or self.wanted.intersects_links or self.wanted.machine is not None:
            return True
        index = self.wanted.index
        if self._would_list(write.entries(index)) or not write.knows_replaced(index.reads_values):
            return True
        # A count does not tell which rows it has counted.
        return any(map(self.covered.has, index.entries(write.key, write.replaced)))

    def _would_list(self, entries: list[bytes]) -> bool:
        """Return whether a row with these entries is in the range, or adds a type flag."""
        if entries and entries[-1] < FIRST and flags_of(entries[-1]) & ~self.flags:
            return True
        return any(map(self.covered.has, entries))


class FoldRead(IndexRead):
    """A read of an index whose `totals` are those of a fold."""

    def __init__(self, request: Request, wanted: IndexRange) -> None:
        super().__init__(request, wanted)
        empty_range = str(request._replace(form="rows", high=request.low))
        self.query = fold_query(request.table, wanted, request.ranking, request.now, empty_range)


class ListingRead(IndexRead):
    """The `positions` in a range of an index and, if it has requested them, their `rows`."""

    positions: list[bytes]
    rows: list[IndexRow]

    def receive(self, rows: Sequence[tuple[Any, ...]], decode: Decode) -> None:
        request, table = self.request, self.tables[0]
        has_only_rows = request.form == "rows" and self.wanted.machine is None
        if has_only_rows and rows and FIRST <= rows[0][1] != _INCOMPLETE:  # others would be first
            PageRead.receive(self, rows, decode)
            self.is_usable, self.flags = True, 0
            self.positions = [row[1] for row in rows]
            keys = keys_of(self.positions)
            pairs = zip(keys, rows, strict=True)
            self.entries = {(table, key): decode((table, key), row) for key, row in pairs}
        else:
            super().receive(rows, decode)
            if not self.is_usable:
                return
            in_order = sorted((entry for entry, _ in self.totals), reverse=request.backwards)
            self.positions = in_order[: request.limit]
            keys = keys_of(self.positions)
        self.seen = set(keys)
        if request.form == "rows":
            listed = [self.entries.get((table, key)) for key in keys]
            self.rows = list(zip(self.positions, listed, strict=True))
        is_full = len(self.positions) == request.limit
        self.covered = request.through(self.positions[-1]) if is_full else request

    def validated_rows(self) -> Iterable[Item]:
        keys = self.seen if self.request.form == "rows" else ()
        return ((key, row) for key in keys if (row := self.entries.get((self.tables[0], key))))

    def is_changed_by(self, write: Write) -> bool:
        wanted = self.wanted
        if write.key in self.seen or not self.is_usable or wanted.intersects_links:
            return True
        if wanted.machine is None:
            return self._would_list(write.entries(wanted.index))
        if not wanted.fixed:
            return True
        state = TableEntry(wanted.conditions[0][2])  # the worst case for a written row
        if write.table is wanted.machine:
            return write.entry is None or bool(write.entry.value == state.value)
        return self._would_list(wanted.index.entries(write.key, write.entry, state))


class KeySetRead(IndexRead):
    """The `keys` of a key set or, if they have stayed in the database, their number."""

    def __init__(self, request: Request, wanted: IndexRange) -> None:
        super().__init__(request, wanted)
        table, limit = request.table, request.limit
        self.query = key_set_query(table, wanted, limit, request.now, request.empty_range())
        self.keys, self.unlisted_keys = frozenset[str](), 0

    def receive(self, rows: Sequence[tuple[Any, ...]], decode: Decode) -> None:
        super().receive(rows, decode)
        keys = KeySetOf(self.wanted).merged([decode_key_set(*total) for total in self.totals])
        self.keys, self.unlisted_keys = (frozenset(), keys) if isinstance(keys, int) else (keys, 0)
        self.size += self.unlisted_keys or len(self.keys)  # a validation would find them all again

    @property
    def known_keys(self) -> Collection[Key]:
        return self.keys

    @property
    def all_keys(self) -> frozenset[str]:
        """Its keys if they match the stored entries of its range one to one, or else none."""
        hides_expired = self.request.table.rules.ttl is not None
        if self.flags or self.has_pending or hides_expired or self.wanted.index.has_items:
            return frozenset()
        return self.keys

    def _matches_of_pending(self, key: str, entries: list[bytes]) -> list[tuple[bytes, int]]:
        if not self.wanted.is_in_key_set(entries):
            return []
        return [(FIRST + SEPARATOR + self.request.table.encode_key(key), 1)]

    def is_changed_by(self, write: Write) -> bool:
        if not self.is_usable:
            return True
        entries = write.entries(self.wanted.index)
        has_marker = bool(entries) and entries[-1] < FIRST
        if has_marker or self.wanted.is_in_key_set(entries):
            return True
        if not self.unlisted_keys:
            return write.key in self.keys
        index = self.wanted.index
        return not write.knows_replaced(index.reads_values) or self.wanted.is_in_key_set(
            index.entries(write.key, write.replaced)
        )


INDEX_READS: dict[str, type[IndexRead]] = {
    "rows": ListingRead,
    "keys": ListingRead,
    "fold": FoldRead,
    "key_set": KeySetRead,
}
"""The reads of the forms of a request that need more than an `IndexRead`."""


class CountRead(PageRead):
    """The number of a table's rows."""

    def __init__(self, request: Request) -> None:
        super().__init__((request.table,), request)

    @property
    def count(self) -> int:
        return self.found[0][1]

    def is_changed_by(self, write: Write) -> bool:
        if write.table.rules.ttl is not None:  # the row may have expired in between
            return True
        return not is_reserved_key(write.key) and write.existed is not (write.entry is not None)


class AnyRowRead(RangeRead):
    """A table's first key, even if it is reserved or has expired."""

    def __init__(self, table: PostgresTable) -> None:
        rows = f"from soma.rows where table_id = {table.id} order by key limit 1"
        super().__init__((table,), f"select key, 0::bigint, {NO_VALUE} {rows}")


class VictimRead(RangeRead):
    """The first rows in a table's eviction order, after `skip` of them. It is never validated."""

    def __init__(self, table: PostgresTable, skip: int, limit: int) -> None:
        ranked, order = ("", "key") if table.log else (" and rank is not null", "uses, rank")
        sql = (
            f"select key, coalesce(uses, 0), {NO_VALUE} from soma.rows where table_id = {table.id}"
            f"{ranked} and {VISIBLE} order by {order} offset {skip} limit {limit}"
        )
        super().__init__((table,), sql)
