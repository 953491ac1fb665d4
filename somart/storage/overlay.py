"""A `Reader` that shows uncommitted writes on top of another reader.

A transaction sees its own writes this way. Backends use it for the writes of transactions that are
still committing, and for the earlier values that a snapshot keeps.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from heapq import merge
from operator import itemgetter
from typing import Any, Generic, TypeVar, cast

from ..model.query import EQUAL, QueryCondition, is_state
from .index_keys import comparable, index_key, may_satisfy, sort_key, sortable
from .interface import ALL, KeyRange, Query, QueryResult, TransactionReaderOf
from .rows import Item, Key, TableEntry, is_reserved_key
from .table_writes import Changed, TableWrites

T = TypeVar("T")

_MISSING: Any = object()


class Overlay(Generic[T]):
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

    # --- key ranges -------------------------------------------------------------------------------

    def keys(self, table: T, wanted: KeyRange = ALL) -> list[Key]:
        if not (own := self._changed(table)):
            return self.base.keys(table, wanted)
        found = [key for key in self.base.keys(table, _widened(wanted, own)) if key not in own]
        found += [key for key, _ in _present(own, wanted)]
        return first_of_range(sorted(found), wanted)

    def scan(self, table: T, wanted: KeyRange = ALL) -> list[Item]:
        if not (own := self._changed(table)):
            return self.base.scan(table, wanted)
        found = [one for one in self.base.scan(table, _widened(wanted, own)) if one[0] not in own]
        found += _present(own, wanted)
        return first_of_range(sorted(found, key=itemgetter(0)), wanted)

    def stream(self, table: T) -> Iterable[Item]:
        found = self.base.stream(table)
        if not (own := dict(self._changed(table))):
            return found
        others = (one for one in found if one[0] not in own)
        return merge(others, sorted(_present(own, ALL), key=itemgetter(0)), key=itemgetter(0))

    # --- indexes ----------------------------------------------------------------------------------

    def query(self, table: T, query: Query) -> QueryResult | None:
        pending = self._unindexed(table, query)
        if pending is None or not (own := pending.data):
            return self.base.query(table, query)
        if query.is_by_item:
            return _with_all_changes(self.base.query(table, query), own)
        accept, order = query.accept, query.order
        if not all(comparable(pending.column(c).sorts, op, v) for c, op, v in query.conditions):
            return None  # a full scan raises the error, or does not, in the right order

        def unchanged(key: Key, entry: TableEntry) -> bool:
            return key not in own and (accept is None or accept(key, entry))

        found = self.base.query(table, query._replace(accept=unchanged))
        if found is None:
            return None
        sorts = found.sorts | (pending.column(order).sorts if order else 0)
        if not sortable(sorts):
            return None
        if not (matching := self._matching(pending, query)):
            return QueryResult(found.rows, sorts)
        return QueryResult(first_of_query(found.rows + matching, query), sorts)

    def _unindexed(self, table: T, query: Query) -> TableWrites | None:
        """Return the rows whose value or state differs from what the indexes of `base` hold."""
        if query.machine is None or not (moved := self._changed(cast("T", query.machine))):
            return self.writes.get(table)
        found = TableWrites()
        for key in (*self._changed(table), *moved):
            found.put(key, self.get(table, key))
        return found

    def _matching(self, pending: TableWrites, query: Query) -> list[Item]:
        """Return the rows of `pending` that may satisfy the conditions and are accepted."""
        keys: Iterable[Key] = pending.data
        # Equality narrows the keys fastest, and a state takes a read.
        for column, op, value in sorted(query.conditions, key=_cost):
            index, wanted = pending.column(column), index_key(value)[0]
            if is_state(column):
                keys = [key for key in keys if key in index.sort_keys]
                keys = [key for key in keys if may_satisfy(self._state(query, key), op, wanted)]
            elif op == EQUAL:
                equal = index.by_index_key.get(wanted, {})
                keys = equal if keys is pending.data else [key for key in keys if key in equal]
            else:
                index_keys = index.sort_keys
                keys = [
                    key
                    for key in keys
                    if key in index_keys and may_satisfy(index_keys[key], op, wanted)
                ]
        rows = _present({key: pending.data[key] for key in keys}, ALL)
        return rows if query.accept is None else [one for one in rows if query.accept(*one)]

    def _state(self, query: Query, key: Key) -> str:
        found = self.get(cast("T", query.machine), key)
        return query.initial if found is None else str(found.value)

    def tally(self, table: T, column: str) -> list[tuple[str, int]] | None:
        return None if self._changed(table) else self.base.tally(table, column)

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


def _with_all_changes(found: QueryResult | None, own: Changed) -> QueryResult | None:
    """Return the result of a query with every changed row as a candidate."""
    if found is None:
        return None
    rows = [one for one in found.rows if one[0] not in own] + _present(own, ALL)
    return QueryResult(sorted(rows, key=itemgetter(0)))


def _widened(wanted: KeyRange, own: Changed) -> KeyRange:
    """Return a range with enough extra keys to replace those that `own` may hide."""
    return wanted if wanted.limit is None else wanted._replace(limit=wanted.limit + len(own))


def first_of_query(rows: list[Item], query: Query) -> list[Item]:
    """Return rows in the order of a query, up to its limit."""
    rows = sorted(rows, key=itemgetter(0))
    if order := query.order:
        rows.sort(key=lambda one: sort_key(order, one[1].value), reverse=query.descending)
    return rows[: query.limit]


def first_of_range(found: list[Any], wanted: KeyRange) -> list[Any]:
    """Return sorted keys or rows up to the limit of a range."""
    if wanted.limit is None:
        return found
    return found[max(0, len(found) - wanted.limit) :] if wanted.last else found[: wanted.limit]


def _cost(condition: QueryCondition) -> tuple[bool, bool]:
    return is_state(condition.column), condition.op != EQUAL
