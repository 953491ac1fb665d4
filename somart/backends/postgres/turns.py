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
        self.seconds = limits.POSTGRES_TURN_SECONDS
        self.since = 0
        self.begun = trio.Event()
        self.is_over = False
        self._calls = 0
        self._finished = trio.Event()

    def join(self, tables: set[PostgresTable], runs: int) -> None:
        """Add a call. One that has run often is slow, and gets more time."""
        self._calls += 1
        self.tables |= tables
        wanted = limits.POSTGRES_TURN_SECONDS * 2 ** min(max(0, runs - 4), 8)
        self.seconds = min(max(self.seconds, wanted), limits.POSTGRES_LONGEST_TURN_SECONDS)

    def leave(self) -> None:
        self._calls -= 1
        if not self._calls and self.begun.is_set():
            self._finished.set()

    async def run(self, since: int) -> None:
        """Let the calls run, until they have all finished or the time is up."""
        self.since = since
        self.begun.set()
        if self._calls:
            with trio.move_on_after(self.seconds):
                await self._finished.wait()

    def end(self) -> None:
        """Mark it as over. If it has not begun, its calls run without it."""
        self.is_over = True
        self.begun.set()
