"""The replicated state machine, which applies log entries to the tables on every replica.

It is a deterministic function of the log: nothing here blocks or reads a clock.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Protocol

import msgspec
from msgspec import Struct

from ...core.base import limits
from ...core.base.timer_ticks import Tick
from ...core.protocols.conflict_resolution import find_conflicting_key
from ...core.storage.range_reads import RangeRead
from ...core.storage.rows import TableEntry
from .keepalive import PART, stream_with_keepalive
from .proposal import APPENDED, Command, IdRange, Key, Proposal, RangeProposal, Row, TransactionId

WINDOW = 10_000
"""The size of the conflict window: the number of revisions whose changes are retained. A
transaction that began before the window is retried.
"""

WINDOW_KEYS = 50_000
"""The window shrinks when its changes hold more keys than this. Older versions have no such limit,
so only a `RangeProposal`, which they never apply, shrinks it.
"""

FORGOTTEN = 100 * WINDOW
"""A session expires after this many revisions without a command; its node is assumed to have
restarted.
"""

REPEATED = "repeated"
DEPOSED = "deposed"


class StateTables(Protocol):
    """The tables of strong cells, by name."""

    def has(self, table: str, key: Key) -> bool:
        """Return whether `table` contains `key`."""

    def entry(self, table: str, key: Key) -> TableEntry | None:
        """Return the row for `key`, even if it has expired."""

    def next_key(self, table: str) -> Key:
        """Return the number of the next record in a log table."""

    def write(self, table: str, key: Key, row: Row | None, revision: int) -> None:
        """Store a row, or delete the key if `row` is None."""

    def add_history(self, table: str, lines: str, mark: int) -> None:
        """Append lines to the histories of a table's entities. They never affect a decision."""


class RevisionChange(Struct, frozen=True, array_like=True):
    """The keys that one revision wrote, and the tables whose key set it changed."""

    revision: int
    keys: tuple[tuple[str, Key], ...]
    shapes: tuple[str, ...]


class ClientSession(Struct, array_like=True):
    """The deduplication record of a session.

    Commands numbered below `oldest` have been seen, as have those in `done`, which maps each to the
    revision at which it was applied (0 if it was rejected).
    """

    oldest: int
    done: dict[int, int]
    used: int
    """The revision at which the session's last command arrived."""


class SavedState(Struct, array_like=True):
    """The replicated state, excluding the tables and the conflict window."""

    revision: int
    sessions: dict[str, ClientSession]
    counters: dict[str, int]
    ticks: dict[str, tuple[int, int]]


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(SavedState)


@dataclass(frozen=True, slots=True)
class CommandOutcome:
    """The result of a command: applied at `revision`, or rejected for the reason in `refused`."""

    id: TransactionId
    revision: int
    refused: str = ""
    ids: tuple[int, int] = (0, 0)


def _noop(*_: object) -> None:
    return


