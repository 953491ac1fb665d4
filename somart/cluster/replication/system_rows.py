"""A write-through cache of the replication core's system tables."""

from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

from ...core.storage.interface import DURABLE
from ..eventual.replica_state import Replica, SystemRows
from ..eventual.replicated_memory import Replicator
from ..ids.id_allocator import IdAllocator


class ReplicationEngine(Protocol):
    """The part of `ReplicatedStore` that the replication core uses."""

    replica: Replica
    ids: IdAllocator

    def attach(self, core: Replicator) -> None:
        """Register `core` to be notified of each commit and to perform remote reads."""

    @property
    def origin(self) -> str:
        """The identity of the data directory, which changes when it is wiped."""

    @property
    def next_ticket(self) -> int:
        """The ticket of the commit for which `on_batch` is being called."""

    def system_table(self, name: str) -> object:
        """Create a system table unless it exists."""

    def stored_rows(self, name: str) -> Iterable[tuple[str, str | bytes]]:
        """Return all stored rows of a system table."""

    def record(self, rows: SystemRows) -> int:
        """Store system rows in their own commit, and return its ticket."""

    def on_durable(self, ticket: int, callback: Callable[[bool], None]) -> None:
        """Call `callback` once: with True when the commit is durable, or False if it is lost.

        A lost commit takes all later ones with it.
        """


class SystemRowCache:
    """A cache of system rows by table and key.

    A failed commit invalidates the whole cache, because all later commits are lost too.
    """

    def __init__(self, engine: ReplicationEngine, tables: Iterable[str]) -> None:
        self._engine = engine
        for table in tables:
            engine.system_table(table)
        self._tables: dict[str, dict[str, str]] = {}

    @property
    def origin(self) -> str:
        """The origin under which this node currently writes."""
        return self._engine.replica.origin

    @property
    def identity(self) -> str:
        """The identity of the data directory, which stays the same when `origin` changes."""
        return self._engine.origin

    def rows(self, table: str) -> Mapping[str, str]:
        """Return all rows of a system table."""
        cached = self._tables.get(table)
        if cached is None:
            cached = self._tables[table] = self.stored(table)
        return cached

    def stored(self, table: str) -> dict[str, str]:
        """Read a system table without caching it, for callers that keep their own copy."""
        stored = self._engine.stored_rows(table)
        return {key: value if isinstance(value, str) else value.decode() for key, value in stored}

    def row(self, table: str, key: str) -> str | None:
        """Return one row of a system table, or None if it does not exist."""
        cached = self._tables.get(table)
        return (self.rows(table) if cached is None else cached).get(key)

    def applied(self, rows: SystemRows) -> None:
        """Update the cache with rows that another component has committed."""
        for (table, key), value in rows.items():
            self.rows(table)
            if value is None:
                self._tables[table].pop(key, None)
            else:
                self._tables[table][key] = value if isinstance(value, str) else value.decode()

    def record(self, rows: SystemRows) -> int:
        """Store and cache rows in their own commit, and return its ticket."""
        ticket = self._engine.record(rows)
        self.applied(rows)
        return ticket

    def store(self, rows: SystemRows) -> int:
        """Store rows without caching them, and return the commit's ticket."""
        return self._engine.record(rows)

    def when_stored(self, callback: Callable[[bool], None]) -> None:
        """Call `callback` with True once all commits so far are durable, or False if they are lost.

        The call is immediate if no commit is pending.
        """
        self._engine.on_durable(self._engine.next_ticket - 1, callback)

    def on_durable(self, ticket: int, callback: Callable[[bool], None]) -> None:
        """Call `callback` once, with whether the commit `ticket` became durable.

        Ticket 0 is a commit that changed nothing. It may have repeated writes that are not durable
        yet, so it waits for all commits so far.
        """
        if ticket == DURABLE:
            ticket = max(DURABLE, self._engine.next_ticket - 1)

        def reported(ok: bool) -> None:
            if not ok:
                self._tables.clear()
            callback(ok)

        self._engine.on_durable(ticket, reported)
