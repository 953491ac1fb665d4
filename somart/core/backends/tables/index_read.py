"""Reads a page of a local index, and records it for validation."""

from collections.abc import Callable, Iterator
from decimal import Decimal

from ...base import limits
from ...model.index_spec import FIELD, STATE
from ...storage import approximate_keys as approximate
from ...storage.index_entries import SortedEntries
from ...storage.index_keys import successor
from ...storage.index_ranges import IndexPage, IndexRange, IndexUnusable, Match
from ...storage.indexes import IndexColumn, index_key_of, key_of, keys_of
from ...storage.range_reads import RangeBound, RangeRead
from ...values import Value
from .indexes import DiskEntries
from .intersection import IntersectedEntries
from .key_sets import KeySets
from .table import Table


def read_page(table: Table, wanted: IndexRange, hide: int = 0) -> IndexPage:
    """Read a range without the rows that have expired by `hide`. Raises IndexUnusable."""
    if table.indexes is None or (index := table.indexes.get(wanted.index.text)) is None:
        raise IndexUnusable
    source = index.source()
    entries_in = source.entries
    if wanted.intersection is not None:
        entries_in = IntersectedEntries(source, wanted, index.entries_of).entries
    matches: list[Match]
    if wanted.form == "rows":
        if table.resident and not (hide or table.behind):  # each entry has a visible row
            entries = entries_in(wanted)
            matches = list(zip(entries, map(table.entry, keys_of(entries)), strict=True))
        else:
            matches = _rows(table, entries_in, wanted, hide)
    elif wanted.form == "key_set":
        keys = KeySets(source, index.entries_of).keys(wanted)
        matches = [(b"", frozenset(_unexpired(table, keys, hide)))]
    elif wanted.among is not None:  # these keys have not expired
        entries = KeySets(source, index.entries_of).entries_among(wanted)
        matches = [(entry, None) for entry in entries]
    elif table.behind or (hide and table.overdue(hide, 1)):  # only a row shows that it has expired
        listed = wanted if wanted.lists_entries else wanted.reading("keys")
        live = _rows(table, entries_in, listed, hide)
        return wanted.page((wanted.match(*match) for match in live), source.flags())
    elif wanted.form == "keys":
        matches = [(entry, None) for entry in entries_in(wanted)]
    elif wanted.form == "count":
        matches = [(b"", source.count(wanted))]
    elif wanted.form == "fold":
        return wanted.page(_totals(source, wanted), source.flags())
    else:
        matches = _groups(source, wanted)
    return IndexPage(matches, source.flags())


def _unexpired(table: Table, keys: set[str], hide: int) -> set[str]:
    if table.behind:  # only a row shows that it has expired
        keys = {key for key in keys if table.entry(key) is not None}
    return keys.difference(table.overdue(hide)) if hide else keys


def _rows(
    table: Table, entries_in: Callable[[IndexRange], list[bytes]], wanted: IndexRange, hide: int
) -> list[Match]:
    found: list[Match] = []
    rest = wanted if wanted.limit else wanted._replace(limit=limits.ROWS_PER_PAGE)
    while True:
        entries = entries_in(rest)
        keys = keys_of(entries)
        rows = dict(table.entries(keys))
        found += [
            (entry, row if wanted.form == "rows" else None)
            for entry, row in zip(entries, map(rows.get, keys), strict=True)
            if row is not None and not 0 < row.expires <= hide
        ]
        if len(entries) != rest.limit or (wanted.limit and len(found) >= wanted.limit):
            return found[: wanted.limit]
        is_by_key = wanted.limit and wanted.fixed == len(wanted.index.columns)
        if is_by_key and table.behind and not rows and len(entries) >= limits.ROWS_PER_PAGE:
            raise IndexUnusable  # a scan skips expired rows much faster
        rest = rest.after(entries[-1])._replace(limit=min(8 * len(entries), limits.ROWS_PER_PAGE))


def _totals(source: SortedEntries | DiskEntries, wanted: IndexRange) -> Iterator[Match]:
    """Yield the totals of each batch of entries, so that a fold does not hold them all."""
    assert wanted.index.packing is not None
    rest = wanted.reading("keys", 4 * limits.ROWS_PER_PAGE)
    while entries := source.entries(rest):
        totals = wanted.index.packing.fold(entries)
        yield from totals
        # A total costs more than an entry, so a batch must be longer if it has many groups.
        size = min(max(len(entries), 16 * len(totals)), 32 * limits.ROWS_PER_PAGE)
        rest = rest.after(entries[-1])._replace(limit=size)


def _groups(source: SortedEntries | DiskEntries, wanted: IndexRange) -> list[Match]:
    found: list[Match] = []
    rest = wanted.reading("keys", 1)
    while len(found) != wanted.limit and (first := source.entries(rest)):
        end = successor(index_key_of(first[0]))
        size = source.count(rest._replace(high=end)) if wanted.form == "groups" else 1
        found.append((first[0], size))
        rest = rest._replace(low=end)
    return found


