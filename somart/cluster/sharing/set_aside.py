"""Moves a member's own rows out of the tables that its program now shares.

Left in place, they would be visible on this replica only. They go to a data directory of their
own, `set-aside-N`, before the engine opens; `merge.py` then writes them in ordinary transactions.
"""

import shutil
from collections.abc import Collection, Iterator
from itertools import count
from pathlib import Path
from typing import Literal

import apsw
import msgspec

from ...core.backends.placement import SCHEMA, row_tables_of, shared_tables_of, strong_tables_of
from ...core.backends.sqlite.closed_directory import ClosedDirectory, closed_directory
from ...core.backends.sqlite.database import DATABASE
from ...core.backends.sqlite.disk_health import storage_error
from ...core.backends.sqlite.member_directory import RAFT_META
from ...core.backends.sqlite.staging_tables import GONE
from ...core.backends.version_rows import STAMPS, SYSTEM
from ...core.base.atomic_files import make_folder, make_private, sync_folder, write_atomic
from ...core.base.log_escaping import printable
from ...core.errors import SomaError
from ...core.executor.schema_tables import OWN_SCHEMA
from ...core.model.migration_spec import MIGRATIONS
from ...core.schema.coexistence import between_versions
from ...core.schema.model import KEY, Schema, decode_record, schema_of
from ...core.txn.slots.file_store import FILES
from ..strong.raft_driver import KNOWN_TABLES
lazy from ...core.txn.program import ProgramSpec

LEDGER = "set-aside.json"
_KEY_FILE = "soma.key"
_MERGE = "start once with `--join HOST:PORT --merge`"


class SetAside(msgspec.Struct):
    """The `tables` that became shared at one start, and the `folder` with their `rows`.

    `state` is "waiting" until the rows have been compared with the cluster's, then "conflicting"
    or "merging", and at last "merged". `warning` is shown for as long as the folder exists.
    `conflicts` are the tables with conflicting rows, which Soma 0.8 has not recorded.
    """

    tables: list[str]
    rows: dict[str, int]
    folder: str = ""
    state: Literal["waiting", "conflicting", "merging", "merged"] = "merged"
    warning: str = ""
    conflicts: list[str] = []


class _Stored(msgspec.Struct):
    records: list[SetAside]
    format: Literal[1] = 1


class Ledger:
    """The record of what a data directory has set aside. Raises SomaError or OSError."""

    def __init__(self, data: Path) -> None:
        self.data = data
        self._file = data / LEDGER
        try:
            content = self._file.read_bytes() if self._file.exists() else b'{"records": []}'
            self.records = msgspec.json.decode(content, type=_Stored).records
        except msgspec.MsgspecError as error:
            raise storage_error(f"cannot read '{self._file}': {error}") from error

    def save(self) -> None:
        write_atomic(self._file, msgspec.json.encode(_Stored(self.records)))

    def _with_rows(self) -> Iterator[SetAside]:
        """Yield the records whose folder an operator has not deleted."""
        folders = (record for record in self.records if record.folder)
        return (record for record in folders if (self.data / record.folder / DATABASE).exists())

    def unmerged(self) -> list[SetAside]:
        return [record for record in self._with_rows() if record.state != "merged"]

    def warnings(self) -> list[str]:
        return [record.warning for record in self._with_rows() if record.warning]

    def conflict_error(self, record: SetAside) -> SomaError:
        """Return the error of a node that would serve the cluster's rows in place of its own."""
        tables = printable(", ".join(record.conflicts or record.rows))
        return storage_error(
            f"this node's own rows conflict with the cluster's in {tables}, so none was merged. "
            f"They are in '{self.data / record.folder}'; to read them, serve a copy with --data. "
            f"Then {_MERGE}, which adds the other rows and keeps the cluster's where they "
            "conflict, or move that directory away to go without any of them"
        )


def set_aside_rows(spec: ProgramSpec, data: Path, despite_conflicts: bool) -> Ledger:
    """Empty the newly shared tables of a closed directory.

    Raises OSError or SomaError, also if rows may be hidden and `despite_conflicts` is false.
    """
    ledger = Ledger(data)
    shared = {*shared_tables_of(cell) for cell in spec.all_cells}
    for record in ledger.unmerged():
        if unshared := sorted(record.rows.keys() - shared):
            raise storage_error(
                f"the rows of {', '.join(unshared)} wait in '{data / record.folder}' to be shared: "
                "start the version that shares them, or move that directory away to go without them"
            )
        # The conflicting rows may be gone from the cluster by now, but not what refers to them.
        if record.state == "conflicting" and not despite_conflicts:
            raise ledger.conflict_error(record)
    if not (data / DATABASE).exists():
        return ledger
    with closed_directory(data) as directory:
        _reject_own_files(spec, directory)
        old = _own_schema(directory)
        if tables := list(_newly_shared(spec, directory, old)):
            # After a crash, the ledger may have tables that are still in place.
            known = {*record.tables for record in ledger.unmerged()}
            if unarchived := [name for name in tables if name not in known]:
                if not despite_conflicts:
                    _reject_unordered_merge(spec, directory, unarchived)
                ledger.records.append(_archive(spec, directory, old, unarchived, data))
                ledger.save()
            with directory.connection:
                retire = "UPDATE soma_tables SET name = ? || tbl WHERE name = ?"
                directory.connection.executemany(retire, [(GONE, name) for name in tables])
    return ledger


