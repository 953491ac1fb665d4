"""Background work that any node does, a page at a time: expiry, indexes, encryption, clean-ups."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

import trio

from ....core.backends.sqlite.encryption import SEALED
from ....core.base import limits
from ....core.errors import SomaError
from ..batches.locks import table_lock
from ..connections.connection import (
    BEGIN,
    BY_INDEX,
    COMMIT,
    GUARD,
    Pool,
    Rows,
    Statement,
    bigints,
    byteas,
    ints,
)
from ..layout.schema import PRIMARY_KEYS, VISIBLE
from ..layout.table import PostgresTable
from .index_maintenance import IndexMaintenance, drop_page

_PAGE = 1_000
_BINARY_PAGE = 8
"""How many rows are read at a time if each is a chunk of a file."""
_WITH_EXPIRED = f"""
select t.id from unnest($1::int[]) t(id), lateral (
    select from soma.rows where table_id = t.id and expires > 0 and expires <= $2
    order by expires limit 1
) oldest where {GUARD}
"""
_DELETE_PAGE = f"""
with deleted as (
    delete from soma.rows
    where ctid = any(array(select ctid from soma.rows where {{}} limit {_PAGE}))
    returning key
) select count(*), soma.count(array[$1::int], array[-count(*) filter (where {VISIBLE})::int])
from deleted
"""
_DELETE_EXPIRED = _DELETE_PAGE.format("table_id = $1 and expires > 0 and expires <= $2")
_DELETE_ANY = _DELETE_PAGE.format("table_id = $1")
_PLAIN_VALUES = f"""
select key, version, kind, case when kind <> '{SEALED}' then value end from soma.rows
where table_id = $1 and key >= $2 and {GUARD} order by key limit $3
"""
_ENCRYPT = f"""
update soma.rows r set kind = '{SEALED}', value = w.value
from unnest($2::bytea[], $3::bigint[], $4::bytea[]) w(key, version, value)
where r.table_id = $1 and r.key = w.key and r.version = w.version
"""
"""A row keeps its value and therefore its version, so no transaction conflicts with this."""
_INDEXES = "select id from soma.indexes where table_id = $1"
_CLEAN_UP = f"""
with feed as (
    delete from soma.feed where at < now() - interval '{limits.POSTGRES_FEED_SECONDS} s'
), own as (
    update soma.committers set used = now()
    where id in ($1, -$1) and used < now() - interval '1 day'
) delete from soma.committers
where used < now() - interval '30 days' and not pinned and abs(id) <> $1
"""


class Maintenance:
    """Maintains `tables`. Nodes that do the same step at the same time only waste one of them."""

    def __init__(
        self,
        pool: Pool,
        tables: Mapping[str, PostgresTable],
        clock: Callable[[], int],
        committer: int,
    ) -> None:
        self._committer = committer
        self._pool = pool
        self._tables = tables
        self._clock = clock
        self._unchecked: dict[PostgresTable, bytes] = {}
        """The encrypted tables that may have plain rows, and the key from which they may."""

    async def run(self, indexes: IndexMaintenance) -> None:
        """Work until cancelled, at most half of the time. The feed reports failures."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._repeat, self._sweep, limits.SWEEP_SECONDS)
            nursery.start_soon(self._repeat, indexes.build, limits.POSTGRES_REFRESH_SECONDS)
            nursery.start_soon(self._repeat, indexes.drop_unused, limits.SWEEP_SECONDS)
            nursery.start_soon(self._repeat, self._encrypt_page, limits.POSTGRES_REFRESH_SECONDS)

    def encrypt_old_rows(self) -> None:
        """Begin to encrypt the rows that were stored before their tables were `encrypted`."""
        self._unchecked = {table: b"" for table in self._tables.values() if table.rules.encrypted}

    async def purge(self, orphans: Sequence[str]) -> None:
        """Empty some tables, delete all expired rows and encrypt all old ones. Raises SomaError."""
        for name in orphans:
            ids = await self._pool.execute("select id from soma.tables where name = $1", name)
            for (table_id,) in ids:
                while (await self._locked(table_id, _DELETE_ANY))[0][0]:
                    pass
        self.encrypt_old_rows()
        while await self._sweep() or await self._encrypt_page():
            pass

    async def _encrypt_page(self) -> bool:
        """Encrypt the plain rows in one page of a table, and return whether more may remain."""
        if not self._unchecked:
            return False
        table, start = next(iter(self._unchecked.items()))
        page_rows = _BINARY_PAGE if table.rules.binary else _PAGE
        page = await self._pool.execute(_PLAIN_VALUES, table.id, start, page_rows)
        if plain := [row for row in page if row[2] != SEALED]:
            keys, versions, *_ = zip(*plain, strict=True)
            sealed = byteas([_sealed(table, *row) for row in plain])
            await self._locked(table.id, _ENCRYPT, byteas(keys), bigints(versions), sealed)
        if page:
            self._unchecked[table] = page[-1][0] + b"\0"
            return True
        # The entries of an index reveal the values of its table.
        while ids := await self._pool.execute(_INDEXES, table.id):
            await drop_page(self._pool, ids[0][0], table.id)
        self._unchecked.pop(table, None)
        return True

    async def _repeat(self, step: Callable[[], Awaitable[bool]], pause: float) -> None:
        while True:
            began, has_more = trio.current_time(), False
            with suppress(SomaError):
                has_more = await step()
            await trio.sleep(trio.current_time() - began if has_more else pause)

    async def _locked(self, table_id: int, sql: str, *params: object) -> Rows:
        """Run a statement under the lock of a table, whose id is its first parameter."""
        lock = Statement("select soma.lock(array[$1], array[true])", (table_lock(None) | table_id,))
        statement = Statement(sql, (table_id, *params))
        return (await self._pool.run(BEGIN, lock, BY_INDEX, statement, COMMIT))[3]

    async def _sweep(self) -> bool:
        """Delete a page of each table's expired rows, and return whether there are more."""
        expiring = [table.id for table in self._tables.values() if table.rules.ttl is not None]
        has_more, now = False, self._clock()
        (outdated,) = await self._pool.run(Statement(_WITH_EXPIRED, (ints(expiring), now)))
        for (table_id,) in outdated:
            deleted = await self._locked(table_id, _DELETE_EXPIRED, now)
            has_more |= deleted[0][0] == _PAGE
        if not has_more:
            await self._pool.execute(PRIMARY_KEYS)
            await self._pool.execute(_CLEAN_UP, self._committer)
        return has_more


def _sealed(
    table: PostgresTable, stored_key: bytes, version: int, kind: str, value: bytes
) -> bytes:
    key = table.decode_key(stored_key)
    return table.encode(key, table.decode(key, version, kind, value, 0, 0))[1]
