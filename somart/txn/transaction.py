"""A handler's transaction: buffered writes, a journal for savepoints, and a read set.

Each external call is one transaction, which includes the handlers that it calls. Reads see the
transaction's own writes, and the engine applies the writes atomically after the handler returns.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from operator import itemgetter
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from ..backends.tables.table import Table
from ..base import limits
from ..context.call_context import CAUSE, CallContext
from ..errors import FINAL, SomaError, type_error
from ..storage.rows import Key, TableEntry, is_reserved_key
from .event_hub import Event

if TYPE_CHECKING:
    from ..backends.tables.eviction import EvictionCursor, EvictionOrder
    from ..backends.tables.index_scan import IndexRead
    from ..executor.app import App
    from ..storage.range_reads import RangeRead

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
    """An `InlineTransaction` must restart in a task.

    It is about to query other nodes or do something irrevocable. Programs never see this exception.
    """


def current_app() -> App:
    """Return the app whose handler is running. Raises LookupError outside a handler."""
    return CURRENT.get().app


@asynccontextmanager
async def waiting() -> AsyncIterator[None]:
    """Wrap a builtin's wait for something external to the program. See `App.waiting`."""
    transaction = CURRENT.get(None)
    if transaction is None:  # called from Python, outside any handler
        yield
        return
    async with transaction.app.waiting():
        yield


def check_final(name: str) -> None:
    """Mark the transaction as irrevocable, before builtin `name` causes an external effect.

    Raises SomaError if the transaction is a dry run, as for a HEAD request.
    """
    transaction = CURRENT.get(None)
    if transaction is None:
        return
    if (
        type(transaction) is InlineTransaction
    ):  # it may be restarted later, which would repeat the effect
        raise NeedsTask
    transaction.final = True
    if transaction.trial:
        reason = "this request is to change nothing, and what it does cannot be taken back"
        raise SomaError(f"{name}(): {reason}", FINAL)


class PendingWrites:
    """A transaction's writes to one table. None stands for a deleted key.

    `delta` is their change to the number of visible keys, valid while the table's key set still has
    version `shape`. `room` is the eviction cursor, once one is needed.
    """

    __slots__ = ("data", "delta", "room", "shape")

    def __init__(self, shape: int) -> None:
        self.data: dict[Key, TableEntry | None] = {}
        self.delta = 0
        self.shape = shape
        self.room: EvictionCursor | None = None


class PageRead:
    """A transaction's read of the first or last entries or keys of a table.

    It stays valid while they are unchanged. `asked` holds the arguments for `Table.items`.
    """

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
        """Return whether repeating the read would give the same result."""
        return self._table.version == self._version or self._read() == self._seen

    @property
    def tables(self) -> tuple[Table, ...]:
        """The tables that were read."""
        return (self._table,)

    def span(self) -> RangeRead:
        """Describe this read for validation on other nodes."""
        from ..storage.range_reads import RangeRead

        after, most, backwards = self._asked
        seen = tuple(key for key, _ in self._seen) if self._values else tuple(self._seen)
        last = seen[-1] if 0 < most == len(seen) else None
        return RangeRead(self._table.name, seen, last, after, backwards, self._values)


class RemoteReads:
    """The data that a transaction has fetched from other nodes, cached for repeatable reads.

    It holds single keys with their replication states, whole tables and row counts.
    """

    __slots__ = ("counts", "full", "keys", "states", "tables")

    def __init__(self) -> None:
        self.keys: dict[tuple[Table, Key], TableEntry | None] = {}
        self.states: dict[tuple[Table, Key], Any] = {}
        self.tables: dict[Table, Table] = {}
        self.full: set[Table] = set()
        """The tables whose values were fetched as well as their keys."""
        self.counts: dict[Table, int] = {}

    def knows(self, table: Table, key: Key) -> bool:
        """Return whether the key has been fetched, so that `entry` can return it."""
        return (table, key) in self.keys or (table in self.full and not is_reserved_key(key))

    def entry(self, table: Table, key: Key) -> TableEntry | None:
        """Return the fetched entry of a key for which `knows` is true."""
        if (table, key) in self.keys:
            return self.keys[table, key]
        return self.tables[table].entry(key)


