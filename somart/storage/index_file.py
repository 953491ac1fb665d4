"""The file in which the indexes of one table on disk lie, and how it outlives its process.

Indexes change at once, in memory and in the file's cache; the file takes many changes together.
Which rows it may lack when a process is killed stands in a log (`index_redo_log.py`): the next
process looks them up in the data. The file is not synced before the node ends, so it fits only as
long as the computer runs. If anything else may have written the data, the indexes are made anew.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from os import stat_result
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from ..base import limits
from ..base.atomic_files import private_opener
from ..errors import SomaError
from .index_keys import Place
from .index_redo_log import IndexLog, records
from .table import Key, Table

if TYPE_CHECKING:
    import apsw

    from .disk_table import RowStore

DATA = "soma.db"
PREFIX = "soma.index-"
_FORMAT = 3
"""Of an index and its log; another one whenever a value gets another place."""
_BOOT = Path("/proc/sys/kernel/random/boot_id")

Places = tuple[Place | None, ...]
Step = tuple[int, Places | None, Places | None]
"""The number of an index, with what a row had there, and what it has."""


Apply = Callable[["apsw.Connection", Key, Iterable[Step]], None]


class DatabaseHealth(Protocol):
    """What is wrong with a database."""

    doubt: str


class IndexedDatabase(Protocol):
    """What is needed of the database."""

    opens: int

    @property
    def condition(self) -> DatabaseHealth:
        """What is wrong with it."""

    def rows_of(self, table: Table) -> RowStore | None:
        """What is stored of a table."""


class CommitTickets(Protocol):
    """What is needed of the commits."""

    last: int


class JournalListener(Protocol):
    """Indexes that have a file. None of it raises anything."""

    def announce(self) -> None:
        """Commits are about to be stored."""

    def keep(self) -> None:
        """Commits have been stored."""


@dataclass(slots=True)
class IndexChange:
    """What one write has changed. `ticket` is that of its commit."""

    ticket: int
    key: Key
    steps: list[Step]


class IndexJournal:
    """What an engine and the index files of its tables tell each other. If it stores rows later
    than others see them, it does not `keep` the files for the next process."""

    def __init__(self, folder: Path, commits: CommitTickets, keep: bool = True) -> None:
        self.folder = folder
        self.commits = commits
        self.keeps = keep
        self.settled = 0
        """The ticket of the last commit of which it is known whether it is stored."""
        self.users: tuple[JournalListener, ...] = ()
        self.database: IndexedDatabase | None = None
        self.found = ("", "")

    def look(self) -> None:
        """Notes how the last process has left the data, which are about to be opened."""
        self.found = _file_signature(self.folder / DATA)

    def begin(self, database: IndexedDatabase, tables: Iterable[Table]) -> None:
        """The data are open. What their last process has left is kept if it fits."""
        self.database = database
        if not self.keeps:
            tables = ()
        kept = {table.indexes.adopt() for table in tables if table.indexes is not None}
        for path in self.folder.glob(f"{PREFIX}*"):
            if not any(one is not None and path.name.startswith(one.name) for one in kept):
                path.unlink(missing_ok=True)

    @property
    def sure(self) -> bool:
        """Whether the data are as they are here, and not with a commit that has failed."""
        return self.database is not None and not self.database.condition.doubt

    def announce(self) -> None:
        """Commits are about to be stored."""
        for user in self.users:
            user.announce()

    def stored(self, ticket: int) -> None:
        """All commits up to that one are."""
        self.settled = ticket
        for user in self.users:
            user.keep()

    def mark(self, ended: bool = False) -> dict[str, Any]:
        """What a file has to say of the data, to fit them."""
        file, state = _file_signature(self.folder / DATA)
        opens = 0 if self.database is None else self.database.opens
        return {"file": file, "opens": opens, "ended": state if ended else "", "boot": _boot_id()}

    def fits(self, mark: dict[str, Any]) -> bool:
        """Whether nobody has opened the data since the process that has left this mark."""
        assert self.database is not None
        file, ended = self.found
        if not file or mark["file"] != file or mark["opens"] != self.database.opens - 1:
            return False
        if mark["ended"] or ended:
            return bool(mark["ended"] == ended)
        return bool(mark["boot"]) and bool(mark["boot"] == _boot_id())


def _file_signature(data: Path) -> tuple[str, str]:
    """Which file it is, and what another one says after whatever change; that is empty as long as
    there is a log beside it, which a process leaves that was killed."""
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
    """Another one after each start of the computer; empty if the system does not say."""
    try:
        return _BOOT.read_text(encoding="ascii").strip()
    except OSError:
        return ""


class IndexFile:
    """See above. `about` is what the indexes depend on besides the data, and `apply` carries out
    steps. Everything here may raise apsw.Error, OSError or SomaError."""

    def __init__(self, journal: IndexJournal, table: str, about: Any, apply: Apply) -> None:
        self.path = journal.folder / f"{PREFIX}{sha256(table.encode()).hexdigest()[:16]}"
        self.connection: apsw.Connection
        self._journal = journal
        self._log_path = self.path.with_name(f"{self.path.name}-log")
        self._log: IndexLog | None = None
        """Without one the file serves no process that comes after a kill."""
        self._about = [_FORMAT, about]
        self.sorts: dict[str, int] = {}
        """Those that columns have had."""
        self._logged: dict[str, int] = {}
        self._apply = apply
        self._since: deque[IndexChange] = deque()
        """What the file lacks."""
        self._unannounced: list[tuple[Key, list[Step]]] = []
        """What the log lacks of that."""
        self._unlogged = 0
        """Commits up to this one are in no log."""
        self._whole = False
        """Whether the file has all rows, and would serve another process."""

    # --- the beginning ---------------------------------------------------------------------------

    def begin(self, source: apsw.Connection | None = None) -> None:
        """An empty file, or a copy of indexes in memory. Before it has all rows nobody could use
        it, so it needs no journal."""
        self.remove()
        open(self.path, "xb", opener=private_opener).close()
        self._open("OFF")
        if source is not None:
            with self.connection.backup("main", source, "main") as copy:
                copy.step()
        self.connection.execute("BEGIN EXCLUSIVE")

    def adopt(self, mend: Apply) -> bool:
        """Takes over what the last process has left, if it fits. Else there is no file. `mend` puts
        a row where it belongs, whichever of some steps were carried out."""
        if not self.path.exists():
            return False
        import apsw

        try:
            self._open("WAL")
            mark, about, sorts = json.loads(
                str(self.connection.execute("SELECT mark FROM about").fetchall()[0][0])
            )
            if about == json.loads(json.dumps(self._about)) and self._journal.fits(mark):
                self.sorts.update(sorts)
                self.connection.execute("BEGIN EXCLUSIVE")
                for changes, fresh in () if mark["ended"] else records(self._log_path):
                    self.sorts.update(fresh)
                    for key, steps in changes:
                        mend(self.connection, key, steps)
                self._whole = True
                self.keep()
                return True
        except (apsw.Error, OSError, SomaError, ValueError, TypeError, IndexError):
            pass  # it was being made, or is not ours
        self.remove()
        return False

    def _open(self, journal: str) -> None:
        from .sqlite_connection import connect

        self.connection = connect(str(self.path))
        for pragma in (
            "locking_mode = EXCLUSIVE",
            "synchronous = OFF",
            f"journal_mode = {journal}",
        ):
            self.connection.execute(f"PRAGMA {pragma}").fetchall()
        self.connection.execute(f"PRAGMA cache_size = -{limits.INDEX_CACHE_KIB}").fetchall()

    # --- changes ---------------------------------------------------------------------------------

    def complete(self) -> None:
        """All rows are in the indexes. From now on changes are logged."""
        self._unlogged = self._journal.commits.last

    def log(self, key: Key, steps: list[Step]) -> None:
        """These steps were carried out for the next commit."""
        if steps and self._journal.keeps:
            self._since.append(IndexChange(self._journal.commits.last + 1, key, steps))
            self._unannounced.append((key, steps))

    def announce(self) -> None:
        """Writes into the log what it lacks: to be called before any of that is stored."""
        fresh = {} if self.sorts == self._logged else dict(self.sorts)
        changes, self._unannounced = self._unannounced, []
        if (changes or fresh) and self._log is not None:
            self._logged.update(fresh)
            try:
                self._log.append((changes, fresh))
            except OSError:  # a full disk, on which questions still have to be answered
                self._drop_log()

    @property
    def due(self) -> bool:
        """Whether the file lacks much."""
        if self._whole and len(self._since) < limits.INDEX_CHANGES:
            return False
        journal = self._journal
        return journal.keeps and journal.sure and self._unlogged <= journal.settled

    def keep(self) -> None:
        """Writes into the file what is stored, and only that. The log begins anew then, so no
        commit may be on its way to the disk that has changed the indexes."""
        late = self._undo_unstored()
        if not self._whole:
            self.connection.execute("CREATE TABLE about(id INTEGER PRIMARY KEY, mark TEXT)")
            self.connection.execute("COMMIT")
            self.connection.execute("PRAGMA journal_mode = WAL").fetchall()
            self.connection.execute("BEGIN EXCLUSIVE")
            self._whole = True
        self._write_metadata()
        self.connection.execute("BEGIN EXCLUSIVE")
        for change in late:
            self._apply(self.connection, change.key, change.steps)
        if self._log is None:
            self._log = IndexLog(self._log_path)
        self._log.clear()
        self._since, self._logged = late, dict(self.sorts)
        self._unannounced = [(change.key, change.steps) for change in late]

    def roll_back(self) -> bool:
        """The commits that are not stored never will be. Whether the indexes are without them now:
        of those from before the log began nobody knows the steps."""
        if not self._journal.keeps or self._unlogged > self._journal.settled:
            return False
        self._undo_unstored()
        if self._log is not None and self._log.size > limits.INDEX_LOG_BYTES:
            self._drop_log()  # as long as nothing is stored, it would only grow
        return True

    def _undo_unstored(self) -> deque[IndexChange]:
        late = deque[IndexChange]()
        while self._since and self._since[-1].ticket > self._journal.settled:
            change = self._since.pop()
            self._apply(
                self.connection, change.key, [(tree, new, old) for tree, old, new in change.steps]
            )
            late.appendleft(change)
        return late

    def _write_metadata(self, ended: bool = False) -> None:
        """Ends the transaction with what the file holds."""
        text = json.dumps([self._journal.mark(ended), self._about, self.sorts])
        self.connection.execute("INSERT OR REPLACE INTO about VALUES (0, ?)", (text,))
        self.connection.execute("COMMIT")

    # --- the end ---------------------------------------------------------------------------------

    def leave(self) -> None:
        """The data are closed: the next process finds the file in order, also after the computer
        was off."""
        if not (self._journal.keeps and self._journal.sure):
            self.remove()
            return
        self.keep()
        self.connection.execute("COMMIT")
        for pragma in ("synchronous = FULL", "wal_checkpoint(TRUNCATE)"):
            self.connection.execute(f"PRAGMA {pragma}").fetchall()
        self.connection.execute("BEGIN EXCLUSIVE")
        self._write_metadata(ended=True)
        self.connection.close()
        self._drop_log()

    def _drop_log(self) -> None:
        log, self._log = self._log, None
        if log is not None:
            log.close()
        self._log_path.unlink(missing_ok=True)

    def remove(self) -> None:
        """Nobody needs it any more."""
        with suppress(OSError):
            self._drop_log()
        if hasattr(self, "connection"):
            self.connection.close(True)
        for ending in ("", "-wal", "-shm", "-journal"):
            with suppress(OSError):
                self.path.with_name(f"{self.path.name}{ending}").unlink(missing_ok=True)
