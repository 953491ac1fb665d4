"""A `Reader` that shows uncommitted writes on top of another reader.

A transaction sees its own writes this way. Backends use it for the writes of transactions that are
still committing, and for the earlier values that a snapshot keeps.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from heapq import merge
from operator import itemgetter
from typing import Any

from .index_keys import column_index_key, comparable, may_match, sort_key, sortable
from .interface import ALL, KeyRange, Query, QueryResult, Reader
from .rows import Item, Key, TableEntry, TableWrites, is_reserved_key

Changed = dict[Key, TableEntry | None]
"""Entries by key. None stands for a deletion."""

_MISSING: Any = object()


class Overlay:
    """Reads `writes` where they apply, and `base` otherwise."""

    __slots__ = ("base", "writes")

    def __init__(self, base: Reader, writes: dict[Any, TableWrites]) -> None:
        self.base = base
        self.writes = writes

    def get(self, table: Any, key: Key) -> TableEntry | None:
        pending = self.writes.get(table)
        if pending is not None:
            own: TableEntry | None = pending.data.get(key, _MISSING)
            if own is not _MISSING:
                return own
        return self.base.get(table, key)

    def write(self, table: Any, key: Key, entry: TableEntry | None) -> None:
        """Add a write, or a deletion if `entry` is None."""
        pending = self.writes.get(table)
        if pending is None:
            pending = self.writes[table] = TableWrites()
        pending.put(key, entry)

    def _changed(self, table: Any) -> Changed:
        pending = self.writes.get(table)
        return {} if pending is None else pending.data

    # --- key ranges -------------------------------------------------------------------------------

    def keys(self, table: Any, wanted: KeyRange = ALL) -> list[Key]:
        if not (own := self._changed(table)):
            return self.base.keys(table, wanted)
        found = [key for key in self.base.keys(table, _widened(wanted, own)) if key not in own]
        found += [key for key, _ in _present(own, wanted)]
        return _limited(sorted(found), wanted)

    def scan(self, table: Any, wanted: KeyRange = ALL) -> list[Item]:
        if not (own := self._changed(table)):
            return self.base.scan(table, wanted)
        found = [one for one in self.base.scan(table, _widened(wanted, own)) if one[0] not in own]
        found += _present(own, wanted)
        return _limited(sorted(found, key=itemgetter(0)), wanted)

    def stream(self, table: Any) -> Iterable[Item]:
        found = self.base.stream(table)
        if not (own := dict(self._changed(table))):
            return found
        others = (one for one in found if one[0] not in own)
        return merge(others, sorted(_present(own, ALL), key=itemgetter(0)), key=itemgetter(0))

    # --- indexes ----------------------------------------------------------------------------------

    def query(self, table: Any, query: Query) -> QueryResult | None:
        own = self._unindexed(table, query)
        if not own:
            return self.base.query(table, query)
        accept = query.accept

        def unchanged(key: Key, entry: TableEntry) -> bool:
            return key not in own and (accept is None or accept(key, entry))

        present = _present(own, ALL)
        if accept is not None and not all(_is_well_typed(query, *one) for one in present):
            return None  # a full scan raises the error, or does not, in the right order
        found = self.base.query(table, query._replace(accept=unchanged))
        if found is None:
            return None
        sorts, order = found.sorts, query.order
        for key, entry in present if order else ():
            sorts |= column_index_key(order, key, entry.value, "")[1]
        if order and not sortable(sorts):
            return None
        rows = found.rows + [one for one in present if self._matches(query, *one)]
        rows.sort(key=itemgetter(0))
        if order:
            rows.sort(key=lambda one: sort_key(order, one[1].value), reverse=query.descending)
        return QueryResult(rows[: query.limit], sorts)

    def _unindexed(self, table: Any, query: Query) -> Changed:
        """Return the rows whose value or state differs from what the indexes of `base` hold."""
        own = self._changed(table)
        if query.machine is None or not (moved := self._changed(query.machine)):
            return own
        return {**own, **{key: self.get(table, key) for key in moved}}

    def _matches(self, query: Query, key: Key, entry: TableEntry) -> bool:
        def state() -> str:
            found = self.get(query.machine, key)
            return query.initial if found is None else str(found.value)

        if not may_match(query.conditions, key, entry.value, state):
            return False
        return query.accept is None or query.accept(key, entry)

    def tally(self, table: Any, column: str) -> list[tuple[str, int]] | None:
        return None if self._changed(table) else self.base.tally(table, column)

    # --- counts -----------------------------------------------------------------------------------

    def count(self, table: Any, local: bool = False) -> int:
        base, pending = self.base, self.writes.get(table)
        number = base.count(table, local)
        if pending is None:
            return number
        version = local, base.key_version(table, local)
        return number + pending.growth(version, lambda key: base.has(table, key, local))

    def has(self, table: Any, key: Key, local: bool = False) -> bool:
        own = self._changed(table).get(key, _MISSING)
        return self.base.has(table, key, local) if own is _MISSING else own is not None

    def key_version(self, table: Any, local: bool = False) -> Hashable:
        """Return the version of `base`. It holds as long as `writes` does not change `has`."""
        return self.base.key_version(table, local)

    # --- unaffected by writes ---------------------------------------------------------------------

    @property
    def has_reads(self) -> bool:
        return self.base.has_reads

    def estimate(self, table: Any) -> int:
        return self.base.estimate(table)

    def touch(self, table: Any, key: Key) -> None:
        self.base.touch(table, key)

    def victims(self, table: Any) -> Iterator[Key]:
        return self.base.victims(table)

    def tolerate(self, writes: Mapping[Any, TableWrites]) -> Callable[[], None]:
        return self.base.tolerate(writes)

    def abort(self) -> None:
        self.base.abort()


def _present(own: Changed, wanted: KeyRange) -> list[Item]:
    """Return the visible entries of `own` within the bounds of a range."""
    after, before = wanted.after, wanted.before
    return [
        (key, entry)
        for key, entry in own.items()
        if entry is not None
        and not is_reserved_key(key)
        and (after is None or key > after)
        and (before is None or key < before)
    ]


def _widened(wanted: KeyRange, own: Changed) -> KeyRange:
    """Return a range with enough extra keys to replace those that `own` may hide."""
    return wanted if wanted.limit is None else wanted._replace(limit=wanted.limit + len(own))


def _limited(found: list[Any], wanted: KeyRange) -> list[Any]:
    if wanted.limit is None:
        return found
    return found[max(0, len(found) - wanted.limit) :] if wanted.last else found[: wanted.limit]


def _is_well_typed(query: Query, key: Key, entry: TableEntry) -> bool:
    return all(
        comparable(column_index_key(column, key, entry.value, "")[1], op, value)
        for column, op, value in query.conditions
    )
