"""The `Reader` of this node's tables.

Reading never writes to a strong table. Its expired rows are hidden by this node's clock until the
leader deletes them. Other tables drop their expired rows when they are read.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from functools import partial
from operator import gt, itemgetter, lt
from typing import Any

from ...base import limits
from ...storage.index_questions import IndexResult, Question, size_of
from ...storage.interface import ALL, KeyRange
from ...storage.overlay import Overlay, first_of_range
from ...storage.rows import Item, Key, TableEntry, is_reserved_key
from ...storage.table_writes import TableWrites
from .eviction import EvictionOrder, Victims
from .index_read import IndexRead
from .index_reader import TableIndexReader
from .read_set import PageRead, ReadSet
from .table import Table

Uses = dict[tuple[EvictionOrder, Key], tuple[int | None, int | None]]
"""The eviction ranks of the rows that a transaction has used, before and after."""

_FIRST_PAGE = 8
"""The number of keys that a read with an upper bound fetches first."""


class TableReader:
    """Reads committed rows, and records that in `reads` unless it is None.

    `wait_for` is the last local commit that it may have seen, which must be durable before anyone
    learns the result.
    """

    __slots__ = ("_counted_at", "clock", "reads", "uses", "wait_for")

    def __init__(self, clock: Callable[[], int], reads: ReadSet | None = None) -> None:
        self.clock = clock
        self.reads = reads
        self.uses: Uses | None = None
        self.wait_for = self._counted_at = 0

    @property
    def has_reads(self) -> bool:
        return bool(self.reads)

    def _open(self, table: Table) -> int:
        """Prepare a table for a read. Returns the time up to which rows are to be hidden, or 0."""
        table.ready()
        if table.ticket > self.wait_for:
            self.wait_for = table.ticket
        if not table.timed:
            return 0
        if table.strong:
            return self.clock()
        table.expire(self.clock())
        return 0

    def get(self, table: Table, key: Key) -> TableEntry | None:
        hide = 0
        if table.loading or table.timed:
            hide = self._open(table)
        elif table.ticket > self.wait_for:
            self.wait_for = table.ticket
        find = table.entry  # an attribute, not a method: calling it through a local is faster
        entry = find(key)
        if self.reads is not None:
            self.reads.keys.setdefault((table, key), 0 if entry is None else entry.revision)
        return None if hide and entry is not None and 0 < entry.expires <= hide else entry

    def header(self, table: Table, key: Key) -> TableEntry | None:
        """See `header_of`. Only a table on disk has values that are not at hand."""
        if not table.has_headers or table.remote or table.strong or table.rules.retain is not None:
            return self.get(table, key)  # the last two need the times of the row
        self._open(table)
        entry = table.header(key)
        if self.reads is not None:
            self.reads.keys.setdefault((table, key), 0 if entry is None else entry.revision)
        return entry

    # --- key ranges -------------------------------------------------------------------------------

    def keys(self, table: Table, wanted: KeyRange = ALL) -> list[Key]:
        return self._range(table, wanted, values=False)

    def scan(self, table: Table, wanted: KeyRange = ALL) -> list[Item]:
        return self._range(table, wanted, values=True)

    def _range(self, table: Table, wanted: KeyRange, values: bool) -> list[Any]:
        if wanted.among is not None:
            rows = [(key, row) for key in sorted(wanted.among) if (row := self.get(table, key))]
            return first_of_range(rows if values else [key for key, _ in rows], wanted)
        hide = self._open(table)
        read = partial(read_range, table, wanted, values, hide)
        found, reads = read(), self.reads
        if reads is not None:
            if hide and not values:
                _record_hidden(reads, table, hide)
            has_no_room = table.strong and len(reads.parts) >= limits.SPANS
            if wanted == ALL or has_no_room or _is_long_scan(reads, len(found)):
                reads.add_table(table, values)
            else:
                reads.parts.append(PageRead(table, wanted, values, found, read))
        return found

    def stream(self, table: Table) -> Iterable[Item]:
        hide = self._open(table)
        if table.resident:
            return self.scan(table)
        if self.reads is not None:
            self.reads.add_table(table, values=True)
        rows = table.moment()
        return (one for one in rows if not (is_reserved_key(one[0]) or 0 < one[1].expires <= hide))

    # --- indexes ----------------------------------------------------------------------------------

    def read_index[R](self, table: Table, question: Question[R]) -> IndexResult[R]:
        wanted = question.range
        if wanted.machine is not None:
            self._open(wanted.machine)
        hide = self._open(table)
        result = TableIndexReader(table, wanted.index, hide).read(question)
        if self.reads is not None:
            read = IndexRead(table, question, hide, result)
            if _is_long_scan(self.reads, size_of(result.value)):
                for one in read.tables:
                    self.reads.add_table(one, values=True)
            else:
                self.reads.parts.append(read)
        return result

    # --- counts -----------------------------------------------------------------------------------

    def count(self, table: Table, local: bool = False) -> int:
        hide = self._counted_at = self._open(table)
        if self.reads is not None:
            self.reads.add_table(table, values=False)
            if hide:
                _record_hidden(self.reads, table, hide)
        return table.visible() - _hidden(table, hide)

    def has(self, table: Table, key: Key, local: bool = False) -> bool:
        if not (table.timed and table.strong):
            return table.has(key)
        entry = table.entry(key)
        return entry is not None and not 0 < entry.expires <= self._counted_at

    def key_version(self, table: Table, local: bool = False) -> Hashable:
        return table.shape, _hidden(table, self._counted_at if table.strong else 0)

    def estimate(self, table: Table) -> int:
        table.ready()
        return table.visible()

    # --- eviction ---------------------------------------------------------------------------------

    def touch(self, table: Table, key: Key) -> None:
        order = table.order
        if order is None:
            return
        if self.uses is None:
            self.uses = {}
        first, _ = self.uses.get((order, key)) or (order.rank(key), None)
        order.used(key)
        self.uses[order, key] = first, order.rank(key)

    def victims(self, table: Table) -> Iterator[Key]:
        self._open(table)
        assert table.order is not None, "a table with `evict` has an eviction order"
        return Victims(table.order, table.rng, self.clock)

    def abort(self) -> None:
        for (order, key), (before, after) in (self.uses or {}).items():
            if order.rank(key) == after:  # otherwise another transaction has used it since
                order.restore_rank(key, before)
        self.uses = None

    def tolerate(self, writes: Mapping[Table, TableWrites]) -> Callable[[], None]:
        return (self.reads or ReadSet()).tolerate(writes)


class RecordingOverlay(Overlay[Table]):
    """Shows `writes` on top of the rows of `root`, and records the keys of both in `reads`.

    The writes are not the transaction's own, so its commit must validate them like any row.
    """

    __slots__ = ("reads", "root")

    def __init__(self, root: TableReader, writes: dict[Table, TableWrites]) -> None:
        assert root.reads is not None
        self.base = self.root = root
        self.reads: ReadSet = root.reads
        self.writes = writes

    def get(self, table: Table, key: Key) -> TableEntry | None:
        entry = self.root.get(table, key)
        pending = self.writes.get(table)
        return entry if pending is None else pending.data.get(key, entry)

    def _row(self, table: Table, key: Key) -> TableEntry | None:
        return self.get(table, key)


def read_range(table: Table, wanted: KeyRange, values: bool, hide: int = 0) -> list[Any]:
    """Return the keys of a range, or with `values` its items, without those expired by `hide`."""
    after, before = wanted.after, wanted.before
    limit, backwards = wanted.limit, wanted.last
    if backwards:
        after, before = before, after
    precedes = gt if backwards else lt
    if hide and not table.overdue(hide, 1):
        hide = 0
    if before is None and not hide:
        rows = (table.items if values else table.keys)(after, limit, backwards)
        return rows[::-1] if backwards else list(rows)
    rows, size = [], _FIRST_PAGE
    while limit is None or len(rows) < limit:
        page: list[Any]
        if values or hide:
            page = table.items(after, size, backwards)
        else:
            page = [(key, None) for key in table.keys(after, size, backwards)]
        inside = page if before is None else [row for row in page if precedes(row[0], before)]
        rows += [row for row in inside if not (hide and 0 < row[1].expires <= hide)]
        if len(inside) < size:
            break
        after, size = page[-1][0], min(4 * size, limits.ROWS_PER_PAGE)
    rows = rows[:limit][::-1] if backwards else rows[:limit]
    return rows if values else list(map(itemgetter(0), rows))


def _is_long_scan(reads: ReadSet, page_size: int) -> bool:
    """Return whether a page is recorded as a read of its table, to bound the memory of a scan."""
    return len(reads.parts) >= limits.SPANS and page_size >= limits.ROWS_PER_PAGE


def _record_hidden(reads: ReadSet, table: Table, hide: int) -> None:
    """Record the hidden rows. Writing one again adds a key, although the table has it already."""
    hidden = table.overdue(hide, limits.SPAN_KEYS + 1)
    if len(hidden) > limits.SPAN_KEYS:
        reads.add_table(table, values=True)
    else:
        for key in hidden:
            reads.keys.setdefault((table, key), table.revision(key))


def _hidden(table: Table, hide: int) -> int:
    """Return the number of rows that have expired by the time `hide` but are not deleted yet."""
    return sum(not is_reserved_key(key) for key in table.overdue(hide)) if hide else 0
