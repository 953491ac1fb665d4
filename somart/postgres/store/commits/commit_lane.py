"""A sequence of numbered batches to one database, of which at most one is under way."""

from collections.abc import Sequence

import trio

from ..administration.catalog import instance_of
from ..batches.batch import Batch, lock_timeout
from ..batches.locks import Locks
from ..batches.member import Member
from ..connections.connection import BEGIN, COMMIT, Connection, DatabaseError, Pool, Rows, Statement
from ..connections.connection_limit import Use
from .plain_commit import is_plain, lock_query, write_query

_FENCE = "select soma.fence($1, $2)"
_IS_BEHIND = "select from soma.committers where id = $1 and applied < $2"
_NOT_TRACKED = ("26000", "42P05")
"""The SQLSTATEs of a missing and of a duplicate prepared statement."""


class InDoubt(Exception):
    """The connection was lost after a batch had been sent."""


class CommitLane:
    """Sends batches as the committer `id`, which has a row in `soma.committers`.

    `number` is that of the last attempt, and `applied` that of the last acknowledged batch.
    """

    def __init__(self, committer: int, pool: Pool, use: Use) -> None:
        self.id = committer
        self.number = self.applied = 0
        self.sending: Sequence[Member] = ()
        self.wake = trio.Event()
        self._pool = pool
        self._use = use
        self._can_prepare = True
        """False behind a pooler that ignores prepared statements, like PgBouncer before 1.21."""

    async def send(
        self, batch: Batch, locks: Locks, seconds: float, flags: Sequence[int]
    ) -> list[int] | None:
        """Return the result of `Batch.call`. Raises InDoubt, or SomaError if it wrote nothing."""
        if self._can_prepare and is_plain(batch, locks):
            try:
                outdated, is_applied = await self._send_plain(batch, locks, seconds, flags)
                if outdated or is_applied:
                    return outdated
            except DatabaseError as error:
                if error.state not in _NOT_TRACKED:
                    raise
                self._can_prepare = False
        call = batch.call(self.id, self.number if batch.has_effects else 0, locks, seconds, flags)
        async with self._pool.connection(self._use) as connection:
            rows, *_ = await _commit(connection, call, batch.seconds)
        return list(rows[0][0]) if rows else None

    async def _send_plain(
        self, batch: Batch, locks: Locks, seconds: float, flags: Sequence[int]
    ) -> tuple[list[int], bool]:
        lock = lock_query(locks, seconds)
        write = write_query(batch, instance_of(self._pool.guard), self.id, self.number, flags)
        async with self._pool.connection(self._use) as connection:
            *prepare_lock, run_lock = lock.statements(connection.prepared)
            *prepare_write, run_write = write.statements(connection.prepared)
            # Both are prepared first, since a lock timeout makes the server skip what follows.
            statements = [*prepare_lock, *prepare_write, run_lock, run_write]
            if prepare_write:  # that waits while a table is rewritten
                timeout = f"set local lock_timeout = '{lock_timeout(seconds)}'"
                statements.insert(0, Statement(timeout))
            ((outdated, is_applied),) = (await _commit(connection, statements, batch.seconds))[-1]
        return outdated, is_applied

    async def fence(self) -> bool:
        """Return whether the last attempt was applied; if not, it never will be."""
        ((is_applied,),) = await self._pool.execute(_FENCE, self.id, self.number)
        return bool(is_applied)

    async def has_lost_commits(self) -> bool:
        """Return whether the database lacks a batch that it has acknowledged."""
        return bool(await self._pool.execute(_IS_BEHIND, self.id, self.applied))


async def _commit(
    connection: Connection, statements: list[Statement], seconds: float
) -> list[Rows]:
    """Run statements as a transaction, and return the rows of each."""
    try:
        return (await connection.run(BEGIN, *statements, COMMIT, seconds=seconds))[1:-1]
    except DatabaseError as error:
        if error.rejected:
            raise
        raise InDoubt from None
