"""Reads of many rows: the SQL that performs them, and the writes that would change their results.

A read is validated by running its SQL again and comparing a digest of the keys and versions. The
SQL contains only numbers and hexadecimal strings besides its own text.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any

from ...model.query import EQUAL, Columns, field_columns, is_state
from ...storage.index_keys import index_key
from ...storage.interface import KeyRange, Query
from ...storage.rows import Item, Key, TableEntry, is_reserved_key
from .index_layout import END, GENERATION, VALUE, encode_index_key
from .schema import VISIBLE
from .table import PostgresTable, Write

MAX_SHAPES = 64
"""The combinations of type flags that are looked up. A table with more is scanned."""

_ROW = "r.key, r.version, r.kind, r.value, r.written, r.expires"
_NO_VALUE = "null::text, null::bytea, 0::bigint, 0::bigint"


def _literal(data: bytes) -> str:
    return f"'\\x{data.hex()}'::bytea"


def _unexpired(table: PostgresTable, now: int) -> str:
    return "" if table.rules.ttl is None else f" and r.expires not between 1 and {now}"


def _limit(limit: int | None) -> str:
    return "" if limit is None else f" limit {min(limit, 1 << 62)}"


@dataclass(eq=False)
class RangeRead:
    """A read by `sql`. Once it is fetched, `found` has the keys and versions, and `rows` the rows.

    `tables` are those that it reads, beginning with the one that the rows belong to.
    """

    tables: tuple[PostgresTable, ...]
    sql: str
    found: list[tuple[bytes, int]] = field(default_factory=list)
    rows: list[Item] = field(default_factory=list)
    seen: set[Key] = field(default_factory=set)

    def receive(self, rows: Sequence[tuple[Any, ...]]) -> None:
        """Take the result of `sql`. Raises SomaError if a row is damaged."""
        table = self.tables[0]
        self.found = [(row[1], row[2]) for row in rows]
        self.rows = [
            (key := table.decode_key(stored), table.decode(key, *row))
            for _, stored, *row in rows
            if row[1] is not None
        ]

    def digest(self) -> bytes:
        """Return what `soma.outdated` computes for an unchanged result."""
        parts = [sha256(key).digest() + n.to_bytes(8, signed=True) for key, n in self.found]
        return sha256(b"".join(parts)).digest()

    def is_changed_by(self, write: Write) -> bool:
        """Return whether a write to one of `tables` may change the result."""
        return True

    def until(self, key: Key, entry: TableEntry | None) -> RangeRead:
        """Return a fetched read without what follows a row in its order, wherever that row is."""
        return self


class _CutRead(RangeRead):
    """The rows of `whole` for which `condition`, about the row `q`, and so `is_within` holds."""

    def __init__(
        self, whole: RangeRead, condition: str, is_within: Callable[[Key, Any], bool]
    ) -> None:
        super().__init__(whole.tables, f"select * from ({whole.sql}) q where {condition}")
        self._whole, self._is_within = whole, is_within
        entries, decode = dict(whole.rows), whole.tables[0].decode_key
        keys = ((decode(one[0]), one) for one in whole.found)
        self.found = [one for key, one in keys if is_within(key, entries.get(key))]
        self.seen = {decode(key) for key, _ in self.found}

    def is_changed_by(self, write: Write) -> bool:
        is_outside = write.table is self.tables[0] and write.key not in self.seen
        if is_outside and (write.entry is None or not self._is_within(write.key, write.entry)):
            return False
        return self._whole.is_changed_by(write)


class KeyRead(RangeRead):
    """The keys of a range, with or without their values."""

    def __init__(self, table: PostgresTable, wanted: KeyRange, values: bool, now: int) -> None:
        where = f"table_id = {table.id} and {VISIBLE}{_unexpired(table, now)}"
        for bound, op in ((wanted.after, ">"), (wanted.before, "<")):
            if bound is not None:
                where += f" and key {op} {_literal(table.encode_key(bound))}"
        columns = _ROW if values else f"key, 0::bigint, {_NO_VALUE}"
        order = f"key{' desc' if wanted.last else ''}{_limit(wanted.limit)}"
        super().__init__(
            (table,), f"select {columns} from soma.rows r where {where} order by {order}"
        )
        self._wanted = wanted
        self._values = values
        self.keys: list[Key] = []

    def receive(self, rows: Sequence[tuple[Any, ...]]) -> None:
        super().receive(rows)
        self.keys = [self.tables[0].decode_key(key) for key, _ in self.found]
        self.seen = set(self.keys)
        if self._wanted.last:
            self.keys.reverse()
            self.rows.reverse()

    def is_changed_by(self, write: Write) -> bool:
        key, (after, before, limit, last) = write.key, self._wanted
        if key in self.seen:
            return self._values or write.entry is None
        if write.entry is None or is_reserved_key(key) or limit == 0:
            return False
        if len(self.keys) == limit:
            after, before = (self.keys[0], before) if last else (after, self.keys[-1])
        return bool((after is None or key > after) and (before is None or key < before))

    def until(self, key: Key, entry: TableEntry | None) -> RangeRead:
        op, compare = (">=", operator.ge) if self._wanted.last else ("<=", operator.le)
        condition = f"q.key {op} {_literal(self.tables[0].encode_key(key))}"
        return _CutRead(self, condition, lambda other, _entry: bool(compare(other, key)))


class CountRead(RangeRead):
    """The number of a table's rows."""

    def __init__(self, table: PostgresTable, now: int) -> None:
        count = f"(select coalesce(sum(rows), 0) from soma.counts where table_id = {table.id})"
        if table.rules.ttl is not None:
            expired = f"table_id = {table.id} and expires > 0 and expires <= {now} and {VISIBLE}"
            count += f" - (select count(*) from soma.rows where {expired})"
        super().__init__((table,), f"select ''::bytea, ({count})::bigint, {_NO_VALUE}")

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
        super().__init__((table,), f"select key, 0::bigint, {_NO_VALUE} {rows}")


