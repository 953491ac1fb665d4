"""What consensus stores: rows in the database of the program, beside the program's own.

`#raft.log` has a row per entry, `#raft.changes` one for each remembered revision. `#raft.meta` has
the term, the vote, where the log begins, and the replicated state with the index up to which it is
applied.

A row has its checksum in the place of the time of writing. Older versions store 0 there, and do not
read it.
"""

from __future__ import annotations

from typing import Any, Protocol
from zlib import crc32

import msgspec
from msgspec import Struct

from ...storage.table import Table
from ...txn.slot_properties import SlotRules
from .core import HardState, RaftOutput
from .keepalive import PART
from .log import RaftLog
from .messages import Configuration, Entry
from .state_machine import ReplicatedState, RevisionChange

LOG = "#raft.log"
CHANGES = "#raft.changes"
META = "#raft.meta"

LARGE = 1024 * 1024
"""A row with more bytes may take long to store."""

Changes = dict[tuple[str, Any], Any]
"""By table name and key: the row to store, or None to delete it; as `Database.write` takes it."""


class DamagedLog(Exception):
    """The stored rows of consensus are not those that were written."""


class RaftDatabase(Protocol):
    """The part of `engines.database.Database` that is needed here."""

    def prepare(self, tables: list[Table]) -> None: ...

    def rows(self, table: Table) -> list[tuple[Any, ...]]: ...


class SnapshotMetadata(Struct, frozen=True, array_like=True):
    """The last entry that the log has forgotten, and the configuration at that place."""

    index: int
    term: int
    configuration: Configuration


class RecoveredState(Struct):
    """What was stored, as a restart finds it."""

    state: HardState
    log: RaftLog
    applied: int
    fresh: bool


_meta = SlotRules(persistent=True)
_change = msgspec.msgpack.Decoder(RevisionChange)
_snapshot = msgspec.msgpack.Decoder(SnapshotMetadata)
_hard = msgspec.msgpack.Decoder(tuple[int, str])
_applied = msgspec.msgpack.Decoder(tuple[int, bytes])


def system_tables() -> list[Table]:
    """The tables of consensus, for `Database.prepare`."""
    return [Table(LOG, _meta, log=True), Table(CHANGES, _meta, log=True), Table(META, _meta)]


def load(rows: RaftDatabase, state: ReplicatedState) -> RecoveredState:
    """Reads what was stored, and restores the replicated state except for its tables.

    Raises DamagedLog when it is damaged, SomaError when it cannot be read.
    """
    log_table, changes_table, meta_table = system_tables()
    meta = {key: value for key, value, *_ in _verified_rows(rows, meta_table)}
    entries = [
        Entry(key, int(tag.split("/")[0]), tag.split("/")[1], value)
        for key, value, tag, *_ in _verified_rows(rows, log_table)
    ]
    snapshot = SnapshotMetadata(0, 0, Configuration())
    if "snapshot" in meta:
        snapshot = _snapshot.decode(meta["snapshot"])
    applied = 0
    if "applied" in meta:
        applied, saved = _applied.decode(meta["applied"])
        changes = [_change.decode(value) for _, value, *_ in _verified_rows(rows, changes_table)]
        state.restore(saved, changes)
    hard = HardState(*_hard.decode(meta["hard"])) if "hard" in meta else HardState()
    log = RaftLog(snapshot.index, snapshot.term, snapshot.configuration, entries)
    if "snapshot" in meta:
        _check_no_gaps(log, applied)
    return RecoveredState(hard, log, applied, fresh=not meta and not entries)


def _verified_rows(rows: RaftDatabase, table: Table) -> list[tuple[Any, ...]]:
    found = rows.rows(table)
    for key, value, tag, checksum, _ in found:
        if checksum and not (isinstance(value, bytes) and _row(key, value, tag)[3] == checksum):
            raise DamagedLog(f"row {key!r} of '{table.name}' does not match its checksum")
    return sorted(found)


def _check_no_gaps(log: RaftLog, applied: int) -> None:
    for index, entry in enumerate(log.entries, log.first):
        if entry.index != index:
            raise DamagedLog(f"entry {index} is missing")
    if applied > log.last:
        raise DamagedLog(f"entry {log.last + 1} is missing")


def _row(key: str | int, value: bytes, tag: str = "raw") -> tuple[Any, ...]:
    return key, value, tag, crc32(value, crc32(f"{key} {tag}".encode())) + 1, 0


def is_slow_write(changes: Changes) -> bool:
    """Whether storing this may take longer than an election, even on a healthy disk."""
    if len(changes) > PART:
        return True
    for row in changes.values():  # noqa: SIM110 (each commit comes by here: no generator)
        if row is not None and len(row[1]) > LARGE:
            return True
    return False


def write_output(changes: Changes, output: RaftOutput, last: int) -> None:
    """Adds the rows that an output wants stored. `last` is the last index that is stored now."""
    if output.state is not None:
        hard = msgspec.msgpack.encode((output.state.term, output.state.vote))
        changes[META, "hard"] = _row("hard", hard)
    if output.truncate is not None:
        for index in range(output.truncate, last + 1):
            changes[LOG, index] = None
    for entry in output.entries:
        changes[LOG, entry.index] = _row(entry.index, entry.data, f"{entry.term}/{entry.kind}")


def write_applied(changes: Changes, state: ReplicatedState, index: int) -> None:
    """Adds the index up to which the log is applied, and the state. The caller adds the rows of the
    tables."""
    saved = msgspec.msgpack.encode((index, state.save()))
    changes[META, "applied"] = _row("applied", saved)


def write_change(changes: Changes, change: RevisionChange, oldest: int) -> None:
    """Adds the changes of one revision, and deletes those of revision `oldest`."""
    encoded = msgspec.msgpack.encode(change)
    changes[CHANGES, change.revision] = _row(change.revision, encoded)
    if oldest > 0:
        changes[CHANGES, oldest] = None


def write_snapshot(changes: Changes, log: RaftLog, before: int) -> None:
    """Adds where the log begins now, and deletes the entries before. `before` is the last entry
    that had been deleted already."""
    snapshot = SnapshotMetadata(log.snapshot_index, log.snapshot_term, log.snapshot_configuration)
    changes[META, "snapshot"] = _row("snapshot", msgspec.msgpack.encode(snapshot))
    for index in range(before + 1, log.snapshot_index + 1):
        changes[LOG, index] = None
