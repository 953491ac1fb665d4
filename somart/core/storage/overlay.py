"""A `Reader` that shows uncommitted writes on top of another reader.

A transaction sees its own writes this way. Backends use it for the writes of transactions that are
still committing, and for the earlier values that a snapshot keeps.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from heapq import merge
from operator import itemgetter
from typing import Any, override

from .fetching import gather
from .index_questions import (
    CountOf,
    EntriesAmong,
    EntriesOf,
    IndexReader,
    IndexResult,
    IndexRow,
    KeySetOf,
    Question,
    RowsOf,
)
from .index_ranges import IndexRange
from .indexes import key_of
from .readers import ALL, KeyRange, TransactionReaderOf
from .rows import Item, Key, TableEntry, is_reserved_key
from .table_writes import Changed, TableWrites
lazy from .index_entries import ChangedEntries

_MISSING: Any = sentinel("_MISSING")
_RECOUNTED = 64
"""The changed rows for which a count is corrected. With more, the keys of the range are read."""


class Overlay[T]:
    """Reads `writes` where they apply, and `base` otherwise."""

    __slots__ = ("base", "writes")

    def __init__(self, base: TransactionReaderOf[T], writes: dict[T, TableWrites]) -> None:
        self.base = base
        self.writes = writes

    def get(self, table: T, key: Key) -> TableEntry | None:
        pending = self.writes.get(table)
        if pending is not None:
            own: TableEntry | None = pending.data.get(key, _MISSING)
            if own is not _MISSING:
                return own
        return self.base.get(table, key)

    def write(self, table: T, key: Key, entry: TableEntry | None) -> None:
        """Add a write, or a deletion if `entry` is None."""
        pending = self.writes.get(table)
        if pending is None:
            pending = self.writes[table] = TableWrites()
        pending.put(key, entry)

    def _changed(self, table: T) -> Changed:
        pending = self.writes.get(table)
        return {} if pending is None else pending.data

    def _changed_within(self, table: T, wanted: KeyRange) -> Changed:
        """Return the writes of visible keys within the bounds of a range.

        Others must not change what is asked of `base`, which may have fetched the range ahead.
        """
        after, before = wanted.after, wanted.before
        return {
            key: entry
            for key, entry in self._changed(table).items()
            if (after is None or key > after)
            and (before is None or key < before)
            and (wanted.among is None or key in wanted.among)
            and not is_reserved_key(key)
        }

    # --- key ranges -------------------------------------------------------------------------------

    def keys(self, table: T, wanted: KeyRange = ALL) -> list[Key]:
        if not (own := self._changed_within(table, wanted)):
            return self.base.keys(table, wanted)
        keys = [key for key in self.base.keys(table, _widened(wanted, own)) if key not in own]
        keys += [key for key, _ in _present(own)]
        return first_of_range(sorted(keys), wanted)

    def scan(self, table: T, wanted: KeyRange = ALL) -> list[Item]:
        if not (own := self._changed_within(table, wanted)):
            return self.base.scan(table, wanted)
        rows = [row for row in self.base.scan(table, _widened(wanted, own)) if row[0] not in own]
        rows += _present(own)
        return first_of_range(sorted(rows, key=itemgetter(0)), wanted)

    def stream(self, table: T) -> Iterable[Item]:
        rows = self.base.stream(table)
        if not (own := self._changed_within(table, ALL)):
            return rows
        others = (row for row in rows if row[0] not in own)
        return merge(others, sorted(_present(own), key=itemgetter(0)), key=itemgetter(0))

    # --- indexes ----------------------------------------------------------------------------------

    def read_index[R](self, table: T, question: Question[R]) -> IndexResult[R]:
        wanted = question.range
        if not (self.writes and (self._changed(table) or self._changed(wanted.machine))):
            return self.base.read_index(table, question)
        if wanted.intersects_links:  # `base` would skip the entries that a new link completes
            question = replace(question, range=wanted._replace(intersection=None))
        own = self._changed_entries(table, wanted)
        return _OverlaidIndex(self.base, table, own, self._row).read(question)

    def _changed_entries(self, table: T, wanted: IndexRange) -> ChangedEntries:
        """Return the entries of the rows whose value or state differs from that in `base`."""
        if wanted.machine is None:
            return self.writes[table].entries(wanted.index)
        own = ChangedEntries([*self._changed(table), *self._changed(wanted.machine)])
        own.update(partial(_entries, self._row, table, wanted))
        return own

    def _row(self, table: T, key: Key) -> TableEntry | None:
        """Return a row on which the result of `read_index` depends."""
        return Overlay.get(self, table, key)

    # --- counts -----------------------------------------------------------------------------------

    def count(self, table: T, local: bool = False) -> int:
        base, pending = self.base, self.writes.get(table)
        number = base.count(table, local)
        if pending is None:
            return number
        version = local, base.key_version(table, local)
        return number + pending.growth(version, lambda key: base.has(table, key, local))

    def has(self, table: T, key: Key, local: bool = False) -> bool:
        own = self._changed(table).get(key, _MISSING)
        return self.base.has(table, key, local) if own is _MISSING else own is not None

    def key_version(self, table: T, local: bool = False) -> Hashable:
        """Return the version of `base`. It holds as long as `writes` does not change `has`."""
        return self.base.key_version(table, local)

    # --- unaffected by writes ---------------------------------------------------------------------

    @property
    def has_reads(self) -> bool:
        return self.base.has_reads

    def estimate(self, table: T) -> int:
        return self.base.estimate(table)

    def touch(self, table: T, key: Key) -> None:
        self.base.touch(table, key)

    def victims(self, table: T) -> Iterator[Key]:
        return self.base.victims(table)

    def tolerate(self, writes: Mapping[T, TableWrites]) -> Callable[[], None]:
        return self.base.tolerate(writes)

    def abort(self) -> None:
        self.base.abort()


class _OverlaidIndex[T](IndexReader):
    """An index of `base`, with the `own` entries of the changed rows, which `get` returns."""

    def __init__(
        self,
        base: TransactionReaderOf[T],
        table: T,
        own: ChangedEntries,
        get: Callable[[T, Key], TableEntry | None],
    ) -> None:
        self._base, self._table, self._own, self._get = base, table, own, get
        self.flags = own.flags()

    def _read_base[R](self, question: Question[R]) -> R:
        value, flags = self._base.read_index(self._table, question)
        self.flags |= flags
        return value

    def scan(self, question: RowsOf) -> list[IndexRow]:
        entries = self._own.entries(question.range, question.limit, question.backwards)
        rows = [(entry, self._get(self._table, key_of(entry))) for entry in entries]
        return self._own.over(self._read_base, question, rows)

    @override
    def entries(self, question: EntriesOf) -> list[bytes]:
        entries = self._own.entries(question.range, question.limit, question.backwards)
        return self._own.over(self._read_base, question, entries)

    @override
    def entries_among(self, question: EntriesAmong) -> list[bytes]:
        in_range = self._own.entries(question.range, None, question.backwards)
        entries = [entry for entry in in_range if key_of(entry) in question.keys]
        return self._own.over(self._read_base, question, entries[: question.limit])

    @override
    def count(self, question: CountOf) -> int:
        wanted, changed = question.range, self._own.by_key
        if len(changed) > _RECOUNTED:
            return super().count(question)
        reads = [partial(_entries, self._base.get, self._table, wanted, key) for key in changed]
        results: list[Any] = gather([partial(self._read_base, question), *reads])
        stored, *replaced = results
        hidden = sum(wanted.has(entry) for old in replaced for entry in old)
        return int(stored) - hidden + self._own.count(wanted)

    @override
    def key_set(self, question: KeySetOf) -> frozenset[str] | int:
        wanted, changed = question.range, self._own.by_key
        stored = self._read_base(KeySetOf(wanted))
        assert not isinstance(stored, int)
        written = {key for key, entries in changed.items() if wanted.is_in_key_set(entries)}
        return stored.difference(changed) | written


def _present(own: Changed) -> list[Item]:
    return [(key, entry) for key, entry in own.items() if entry is not None]


def _entries[T](
    get: Callable[[T, Key], TableEntry | None], table: T, wanted: IndexRange, key: Key
) -> list[bytes]:
    state = None if wanted.machine is None else get(wanted.machine, key)
    return wanted.index.entries(key, get(table, key), state)


def _widened(wanted: KeyRange, own: Changed) -> KeyRange:
    """Return a range with enough extra keys to replace those that `own` may hide."""
    return wanted if wanted.limit is None else wanted._replace(limit=wanted.limit + len(own))


def first_of_range(found: list[Any], wanted: KeyRange) -> list[Any]:
    """Return sorted keys or rows up to the limit of a range."""
    if wanted.limit is None:
        return found
    return found[max(0, len(found) - wanted.limit) :] if wanted.last else found[: wanted.limit]