class VictimRead(RangeRead):
    """The first rows in a table's eviction order, after `skip` of them. It is never validated."""

    def __init__(self, table: PostgresTable, skip: int, limit: int) -> None:
        ranked, order = ("", "key") if table.log else (" and rank is not null", "uses, rank")
        sql = (
            f"select key, coalesce(uses, 0), {_NO_VALUE} from soma.rows where table_id = {table.id}"
            f"{ranked} and {VISIBLE} order by {order} offset {skip} limit {limit}"
        )
        super().__init__((table,), sql)


class ShapeRead(RangeRead):
    """The table's prefix, followed by the distinct shapes of its rows.

    Each has the layout's generation as its version, so a result in an unknown layout is recognized.
    """

    def __init__(self, table: PostgresTable) -> None:
        self.layout = table.layout
        shapes = f"soma.shapes({table.id}, {GENERATION}, {MAX_SHAPES + 2})"
        super().__init__((table,), f"select *, {_NO_VALUE} from {shapes}")

    @property
    def shapes(self) -> list[bytes] | None:
        """The shapes, or None if they do not tell which types the columns have."""
        is_usable = self.found[0][1] == self.layout.generation and len(self.found) <= MAX_SHAPES + 1
        return [shape for shape, _ in self.found[1:]] if is_usable else None

    def is_changed_by(self, write: Write) -> bool:
        shape = write.index_row(self.layout)[0]
        return shape is not None and (shape, self.layout.generation) not in self.found


