"""A `Reader` that shows uncommitted writes on top of another reader.

A transaction sees its own writes this way. Backends use it for the writes of transactions that are
still committing, and for the earlier values that a snapshot keeps.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from functools import partial
from heapq import merge
from operator import itemgetter
from typing import Any

from .fetching import gather
from .readers import ALL, KeyRange, TransactionReaderOf
from .rows import Item, Key, TableEntry, is_reserved_key
from .table_writes import Changed, TableWrites
lazy from .index_entries import ChangedEntries
lazy from .index_ranges import IndexPage, IndexRange, IndexUnusable, Match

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

    def read_index(self, table: T, wanted: IndexRange) -> IndexPage:
        if not (self.writes and (self._changed(table) or self._changed(wanted.machine))):
            return self.base.read_index(table, wanted)
        if wanted.matching is not None:  # `base` would test the words of the old rows
            raise IndexUnusable
        if wanted.intersects_links:  # `base` would skip the entries that a new link completes
            wanted = wanted._replace(intersection=None)
        read = partial(self.base.read_index, table)
        own = self._changed_entries(table, wanted)
        if wanted.lists_entries:
            return own.over(read, wanted, partial(self._row, table))
        if wanted.form == "key_set":
            page = read(wanted._replace(limit=None))
            written = {key for key, entries in own.by_key.items() if wanted.is_in_key_set(entries)}
            matches: list[Match] = [(b"", page.key_set.difference(own.by_key)), (b"", written)]
        elif wanted.form == "count" and len(own.by_key) <= _RECOUNTED:
            reads = [partial(_entries, self.base.get, table, wanted, key) for key in own.by_key]
            found: list[Any] = gather([partial(read, wanted), *reads])
            page, *replaced = found
            hidden = sum(wanted.has(entry) for old in replaced for entry in old)
            matches = [*page.matches, (b"", own.count(wanted) - hidden)]
        else:
            page = own.over(read, wanted.reading("keys"), partial(self._row, table))
            matches = [(entry, 1) for entry, _ in page.matches]
        return wanted.page(matches, page.flags | own.flags())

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
