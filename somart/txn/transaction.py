"""A handler's transaction: buffered writes, a journal for savepoints, what it has read.

One invocation from outside is one transaction; the handlers that it calls take part in it. Reads
see the transaction's own writes; the engine applies them together when the handler has returned.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from operator import itemgetter
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from ..base import limits
from ..errors import FINAL, SomaError, type_error
from ..storage.table import Key, Table, TableEntry, is_reserved_key
from .call_context import CAUSE, CallContext
from .event_hub import Event

if TYPE_CHECKING:
    from ..executor.app import App
    from ..storage.eviction import EvictionCursor, EvictionOrder
    from ..storage.range_reads import RangeRead
    from .index_scan import IndexRead

CURRENT: ContextVar[Transaction] = ContextVar("somart_transaction")

_MISSING: Any = object()
_NOTED_BY_NOBODY: Any = MappingProxyType({})
_STALE = -1
SESSION: Key = "session"
_NO_WRITES = (
    "an [outside] handler writes nothing: return what is to be stored, and store it in the handler"
    " with `_done` behind its name"
)

Mark = tuple[int, int]


class NeedsTask(Exception):
    """What runs `InlineTransaction` is about to ask other nodes, or to do what cannot be taken
    back. It has to begin anew in a task. Never seen by programs."""


def current_app() -> App:
    """The app whose handler is running. Raises LookupError outside a handler."""
    return CURRENT.get().app


@asynccontextmanager
async def waiting() -> AsyncIterator[None]:
    """Around what a builtin waits for outside of the program: see `App.waiting`."""
    transaction = CURRENT.get(None)
    if transaction is None:  # it is called from Python, by no handler
        yield
        return
    async with transaction.app.waiting():
        yield


def check_final(name: str) -> None:
    """For builtins whose effect leaves the program at once. Raises SomaError where the handler runs
    only to see what it would answer."""
    transaction = CURRENT.get(None)
    if transaction is None:
        return
    if (
        type(transaction) is InlineTransaction
    ):  # it may have to begin anew later, and would do this twice
        raise NeedsTask
    transaction.final = True
    if transaction.trial:
        reason = "this request is to change nothing, and what it does cannot be taken back"
        raise SomaError(f"{name}(): {reason}", FINAL)


class PendingWrites:
    """The writes of a transaction to one table; None stands for a deleted key.

    `delta` is by how much they change the number of visible keys, as long as the table's keys
    are those of `shape`. `room` is what can still be evicted, once something was.
    """

    __slots__ = ("data", "delta", "room", "shape")

    def __init__(self, shape: int) -> None:
        self.data: dict[Key, TableEntry | None] = {}
        self.delta = 0
        self.shape = shape
        self.room: EvictionCursor | None = None


class PageRead:
    """The first or last entries of a table, or only their keys, that a transaction has read: valid
    as long as they are the same. `asked` is what `Table.items` takes."""

    __slots__ = ("_asked", "_seen", "_table", "_values", "_version")

    def __init__(self, table: Table, asked: tuple[Key | None, int, bool], values: bool) -> None:
        self._table = table
        self._asked = asked
        self._values = values
        self._version = table.version
        self._seen = self._read()

    def _read(self) -> list[Any]:
        if not self._values:
            return self._table.keys(*self._asked)
        return [(key, entry.revision) for key, entry in self._table.items(*self._asked)]

    def valid(self) -> bool:
        """Whether it would be read again."""
        return self._table.version == self._version or self._read() == self._seen

    @property
    def tables(self) -> tuple[Table, ...]:
        """Where it was read."""
        return (self._table,)

    def span(self) -> RangeRead:
        """The same for other nodes."""
        from ..storage.range_reads import RangeRead

        after, most, backwards = self._asked
        seen = tuple(key for key, _ in self._seen) if self._values else tuple(self._seen)
        last = seen[-1] if 0 < most == len(seen) else None
        return RangeRead(self._table.name, seen, last, after, backwards, self._values)


class RemoteReads:
    """What other nodes have answered to a transaction, so that it reads the same again: single
    keys, with their states (`replica.versions.State`), and whole tables."""

    __slots__ = ("counts", "full", "keys", "states", "tables")

    def __init__(self) -> None:
        self.keys: dict[tuple[Table, Key], TableEntry | None] = {}
        self.states: dict[tuple[Table, Key], Any] = {}
        self.tables: dict[Table, Table] = {}
        self.full: set[Table] = set()
        """Those of which the values are known, not only the keys."""
        self.counts: dict[Table, int] = {}

    def knows(self, table: Table, key: Key) -> bool:
        """Whether `entry` has an answer."""
        return (table, key) in self.keys or (table in self.full and not is_reserved_key(key))

    def entry(self, table: Table, key: Key) -> TableEntry | None:
        """What was answered about a key that is known."""
        if (table, key) in self.keys:
            return self.keys[table, key]
        return self.tables[table].entry(key)


class Transaction:
    """Buffered changes of one invocation.

    `tracking` is set for handlers that others may interleave with: what they read is noted, and
    validated at the commit. `wait_for` is the commit that must be durable before the answer may be
    given, because something that it wrote has been read. `caller` is the call on whose turn this
    one runs, see `executor/reentrant_calls.py`. `far` is what other nodes have told it, None if
    nothing; `near` is set while only what this node holds may be looked at, because nothing may
    wait. `agreed`: other nodes get its events with the log. `uses` are the places that entries had
    in the order of eviction before it used them, and those that they got. `session` holds whom the
    answer signs in (an entry with the user and the roles) or out (None), under `SESSION`. `trial`:
    all that it does will be taken back. `final`: it has done what nobody can take back.
    `retryable`: it may run again, for having let others run while it waited. `cause` is the call
    from outside that it belongs to; `entity` the one whose lifecycle it has asked for.
    """

    __slots__ = (
        "agreed",
        "app",
        "caller",
        "cause",
        "entity",
        "epoch",
        "events",
        "far",
        "final",
        "journal",
        "journaling",
        "key_reads",
        "marked",
        "near",
        "part_reads",
        "retryable",
        "session",
        "shape_reads",
        "token",
        "tracking",
        "trial",
        "uses",
        "value_reads",
        "wait_for",
        "writes",
    )

    def __init__(
        self,
        app: App,
        tracking: bool = False,
        caller: Transaction | None = None,
        cause: CallContext | None = None,
    ) -> None:
        self.app = app
        self.tracking = tracking
        self.caller = caller
        self.cause = CAUSE.get() if cause is None else cause
        self.token: str | None = None
        self.writes: dict[Table, PendingWrites] = {}
        self.journal: list[tuple[PendingWrites, Key, Any]] = []
        self.journaling = False
        self.marked = False
        self.epoch = 0
        self.events: list[Event] = []
        self.wait_for = 0
        self.far: RemoteReads | None = None
        self.near = False
        self.agreed = False
        self.uses: dict[tuple[EvictionOrder, Key], tuple[int | None, int | None]] | None = None
        self.session: PendingWrites | None = None
        self.trial = False
        self.final = False
        self.retryable = False
        self.entity: str | None = None
        self.key_reads: dict[tuple[Table, Key], int] = {} if tracking else _NOTED_BY_NOBODY
        self.shape_reads: dict[Table, int] = {} if tracking else _NOTED_BY_NOBODY
        self.value_reads: dict[Table, int] = {}
        self.part_reads: list[IndexRead | PageRead] = []

    @property
    def has_effects(self) -> bool:
        """Whether its commit has changed or told anything."""
        return bool(self.events) or any(pending.data for pending in self.writes.values())

    def may_retry(self) -> bool:
        """Whether others may change what it has read, since it could then run again."""
        if self.retryable and not self.final:
            return True
        return not (self.key_reads or self.shape_reads or self.value_reads or self.part_reads)

    # --- savepoints ------------------------------------------------------------------------------

    # The journal keeps what a key was at the last mark, once; without a mark there is none, so
    # that a handler that writes a million times does not remember a million values.

    def savepoint(self) -> Mark:
        """A mark to roll back to, until the end of the transaction."""
        self.marked = True
        return self.guard()

    def guard(self) -> Mark:
        """A mark to roll back to until `release`."""
        self.journaling = True
        self.epoch += 1
        return len(self.journal), len(self.events)

    def release(self) -> None:
        """Gives up the mark of `guard`."""
        if not self.marked:
            self.journaling = False
            self.journal.clear()

    def rollback(self, mark: Mark) -> None:
        """Undoes writes and emitted events since the mark, in time linear in their number."""
        journal = self.journal
        while len(journal) > mark[0]:
            pending, key, before = journal.pop()
            if before is _MISSING:
                del pending.data[key]
            else:
                pending.data[key] = before
            pending.shape = _STALE
            pending.room = None
        self.epoch += 1
        del self.events[mark[1] :]

    # --- who is signed in ------------------------------------------------------------------------

    def sign(self, entry: TableEntry | None) -> None:
        """Signs somebody in, or with None out, once the handler has succeeded. Like a write it is
        undone by `rollback`."""
        pending = self.session
        if pending is None:
            pending = self.session = PendingWrites(_STALE)
        if self.journaling:
            self.journal.append((pending, SESSION, pending.data.get(SESSION, _MISSING)))
        pending.data[SESSION] = entry

    # --- single keys -----------------------------------------------------------------------------

    def read(self, table: Table, key: Key) -> TableEntry | None:
        """The entry of a key as this transaction sees it."""
        pending = self.writes.get(table)
        if pending is not None:
            own: TableEntry | None = pending.data.get(key, _MISSING)
            if own is not _MISSING:
                return own
        if self.far is not None and self.far.knows(table, key):
            return self.far.entry(table, key)
        if table.loading:
            table.ready()
        if table.ticket > self.wait_for:
            self.wait_for = table.ticket
        find = table.entry  # an attribute, no method: it is called sooner by this way
        entry = find(key)
        if self.tracking:
            self.key_reads.setdefault((table, key), 0 if entry is None else entry.revision)
        return entry

    def write(self, table: Table, key: Key, entry: TableEntry | None) -> None:
        """Buffers a value, or with None a deletion."""
        pending = self.writes.get(table)
        if pending is None:
            if table.loading:
                table.ready()
            pending = self.writes[table] = PendingWrites(_STALE)
        data = pending.data
        before = data.get(key, _MISSING)
        if self.journaling and not (
            before.__class__ is TableEntry and before.revision == -self.epoch  # noted already
        ):
            self.journal.append((pending, key, before))
        if entry is not None:
            entry.revision = -self.epoch
        if pending.shape != _STALE:  # somebody has counted
            seen = self._seen(table)
            if pending.shape == seen.shape and not is_reserved_key(key):
                was = seen.has(key) if before is _MISSING else before is not None
                pending.delta += (entry is not None) - was
        data[key] = entry
        if len(data) >= table.many:
            table.on_many(len(data))

    def use(self, table: Table, key: Key) -> None:
        """Counts a use of an entry for the policy by which its table evicts."""
        order = table.order
        if order is None:
            return
        if self.uses is None:
            self.uses = {}
        first, _ = self.uses.get((order, key)) or (order.rank(key), None)
        order.used(key)
        self.uses[order, key] = first, order.rank(key)

    def discard_accesses(self) -> None:
        """The handler has failed: what it used counts as little as what it wrote, unless others
        have used it since."""
        for (order, key), (before, after) in (self.uses or {}).items():
            if order.rank(key) == after:
                order.restore_rank(key, before)
        self.uses = None

    # --- whole tables ----------------------------------------------------------------------------

    def count(self, table: Table) -> int:
        """The number of visible keys."""
        seen = self._read_shape(table)
        pending = self.writes.get(table)
        if pending is None:
            if self.far is not None and table in self.far.counts and seen is table:
                return table.visible() if self.near else self.far.counts[table]
            return seen.visible()
        if pending.shape != seen.shape:
            self._recount(seen, pending)
        return seen.visible() + pending.delta

    def keys(self, table: Table) -> list[Key]:
        """The visible keys, ascending; a new list."""
        seen = self._read_shape(table)
        pending = self.writes.get(table)
        if pending is None or not pending.data:
            return list(seen.keys())
        data = pending.data
        found = seen.keys()
        found = [key for key in found if key not in data]
        known = len(found)
        found += [
            key for key, entry in data.items() if entry is not None and not is_reserved_key(key)
        ]
        if len(found) > known:
            found.sort()
        return found

    def entries(self, table: Table) -> list[tuple[Key, TableEntry]]:
        """Visible keys with their entries, ascending by key."""
        seen = self._read_shape(table)
        if self.tracking:
            self.value_reads.setdefault(table, table.version)
        pending = self.writes.get(table)
        found = seen.items()
        if pending is None or not pending.data:
            return found
        data = pending.data
        found = [item for item in found if item[0] not in data]
        known = len(found)
        found += [
            (k, entry) for k, entry in data.items() if entry is not None and not is_reserved_key(k)
        ]
        if len(found) > known:
            found.sort(key=itemgetter(0))
        return found

    def page(
        self, table: Table, most: int, backwards: bool, after: Key | None = None
    ) -> list[tuple[Key, TableEntry]]:
        """The first visible entries after a key, or the last ones; ascending by key."""
        own = self._track_page(table, most, backwards, after, values=True)
        found = self._seen(table).items(after, most + len(own), backwards)
        if own:
            return _overlay_writes(dict(found), own, most, backwards, after)
        return found[::-1] if backwards else found

    def page_of_keys(
        self, table: Table, most: int, backwards: bool, after: Key | None = None
    ) -> list[Key]:
        """The keys of such a page, whose values are not read."""
        own = self._track_page(table, most, backwards, after, values=False)
        found = self._seen(table).keys(after, most + len(own), backwards)
        if own:
            return [
                key for key, _ in _overlay_writes(dict.fromkeys(found), own, most, backwards, after)
            ]
        return found[::-1] if backwards else found

    def _track_page(
        self, table: Table, most: int, backwards: bool, after: Key | None, values: bool
    ) -> dict[Key, TableEntry | None]:
        """Notes that a page is read; gives what this transaction has written in its table."""
        own = self.look(table)
        too_many = not self.tracking or len(self.part_reads) >= limits.SPANS
        if self.far is not None or (table.agreed and too_many):
            if values:
                self.track_table(table)
            else:
                self._read_shape(table)
        elif self.tracking:
            self.part_reads.append(PageRead(table, (after, most + len(own), backwards), values))
        return own

    def look(self, table: Table) -> dict[Key, TableEntry | None]:
        """For who reads a part of a table: what this transaction has written in it."""
        table.ready()
        if table.ticket > self.wait_for:
            self.wait_for = table.ticket
        pending = self.writes.get(table)
        return {} if pending is None else pending.data

    def track_table(self, table: Table) -> None:
        """Any change of the table will be one of what this transaction has read."""
        self._read_shape(table)
        self.value_reads.setdefault(table, table.version)

    def track_keys(self, table: Table) -> None:
        """The same for any change of its set of keys."""
        self._read_shape(table)

    def _seen(self, table: Table) -> Table:
        """The table, or what other nodes have said of all of it."""
        return table if self.far is None or self.near else self.far.tables.get(table, table)

    def _read_shape(self, table: Table) -> Table:
        table.ready()
        if table.ticket > self.wait_for:
            self.wait_for = table.ticket
        if self.tracking:
            self.shape_reads.setdefault(table, table.shape)
        return self._seen(table)

    @staticmethod
    def _recount(table: Table, pending: PendingWrites) -> None:
        pending.delta = sum(
            (entry is not None) - table.has(key)
            for key, entry in pending.data.items()
            if not is_reserved_key(key)
        )
        pending.shape = table.shape

    # --- validation ------------------------------------------------------------------------------

    def valid(self) -> bool:
        """Whether all that was read is still so."""
        if not self.tracking:
            return True
        for (table, key), revision in self.key_reads.items():
            if table.revision(key) != revision:
                return False
        if any(table.shape != shape for table, shape in self.shape_reads.items()):
            return False
        if any(table.version != version for table, version in self.value_reads.items()):
            return False
        return all(read.valid() for read in self.part_reads)


def _overlay_writes(
    found: dict[Key, Any],
    own: dict[Key, TableEntry | None],
    most: int,
    backwards: bool,
    after: Key | None,
) -> list[tuple[Key, TableEntry]]:
    """A page with what a transaction has written."""
    for key, entry in own.items():
        if entry is None:
            found.pop(key, None)
        elif not is_reserved_key(key) and (after is None or key > after):
            found[key] = entry
    keys = sorted(found)
    chosen = keys[max(0, len(keys) - most) :] if backwards else keys[:most]
    return [(key, found[key]) for key in chosen]


class InlineTransaction(Transaction):
    """That of a handler which runs in no task, although some memory lies on other nodes only."""

    __slots__ = ()


class ReadOnlyTransaction(Transaction):
    """What an `[outside]` handler reads memory through. It is never committed: writing fails."""

    __slots__ = ()

    def write(self, table: Table, key: Key, entry: TableEntry | None) -> None:
        """Raises SomaError."""
        raise type_error(_NO_WRITES)

    def sign(self, entry: TableEntry | None) -> None:
        """Raises SomaError."""
        raise type_error(_NO_WRITES)
