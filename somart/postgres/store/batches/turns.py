"""Lets a call that keeps losing go first at its rows, while its rivals on all nodes queue.

A turn only prevents conflicts; its commit is validated like all others. It holds advisory locks: a
flag for each table, and one for each row. A batch only tries the flags, so it never waits. If one
is taken, it leaves out the members that write those rows, and their calls wait instead.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress

import trio

from ....core.base import limits
from ....core.errors import SomaError
from ....core.storage.interface import Busy
from ..connections.connection import BEGIN, COMMIT, Pool, Statement
from ..connections.connection_limit import Use
from ..layout.table import PostgresTable, RowId
from .locks import prefix_names, turn_flag, turn_lock
from .member import Member

_LOCK = "select soma.lock($1, $2)"
_TAKEN = """select classid::bigint << 32 | objid::bigint from pg_locks
where locktype = 'advisory' and mode = 'ExclusiveLock' and granted
    and database = (select oid from pg_database where datname = current_database())"""


class Queued(Busy):
    """Another call has its turn at the row."""

    def __init__(self, table: PostgresTable, lock: int) -> None:
        super().__init__(table.name, lock)
        self.flag = turn_flag(table)


class Turn:
    """One run's claim to some rows. A key may also be a `LockScope.name`, or None for all rows."""

    def __init__(self, rows: Iterable[RowId]) -> None:
        rows = list(rows)
        self.flags = {turn_flag(table) for table, _ in rows}
        self.locks = {turn_lock(*row) for row in rows}
        self.member: Member | None = None
        """The run's commit, once it is queued. This node's later commits may follow it."""
        self.begun, self.ended = trio.Event(), trio.Event()

    def end(self) -> None:
        """End it. If it has not begun, its call runs without it."""
        self.begun.set()
        self.ended.set()

    def leave(self) -> None:
        """End it as soon as the run's commit, if it has one, is decided."""
        if self.member is None or self.member.outcome.done:
            self.end()
        else:
            self.member.outcome.when_done(self.end)


class Turns:
    """The turns of a node's calls in one database, each held by a task of `nursery`."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self.nursery: trio.Nursery
        self.wanted: list[Turn] = []
        self._held: list[Turn] = []
        self._holding = trio.Semaphore(limits.POSTGRES_TURNS)
        self._waiting = trio.Lock()

    def request(self, rows: Iterable[RowId]) -> Turn:
        self.wanted.append(turn := Turn(rows))
        self.nursery.start_soon(self._hold, turn)
        return turn

    async def _hold(self, turn: Turn) -> None:
        locks = sorted(turn.flags | turn.locks)
        try:
            with suppress(SomaError):  # the call runs anyway, and reports the failure itself
                async with self._holding, self._pool.connection(Use.LOCKS) as connection:
                    await connection.run(BEGIN, Statement(_LOCK, (locks, [True] * len(locks))))
                    self._held.append(turn)
                    turn.begun.set()
                    with trio.move_on_after(limits.POSTGRES_TURN_SECONDS):
                        await turn.ended.wait()
                    self._held.remove(turn)
                    await connection.run(COMMIT)
        finally:
            self.wanted.remove(turn)
            turn.end()

    async def wait(self, conflict: Queued) -> None:
        """Wait for the end of the turn that was in a call's way."""
        with suppress(SomaError):
            async with self._waiting:  # so that waiting calls use only one connection
                lock = Statement(_LOCK, ([conflict.flag], [False]))
                await self._pool.run(BEGIN, lock, COMMIT, use=Use.LOCKS)

    def flags_to_try(self, tables: Iterable[PostgresTable]) -> list[int]:
        """Return the flags of some tables, except those of turns that have come to their commit."""
        own = (turn.flags for turn in self._held if turn.member is not None)
        return sorted(set(map(turn_flag, tables)).difference(*own))

    async def rivals(self, members: Sequence[Member]) -> list[tuple[Member, Queued]]:
        """Return the members that write rows at which another call has its turn."""
        locks = {
            member: {
                turn_lock(write.table, key): write.table
                for write in member.writes
                for key in (write.key, None, *prefix_names(write))
            }
            for member in members
        }
        wanted = {*own for own in locks.values()}
        wanted.difference_update(*(turn.locks for turn in self._held if turn.member is not None))
        taken = {lock for (lock,) in (await self._pool.run(Statement(_TAKEN)))[0]} & wanted
        first = [turn.member for turn in self._held]
        return [
            (member, Queued(own[lock], lock))
            for member, own in locks.items()
            for lock in sorted(taken & own.keys())[:1]
            if member not in first
        ]