def _reject_unordered_merge(
    spec: ProgramSpec, directory: ClosedDirectory, tables: Collection[str]
) -> None:
    """Raise SomaError if rows would be merged without consensus, which cannot find conflicts."""
    rows = {*row_tables_of(cell) for cell in spec.all_cells}
    unordered = sorted(rows.intersection(tables) - strong_tables_of(spec))
    filled = [name for name in unordered if directory.has_rows(name)]
    if filled and directory.members > 1:
        raise storage_error(
            f"this node has its own rows in {', '.join(filled)}, and without `strong` consistency "
            "another node's row with the same key could replace one. Nothing was changed. Keep "
            f"them apart with `local`, or {_MERGE} if no key is on two nodes"
        )


def _reject_own_files(spec: ProgramSpec, directory: ClosedDirectory) -> None:
    """Raise SomaError if a member's streamed files would become shared, since none are merged."""
    is_unmarked = directory.string(SYSTEM + KNOWN_TABLES, FILES) is None
    is_shared = FILES in strong_tables_of(spec)
    if is_shared and is_unmarked and directory.is_member and directory.count(FILES):
        raise storage_error(
            "this member has streamed files of its own, which cannot be merged into strong memory:"
            " start the previous version, and then delete them or restore a backup of this node"
            " as a new cluster"
        )


def _own_schema(directory: ClosedDirectory) -> Schema | None:
    """Return the schema of the last program that ran on this node."""
    stored = directory.string(OWN_SCHEMA, KEY) or directory.string(SCHEMA, KEY)
    return decode_record(stored).schemas[0] if stored else None


def _newly_shared(
    spec: ProgramSpec, directory: ClosedDirectory, old: Schema | None
) -> Iterator[str]:
    """Yield the stored tables that the program shares, but that were never replicated here."""
    predates_marks = directory.count(RAFT_META) and not directory.count(SYSTEM + KNOWN_TABLES)
    if not directory.members or predates_marks:
        return  # a standalone or restored directory founds a cluster with all its rows
    # Tables can also lack a mark because a standalone process has created them.
    needs_evidence = not directory.is_member
    for cell in spec.all_cells:
        unmarked = [
            name
            for name in shared_tables_of(cell)
            if name in directory.names
            and name + STAMPS not in directory.names
            and directory.string(SYSTEM + KNOWN_TABLES, name) is None
            and not name.endswith(MIGRATIONS)  # every node has run the same migrations
        ]
        own = [name for name in row_tables_of(cell) if name in unmarked]
        if any(not needs_evidence or _was_local(old, name) for name in own):
            yield from unmarked


def _was_local(old: Schema | None, table: str) -> bool:
    """Return whether the previous schema shows that `table` was not shared."""
    if old is None or table not in old.tables:
        return False
    declared = (old.declarations or {}).get(table)
    is_local = declared is not None and "local" in declared.properties
    return is_local or old.tables[table].cell not in old.scales


def _archive(
    spec: ProgramSpec, directory: ClosedDirectory, old: Schema | None, tables: list[str], data: Path
) -> SetAside:
    """Copy the tables to a new folder, unless they are empty."""
    rows = {name: size for name in tables if (size := directory.count(name))}
    if not rows:
        return SetAside(tables, rows)
    if old is not None:
        _reject_other_changes(old, schema_of(spec), rows)
    folder = next(path for at in count(1) if not (path := data / f"set-aside-{at}").exists())
    try:
        make_folder(folder)
        if (data / _KEY_FILE).exists():
            write_atomic(folder / _KEY_FILE, (data / _KEY_FILE).read_bytes())
        schema = OWN_SCHEMA if directory.count(OWN_SCHEMA) else SCHEMA
        sources = {name: name for name in tables} | {SCHEMA: schema}
        _copy_tables(directory, sources, folder / DATABASE)
        make_private(folder / DATABASE)
        sync_folder(folder)
    except (OSError, apsw.Error) as error:
        shutil.rmtree(folder, ignore_errors=True)
        raise storage_error(f"cannot copy this node's rows to '{folder}': {error}") from error
    return SetAside(tables, rows, folder.name, "waiting")


def _reject_other_changes(old: Schema, new: Schema, tables: Collection[str]) -> None:
    """Raise SomaError if the rows need a check or a conversion, which would not see them."""
    changes = [
        difference.text
        for difference in between_versions(old, new)
        if difference.table in tables and not difference.is_legacy
    ]
    changes += [f"'{name}' is migrated" for name in tables if name in new.migrated(old.migrations)]
    if changes:
        raise storage_error(
            f"this version shares rows that each node had for itself, and {changes[0]}: deploy "
            "the two changes one after the other"
        )


def _copy_tables(directory: ClosedDirectory, sources: dict[str, str], file: Path) -> None:
    """Write a database whose tables have the stored rows of their `sources`. Raises apsw.Error."""
    read = directory.connection.execute
    copy = apsw.Connection(str(file))
    present = {
        name: directory.names[source]
        for name, source in sources.items()
        if source in directory.names
    }
    try:
        with copy:
            for table in ("soma_meta", "soma_tables", *present.values()):
                copy.execute(read("SELECT sql FROM sqlite_master WHERE name = ?", (table,)).get)
            meta = read("SELECT key, value FROM soma_meta WHERE key IN ('schema', 'proof')")
            copy.executemany("INSERT INTO soma_meta VALUES (?, ?)", meta)
            copy.executemany("INSERT INTO soma_tables VALUES (?, ?)", present.items())
            for table in present.values():
                rows = read(
                    f'SELECT key, value, type, written, expires FROM "{table}" ORDER BY key'
                )
                copy.executemany(f'INSERT INTO "{table}" VALUES (?, ?, ?, ?, ?)', rows)
    finally:
        copy.close()
