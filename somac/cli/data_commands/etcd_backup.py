"""`soma backup-etcd`: writes a backup of a stopped service whose strong memory is in etcd.

It copies the first node's data directory, merges the replicated rows of the other nodes into the
copy, and takes a snapshot of that. The rows in etcd take the place of its strong tables.
"""

import os
from collections.abc import Collection, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

from somart.core.backends.backup_file import BackupError, verify
from somart.core.backends.placement import COMMITS, SCHEMA, placements_of, strong_tables_of
from somart.core.backends.sqlite.closed_directory import closed_directory
from somart.core.backends.sqlite.database import DATABASE, Database
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.backends.sqlite.member_directory import other_members
from somart.core.backends.sqlite.staging_tables import GONE
from somart.core.base.atomic_files import private_opener, sync_folder
from somart.core.base.system import sync_file
from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.http.access.idempotency import IdempotencyStore
from somart.core.node.single_node import ID_FILE
from somart.operator_commands.backup import reason_of
from somart.standalone.backup import BackupSnapshot
lazy from somart.core.txn.program import ProgramSpec

from ...load import load
from ...manifest import load_manifest
from ..base.terminal import print_error, print_stderr, print_stdout, report_diagnostics
from ..pipeline.compile_pipeline import CompilationUnit, compile_in_memory, runnable
from .data_copy import KEY
from .etcd_reader import EtcdContents, read_etcd
from .replica_merge import added_table, merge_replicas, tables_with_rows, with_histories


def back_up_etcd(program: str, directories: Sequence[Path], output: Path) -> int:
    """Atomically write the backup, and change none of its sources. Return the exit code."""
    if (unit := _runnable(program)) is None:
        return 1
    spec = compile_in_memory(unit)
    try:
        contents = read_etcd(unit.manifest.path, spec.manifest.name or spec.name)
        _check_contents(spec, contents)
        with TemporaryDirectory(prefix=".soma-backup-", dir=output.parent) as work:
            copies = [Path(work, str(number)) for number in range(len(directories))]
            _copy_directories(spec, directories, copies)
            _combine(spec, contents, directories, copies)
            draft = Path(work, "backup")
            _write(spec, contents, copies[0], directories[0] / KEY, draft)
            summary = verify(draft)
            os.replace(draft, output)
        sync_folder(output.parent)
    except (BackupError, SomaError, OSError) as error:
        print_error(f"no backup written: {reason_of(error)}")
        return 1
    print_stdout(f"backup of '{summary.program}' at revision {summary.revision} of etcd")
    print_stdout(f"{summary.rows} rows, {output.stat().st_size} bytes: {output}")
    if summary.sealed:
        print_stdout(f"its encrypted slots need the key {directories[0] / KEY}")
    return 0


def _runnable(program: str) -> CompilationUnit | None:
    """Load a program whose manifest may select etcd. Print its other errors, and return None."""
    loaded = load(program)
    manifest, diagnostics = load_manifest(program)
    others = [diagnostic for diagnostic in diagnostics if diagnostic.unknown_name != "etcd"]
    if report_diagnostics((*loaded.diagnostics, *others)) or loaded.program is None:
        return None
    return runnable(CompilationUnit(Path(program), loaded.program, manifest))


def _check_contents(spec: ProgramSpec, contents: EtcdContents) -> None:
    """Raise SomaError unless these are the keys of this program, and its nodes have stopped."""
    strong = strong_tables_of(spec)
    of_cells = {name for name in contents.tables if not name.startswith("#")}
    is_of_another = bool(of_cells) and of_cells.isdisjoint(strong)
    if is_of_another or not (contents.tables or contents.ids):
        raise SomaError(
            f"etcd has no data of this program under '{contents.prefix}': check `etcd_prefix` and "
            "`endpoints` under [cluster] in soma.toml, and SOMA_ETCD_ENDPOINTS"
        )
    if contents.live_nodes:
        raise SomaError(
            f"nodes are still running ({', '.join(contents.live_nodes)}), and their next writes "
            "would be lost: stop them, and retry when their leases have ended, within 5 s"
        )


