"""Restores a data directory from a backup file.

A restore bootstraps a new cluster. The directory has no node id and no Raft log; the first node to
open it adopts the data, and any number of others can join.
"""

import json
import random
import shutil
from base64 import b64decode
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ..core.backends.backup_file import (
    BackupError,
    BackupReader,
    Meter,
    Report,
    RestoreSummary,
    verify,
)
from ..core.backends.sqlite.database import DATABASE, RESTORING, Changes, Database
from ..core.backends.sqlite.engine import wall_clock
from ..core.backends.version_rows import (
    RESTORED_STRONG,
    STAMPS,
    SYSTEM,
    row_checksum,
    table_type,
    version_row,
)
from ..core.base.atomic_files import make_folder, sync_folder
from ..core.base.timer_ticks import BACKUP_TIME, RESTORED_TICKS
from ..core.protocols.id_ranges import TABLE as ID_TABLE
from ..core.protocols.id_ranges import first_id_after_restore, region_after_restore
from ..core.protocols.key_versions import decode_version
from .backup import COUNTER
from .backup_tables import build_indexes, create_tables

BATCH_ROWS = 5_000
"""The number of rows restored per transaction."""

NEXT_ID = "next_id"
_IDS, _TICKS = f"{SYSTEM}{ID_TABLE}", f"{SYSTEM}{RESTORED_TICKS}"
_STRONG = f"{SYSTEM}{RESTORED_STRONG}"
_EMPTY = ("lost+found", RESTORING)
"""Files allowed in a restore target. A new volume comes with `lost+found`."""


def restore(
    file: Path,
    data: Path,
    anew: bool = False,
    verifying: Meter = iter,
    writing: Meter = iter,
    report: Report = lambda _text: None,
) -> RestoreSummary:
    """Atomically restore a backup into the directory `data`.

    The directory may already exist if it is empty, for example as a mount point. With `anew`, it
    may also contain node files other than the database (id, key), which are preserved.

    The database is renamed into place once complete. Until then a work directory marks the restore
    as in progress: nodes will not start there, and after a crash the same command starts over.

    Raises BackupError if the file is incomplete or the directory is in use, and SomaError or
    OSError if writing fails.
    """
    if data.exists() and (
        not data.is_dir()
        or any(map(_is_database_file if anew else _is_unexpected_file, data.iterdir()))
    ):
        raise BackupError(f"'{data}' is not empty: choose an empty directory with --data")
    found = verify(file, verifying)  # never interpret data before its checksum is verified
    fresh, work = not data.exists(), data / RESTORING
    make_folder(data)
    try:
        shutil.rmtree(work, ignore_errors=True)  # left by an interrupted restore
        make_folder(work)
        with file.open("rb") as lines:
            _write(BackupReader(writing(lines), str(file)), work, report)
        (work / DATABASE).replace(data / DATABASE)
        sync_folder(data)
    except BaseException:
        shutil.rmtree(work, ignore_errors=True)
        if fresh:
            shutil.rmtree(data, ignore_errors=True)
        raise
    shutil.rmtree(work)
    return found


def _is_unexpected_file(path: Path) -> bool:
    return path.name not in _EMPTY


def _is_database_file(path: Path) -> bool:
    """Return whether `path` is the database or one of its auxiliary files."""
    return path.name.startswith(DATABASE)


def _write(reader: BackupReader, folder: Path, report: Report) -> None:
    database = Database(folder)
    try:
        writer = _RestoreWriter(reader.header, database)
        for row in reader:
            writer.take(row)
        writer.end()
        build_indexes(database, reader.header, report)
    finally:
        database.close()
    if any(one.name != DATABASE for one in folder.iterdir()):
        raise BackupError("incomplete write to disk")  # SQLite left its WAL behind


class _RestoreWriter:
    """Writes the rows of a backup to a database in batches."""

    def __init__(self, header: Mapping[str, Any], database: Database) -> None:
        self._database = database
        self._changes: Changes = {}
        self._header = header
        self._highest: dict[str, int] = dict(header["ids"])
        """Per counter, the highest id recorded in the backup."""
        self._names: list[str] = []
        tables = []
        for name, log, textual, versioned in header["tables"]:
            tables.append((name, log, textual))
            if versioned:
                tables.append((f"{name}{STAMPS}", False, False))
            self._names.append(name)
            if name in header.get("strong", ()):
                self._put_string(_STRONG, name, table_type(log))
        tables += ((name, False, False) for name in (_IDS, _TICKS, _STRONG))
        create_tables(database, tables)
        if header["proof"] is not None:
            database.set_key_check(b64decode(header["proof"]))

    def take(self, line: list[Any]) -> None:
        number, key, value, kind, written, expires, version = line
        name = self._names[number]
        row = None
        if value is not None:
            stored = value if isinstance(value, str) else b64decode(value[0])
            row = (key, stored, kind, written, expires)
            self._changes[name, key] = row
            if key == NEXT_ID and name.endswith(COUNTER):
                self._highest[name] = max(self._highest.get(name, 0), int(stored))
        if version:
            stamps = version_row(key, decode_version(version), row_checksum(row), expires)
            self._changes[f"{name}{STAMPS}", key] = stamps
        if len(self._changes) >= BATCH_ROWS:
            self._store()

    def end(self) -> None:
        """Store the positions from which ids and schedules resume."""
        self._advance_ids()
        ticks = self._header.get("ticks")
        served = {BACKUP_TIME: self._header["time"]} if ticks is None else ticks
        for name, due in served.items():
            self._put_string(_TICKS, name, str(due))
        self._store()

    def _advance_ids(self) -> None:
        """Skip all ids that may have been issued since the backup, with or without a cluster."""
        stored = [name for name in self._names if name.endswith(COUNTER)]
        now, rng = wall_clock(), random.SystemRandom()
        self._put_string(_IDS, "founder", "1")
        self._put_string(_IDS, "region", json.dumps(region_after_restore(rng)))
        for name in self._header.get("counters", stored):
            first = first_id_after_restore(now, self._highest.get(name, 0), rng)
            self._put_string(_IDS, f"frontier/{name}", str(first))
            if name in stored:
                self._changes[name, NEXT_ID] = (NEXT_ID, str(first - 1), "int", 0, 0)

    def _put_string(self, table: str, key: str, value: str) -> None:
        self._changes[table, key] = (key, value, "string", 0, 0)

    def _store(self) -> None:
        self._database.write(self._changes)
        self._changes = {}
