"""Turns: short periods in which no other node commits to the tables that handlers keep losing on.

A turn only prevents conflicts. Its transactions are validated like all others.
"""

from __future__ import annotations

import trio

from ...base import limits
from .table import PostgresTable


class Turn:
    """The calls that run in one turn. An `alone` call also goes before this node's other commits.

    `since` is the cache's tick at which it began.
    """

    def __init__(self, alone: bool) -> None:
        self.alone = alone
        self.tables: set[PostgresTable] = set()
        self.since = 0
        self.begun = trio.Event()
        self.is_over = False
        self._calls = 0
        self._began = 0.0
        self._scope = trio.CancelScope()

    def join(self, tables: set[PostgresTable]) -> None:
        self._calls += 1
        self.tables |= tables

    def leave(self) -> None:
        """Remove a call. The others get a fraction of the time so far, so none holds up many."""
        self._calls -= 1
        if self.begun.is_set():
            now = trio.current_time()
            grace = max(limits.POSTGRES_TURN_GRACE_SECONDS, (now - self._began) / 2)
            self._scope.deadline = now + grace if self._calls else now

    async def run(self, since: int) -> None:
        """Let the calls run, until they have all finished or the time is up."""
        self.since, self._began = since, trio.current_time()
        self.begun.set()
        if self._calls:
            with trio.move_on_after(limits.POSTGRES_TURN_SECONDS), self._scope:
                await trio.sleep_forever()

    def end(self) -> None:
        """Mark it as over. If it has not begun, its calls run without it."""
        self.is_over = True
        self.begun.set()
