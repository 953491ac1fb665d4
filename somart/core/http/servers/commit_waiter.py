"""A single task that releases the responses of all connections once their commits are durable.

Local commits become durable in order, so waiting for them one at a time costs nothing. A commit
that other nodes must decide is queued only after they have, because that takes seconds if they are
down and must not delay other responses. A node's only client gains nothing from group commit, so it
bypasses this task.
"""

from collections import deque
from functools import partial
from typing import Protocol

import trio

from ...base import limits
from ...errors import SomaError
lazy from ...storage.interface import Durability


class WaitingConnection(Protocol):
    """A connection whose response waits for a commit."""

    def settled(self, failure: Exception | None) -> None:
        """Respond, now that the commit is durable or has failed."""


class CommitWaiter:
    """Waits for commit tickets to become durable, in commit order.

    A group commit costs one wait however many connections it covers. They are then notified in turn
    without another event loop iteration.
    """

    def __init__(self, engine: Durability) -> None:
        self._engine = engine
        self._waiting: deque[tuple[int, WaitingConnection]] = deque()
        self._task: trio.lowlevel.Task | None = None
        self._last = 0
        """The id of the connection that sent the last request. It may have closed since."""
        self._in_a_row = 0

    def is_alone(self, connection: WaitingConnection) -> bool:
        """Count a request, and return whether its connection has been the only client lately."""
        if id(connection) == self._last:
            self._in_a_row += 1
        else:
            self._last, self._in_a_row = id(connection), 1
        return self._in_a_row > limits.LONE_REQUESTS

    def at_once(self, ticket: int) -> tuple[bool, Exception | None]:
        """Try to flush a lone client's commit inline. Return (settled, failure or None)."""
        try:
            return self._engine.flush(ticket, if_fast=True), None
        except SomaError as error:
            return True, error

    def add(self, ticket: int, connection: WaitingConnection) -> None:
        """Call `connection.settled` once the ticket is durable or has failed."""
        if not self._engine.when_decided(ticket, partial(self._on_decided, ticket, connection)):
            self._on_decided(ticket, connection)

    def _on_decided(self, ticket: int, connection: WaitingConnection) -> None:
        self._waiting.append((ticket, connection))
        task, self._task = self._task, None
        if task is not None:
            trio.lowlevel.reschedule(task)

    async def run(self) -> None:
        """Notify connections until cancelled."""
        while True:
            while self._waiting:
                ticket, connection = self._waiting.popleft()
                connection.settled(await self._outcome(ticket))
            await self._idle()

    async def _outcome(self, ticket: int) -> Exception | None:
        try:
            await self._engine.wait_durable(ticket)
        except Exception as error:  # becomes this request's response
            return error
        return None

    async def _idle(self) -> None:
        self._task = trio.lowlevel.current_task()

        def abort(_: object) -> trio.lowlevel.Abort:
            self._task = None
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)
