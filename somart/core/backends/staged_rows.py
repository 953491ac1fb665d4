"""The private SQLite file in which a bulk load waits for its checks (design/bulk.md).

A row's position is its number in the import. Stored rows that the checks need are copied in with
negative positions. A *deferred* row is left to ordinary transactions, and is invisible here.
"""

from collections.abc import AsyncGenerator, Generator, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import apsw

from ..base import limits
from ..storage.index_questions import IndexReader, IndexResult, IndexRow, Question, RowsOf
from ..storage.index_ranges import IndexUnusable
from ..storage.indexes import FIRST, Index
from ..storage.interface import ALL, KeyRange, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..storage.value_codec import decode

_ROWS_PER_INSERT = 100
_LIVE = "position not in (select position from deferred)"
_SCHEMA = """
pragma locking_mode = exclusive; pragma journal_mode = truncate; pragma cache_size = -16000;
create table if not exists batches(start integer primary key, digest);
create table if not exists deferred(position integer primary key, is_invalid);
"""


class Layout(NamedTuple):
    """The indexes that a table's checks read, and how many values `v0`, `v1` … they compare."""

    indexes: Sequence[Index]
    values: int


class TableBatch(NamedTuple):
    """Rows as (position, key, kind, content, *values), and (entry, position) for each index."""

    rows: list[tuple[Any, ...]]
    entries: Sequence[list[tuple[bytes, int]]]


class BulkLoader(Protocol):
    """A store's part of one bulk load. Its methods raise SomaError."""

    folder: Path | None
    """Where the staging file belongs, or None for the temporary directory."""
    identity: str
    """Distinguishes the data of stores that have no `folder`."""

    def accepts(self, table: Any) -> bool:
        """Return whether it can fill a table."""

    def watched_pages(self, table: Any) -> AsyncGenerator[list[Item]]:
        """Yield the rows of another table. Nothing is published if they change afterwards."""

    def write(self, staged: StagedRows, tables: Sequence[Any]) -> Generator[int]:
        """Write the rows, yielding how many rows and entries each step adds. This blocks."""

    def publish(self, tables: Sequence[Any]) -> None:
        """Make all rows visible at once, unless the last step of `write` has done so."""

    def build_indexes(self) -> Iterator[str]:
        """Build the indexes of the published rows, and yield the progress after each step."""


