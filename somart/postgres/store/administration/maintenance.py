"""Background work that any node does, a page at a time: expiry, index builds and clean-ups."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

import trio

from ....core.base import limits
from ....core.errors import SomaError
from ..batches.locks import table_lock
from ..connections.connection import BEGIN, BY_INDEX, COMMIT, GUARD, Pool, Rows, Statement, ints
from ..layout.schema import PRIMARY_KEYS, VISIBLE
from ..layout.table import PostgresTable
from .index_maintenance import IndexMaintenance

_PAGE = 1_000
_EXPIRED = "table_id = $1 and expires > 0 and expires <= $2"
_WITH_EXPIRED = f"""
select t.id from unnest($1::int[]) t(id), lateral (
    select from soma.rows where table_id = t.id and expires > 0 and expires <= $2
    order by expires limit 1
) oldest where {GUARD}
"""
_DELETE_EXPIRED = f"""
with deleted as (
    delete from soma.rows
    where ctid = any(array(select ctid from soma.rows where {_EXPIRED} limit {_PAGE}))
    returning key
) select count(*), soma.count(array[$1::int], array[-count(*) filter (where {VISIBLE})::int])
from deleted
"""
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

    async def run(self, indexes: IndexMaintenance) -> None:
        """Work until cancelled, at most half of the time. The feed reports failures."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._repeat, self._sweep, limits.SWEEP_SECONDS)
            nursery.start_soon(self._repeat, indexes.build, limits.POSTGRES_REFRESH_SECONDS)
            nursery.start_soon(self._repeat, indexes.drop_unused, limits.SWEEP_SECONDS)

    async def _repeat(self, step: Callable[[], Awaitable[bool]], pause: float) -> None:
        while True:
            began, has_more = trio.current_time(), False
            with suppress(SomaError):
                has_more = await step()
            await trio.sleep(trio.current_time() - began if has_more else pause)

    async def _locked(self, table: PostgresTable, sql: str, *params: object) -> Rows:
        lock = Statement("select soma.lock(array[$1], array[true])", (table_lock(table),))
        return (await self._pool.run(BEGIN, lock, BY_INDEX, Statement(sql, params), COMMIT))[3]

    async def _sweep(self) -> bool:
        """Delete a page of each table's expired rows, and return whether there are more."""
        expiring = {
            table.id: table for table in self._tables.values() if table.rules.ttl is not None
        }
        has_more, now = False, self._clock()
        (outdated,) = await self._pool.run(Statement(_WITH_EXPIRED, (ints(list(expiring)), now)))
        for (table_id,) in outdated:
            deleted = await self._locked(expiring[table_id], _DELETE_EXPIRED, table_id, now)
            has_more |= deleted[0][0] == _PAGE
        if not has_more:
            await self._pool.execute(PRIMARY_KEYS)
            await self._pool.execute(_CLEAN_UP, self._committer)
        return has_more