class Transaction:
    """The buffered changes of one invocation.

    * `tracking`: others may interleave with it, so its reads are recorded and validated at commit.
    * `wait_for`: the commit whose writes it has read, which must be durable before it responds.
    * `caller`: the call under whose lock it runs (see `executor/reentrant_calls.py`).
    * `far`: the data fetched from other nodes, or None.
    * `near`: set while only local data may be read, because nothing may wait.
    * `agreed`: other nodes receive its events through the Raft log.
    * `uses`: the eviction ranks of the entries that it accessed, before and after.
    * `session`: under `SESSION`, the session that the response starts, or None for a sign-out.
    * `trial`: it is a dry run, and will be rolled back.
    * `final`: it has done something irrevocable.
    * `retryable`: it may be retried, so it can let others run while it waits.
    * `cause`: the external call that it belongs to.
    * `entity`: the entity whose state it last accessed.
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
        """Whether it has any writes or events."""
        return bool(self.events) or any(pending.data for pending in self.writes.values())

    def may_retry(self) -> bool:
        """Return whether others may run meanwhile: it can be retried, or has tracked no reads."""
        if self.retryable and not self.final:
            return True
        return not (self.key_reads or self.shape_reads or self.value_reads or self.part_reads)

    # --- savepoints ------------------------------------------------------------------------------

    # The journal records each key's value once per mark, and nothing without a mark, so a handler
    # that writes a million times does not keep a million old values.

    def savepoint(self) -> Mark:
        """Return a mark that can be rolled back to until the transaction ends."""
        self.marked = True
        return self.guard()

    def guard(self) -> Mark:
        """Return a mark that can be rolled back to until `release`."""
        self.journaling = True
        self.epoch += 1
        return len(self.journal), len(self.events)

    def release(self) -> None:
        """Discard the mark from `guard`."""
        if not self.marked:
            self.journaling = False
            self.journal.clear()

    def rollback(self, mark: Mark) -> None:
        """Undo the writes and events since `mark`, in time linear in their number."""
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

    # --- sessions ---------------------------------------------------------------------------------

    def sign(self, entry: TableEntry | None) -> None:
        """Sign a user in, or out if `entry` is None, once the handler succeeds.

        Like a write, this is undone by `rollback`.
        """
        pending = self.session
        if pending is None:
            pending = self.session = PendingWrites(_STALE)
        if self.journaling:
            self.journal.append((pending, SESSION, pending.data.get(SESSION, _MISSING)))
        pending.data[SESSION] = entry

    # --- single keys -----------------------------------------------------------------------------

    def read(self, table: Table, key: Key) -> TableEntry | None:
        """Return the entry of a key as this transaction sees it."""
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
        find = table.entry  # an attribute, not a method: calling it through a local is faster
        entry = find(key)
        if self.tracking:
            self.key_reads.setdefault((table, key), 0 if entry is None else entry.revision)
        return entry

    def write(self, table: Table, key: Key, entry: TableEntry | None) -> None:
        """Buffer a write, or a deletion if `entry` is None."""
        pending = self.writes.get(table)
        if pending is None:
            if table.loading:
                table.ready()
            pending = self.writes[table] = PendingWrites(_STALE)
        data = pending.data
        before = data.get(key, _MISSING)
        if self.journaling and not (
            before.__class__ is TableEntry and before.revision == -self.epoch  # already journaled
        ):
            self.journal.append((pending, key, before))
        if entry is not None:
            entry.revision = -self.epoch
        if pending.shape != _STALE:  # a count is cached, so keep it up to date
            seen = self._seen(table)
            if pending.shape == seen.shape and not is_reserved_key(key):
                was = seen.has(key) if before is _MISSING else before is not None
                pending.delta += (entry is not None) - was
        data[key] = entry
        if len(data) >= table.many:
            table.on_many(len(data))

    def use(self, table: Table, key: Key) -> None:
        """Record an access to an entry for its table's eviction policy."""
        order = table.order
        if order is None:
            return
        if self.uses is None:
            self.uses = {}
        first, _ = self.uses.get((order, key)) or (order.rank(key), None)
        order.used(key)
        self.uses[order, key] = first, order.rank(key)

    def discard_accesses(self) -> None:
        """Undo a failed handler's effect on eviction order, except for entries accessed since."""
        for (order, key), (before, after) in (self.uses or {}).items():
            if order.rank(key) == after:
                order.restore_rank(key, before)
        self.uses = None

    # --- whole tables ----------------------------------------------------------------------------

    def count(self, table: Table) -> int:
        """Return the number of visible keys."""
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
        """Return a new list of the visible keys, in ascending order."""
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
        """Return the visible keys with their entries, in ascending key order."""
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
        """Return the first `most` entries after a key, or the last ones, in ascending key order."""
        own = self._track_page(table, most, backwards, after, values=True)
        found = self._seen(table).items(after, most + len(own), backwards)
        if own:
            return _overlay_writes(dict(found), own, most, backwards, after)
        return found[::-1] if backwards else found

    def page_of_keys(
        self, table: Table, most: int, backwards: bool, after: Key | None = None
    ) -> list[Key]:
        """Return the keys that `page` would, without reading their values."""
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
        """Record a page read, and return the transaction's own writes to the table."""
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
        """Prepare for a partial read of `table`, and return the transaction's own writes to it."""
        table.ready()
        if table.ticket > self.wait_for:
            self.wait_for = table.ticket
        pending = self.writes.get(table)
        return {} if pending is None else pending.data

    def track_table(self, table: Table) -> None:
        """Add the whole table to the read set, so that any change to it is a conflict."""
        self._read_shape(table)
        self.value_reads.setdefault(table, table.version)

    def track_keys(self, table: Table) -> None:
        """Add the table's key set to the read set, so that inserts and deletes conflict."""
        self._read_shape(table)

    def _seen(self, table: Table) -> Table:
        """Return the copy of the table fetched from other nodes if it applies, else the table."""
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
        """Return whether everything in the read set is unchanged."""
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
    """Return a page merged with the transaction's own writes."""
    for key, entry in own.items():
        if entry is None:
            found.pop(key, None)
        elif not is_reserved_key(key) and (after is None or key > after):
            found[key] = entry
    keys = sorted(found)
    chosen = keys[max(0, len(keys) - most) :] if backwards else keys[:most]
    return [(key, found[key]) for key in chosen]


class InlineTransaction(Transaction):
    """A transaction that runs outside any task, although some memory is only on other nodes."""

    __slots__ = ()


class ReadOnlyTransaction(Transaction):
    """The transaction of an `[outside]` handler. It rejects writes and never commits."""

    __slots__ = ()

    def write(self, table: Table, key: Key, entry: TableEntry | None) -> None:
        """Raise SomaError, because `[outside]` handlers cannot write."""
        raise type_error(_NO_WRITES)

    def sign(self, entry: TableEntry | None) -> None:
        """Raise SomaError, because `[outside]` handlers cannot sign users in or out."""
        raise type_error(_NO_WRITES)
