"""The interface that every storage backend implements (design/execution.md).

A transaction reads through a `Reader`, which records what it has read, and buffers its writes.
`Store.commit` validates the reads, applies the writes and returns a ticket. The result may be shown
to anyone once the ticket is durable.

Reads are synchronous. A backend that does not have the data at hand raises `NotFetched`; the caller
waits for the fetch and repeats the read. `tests/backends/stores/test_store_conformance.py` is the
specification.

A backend inherits `StoreOf` with its own table and reader classes. Other code uses the aliases at
the end of this module, in which a table is only a `TableHandle`.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from enum import Enum, auto
from typing import Any, Protocol, runtime_checkable

from ..errors import CONFLICT, NO_QUORUM, STORAGE, UNAVAILABLE, UNKNOWN
from ..model.slot_properties import SlotRules
from .fetching import NotFetched as NotFetched
from .readers import ALL as ALL
from .readers import KeyRange as KeyRange
from .readers import Reader as Reader
from .readers import ReaderOf as ReaderOf
from .readers import TableHandle as TableHandle
from .readers import TransactionReader as TransactionReader
from .readers import TransactionReaderOf as TransactionReaderOf
from .rows import Event, Key
from .table_writes import TableWrites
lazy from .entities import Entities, MachineLayout
lazy from .indexes import Index

# `T` is a `TableHandle`. mypy rejects the table classes if that protocol is declared as a bound.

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


@runtime_checkable
class Placing(Protocol):
    """The `TableHandle` of an outbox whose rows are spread over databases by their keys."""

    def placed(self, mark: str, beside: Any) -> str:
        """Return the end of a key whose row is kept with the rows of the key `beside`."""


class Commit[T, R](Protocol):
    """A finished transaction: the reader that `Store.begin` returned, and its effects."""

    @property
    def base(self) -> R: ...

    @property
    def writes(self) -> Mapping[T, TableWrites]: ...

    @property
    def events(self) -> Sequence[Event]: ...

    events_replicated: bool
    """Set by a store that delivers the events to the other nodes together with the writes."""


RowKey = tuple[TableHandle, Key]


class Mode(Enum):
    """What else may run on this node between the start of a run and its commit."""

    ATOMIC = auto()
    """Nothing: it awaits nothing but memory, and all of that is on this node."""
    MEMORY_ONLY = auto()
    """Others run while it fetches rows. It passes nothing on before its commit."""
    SLICED = auto()
    """It awaits nothing but memory, but computes for so long that others run meanwhile."""
    WAITING = auto()
    """It may wait for anything, such as another system."""


QUICK_MODES = (Mode.ATOMIC, Mode.MEMORY_ONLY)
"""The modes of a run that neither computes for long nor waits for anything but memory."""


class OpenSnapshot(Protocol):
    def close(self) -> None: ...


class RunPlan:
    """What is known about a transaction before it runs. It is kept across the runs of one call.

    * `name`: identifies the handler, so that a store can learn which ones contend.
    * `args`: the call's arguments. `keys` returns the rows that it will look up, given those.
    * `prefetches`: the round trips that the store has made before its current run.
    * `mode`: what else may run meanwhile. It changes only if the run is preempted.
    * `read_only`: it is declared to write nothing, or its last run wrote nothing.
    * `nested`: another transaction waits for it, so it must not queue behind any.
    * `exclusive`: no other transaction of this node begins until it has committed.
    * `runs`: how often it has run. `conflicts` counts those that ended in a `Conflict` other than
      `Busy`, and `conflict` is the last of either kind.
    * `admission`: the state of `AdmissionControl` between `admit` and `leave`.
    * `control`: the caller's `RunControl`, until the call does something irrevocable.
    * `snapshot`: what `Store.begin` has opened for the current run, and the run's end must close.
    """

    __slots__ = (
        "admission",
        "args",
        "conflict",
        "conflicts",
        "control",
        "exclusive",
        "keys",
        "mode",
        "name",
        "nested",
        "prefetches",
        "read_only",
        "runs",
        "snapshot",
    )

    def __init__(
        self, name: Hashable, mode: Mode, read_only: bool = False, nested: bool = False
    ) -> None:
        self.name = name
        self.args: Sequence[Any] = ()
        self.mode = mode
        self.read_only = read_only
        self.nested = nested
        self.exclusive = False
        self.keys: Callable[[Sequence[Any]], list[RowKey]] | None = None
        self.runs = self.conflicts = self.prefetches = 0
        self.conflict: Conflict | None = None
        self.admission: Any = None
        self.control: Any = None
        self.snapshot: OpenSnapshot | None = None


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


class Catalog[T](Protocol):
    """The declarations of a store's tables."""

    def table(self, name: str, rules: SlotRules, log: bool = False) -> T:
        """Declare a table; the same name gives the same handle."""

    def known(self, name: str) -> T | None:
        """Return a table that has been declared, or None."""

    def index(self, table: T, indexes: Sequence[Index]) -> None:
        """Declare indexes of a table, after the table of any states that they have."""

    def entities(self, table: T, layout: MachineLayout) -> Entities:
        """Declare that a table holds the states of a state machine's entities."""

    async def stored_rows(self, name: str) -> int:
        """Count the rows that are stored under a name, also if the program lacks that table."""


class HintSourceOf[T](Protocol):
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


class Transactional[T, R: TransactionReaderOf[Any]](Durability, Protocol):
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


class StoreOf[T, R: TransactionReaderOf[Any]](
    Catalog[T], HintSourceOf[T], Transactional[T, R], Protocol
):
    """A storage backend with tables `T` and readers `R`, as one node sees it. Not thread-safe."""

    fences: bool
    """Whether consensus manages the due times of strong cells."""

    def open(self) -> None:
        """Make the declared tables usable. Raises SomaError if the data cannot be used."""

    async def maintain(self) -> None:
        """Delete expired rows and build indexes in the background, until cancelled."""

    def close(self) -> None:
        """Make all commits durable and release the storage."""

    def is_disk_full(self) -> bool:
        """Return whether this node's own disk has rejected a write, and still has no space."""

    def id_after(self, table: T, last: int) -> int:
        """Return the id that follows `last` in a counter. Raises SomaError if none is left."""

    def skip_ids(self, table: T, floor: int) -> None:
        """Have a counter continue above `floor` on this node, until the node stops."""

    def record_key(self, table: T) -> Key:
        """Return a key for a new record of a log, greater than those of earlier records.

        The commit may replace it, so that records are in the order of their commits.
        """


HintSource = HintSourceOf[TableHandle]
Store = StoreOf[TableHandle, TransactionReader]

AnyStore = StoreOf[Any, Any]
"""A backend on its way to `App`, which keeps it as a `Store`.

That is safe because an app has one store, which gets back only its own tables and readers.
"""
