"""Tells the index files of a backend what it stores, and whether they fit its data."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from os import stat_result
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from ...base.system import kernel_value
from .table import Table

if TYPE_CHECKING:

    from .disk_table import RowStore

DATA = "soma.db"
PREFIX = "soma.index-"


class DatabaseHealth(Protocol):
    """The health status of a database."""

    doubt: str


class IndexedDatabase(Protocol):
    """The interface that index files need to the database."""

    opens: int

    @property
    def condition(self) -> DatabaseHealth:
        """The database's health status."""

    def rows_of(self, table: Table) -> RowStore | None:
        """Return the stored rows of a table."""


class CommitTickets(Protocol):
    """The source of the latest commit ticket."""

    last: int


class DeferredRows(Protocol):
    """A writer that changes tables without a commit, and stores their rows later."""

    @property
    def flushed(self) -> bool:
        """Whether all rows that it has changed are stored."""


class JournalListener(Protocol):
    """Indexes that have a file. These methods never raise."""

    def announce(self) -> None:
        """Called before commits are stored."""

    def keep(self) -> None:
        """Called after commits have been stored."""

    def replacing(self, table: Table) -> None:
        """Called before a snapshot replaces all rows of `table`."""

    def rewind(self) -> None:
        """Called after the last write, while the database can still be read."""


class IndexJournal:
    """Coordinates a backend with the index files of its tables."""

    def __init__(
        self,
        folder: Path,
        commits: CommitTickets,
        deferred: Mapping[Table, DeferredRows],
        clock: Callable[[], int],
    ) -> None:
        self.folder = folder
        self.clock = clock
        self.commits = commits
        self.deferred = deferred
        """The writers of the tables that commits do not change directly."""
        self.settled = 0
        """The ticket of the last commit whose outcome, stored or lost, is known."""
        self.users: tuple[JournalListener, ...] = ()
        self.database: IndexedDatabase | None = None
        self.found = ("", "")

    def look(self) -> None:
        """Record the state in which the previous process left the data, before it is opened."""
        self.found = _file_signature(self.folder / DATA)

    def begin(self, database: IndexedDatabase, tables: Iterable[Table]) -> None:
        """Once the database is open, adopt the valid index files and delete the others."""
        self.database = database
        retained = {table.indexes.adopt() for table in tables if table.indexes is not None}
        for path in self.folder.glob(f"{PREFIX}*"):
            if not any(one is not None and path.name.startswith(one.name) for one in retained):
                path.unlink(missing_ok=True)

    @property
    def sure(self) -> bool:
        """Whether the stored data is known to match memory, with no failed commit in doubt."""
        return self.database is not None and not self.database.condition.doubt

    def announce(self) -> None:
        """Notify the listeners that commits are about to be stored."""
        for user in self.users:
            user.announce()

    def stored(self, ticket: int) -> None:
        """Notify the listeners that all commits up to `ticket` are stored."""
        self.settled = ticket
        for user in self.users:
            user.keep()

    def replacing(self, table: Table) -> None:
        """Notify the listeners that a snapshot is about to replace all rows of `table`."""
        for user in self.users:
            user.replacing(table)

    def rewind(self) -> None:
        """Notify the listeners that nothing more will be stored."""
        for user in self.users:
            user.rewind()

    def mark(self, ended: bool = False) -> dict[str, Any]:
        """Return the marker that ties an index file to the current state of the data."""
        file, state = _file_signature(self.folder / DATA)
        opens = 0 if self.database is None else self.database.opens
        return {"file": file, "opens": opens, "ended": state if ended else "", "boot": _boot_id()}

    def fits(self, mark: dict[str, Any]) -> bool:
        """Return whether the data has not been opened since the process that wrote `mark`."""
        assert self.database is not None
        file, ended = self.found
        if not file or mark["file"] != file or mark["opens"] != self.database.opens - 1:
            return False
        if mark["ended"] or ended:
            return bool(mark["ended"] == ended)
        return bool(mark["boot"]) and bool(mark["boot"] == _boot_id())


def _file_signature(data: Path) -> tuple[str, str]:
    """Return a file's identity, and a signature that changes whenever the file is modified.

    The signature is empty while there is a non-empty WAL, as left by a killed process.
    """
    try:
        found = data.stat()
        log = data.with_name(f"{data.name}-wal")
        killed = log.exists() and log.stat().st_size > 0
    except OSError:
        return "", ""
    return _identity(found), "" if killed else f"{found.st_size} {found.st_mtime_ns}"


def _identity(found: stat_result) -> str:
    return f"{found.st_dev} {found.st_ino}"


def _boot_id() -> str:
    """Return an id that changes with each reboot, or "" if the system provides none."""
    return kernel_value("/proc/sys/kernel/random/boot_id") or ""
