"""The `Reader` of a program with sharded slots, whose keys may be on other nodes only.

What it has fetched is kept until the transaction ends, so that reads are repeatable.
"""

from collections.abc import Callable, Hashable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from ...core.backends.tables.read_set import ReadSet
from ...core.backends.tables.reader import TableReader, read_range
from ...core.backends.tables.table import Table
from ...core.errors import SomaError
from ...core.protocols.conflict_resolution import HlcTimestamp
from ...core.protocols.key_versions import KeyState
from ...core.protocols.wire.messages import Write
from ...core.storage.fetching import gather
from ...core.storage.index_questions import IndexReader, IndexResult, IndexRow, Question, RowsOf
from ...core.storage.index_ranges import IndexRange, IndexUnusable
from ...core.storage.interface import ALL, KeyRange, NotFetched
from ...core.storage.rows import Item, Key, TableEntry, is_reserved_key
from ...core.txn.transaction import CURRENT
from .fetched_rows import Readers
from .remote_reads import KeyCallback, RemoteFetcher, RemoteReader, await_response
from .replica_state import entry_of_write, from_wire, state_of
from .shard_search import Position, ShardQuery, entry_at

_KEY_ONLY = TableEntry(None)

_SINGLE_KEYS = 8
"""The number of keys that `has` fetches one by one before it fetches all keys of the table."""
_GROWTH = 8
"""The factor by which a search's limit grows when too many of its rows have changed."""

Rows = list[tuple[Position, TableEntry]]
Search = tuple[Table, ShardQuery, Key | None]
"""A table, a query and the key after which it starts."""


class _SearchResult(NamedTuple):
    """The result of a search. `end` is the position of its last row if there may be more."""

    rows: Rows
    end: Position | None
    flags: int


