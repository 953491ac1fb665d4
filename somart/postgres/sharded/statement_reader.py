"""The `Reader` of a run whose reads one statement has fetched from one shard."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NoReturn

from ...core.storage.index_questions import IndexResult, Question
from ...core.storage.index_ranges import IndexRange
from ...core.storage.interface import ALL, KeyRange, NotFetched, RunPlan
from ...core.storage.rows import Item, Key, TableEntry
from ...core.txn.prefetch.fetched_tables import FetchedTable, Listing
from ...core.txn.prefetch.row_decoder import RowDecoder
from ...core.values import Value
from ..store.reads.reader import NodeTable
from ..store.statements.reader import StatementReader
from .layout import key_of_range
from .reader import ShardedNodeTable, ShardedReader
from .table import ShardedTable
lazy from .databases import Databases

Selection = Key | KeyRange | IndexRange


class ShardStatementReader(ShardedReader):
    """Answers from the `statement` of the database `home`.

    That statement also reports the rows of other databases, as missing. So each read is tested
    against the placement, and one that needs another database abandons the run.
    """

    is_fetched = True

    def __init__(
        self, databases: Databases, statement: StatementReader, plan: RunPlan, home: str
    ) -> None:
        super().__init__(databases, statement, plan, home)
        self.statement = statement
        self._assumes = False

    def abandon(self) -> NoReturn:
        self.statement.abandon()

    def part(self, name: str) -> NoReturn:
        self.abandon()

    def _is_here(self, table: ShardedTable, wanted: Selection) -> bool:
        if isinstance(wanted, IndexRange):
            if wanted.machine is not None and not self._is_beside(wanted.machine, table):
                return False
            wanted = self._key_of_entries(table, wanted)
        elif isinstance(wanted, KeyRange):
            wanted = key_of_range(wanted)
        if self.placement.is_reference(table.name):
            return self.home in self.placement.current.databases
        return self.placement.sources(table.name, wanted) == (self.home,)

    def _table(self, table: ShardedNodeTable, wanted: Selection) -> NodeTable:
        if not isinstance(table, ShardedTable):
            return table
        return table.parts[self.home] if self._is_here(table, wanted) else self.abandon()

    def get(self, table: ShardedNodeTable, key: Key) -> TableEntry | None:
        return self.statement.get(self._table(table, key), key)

    header = get

    def has(self, table: ShardedNodeTable, key: Key, local: bool = False) -> bool:
        return self.statement.has(self._table(table, key), key)

    def keys(self, table: ShardedNodeTable, wanted: KeyRange = ALL) -> list[Key]:
        return self.statement.keys(self._table(table, wanted), wanted)

    def scan(self, table: ShardedNodeTable, wanted: KeyRange = ALL) -> list[Item]:
        return self.statement.scan(self._table(table, wanted), wanted)

    def count(self, table: ShardedNodeTable, local: bool = False) -> int:
        return self.statement.count(self._table(table, ALL))

    def read_index[R](self, table: ShardedNodeTable, question: Question[R]) -> IndexResult[R]:
        return self.statement.read_index(self._table(table, question.range), question)

    def fetched_table(self, table: ShardedNodeTable) -> FetchedTable | None:
        """See `StatementReader.fetched_table`."""
        if not isinstance(table, ShardedTable):
            return None
        rows = self.statement.fetched_table(table.parts[self.home])
        assert rows is not None
        return _ShardRows(rows, partial(self._is_here, table))

    @property
    def has_typed_rows(self) -> bool:
        return self.statement.has_typed_rows

    def expect(self, table: ShardedNodeTable, where: Key | KeyRange) -> None:
        """Do nothing, since its database is chosen."""

    def lacking(self, rows: Iterable[tuple[ShardedTable, Key]]) -> list[NotFetched]:
        return []

    def preview(self) -> None:
        return None


class _ShardRows:
    """The part of a `FetchedTable` that is true of all databases together."""

    def __init__(self, rows: FetchedTable, is_here: Callable[[Selection], bool]) -> None:
        self._rows = rows
        self._is_here = is_here

    def values(self, decoder: RowDecoder) -> dict[str, Value]:
        rows = self._rows.values(decoder).items()
        return {key: row for key, row in rows if row is not None or self._is_here(key)}

    def has(self, key: str) -> bool | None:
        return self._rows.has(key) if self._is_here(key) else None

    def count(self, wanted: IndexRange) -> int | None:
        return self._rows.count(wanted) if self._is_here(wanted) else None

    def listing(self, ranges: Sequence[IndexRange], order: int | None) -> Listing | None:
        return self._rows.listing(ranges, order) if all(map(self._is_here, ranges)) else None
