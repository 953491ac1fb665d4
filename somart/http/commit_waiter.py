"""Answers that wait for their commit, given by one task for all connections.

Commits of this node are durable in their order, so waiting for one after the other costs nothing.
What other nodes decide on comes in when they have: without them it takes seconds, and nobody else
shall wait for that. A client that has the node for itself has nobody to share a commit with, and is
answered without this task.
"""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import TYPE_CHECKING

import trio

from ..base import limits
from ..errors import SomaError

if TYPE_CHECKING:
    from ..backends.engine import Engine
    from .connection import HttpConnection


class CommitWaiter:
    """Waits for tickets in the order of the commits, as they become durable.

    A group of commits costs one wait, however many connections it has; they are told one after
    the other without another turn of the event loop.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._waiting: deque[tuple[int, HttpConnection]] = deque()
        self._task: trio.lowlevel.Task | None = None
        self._last = 0
        """The id of the connection that has asked last, which may have ended since."""
        self._in_a_row = 0

    def is_alone(self, connection: HttpConnection) -> bool:
        """A request has come. Whether this client has been the only one for a while."""
        if id(connection) == self._last:
            self._in_a_row += 1
        else:
            self._last, self._in_a_row = id(connection), 1
        return self._in_a_row > limits.LONE_REQUESTS

    def at_once(self, ticket: int) -> tuple[bool, Exception | None]:
        """For such a client: whether its ticket could be settled now, and the failure if any."""
        if not self._engine.try_flush_inline(ticket):
            return False, None
        try:
            self._engine.check(ticket)
        except SomaError as error:
            return True, error
        return True, None

    def add(self, ticket: int, connection: HttpConnection) -> None:
        """Tells the connection when the ticket is settled."""
        if not self._engine.when_decided(ticket, partial(self._on_decided, ticket, connection)):
            self._on_decided(ticket, connection)

    def _on_decided(self, ticket: int, connection: HttpConnection) -> None:
        self._waiting.append((ticket, connection))
        task, self._task = self._task, None
        if task is not None:
            trio.lowlevel.reschedule(task)

    async def run(self) -> None:
        """Until it is cancelled."""
        while True:
            while self._waiting:
                ticket, connection = self._waiting.popleft()
                connection.settled(await self._outcome(ticket))
            await self._idle()

    async def _outcome(self, ticket: int) -> Exception | None:
        try:
            await self._engine.wait_durable(ticket)
        except Exception as error:  # it is the answer of this request
            return error
        return None

    async def _idle(self) -> None:
        self._task = trio.lowlevel.current_task()

        def abort(_: object) -> trio.lowlevel.Abort:
            self._task = None
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)
