"""The part of the storage interface through which the rows of tables are read."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from typing import NamedTuple, Protocol

from ..base import limits
from ..model.slot_properties import SlotRules, is_history
from .narrowing import Substrings
from .rows import Item, Key, TableEntry
from .table_writes import TableWrites
lazy from .index_questions import IndexResult, Question

# `T` is a `TableHandle`. mypy rejects the table classes if that protocol is declared as a bound.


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
    has_headers: bool
    """Whether `header_of` may be cheaper than `get`, because values are not all in memory."""
    merges_increments: bool
    """Whether concurrent additions on several nodes are summed (see `IncrementEntry`)."""
    many: int
    on_many: Callable[[int], None]
    """Gets `TableWrites.direct` after each write from `many` keys on. May raise SomaError."""

    @property
    def durable(self) -> bool:
        """Whether its rows survive a restart."""


def size_advice[T: TableHandle](writes: Mapping[T, TableWrites]) -> str:
    """Return how a program can avoid a transaction with too many writes."""
    cascaded = {table.name: len(pending.cascaded or ()) for table, pending in writes.items()}
    direct = sum(pending.direct for table, pending in writes.items() if not is_history(table.name))
    if sum(cascaded.values()) <= direct:
        return limits.SMALLER_STEPS
    name = max(cascaded, key=cascaded.__getitem__)  # a slot precedes the states of its rows
    return (
        f"a cascade deletes {cascaded[name]:,} rows of '{name}': delete those before their parent,"
        " by `each 1000 key in keys { … }`"
    )


class KeyRange(NamedTuple):
    """The first `limit` keys between `after` and `before`, both exclusive. None is unbounded.

    `last` selects the last `limit` keys instead. A store may skip the rows that lack `substrings`.
    In place of the bounds, `among` can name keys that an earlier read has listed.
    """

    after: Key | None = None
    before: Key | None = None
    limit: int | None = None
    last: bool = False
    substrings: Substrings = ()
    among: frozenset[str] | None = None


ALL = KeyRange()


class ReaderOf[T](Protocol):
    """A view of the rows of a store's tables.

    Expired rows are invisible, and only `get` finds reserved keys. Results belong to the caller.
    Each method may raise SomaError, and `NotFetched` for a `remote` table.
    """

    def get(self, table: T, key: Key) -> TableEntry | None:
        """Return the entry of a key, or None."""

    def keys(self, table: T, wanted: KeyRange = ALL) -> list[Key]:
        """Return the keys in a range, in ascending order."""

    def scan(self, table: T, wanted: KeyRange = ALL) -> list[Item]:
        """Return the keys in a range with their entries, in ascending order."""

    def stream(self, table: T) -> Iterable[Item]:
        """Return the same as `scan` of all keys; lazily if the table is larger than memory."""

    def read_index[R](self, table: T, question: Question[R]) -> IndexResult[R]:
        """Read a range of an index, through an `IndexReader`. Raises IndexUnusable."""

    def count(self, table: T, local: bool = False) -> int:
        """Return the number of keys. With `local`, a sharded table counts this node's share."""

    def estimate(self, table: T) -> int:
        """Return the approximate number of keys, without waiting and without recording a read."""


class TransactionReaderOf[T](ReaderOf[T], Protocol):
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


Reader = ReaderOf[TableHandle]
TransactionReader = TransactionReaderOf[TableHandle]


def header_of[T](reader: ReaderOf[T], table: T, key: Key) -> TableEntry | None:
    """Read a row like `get`, for a caller that will not use its value.

    A reader with the optional method `header` may then return a `RowHeader`. The read is validated
    like any other.
    """
    entry: TableEntry | None = getattr(reader, "header", reader.get)(table, key)
    return entry
