"""Converts a standalone data directory for cluster use, so that it can safely switch back.

A cluster's directory has a version for every row, and string keys for log records. Rows written
standalone get versions when a cluster node opens the directory. The first time they get old
versions, so that they do not overwrite the cluster's data. If the directory is later used
standalone again, the rows that changed get new versions.
"""

from collections.abc import Callable, Iterable
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from ...core.backends.tables.table import Table
from ...core.backends.version_rows import GONE, row_checksum, version_row
from ...core.base.atomic_files import make_folder
from ...core.protocols.conflict_resolution import BEGINNING, HlcTimestamp
from ...core.protocols.key_versions import Version, decode_version, retimed
from ...core.protocols.record_keys import carry_counter_overflow, record_key
from ...core.storage.rows import Key, TableEntry
lazy from ...core.backends.sqlite.database import Changes, Storage

_ARCHIVE = "set-aside"


class VersionedTable(NamedTuple):
    """A durable replicated table and its version table."""

    table: Table
    stamps: Table
    stamped: bool
    """Whether the table is a log, whose record keys are their versions."""


def adopt(
    database: Storage,
    tables: Iterable[VersionedTable],
    stamp_for: Callable[[int], HlcTimestamp],
    now: int,
) -> Changes:
    """Return new versions for the rows that have none, or that were changed without one.

    `stamp_for` takes the time of a row's last write, or 0 if that is unknown.
    """
    changes: Changes = {}
    for table, stamps, stamped in tables:
        stamp_rows = dict(database.load(stamps))
        present: set[Key] = set()
        for row in database.rows(table):
            key = row[0]
            checksum = row_checksum(row)
            present.add(key)
            stamp = stamp_rows.get(key)
            if stamp is None and stamped:
                continue  # its key is its version
            # A version row holds the checksum of its data row in `written`.
            if stamp is None or stamp.written != checksum:
                version = Version(stamp_for(row[3]))
                changes[stamps.name, key] = version_row(key, version, checksum, row[4])
            elif stamp.expires != row[4]:
                version = retimed(decode_version(stamp.value), row[4])
                changes[stamps.name, key] = version_row(key, version, checksum, row[4])
        # Rows that were deleted standalone get tombstones.
        for key, stamp in stamp_rows.items():
            if key not in present and stamp.written != GONE and not 0 < stamp.expires <= now:
                version = Version(stamp_for(0))
                changes[stamps.name, key] = version_row(key, version, GONE, 0)
    return changes


def convert_to_string_keys(database: Storage, table: Table, origin: str) -> None:
    """Replace the integer keys that a standalone node gave to a log's records, keeping their
    order."""
    if database.has_integer_keys(table):
        entries = sorted(database.load(table))
        names = record_keys([entry for _, entry in entries], origin)
        rows = [
            database.row(table, name, entry)
            for name, (_, entry) in zip(names, entries, strict=True)
        ]
        database.rewrite(table, rows)


def record_keys(entries: Iterable[TableEntry], origin: str) -> list[str]:
    """Return ascending keys for the records, based on their write times where these are known."""
    keys: list[str] = []
    last = BEGINNING
    for entry in entries:
        physical = max(last.physical, entry.written, 1)
        logical = last.logical + 1 if physical == last.physical else 0
        last = carry_counter_overflow(HlcTimestamp(physical, logical, origin))
        keys.append(record_key(last))
    assert all(earlier < later for earlier, later in pairwise(keys))
    return keys


def quarantine_database(folder: Path) -> Path | None:
    """Move the database of a closed data directory into a subdirectory, so that the node starts
    empty. Its session secrets go too, since their users are not those of the cluster.

    Returns that subdirectory, or None if there is nothing to move. Nothing is deleted. Raises
    OSError if the move fails.
    """
    matches = (*folder.glob(pattern) for pattern in ("soma.db*", "session.key*"))
    files = sorted(filter(Path.is_file, matches))
    if not files:
        return None
    number = 1
    while (target := folder / f"{_ARCHIVE}-{number}").exists():
        number += 1
    make_folder(target)
    for path in files:
        path.rename(target / path.name)
    return target
