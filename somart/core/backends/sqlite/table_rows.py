"""On-demand access to the rows of one table in the SQLite file.

Once a table has outgrown memory, triggers maintain its row counts in `soma_counts(tbl, visible,
reserved)`. The triggers also keep the counts correct under older releases. If such a release
recreates the table, the triggers are lost and the rows are recounted. Tables whose entries expire
get an index on the expiry time.
"""

import json
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, Protocol

from ...errors import SomaError
from ..tables.row_cache import size_of
from .row_checksums import ADDED_OR_MISSING, CheckedSelect, companion, query
lazy from ...storage.rows import Key
lazy from ..tables.cached_row import CachedRow
lazy from ..tables.disk_table import Items, StoredCounts
lazy from ..tables.table import Table

Reveal = Callable[["Table", "Key", str, Any], Any]
"""Decodes a row's value, given its table, key, type tag and stored form."""
RevealAll = Callable[["Table", Sequence["Key"], Sequence[str], Sequence[Any]], Sequence[Any]]
"""Decodes the values of many rows."""

_UNEXPIRED = "NOT (expires > 0 AND expires <= ?)"
_RESERVED = "{0} >= '__' AND {0} < '_`'"
"""Matches the keys that begin with two underscores. The next character after `_` is a backquote."""


class SqlFile(Protocol):
    """The file that stores a table. Reads raise SomaError on failure, including corruption."""

    def select(
        self, table: Table, sql: str | CheckedSelect, args: Sequence[Any], is_overlaid: bool, /
    ) -> list[Any]:
        """Return the rows of a statement; a `CheckedSelect` compares their checksums.

        `is_overlaid` means that the caller hides the stored rows of unstored keys. It then need
        not wait for the end of a `LongWrite`.
        """

    def run_script(self, script: str) -> None:
        """Run a script in one transaction."""

    def has_all_checksums(self, name: str) -> bool | None:
        """Whether every row of an SQL table has a checksum; None if it is not protected."""

    def mark_damaged(self, table: Table, why: str) -> SomaError:
        """Record that a table is damaged, and return the error for whoever needs it."""


