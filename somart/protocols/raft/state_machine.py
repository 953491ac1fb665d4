"""The replicated state: what the entries of the log do to the tables, the same on every replica.

Pure functions of the log: nothing here waits, or looks at a clock.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Protocol

import msgspec
from msgspec import Struct

from ...base import limits
from ...storage.range_reads import RangeRead
from ...storage.table import TableEntry
from ..conflict_resolution import find_conflicting_key
from .keepalive import PART, stream_with_keepalive
from .proposal import APPENDED, Command, IdRange, Key, Proposal, RangeProposal, Row, TransactionId

WINDOW = 10_000
"""How many revisions are remembered with their changes. A transaction that began before them runs
again."""

WINDOW_KEYS = 50_000
"""The window is shorter where its changes have more keys than this. Older versions know no such
bound, so only a `RangeProposal` proposal, which they never apply, shortens it."""

FORGOTTEN = 100 * WINDOW
"""A session without a command for so many revisions is over: its node has restarted since."""

REPEATED = "repeated"
DEPOSED = "deposed"


class StateTables(Protocol):
    """The tables of strong cells, by name."""

    def has(self, table: str, key: Key) -> bool:
        """Whether a table has this key."""

    def entry(self, table: str, key: Key) -> TableEntry | None:
        """The row of a key, expired or not."""

    def next_key(self, table: str) -> Key:
        """The number of the next record of a log."""

    def write(self, table: str, key: Key, row: Row | None, revision: int) -> None:
        """Stores a row; None deletes the key."""

    def tell(self, table: str, lines: str, mark: int) -> None:
        """Adds lines to the histories of a table's entities. No decision depends on them."""


class RevisionChange(Struct, frozen=True, array_like=True):
    """What one revision changed: keys, and tables whose set of keys changed."""

    revision: int
    keys: tuple[tuple[str, Key], ...]
    shapes: tuple[str, ...]


class ClientSession(Struct, array_like=True):
    """The commands of a session that have come: those with numbers below `oldest`, and those in
    `done`, with the revision at which each was applied (0: it was refused)."""

    oldest: int
    done: dict[int, int]
    used: int
    """The revision at which the session's last command came."""


class SavedState(Struct, array_like=True):
    """The replicated state without the tables and the remembered changes."""

    revision: int
    sessions: dict[str, ClientSession]
    counters: dict[str, int]
    ticks: dict[str, tuple[int, int]]


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(SavedState)


@dataclass(frozen=True, slots=True)
class CommandOutcome:
    """What has become of a command: it was applied at `revision`, or was `refused` for this
    reason."""

    id: TransactionId
    revision: int
    refused: str = ""
    ids: tuple[int, int] = (0, 0)


def _noop(*_: object) -> None:
    return


@dataclass(slots=True)
class ReplicatedState:
    """Applies commands in the order of the log."""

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
    """Revisions that have left the window early, until their rows are deleted."""
    _window_keys: int = 0
    breathe: Callable[[], None] = _noop
    """Called from time to time while many rows are written."""
    on_many: Callable[[set[str]], None] = _noop
    """Called before many rows are written, with the names of their tables."""

    def apply(self, command: Command) -> CommandOutcome:
        """Carries out a command, unless that has been done before, or something that it read has
        changed."""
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
        """The revision at which a proposal was applied, 0 if it was refused, None if unknown."""
        session = self.sessions.get(_session_key(given))
        return None if session is None else session.done.get(given.number)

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
        if proposal.due is not None:
            schedule, due, term, since = proposal.due
            last_due, last_term = self.ticks.get(schedule, (0, 0))
            if due <= last_due or term < last_term or since not in (-1, last_due):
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
        """Holds the rows that were written after `at`, as they are now, against what was read."""
        read = {name for span in spans for name in (span.table, span.machine)}
        written: dict[tuple[str, Key], None] = {}
        for change in takewhile(lambda change: change.revision > at, reversed(self.changes)):
            written.update((place, None) for place in change.keys if place[0] in read)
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
            writes = stream_with_keepalive(writes, self.breathe)
        for table, key, row in writes:
            if key == APPENDED:
                key = self._next_record(table)
            keys.append((table, key))
            if (row is not None) != self.tables.has(table, key):
                shapes[table] = None
            self.tables.write(table, key, row, revision)
        for table, lines, mark in proposal.steps:
            self.tables.tell(table, lines, mark)
        self._record_change(RevisionChange(revision, tuple(keys), tuple(shapes)))
        if isinstance(proposal, RangeProposal):
            while self._window_keys > WINDOW_KEYS and len(self.changes) > 1:
                self.dropped.append(self._evict_oldest())

    def _next_record(self, log: str) -> Key:
        """The number of the next record of a log. The rows alone do not tell it: if the last ones
        were deleted, a replica that has loaded a snapshot since has never seen them."""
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
            kept = {n: s for n, s in self.sessions.items() if s.used > revision - FORGOTTEN}
            self.sessions = kept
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
        """The state without the tables and `changes`, as bytes."""
        return _encoder.encode(SavedState(self.revision, self.sessions, self.counters, self.ticks))

    def restore(self, data: bytes, changes: Iterable[RevisionChange]) -> None:
        """Restores the state from the bytes of `save` and the changes. Raises
        msgspec.DecodeError."""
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