class IndexRead:
    """A read that stays valid while it finds the same page, and the index has no new type."""

    __slots__ = ("_flags", "_hide", "_seen", "_versions", "_wanted", "tables")

    def __init__(self, table: Table, wanted: IndexRange, hide: int, page: IndexPage) -> None:
        self.tables: tuple[Table, ...] = (table, wanted.machine) if wanted.machine else (table,)
        self._wanted, self._hide, self._flags = wanted, hide, page.flags
        self._versions = [one.version for one in self.tables]
        self._seen = self._summary(page)

    def _summary(self, page: IndexPage) -> list[Match]:
        has_rows = self._wanted.form == "rows"
        return [(entry, row.revision if has_rows else row) for entry, row in page.matches]

    def _read(self, wanted: IndexRange) -> IndexPage | None:
        for table in self.tables:
            table.ready()
        try:
            return read_page(self.tables[0], wanted, self._hide)
        except IndexUnusable:
            return None

    def valid(self) -> bool:
        if [one.version for one in self.tables] == self._versions:
            return True
        page = self._read(self._wanted)
        return bool(page and not page.flags & ~self._flags and self._summary(page) == self._seen)

    def span(self) -> RangeRead | None:
        """Describe the read by its conditions on states and plain fields, as every version can."""
        wanted, seen = self._wanted, self._seen
        if wanted.form == "key_set":
            keys = tuple(sorted(seen[0][1]))
        elif wanted.lists_entries:
            keys = tuple(key_of(entry) for entry, _ in seen)
        elif page := self._read(wanted.reading("keys", limits.SPAN_KEYS + 1)):
            keys = tuple(key_of(entry) for entry, _ in page.matches)
        else:
            return None
        if not wanted.lists_entries and len(keys) > limits.SPAN_KEYS:
            return None
        index = wanted.index
        span = RangeRead(
            self.tables[0].name, keys, None, machine=index.machine, initial=index.initial
        )
        bounds = list(_bounds(wanted))
        if not all(bound or column.declared for column, bound in bounds) or not all(
            column.declared or _name(column) for column in index.all_columns
        ):
            return span  # any other row may make the query fail
        span = span._replace(bounds=tuple(bound for _, bound in bounds if bound))
        return self._up_to(span, seen[-1][0]) if seen and wanted.lists_entries else span

    def _up_to(self, span: RangeRead, last: bytes) -> RangeRead:
        """Return a span without what follows the last entry of a full page."""
        wanted, key = self._wanted, key_of(last)
        free, row = wanted.index.columns[wanted.fixed :], self.tables[0].entry(key)
        is_full = len(self._seen) == wanted.limit
        if not free:
            return span._replace(last=key, backwards=wanted.backwards) if is_full else span
        column, tie = free[0], index_key_of(last)
        if (
            row is None
            or not (column.field and _name(column))
            or not all(c.declared for c in free[1:])
        ):
            return span
        at, sort = approximate.column_index_key(column.field, key, row.value, "")
        if sort & (approximate.ROUGH | approximate.OTHER):
            return span
        if column.declared:
            sorts = sum(approximate.SORTS) - approximate.ROUGH - approximate.OTHER
        else:  # another type would change the order of `sort_by`
            sorts = (
                approximate.NUMBER
                if sort == approximate.NUMBER
                else approximate.TEXT | approximate.UNIT
            )
        bound = RangeBound(column.field, "<>"[column.descending != wanted.backwards], at, sorts)
        if tie <= wanted.low and wanted.high <= successor(tie):
            span = span._replace(bounds=(*span.bounds, bound._replace(op="==")))
        if not is_full:
            return span
        if len(free) > 1:  # all rows that tie in this column count as read
            return span._replace(bounds=(*span.bounds, bound))
        return span._replace(order=bound, last=key, backwards=wanted.backwards)


def _name(column: IndexColumn) -> str:
    """Return the name by which a `RangeBound` refers to a column, or "" if it cannot."""
    steps = column.spec.steps
    if [(step[0], len(step)) for step in steps] == [(FIELD, 2), (STATE, 3)]:
        return f"{approximate.STATE_OF}{steps[0][1]}"
    is_comparable = column.spec.type not in ("Decimal", "Variant", "Bytes")
    return column.field if is_comparable and column.field != approximate.STATE else ""


def _bounds(wanted: IndexRange) -> Iterator[tuple[IndexColumn, RangeBound | None]]:
    """Yield the column and the bound of each condition."""
    for number, op, value in wanted.conditions:
        column = wanted.index.all_columns[number]
        bound = _bound(column, op, value)
        if bound and op == "==" and number >= len(wanted.index.columns):
            # On a checked column, `==` also stands for `!=` and for no comparison at all. It tells
            # which types would fail, but excludes no value.
            bound = bound._replace(op=">=", sort_key=approximate.ABSENT)
        yield column, bound


def _bound(column: IndexColumn, op: str, value: Value) -> RangeBound | None:
    """Return a comparison in the form that replicas check, or None if there is none."""
    at, sort = approximate.index_key(value)
    if (
        not _name(column)
        or sort & approximate.OTHER
        or op == "starts_with"
        or type(value) is Decimal
    ):
        return None
    if value is None:
        sorts = sum(approximate.SORTS) - approximate.OTHER
    elif sort & approximate.TEXT:
        sorts = approximate.UNIT | approximate.TEXT | approximate.NUMERAL | approximate.ROUGH
    else:
        sorts = approximate.UNIT | sort | approximate.ROUGH
    return RangeBound(_name(column), ">" if op == "!=" else op, at, sorts)
