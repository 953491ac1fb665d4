"""The replicated state machine, which applies log entries to the tables on every replica.

It is a deterministic function of the log: nothing here blocks or reads a clock.

Transactions are validated optimistically. Suppose that two both read `stock[a]` at revision 7 and
write it. The first in the log becomes revision 8. The second is rejected, because a key that it
read has changed since revision 7, and its node runs the handler again.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import groupby, repeat, takewhile
from typing import Protocol

import msgspec
from msgspec import Struct

from ...core.base import limits
from ...core.base.timer_ticks import Tick
from ...core.protocols.conflict_resolution import find_conflicting_key
from ...core.storage.range_reads import RangeRead
from ...core.storage.rows import TableEntry
from .keepalive import KEEPALIVE_ROWS, stream_with_keepalive
from .proposal import APPENDED, Command, IdRange, Key, Proposal, RangeProposal, Row, TransactionId

WINDOW = 10_000
"""The size of the conflict window: the number of revisions whose changes are retained. A
transaction that began before the window is retried.
"""

WINDOW_KEYS = 50_000
"""The window shrinks when its changes hold more keys than this. Only a `RangeProposal` shrinks
it, as in Soma 0.9.0 and in stored logs.
"""

SESSION_EXPIRY_REVISIONS = 100 * WINDOW
"""A session expires after this many revisions without a command; its node is assumed to have
restarted.
"""

REPEATED = "repeated"
"""The rejection of a command that was already applied or rejected."""
DEPOSED = "deposed"
"""The rejection of a timer's run that another run or a later leader has overtaken."""


class StateTables(Protocol):
    """The tables of strong cells, by name."""

    def has(self, name: str, key: Key) -> bool:
        """Return whether the table `name` contains `key`."""

    def entry(self, name: str, key: Key) -> TableEntry | None:
        """Return the row for `key`, even if it has expired."""

    def next_key(self, name: str) -> Key:
        """Return the number of the next record in a log table."""

    def write(self, name: str, key: Key, row: Row | None, revision: int) -> None:
        """Store a row, or delete the key if `row` is None."""

    def delete_all(self, name: str, keys: list[Key]) -> None:
        """Delete many keys."""

    def add_history(self, name: str, lines: str, mark: int) -> None:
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
    """The result of a command: applied at `revision`, or rejected for the reason in `rejection`."""

    id: TransactionId
    revision: int
    rejection: str = ""
    ids: tuple[int, int] = (0, 0)
    """The first and last id that an `IdRange` has reserved."""


def _noop(*_: object) -> None:
    return


