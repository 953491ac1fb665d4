"""The interface that every storage backend implements (design/execution.md).

A transaction reads through a `Reader`, which records what it has read, and buffers its writes.
`Store.commit` validates the reads, applies the writes and returns a ticket. The result may be shown
to anyone once the ticket is durable.

Reads are synchronous. A backend that does not have the data at hand raises `NotFetched`; the caller
waits for the fetch and repeats the read. `tests/backends/test_store_conformance.py` is the
specification.

A backend inherits `StoreOf` with its own table and reader classes. Other code uses the aliases at
the end of this module, in which a table is only a `TableHandle`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, TypeVar, runtime_checkable

from ..base import limits
from ..errors import CONFLICT, NO_QUORUM, STORAGE, UNAVAILABLE, UNKNOWN
from ..model.slot_properties import SlotRules
from .rows import Event, Item, Key, TableEntry
from .table_writes import TableWrites

if TYPE_CHECKING:
    from .entities import Entities, MachineLayout
    from .index_ranges import IndexPage, IndexRange
    from .indexes import Index

# `T` is a `TableHandle`. mypy rejects the table classes if that protocol is declared as a bound.
T = TypeVar("T")
T_contra = TypeVar("T_contra", contravariant=True)
R = TypeVar("R", bound="TransactionReaderOf[Any]")
R_co = TypeVar("R_co", covariant=True)

DURABLE = 0
"""The ticket of a commit that has nothing to wait for."""

TRANSIENT = frozenset({CONFLICT, NO_QUORUM, UNAVAILABLE, UNKNOWN, STORAGE})
"""Error kinds that come from the store, not from the program. The work is to be tried again."""


class Conflict(Exception):
    """Data that a transaction read has changed, so it must run again. Programs never see this.

    `table` names the table on which it conflicted, if that is known.
    """

    def __init__(self, table: str = "") -> None:
        self.table = table


class Busy(Conflict):
    """Another transaction of this node uses the same `row`.

    The reruns queue up for the row, so they do not count towards the retry limit.
    """

    def __init__(self, table: str, row: Hashable) -> None:
        self.table = table
        self.row = row


class NotFetched(BaseException):
    """A read needs data from elsewhere. It succeeds when it is repeated after `await fetch()`.

    `fetch` raises SomaError if the data cannot be obtained, or NotFetched to restart the handler.
    This is not an `Exception`, so that no error handling between the read and the code that waits
    can swallow it. `weight` is its share of `limits.READ_BATCH_ITEMS`.
    """

    weight = limits.RANGE_READ_WEIGHT

    def __init__(self, fetch: Callable[[], Awaitable[None]]) -> None:
        self.fetch = fetch


class TableHandle(Protocol):
    """Identifies a table. Its rows are reached only through a `Reader`."""

    name: str
    rules: SlotRules
    log: bool
    """Whether its keys come from `Store.record_key`."""
    strong: bool
    """Whether transactions on it are strictly serializable across nodes."""
    remote: bool
    """Whether reads of it may raise `NotFetched`."""
    merges_increments: bool
    """Whether concurrent additions on several nodes are summed (see `IncrementEntry`)."""
    many: int
    on_many: Callable[[int], None]
    """Called for each write once a transaction has written `many` keys. May raise SomaError."""

    @property
    def durable(self) -> bool:
        """Whether its rows survive a restart."""


@runtime_checkable
class Placing(Protocol):
    """The `TableHandle` of an outbox whose rows are spread over databases by their keys."""

    def placed(self, mark: str, beside: Any) -> str:
        """Return the end of a key whose row is kept with the rows of the key `beside`."""


class KeyRange(NamedTuple):
    """The first `limit` keys between `after` and `before`, both exclusive. None is unbounded.

    `last` selects the last `limit` keys instead.
    """

    after: Key | None = None
    before: Key | None = None
    limit: int | None = None
    last: bool = False


ALL = KeyRange()


class ReaderOf(Protocol[T_contra]):
    """A view of the rows of a store's tables.

    Expired rows are invisible, and only `get` finds reserved keys. Results belong to the caller.
    Each method may raise SomaError, and `NotFetched` for a `remote` table.
    """

    def get(self, table: T_contra, key: Key) -> TableEntry | None:
        """Return the entry of a key, or None."""

    def keys(self, table: T_contra, wanted: KeyRange = ALL) -> list[Key]:
        """Return the keys in a range, in ascending order."""

    def scan(self, table: T_contra, wanted: KeyRange = ALL) -> list[Item]:
        """Return the keys in a range with their entries, in ascending order."""

    def stream(self, table: T_contra) -> Iterable[Item]:
        """Return the same as `scan` of all keys; lazily if the table is larger than memory."""

    def read_index(self, table: T_contra, wanted: IndexRange) -> IndexPage:
        """Read a page of an index, for `cursor.py`. Raises IndexUnusable."""

    def count(self, table: T_contra, local: bool = False) -> int:
        """Return the number of keys. With `local`, a sharded table counts this node's share."""

    def estimate(self, table: T_contra) -> int:
        """Return the approximate number of keys, without waiting and without recording a read."""