class SqlRows:
    """A `RowStore` on the SQL table `name`. For `is_overlaid`, see `SqlFile.select`."""

    def __init__(
        self,
        table: Table,
        name: str,
        file: SqlFile,
        reveal: Reveal,
        reveal_all: RevealAll,
        is_overlaid: bool = False,
    ) -> None:
        self._is_overlaid = is_overlaid
        self._ends = table.rules.ttl is not None
        self.name = name
        self._table = table
        self._file = file
        self._reveal = reveal
        self._reveal_all = reveal_all
        self._one = query(name, "{} WHERE key = ?")
        self._any = query(name, "{} WHERE key = ?", keys_only=True)
        self._unexpired = query(name, f"{{}} WHERE key = ? AND {_UNEXPIRED}", keys_only=True)

    def _run(self, sql: str | CheckedSelect, args: Sequence[Any]) -> list[tuple[Any, ...]]:
        return self._file.select(self._table, sql, args, self._is_overlaid)

    # --- numbers ---------------------------------------------------------------------------------

    def more_than(self, number: int) -> bool:
        """See `RowStore`. The highest row id is the number of rows that have ever existed."""
        if (known := self._stored_counts(self.name, self._ends)) is not None:
            return sum(known) > number
        if self._value(f'SELECT max(rowid) FROM "{self.name}"', 0) <= number:
            return False
        some = f'SELECT count(*) FROM (SELECT 1 FROM "{self.name}" LIMIT ?)'
        return bool(self._run(some, (number + 1,))[0][0] > number)

    def count(self, known: StoredCounts | None = None) -> tuple[int, int]:
        """See `RowStore`."""
        found = self._keep_counts(self.name, self._ends, known)
        if found is None:
            return self._count()
        self._verify_count()
        return found

    def _verify_count(self) -> None:
        """`len` reads no row, so compare the number of rows with the number of checksums."""
        complete, sums = self._file.has_all_checksums(self.name), companion(self.name)
        if complete is None or self._keep_counts(sums, ends=False) is None or not complete:
            return
        # One statement, because another thread may commit between two.
        both = "SELECT visible, reserved FROM soma_counts WHERE tbl IN (?, ?)"
        if len(set(self._run(both, (self.name, sums)))) > 1:
            raise self._file.mark_damaged(self._table, ADDED_OR_MISSING)

    def _keep_counts(
        self, name: str, ends: bool, known: StoredCounts | None = None
    ) -> tuple[int, int] | None:
        found = self._stored_counts(name, ends)
        if found is None:
            with suppress(SomaError):  # the disk is full: retry at the next start
                self._file.run_script(row_count_script(name, ends, known))
            found = self._stored_counts(name, ends)
        return found

    def _stored_counts(self, name: str, ends: bool) -> tuple[int, int] | None:
        """Return the stored row counts, or None if no triggers have maintained them."""
        if not self._run("SELECT 1 FROM pragma_table_info('soma_counts') LIMIT 1", ()):
            return None
        found = self._run("SELECT visible, reserved FROM soma_counts WHERE tbl = ?", (name,))
        if not found:  # most tables have none, and `sqlite_master` has no index
            return None
        wanted = [f"soma_added_{name}"]
        if ends:  # the index is missing if `ttl` was just added
            wanted.append(f"soma_ends_{name}")
        marks = ", ".join("?" * len(wanted))
        there = f"SELECT count(*) FROM sqlite_master WHERE name IN ({marks})"
        if self._run(there, wanted)[0][0] < len(wanted):
            return None
        return found[0][0], found[0][1]

    def _count(self) -> tuple[int, int]:
        reserved = self._value(
            f'SELECT count(*) FROM "{self.name}" WHERE {_RESERVED.format("key")}', 0
        )
        return self._value(f'SELECT count(*) FROM "{self.name}"', 0) - reserved, reserved

    def last(self) -> Key | None:
        """See `RowStore`."""
        return self._run(f'SELECT max(key) FROM "{self.name}"', ())[0][0]

    def _value(self, sql: str, default: int, *args: Any) -> int:
        found = self._run(sql, args)[0][0]
        return default if found is None else int(found)

    # --- rows ------------------------------------------------------------------------------------

    def read(self, key: Key) -> CachedRow | None:
        """See `RowStore`."""
        table = self._table
        try:
            rows = self._file.select(table, self._one, (key,), self._is_overlaid)
        except UnicodeEncodeError:
            return None  # no stored key has a lone surrogate
        if not rows:
            return None
        _, stored, tag, written, expires = rows[0]
        value = self._reveal(table, key, tag, stored)
        return CachedRow(value, written, expires, size_of(tag, stored))

    def some(self, keys: Sequence[Key]) -> Items:
        """See `RowStore`."""
        return self._items(self._run(_keys_query(self.name, len(keys)), keys))

    def count_of(self, keys: Sequence[Key]) -> int:
        """See `RowStore`."""
        source = _keys_source(len(keys)).format(f'"{self.name}"')
        return self._value(f"SELECT count(*) FROM {source}", 0, *keys) if keys else 0

    def _items(self, rows: list[tuple[Any, ...]]) -> Items:
        """Decode rows column by column, so that the loops run in builtins."""
        if not rows:
            return []
        keys, stored, tags, written, expires = zip(*rows, strict=True)
        values = self._reveal_all(self._table, keys, tags, stored)
        entries = map(CachedRow, values, written, expires, map(size_of, tags, stored))
        return list(zip(keys, entries, strict=True))

    def has(self, key: Key, now: int = 0) -> bool:
        """See `RowStore`."""
        try:
            return bool(
                self._run(self._unexpired, (key, now)) if now else self._run(self._any, (key,))
            )
        except UnicodeEncodeError:
            return False

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """See `RowStore`."""
        return self._items(self._page(False, after, most, backwards, now))

    def keys(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """See `RowStore`."""
        return self._page(True, after, most, backwards, now)

    def _page(
        self, keys_only: bool, after: Key | None, most: int, backwards: bool, now: int
    ) -> list[Any]:
        beyond, order = ("<", "DESC") if backwards else (">", "ASC")
        wanted, args = [], []
        if after is not None:
            wanted.append(f"key {beyond} ?")
            args.append(after)
        if now:
            wanted.append(_UNEXPIRED)
            args.append(now)
        where = f"WHERE {' AND '.join(wanted)}" if wanted else ""
        sql = query(self.name, f"{{}} {where} ORDER BY key {order} LIMIT ?", keys_only)
        return self._run(sql, (*args, most))

    # --- time ------------------------------------------------------------------------------------

    def over(self, now: int, most: int) -> list[Key]:
        """See `RowStore`."""
        sql = (
            f'SELECT key FROM "{self.name}" WHERE expires > 0 AND expires <= ? '
            "ORDER BY expires LIMIT ?"
        )
        return [key for (key,) in self._run(sql, (now, most))] if self._ends else []

    def count_expired(self, now: int, without: Collection[Key]) -> int:
        """See `RowStore`. It is one statement, because another thread may be writing those keys."""
        is_expired = f"expires > 0 AND expires <= ?1 AND NOT ({_RESERVED.format('key')})"
        excluded = f'(SELECT value AS wanted FROM json_each(?2)) CROSS JOIN "{self.name}"'
        sql = f"""
            SELECT (SELECT count(*) FROM "{self.name}" WHERE {is_expired})
                - (SELECT count(*) FROM {excluded} ON key = wanted WHERE {is_expired})"""
        return self._value(sql, 0, now, json.dumps(list(without))) if self._ends else 0

    def next_expiry(self, now: int) -> int:
        """See `RowStore`."""
        sql = f'SELECT min(expires) FROM "{self.name}" WHERE expires > ? AND expires > 0'
        return self._value(sql, 0, now) if self._ends else 0


@lru_cache(maxsize=1_024)
def _keys_query(name: str, keys: int) -> CheckedSelect:
    return query(name, _keys_source(keys))


def _keys_source(keys: int) -> str:
    """Return what selects the rows of this many keys. `IN` would first sort them into a tree."""
    listed = ", ".join(["(?)"] * keys)
    return f"(VALUES {listed}) AS wanted CROSS JOIN {{}} ON key = wanted.column1"


def row_count_script(name: str, ends: bool, known: StoredCounts | None = None) -> str:
    """Return a script that counts the rows of an SQL table and installs the counting triggers.

    With `ends`, it also creates the index on expiry times.
    """
    reserved, rows, visible, hidden = _RESERVED.format("key"), f'"{name}"', 0, 0
    if known is not None:
        visible, hidden, others = known
        rows = f"(SELECT key FROM {rows} WHERE key IN ({', '.join(map(_literal, others))}))"
    index = f'CREATE INDEX IF NOT EXISTS "soma_ends_{name}" ON "{name}"(expires) WHERE expires > 0;'
    return f"""
        CREATE TABLE IF NOT EXISTS soma_counts(
            tbl TEXT PRIMARY KEY, visible INTEGER NOT NULL, reserved INTEGER NOT NULL);
        INSERT OR REPLACE INTO soma_counts SELECT '{name}', {visible} + whole - r, {hidden} + r FROM
            (SELECT count(*) AS whole FROM {rows}),
            (SELECT count(*) AS r FROM {rows} WHERE {reserved});
        {_trigger(name, "added", "INSERT", "NEW", "+")}
        {_trigger(name, "gone", "DELETE", "OLD", "-")}
        {index if ends else ""}
    """


def _literal(key: Key) -> str:
    """Return a key as an SQL literal. Strings are hex-encoded, so they need no escaping."""
    return f"CAST(x'{key.encode().hex()}' AS TEXT)" if isinstance(key, str) else f"{key:d}"


def _trigger(name: str, mark: str, event: str, row: str, sign: str) -> str:
    reserved = f"({_RESERVED.format(f'{row}.key')})"
    return f"""
        CREATE TRIGGER IF NOT EXISTS "soma_{mark}_{name}" AFTER {event} ON "{name}" BEGIN
            UPDATE soma_counts SET
                visible = visible {sign} (1 - {reserved}), reserved = reserved {sign} {reserved}
            WHERE tbl = '{name}';
        END;
    """
