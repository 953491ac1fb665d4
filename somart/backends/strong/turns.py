"""Lets nodes take turns at tables on which they keep conflicting (decision 056). No I/O.

A node whose transaction has lost twice names that handler's tables in a `TurnRequest`. For a few
seconds, the handlers that use these tables then run only during their node's turn. Requests travel
through the log, so all nodes see the same queue, and a node whose turn begins has applied all that
its predecessor wrote.

Turns only avoid conflicts. Every proposal is still validated, so nothing depends on nodes agreeing
about the queue, and a node that has waited too long simply takes the turn.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from ...base import limits
from ...protocols.raft.proposal import TurnRequest

Send = Callable[[TurnRequest, Callable[[], None]], None]
"""Proposes a request, and calls back when it is applied or has failed."""

_SELF = ""
"""The name under which a node sees its own requests."""


class Turns:
    """One node's view of the queue. Times are monotonic milliseconds."""

    def __init__(self, send: Send) -> None:
        self._send = send
        self._queue: list[str] = []
        self._tables: set[str] = set()
        self._until = 0
        self._unannounced: set[str] = set()
        self._waiting: dict[Callable[[], None], None] = {}
        self._sending = False
        self._holds = False
        self._was_used = False
        """Whether this node's last turn admitted a run. Its clients are then likely to return."""
        self._since = 0
        """When the queue last moved, or this node began to wait for it."""
        self.running = 0
        """The number of runs that this turn has admitted and that have not left yet."""

    def blocks(self, tables: Iterable[str]) -> bool:
        """Return whether a handler that uses these tables has to `wait`."""
        if not self._tables or (self._holds and self._queue == [_SELF]):
            return False
        return not self._tables.isdisjoint(tables)

    def demand(self, tables: Iterable[str], now: int) -> None:
        """Make all nodes take turns at these tables."""
        if new := set(tables) - self._tables:
            self._unannounced |= new
            self._contend(new, now)

    def _contend(self, tables: Iterable[str], now: int) -> None:
        self._tables.update(tables)
        self._until = now + limits.TURNS_MS

    def wait(self, admit: Callable[[], None]) -> None:
        """Call `admit` when a run may begin. `leave` must follow the run."""
        self._waiting[admit] = None

    def leave(self, admit: Callable[[], None]) -> None:
        """End a run, or withdraw one that is still waiting."""
        if admit in self._waiting:
            del self._waiting[admit]
        else:
            self.running -= 1

    def observe(self, node: str, request: TurnRequest, now: int) -> None:
        """Apply a request from the log."""
        queue = self._queue
        if request.tables:
            self._contend(request.tables, now)
        if request.passes and node in queue:
            del queue[: queue.index(node) + 1]  # it has given up on those before it
            self._since = now
            self._holds = self._holds and _SELF in queue
        if request.wants and node not in queue:
            queue.append(node)

    def poll(self, now: int, has_unsent: bool) -> None:
        """Begin, end or ask for a turn. `has_unsent`: some commits are not proposed yet."""
        if self._tables and now >= self._until:
            self._tables, self._unannounced = set(), set()
            self._admit_all()
        if self._sending:
            return
        is_first, is_late = self._queue[:1] == [_SELF], now - self._since > limits.TURN_MS
        if self._holds:
            if self._queue == [_SELF] and self._tables:
                self._admit_all()
            elif is_late or not (self.running or has_unsent):
                self._holds = False
                self._request(now, passes=True)
        elif is_first or (self._waiting and _SELF in self._queue and is_late):
            self._holds, self._since, self._was_used = True, now, bool(self._waiting)
            self._admit_all()
            if not self.running:
                self.poll(now, has_unsent)
        elif self._waiting and _SELF not in self._queue:
            self._request(now, passes=False)

    def give_up(self) -> None:
        """Let all waiting runs begin, because the log cannot be written."""
        self._tables, self._unannounced = set(), set()
        self._admit_all()

    def _admit_all(self) -> None:
        waiting, self._waiting = self._waiting, {}
        self.running += len(waiting)
        for admit in waiting:
            admit()

    def _request(self, now: int, passes: bool) -> None:
        tables, self._unannounced = tuple(sorted(self._unannounced)), set()
        self._sending, self._since = True, now
        wants = bool(self._waiting or (self._was_used and self._tables))
        self._send(TurnRequest(passes, wants, tables), self._on_sent)

    def _on_sent(self) -> None:
        self._sending = False
