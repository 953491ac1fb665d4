"""The `Reader` of a run whose reads one statement has fetched."""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import NoReturn

from ....core.model.migration_spec import FENCE
from ....core.storage.entry_tests import EntryTest, passing
from ....core.storage.index_ranges import IndexPage, IndexRange, Match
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
    return (table, wanted.index), frozenset(item[:2] for item in wanted.item_ranges())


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

    def read_index(self, table: NodeTable, wanted: IndexRange) -> IndexPage:
        if not isinstance(table, PostgresTable):
            return self.local.read_index(table, wanted)
        subject = table, wanted.index
        if (flags := self._facts.flags.get(subject)) is None:
            self.abandon()
        if wanted.form == "count":
            number = self._count(subject, wanted.low, wanted.high, wanted.tests)
            return IndexPage([(b"", number)], flags)
        if wanted.form == "key_set":
            keys = self._facts.key_sets.get(_key_set_name(table, wanted))
            if keys is None or (isinstance(keys, int) and (wanted.limit or keys) >= keys):
                self.abandon()
            return IndexPage([(b"", keys)], flags)
        if wanted.among is not None or wanted.matching is not None:
            return IndexPage([(entry, None) for entry in self._ordered(table, wanted)], flags)
        if wanted.form == "fold":
            fold = subject, wanted.low, wanted.high, prefix_of(wanted)
            unranked = self._facts.totals.get((*fold, None))
            totals = self._facts.totals.get((*fold, wanted.ranking), unranked)
            return self.abandon() if totals is None else wanted.page(totals, flags)
        return IndexPage(self._matches(subject, wanted), flags)

    def _ordered(self, table: PostgresTable, wanted: IndexRange) -> list[bytes]:
        """Return the first entries of a range that belong to the keys of a search."""
        facts, limit = self._facts, wanted.limit or 0
        place = (table, wanted.index), wanted.low, wanted.high, wanted.backwards
        for name, most, entries in facts.ordered.get(place, ()):
            if wanted.matching is None:
                has_same_keys = facts.key_sets.get(name) == wanted.among
            else:
                has_same_keys = name == _key_set_name(table, wanted.matching)
            if has_same_keys and (0 < limit <= most or len(entries) < most):
                return entries[: wanted.limit]
        self.abandon()

    def _matches(self, subject: Subject, wanted: IndexRange) -> list[Match]:
        if not wanted.lists_entries:
            groups = self._facts.groups.get((subject, wanted.form, wanted.low, wanted.high))
            return self.abandon() if groups is None else groups[: wanted.limit]
        entries = self._positions(
            subject, wanted.low, wanted.high, wanted.limit, wanted.backwards, wanted.tests
        )
        entries = entries[::-1] if wanted.backwards else entries
        if wanted.form == "keys":
            return [(entry, None) for entry in entries]
        rows = self._listed_rows(subject[0], [entry.rpartition(SEPARATOR)[2] for entry in entries])
        return list(zip(entries, rows, strict=True))
