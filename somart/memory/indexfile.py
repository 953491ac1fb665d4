"""The file in which the indexes of one table on disk lie, and how it outlives its process.

Indexes change at once, in memory and in the file's cache; the file takes many changes together.
What it lacks when a process is killed stands in a log in the database, stored with the rows: the
next process takes it from there. The file is not synced before the node ends, so it fits only as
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

from .. import limits
from ..files import private
from .codec import quick_writer
from .places import Place
from .properties import SlotRules
from .table import Entry, Key, Table

if TYPE_CHECKING:
    import apsw

DATA = "soma.db"
PREFIX = "soma.index-"
_FORMAT = 2
"""Of what stands in an index; another one whenever a value gets another place."""
_BOOT = Path("/proc/sys/kernel/random/boot_id")

Places = tuple[Place | None, ...]
Step = tuple[int, Places | None, Places | None]
"""The number of an index, with what a row had there, and what it has."""


Apply = Callable[["apsw.Connection", Key, Iterable[Step]], None]


class Condition(Protocol):
    """What is wrong with a database."""

    doubt: str


class Database(Protocol):
    """What is needed of the database."""

    opens: int

    @property
    def condition(self) -> Condition:
        """What is wrong with it."""

    def prepare(self, tables: Iterable[Table]) -> None:
        """Makes room for tables."""

    def load(self, table: Table) -> Iterable[tuple[Key, Entry]]:
        """What is in a table."""


@dataclass(slots=True)
class Change:
    """What one write has changed. `ticket` is that of its commit, `number` its place in the log."""

    ticket: int
    number: int
    key: Key
    steps: list[Step]


class Journal:
    """What an engine and the index files of its tables tell each other. If it stores rows later
    than others see them, it does not `keep` the files for the next process."""

    def __init__(self, folder: Path, keep: bool = True) -> None:
        self.folder = folder
        self.keeps = keep
        self.rows: dict[tuple[str, Key], tuple[Any, ...] | None] = {}
        """What is to be stored with the next commit."""
        self.ticket = 1
        """That of the next commit."""
        self.settled = 0
        """That of the last one of which it is known whether it is stored."""
        self.number = 0
        """The last one in a log."""
        self.users: list[Callable[[], None]] = []
        """Are called when commits have been stored."""
        self.database: Database | None = None
        self.found = ("", "")

    def look(self) -> None:
        """Notes how the last process has left the data, which are about to be opened."""
        self.found = _state(self.folder / DATA)

    def begin(self, database: Database, tables: Iterable[Table]) -> None:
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

    def take(self, ticket: int, changes: dict[tuple[str, Key], tuple[Any, ...] | None]) -> None:
        """Adds to the changes of that commit what it has to store for the indexes."""
        self.ticket = ticket + 1
        if self.rows:
            changes.update(self.rows)
            self.rows = {}

    def stored(self, ticket: int) -> None:
        """All commits up to that one are."""
        self.settled = ticket
        for use in tuple(self.users):
            use()

    def mark(self, ended: bool = False) -> dict[str, Any]:
        """What a file has to say of the data, to fit them."""
        file, state = _state(self.folder / DATA)
        opens = 0 if self.database is None else self.database.opens
        return {"file": file, "opens": opens, "ended": state if ended else "", "boot": _boot()}

    def fits(self, mark: dict[str, Any]) -> bool:
        """Whether nobody has opened the data since the process that has left this mark."""
        assert self.database is not None
        file, ended = self.found
        if not file or mark["file"] != file or mark["opens"] != self.database.opens - 1:
            return False
        if mark["ended"] or ended:
            return bool(mark["ended"] == ended)
        return bool(mark["boot"]) and bool(mark["boot"] == _boot())


def _state(data: Path) -> tuple[str, str]:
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


def _boot() -> str:
    """Another one after each start of the computer; empty if the system does not say."""
    try:
        return _BOOT.read_text(encoding="ascii").strip()
    except OSError:
        return ""


def _line(key: Key, steps: list[Step], sorts: dict[str, int]) -> str:
    """A change as JSON. The quick writer has no infinities, which are places too: it writes null
    for them, as for the places of a row that comes or goes."""
    text = quick_writer()((key, steps, sorts)).decode()
    if "null" in text and text.count("null") != sum(step.count(None) for step in steps):
        return json.dumps((key, steps, sorts))
    return text


class IndexFile:
    """See above. `about` is what the indexes depend on besides the data, and `apply` carries out
    steps. Everything here may raise apsw.Error, OSError or SomaError."""

    def __init__(self, journal: Journal, table: str, about: Any, apply: Apply) -> None:
        self.path = journal.folder / f"{PREFIX}{sha256(table.encode()).hexdigest()[:16]}"
        self.connection: apsw.Connection
        self._journal = journal
        self._log = Table(f"{table}#index", SlotRules(persistent=True), log=True)
        self._about = [_FORMAT, about]
        self.sorts: dict[str, int] = {}
        """Those that columns have had."""
        self._logged: dict[str, int] = {}
        self._apply = apply
        self._since: deque[Change] = deque()
        """What the file lacks."""
        self._unlogged = 0
        """Commits up to this one are in no log."""
        self._whole = False
        """Whether the file has all rows, and would serve another process."""

    # --- the beginning ---------------------------------------------------------------------------

    def begin(self, source: apsw.Connection | None = None) -> None:
        """An empty file, or a copy of indexes in memory. Before it has all rows nobody could use
        it, so it needs no journal."""
        self.remove()
        database = self._journal.database
        if self._journal.keeps and database is not None:
            database.prepare([self._log])
            for number, _ in database.load(self._log):
                self._pass(number)
        open(self.path, "xb", opener=private).close()
        self._open("OFF")
        if source is not None:
            with self.connection.backup("main", source, "main") as copy:
                copy.step()
        self.connection.execute("BEGIN EXCLUSIVE")

    def adopt(self) -> bool:
        """Takes over what the last process has left, if it fits. Else there is no file."""
        database = self._journal.database
        assert database is not None
        log = list(database.load(self._log))
        for number, _ in log:
            self._pass(number)
        if not self.path.exists():
            return False
        import apsw

        try:
            self._open("WAL")
            mark, about, sorts, position = json.loads(
                str(self.connection.execute("SELECT mark FROM about").fetchall()[0][0])
            )
            if about == json.loads(json.dumps(self._about)) and self._journal.fits(mark):
                self.sorts.update(sorts)
                self._journal.number = max(self._journal.number, position)
                self.connection.execute("BEGIN EXCLUSIVE")
                for number, entry in log:
                    if number > position:
                        self._take(json.loads(entry.value))
                self._whole = True
                self.keep()
                return True
        except (apsw.Error, OSError, ValueError, IndexError):
            pass  # it was being made, or is not ours
        self.remove()
        return False

    def _pass(self, number: int) -> None:
        """That entry of the log is of no use any more; no other one gets its number."""
        self._journal.number = max(self._journal.number, number)
        self._journal.rows[self._log.name, number] = None

    def _take(self, logged: Any) -> None:
        key, steps, sorts = logged
        self._apply(self.connection, key, steps)
        self.sorts.update(sorts)

    def _open(self, journal: str) -> None:
        from .sqlite import connect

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
        self._unlogged = self._journal.ticket - 1

    def log(self, key: Key, steps: list[Step]) -> None:
        """These steps were carried out for the next commit."""
        journal = self._journal
        if not journal.keeps:
            return
        fresh = {} if self.sorts == self._logged else dict(self.sorts)
        if not steps and not fresh:
            return
        self._logged.update(fresh)
        journal.number += 1
        text = _line(key, steps, fresh)
        journal.rows[self._log.name, journal.number] = (journal.number, text, "string", 0, 0)
        self._since.append(Change(journal.ticket, journal.number, key, steps))

    @property
    def due(self) -> bool:
        """Whether the file lacks much."""
        if self._whole and len(self._since) < limits.INDEX_CHANGES:
            return False
        journal = self._journal
        return journal.keeps and journal.sure and self._unlogged <= journal.settled

    def keep(self) -> None:
        """Writes into the file what is stored, and only that. The log forgets it then."""
        late = self._take_out_unstored()
        if not self._whole:
            self.connection.execute("CREATE TABLE about(id INTEGER PRIMARY KEY, mark TEXT)")
            self.connection.execute("COMMIT")
            self.connection.execute("PRAGMA journal_mode = WAL").fetchall()
            self.connection.execute("BEGIN EXCLUSIVE")
            self._whole = True
        position = late[0].number - 1 if late else self._journal.number
        self._say(position)
        self.connection.execute("BEGIN EXCLUSIVE")
        for change in late:
            self._apply(self.connection, change.key, change.steps)
        for change in self._since:
            self._journal.rows[self._log.name, change.number] = None
        self._since = late

    def go_back(self) -> bool:
        """The commits that are not stored never will be. Whether the indexes are without them now:
        of those from before the log began nobody knows the steps."""
        if not self._journal.keeps or self._unlogged > self._journal.settled:
            return False
        for change in self._take_out_unstored():
            self._journal.rows.pop((self._log.name, change.number), None)
        self._logged = {}
        return True

    def _take_out_unstored(self) -> deque[Change]:
        late = deque[Change]()
        while self._since and self._since[-1].ticket > self._journal.settled:
            change = self._since.pop()
            self._apply(
                self.connection, change.key, [(tree, new, old) for tree, old, new in change.steps]
            )
            late.appendleft(change)
        return late

    def _say(self, position: int, ended: bool = False) -> None:
        """Ends the transaction with what the file holds."""
        text = json.dumps([self._journal.mark(ended), self._about, self.sorts, position])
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
        self._say(self._journal.number, ended=True)
        self.connection.close()

    def remove(self) -> None:
        """Nobody needs it any more."""
        for key in [key for key in self._journal.rows if key[0] == self._log.name]:
            if self._journal.rows[key] is not None:
                del self._journal.rows[key]
        if hasattr(self, "connection"):
            self.connection.close(True)
        for ending in ("", "-wal", "-shm", "-journal"):
            with suppress(OSError):
                self.path.with_name(f"{self.path.name}{ending}").unlink(missing_ok=True)