class IndexRead(RangeRead):
    """The first `limit` candidates of a query, by the complete index on `columns`."""

    def __init__(
        self, table: PostgresTable, query: Query, columns: Columns, limit: int | None, now: int
    ) -> None:
        self._layout, self._query, self._limit = table.layout, query, limit
        self._position = table.layout.indexes.index(columns)
        self._low, self._high = _bounds(table.layout.prefix, field_columns(columns), query)
        self._states = [v for c, op, v in query.conditions if is_state(c) and op == EQUAL]
        self._last = b""
        machine = query.machine if self._states else None
        assert machine is None or isinstance(machine, PostgresTable)
        sql = self._sql(table, machine, bool(field_columns(columns)), _unexpired(table, now))
        super().__init__((table,) if machine is None else (table, machine), sql + _limit(limit))

    def _sql(
        self, table: PostgresTable, machine: PostgresTable | None, has_fields: bool, alive: str
    ) -> str:
        query = self._query
        states = None if machine is None else machine.layout.position((VALUE,))
        if machine and states is not None and not has_fields and self._states[0] != query.initial:
            first = machine.layout.prefix + encode_index_key(index_key(self._states[0])[0])
            return (
                f"select {_ROW} from soma.rows m, lateral (select * from soma.rows r where "
                f"r.table_id = {table.id} and r.key = m.key{alive} limit 1) r "
                f"where m.places[{states + 1}] = {_literal(first)} order by m.key"
            )
        sort_key = f"places[{self._position + 1}]"
        if self._low == self._high:
            where, order = f"{sort_key} = {_literal(self._low)}", "key"
        else:
            where = f"{sort_key} between {_literal(self._low)} and {_literal(self._high)}"
            # The expression keeps the planner from trying to read in key order.
            order = f"{sort_key}{' desc' * query.descending}, key" if query.order else "key || ''"
        if machine is not None:
            state = _literal(str(self._states[0]).encode("utf-8", "surrogatepass"))
            where += (
                f" and coalesce((select m.value from soma.rows m where m.table_id = {machine.id} "
                f"and m.key = r.key), {_literal(query.initial.encode())}) = {state}"
            )
        return f"select {_ROW} from soma.rows r where {where}{alive} order by {order}"

    @property
    def is_exhausted(self) -> bool:
        """Whether there are no further candidates."""
        return len(self.rows) != self._limit

    def receive(self, rows: Sequence[tuple[Any, ...]]) -> None:
        super().receive(rows)
        self.seen = {key for key, _ in self.rows}
        if self.rows and not self.is_exhausted and self._query.order:
            self._last = self._layout.index_row(*self.rows[-1])[1][self._position]

    def is_changed_by(self, write: Write) -> bool:
        if write.key in self.seen:
            return True
        if write.table is not self.tables[0]:
            return write.entry is None or write.entry.value in self._states
        sort_keys = write.index_row(self._layout)[1]
        if not sort_keys or not self._low <= (sort_key := sort_keys[self._position]) <= self._high:
            return False
        if self.is_exhausted or not self.rows:
            return self.is_exhausted
        if self._last and sort_key != self._last:
            return (sort_key > self._last) == self._query.descending
        return bool(write.key < self.rows[-1][0])

    def until(self, key: Key, entry: TableEntry | None) -> RangeRead:
        table, descending = self.tables[0], self._query.descending
        by_key = f"q.key <= {_literal(table.encode_key(key))}"
        if not self._query.order:
            return _CutRead(self, by_key, lambda other, _entry: bool(other <= key))

        def sort_key_of(key: Key, entry: Any) -> bytes:
            sort_keys = self._layout.index_row(key, entry)[1]
            return sort_keys[self._position] if sort_keys else b""

        def is_within(other: Key, entry: TableEntry) -> bool:
            sort_key = sort_key_of(other, entry)
            return bool(other <= key) if sort_key == last else (sort_key > last) == descending

        last, sort_key = sort_key_of(key, entry), f"places[{self._position + 1}]"
        condition = (
            f"(select {sort_key} {'>' if descending else '<'} {_literal(last)} or "
            f"({sort_key} = {_literal(last)} and {by_key}) from soma.rows "
            f"where table_id = {table.id} and key = q.key)"
        )
        return _CutRead(self, condition, is_within)


def _bounds(prefix: bytes, columns: Columns, query: Query) -> tuple[bytes, bytes]:
    """Return the first and last index key that a row may have if it meets the conditions."""
    for column in columns:
        sort_keys: dict[str, list[bytes]] = {"=": [], "<": [], ">": []}
        for name, op, value in query.conditions:
            if name == column:
                sort_keys[op[0]].append(encode_index_key(index_key(value)[0]))
        if not sort_keys["="]:
            low, high = max(sort_keys[">"], default=b""), min(sort_keys["<"], default=END)
            return prefix + low, prefix + high
        prefix += sort_keys["="][0]
    return prefix, prefix
