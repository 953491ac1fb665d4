"""Publishes a bulk load on PostgreSQL, with COPY and in one transaction."""

import secrets
from collections.abc import AsyncGenerator, Generator, Iterator, Mapping, Sequence
from struct import Struct

from ....core.backends.staged_rows import BulkLoader, StagedRows
from ....core.base import limits
from ....core.errors import SomaError
from ....core.storage.hints import pages
from ....core.storage.indexes import Index
from ....core.storage.interface import AnyStore
from ....core.storage.rows import Item, TableEntry
from ....core.storage.value_codec import decode
from ..batches.locks import table_lock
from ..connections.connection import NO_TIME_LIMITS, Blocking, Pool, connect
from ..layout.index_schema import MAINTAINED
from ..layout.schema import VISIBLE
from ..layout.table import PostgresTable

_ROWS = "copy soma.rows (table_id, version, written, expires, key, kind, value) from stdin binary"
_ROW_TYPES = "int4", "int8", "int8", "int8", "text", "text", "text"
"""The binary form of `text` is UTF-8, which is what the `bytea` columns hold."""
_COPY_HEADER = b"PGCOPY\n\xff\r\n\0" + bytes(8)
_COPY_TRAILER = b"\xff\xff"
_FIRST_OF_TWO_FIELDS = Struct("!hi8s").pack
_NEXT_FIELD = Struct("!i8s").pack
"""A field starts with its length, and both fields of an entry continue with the index's id."""
_SUMMARY = f"""select count(*), coalesce(sum(version), 0) from soma.rows
    where table_id = %s and {VISIBLE}"""
_STATE = """select (select coalesce(sum(rows), 0) from soma.counts where table_id = t.id),
    array(select id from soma.indexes where table_id = t.id and not retired order by id)
    from soma.tables t where id = %s"""


class PostgresLoader(BulkLoader):
    """The `BulkLoader` of a single database."""

    folder = None

    def __init__(self, store: AnyStore, pool: Pool) -> None:
        self._store, self._pool = store, pool
        self.identity = pool.guard.partition(",")[0]  # the instance, without this process
        self._summaries: dict[PostgresTable, tuple[int, int]] = {}

    def accepts(self, table: object) -> bool:
        return isinstance(table, PostgresTable) and table.indexes.keys() >= {*table.declared}

    async def watched_pages(self, table: object) -> AsyncGenerator[list[Item]]:
        if not isinstance(table, PostgresTable):
            raise SomaError("a rule reads a slot that is not in the database")
        count = versions = 0  # each write gives a row a random version
        async for page in pages(self._store, table):
            count, versions = count + len(page), versions + sum(row.revision for _, row in page)
            yield page
        self._summaries[table] = count, versions

    def write(self, staged: StagedRows, tables: Sequence[PostgresTable]) -> Generator[int]:
        with connect(self._pool.url) as connection, connection.transaction():
            connection.execute(
                f"""{NO_TIME_LIMITS};
                set local idle_in_transaction_session_timeout = '{limits.BULK_IDLE_SECONDS}s';
                select {MAINTAINED}, {self._pool.guard}""".encode()
            )
            counts = [staged.count(table) for table in tables]
            for table in tables:
                for page in staged.row_pages(table):
                    yield _copy_page(connection, table, page)
            self._validate(connection, tables)
            ids = [table.id for table in tables]
            connection.execute("select soma.count(%s::int[], %s::int[])", (ids, counts))

    def _validate(self, connection: Blocking, tables: Sequence[PostgresTable]) -> None:
        """Keep other writers out until the commit, and check that none has come first."""
        locks = sorted(map(table_lock, (*tables, *self._summaries)))
        connection.execute("select soma.lock(%s::bigint[], %s)", (locks, [True] * len(locks)))
        for table, summary in self._summaries.items():
            if connection.execute(_SUMMARY, (table.id,)).fetchone() != summary:
                raise SomaError(f"the service has written to '{table.name}' meanwhile")
        for table in tables:
            ((rows, indexes),) = connection.execute(_STATE, (table.id,))
            own = {table.index_id(index) for index in table.declared}
            if rows or own - {*indexes}:
                raise SomaError(f"the service has written to '{table.name}' meanwhile")
            # The nodes of another version build their indexes again.
            rebuild = "update soma.indexes set next_key = '' where id = any(%s)"
            connection.execute(rebuild, ([*{*indexes} - own],))

    def publish(self, tables: Sequence[PostgresTable]) -> None:
        for table in tables:
            table.notify(None)

    def build_indexes(self) -> Iterator[str]:
        return iter(())


def _copy_page(connection: Blocking, table: PostgresTable, page: list[tuple[str, str, str]]) -> int:
    """Store staged rows with their index entries, and return the number of both."""
    head = table.id, secrets.randbits(62) + 1, 0, 0
    with connection.cursor().copy(_ROWS) as copy:
        copy.set_types(_ROW_TYPES)
        for row in page:
            copy.write_row(head + row)
    if not table.declared:
        return len(page)
    rows = {key: TableEntry(decode(kind, content)) for key, kind, content in page}
    return len(page) + copy_entries(connection, table, rows, {x: {} for x in table.declared})


def copy_entries(
    connection: Blocking,
    table: PostgresTable,
    rows: Mapping[str, TableEntry],
    states: Mapping[Index, Mapping[str, TableEntry]],
) -> int:
    """Store and count the entries of rows. `states` has each index, with the states it needs."""
    count = 0
    with connection.cursor().copy("copy soma.entries (entry, owner) from stdin binary") as copy:
        # The driver takes twice as long to write this format.
        copy.write(_COPY_HEADER)
        for index, own_states in states.items():
            index_id = table.index_id(index)
            start = len(index_id)
            lines = []
            for key, row in rows.items():
                stored_key = key.encode()
                owner = _NEXT_FIELD(start + len(stored_key), index_id) + stored_key
                for entry in index.entries(key, row, own_states.get(key)):
                    lines.append(
                        _FIRST_OF_TWO_FIELDS(2, start + len(entry), index_id) + entry + owner
                    )
            copy.write(b"".join(lines))
            count += len(lines)
        copy.write(_COPY_TRAILER)
    return count
