"""The questions that a store is asked about a range of an index, and their default implementations.

    reader.read_index(orders, CountOf(open_orders))       # IndexResult(2, flags=0)
    reader.read_index(orders, RowsOf(open_orders, 1))     # IndexResult([(entry, row)], flags=0)

See design/storage.md.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import chain, groupby, islice
from typing import Any, NamedTuple

from .index_folds import Ranking, Total
from .index_ranges import IndexRange, IndexUnusable
from .indexes import index_key_of, key_of, keys_of

IndexRow = tuple[bytes, Any]
"""An entry and the `TableEntry` of its row."""

_LARGEST_LIMIT = 1 << 62
"""A program can ask for more than SQL and `islice` accept."""


class IndexResult[T](NamedTuple):
    """The result of a question, and the type flags of the whole index."""

    value: T
    flags: int


@dataclass(frozen=True, slots=True)
class Question[T](ABC):
    """What a caller needs to know of a `range`. `T` is the type of the result."""

    range: IndexRange

    @abstractmethod
    def ask(self, index: IndexReader) -> T:
        """Call the method of `index` for this type of question."""

    @abstractmethod
    def merged(self, results: Sequence[T]) -> T:
        """Return the result for all rows, given those for disjoint sets of them."""


@dataclass(frozen=True, slots=True)
class Limited[Item](Question[list[Item]]):
    """A question whose result has at most `limit` items. It has fewer only if the range ends."""

    limit: int | None = None

    def __post_init__(self) -> None:
        if self.limit and self.limit > _LARGEST_LIMIT:
            object.__setattr__(self, "limit", _LARGEST_LIMIT)


@dataclass(frozen=True, slots=True)
class Listing[Item](Limited[Item]):
    """A question with an item for each entry. `backwards` reverses their order, including ties."""

    backwards: bool = False

    @abstractmethod
    def entry_of(self, item: Item) -> bytes:
        """Return the entry that an item of the result stands for."""

    def merged(self, results: Sequence[list[Item]]) -> list[Item]:
        return sorted(chain(*results), key=self.entry_of, reverse=self.backwards)[: self.limit]


class RowsOf(Listing[IndexRow]):
    """The entries with their rows."""

    def entry_of(self, item: IndexRow) -> bytes:
        return item[0]

    def ask(self, index: IndexReader) -> list[IndexRow]:
        return index.rows(self)


class EntriesOf(Listing[bytes]):
    """The entries, which end in the keys of their rows."""

    def entry_of(self, item: bytes) -> bytes:
        return item

    def ask(self, index: IndexReader) -> list[bytes]:
        return index.entries(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class EntriesAmong(EntriesOf):
    """The entries of the rows with some `keys`, which a `KeySetOf` has listed."""

    keys: frozenset[str]

    def ask(self, index: IndexReader) -> list[bytes]:
        return index.entries_among(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class EntriesMatching(EntriesOf):
    """The entries of the rows in the key set of a `search`, whose keys have stayed in the store."""

    search: IndexRange

    def ask(self, index: IndexReader) -> list[bytes]:
        return index.entries_matching(self)


class CountOf(Question[int]):
    """The number of entries."""

    def ask(self, index: IndexReader) -> int:
        return index.count(self)

    def merged(self, results: Sequence[int]) -> int:
        return sum(results)


class GroupsOf(Limited[Total]):
    """The first entry of each index key, with the number of its entries."""

    def ask(self, index: IndexReader) -> list[Total]:
        return index.groups(self)

    def merged(self, results: Sequence[list[Total]]) -> list[Total]:
        by_key = groupby(sorted(chain(*results)), lambda total: index_key_of(total[0]))
        groups = islice((list(totals) for _, totals in by_key), self.limit)
        return [(totals[0][0], sum(size for _, size in totals)) for totals in groups]


class DistinctOf(Limited[bytes]):
    """The first entry of each index key."""

    def ask(self, index: IndexReader) -> list[bytes]:
        return index.distinct(self)

    def merged(self, results: Sequence[list[bytes]]) -> list[bytes]:
        by_key = groupby(sorted(chain(*results)), index_key_of)
        return [next(entries) for _, entries in islice(by_key, self.limit)]


@dataclass(frozen=True, slots=True)
class FoldOf(Question[list[Total]]):
    """The totals (`index_folds.py`) that a `ranking` selects. Type flags make them meaningless."""

    ranking: Ranking | None = None

    def ask(self, index: IndexReader) -> list[Total]:
        return index.fold(self)

    def merged(self, results: Iterable[list[Total]]) -> list[Total]:
        packing = self.range.index.packing
        assert packing is not None
        return packing.leaders(packing.merge(chain.from_iterable(results)), self.ranking)


@dataclass(frozen=True, slots=True)
class KeySetOf(Question[frozenset[str] | int]):
    """The keys of the rows that have an entry in each of the range's `item_ranges`.

    If they are more than `most_sent`, a remote store may return their number instead.
    """

    most_sent: int | None = None

    def ask(self, index: IndexReader) -> frozenset[str] | int:
        return index.key_set(self)

    def merged(self, results: Sequence[frozenset[str] | int]) -> frozenset[str] | int:
        sets = [keys for keys in results if not isinstance(keys, int)]
        sizes = [size for size in results if isinstance(size, int)]
        return sum(sizes) + sum(map(len, sets)) if sizes else frozenset().union(*sets)


def size_of(value: object) -> int:
    """Return how many rows a result counts as. A number or a set of keys counts as one."""
    return len(value) if isinstance(value, list) else 1


class IndexReader(ABC):
    """Reads one index of a store for one question. Each method may raise IndexUnusable.

    A store implements `scan`, and overrides the other methods where it can do better. Each method
    adds the type flags of the index to `flags`.
    """

    flags = 0

    def read[T](self, question: Question[T]) -> IndexResult[T]:
        value = question.ask(self)
        return IndexResult(value, self.flags)

    @abstractmethod
    def scan(self, question: RowsOf) -> Iterable[IndexRow]:
        """Return the entries with their rows; lazily if those may not fit in memory."""

    def rows(self, question: RowsOf) -> list[IndexRow]:
        return list(self.scan(question))

    def entries(self, question: EntriesOf) -> list[bytes]:
        rows = self.scan(RowsOf(question.range, question.limit, question.backwards))
        return [entry for entry, _ in rows]

    def entries_among(self, question: EntriesAmong) -> list[bytes]:
        entries = self.entries(EntriesOf(question.range, None, question.backwards))
        return [entry for entry in entries if key_of(entry) in question.keys][: question.limit]

    def entries_matching(self, question: EntriesMatching) -> list[bytes]:
        """Make the caller list the keys. Only a store that withholds them can do better."""
        raise IndexUnusable

    def count(self, question: CountOf) -> int:
        return len(self.entries(EntriesOf(question.range)))

    def groups(self, question: GroupsOf) -> list[Total]:
        entries = self.entries(EntriesOf(question.range))
        return question.merged([[(entry, 1) for entry in entries]])

    def distinct(self, question: DistinctOf) -> list[bytes]:
        return question.merged([self.entries(EntriesOf(question.range))])

    def fold(self, question: FoldOf) -> list[Total]:
        entries = self.entries(EntriesOf(question.range))
        return [] if self.flags else question.merged([[(entry, 1) for entry in entries]])

    def key_set(self, question: KeySetOf) -> frozenset[str] | int:
        ranges = question.range.of_each_item()
        first, *others = (keys_of(self.entries(EntriesOf(wanted))) for wanted in ranges)
        return frozenset(first).intersection(*others)
