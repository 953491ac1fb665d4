"""A handler's transaction: buffered writes on top of a store's reader, with savepoints.

Each external call is one transaction, which includes the handlers that it calls. Reads see the
transaction's own writes, and the store applies the writes atomically after the handler returns.
"""

from collections.abc import AsyncIterator, Callable, Collection, Generator, Iterable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from contextvars import ContextVar
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from time import thread_time
from types import CoroutineType, coroutine
from typing import Any, Protocol, cast

from ..base import limits, pacing
from ..context.call_context import CAUSE, CallContext
from ..errors import FINAL, READ_LIMIT, SomaError, type_error
from ..storage.fetching import combined, fetch_all, gather
from ..storage.index_questions import IndexResult, Limited, Question, size_of
from ..storage.interface import ALL, KeyRange, NotFetched, RowKey, TableHandle, TransactionReader
from ..storage.overlay import Overlay
from ..storage.readers import header_of
from ..storage.rows import Item, Key, TableEntry, distinct_rows
from ..storage.table_writes import TableWrites
lazy from ..storage.index_ranges import IndexIncomplete, IndexRange
lazy from .cascade_notes import CascadeNotes
lazy from .event_hub import Event
lazy from .eviction_cursor import EvictionCursor

CURRENT: ContextVar[Transaction] = ContextVar("somart_transaction")


def current_call() -> CallContext | None:
    """Return the context of the running call. An inline call has it only in its transaction."""
    transaction = CURRENT.get(None)
    return CAUSE.get() if transaction is None else transaction.cause


_MISSING: Any = sentinel("_MISSING")
SESSION: Key = "session"
_NO_WRITES = (
    "an [outside] handler writes nothing: return what is to be stored, and store it in the handler"
    " with `_done` behind its name"
)

Mark = tuple[int, int]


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


@dataclass(slots=True)
class CaughtFailure:
    """The result of a failed `try`, its error, and where `?` has last passed it on."""

    outcome: object  # kept so that no other object gets its id
    error: SomaError
    passed_at: Mark | None = None


class NeedsTask(Exception):
    """An `inline` transaction is about to do something irrevocable, and must restart in a task."""


class Preempted(BaseException):
    """A `preemptible` transaction must restart in a form that lets the event loop run."""


class Abandoned(BaseException):
    """A rehearsal ends early, because it would cost too much or have an effect."""


class Allowance:
    """What the rehearsals of a transaction may still use before one round trip.

    `reads` is the weight of their fetches, and `rows` what they have read ahead of their loops.
    """

    __slots__ = ("_deadline", "reads", "rows")

    def __init__(self) -> None:
        self.reads, self.rows = limits.READ_BATCH_ITEMS, limits.READ_AHEAD_ROWS
        self._deadline = thread_time() + limits.REHEARSAL_SECONDS

    @property
    def is_overdue(self) -> bool:
        return thread_time() > self._deadline

    @property
    def is_spent(self) -> bool:
        return self.reads <= 0 or self.rows <= 0 or self.is_overdue


class RehearsedLoop(Protocol):
    """What a transaction needs of `rehearsal.py`."""

    def advance(self, allowance: Allowance) -> list[NotFetched]: ...


async def fetched[T](read: Callable[..., T], *args: Any) -> T:
    """Call `read` until it no longer raises `NotFetched`, waiting for the data in between.

    `read` must have no effect when it raises. Other handlers run during the wait.
    """
    while True:
        try:
            return read(*args)
        except NotFetched as missing:
            await fetch(missing)


def repeatable[T](operation: Callable[..., T], *args: Any) -> T:
    """Run an operation that never waits. If it raises `NotFetched`, it has written nothing."""
    transaction = CURRENT.get()
    mark, no_wait = transaction.savepoint(), transaction.no_wait
    transaction.no_wait = True
    try:
        return operation(*args)
    except NotFetched:
        transaction.rollback(mark)
        raise
    finally:
        transaction.no_wait = no_wait


async def fetch(missing: NotFetched) -> None:
    """Wait for the data of a read, or raise `missing` again where nothing may wait."""
    transaction = CURRENT.get(None)
    if transaction is None:
        await missing.fetch()
    elif transaction.no_wait:
        raise missing
    elif transaction.in_batch:
        await _join_batch(transaction, missing)
    elif (transaction.expected or transaction.loops) and (ahead := transaction.take_expected()):
        await _fetch_ahead(transaction, missing, ahead)
    else:
        await _wait(transaction, missing)


async def _fetch_ahead(
    transaction: Transaction, missing: NotFetched, ahead: list[NotFetched]
) -> None:
    try:
        await _wait(transaction, combined([missing, *ahead]))
    except SomaError:
        if transaction.is_lost:
            raise
        transaction.loops.clear()  # their rehearsals would ask for the same again
        await _wait(transaction, missing)  # the failure may concern a row that is never used