@dataclass(slots=True)
class ReplicatedState:
    """The state machine that applies commands in log order."""

    tables: StateTables
    revision: int = 0
    changes: deque[RevisionChange] = field(default_factory=deque)
    """The conflict window, oldest revision first."""
    key_revisions: dict[tuple[str, Key], int] = field(default_factory=dict)
    """The last revision within the window that wrote each key."""
    key_set_revisions: dict[str, int] = field(default_factory=dict)
    """Per table, the last revision that added or deleted a key."""
    table_revisions: dict[str, int] = field(default_factory=dict)
    """Per table, the last revision that wrote any key."""
    sessions: dict[str, ClientSession] = field(default_factory=dict)
    counters: dict[str, int] = field(default_factory=dict)
    ticks: dict[str, tuple[int, int]] = field(default_factory=dict)
    """Per schedule, the due time and the term of its last run."""
    dropped: list[int] = field(default_factory=list)
    """Revisions evicted early from the window whose rows have not been deleted yet."""
    _window_keys: int = 0
    send_keepalives: Callable[[], None] = _noop
    """Called periodically during a large write."""
    before_large_write: Callable[[set[str]], None] = _noop
    """Called before a large write, with the names of the affected tables."""

    def apply(self, command: Command) -> CommandOutcome:
        """Apply a command, unless it is a duplicate or its read set has changed."""
        session = self._session(command.id, command.oldest)
        number = command.id.number
        if number < session.oldest or number in session.done:
            return CommandOutcome(command.id, self.revision, REPEATED)
        session.used = self.revision
        session.done[number] = 0  # counts as rejected unless it is applied below
        if isinstance(command, IdRange):
            return self._reserve(command)
        rejection = self._find_conflict(command)
        if rejection:
            return CommandOutcome(command.id, self.revision, rejection)
        self._apply_proposal(command)
        session.done[number] = self.revision
        return CommandOutcome(command.id, self.revision)

    def outcome_revision(self, transaction_id: TransactionId) -> int | None:
        """Return the revision of an applied proposal, 0 if it was rejected, or None if unknown."""
        session = self.sessions.get(_session_key(transaction_id))
        return None if session is None else session.done.get(transaction_id.number)

    def changes_since(self, revision: int) -> list[RevisionChange] | None:
        """Return the changes after a revision, newest first, or None if some are forgotten."""
        changes = list(takewhile(lambda change: change.revision > revision, reversed(self.changes)))
        return changes if len(changes) == self.revision - revision else None

    def has_served(self, tick: Tick) -> bool:
        """Return whether a tick comes too late, because another run has taken its place.

        That is so if its due time was served, if a later leader has run the schedule, or if any run
        was applied since the tick was decided. A `since` of -1 skips the last check.
        """
        schedule, due, term, since = tick
        last_due, last_term = self.ticks.get(schedule, (0, 0))
        return due <= last_due or term < last_term or since not in (-1, last_due)

    def note_record_numbers(self, logs: Iterable[str]) -> None:
        """Make all replicas continue after the records that were numbered without an entry."""
        for log in logs:
            if type(number := self.tables.next_key(log)) is int:
                self.counters[log] = max(self.counters.get(log, 0), number - 1)

    def _session(self, transaction_id: TransactionId, oldest: int) -> ClientSession:
        """Return a command's session, without the outcomes below `oldest`: none is resent."""
        name = _session_key(transaction_id)
        session = self.sessions.get(name)
        if session is None:
            session = self.sessions[name] = ClientSession(oldest, {}, self.revision)
        elif oldest > session.oldest:
            done = session.done
            # Either way gives the same result. Choose the one that visits fewer numbers.
            if oldest - session.oldest <= len(done):
                for number in range(session.oldest, oldest):
                    done.pop(number, None)
            else:
                session.done = {number: at for number, at in done.items() if number >= oldest}
            session.oldest = oldest
        return session

    def _find_conflict(self, proposal: Proposal) -> str:
        """Return why a proposal must be rejected, or "" if its reads are still valid."""
        at = proposal.at
        oldest = self.changes[0].revision - 1 if self.changes else self.revision - WINDOW
        if at < oldest:
            return "conflict: read too long ago"
        if proposal.due is not None and self.has_served(proposal.due):
            return DEPOSED
        if (key := find_conflicting_key(proposal.keys, self.key_revisions, at)) is not None:
            return f"conflict: {key[0]}[{key[1]}]"
        if (table := find_conflicting_key(proposal.shapes, self.key_set_revisions, at)) is not None:
            return f"conflict: keys of {table}"
        if (table := find_conflicting_key(proposal.tables, self.table_revisions, at)) is not None:
            return f"conflict: {table}"
        if isinstance(proposal, RangeProposal):
            return self._find_range_conflict(proposal.spans, at)
        return ""

    def _find_range_conflict(self, spans: tuple[RangeRead, ...], at: int) -> str:
        """Return a conflict if a row written after revision `at` affects a range read, or ""."""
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
        """Write a validated proposal as the next revision, and add it to the conflict window."""
        self.revision += 1
        revision = self.revision
        if proposal.due is not None:
            schedule, due, term, _ = proposal.due
            self.ticks[schedule] = (due, term)
        shapes: dict[str, None] = {}
        keys: list[tuple[str, Key]] = []
        writes: Iterable[tuple[str, Key, Row | None]] = proposal.writes
        if len(proposal.writes) > KEEPALIVE_ROWS:
            self.before_large_write({table for table, _, _ in writes})
            others = self._apply_long_deletions(proposal, keys, shapes)
            writes = stream_with_keepalive(others, self.send_keepalives)
        for table, key, row in writes:
            if key == APPENDED:
                key = self._next_record(table)
            keys.append((table, key))
            if (row is not None) != self.tables.has(table, key):  # an insertion or a deletion
                shapes[table] = None
            self.tables.write(table, key, row, revision)
        for table, lines, mark in proposal.steps:
            self.tables.add_history(table, lines, mark)
        self._record_change(RevisionChange(revision, tuple(keys), tuple(shapes)))
        if isinstance(proposal, RangeProposal):
            while self._window_keys > WINDOW_KEYS and len(self.changes) > 1:
                self.dropped.append(self._evict_oldest())

    def _apply_long_deletions(
        self, proposal: Proposal, keys: list[tuple[str, Key]], shapes: dict[str, None]
    ) -> Iterator[tuple[str, Key, Row | None]]:
        """Yield the writes in order, but apply each long run of deletions from a table at once."""
        runs = groupby(proposal.writes, lambda write: (write[0], write[2] is None))
        for (table, deletes), run in runs:
            writes = list(run)
            if not deletes or len(writes) <= KEEPALIVE_ROWS:
                yield from writes
                continue
            deleted = [key for _, key, _ in writes]
            keys += zip(repeat(table), deleted)
            if any(self.tables.has(table, key) for key in deleted):
                shapes[table] = None
            self.tables.delete_all(table, deleted)

    def _next_record(self, log: str) -> Key:
        """Allocate the next record number of a log table.

        The rows alone do not determine it: if the last records were deleted, a replica that has
        since loaded a snapshot has never seen them.
        """
        number = max(int(self.tables.next_key(log)), self.counters.get(log, 0) + 1)
        self.counters[log] = number
        return number

    def _record_change(self, change: RevisionChange) -> None:
        """Add a revision to the conflict window, and expire old revisions and sessions."""
        revision = change.revision
        self.changes.append(change)
        self._window_keys += len(change.keys)
        for key in change.keys:
            self.key_revisions[key] = revision
            self.table_revisions[key[0]] = revision
        for table in change.shapes:
            self.key_set_revisions[table] = revision
        if revision % WINDOW == 0:
            cutoff = revision - SESSION_EXPIRY_REVISIONS
            self.sessions = {
                name: session for name, session in self.sessions.items() if session.used > cutoff
            }
        while self.changes[0].revision <= revision - WINDOW:
            self._evict_oldest()

    def _evict_oldest(self) -> int:
        """Drop the oldest revision from the conflict window, and return its number."""
        change = self.changes.popleft()
        self._window_keys -= len(change.keys)
        for key in change.keys:
            if self.key_revisions.get(key, 0) <= change.revision:  # not written again since
                self.key_revisions.pop(key, None)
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
        self.key_revisions = {}
        self.key_set_revisions = {}
        self.table_revisions = {}
        self.revision = saved.revision
        self.sessions = saved.sessions
        self.counters = saved.counters
        self.ticks = saved.ticks
        for change in changes:
            self._record_change(change)


def _session_key(transaction_id: TransactionId) -> str:
    return f"{transaction_id.node}/{transaction_id.session}"