def _copy_directories(spec: ProgramSpec, sources: Sequence[Path], copies: Sequence[Path]) -> None:
    """Copy the databases. Raises SomaError if they may lack an acknowledged write."""
    given, members = set(), set[str]()
    for source, copy in zip(sources, copies, strict=True):
        if not (source / DATABASE).exists():
            raise SomaError(f"'{source}' is not a data directory: it has no {DATABASE}")
        with closed_directory(source) as directory:
            if directory.count("#intent"):
                raise SomaError(
                    f"the node of '{source}' has an unfinished commit: start it with its previous "
                    "version of Soma, wait until it is ready, and stop it"
                )
            members.update(other_members(directory.connection, directory.names))
            copy.mkdir()
            directory.connection.execute("VACUUM INTO ?", (str(copy / DATABASE),))
        if (source / ID_FILE).exists():
            given.add((source / ID_FILE).read_text("utf-8").strip())
    if placements_of(spec) and (missing := sorted(members - given)):
        raise SomaError(
            f"the data directories of {', '.join(missing)} are missing, and may have the only copy "
            "of some rows: pass each with --data. If one is lost, run `soma cluster remove` for it "
            "on the previous version of Soma"
        )


def _combine(
    spec: ProgramSpec, contents: EtcdContents, sources: Sequence[Path], copies: Sequence[Path]
) -> None:
    """Leave in the first copy all rows that are not strong, and name those that are left out."""
    strong = with_histories({*strong_tables_of(spec), *contents.tables})
    replicated = placements_of(spec).keys()
    with ExitStack() as stack:
        databases = [
            stack.enter_context(closing(Database(copy, source / KEY)))
            for source, copy in zip(sources, copies, strict=True)
        ]
        merge_replicas(databases, replicated)
        for source, database in zip(sources[1:], databases[1:], strict=True):
            if own := sorted(set(tables_with_rows(database)) - strong - replicated):
                print_stderr(
                    f"warning: the backup lacks the rows that only '{source}' has, in "
                    f"{', '.join(own)}: for a backup with those, pass that directory first"
                )
    _retire_tables(copies[0], sources[0], strong)


def _retire_tables(copy: Path, source: Path, strong: Collection[str]) -> None:
    """Remove the cluster's own tables, and the strong ones of the time before etcd."""
    with closed_directory(copy) as directory:
        outdated = [name for name in directory.names if name in strong]
        if with_rows := [name for name in outdated if name != SCHEMA and directory.count(name)]:
            print_stderr(
                f"warning: the backup lacks the rows of {', '.join(with_rows)} in '{source}': a "
                "node on etcd did not read them"
            )
        system = [name for name in directory.names if name.startswith(("#cluster.", "#raft."))]
        retire = "UPDATE soma_tables SET name = ? || tbl WHERE name = ?"
        directory.connection.executemany(retire, [(GONE, name) for name in outdated + system])


def _write(spec: ProgramSpec, contents: EtcdContents, copy: Path, key: Path, file: Path) -> None:
    engine = StandaloneEngine(copy, key_file=key if key.exists() else None)
    IdempotencyStore(spec, engine)  # declares the tables of the stored responses
    with (spec.app_class or App)(spec, engine):
        snapshot = BackupSnapshot(spec, engine, revision=contents.revision)
        parts = {part.table.name: part for part in snapshot.parts}
        for name, rows in contents.tables.items():
            if name != COMMITS:  # it describes only the intents of the nodes
                parts[name] = added_table(name, rows, engine)
        snapshot.parts = [parts[name] for name in sorted(parts)]
        snapshot.ids, snapshot.ticks = contents.ids, contents.ticks
        with open(file, "wb", opener=private_opener) as backup:
            backup.writelines(snapshot.chunks())
            backup.flush()
            sync_file(backup.fileno())