@dataclass(slots=True)
class ReplicatedState:
    """The state machine that applies commands in log order."""

    tables: StateTables
    revision: int = 0
    changes: deque[RevisionChange] = field(default_factory=deque)
    keys: dict[tuple[str, Key], int] = field(default_factory=dict)
    shapes: dict[str, int] = field(default_factory=dict)
    touched: dict[str, int] = field(default_factory=dict)
    sessions: dict[str, ClientSession] = field(default_factory=dict)
    counters: dict[str, int] = field(default_factory=dict)
    ticks: dict[str, tuple[int, int]] = field(default_factory=dict)
    dropped: list[int] = field(default_factory=list)
    """Revisions evicted early from the window whose rows have not been deleted yet."""
    _window_keys: int = 0
    send_keepalives: Callable[[], None] = _noop
    """Called periodically during a large write."""
    on_many: Callable[[set[str]], None] = _noop
    """Called before a large write, with the names of the affected tables."""

    def apply(self, command: Command) -> CommandOutcome:
        """Apply a command, unless it is a duplicate or its read set has changed."""
        session = self._session(command.id, command.oldest)
        number = command.id.number
        if number < session.oldest or number in session.done:
            return CommandOutcome(command.id, self.revision, REPEATED)
        session.used = self.revision
        session.done[number] = 0
        if isinstance(command, IdRange):
            return self._reserve(command)
        why = self._find_conflict(command)
        if why:
            return CommandOutcome(command.id, self.revision, why)
        self._apply_proposal(command)
        session.done[number] = self.revision
        return CommandOutcome(command.id, self.revision)

    def known(self, given: TransactionId) -> int | None:
        """Return the revision of an applied proposal, 0 if it was rejected, or None if unknown."""
        session = self.sessions.get(_session_key(given))
        return None if session is None else session.done.get(given.number)

    def changes_since(self, revision: int) -> list[RevisionChange] | None:
        """Return the changes after a revision, newest first, or None if some are forgotten."""
        found = list(takewhile(lambda change: change.revision > revision, reversed(self.changes)))
        return found if len(found) == self.revision - revision else None

    def has_served(self, tick: Tick) -> bool:
        """Return whether a tick comes too late, because another run has taken its place."""
        schedule, due, term, since = tick
        last_due, last_term = self.ticks.get(schedule, (0, 0))
        return due <= last_due or term < last_term or since not in (-1, last_due)

    def note_record_numbers(self, logs: Iterable[str]) -> None:
        """Make all replicas continue after the records that were numbered without an entry."""
        for log in logs:
            if type(number := self.tables.next_key(log)) is int:
                self.counters[log] = max(self.counters.get(log, 0), number - 1)

    def _session(self, given: TransactionId, oldest: int) -> ClientSession:
        name = _session_key(given)
        session = self.sessions.get(name)
        if session is None:
            session = self.sessions[name] = ClientSession(oldest, {}, self.revision)
        elif oldest > session.oldest:
            done = session.done
            if oldest - session.oldest <= len(done):
                for number in range(session.oldest, oldest):
                    done.pop(number, None)
            else:
                session.done = {n: at for n, at in done.items() if n >= oldest}
            session.oldest = oldest
        return session

    def _find_conflict(self, proposal: Proposal) -> str:
        at = proposal.at
        oldest = self.changes[0].revision - 1 if self.changes else self.revision - WINDOW
        if at < oldest:
            return "conflict: read too long ago"
        if proposal.due is not None and self.has_served(proposal.due):
            return DEPOSED
        if (key := find_conflicting_key(proposal.keys, self.keys, at)) is not None:
            return f"conflict: {key[0]}[{key[1]}]"
        if (table := find_conflicting_key(proposal.shapes, self.shapes, at)) is not None:
            return f"conflict: keys of {table}"
        if (table := find_conflicting_key(proposal.tables, self.touched, at)) is not None:
            return f"conflict: {table}"
        return (
            self._find_range_conflict(proposal.spans, at)
            if isinstance(proposal, RangeProposal)
            else ""
        )

    def _find_range_conflict(self, spans: tuple[RangeRead, ...], at: int) -> str:
        """Check the current values of the rows written after `at` against the range reads."""
        read = {name for span in spans for name in (span.table, span.machine)}
        written: dict[tuple[str, Key], None] = {}
        for change in takewhile(lambda change: change.revision > at, reversed(self.changes)):
            written.update((row_id, None) for row_id in change.keys if row_id[0] in read)
            if len(written) > limits.SPAN_CHANGES:
                return "conflict: too much has changed"
        entry = self.tables.entry
        for span in spans:
            for key in (key for table, key in written if table in (span.table, span.machine)):
                state = entry(span.machine, key) if span.machine else None
                if span.conflicts_with(key, entry(span.table, key), state):
                    return f"conflict: {span.table}[{key}]"
        return ""

    def _apply_proposal(self, proposal: Proposal) -> None:
        self.revision += 1
        revision = self.revision
        if proposal.due is not None:
            schedule, due, term, _ = proposal.due
            self.ticks[schedule] = (due, term)
        shapes: dict[str, None] = {}
        keys: list[tuple[str, Key]] = []
        writes: Iterable[tuple[str, Key, Row | None]] = proposal.writes
        if len(proposal.writes) > PART:
            self.on_many({table for table, _, _ in writes})
            writes = stream_with_keepalive(writes, self.send_keepalives)
        for table, key, row in writes:
            if key == APPENDED:
                key = self._next_record(table)
            keys.append((table, key))
            if (row is not None) != self.tables.has(table, key):
                shapes[table] = None
            self.tables.write(table, key, row, revision)
        for table, lines, mark in proposal.steps:
            self.tables.add_history(table, lines, mark)
        self._record_change(RevisionChange(revision, tuple(keys), tuple(shapes)))
        if isinstance(proposal, RangeProposal):
            while self._window_keys > WINDOW_KEYS and len(self.changes) > 1:
                self.dropped.append(self._evict_oldest())

    def _next_record(self, log: str) -> Key:
        """Allocate the next record number of a log table.

        The rows alone do not determine it: if the last records were deleted, a replica that has
        since loaded a snapshot has never seen them.
        """
        number = max(int(self.tables.next_key(log)), self.counters.get(log, 0) + 1)
        self.counters[log] = number
        return number

    def _record_change(self, change: RevisionChange) -> None:
        revision = change.revision
        self.changes.append(change)
        self._window_keys += len(change.keys)
        for key in change.keys:
            self.keys[key] = revision
            self.touched[key[0]] = revision
        for table in change.shapes:
            self.shapes[table] = revision
        if revision % WINDOW == 0:
            retained = {n: s for n, s in self.sessions.items() if s.used > revision - FORGOTTEN}
            self.sessions = retained
        while self.changes[0].revision <= revision - WINDOW:
            self._evict_oldest()

    def _evict_oldest(self) -> int:
        change = self.changes.popleft()
        self._window_keys -= len(change.keys)
        for key in change.keys:
            if self.keys.get(key, 0) <= change.revision:
                self.keys.pop(key, None)
        return change.revision

    def _reserve(self, command: IdRange) -> CommandOutcome:
        first = self.counters.get(command.counter, 0) + 1
        last = first + command.count - 1
        self.counters[command.counter] = last
        return CommandOutcome(command.id, self.revision, ids=(first, last))

    # --- restarts and snapshots ------------------------------------------------------------------

    def save(self) -> bytes:
        """Serialize the state, excluding the tables and `changes`."""
        return _encoder.encode(SavedState(self.revision, self.sessions, self.counters, self.ticks))

    def restore(self, data: bytes, changes: Iterable[RevisionChange]) -> None:
        """Restore the state from the result of `save` and `changes`. Raises msgspec.DecodeError."""
        saved = _decoder.decode(data)
        self.changes.clear()
        self._window_keys = 0
        self.keys, self.shapes, self.touched = {}, {}, {}
        self.revision = saved.revision
        self.sessions, self.counters, self.ticks = saved.sessions, saved.counters, saved.ticks
        for change in changes:
            self._record_change(change)


def _session_key(given: TransactionId) -> str:
    return f"{given.node}/{given.session}"
