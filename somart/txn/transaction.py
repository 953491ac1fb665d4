"""A handler's transaction: buffered writes on top of a store's reader, with savepoints.

Each external call is one transaction, which includes the handlers that it calls. Reads see the
transaction's own writes, and the store applies the writes atomically after the handler returns.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from contextvars import ContextVar
from functools import partial
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from ..context.call_context import CAUSE, CallContext
from ..errors import FINAL, SomaError, type_error
from ..storage.fetching import gather
from ..storage.interface import ALL, KeyRange, NotFetched, TableHandle, TransactionReader
from ..storage.overlay import Overlay
from ..storage.rows import Item, Key, TableEntry
from ..storage.table_writes import TableWrites

if TYPE_CHECKING:
    from ..storage.index_ranges import IndexPage, IndexRange
    from .event_hub import Event
    from .eviction_cursor import EvictionCursor

CURRENT: ContextVar[Transaction] = ContextVar("somart_transaction")

_MISSING: Any = object()
SESSION: Key = "session"
_NO_WRITES = (
    "an [outside] handler writes nothing: return what is to be stored, and store it in the handler"
    " with `_done` behind its name"
)

Mark = tuple[int, int]
T = TypeVar("T")


class Slicer(Protocol):
    """What a running handler needs of `executor/time_slicer.py`."""

    def poll(self, transaction: Transaction) -> None: ...

    def before_effect(self, transaction: Transaction) -> None: ...


class TransactionHost(Protocol):
    """What a transaction needs of its app. See `App` for the meaning of the members."""

    @property
    def slicer(self) -> Slicer | None: ...

    def hints(self) -> TransactionReader: ...

    def unlocked(self) -> AbstractAsyncContextManager[None]: ...

    def waiting(self) -> AbstractAsyncContextManager[None]: ...


class NeedsTask(Exception):
    """An `inline` transaction is about to do something irrevocable, and must restart in a task."""


class Preempted(BaseException):
    """A `preemptible` transaction must restart in a form that lets the event loop run."""


async def fetched(read: Callable[..., T], *args: Any) -> T:
    """Call `read` until it no longer raises `NotFetched`, waiting for the data in between.

    `read` must have no effect when it raises. Other handlers run during the wait.
    """
    while True:
        try:
            return read(*args)
        except NotFetched as missing:
            await fetch(missing)


async def fetch(missing: NotFetched) -> None:
    """Wait for the data of a read, or raise `missing` again where nothing may wait."""
    transaction = CURRENT.get(None)
    if transaction is not None:
        if transaction.no_wait:
            raise missing
        transaction.has_fetched = True
        transaction.round_trips += 1
    if transaction is None or transaction.final:  # a rerun would repeat its external effect
        await missing.fetch()
    else:
        async with transaction.app.unlocked():
            await missing.fetch()


def drive(result: Any, what: str = "an invariant") -> Any:
    """Return `result`, running it first if it is a coroutine. The coroutine must not suspend."""
    if result.__class__ is not CoroutineType:
        return result
    try:
        result.send(None)
    except StopIteration as end:
        return end.value
    result.close()
    raise RuntimeError(f"{what} must not wait")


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
    if transaction.preemptible and transaction.app.slicer is not None:
        transaction.app.slicer.before_effect(transaction)
    if transaction.inline:  # a restart would repeat the effect
        raise NeedsTask
    transaction.final = True
    if transaction.trial:
        reason = "this request is to change nothing, and what it does cannot be taken back"
        raise SomaError(f"{name}(): {reason}", FINAL)


class Transaction(Overlay[TableHandle]):
    """One run of a call. Without a reader (`base`), its reads are hints and it cannot commit.

    * `caller`: the call under whose lock it runs (see `executor/reentrant_calls.py`).
    * `inline`: it runs outside any task, and must restart in one if it needs remote data.
    * `no_wait`: a read of remote data raises `NotFetched`, for an enclosing operation to handle.
    * `has_fetched`: it has waited for remote data. `round_trips` counts the waits.
    * `rows_read`: the lookups, and the rows, keys and counts that ranges have returned.
    * `session`: under `SESSION`, the session that the response starts, or None for a sign-out.
    * `trial`: it is a dry run, and will be rolled back. `unchecked`: enforced rules do not apply.
    * `final`: it has done something irrevocable.
    * `retryable`: it may be retried, so it can let others run while it waits.
    * `preemptible`: it is restarted if it computes for long (see `executor/time_slicer.py`).
    * `printed`: how many lines it has printed, less those that a preempted run printed for it.
    * `cause`: the external call that it belongs to.
    * `entity`: the entity whose state it last accessed.
    """

    __slots__ = (
        "app",
        "caller",
        "cause",
        "cursors",
        "entity",
        "epoch",
        "events",
        "events_replicated",
        "final",
        "has_fetched",
        "inline",
        "journal",
        "journaling",
        "marked",
        "no_wait",
        "preemptible",
        "printed",
        "retryable",
        "round_trips",
        "rows_read",
        "session",
        "token",
        "trial",
        "unchecked",
    )

    def __init__(
        self,
        app: TransactionHost,
        base: TransactionReader | None = None,
        caller: Transaction | None = None,
        cause: CallContext | None = None,
    ) -> None:
        self.app = app
        self.base = app.hints() if base is None else base
        self.writes = {}
        self.caller = caller
        self.cause = CAUSE.get() if cause is None else cause
        self.token: str | None = None
        self.journal: list[tuple[TableWrites, Key, Any]] = []
        self.journaling = self.marked = False
        self.epoch = self.printed = self.round_trips = self.rows_read = 0
        self.events: list[Event] = []
        self.events_replicated = False
        self.cursors: dict[TableHandle, EvictionCursor] | None = None
        self.session: TableWrites | None = None
        self.inline = self.no_wait = self.has_fetched = self.unchecked = False
        self.trial = self.final = self.retryable = self.preemptible = False
        self.entity: str | None = None

    @property
    def has_writes(self) -> bool:
        """Whether it has any writes."""
        return any(pending.data for pending in self.writes.values())

    @property
    def has_effects(self) -> bool:
        """Whether it has any writes or events."""
        return bool(self.events) or self.has_writes

    def may_retry(self) -> bool:
        """Return whether others may run meanwhile: it can be retried, or has recorded no reads."""
        return (self.retryable and not self.final) or not self.base.has_reads

    def get(self, table: TableHandle, key: Key) -> TableEntry | None:
        pending = self.writes.get(table)  # as in `Overlay`, since this is the hottest read
        entry: TableEntry | None = _MISSING if pending is None else pending.data.get(key, _MISSING)
        if entry is _MISSING:
            entry = self.base.get(table, key)
        self.rows_read += 1
        return entry

    def keys(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Key]:
        return self._counted(super().keys(table, wanted))

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        return self._counted(super().scan(table, wanted))

    def stream(self, table: TableHandle) -> Iterable[Item]:
        rows = super().stream(table)
        if isinstance(rows, list):
            return self._counted(rows)
        return (self._counted([row])[0] for row in rows)

    def read_index(self, table: TableHandle, wanted: IndexRange) -> IndexPage:
        page = super().read_index(table, wanted)
        self._counted(page.matches)
        return page

    def _counted(self, found: list[T]) -> list[T]:
        self.rows_read += len(found)
        return found

    def write(self, table: TableHandle, key: Key, entry: TableEntry | None) -> None:
        """Buffer a write, or a deletion if `entry` is None."""
        pending = self.writes.get(table)
        if pending is None:
            pending = self.writes[table] = TableWrites()
        if self.journaling:
            before = pending.data.get(key, _MISSING)
            if not (before.__class__ is TableEntry and before.revision == -self.epoch):
                self.journal.append((pending, key, before))
        if entry is not None:
            entry.revision = -self.epoch  # marks it as journaled since the last savepoint
        pending.put(key, entry)
        if len(pending.data) >= table.many:
            table.on_many(len(pending.data))

    def sign(self, entry: TableEntry | None) -> None:
        """Sign a user in, or out if `entry` is None, once the handler succeeds.

        Like a write, this is undone by `rollback`.
        """
        pending = self.session
        if pending is None:
            pending = self.session = TableWrites()
        if self.journaling:
            self.journal.append((pending, SESSION, pending.data.get(SESSION, _MISSING)))
        pending.put(SESSION, entry)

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
        if len(journal) > mark[0]:
            self.cursors = None  # evictions may be undone
        while len(journal) > mark[0]:
            pending, key, before = journal.pop()
            if before is _MISSING:
                pending.discard(key)
            else:
                pending.put(key, before)
        self.epoch += 1
        del self.events[mark[1] :]

    def restart(self) -> None:
        """Discard all effects but keep what was read, so that the body can run again."""
        self.writes, self.journal, self.events = {}, [], []
        self.journaling = self.marked = False
        self.cursors = self.session = None
        self.abort()


class ReadOnlyTransaction(Transaction):
    """The transaction of an `[outside]` handler. It rejects writes and never commits.

    `publisher` stores the handler's progress, once it has any.
    """

    __slots__ = ("publisher",)

    def __init__(self, app: TransactionHost) -> None:
        super().__init__(app)
        self.publisher: Any = None

    def write(self, table: TableHandle, key: Key, entry: TableEntry | None) -> None:
        """Raise SomaError, because `[outside]` handlers cannot write."""
        raise type_error(_NO_WRITES)

    def sign(self, entry: TableEntry | None) -> None:
        """Raise SomaError, because `[outside]` handlers cannot sign users in or out."""
        raise type_error(_NO_WRITES)


def prefetch(rows: Iterable[tuple[TableHandle, Key]]) -> None:
    """Read rows in the current transaction, so that remote ones take one round trip together."""
    gather(partial(CURRENT.get().get, *row) for row in rows)