async def _wait(transaction: Transaction, missing: NotFetched) -> None:
    transaction.has_fetched = True
    transaction.round_trips += missing.round_trips
    if transaction.final:  # a rerun would repeat its external effect
        await missing.fetch()
    else:
        async with transaction.app.unlocked():
            await missing.fetch()


@coroutine
def _join_batch(transaction: Transaction, missing: NotFetched) -> Generator[NotFetched]:
    """Suspend an item of a batch until `batching.py` has fetched its data."""
    transaction.suspended += missing.weight
    try:
        yield missing
    finally:
        transaction.suspended -= missing.weight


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
    if getattr(transaction.base, "drop_assumptions", bool)():
        raise NotFetched(partial(fetch_all, ()))  # the handler starts over, and reads instead
    transaction.final = True
    reject_in_dry_run(name)


def reject_in_dry_run(name: str) -> None:
    """Raise SomaError in a dry run, because a rollback would not undo builtin `name`."""
    if (transaction := CURRENT.get(None)) is not None and transaction.trial:
        reason = "this request is to change nothing, and what it does cannot be taken back"
        raise SomaError(f"{name}(): {reason}", FINAL)


class Transaction(Overlay[TableHandle]):
    """One run of a call. Without a reader (`base`), its reads are hints and it cannot commit.

    * `caller`: the call under whose lock it runs (see `executor/reentrant_calls.py`).
    * `inline`: it runs outside any task, and must restart in one if it needs remote data.
    * `no_wait`: a read of remote data raises `NotFetched`, for an enclosing operation to handle.
    * `has_fetched`: it has waited for remote data. `round_trips` counts the waits.
    * `rows_read`: the lookups, and the rows, keys and counts that ranges have returned.
      A read beyond `row_limit` fails, unless that is 0.
    * `batches`: it has remote tables, whose reads are worth combining.
    * `in_batch`: an item of a batch is running. `suspended` is the weight of all waiting items.
    * `expected`: the functions that name rows for its next round trip (see `read_ahead.py`).
    * `loops`: its running loops whose later iterations are rehearsed (see `rehearsal.py`).
      It has an `allowance` if it is such a rehearsal itself.
    * `session`: under `SESSION`, the session that the response starts, or None for a sign-out.
    * `trial`: it is a dry run, and will be rolled back. `unchecked`: no rules apply.
    * `only_enforced`: it is an operator's, and its commit checks only the `[enforced]` rules.
    * `aggregates`: what the running check of a rule has computed (see `enforced_rules.py`).
    * `cascaded`: what its cascades know of the rows that they have deleted.
    * `final`: it has done something irrevocable.
    * `retryable`: it may be retried, so it can let others run while it waits.
    * `preemptible`: it is restarted if it computes for long (see `executor/time_slicer.py`).
    * `printed`: how many lines it has printed, less those that a preempted run printed for it.
    * `cause`: the external call that it belongs to.
    * `caught`: the failures of its `try`s, by the id of their Maps (see `caught_failures.py`).
    * `bound_form`: the last result of `bind_form`. It is set only if there is one.
    * `error_values`: the errors that builtins have returned as Maps (see `error_values.py`).
    * `shown_files`: the files that its page has drawn, by digest (see `shown_files.py`).
    * `failed_requests`: the `FailedRequests` of a job, once it has any.
    * `entity`: the entity whose state it last accessed.
    * `is_fetched`: one statement has fetched all that it may read (see `fetched_tables.py`).
    * `snapshot`: the `Snapshot` of the straight-line code that is running.
    * `has_exact_result`: its handler's result is known to have exactly the declared form.
    * `policy_notes`: what row policies and workflows remember.
    """

    bound_form: Any

    __slots__ = (
        "aggregates",
        "allowance",
        "app",
        "batches",
        "bound_form",
        "caller",
        "cascaded",
        "caught",
        "cause",
        "cursors",
        "entity",
        "epoch",
        "error_values",
        "events",
        "events_replicated",
        "expected",
        "failed_requests",
        "final",
        "has_exact_result",
        "has_fetched",
        "in_batch",
        "inline",
        "is_fetched",
        "journal",
        "journaling",
        "loops",
        "marked",
        "no_wait",
        "only_enforced",
        "policy_notes",
        "preemptible",
        "printed",
        "retryable",
        "round_trips",
        "row_limit",
        "rows_read",
        "session",
        "shown_files",
        "snapshot",
        "suspended",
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
        self.row_limit = self.suspended = 0
        self.batches = self.in_batch = False
        self.expected: dict[Callable[[], list[RowKey]], None] = {}
        self.loops: dict[RehearsedLoop, None] = {}
        self.allowance: Allowance | None = None
        self.events: list[Event] = []
        self.events_replicated = False
        self.cursors: dict[TableHandle, EvictionCursor] | None = None
        self.session: TableWrites | None = None
        self.inline = self.no_wait = self.has_fetched = self.unchecked = False
        self.trial = self.final = self.retryable = self.preemptible = False
        self.only_enforced = False
        self.aggregates: dict[object, list[Any]] | None = None
        self.cascaded: CascadeNotes | None = None
        self.entity: str | None = None
        self.snapshot: Any = None
        self.is_fetched = self.has_exact_result = False
        self.caught: dict[int, CaughtFailure] | None = None
        self.error_values: tuple[object, ...] = ()
        self.shown_files: dict[str, Any] | None = None
        self.failed_requests: Any = None
        self.policy_notes: dict[object, dict[Any, Any]] | None = None

    @property
    def has_writes(self) -> bool:
        """Whether it has any writes."""
        return any(pending.data for pending in self.writes.values())

    @property
    def has_effects(self) -> bool:
        """Whether it has any writes or events."""
        return bool(self.events) or self.has_writes

    @property
    def may_batch(self) -> bool:
        """Whether reads can share a round trip at this point."""
        return self.batches and not self.no_wait

    @property
    def is_rehearsal(self) -> bool:
        """Whether it only finds out what a loop will read, and must leave no trace."""
        return self.allowance is not None

    @property
    def is_lost(self) -> bool:
        """Whether an outage of the store has ruled out its commit."""
        return getattr(self.base, "outage", None) is not None

    def expect(self, rows: Callable[[], list[RowKey]]) -> None:
        """Have the next round trip fetch some rows as well."""
        if len(self.expected) >= limits.READ_AHEAD_ROWS:  # it has long found everything cached
            self.expected.clear()
        self.expected[rows] = None

    def take_expected(self) -> list[NotFetched]:
        """Return the fetches that join the next round trip: of the expected rows, and of loops."""
        missing = self._lacking_rows()
        if self.allowance is not None:
            self.allowance.reads -= sum(fetch.weight for fetch in missing)
        if self.loops:
            allowance = self.allowance or Allowance()
            for loop in reversed([*self.loops]):  # the innermost needs its data first
                missing += loop.advance(allowance)
        return missing

    def _lacking_rows(self) -> list[NotFetched]:
        """Return the fetches of the expected rows, if the reader has the optional `lacking`."""
        expected, self.expected = self.expected, {}
        lacking = getattr(self.base, "lacking", None) if expected else None
        rows = (*source() for source in expected)
        return lacking(distinct_rows(islice(rows, limits.READ_AHEAD_ROWS))) if lacking else []

    def assume_absent(self, table: TableHandle, where: Key | IndexRange) -> None:
        """Let the reader take a key or a range as empty instead of waiting for it, if it can.

        The commit validates that like any read.
        """
        if table.remote and (assume := getattr(self.base, "assume_absent", None)):
            assume(table, where)

    def may_retry(self) -> bool:
        """Return whether others may run meanwhile: it can be retried, or has recorded no reads."""
        return (self.retryable and not self.final) or not self.base.has_reads

    def get(self, table: TableHandle, key: Key) -> TableEntry | None:
        pending = self.writes.get(table)  # as in `Overlay`, since this is the hottest read
        entry: TableEntry | None = _MISSING if pending is None else pending.data.get(key, _MISSING)
        if entry is _MISSING:
            entry = self.base.get(table, key)
        self.rows_read += 1
        if self.row_limit:
            self._check_row_limit(table)
        return entry

    def header(self, table: TableHandle, key: Key) -> TableEntry | None:
        """See `header_of`."""
        pending = self.writes.get(table)
        entry: TableEntry | None = _MISSING if pending is None else pending.data.get(key, _MISSING)
        if entry is _MISSING:
            entry = header_of(self.base, table, key)
        self.rows_read += 1
        if self.row_limit:
            self._check_row_limit(table)
        return entry

    def keys(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Key]:
        return self.counted(table, super().keys(table, self._limited(wanted)))

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        return self.counted(table, super().scan(table, self._limited(wanted)))

    def stream(self, table: TableHandle) -> Iterable[Item]:
        if self.row_limit and table.remote:  # it would be fetched whole
            return self.scan(table)
        rows = super().stream(table)
        if isinstance(rows, list):
            return self.counted(table, rows)
        return (self.counted(table, [row])[0] for row in rows)

    def read_index[R](self, table: TableHandle, question: Question[R]) -> IndexResult[R]:
        if not (self.writes or self.row_limit):  # a join does this for each of its rows
            result = self.base.read_index(table, question)
            self.rows_read += size_of(result.value)
            return result
        if isinstance(question, Limited) and self._exceeds_row_limit(question.limit):
            question = cast("Question[R]", replace(question, limit=self.row_limit + 1))
        result = self.search_index(table, question)
        self.count_row(table, size_of(result.value))
        return result

    def search_index[R](self, table: TableHandle, question: Question[R]) -> IndexResult[R]:
        """Read keys without adding them to `rows_read`, as a search does before it loads rows."""
        try:
            return super().read_index(table, question)
        except IndexIncomplete as lacking:
            if not self.row_limit:
                raise
            # The scan that would take its place could exceed the limit.
            while lacking.build_some():
                pacing.poll()
        return super().read_index(table, question)

    def _exceeds_row_limit(self, limit: int | None) -> bool:
        return self.row_limit > 0 and (limit is None or limit > self.row_limit)

    def _limited(self, wanted: KeyRange) -> KeyRange:
        """Shorten a range to what exceeds the row limit, so that the rest is never loaded."""
        if self._exceeds_row_limit(wanted.limit):
            return wanted._replace(limit=self.row_limit + 1)
        return wanted

    def count_row(self, table: TableHandle, lookups: int = 1) -> None:
        """Add some lookups to `rows_read`. Raises SomaError beyond `row_limit`."""
        self.rows_read += lookups
        if self.row_limit:
            self._check_row_limit(table)

    def counted[T](self, table: TableHandle, rows: list[T]) -> list[T]:
        """Add some rows to `rows_read`, and return them. Raises SomaError beyond `row_limit`."""
        self.rows_read += len(rows)
        if self.row_limit:
            self._check_row_limit(table)
        return rows

    def _check_row_limit(self, table: TableHandle) -> None:
        if self.rows_read > self.row_limit:
            if self.is_fetched:  # a statement also sends the rows that a store would skip
                reader: Any = self.base
                reader.abandon()
            raise SomaError(
                f"the call has read more than {self.row_limit} rows, the last of them from"
                f" '{table.name}': narrow the query (see `soma explain`), or raise"
                " `[serve] max_rows_read`",
                READ_LIMIT,
            )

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
            table.on_many(pending.direct)

    def erase(self, table: TableHandle, keys: Collection[Key], by_cascade: bool = False) -> None:
        """Buffer the deletions of any number of keys."""
        pending = self.writes.get(table)
        if pending is None:
            pending = self.writes[table] = TableWrites()
        if self.journaling:
            self.journal += [(pending, key, pending.data.get(key, _MISSING)) for key in keys]
        pending.erase(keys, by_cascade)
        if len(pending.data) >= table.many and not by_cascade:
            table.on_many(pending.direct)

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
            if self.cascaded is not None:
                self.cascaded.journaled = 0

    def rollback(self, mark: Mark) -> None:
        """Undo the writes and events since `mark`, in time linear in their number."""
        journal = self.journal
        if len(journal) > mark[0]:
            self.cursors = None  # evictions may be undone
        if self.cascaded is not None and self.cascaded.journaled > mark[0]:
            self.cascaded = None
        while len(journal) > mark[0]:
            pending, key, before = journal.pop()
            if before is _MISSING:
                pending.discard(key)
            else:
                pending.put(key, before)
        self.epoch += 1
        del self.events[mark[1] :]

    def written_since(self, mark: Mark) -> dict[TableHandle, dict[Key, None]]:
        """Return the keys that were written since `mark`, in time linear in their number."""
        tables = {id(pending): table for table, pending in self.writes.items()}
        written: dict[TableHandle, dict[Key, None]] = {}
        for pending, key, _ in self.journal[mark[0] :]:
            if id(pending) in tables:  # else it is the session
                written.setdefault(tables[id(pending)], {})[key] = None
        return written

    def restart(self) -> None:
        """Discard all effects but keep what was read, so that the body can run again."""
        self.writes, self.journal, self.events = {}, [], []
        self.journaling = self.marked = self.only_enforced = False
        self.loops.clear()
        self.cursors = self.session = self.policy_notes = self.caught = self.cascaded = None
        self.error_values = ()
        self.failed_requests = self.shown_files = None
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

    def erase(self, table: TableHandle, keys: Collection[Key], by_cascade: bool = False) -> None:
        """Raise SomaError, because `[outside]` handlers cannot delete."""
        raise type_error(_NO_WRITES)

    def sign(self, entry: TableEntry | None) -> None:
        """Raise SomaError, because `[outside]` handlers cannot sign users in or out."""
        raise type_error(_NO_WRITES)


def notes_of(transaction: Transaction, owner: object) -> dict[Any, Any]:
    """Return what a policy, a slot or a workflow remembers until the end of a transaction."""
    if transaction.policy_notes is None:
        transaction.policy_notes = {}
    return transaction.policy_notes.setdefault(owner, {})


def prefetch(rows: Iterable[tuple[TableHandle, Key]]) -> None:
    """Read rows in the current transaction, so that remote ones take one round trip together."""
    gather(partial(CURRENT.get().get, *row) for row in rows)
