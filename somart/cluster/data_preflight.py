"""What a data directory brings along when its node joins a cluster.

The directory is read before the engine opens it, so that a node that is refused leaves it as it
was.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING

import apsw

from ..backends.sqlite.member_directory import MEMBERS, catalogue, other_members
from ..base.timer_ticks import DUE
from ..protocols.replica.placement import placements_of, strong_tables_of
from ..protocols.wire.messages import MemberState
from .membership.member_table import JOINING

if TYPE_CHECKING:
    from ..model.program_spec import ProgramSpec

DATABASE = "soma.db"
_SYSTEM = ("#cluster.", "#raft.")
_RING = MemberState.__struct_fields__.index("ring")


class DataPreflight:
    """The contents of a closed data directory. Raises OSError when they cannot be read.
    Entries are counted only with `counted`, and not those of a member: that reads all of them."""

    def __init__(self, spec: ProgramSpec, folder: Path, counted: bool = True) -> None:
        self._file = folder / DATABASE
        self.member = False
        """The directory is that of a member of a cluster with others in it. Its data belong there,
        and nobody need be asked about them."""
        self.in_vain = False
        """The node was told to join a cluster, and no member has ever let it in."""
        self.entries: dict[str, int] = {}
        """The number of entries by shared table, those of strong cells included."""
        self.strong = False
        """Some of the entries are strong memory, which cannot be merged into that of a cluster."""
        if self._file.exists():
            self._inspect(spec, counted)

    @property
    def total(self) -> int:
        return sum(self.entries.values())

    def __str__(self) -> str:
        listed = ", ".join(f"{name}: {count}" for name, count in sorted(self.entries.items()))
        return f"{self.total} entries ({listed})"

    def _inspect(self, spec: ProgramSpec, counted: bool) -> None:
        strong = strong_tables_of(spec)
        connection = self._open()
        try:
            tables = catalogue(connection)
            self.member = bool(other_members(connection, tables))
            self.in_vain = not self.member and _is_joining(connection, tables)
            if self.member or not counted:
                return
            shared = {name for name in placements_of(spec) if not name.endswith(DUE)}
            for name in sorted((shared | strong) & tables.keys()):
                count = _count(connection, tables[name])
                if count:
                    self.entries[name] = count
                    self.strong |= name in strong
        except (apsw.BusyError, apsw.LockedError):
            return  # another process has it, as the engine is about to say
        except apsw.Error as error:
            raise OSError(f"cannot read '{self._file}': {error}") from error
        finally:
            connection.close()

    def forget_cluster(self) -> None:
        """Removes all that the directory knows of its cluster, and leaves the data. So a founder
        that has met nobody can join another cluster as a newcomer, with ids and histories of its
        own."""
        if not self._file.exists():
            return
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
        """Opens the file for this connection alone. To share it SQLite would create a second file,
        for which a full disk has no room."""
        try:
            connection = apsw.Connection(str(self._file))
            connection.execute("PRAGMA locking_mode=EXCLUSIVE")
        except apsw.Error as error:
            raise OSError(f"cannot open '{self._file}': {error}") from error
        return connection


def _count(connection: apsw.Connection, table: str) -> int:
    (row,) = connection.execute(f'SELECT count(*) FROM "{table}"')
    return int(str(row[0]))


def _is_joining(connection: apsw.Connection, tables: dict[str, str]) -> bool:
    """Whether the directory is that of a node that has yet to be given its data."""
    if MEMBERS not in tables:
        return False
    found = connection.execute(f"SELECT value FROM \"{tables[MEMBERS]}\" WHERE key = '#me'")
    record = next(found, None)
    return record is not None and json.loads(str(record[0]))[_RING] == JOINING
