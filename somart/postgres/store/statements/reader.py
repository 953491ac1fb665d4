"""The `Reader` of a run whose reads one statement has fetched."""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import NoReturn, override

from ....core.model.migration_spec import FENCE
from ....core.storage.entry_tests import EntryTest, passing
from ....core.storage.index_folds import Total
from ....core.storage.index_questions import (
    CountOf,
    DistinctOf,
    EntriesAmong,
    EntriesMatching,
    EntriesOf,
    FoldOf,
    GroupsOf,
    IndexReader,
    IndexResult,
    IndexRow,
    KeySetOf,
    Question,
    RowsOf,
)
from ....core.storage.index_ranges import IndexRange
from ....core.storage.indexes import SEPARATOR
from ....core.storage.interface import ALL, KeyRange
from ....core.storage.rows import Item, Key, TableEntry
from ....core.txn.unplanned_reads import Unplanned
from ..cached.folds import prefix_of
from ..cached.ranges import key_request
from ..layout.table import PostgresTable
from ..reads.fetcher import Fetcher
from ..reads.reader import NodeTable, PostgresReader
from .facts import Facts, KeySetName, names_of
from .rows import UNREAD, entry_of
from .scopes import Subject
from .tables import FetchedRows


class _Unfetched(TableEntry):
    """A row that is only known to exist, which suffices for `has` and for a merge of ranges."""

    __slots__ = ("_reader",)

    def __init__(self, reader: StatementReader) -> None:
        self._reader = reader

    def __getattr__(self, name: str) -> NoReturn:
        self._reader.abandon()


def _key_set_name(table: PostgresTable, wanted: IndexRange) -> KeySetName:
    return (table, wanted.index), frozenset((item.low, item.high) for item in wanted.item_ranges())


class StatementReader(PostgresReader):
    """Answers from `facts`, which are one snapshot, and so records nothing for validation.

    Any other use of the database abandons the run, of which `on_miss` is told once.
    """

    is_fetched = True

    def __init__(
        self, fetcher: Fetcher, local_commits: int, facts: Facts, on_miss: Callable[[], None]
    ) -> None:
        super().__init__(fetcher, local_commits)
        self._facts, self._on_miss = facts, on_miss
        self._decoded: dict[tuple[PostgresTable, Key], TableEntry] = {}
        self._is_abandoned = False
        self.placement = facts.placement

    def abandon(self) -> NoReturn:
        """Raise Unplanned. The run cannot commit, even if something catches that."""
        if not self._is_abandoned:
            self._is_abandoned = True
            self._on_miss()
        raise Unplanned

    def confirm(self, may_be_torn: bool) -> None:
        """Raise Unplanned unless the run has seen nothing but the snapshot."""
        if self._is_abandoned or self.sources or may_be_torn:
            self.abandon()

    def get(self, table: NodeTable, key: Key) -> TableEntry | None:
        if not isinstance(table, PostgresTable):
            return self.local.get(table, key)
        if key == FENCE and table in self._facts.fences:
            return self._facts.fences[table]()
        stored = table.encode_key(key)
        row = self._facts.rows[table].get(stored)
        if row is None and (row := self._facts.presence[table].get(stored)) is None:
            self.abandon()
        return self._entry(table, key, row) if row else None

    header = get

    def fetched_table(self, table: NodeTable) -> FetchedRows | None:
        """Return what the statement has fetched of a table, or None if the node has the table."""
        return FetchedRows(self._facts, table) if isinstance(table, PostgresTable) else None

    @property
    def has_typed_rows(self) -> bool:
        """Whether all values that the run has read are known to have their declared types."""
        facts = self._facts
        if facts.has_untyped_rows or self._decoded or self.local.has_reads:
            return False
        return not any(facts.flags.values())

    def _entry(self, table: PostgresTable, key: Key, row: bytes | None) -> TableEntry:
        if not row or row == UNREAD:
            return _Unfetched(self)
        if (entry := self._decoded.get((table, key))) is None:
            entry = self._decoded[table, key] = entry_of(table, key, row)
        return entry

    def _listed_rows(self, table: PostgresTable, keys: list[bytes]) -> list[TableEntry]:
        rows = self._facts.rows[table]
        return [self._entry(table, table.decode_key(key), rows.get(key)) for key in keys]

    def _positions(
        self,
        subject: Subject,
        low: bytes,
        high: bytes,
        limit: int | None,
        backwards: bool,
        tests: tuple[EntryTest, ...] = (),
    ) -> list[bytes]:
        """Return the first or last positions of a range in ascending order."""
        if limit == 0 or low >= high:
            return []
        for start, end, positions in self._complete_parts(subject, low, backwards, tests):
            within = positions[bisect_left(positions, low) : bisect_left(positions, high)]
            has_start, has_end = start <= low, high <= end
            if limit and len(within) >= limit and (has_end if backwards else has_start):
                return within[-limit:] if backwards else within[:limit]
            if has_start and has_end:
                return within
        self.abandon()

    def _complete_parts(
        self, subject: Subject, likely: bytes, backwards: bool, tests: tuple[EntryTest, ...]
    ) -> Iterator[tuple[bytes, bytes, list[bytes]]]:
        """Yield the ranges of which all positions are known, first any that start at `likely`."""
        for is_reversed in (backwards, not backwards):
            pages = self._facts.pages[subject, is_reversed, *names_of(tests)]
            for low in (*starts for starts in ((likely,), pages)):
                for high, limit, positions in pages.get(low, ()):
                    if len(positions) < limit:
                        yield low, high, positions
                    elif positions and is_reversed:
                        yield positions[0], high, positions
                    elif positions:
                        yield low, positions[-1] + b"\0", positions
        if tests and (index := subject[1]):  # the statement may have lacked their operands
            for low, high, positions in self._complete_parts(subject, likely, backwards, ()):
                yield low, high, list(passing(index, tests, positions))

    def _stored_keys(self, table: PostgresTable, wanted: KeyRange) -> list[bytes]:
        if wanted.among is not None:
            keys = sorted(key for key in wanted.among if self.get(table, key) is not None)
            return list(map(table.encode_key, keys))
        request = key_request(table, wanted, False, 0)
        return self._positions((table, None), request.low, request.high, wanted.limit, wanted.last)

    def keys(self, table: NodeTable, wanted: KeyRange = ALL) -> list[Key]:
        if not isinstance(table, PostgresTable):
            return self.local.keys(table, wanted)
        return list(map(table.decode_key, self._stored_keys(table, wanted)))

    def scan(self, table: NodeTable, wanted: KeyRange = ALL) -> list[Item]:
        if not isinstance(table, PostgresTable):
            return self.local.scan(table, wanted)
        keys = self._stored_keys(table, wanted)
        return list(zip(map(table.decode_key, keys), self._listed_rows(table, keys), strict=True))

    def _count(
        self, subject: Subject, low: bytes, high: bytes, tests: tuple[EntryTest, ...] = ()
    ) -> int:
        number = self._facts.counts[subject].get((low, high, *names_of(tests)))
        if number is None:
            return len(self._positions(subject, low, high, None, False, tests))
        return number

    def count(self, table: NodeTable, local: bool = False) -> int:
        if not isinstance(table, PostgresTable):
            return self.local.count(table)
        return self._count((table, None), b"", b"\xff")

    def has(self, table: NodeTable, key: Key, local: bool = False) -> bool:
        if not isinstance(table, PostgresTable):
            return self.local.has(table, key)
        return self.get(table, key) is not None

    def read_index[R](self, table: NodeTable, question: Question[R]) -> IndexResult[R]:
        if not isinstance(table, PostgresTable):
            return self.local.read_index(table, question)
        return _FetchedIndex(self, (table, question.range.index)).read(question)


