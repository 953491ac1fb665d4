"""Persistent Raft state, stored as system tables in the program's database.

`#raft.log` has one row per entry, and `#raft.changes` one per revision in the conflict window.
`#raft.meta` holds the term, the vote, the start of the log, and the replicated state with its
applied index.

Each row stores a checksum in its write-time column. Soma 0.1 has stored 0 there.
"""

from typing import Any, Protocol
from zlib import crc32

import msgspec
from msgspec import Struct

from ...core.protocols.wire.raft_messages import Configuration, Entry
from .core import HardState, RaftOutput
from .keepalive import KEEPALIVE_ROWS
from .log import RaftLog
from .replicated_state import ReplicatedState, RevisionChange

LOG = "#raft.log"
CHANGES = "#raft.changes"
META = "#raft.meta"
TABLES = {LOG: True, CHANGES: True, META: False}
"""The Raft tables, and whether each has integer keys."""

LARGE_ROW_BYTES = 1024 * 1024
"""The size in bytes above which a row may be slow to store."""

Changes = dict[tuple[str, Any], Any]
"""A write batch for `Database.write`: maps (table name, key) to a row, or to None to delete it."""


class DamagedLog(Exception):
    """The stored Raft rows differ from those that were written."""


class RaftDatabase(Protocol):
    """The storage from which the Raft state is loaded."""

    def stored_rows(self, table: str) -> list[tuple[Any, ...]]:
        """Return the rows of one of `TABLES` in their stored form. Raises SomaError."""


class SnapshotMetadata(Struct, frozen=True, array_like=True):
    """The last compacted entry, and the configuration at that index."""

    index: int
    term: int
    configuration: Configuration


class RecoveredState(Struct):
    """The stored Raft state, as loaded at startup."""

    state: HardState
    log: RaftLog
    applied: int
    fresh: bool
    """Whether nothing was stored, so that the node has never been in a Raft group."""


_change = msgspec.msgpack.Decoder(RevisionChange)
_snapshot = msgspec.msgpack.Decoder(SnapshotMetadata)
_hard = msgspec.msgpack.Decoder(tuple[int, str])
_applied = msgspec.msgpack.Decoder(tuple[int, bytes])


def load(rows: RaftDatabase, state: ReplicatedState) -> RecoveredState:
    """Load the stored Raft state, and restore the replicated state except for its tables.

    Raises DamagedLog if it is corrupt, or SomaError if it cannot be read.
    """
    meta = {key: value for key, value, *_ in _verified_rows(rows, META)}
    entries = [
        # An entry's tag is "{term}/{kind}".
        Entry(key, int(tag.split("/")[0]), tag.split("/")[1], value)
        for key, value, tag, *_ in _verified_rows(rows, LOG)
    ]
    snapshot = SnapshotMetadata(0, 0, Configuration())
    if "snapshot" in meta:
        snapshot = _snapshot.decode(meta["snapshot"])
    applied = 0
    if "applied" in meta:
        applied, saved = _applied.decode(meta["applied"])
        changes = [_change.decode(value) for _, value, *_ in _verified_rows(rows, CHANGES)]
        state.restore(saved, changes)
    hard = HardState(*_hard.decode(meta["hard"])) if "hard" in meta else HardState()
    log = RaftLog(snapshot.index, snapshot.term, snapshot.configuration, entries)
    if "snapshot" in meta:
        _check_no_gaps(log, applied)
    return RecoveredState(hard, log, applied, fresh=not meta and not entries)


def _verified_rows(rows: RaftDatabase, table: str) -> list[tuple[Any, ...]]:
    """Return the rows of `table` in key order. Raises DamagedLog if a checksum does not match."""
    stored = rows.stored_rows(table)
    for key, value, tag, checksum, _ in stored:
        if checksum and not (isinstance(value, bytes) and _row(key, value, tag)[3] == checksum):
            raise DamagedLog(f"row {key!r} of '{table}' does not match its checksum")
    return sorted(stored)


def _check_no_gaps(log: RaftLog, applied: int) -> None:
    """Raise DamagedLog unless the entries are consecutive and include the applied index."""
    for index, entry in enumerate(log.entries, log.first):
        if entry.index != index:
            raise DamagedLog(f"entry {index} is missing")
    if applied > log.last:
        raise DamagedLog(f"entry {log.last + 1} is missing")


def _row(key: str | int, value: bytes, tag: str = "raw") -> tuple[Any, ...]:
    """Return a stored row. Its checksum is never 0, which marks a row of Soma 0.1."""
    return key, value, tag, crc32(value, crc32(f"{key} {tag}".encode())) + 1, 0


def is_slow_write(changes: Changes) -> bool:
    """Return whether storing `changes` may outlast an election timeout, even on a healthy disk."""
    if len(changes) > KEEPALIVE_ROWS:
        return True
    for row in changes.values():  # noqa: SIM110 (each commit comes by here: no generator)
        if row is not None and len(row[1]) > LARGE_ROW_BYTES:
            return True
    return False


def write_output(changes: Changes, output: RaftOutput, last: int) -> None:
    """Add the rows that `output` requires to `changes`. `last` is the last stored index."""
    if output.state is not None:
        hard = msgspec.msgpack.encode((output.state.term, output.state.vote))
        changes[META, "hard"] = _row("hard", hard)
    if output.truncate is not None:
        for index in range(output.truncate, last + 1):
            changes[LOG, index] = None
    for entry in output.entries:
        changes[LOG, entry.index] = _row(entry.index, entry.data, f"{entry.term}/{entry.kind}")


def write_applied(changes: Changes, state: ReplicatedState, index: int) -> None:
    """Add the applied index and the replicated state to `changes`, without the table rows."""
    saved = msgspec.msgpack.encode((index, state.save()))
    changes[META, "applied"] = _row("applied", saved)


def write_change(changes: Changes, change: RevisionChange, oldest: int) -> None:
    """Add one revision's change record to `changes`, and delete that of revision `oldest`."""
    encoded = msgspec.msgpack.encode(change)
    changes[CHANGES, change.revision] = _row(change.revision, encoded)
    if oldest > 0:
        changes[CHANGES, oldest] = None


def write_snapshot(changes: Changes, log: RaftLog, before: int) -> None:
    """Add the new start of the log to `changes`, and delete the compacted entries.

    `before` is the last index that was already deleted.
    """
    snapshot = SnapshotMetadata(log.snapshot_index, log.snapshot_term, log.snapshot_configuration)
    changes[META, "snapshot"] = _row("snapshot", msgspec.msgpack.encode(snapshot))
    for index in range(before + 1, log.snapshot_index + 1):
        changes[LOG, index] = None
