"""The index file of a disk-backed table, and its recovery after a restart.

Indexes are updated immediately in memory and in the file's page cache, but committed to the file in
large batches. A redo log (`IndexLog`) lists the rows that the file may lack after a crash,
and the next process looks them up in the data. The file is not synced until shutdown, so until then
it is valid only as long as the machine does not reboot. If anything else may have written the data,
the indexes are rebuilt.

Raft applies entries at once and stores their rows later. The file of such a table is committed only
when those rows are stored, so that it describes the data from which the log is replayed.

Redo records are appended before their commits are stored, and never synced: like the indexes, they
are trusted only until the machine reboots. A record lists rows whose index entries may have
changed, without claiming that they did, so it need not share a transaction with the data.
"""

from __future__ import annotations

import json
import os
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...base import limits
from ...base.atomic_files import private_opener
from ...errors import SomaError
from ...storage.index_keys import IndexKey
from ...storage.rows import Key
from .index_journal import PREFIX, IndexJournal
from .table import Table

if TYPE_CHECKING:
    import apsw


_FORMAT = 4
"""The format version of an index and its log. Change it whenever a value's index key changes.

Files of any other format are rebuilt. Those of format 3 may lack rows although marked as complete.
"""

IndexKeys = tuple[IndexKey | None, ...]
Step = tuple[int, IndexKeys | None, IndexKeys | None]
"""A change to one index: its number, and a row's index keys before and after."""


Apply = Callable[["apsw.Connection", Key, Iterable[Step]], None]

_LENGTH = 8
"""The size of each record's length prefix, in bytes."""


class IndexLog:
    """An append-only log file, created if it is missing. All methods may raise OSError."""

    def __init__(self, path: Path) -> None:
        # Imported lazily: see `cached_row.py`. JSON cannot encode the infinities in index keys.
        import msgspec

        self._encode = msgspec.msgpack.Encoder().encode
        self._file = open(path, "ab", buffering=0, opener=private_opener)  # noqa: SIM115

    @property
    def size(self) -> int:
        """The size of the log in bytes."""
        return os.fstat(self._file.fileno()).st_size

    def append(self, record: Any) -> None:
        """Append a record. Once this returns, the record survives a process crash."""
        data = self._encode(record)
        data = len(data).to_bytes(_LENGTH) + data
        while (written := self._file.write(data)) < len(data):
            data = data[written:]

    def clear(self) -> None:
        """Discard all records."""
        os.ftruncate(self._file.fileno(), 0)

    def close(self) -> None:
        """Close the file without deleting it."""
        self._file.close()


def records(path: Path) -> Iterator[Any]:
    """Yield the records of a log, skipping a truncated last one, whose commits were not stored.

    Raises OSError, or ValueError if the file is not a log.
    """
    import msgspec

    with path.open("rb") as file:
        left = os.fstat(file.fileno()).st_size
        while (left := left - _LENGTH) >= 0:
            length = int.from_bytes(file.read(_LENGTH))
            if (left := left - length) >= 0:
                yield msgspec.msgpack.decode(file.read(length))


@dataclass(slots=True)
class IndexChange:
    """The index changes made by one write. `ticket` identifies its commit."""

    ticket: int
    key: Key
    steps: list[Step]