class StagedRows:
    """The file, which is also the `Reader` of rules. Its methods raise apsw.Error."""

    has_reads = False

    def __init__(self, path: Path, layouts: Mapping[TableHandle, Layout]) -> None:
        self.path, self.layouts = path, layouts
        self._connection = apsw.Connection(str(path))
        self._run: Any = self._connection.execute
        self._names = {table: f"t{number}" for number, table in enumerate(layouts)}
        self._columns: dict[str, list[str]] = {}
        self._counts: dict[TableHandle, int] = {}
        for table, (indexes, values) in layouts.items():
            self._columns[self._names[table]] = ["key", *(f"v{n}" for n in range(values))]
            self._columns |= {self._index_name(table, index): ["entry"] for index in indexes}
        self._run(_SCHEMA).fetchall()
        with self._connection:
            for name, (first, *others) in self._columns.items():
                row = ["position integer primary key, key, kind, content", *others]
                columns = ", ".join(row) if first == "key" else "entry, position"
                self._run(f"create table if not exists {name}({columns})")

    def _index_name(self, table: TableHandle, index: Index) -> str:
        return f"{self._names[table]}_index{self.layouts[table].indexes.index(index)}"

    def close(self) -> None:
        self._connection.close(True)

    # --- staging ----------------------------------------------------------------------------------

    def digests(self) -> list[str]:
        """Return the digests of the batches in their order."""
        return [digest for (digest,) in self._run("select digest from batches order by start")]

    def truncate(self, end: int) -> None:
        """Keep only the batches before a position, and forget the results of earlier checks."""
        with self._connection:
            for name in (*self._columns, "deferred"):
                self._run(f"delete from {name} where position < 0 or position >= ?", (end,))
            self._run("delete from batches where start >= ?", (end,))
            self._run("delete from deferred where not is_invalid")

    def add_batch(
        self,
        start: int,
        digest: str,
        tables: Iterable[tuple[TableHandle, TableBatch]],
        invalid: Iterable[int],
    ) -> None:
        """Store a batch atomically."""
        with self._connection:
            self._run("insert into batches values (?, ?)", (start, digest))
            self._connection.executemany("insert into deferred values (?, 1)", zip(invalid))
            for table, batch in tables:
                self.add_rows(table, batch)

    def add_rows(self, table: TableHandle, batch: TableBatch) -> None:
        self._counts.clear()
        with self._connection:
            self._insert(self._names[table], batch.rows)
            for index, entries in zip(self.layouts[table].indexes, batch.entries, strict=True):
                self._insert(self._index_name(table, index), entries)

    def _insert(self, name: str, rows: Sequence[tuple[Any, ...]]) -> None:
        """Insert many rows per statement, which costs half as much as `executemany`."""
        for start in range(0, len(rows), _ROWS_PER_INSERT):
            part = rows[start : start + _ROWS_PER_INSERT]
            marks = ", ".join([f"({', '.join('?' * len(part[0]))})"] * len(part))
            self._run(f"insert into {name} values {marks}", [*chain.from_iterable(part)])

    # --- checks -----------------------------------------------------------------------------------

    def _sort(self, name: str, column: str) -> None:
        self._run(f"create index if not exists {name}_{column} on {name}({column})")

    def prepare_reads(self, table: TableHandle) -> None:
        """Sort a table's keys and entries, so that a rule's reads are lookups."""
        self._sort(self._names[table], "key")
        for index in self.layouts[table].indexes:
            self._sort(self._index_name(table, index), "entry")

    def _defer(self, table: TableHandle, condition: str, *args: Any) -> int:
        self._counts.clear()
        rows = f"{self._names[table]} own where position >= 0 and {condition}"
        self._run(f"insert or ignore into deferred select position, 0 from {rows}", args)
        return self._connection.changes()

    def defer_keys(self, table: TableHandle, keys: Iterable[Key]) -> int:
        """Defer the imported rows with these keys, and return their number."""
        with self._connection:
            count = sum(self._defer(table, "key = ?", key) for key in keys)
        return count

    def defer_duplicates(self, table: TableHandle, column: str) -> int:
        """Defer all but the first of the rows that share a value, and return their number."""
        self._sort(name := self._names[table], column)
        groups = f"""select {column} as shared, min(position) as first from {name}
            where {column} is not null and {_LIVE} group by {column} having count(*) > 1"""
        later = f"({groups}) cross join {name} on {column} = shared and position > first"
        return self._defer(table, f"position in (select position from {later})")

    def defer_orphans(
        self, table: TableHandle, column: str, parent: TableHandle, target: str
    ) -> int:
        """Defer the rows whose value is in no row of `parent`, and return their number."""
        self._sort(name := self._names[parent], target)
        referred = f"select 1 from {name} where {target} = own.{column} and {_LIVE}"
        return self._defer(table, f"{column} is not null and not exists ({referred})")

    def deferred(self, start: int) -> list[int]:
        """Return a page of the deferred positions from `start` on."""
        sql = "select position from deferred where position >= ? order by position limit ?"
        return [position for (position,) in self._run(sql, (start, limits.BULK_PAGE_ROWS))]

    # --- publishing -------------------------------------------------------------------------------

    def row_pages(self, table: TableHandle) -> Iterator[list[tuple[str, str, str]]]:
        """Yield the key, kind and content of all rows, in the order of their keys."""
        page, size = [], 0
        sql = f"select key, kind, content from {self._names[table]} where {_LIVE} order by key"
        for row in self._run(sql):
            page.append(row)
            size += len(row[2])
            if size > limits.IMPORT_BATCH_BYTES or len(page) == limits.BULK_PAGE_ROWS:
                yield page
                page, size = [], 0
        yield page

    # --- see `Reader` -----------------------------------------------------------------------------

    def get(self, table: TableHandle, key: Key) -> TableEntry | None:
        sql = f"select kind, content from {self._names[table]} where key = ? and {_LIVE}"
        rows = self._run(sql, (key,)).fetchall()
        return TableEntry(decode(*rows[0])) if rows else None

    def keys(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Key]:
        return [key for key, _ in self.scan(table, wanted)]

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        ends = (">", wanted.after), ("<", wanted.before)
        bounds = {op: key for op, key in ends if key is not None}
        sql = f"""select key, kind, content from {self._names[table]}
            where {"".join(f"key {op} ? and " for op in bounds)} {_LIVE}
            order by key {"desc" if wanted.last else ""} limit coalesce(?, -1)"""
        rows = self._run(sql, (*bounds.values(), wanted.limit))
        items = [(key, TableEntry(decode(kind, content))) for key, kind, content in rows]
        return items[::-1] if wanted.last else items

    def stream(self, table: TableHandle) -> Iterator[Item]:
        wanted = KeyRange(limit=limits.ROWS_PER_PAGE)
        while page := self.scan(table, wanted):
            yield from page
            wanted = wanted._replace(after=page[-1][0])

    def read_index[R](self, table: TableHandle, question: Question[R]) -> IndexResult[R]:
        if (index := question.range.index) not in self.layouts[table].indexes:
            raise IndexUnusable
        name = self._index_name(table, index)
        if self._run(f"select 1 from {name} where entry < ? limit 1", (FIRST,)).get:
            raise IndexUnusable  # a marker
        return _StagedIndex(self._connection, name, self._names[table]).read(question)

    def count(self, table: TableHandle, local: bool = False) -> int:
        if table not in self._counts:
            sql = f"select count(*) from {self._names[table]} where {_LIVE}"
            self._counts[table] = self._run(sql).get
        return self._counts[table]

    estimate = count


class _StagedIndex(IndexReader):
    """The index in the SQL table `entries`, of the rows in the SQL table `rows`."""

    def __init__(self, connection: apsw.Connection, entries: str, rows: str) -> None:
        self._run: Any = connection.execute
        self._source = f"{entries} cross join {rows} using (position)"

    def scan(self, question: RowsOf) -> Iterator[IndexRow]:
        wanted = question.range
        sql = f"""select entry, kind, content from {self._source}
            where entry >= ? and entry < ? and {_LIVE}
            order by entry {"desc" if question.backwards else ""} limit coalesce(?, -1)"""
        stored = self._run(sql, (wanted.low, wanted.high, None if wanted.tests else question.limit))
        rows = ((entry, TableEntry(decode(*row))) for entry, *row in stored if wanted.has(entry))
        return islice(rows, question.limit)