class TransactionReaderOf(ReaderOf[T], Protocol[T]):
    """A reader as its transaction sees it. It records its reads, for validation at commit."""

    @property
    def has_reads(self) -> bool:
        """Whether it has recorded a read that a concurrent commit could invalidate."""

    def has(self, table: T, key: Key, local: bool = False) -> bool:
        """Return whether `count` has counted a key. This records no further read."""

    def key_version(self, table: T, local: bool = False) -> Hashable:
        """Return a value that changes whenever the result of `has` does for some key."""

    def touch(self, table: T, key: Key) -> None:
        """Record a use of a row, for its table's eviction policy."""

    def victims(self, table: T) -> Iterator[Key]:
        """Return the keys in the order in which the table's policy evicts them."""

    def tolerate(self, writes: Mapping[T, TableWrites]) -> Callable[[], None]:
        """Keep the reads valid across the commit of `writes`; call the result right after it."""

    def abort(self) -> None:
        """Undo the effect of `touch`, because the transaction will not commit."""


class Commit(Protocol[T, R_co]):
    """A finished transaction: the reader that `Store.begin` returned, and its effects."""

    @property
    def base(self) -> R_co: ...

    @property
    def writes(self) -> Mapping[T, TableWrites]: ...

    @property
    def events(self) -> Sequence[Event]: ...

    events_replicated: bool
    """Set by a store that delivers the events to the other nodes together with the writes."""


RowKey = tuple[TableHandle, Key]


class RunPlan:
    """What is known about a transaction before it runs. It is kept across the runs of one call.

    * `name`: identifies the handler, so that a store can learn which ones contend.
    * `args`: the call's arguments. `keys` returns the rows that it will look up, given those.
    * `prefetches`: the round trips that the store has made before its current run.
    * `atomic`: nothing else runs on this node between its start and its commit.
    * `memory_only`: it awaits nothing but memory, so it passes nothing on before its commit.
    * `sliced`: it would be `memory_only`, but computes for so long that others run meanwhile.
    * `read_only`: it is declared to write nothing, or its last run wrote nothing.
    * `nested`: another transaction waits for it, so it must not queue behind any.
    * `exclusive`: no other transaction of this node begins until it has committed.
    * `runs`: how often it has run. `conflicts` counts those that ended in a `Conflict` other than
      `Busy`, and `conflict` is the last of either kind.
    * `admission`: the state of `AdmissionControl` between `admit` and `leave`.
    * `control`: the caller's `RunControl`, until the call does something irrevocable.
    """

    __slots__ = (
        "admission",
        "args",
        "atomic",
        "conflict",
        "conflicts",
        "control",
        "exclusive",
        "keys",
        "memory_only",
        "name",
        "nested",
        "prefetches",
        "read_only",
        "runs",
        "sliced",
    )

    def __init__(
        self, name: Hashable, atomic: bool, read_only: bool = False, nested: bool = False
    ) -> None:
        self.name = name
        self.args: Sequence[Any] = ()
        self.atomic = self.memory_only = atomic
        self.read_only = read_only
        self.nested = nested
        self.exclusive = self.sliced = False
        self.keys: Callable[[Sequence[Any]], list[RowKey]] | None = None
        self.runs = self.conflicts = self.prefetches = 0
        self.conflict: Conflict | None = None
        self.admission: Any = None
        self.control: Any = None


class AdmissionControl(Protocol):
    """Decides when a run begins, to avoid conflicts. Its commit is validated all the same."""

    def admits(self, plan: RunPlan) -> bool:
        """Return whether a first run may begin without `admit`."""

    async def admit(self, plan: RunPlan) -> None:
        """Wait until a run is unlikely to conflict. Raises SomaError if the store is down."""

    def leave(self, plan: RunPlan) -> None:
        """End what `admit` began, after `commit` or `confirm` and whatever their outcome."""


