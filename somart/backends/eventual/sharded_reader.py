"""The `Reader` of a program with sharded slots, whose keys may be on other nodes only.

What it has fetched is kept until the transaction ends, so that reads are repeatable.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import Any

from ...errors import SomaError
from ...protocols.conflict_resolution import HlcTimestamp
from ...protocols.replica.key_versions import KeyState
from ...protocols.wire.messages import Write
from ...storage.interface import KeyRange, NotFetched, Query, QueryResult
from ...storage.rows import Item, Key, TableEntry, is_reserved_key
from ..tables.read_set import ReadSet
from ..tables.reader import TableReader, read_range
from ..tables.table import Table
from .remote_reads import GotOne, RemoteFetcher, RemoteReader, await_response
from .replica_state import entry_of_write, from_wire, state_of

_KEY_ONLY = TableEntry(None)

_SINGLE_KEYS = 8
"""The number of keys that `has` fetches one by one before it fetches all keys of the table."""


class ShardedReader(TableReader):
    """Reads `remote` tables from the owners of their keys, and all others locally.

    Of remote data, only single keys are validated at commit, against this node's own writes.
    """

    __slots__ = ("_copies", "_counts", "_entries", "_fetcher", "_with_values", "states")

    def __init__(
        self, clock: Callable[[], int], reads: ReadSet | None, fetcher: RemoteFetcher
    ) -> None:
        super().__init__(clock, reads)
        self._fetcher = fetcher
        self._entries: dict[tuple[Table, Key], TableEntry | None] = {}
        self.states: dict[tuple[Table, Key], KeyState] = {}
        """The replication states of the single keys that were fetched."""
        self._copies: dict[Table, Table] = {}
        self._with_values: set[Table] = set()
        self._counts: dict[Table, int] = {}

    def _owners(self, table: Table) -> RemoteReader | None:
        """Return whom to ask about a whole table, or None if this node knows all of it."""
        remote = self._fetcher.remote if table.remote else None
        if remote is None or (table not in self._copies and remote.whole(table.name)):
            return None
        return remote

    # --- single keys ------------------------------------------------------------------------------

    def get(self, table: Table, key: Key) -> TableEntry | None:
        if table.remote and (remote := self._fetcher.remote) is not None:
            if (table, key) in self._entries:
                return self._entries[table, key]
            if not remote.settled(table.name, key):
                raise NotFetched(partial(self._fetch_key, remote, table, key))
        return super().get(table, key)

    async def _fetch_key(self, remote: RemoteReader, table: Table, key: Key) -> None:
        def ask(answer: GotOne) -> None:
            def answered(found: Write | SomaError | None) -> None:
                # The answer includes this node's writes so far. A later one is a conflict.
                if self.reads is not None and not isinstance(found, SomaError):
                    self.reads.keys.setdefault((table, key), table.revision(key))
                answer(found)

            remote.get(table.name, key, answered)

        self._open(table)
        write = await await_response(ask, self._fetcher.waiter)
        self.wait_for = max(self.wait_for, table.ticket)  # it may be a commit of this node
        entry = self._entries[table, key] = None if write is None else self._unexpired(write)
        if write is not None and self._fetcher.replica is not None:
            self._fetcher.replica.observe(HlcTimestamp(*write.version.stamp))
            self.states[table, key] = state_of(from_wire(write.version), entry)

    def _unexpired(self, write: Write) -> TableEntry | None:
        return None if 0 < write.expires <= self.clock() else entry_of_write(write)

    # --- ranges -----------------------------------------------------------------------------------

    def _range(self, table: Table, wanted: KeyRange, values: bool) -> list[Any]:
        if (remote := self._owners(table)) is None:
            return super()._range(table, wanted, values)
        return read_range(self._copy(remote, table, values), wanted, values)

    def stream(self, table: Table) -> Iterable[Item]:
        return super().stream(table) if self._owners(table) is None else self.scan(table)

    def query(self, table: Table, query: Query) -> QueryResult | None:
        return super().query(table, query) if self._owners(table) is None else None

    def tally(self, table: Table, column: str) -> list[tuple[str, int]] | None:
        return super().tally(table, column) if self._owners(table) is None else None

    def _copy(self, remote: RemoteReader, table: Table, values: bool) -> Table:
        """Return a copy of all keys of a table and, with `values`, of their entries."""
        if table not in (self._with_values if values else self._copies):
            raise NotFetched(partial(self._fetch_table, remote, table, values))
        return self._copies[table]

    async def _fetch_table(self, remote: RemoteReader, table: Table, values: bool) -> None:
        ask = partial(remote.entries, table.name, values)
        writes = await await_response(ask, self._fetcher.waiter)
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

    # --- counts -----------------------------------------------------------------------------------

    def count(self, table: Table, local: bool = False) -> int:
        if local or (remote := self._owners(table)) is None:
            return super().count(table)
        if table in self._copies:
            return self._copies[table].visible()
        if table not in self._counts:
            raise NotFetched(partial(self._fetch_count, remote, table))
        return self._counts[table]

    async def _fetch_count(self, remote: RemoteReader, table: Table) -> None:
        ask = partial(remote.count, table.name)
        self._counts[table] = await await_response(ask, self._fetcher.waiter)
        self._open(table)

    def has(self, table: Table, key: Key, local: bool = False) -> bool:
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