class _FetchedIndex(IndexReader):
    """An index in the facts of a statement. A question that those do not cover abandons the run."""

    def __init__(self, reader: StatementReader, subject: Subject) -> None:
        self._reader, self._facts, self._subject = reader, reader._facts, subject
        self._table = subject[0]
        self.flags = self._known(self._facts.flags.get(subject))

    def _known[T](self, fact: T | None) -> T:
        return self._reader.abandon() if fact is None else fact

    def _listed(self, question: RowsOf | EntriesOf) -> list[bytes]:
        wanted, backwards = question.range, question.backwards
        entries = self._reader._positions(
            self._subject, wanted.low, wanted.high, question.limit, backwards, wanted.tests
        )
        return entries[::-1] if backwards else entries

    def scan(self, question: RowsOf) -> list[IndexRow]:
        entries = self._listed(question)
        keys = [entry.rpartition(SEPARATOR)[2] for entry in entries]
        return list(zip(entries, self._reader._listed_rows(self._table, keys), strict=True))

    @override
    def entries(self, question: EntriesOf) -> list[bytes]:
        return self._listed(question)

    @override
    def entries_among(self, question: EntriesAmong) -> list[bytes]:
        return self._ordered(question, lambda name: self._facts.key_sets.get(name) == question.keys)

    @override
    def entries_matching(self, question: EntriesMatching) -> list[bytes]:
        search = _key_set_name(self._table, question.search)
        return self._ordered(question, lambda name: name == search)

    def _ordered(self, question: EntriesOf, is_meant: Callable[[KeySetName], bool]) -> list[bytes]:
        """Return the first entries of a range that belong to the keys of a search."""
        wanted, limit = question.range, question.limit or 0
        place = self._subject, wanted.low, wanted.high, question.backwards
        for name, most, entries in self._facts.ordered.get(place, ()):
            if is_meant(name) and (0 < limit <= most or len(entries) < most):
                return entries[: question.limit]
        self._reader.abandon()

    @override
    def count(self, question: CountOf) -> int:
        wanted = question.range
        return self._reader._count(self._subject, wanted.low, wanted.high, wanted.tests)

    @override
    def groups(self, question: GroupsOf) -> list[Total]:
        return self._groups("groups", question.range)[: question.limit]

    @override
    def distinct(self, question: DistinctOf) -> list[bytes]:
        return [entry for entry, _ in self._groups("distinct", question.range)[: question.limit]]

    def _groups(self, form: str, wanted: IndexRange) -> list[Total]:
        return self._known(self._facts.groups.get((self._subject, form, wanted.low, wanted.high)))

    @override
    def fold(self, question: FoldOf) -> list[Total]:
        wanted, totals = question.range, self._facts.totals
        fold = self._subject, wanted.low, wanted.high, prefix_of(wanted)
        fetched = self._known(totals.get((*fold, question.ranking), totals.get((*fold, None))))
        return [] if self.flags else question.merged([fetched])

    @override
    def key_set(self, question: KeySetOf) -> frozenset[str] | int:
        keys = self._known(self._facts.key_sets.get(_key_set_name(self._table, question.range)))
        if isinstance(keys, int) and (question.most_sent or keys) >= keys:
            self._reader.abandon()
        return keys