@runtime_checkable
class Prefetching(AdmissionControl, Protocol):
    """Admission that can get a call's data ready, so that the call runs inline without waiting."""

    def prefetch(self, plan: RunPlan, args: Sequence[Any], then: Callable[[], None]) -> bool:
        """Fetch the rows of `RunPlan.keys`, or return False if there is nothing to fetch.

        `then` is called afterwards, also if that has failed. A run that it begins has the data.
        """


class Catalog(Protocol[T]):
    """The declarations of a store's tables."""

    def table(self, name: str, rules: SlotRules, log: bool = False) -> T:
        """Declare a table; the same name gives the same handle."""

    def index(self, table: T, indexes: Sequence[Index]) -> None:
        """Declare indexes of a table, after the table of any states that they have."""

    def entities(self, table: T, layout: MachineLayout) -> Entities:
        """Declare that a table holds the states of a state machine's entities."""

    async def stored_rows(self, name: str) -> int:
        """Count the rows that are stored under a name, also if the program lacks that table."""


class HintSourceOf(Protocol[T]):
    """What background work can observe of a store outside a transaction."""

    clock: Callable[[], int]
    """Returns the time by which rows expire and work is due, in Unix milliseconds."""

    def hints(self) -> TransactionReaderOf[T]:
        """Return a reader of this node's latest data. Its reads are never validated."""

    def watch(self, table: T, listener: Callable[[TableHandle, Key | None], None]) -> None:
        """Call `listener` with the table and each key that changes, or None if any may have.

        A notification is a hint: the change may not be durable yet, and stored rows that are
        loaded are not reported. The listener must not block or commit.
        """


class Durability(Protocol):
    """The ways to wait for the ticket of a commit."""

    async def wait_durable(self, ticket: int, /) -> None:
        """Wait until a ticket is durable. Raises Conflict, or SomaError if the commit failed."""

    def when_decided(self, ticket: int, notify: Callable[[], None]) -> bool:
        """Call `notify` once only local I/O remains to wait for, or return False if that is so now.

        Other nodes may take seconds to decide, which must not delay later tickets.
        """

    def flush(self, ticket: int = DURABLE, if_fast: bool = False) -> bool:
        """Make local commits durable without an event loop, and return whether that was done.

        Raises SomaError if the commit of `ticket` failed.
        """


class Transactional(Durability, Protocol[T, R]):
    """What the transaction loop needs of a store."""

    admission: AdmissionControl | None
    """None if the cell locks are all that the store needs."""
    has_remote_tables: bool
    """Whether any table is `remote`."""

    def begin(self, plan: RunPlan) -> R:
        """Return the reader for one run of a transaction."""

    def commit(self, transaction: Commit[T, R], /) -> int:
        """Validate and apply a transaction, and return a ticket. Raises Conflict or SomaError."""

    def confirm(self, reader: R) -> int:
        """Return a ticket for the reads of a run that writes nothing. Raises Conflict."""


class StoreOf(Catalog[T], HintSourceOf[T], Transactional[T, R], Protocol[T, R]):
    """A storage backend with tables `T` and readers `R`, as one node sees it. Not thread-safe."""

    fences: bool
    """Whether consensus manages the due times of strong cells."""

    def open(self) -> None:
        """Make the declared tables usable. Raises SomaError if the data cannot be used."""

    async def maintain(self) -> None:
        """Delete expired rows and build indexes in the background, until cancelled."""

    def close(self) -> None:
        """Make all commits durable and release the storage."""

    def id_after(self, table: T, last: int) -> int:
        """Return the id that follows `last` in a counter. Raises SomaError if none is left."""

    def skip_ids(self, table: T, floor: int) -> None:
        """Have a counter continue above `floor` on this node, until the node stops."""

    def record_key(self, table: T) -> Key:
        """Return a key for a new record of a log, greater than those of earlier records.

        The commit may replace it, so that records are in the order of their commits.
        """


Reader = ReaderOf[TableHandle]
TransactionReader = TransactionReaderOf[TableHandle]
HintSource = HintSourceOf[TableHandle]
Store = StoreOf[TableHandle, TransactionReader]

AnyStore = StoreOf[Any, Any]
"""A backend on its way to `App`, which keeps it as a `Store`.

That is safe because an app has one store, which gets back only its own tables and readers.
"""
