"""Adds, builds, repairs and drops the indexes of one database. Any node may take any step."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import trio

from ....core.base import limits
from ....core.errors import SomaError
from ....core.storage.indexes import Index
from ..batches.batch import EntryWrites
from ..batches.locks import table_lock
from ..connections.connection import BEGIN, BY_INDEX, COMMIT, Pool, Rows, Statement, byteas
from ..layout.index_schema import ROW_DIGEST, TRIGGER
from ..layout.table import PostgresTable, StoredIndex

ADD_INDEX = "select soma.add_index($1::bigint[], $2, $3, $4, $5, $6)"

_PAGE = 500
_PAGE_BYTES = 1024 * 1024
_LOCK = "select soma.lock($1::bigint[], array_fill(true, array[cardinality($1::bigint[])]))"
_FIRST_BYTES = f"""select key, {ROW_DIGEST}, version, kind, value, written, expires from (
    select *, sum(length(value)) over (order by key) - length(value) as before from ({{}}) page
) sized where before < {_PAGE_BYTES} order by key"""
ROWS_FROM_KEY = _FIRST_BYTES.format(
    f"select * from soma.rows where table_id = $1 and key >= $2 order by key limit {_PAGE}"
)
_UNBUILT = _FIRST_BYTES.format("""select * from soma.rows where table_id = $1
    and key >= (select next_key from soma.indexes where id = $2) order by key limit $3""")
_PENDING = _FIRST_BYTES.format(r"""select r.* from soma.entries e, lateral (
    select * from soma.rows where table_id = $1 and key = substr(e.owner, 9) limit 1
) r where e.entry >= $2 and e.entry < $2 || '\x01'::bytea order by e.entry limit $3""")
_POSITION = "select xmin::text, next_key from soma.indexes where id = $1 and not retired"
_WRITE = "select soma.index_rows($1::bigint[], $2, $3, $4, $5, $6, $7, $8)"
_UNUSED = """with renewed as (
    update soma.indexes set used = now() where id = any($1) and used < now() - interval '1 minute'
) select id, table_id from soma.indexes
where retired or id <> all($1) and used < now() - make_interval(secs => $2) limit 1"""
_RETIRE = "update soma.indexes set retired = true where id = $1"
_DROP = rf"""with deleted as (
    delete from soma.entries where entry = any(array(
        select entry from soma.entries where entry >= $1 and entry < $1 || '\xff'::bytea
        order by entry limit {limits.INDEX_STEP_ENTRIES}
    )) returning 1
) delete from soma.indexes where id = $1 and not exists (select from deleted)"""


def missing_indexes(tables: Mapping[str, PostgresTable]) -> Iterator[tuple[Any, ...]]:
    """Yield the arguments of `ADD_INDEX` for each declared index that the database lacks."""
    for table in tables.values():
        for index in (one for one in table.declared if one not in table.indexes):
            machine = tables[index.machine] if index.machine else None
            states = (machine.id, index.initial.encode()) if machine else (None, None)
            yield _locks(table, machine), table.index_id(index), table.id, index.text, *states


def _locks(*tables: PostgresTable | None) -> list[int]:
    return sorted(table_lock(table) for table in tables if table is not None)


@dataclass
class _StepSize:
    """How many `rows` the next step of a build reads, and after how many `entries` it stops."""

    rows: int
    entries: int

    def shrink(self) -> None:
        self.rows = max(1, self.rows // 2)
        self.entries = max(1, self.entries // 2)

    def grow(self, fitting_rows: int) -> None:
        """Allow a little more than fitted in the last step, so that few rows are read in vain."""
        self.rows = min(_PAGE, fitting_rows + fitting_rows // 4 + 1)
        self.entries = min(limits.INDEX_STEP_ENTRIES, self.entries + self.entries // 4 + 1)


def _first_entries(
    table: PostgresTable, index: Index, rows: Rows, budget: int
) -> tuple[list[bytes], EntryWrites]:
    """Return the digests and the entries of the first rows, up to the one that uses the budget."""
    index_id = table.index_id(index)
    digests = []
    writes = EntryWrites()
    for encoded, digest, *row in rows:
        key = table.decode_key(encoded)
        writes.add(index_id, encoded, index.entries(key, table.decode(key, *row)))
        digests.append(digest)
        if len(writes.added) >= budget:
            break
    return digests, writes


class IndexMaintenance:
    """Its steps return whether to continue at once, and raise SomaError."""

    def __init__(
        self, pool: Pool, tables: Mapping[str, PostgresTable], reload: Callable[[], Awaitable[None]]
    ) -> None:
        self._pool = pool
        self._tables = tables
        self._reload = reload
        self._reachable_since = self._swept_at = trio.current_time()
        self._sizes: dict[bytes, _StepSize] = defaultdict(
            lambda: _StepSize(_PAGE, limits.INDEX_STEP_ENTRIES)
        )
        self.rows = 0
        """How many rows it has indexed."""

    async def build(self) -> bool:
        """Add the missing indexes, and index a page of rows for each one that lacks some."""
        missing = list(missing_indexes(self._tables))
        for arguments in missing:
            await self._pool.execute(TRIGGER)
            await self._pool.run(BEGIN, Statement(ADD_INDEX, arguments), COMMIT)
        work = [
            (table, index, stored)
            for table in self._tables.values()
            for index, stored in table.indexes.items()
            if stored.has_pending or (index in table.declared and not stored.complete)
        ]
        has_more = []
        for table, index, stored in work:
            try:
                has_more.append(await self._index_page(table, index, stored))
            except SomaError:
                self._sizes[stored.id].shrink()
                raise
        if missing or not all(has_more):
            await self._reload()
        return any(has_more)

    async def _index_page(self, table: PostgresTable, index: Index, stored: StoredIndex) -> bool:
        """Return whether rows may remain. Only the statement that stores the entries locks."""
        builds = index in table.declared and not stored.complete
        size = self._sizes[stored.id]
        read = Statement(_UNBUILT if builds else _PENDING, (table.id, stored.id, size.rows))
        # With one connection, a failover cannot come between the read and the write.
        async with self._pool.connection() as connection:
            *_, position, rows, _ = await connection.run(
                BEGIN, BY_INDEX, Statement(_POSITION, (stored.id,)), read, COMMIT
            )
            if not position:
                return False
            ((xmin, next_key),) = position
            digests, writes = _first_entries(table, index, rows, size.entries)
            if builds:
                next_key = rows[len(digests) - 1][0] + b"\0" if rows else None
            step = _locks(table, stored.machine), stored.id, xmin, next_key, byteas(digests)
            # One row can have any number of entries.
            seconds = limits.POSTGRES_SECONDS + len(writes.added) / limits.POSTGRES_ROWS_PER_SECOND
            _, ((is_stored,),), _ = await connection.run(
                BEGIN, Statement(_WRITE, (*step, *writes.arguments())), COMMIT, seconds=seconds
            )
        if is_stored and rows:
            self.rows += len(digests)
            size.grow(len(digests) if len(digests) < len(rows) else size.rows)
        return bool(rows) or not is_stored

    async def drop_unused(self) -> bool:
        """Delete a page of an index that no node has declared for a while."""
        tables, grace = self._tables.values(), limits.POSTGRES_UNUSED_INDEX_SECONDS
        used = byteas([table.index_id(index) for table in tables for index in table.declared])
        unused = await self._pool.execute(_UNUSED, used, grace)
        now, renewal = trio.current_time(), limits.POSTGRES_INDEX_RENEWAL_SECONDS
        if now - self._swept_at > renewal:
            self._reachable_since = now
        self._swept_at = now
        if now - self._reachable_since < min(grace, renewal):
            return False
        for index_id, table_id in unused:
            await drop_page(self._pool, index_id, table_id)
        return bool(unused)


async def drop_page(pool: Pool, index_id: bytes, table_id: int) -> None:
    """Retire an index and delete a page of its entries, or itself if it has none left."""
    lock = Statement(_LOCK, ([table_lock(None) | table_id],))
    steps = (Statement(sql, (index_id,)) for sql in (_RETIRE, _DROP))
    await pool.run(BEGIN, lock, BY_INDEX, *steps, COMMIT)
