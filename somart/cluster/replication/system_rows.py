"""The system rows of the replication core in memory, kept in step with the engine's tables."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

from ...backends.engine import DURABLE
from ...backends.eventual.replicated_memory import Replicator
from ...protocols.replica.id_allocator import IdAllocator
from ...protocols.replica.replica_state import Replica, SystemRows


class ReplicationEngine(Protocol):
    """What the core needs of `engines.shared.Shared`."""

    replica: Replica
    ids: IdAllocator

    def attach(self, core: Replicator) -> None:
        """From now on the core hears of each commit, and answers for keys that lie elsewhere."""

    @property
    def origin(self) -> str:
        """The name of the data directory. A directory that was emptied gets another one."""

    @property
    def next_ticket(self) -> int:
        """The ticket of the commit for which `on_batch` is being called."""

    def system_table(self, name: str) -> object:
        """Makes a system table, unless there is one of that name."""

    def stored_rows(self, name: str) -> Iterable[tuple[str, str | bytes]]:
        """All rows of a system table that are stored."""

    def record(self, rows: SystemRows) -> int:
        """Stores system rows in a commit of their own, and returns its ticket."""

    def on_durable(self, ticket: int, told: Callable[[bool], None]) -> None:
        """Calls back once: True when the commit is stored, False when it is lost, and all later
        ones with it."""


class SystemRowCache:
    """System rows by table and key. When a commit could not be stored, all rows are read anew, for
    later commits are lost, too."""

    def __init__(self, engine: ReplicationEngine, tables: Iterable[str]) -> None:
        self._engine = engine
        for table in tables:
            engine.system_table(table)
        self._tables: dict[str, dict[str, str]] = {}

    @property
    def origin(self) -> str:
        """The name under which this node writes now."""
        return self._engine.replica.origin

    @property
    def identity(self) -> str:
        """The name of the data directory, which stays."""
        return self._engine.origin

    def rows(self, table: str) -> Mapping[str, str]:
        """All rows of a system table."""
        found = self._tables.get(table)
        if found is None:
            found = self._tables[table] = self.stored(table)
        return found

    def stored(self, table: str) -> dict[str, str]:
        """The stored rows of a system table, for callers that keep them in another form in
        memory."""
        stored = self._engine.stored_rows(table)
        return {k: v if isinstance(v, str) else v.decode() for k, v in stored}

    def row(self, table: str, key: str) -> str | None:
        """One row of a system table; None if it does not exist."""
        found = self._tables.get(table)
        return (self.rows(table) if found is None else found).get(key)

    def applied(self, rows: SystemRows) -> None:
        """Notes rows that were part of a commit which somebody else has made."""
        for (table, key), value in rows.items():
            self.rows(table)
            if value is None:
                self._tables[table].pop(key, None)
            else:
                self._tables[table][key] = value if isinstance(value, str) else value.decode()

    def record(self, rows: SystemRows) -> int:
        """Changes rows in a commit of their own, and returns its ticket."""
        ticket = self._engine.record(rows)
        self.applied(rows)
        return ticket

    def store(self, rows: SystemRows) -> int:
        """Stores rows that the caller keeps in another form in memory, and returns the ticket."""
        return self._engine.record(rows)

    def when_stored(self, told: Callable[[bool], None]) -> None:
        """Calls back with True when all commits so far are durable, with False when they are lost;
        at once if no commit is on its way to disk."""
        self._engine.on_durable(self._engine.next_ticket - 1, told)

    def on_durable(self, ticket: int, callback: Callable[[bool], None]) -> None:
        """Calls back once when the ticket is durable (True) or could not be stored (False). Ticket
        0 belongs to a commit that changed nothing. It may have repeated writes that are not durable
        yet, so it waits for all commits so far."""
        if ticket == DURABLE:
            ticket = max(DURABLE, self._engine.next_ticket - 1)

        def told(ok: bool) -> None:
            if not ok:
                self._tables.clear()
            callback(ok)

        self._engine.on_durable(ticket, told)
