"""Inspects a data directory before its node joins a cluster.

This happens before the engine opens the directory, so a rejected node leaves it unchanged.
"""

import json
from contextlib import closing
from pathlib import Path

import apsw

from ..core.backends.placement import ADDED_FIELDS, SCHEMA, placements_of, strong_tables_of
from ..core.backends.sqlite.closed_directory import (
    ClosedDirectory,
    closed_directory,
    open_exclusively,
)
from ..core.backends.sqlite.database import Database
from ..core.backends.sqlite.member_directory import (
    MEMBERS,
    RAFT_META,
    catalogue,
    other_members,
    reject_etcd_member,
    reject_unapplied_log,
)
from ..core.backends.sqlite.old_data import store_counters
from ..core.base.timer_ticks import DUE, TICKS
from ..core.model.migration_spec import MIGRATIONS
from ..core.protocols.wire.messages import MemberState
from ..core.schema.model import KEY, decode_record, schema_of
from ..core.schema.scale_changes import scale_changes
from .membership.member_table import JOINING
from .node_assembly import voter_count
lazy from ..core.txn.program import ProgramSpec

DATABASE = "soma.db"
_SYSTEM = ("#cluster.", "#raft.")
_RING = MemberState.__struct_fields__.index("ring")


class DataPreflight:
    """A summary of a closed data directory. Raises OSError or SomaError if it is unusable.

    Counting entries scans them all, so it is done only with `counted`, and never for a member.
    """

    def __init__(self, spec: ProgramSpec, folder: Path, counted: bool = True) -> None:
        self._file = folder / DATABASE
        self.member = False
        """Whether the directory belongs to a member of a multi-node cluster. If so, its data is
        already the cluster's, and the operator need not decide what happens to it.
        """
        self.never_admitted = False
        """Whether the node tried to join a cluster but was never admitted."""
        self.has_cluster = False
        """Whether the node has founded a cluster or was admitted to one."""
        self.entries: dict[str, int] = {}
        """The number of entries per replicated table, including those of strong cells."""
        self.strong = False
        """Whether some entries are strong memory, which cannot be merged into a cluster."""
        if self._file.exists():
            self._inspect(spec, counted)

    @property
    def total(self) -> int:
        return sum(self.entries.values())

    def __str__(self) -> str:
        listed = ", ".join(f"{name}: {count}" for name, count in sorted(self.entries.items()))
        return f"{self.total} entries ({listed})"

    def _inspect(self, spec: ProgramSpec, counted: bool) -> None:
        """Fill in the summary from the database. A locked database leaves it empty."""
        strong = strong_tables_of(spec)
        connection = self._open()
        try:
            reject_etcd_member(connection, self._file.parent)
            tables = catalogue(connection)
            self.member = bool(other_members(connection, tables))
            ring = _own_ring_state(connection, tables)
            self.never_admitted = not self.member and ring == JOINING
            self.has_cluster = self.member or ring not in (None, JOINING)
            if self.member or not counted:
                return
            replicated = {*placements_of(spec), *strong} - {SCHEMA, ADDED_FIELDS}
            data = {name for name in replicated if not name.endswith((DUE, TICKS, MIGRATIONS))}
            for name in sorted(data & tables.keys()):
                count = _count(connection, tables[name])
                if count:
                    self.entries[name] = count
                    self.strong |= name in strong
        except apsw.BusyError, apsw.LockedError:
            return  # locked by another process, which the engine will report
        except apsw.Error as error:
            raise OSError(f"cannot read '{self._file}': {error}") from error
        finally:
            connection.close()

    def breaking_changes(self, spec: ProgramSpec) -> list[str]:
        """Return the changes of `scale` that its cluster cannot make. Raises SomaError."""
        if not self._file.exists():
            return []
        with closed_directory(self._file.parent) as directory:
            stored = directory.string(SCHEMA, KEY)
            members = directory.members
            # Restored data has the old schema until the first start of its new cluster completes.
            log_fits = _log_fits(directory, spec)
        if not (stored and members) or (members == 1 and log_fits):
            return []
        changes = scale_changes(decode_record(stored).schemas[0], schema_of(spec))
        return [f"{change.text}: {change.remedy}" for change in changes if change.breaks(members)]

    def needs_new_cluster(self, spec: ProgramSpec) -> bool:
        """Return whether a lone member has a Raft log but no strong cell, or the reverse.

        Raises SomaError if its tables lack some writes of that log.
        """
        if self.member or not self.has_cluster:
            return False
        with closed_directory(self._file.parent) as directory:
            if _log_fits(directory, spec):
                return False
            reject_unapplied_log(directory.connection, self._file.parent)
        return True

    def forget_cluster(self) -> None:
        """Delete the cluster metadata and keep the data.

        A founder that never had peers can then join another cluster as a new node, with its own ids
        and histories.
        """
        if not self._file.exists():
            return
        if self.has_cluster:
            with closing(Database(self._file.parent)) as database:
                store_counters(database)
        connection = self._open()
        try:
            with connection:
                for name, table in catalogue(connection).items():
                    if name.startswith(_SYSTEM):
                        connection.execute(f'DELETE FROM "{table}"')
        except apsw.Error as error:
            raise OSError(f"cannot write '{self._file}': {error}") from error
        finally:
            connection.close()

    def _open(self) -> apsw.Connection:
        try:
            return open_exclusively(self._file)
        except apsw.Error as error:
            raise OSError(f"cannot open '{self._file}': {error}") from error


def _log_fits(directory: ClosedDirectory, spec: ProgramSpec) -> bool:
    """Return whether the directory has a Raft log exactly if the program has strong cells."""
    return bool(directory.count(RAFT_META)) == bool(voter_count(spec))


def _count(connection: apsw.Connection, table: str) -> int:
    (row,) = connection.execute(f'SELECT count(*) FROM "{table}"')
    return int(str(row[0]))


def _own_ring_state(connection: apsw.Connection, tables: dict[str, str]) -> str | None:
    """Return the stored ring state of this node (JOINING or READY), or None if it has none."""
    if MEMBERS not in tables:
        return None
    rows = connection.execute(f"SELECT value FROM \"{tables[MEMBERS]}\" WHERE key = '#me'")
    record = next(rows, None)
    return None if record is None else str(json.loads(str(record[0]))[_RING])