class IndexFile:
    """The SQLite file that holds one table's indexes.

    `sources` are the indexed table and, if there is one, that of its state machine. `about` is what
    the indexes depend on besides the data, and `apply` applies steps. All methods may raise
    apsw.Error, OSError or SomaError.
    """

    def __init__(
        self, journal: IndexJournal, sources: Sequence[Table], about: Any, apply: Apply
    ) -> None:
        self.path = journal.folder / f"{PREFIX}{sha256(sources[0].name.encode()).hexdigest()[:16]}"
        self._writers = [journal.deferred[one] for one in sources if one in journal.deferred]
        self.connection: apsw.Connection
        self._journal = journal
        self._expires = sources[0].rules.ttl is not None
        self._log_path = self.path.with_name(f"{self.path.name}-log")
        self._log: IndexLog | None = None
        """The redo log. Without it, the file cannot be reused after a crash."""
        self._about = [_FORMAT, about]
        self.sorts: dict[str, int] = {}
        """The type flags seen in each column."""
        self._logged: dict[str, int] = {}
        self._apply = apply
        self._since: deque[IndexChange] = deque()
        """The changes not yet committed to the file."""
        self._unannounced: list[tuple[Key, list[Step]]] = []
        """The changes not yet written to the redo log."""
        self._unlogged = 0
        """Commits up to this ticket are not in the redo log."""
        self._complete = False
        """Whether all rows are indexed, at least in the open SQLite transaction."""
        self.reusable = False
        """Whether the file has had a checkpoint, so that the next process will trust it."""
        self.must_rewrite = False
        """Whether the next checkpoint has to remove all traces of deleted rows."""

    # --- opening ----------------------------------------------------------------------------------

    def begin(self, source: apsw.Connection | None = None) -> None:
        """Create an empty file, or a copy of the in-memory indexes in `source`.

        The file cannot be reused until it has all rows, so it needs no SQLite journal yet.
        """
        self.remove()
        open(self.path, "xb", opener=private_opener).close()
        self._open("OFF")
        if source is not None:
            with self.connection.backup("main", source, "main") as copy:
                copy.step()
        self.connection.execute("BEGIN EXCLUSIVE")

    def adopt(self, mend: Apply) -> bool:
        """Reuse the previous process's file if it is valid, or else delete it; return whether
        reused.

        `mend` repairs a row's index entries, regardless of which of its steps were applied.
        """
        if not self.path.exists():
            return False
        import apsw

        try:
            self._open("WAL")
            mark, about, sorts, written = json.loads(
                str(self.connection.execute("SELECT mark FROM about").fetchall()[0][0])
            )
            # If the clock was set back, rows that the file omits as expired are visible again.
            is_current = not self._expires or written <= self._journal.clock()
            is_same = about == json.loads(json.dumps(self._about))
            if is_current and is_same and self._journal.fits(mark):
                self.sorts.update(sorts)
                self.connection.execute("BEGIN EXCLUSIVE")
                for changes, fresh in () if mark["ended"] else records(self._log_path):
                    self.sorts.update(fresh)
                    for key, steps in changes:
                        mend(self.connection, key, steps)
                self._complete = self.reusable = True
                self.keep()
                return True
        except (apsw.Error, OSError, SomaError, ValueError, TypeError, IndexError):
            pass  # it is incomplete, or not ours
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
        """Record that all rows are indexed. Changes are logged from now on."""
        self._complete = True
        self._unlogged = self._journal.commits.last

    def log(self, key: Key, steps: list[Step]) -> None:
        """Record steps that were applied for the next commit."""
        if steps:
            self._since.append(IndexChange(self._journal.commits.last + 1, key, steps))
            self._unannounced.append((key, steps))

    def announce(self) -> None:
        """Write pending changes to the redo log. Call this before their commits are stored."""
        fresh = {} if self.sorts == self._logged else dict(self.sorts)
        changes, self._unannounced = self._unannounced, []
        if (changes or fresh) and self._log is not None:
            self._logged.update(fresh)
            try:
                self._log.append((changes, fresh))
            except OSError:  # the disk is full, but queries must still work
                self._drop_log()

    @property
    def due(self) -> bool:
        """Whether the file is far enough behind for a checkpoint, and one is possible."""
        if not self._complete:  # the redo log does not list the rows that a build has yet to add
            return False
        if self.reusable and not self.must_rewrite and len(self._since) < limits.INDEX_CHANGES:
            return False
        journal = self._journal
        return journal.sure and self._unlogged <= journal.settled and self._flushed

    @property
    def _flushed(self) -> bool:
        """Whether the ticket of each change says if it is stored."""
        return all(writer.flushed for writer in self._writers)

    def keep(self) -> None:
        """Checkpoint: commit to the file exactly those changes whose commits are stored.

        This clears the redo log, so no commit that changed the indexes may be in the process of
        being written.
        """
        from .sqlite_connection import rewrite_file

        assert self._complete, "a checkpoint marks the file as complete"
        late = self._undo_unstored()
        if not self.reusable:
            self.connection.execute("CREATE TABLE about(id INTEGER PRIMARY KEY, mark TEXT)")
            self.connection.execute("COMMIT")
            self.connection.execute("PRAGMA journal_mode = WAL").fetchall()
            self.connection.execute("BEGIN EXCLUSIVE")
            self.reusable = True
        self._write_metadata()
        if self.must_rewrite:
            rewrite_file(self.connection)
            self.must_rewrite = False
        self.connection.execute("BEGIN EXCLUSIVE")
        for change in late:
            self._apply(self.connection, change.key, change.steps)
        if self._log is None:
            self._log = IndexLog(self._log_path)
        self._log.clear()
        self._since, self._logged = late, dict(self.sorts)
        self._unannounced = [(change.key, change.steps) for change in late]

    def roll_back(self) -> bool:
        """Undo the changes of the commits that will never be stored.

        Returns False if that is impossible, because steps from before the log began are unknown or
        those of a deferred writer, which remain valid, are among them.
        """
        if self._writers or self._unlogged > self._journal.settled:
            return False
        self._undo_unstored()
        if self._log is not None and self._log.size > limits.INDEX_LOG_BYTES:
            self._drop_log()  # it would keep growing while nothing is stored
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
        """Write the metadata that describes the file's contents, and commit."""
        journal = self._journal
        text = json.dumps([journal.mark(ended), self._about, self.sorts, journal.clock()])
        self.connection.execute("INSERT OR REPLACE INTO about VALUES (0, ?)", (text,))
        self.connection.execute("COMMIT")

    # --- closing ----------------------------------------------------------------------------------

    def rewind(self, repair: Apply) -> bool:
        """Reindex the rows that a deferred writer has not stored, from their stored values.

        Returns False if these rows are unknown, because they may have changed before the log began.
        """
        if self._flushed:
            return True
        if not self.reusable:
            return False
        for change in self._since:
            repair(self.connection, change.key, change.steps)
        self._since.clear()
        return True

    def leave(self) -> None:
        """Sync and close the file after the data is closed, so that it survives a reboot."""
        if not self._journal.sure:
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
        """Close and delete the file and its logs."""
        with suppress(OSError):
            self._drop_log()
        if hasattr(self, "connection"):
            self.connection.close(True)
        for ending in ("", "-wal", "-shm", "-journal"):
            with suppress(OSError):
                self.path.with_name(f"{self.path.name}{ending}").unlink(missing_ok=True)