class ShardedReader(TableReader):
    """Reads `remote` tables from the owners of their keys, and all others locally.

    Of remote data, only single keys are validated at commit, against this node's own writes.
    """

    __slots__ = (
        "_copies",
        "_counts",
        "_entries",
        "_fetcher",
        "_searches",
        "_unused",
        "_watched",
        "_with_values",
        "states",
    )

    def __init__(
        self, clock: Callable[[], int], reads: ReadSet | None, fetcher: RemoteFetcher
    ) -> None:
        super().__init__(clock, reads)
        self._fetcher = fetcher
        self._entries: dict[tuple[Table, Key], TableEntry | None] = {}
        self._watched: list[Readers] = []
        self.states: dict[tuple[Table, Key], KeyState] = {}
        """The replication states of the single keys that were fetched."""
        self._copies: dict[Table, Table] = {}
        """Per table, a copy of all its keys as fetched from the owners."""
        self._with_values: set[Table] = set()
        """The tables whose copies have values too."""
        self._counts: dict[Table, int] = {}
        self._searches: dict[Hashable, _SearchResult | None] = {}
        """The results of searches. None means that the table has to be scanned."""
        self._unused: set[Search] = set()
        """The searches that were fetched last, until one of their results is read."""

    def _owners(self, table: Table) -> RemoteReader | None:
        """Return the reader for the owners of a table, or None if this node has all of it."""
        remote = self._fetcher.remote if table.remote else None
        if remote is None or (table not in self._copies and remote.has_whole_table(table.name)):
            return None
        return remote

    # --- single keys ------------------------------------------------------------------------------

    def get(self, table: Table, key: Key) -> TableEntry | None:
        """Return a key's entry. Raises NotFetched if its owners must be read first."""
        if table.remote and (remote := self._fetcher.remote) is not None:
            if (table, key) in self._entries:
                return self._entries[table, key]
            if not remote.can_read_locally(table.name, key):
                raise NotFetched(partial(self._fetch_key, remote, table, key))
        return super().get(table, key)

    def lacking(self, rows: Iterable[tuple[Table, Key]]) -> list[NotFetched]:
        """Return the fetches of those rows for which `get` would wait."""
        if (remote := self._fetcher.remote) is None:
            return []
        return [
            NotFetched(partial(self._fetch_key, remote, table, key))
            for table, key in rows
            if (table, key) not in self._entries and not remote.can_read_locally(table.name, key)
        ]

    async def _fetch_key(self, remote: RemoteReader, table: Table, key: Key) -> None:
        """Fetch one key from its owners into `_entries`. Raises SomaError."""

        def request(on_result: KeyCallback) -> None:
            def on_response(response: Write | SomaError | None) -> None:
                # The answer includes this node's writes so far. A later one is a conflict.
                if self.reads is not None and not isinstance(response, SomaError):
                    rows = self._fetcher.fetched_rows
                    self._watched.append(rows.record_read(self.reads, table, key))
                on_result(response)

            remote.get(table.name, key, on_response)

        self._open(table)
        write = await await_response(request, self._fetcher.waiter)
        self.wait_for = max(self.wait_for, table.ticket)  # it may be a commit of this node
        entry = self._entries[table, key] = None if write is None else self._unexpired(write)
        if write is not None and self._fetcher.replica is not None:
            self._fetcher.replica.observe(HlcTimestamp(*write.version.stamp))
            self.states[table, key] = state_of(from_wire(write.version), entry)

    def _unexpired(self, write: Write) -> TableEntry | None:
        return None if 0 < write.expires <= self.clock() else entry_of_write(write)

    # --- ranges -----------------------------------------------------------------------------------

    def _range(self, table: Table, wanted: KeyRange, values: bool) -> list[Any]:
        """Return a range of keys or rows, by a search if possible, or else from a full copy."""
        if (remote := self._owners(table)) is None:
            return super()._range(table, wanted, values)
        if wanted.among is not None:
            gather([partial(self.get, table, key) for key in wanted.among])  # in one round trip
            return super()._range(table, wanted, values)
        if wanted != ALL:
            after, before, descending = wanted.after, wanted.before, wanted.last
            query = ShardQuery(None, descending, values, before)
            with suppress(IndexUnusable):
                matches, _ = self._search(
                    remote, table, query, before if descending else after, wanted.limit
                )
                rows = [(key, row) for (_, key), row in matches if after is None or key > after]
                if descending:
                    rows.reverse()
                return rows if values else [key for key, _ in rows]
        return read_range(self._copy(remote, table, values), wanted, values)

    def stream(self, table: Table) -> Iterable[Item]:
        return super().stream(table) if self._owners(table) is None else self.scan(table)

    def read_index[R](self, table: Table, question: Question[R]) -> IndexResult[R]:
        if (remote := self._owners(table)) is None:
            return super().read_index(table, question)
        return _OwnersIndex(partial(self._search, remote, table)).read(question)

    def _copy(self, remote: RemoteReader, table: Table, values: bool) -> Table:
        """Return a copy of all keys of a table and, with `values`, of their entries."""
        if table not in (self._with_values if values else self._copies):
            raise NotFetched(partial(self._fetch_table, remote, table, values))
        return self._copies[table]

    async def _fetch_table(self, remote: RemoteReader, table: Table, values: bool) -> None:
        """Fetch all keys of a table, and with `values` their entries, into `_copies`."""
        request = partial(remote.entries, table.name, values)
        writes = await await_response(request, self._fetcher.waiter)
        self._open(table)
        copy = self._copies[table] = Table(table.name, log=table.log)
        for write in writes:
            entry = self._unexpired(write) if values else _KEY_ONLY
            if entry is not None and write.kind is not None:
                copy.put(write.key, entry)
        for (other, key), known in self._entries.items():  # what it has read before stays
            if other is table and known is not None:
                copy.put(key, known)
            elif other is table:
                copy.drop(key)
        if values:
            self._with_values.add(table)

    # --- searches ---------------------------------------------------------------------------------

    def _search(
        self,
        remote: RemoteReader,
        table: Table,
        query: ShardQuery,
        after: Key | None,
        limit: int | None,
    ) -> tuple[Rows, int]:
        """Return the first rows from the owners, and their type flags. Raises IndexUnusable."""
        # The whole table is already here, so the caller reads that copy.
        if table in (self._with_values if query.values else self._copies):
            raise IndexUnusable
        search = table, query, after
        if search not in self._searches:
            # Outside a batch, this means that its bounds change with each attempt, like the time.
            if self._unused and not ((running := CURRENT.get(None)) and running.in_batch):
                self._unused.clear()
                raise IndexUnusable
            raise NotFetched(partial(self._fetch_rows, remote, search, limit))
        if search in self._unused:
            self._unused.clear()
        if (fetched := self._searches[search]) is None:
            raise IndexUnusable
        rows, flags = self._with_known_rows(search, fetched)
        if fetched.end is None or (limit is not None and len(rows) >= limit):
            return rows[:limit], flags
        next_limit = None if limit is None else max(limit, _GROWTH * len(fetched.rows))
        raise NotFetched(partial(self._fetch_rows, remote, search, next_limit))

    async def _fetch_rows(self, remote: RemoteReader, search: Search, limit: int | None) -> None:
        """Fetch up to `limit` rows of a search into `_searches`."""
        table, query, after = search
        limit = None if limit is None else max(limit, 1)
        request = partial(remote.search, table.name, query, after, limit)
        response = await await_response(request, self._fetcher.waiter)
        self._open(table)
        self._searches[search] = None
        self._unused.add(search)
        if response is None:
            return
        writes, flags = response
        rows = []
        for write in writes:
            entry = entry_of_write(write) if query.values else _KEY_ONLY
            if entry and (position := query.position(write.key, entry)[0]):
                rows.append((position, entry))
        self._searches[search] = _SearchResult(
            rows, rows[-1][0] if len(rows) == limit else None, flags
        )

    def _with_known_rows(self, search: Search, fetched: _SearchResult) -> tuple[Rows, int]:
        """Return a search's rows and flags, overlaid with the keys that were fetched one by one.

        Those keep the values that the transaction has already read.
        """
        table, query, after = search
        rows, end, flags = fetched
        known = {key: entry for (other, key), entry in self._entries.items() if other is table}
        rows = [row for row in rows if row[0][1] not in known]
        for key, entry in known.items():
            position, row_flags = query.position(key, entry)
            flags |= row_flags
            if not (entry and position) or is_reserved_key(key):
                continue
            follows = after is None or query.precedes((0, after), position)
            if follows and (end is None or not query.precedes(end, position)):
                rows.append((position, entry))
        return query.sorted(rows), flags

    # --- counts -----------------------------------------------------------------------------------

    def count(self, table: Table, local: bool = False) -> int:
        """Count a table's entries, or with `local` only this node's. May raise NotFetched."""
        if local or (remote := self._owners(table)) is None:
            return super().count(table)
        if table in self._copies:
            return self._copies[table].visible()
        if table not in self._counts:
            raise NotFetched(partial(self._fetch_count, remote, table))
        return self._counts[table]

    async def _fetch_count(self, remote: RemoteReader, table: Table) -> None:
        request = partial(remote.count, table.name)
        self._counts[table] = await await_response(request, self._fetcher.waiter)
        self._open(table)

    def has(self, table: Table, key: Key, local: bool = False) -> bool:
        """Return whether a key exists, or with `local` whether it does here.

        After a few single keys, it fetches all keys of the table. May raise NotFetched.
        """
        if local or (remote := self._owners(table)) is None:
            return super().has(table, key)
        known = (table, key) in self._entries or is_reserved_key(key)
        if table not in self._copies and (known or len(self._entries) < _SINGLE_KEYS):
            return self.get(table, key) is not None
        return self._copy(remote, table, values=False).has(key)

    def key_version(self, table: Table, local: bool = False) -> Hashable:
        if local or self._owners(table) is None:
            return super().key_version(table)
        return self._copies.get(table)


class _OwnersIndex(IndexReader):
    """An index on other nodes. Their versions of a row may differ, so even a count needs `scan`."""

    def __init__(self, search: Callable[[ShardQuery, None, int | None], tuple[Rows, int]]) -> None:
        self._search = search

    def scan(self, question: RowsOf) -> list[IndexRow]:
        wanted = question.range
        if any(column.has_items for column in wanted.index.columns[wanted.fixed :]):
            raise IndexUnusable
        query = ShardQuery(IndexRange(wanted.index, wanted.low, wanted.high), question.backwards)
        rows, flags = self._search(query, None, question.limit)
        self.flags |= flags
        return question.merged([[(entry_at(position), row) for position, row in rows]])
