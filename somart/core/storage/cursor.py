"""Reading ranges of an index or of the primary key, through any `Reader` (design/storage.md).

Everything here may raise `IndexUnusable`, and can be repeated after `NotFetched`.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, repeat
from operator import gt, itemgetter, lt
from typing import Any, NamedTuple

from ..values import Value
from .fetching import gather
from .index_expressions import INAPPLICABLE
from .index_folds import Total
from .index_keys import INVERTED, OTHER, VARIANT, decode_value, encode_value, successor
from .index_questions import (
    CountOf,
    DistinctOf,
    EntriesOf,
    GroupsOf,
    IndexResult,
    IndexRow,
    Question,
    RowsOf,
)
from .index_ranges import IndexRange, IndexUnusable, is_sortable
from .indexes import SEPARATOR, IndexColumn, key_of, keys_of
from .interface import KeyRange, Reader, TableHandle
from .rows import Key, TableEntry

Row = tuple[Key, Any]
"""A key with its entry, or with None if only keys are read."""

_POSITION, _ROW = itemgetter(0, 1), itemgetter(1, 2)
"""The parts of a buffered row, which is a sort key, a key and an entry."""
_MERGED_PAGES = 8
"""A merge begins by reading so many pages in all. It reads on only in the ranges that lead."""


class Start(NamedTuple):
    """The row at which a cursor begins. If it `is_mirrored`, it reads towards the first row."""

    key: Key
    row: TableEntry
    is_mirrored: bool


class Cursor:
    """A resumable read of the rows in several ranges of one table.

    Index ranges are merged by the last `order` of their ordering columns, and then by key.
    `backwards` reverses those columns, except for the last `ties` of them. Each row appears once.
    A range whose entries are not in that order is read whole.
    If `order` is None, each range is read in turn, in the order of its entries.

    With a `start`, it skips the rows before that one as far as bounds can exclude them. Its first
    row shows whether they have.

    Only the pages that were read are validated at commit. Rows may be buffered, so the table must
    not be written between two reads.
    """

    def __init__(
        self,
        reader: Reader,
        table: TableHandle,
        ranges: Sequence[IndexRange] | Sequence[KeyRange],
        order: int | None = 0,
        backwards: bool = False,
        values: bool = True,
        ties: int = 0,
        start: Start | None = None,
    ) -> None:
        self._reader, self._table = reader, table
        self._merges = order is not None and len(ranges) > 1
        self._is_mirrored = start is not None and start.is_mirrored
        self._streams: list[_KeyStream | _IndexStream] = []
        for one in ranges:
            if isinstance(one, KeyRange):
                self._streams.append(
                    _KeyStream(reader, table, one._replace(last=backwards), values)
                )
            else:
                self._streams.append(
                    _IndexStream(reader, table, one, order, backwards, values, ties, self._merges)
                )
            if start is not None:
                self._streams[-1].start_at(start)

    @property
    def done(self) -> bool:
        """Whether it is known that no rows are left."""
        return not any(stream.rows or stream.rest for stream in self._streams)

    def rows_to_sort(self) -> int:
        """Count the rows of the ranges that even a short page reads whole."""
        of_indexes = (one for one in self._streams if isinstance(one, _IndexStream))
        whole = (part.range for stream in of_indexes for part in stream.rest if part.is_whole)
        return sum(gather([partial(count, self._reader, self._table, part) for part in whole]))

    def read(self, most: int | None = None) -> list[Row]:
        """Return the next `most` rows, or all. Only the last result is shorter."""
        if len(self._streams) == 1:
            self._streams[0].fill(most)
        elif self._merges and most and len(self._streams) > _MERGED_PAGES:
            self._fill_leading(most)
        else:
            gather([partial(stream.fill, most) for stream in self._streams])
        if self._merges:
            return self._merged(most)
        found: list[Row] = []
        for stream in self._streams:
            room = None if most is None else most - len(found)
            found += map(_ROW, stream.rows[:room])
            del stream.rows[:room]
        return found

    def _fill_leading(self, most: int) -> None:
        """Buffer the next `most` rows of many ranges, without reading that many from each."""
        precedes = gt if self._is_mirrored else lt
        share = max(1, _MERGED_PAGES * most // len(self._streams))
        fills = [partial(stream.fill, share) for stream in self._streams]
        while fills:
            gather(fills)
            by_key = {row[1]: _POSITION(row) for stream in self._streams for row in stream.rows}
            positions = sorted(by_key.values(), reverse=self._is_mirrored)
            end = positions[most - 1] if len(by_key) >= most else None
            fills = [
                partial(stream.fill, min(most, _MERGED_PAGES * len(stream.rows)))
                for stream in self._streams
                if stream.rest and len(stream.rows) < most
                if end is None or precedes(_POSITION(stream.rows[-1]), end)
            ]

    def _merged(self, most: int | None) -> list[Row]:
        found: dict[Key, Any] = {}
        rows = chain(*[stream.rows for stream in self._streams])
        for _, key, entry in sorted(rows, key=_POSITION, reverse=self._is_mirrored):
            if len(found) == most:
                break
            found[key] = entry
        for stream in self._streams:
            stream.rows = [row for row in stream.rows if row[1] not in found]
        return list(found.items())


class _KeyStream:
    """One key range: the buffered `rows`, each after its sort key, and the `rest`."""

    def __init__(self, reader: Reader, table: TableHandle, wanted: KeyRange, values: bool) -> None:
        self._read = partial(reader.scan if values else reader.keys, table)
        self._values, self._backwards = values, wanted.last
        self.rest: KeyRange | None = wanted
        self.rows: list[tuple[bytes, Key, Any]] = []

    def start_at(self, start: Start) -> None:
        """Begin with a row, whether or not the range has it."""
        rest, key = self.rest, start.key
        assert rest is not None
        if self._backwards != start.is_mirrored:
            before = key if rest.before is None else min(rest.before, key)
            self.rest = rest._replace(before=before, last=True)
        else:
            self.rest = rest._replace(after=max(rest.after or "", key), last=False)
        self._buffer([(key, start.row)])

    def _buffer(self, rows: list[Row]) -> None:
        if self._backwards:
            self.rows += [(encode_value(row[0])[0].translate(INVERTED), *row) for row in rows]
        else:
            self.rows += [(b"", *row) for row in rows]

    def fill(self, most: int | None) -> None:
        rest, size = self.rest, most and most - len(self.rows)
        if rest is None or (size is not None and size <= 0):
            return
        page = self._read(rest._replace(limit=size))
        rows: list[Row] = page if self._values else [(key, None) for key in page]
        self._buffer(rows[::-1] if rest.last else rows)
        if len(rows) != size:
            self.rest = None
        else:
            last = self.rows[-1][1]
            self.rest = rest._replace(before=last) if rest.last else rest._replace(after=last)


class _Unread(NamedTuple):
    """A part of an index range. If it `is_whole`, it must be read at once to be sorted.

    In a part that is read `backwards`, ties are in the opposite direction of the other entries.
    """

    range: IndexRange
    backwards: bool
    is_whole: bool = False


class _IndexStream:
    """One index range, like `_KeyStream`. `rest` is a stack of its unread parts."""

    def __init__(
        self,
        reader: Reader,
        table: TableHandle,
        wanted: IndexRange,
        order: int | None,
        backwards: bool,
        values: bool,
        ties: int,
        is_merged: bool,
    ) -> None:
        self._backwards, self._values, self._is_merged = backwards, values, is_merged
        self._reader, self._table, self._wanted = reader, table, wanted
        self._is_ordered = order is not None
        self._end = wanted.index.ordering
        self._first = self._end - (order or 0)
        self._columns = wanted.index.columns[self._first : self._end]
        is_whole = self._is_ordered and wanted.fixed < self._first
        self._reversed = self._end - ties if backwards else 0
        self.rest = [_Unread(wanted, backwards and wanted.fixed < self._reversed, is_whole)]
        self.rows: list[tuple[bytes, Key, Any]] = []
        self._is_mirrored = False

    def start_at(self, start: Start) -> None:
        """Skip the entries before the one that a row has, or would have in this range."""
        self._is_mirrored = start.is_mirrored
        ((part, backwards, is_whole),) = self.rest
        if is_whole or (entry := self._entry_of(start)) is None:
            return
        tie, is_whole = self._tie(entry, self._backwards)
        beyond, ties = self._split(part, tie, self._backwards)
        if not self._truncated_prefix(entry):  # whose hash says nothing about the order
            if start.is_mirrored:
                ties = ties._replace(high=min(ties.high, entry + b"\0"))
            else:
                ties = ties._replace(low=max(ties.low, entry))
        rest = _Unread(beyond, backwards), _Unread(ties, False, is_whole)
        self.rest = [unread for unread in rest if unread.range.low < unread.range.high]

    def _entry_of(self, start: Start) -> bytes | None:
        """Return a row's entry with the range's leading columns, unless it may have several."""
        index = self._wanted.index
        parts = index.parts(self._wanted.low)[: self._first]
        try:
            for column in index.columns[self._first :]:
                (value,) = column.values(start.key, start.row, None)
                parts.append(column.encode(value)[0])
        except INAPPLICABLE:
            return None
        return b"".join([*parts, SEPARATOR, start.key.encode("utf-8", "surrogatepass")])

    def fill(self, most: int | None) -> None:
        while self.rest and (most is None or len(self.rows) < most):
            wanted, backwards, is_whole = self.rest[-1]
            # Backwards, one more entry shows whether the last row has further ties.
            size = None if most is None or is_whole else most - len(self.rows) + backwards
            descends = backwards != self._is_mirrored
            if self._values:
                page, flags = _read(self._reader, self._table, RowsOf(wanted, size, descends))
            else:
                question = EntriesOf(wanted, size, descends)
                entries, flags = _read(self._reader, self._table, question)
                page = list(zip(entries, repeat(None)))
            if flags and not all(is_sortable(column, flags) for column in self._columns):
                raise IndexUnusable
            rest: list[_Unread] = []
            if len(page) == size:
                page, rest = self._divide(wanted, backwards, page)
            self.rows += self._sorted(page)
            self.rest[-1:] = rest

    def _divide(
        self, part: IndexRange, backwards: bool, page: list[IndexRow]
    ) -> tuple[list[IndexRow], list[_Unread]]:
        """Return the rows of a full page that no unread entry precedes, and the rest."""
        last = page[-1][0]
        tie, is_truncated = self._tie(last, backwards)
        if not (self._is_ordered and (is_truncated or backwards)):
            return page, [_Unread(part.after(last, backwards != self._is_mirrored), backwards)]
        beyond, ties = self._split(part, tie, backwards)
        settled = [row for row in page if not row[0].startswith(tie)]
        if backwards and len(settled) == len(page) - 1:
            rest = part._replace(low=min(beyond.low, ties.low), high=max(beyond.high, ties.high))
            return settled, [_Unread(rest, backwards)]
        return settled, [_Unread(beyond, backwards), _Unread(ties, False, is_truncated)]

    def _tie(self, entry: bytes, backwards: bool) -> tuple[bytes, bool]:
        """Return what an entry shares with those that are out of turn, and if that is truncated."""
        truncated = self._truncated_prefix(entry)
        if backwards:
            equal = b"".join(self._wanted.index.parts(entry)[: self._reversed])
            if not truncated or len(truncated) > len(equal):
                return equal, False
        return truncated, bool(truncated)

    def _split(
        self, part: IndexRange, tie: bytes, backwards: bool
    ) -> tuple[IndexRange, IndexRange]:
        """Return the entries that are read after those which start with `tie`, and the latter."""
        low, high = (min(max(part.low, edge), part.high) for edge in (tie, successor(tie)))
        descends = backwards != self._is_mirrored
        beyond = part._replace(high=low) if descends else part._replace(low=high)
        return beyond, part._replace(low=low, high=high)

    def _truncated_prefix(self, entry: bytes) -> bytes:
        """Return an entry up to its first hash that affects the order, or nothing."""
        index = self._wanted.index
        parts = index.parts(entry) if len(entry) > index.room else []
        for n in range(self._wanted.fixed, len(parts)):
            if len(parts[n]) > index.columns[n].room:
                return b"".join(parts[:n]) + parts[n][: index.room]
        return b""

    def _sorted(self, matches: list[IndexRow]) -> list[tuple[bytes, Key, Any]]:
        if not matches:
            return []
        entries, values = zip(*matches, strict=True)
        if (sort_keys := self._keys_if_in_order(entries)) is not None:
            return list(zip(sort_keys, keys_of(entries), values, strict=False))
        if self._columns:
            rows = gather([partial(self._with_sort_key, *match) for match in matches])
        else:
            rows = [(b"", key_of(entry), row) for entry, row in matches]
        if self._wanted.index.has_items:
            rows = list({row[:2]: row for row in rows}.values())
        return sorted(rows, key=_POSITION, reverse=self._is_mirrored)

    def _keys_if_in_order(self, entries: Sequence[bytes]) -> Iterable[bytes] | None:
        """Return the sort keys of entries that need no sorting. Only a merge compares them."""
        if not self._is_ordered:
            return repeat(b"")
        index, fixed = self._wanted.index, self._wanted.fixed
        may_repeat = index.has_items and any(one.has_items for one in index.columns[fixed:])
        if self._backwards or fixed < self._first or may_repeat:
            return None
        if not self._is_merged and max(map(len, entries)) <= index.room:
            return repeat(b"")
        # Carried columns follow a key, so they decide nothing. That key must order other rows too.
        if index.ordering + index.carried < len(index.columns):
            return None
        start = sum(map(len, index.parts(entries[0])[: self._first]))
        sort_keys = [entry[start : entry.rfind(SEPARATOR)] for entry in entries]
        return sort_keys if max(map(len, sort_keys)) <= index.room else None  # or truncated

    def _with_sort_key(self, entry: bytes, row: Any) -> tuple[bytes, Key, Any]:
        key, found = key_of(entry), b""
        parts = self._wanted.index.parts(entry)[self._first : self._end]
        for at, (column, part) in enumerate(zip(self._columns, parts, strict=True), self._first):
            if len(part) > column.room:
                value = _value(column, part, key, row or self._reader.get(self._table, key))
                part = column.directed(encode_value(value)[0])
            found += part.translate(INVERTED) if at < self._reversed else part
        return found, key, row


def _read[T](reader: Reader, table: TableHandle, question: Question[T]) -> IndexResult[T]:
    result = reader.read_index(table, question)
    if result.flags & question.range.forbidden:
        raise IndexUnusable
    return result


def _value(column: IndexColumn, part: bytes, key: Key, row: TableEntry | None) -> Value:
    """Return the value of a row that a part of its entry stands for."""
    if row is not None:
        for value in column.values(key, row, None):
            if column.encode(value)[0] == part:
                return value
    raise IndexUnusable  # the row has changed since its entry was read


def count(reader: Reader, table: TableHandle, wanted: IndexRange) -> int:
    """Return the number of entries in a range."""
    return _read(reader, table, CountOf(wanted)).value


def exists(reader: Reader, table: TableHandle, wanted: IndexRange) -> bool:
    """Return whether a range has an entry."""
    return bool(_read(reader, table, EntriesOf(wanted, 1)).value)


class Group(NamedTuple):
    """The `values` of the columns that a range does not fix, their first row's key and their
    number of rows. A `Variant` column gives names.
    """

    values: tuple[Value, ...]
    first: Key
    size: int


def groups(
    reader: Reader,
    table: TableHandle,
    wanted: IndexRange,
    counted: bool = True,
    most: int | None = None,
) -> list[Group]:
    """Return the first `most` distinct index keys of a range, in index order.

    Unless they are `counted`, sizes are meaningless and each takes one seek. The first row is
    read for a value that its encoding does not determine, such as a Decimal or a long String.
    """
    if counted:
        matches, flags = _read(reader, table, GroupsOf(wanted, most))
    else:
        entries, flags = _read(reader, table, DistinctOf(wanted, most))
        matches = list(zip(entries, repeat(1)))
    columns = wanted.index.columns[wanted.fixed :]
    if any(column.flags(flags) & (OTHER | VARIANT) for column in columns):
        raise IndexUnusable

    def value(column: IndexColumn, part: bytes, key: Key) -> Value:
        if len(part) <= column.room:
            with suppress(KeyError):
                return decode_value(column.directed(part), column.declared | column.flags(flags))
        return _value(column, part, key, reader.get(table, key))

    def group(entry: bytes, size: int) -> Group:
        parts = zip(columns, wanted.index.parts(entry)[wanted.fixed :], strict=True)
        return Group(tuple(value(*one, key_of(entry)) for one in parts), key_of(entry), size)

    if len(columns) == 1 and (plain := _plain_groups(wanted, matches, flags)) is not None:
        return plain
    return gather([partial(group, *match) for match in matches])


def _plain_groups(wanted: IndexRange, matches: list[Total], flags: int) -> list[Group] | None:
    """Return the groups of an index's last column, if their entries determine all values."""
    column, entries = wanted.index.columns[-1], [entry for entry, _ in matches]
    if column.descending or not entries or max(map(len, entries)) > wanted.index.room:
        return None
    start = sum(map(len, wanted.index.parts(entries[0])[:-1]))
    types = column.declared | column.flags(flags)
    try:
        values = [(decode_value(x[start : x.rfind(SEPARATOR)], types),) for x in entries]
    except KeyError:
        return None
    return list(map(Group, values, keys_of(entries), [size for _, size in matches]))
