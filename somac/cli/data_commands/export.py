"""`soma export`: converts a backup, which it takes first if need be, to a common format."""

import os
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import tzinfo
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from somart.core.backends.backup_file import BackupError, verify
from somart.core.base.log_escaping import printable
from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.model.time_zones import UnknownZone, zone_of
from somart.core.node.database_url import DatabaseUrl
from somart.core.node.store_choice import key_file_of
from somart.operator_commands.backup import copy_backup, reason_of
from somart.operator_commands.bus_client import MISUSE, NodeEndpoint
lazy from somart.core.txn.program import ProgramSpec
lazy from somart.postgres.database_checks import require_driver

from ...data.export.backup_lines import BackupLines
from ...data.export.backup_rows import BackupRows, Batch
from ...data.export.file_directory import exported_files
from ...data.export.source_rows import SourceRows
from ...data.export.source_sqlite import fill_sqlite
from ...data.export.sqlite_file import replace_tables, write_sqlite
from ...data.export.tables import Tables
from ...data.export.text_files import write_csv, write_json_lines
from ...data.import_files import usual_directory
from ...data.source_record import SourceRecord
from ...data.sql.snapshot import is_postgres, is_sqlite
from ...data.table_cells import sql_cell, text_cell, workbook_cell
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stderr, print_stdout, progress
from .data_copy import copy_data, migrated_backup
lazy from ...data.export.postgres_tables import write_postgres
lazy from ...data.export.source_postgres import fill_postgres
lazy from ...data.export.workbook_file import write_workbook
lazy from ..pipeline.compile_pipeline import compile_in_memory, read_runnable

_SUFFIXES = {
    ".sqlite": "sqlite",
    ".sqlite3": "sqlite",
    ".db": "sqlite",
    ".jsonl": "jsonl",
    ".xlsx": "xlsx",
}
_CELLS = {"sqlite": sql_cell, "csv": text_cell, "xlsx": workbook_cell}
_DATABASE = "postgresql"


class ExportOptions(NamedTuple):
    """The options of the command that have these names."""

    plain: bool = False
    replace: bool = False
    schema: str = ""
    file_dir: Path | None = None
    source_tables: Path | None = None
    timezone: str = ""


def output_of(given: str) -> DatabaseUrl | Path:
    """Return the database or the file that `--output` names. Raises ValueError."""
    return DatabaseUrl.of(given) if is_postgres(given) else Path(given)


def export_data(
    source: NodeEndpoint | DatabaseUrl | Path,
    output: DatabaseUrl | Path,
    form: str,
    key_file: Path | None,
    program: str | None,
    options: ExportOptions | None = None,
) -> int:
    """Atomically write the data of a node, a database or a backup file. Return the exit code."""
    options = options or ExportOptions()
    if options.source_tables and isinstance(output, Path):
        form = form or "sqlite"
    form = form or (_SUFFIXES.get(output.suffix, "") if isinstance(output, Path) else _DATABASE)
    if misuse := _misuse(output, form, options):
        print_error(misuse)
        return MISUSE
    if isinstance(output, Path) and (obstacle := _obstacle(output, form, options)):
        print_error(obstacle)
        return 1
    counts, key = Counter[str](), key_file_of(key_file)
    try:
        if not isinstance(output, Path):
            require_driver()
        beside = output.parent if isinstance(output, Path) else None
        with TemporaryDirectory(prefix=".soma-export-", dir=beside) as work:
            backup = source if isinstance(source, Path) else Path(work, "backup")
            if not isinstance(source, Path):
                with backup.open("wb") as file:
                    if code := copy_backup(source, file.fileno(), key_file):
                        return code
            write = partial(_write, output, form, options, Path(work, "export"), counts)
            if code := with_deep_stack(
                lambda: _convert(backup, Path(work), write, key, program, counts, backup is source)
            ):
                return code
    except (BackupError, SomaError, OSError) as error:
        print_error(f"nothing exported: {reason_of(error)}")
        return 1
    print_stdout(f"exported {counts.total()} rows of {len(counts)} tables: {output}")
    return 0


def _misuse(output: DatabaseUrl | Path, form: str, options: ExportOptions) -> str:
    """Return why the options contradict each other, or ""."""
    if options.source_tables and (
        options.replace or options.schema or form in ("csv", "jsonl", "xlsx")
    ):
        return "--source-tables fills a database's own tables, without --replace or --schema"
    if options.timezone and not options.source_tables:
        return "--timezone needs --source-tables"
    if options.file_dir and options.file_dir.is_file():
        return "--file-dir must be a directory"
    if not isinstance(output, Path):
        if output.further:
            return "the output is one database"
        return "" if form == _DATABASE else "--format is for files, and the output is a database"
    if form not in (*_CELLS, "jsonl"):
        return "name the output *.sqlite, *.jsonl or *.xlsx, or pass --format sqlite, jsonl or csv"
    if options.schema:
        return "--schema needs a PostgreSQL URL as the output"
    if options.replace and form != "sqlite":
        return "--replace needs an SQLite file or a PostgreSQL URL as the output"
    return "JSON Lines has no --plain form" if options.plain and form == "jsonl" else ""


def _obstacle(output: Path, form: str, options: ExportOptions) -> str:
    """Return why a file cannot be written, or ""."""
    if options.source_tables:
        return "" if is_sqlite(output) else f"'{output}' is no SQLite file with the source's schema"
    if output.exists() and not options.replace:
        remedy = "pass --replace, remove it" if form == "sqlite" else "remove it"
        return f"'{output}' exists: {remedy}, or choose another name"
    return "" if output.parent.is_dir() else f"directory '{output.parent}' does not exist"


def _warn(warning: str) -> None:
    print_stderr(f"warning: {warning}")


def _write(
    output: DatabaseUrl | Path,
    form: str,
    options: ExportOptions,
    draft: Path,
    counts: Counter[str],
    decoder: BackupRows,
    batches: Callable[[], Iterator[Batch]],
) -> None:
    """Write the rows and their files."""
    directory, files = options.file_dir, 0
    is_report_copy = options.plain and options.replace
    if directory is None and isinstance(output, Path) and not is_report_copy:
        directory = usual_directory(output, form == "csv")
    with ExitStack() as stack:
        if directory is not None and decoder.has_files:
            files = stack.enter_context(exported_files(directory, decoder, batches(), _warn))
        if options.source_tables:
            record, zone = SourceRecord.read(options.source_tables), _zone(options.timezone)
            _fill_source(output, rows := SourceRows(record, decoder, batches(), zone, _warn))
            for name in rows.unwritten:
                del counts[name]
        else:
            _write_tables(output, form, options, draft, decoder, batches)
    if files:
        print_stdout(f"exported {files} {'file' if files == 1 else 'files'}: {directory}")
    if directory is None and decoder.with_files:
        names = ", ".join(sorted(decoder.with_files))
        _warn(f"without --file-dir, streamed files have only their size and SHA-256: {names}")


def _zone(name: str) -> tzinfo | None:
    try:
        return zone_of(name) if name else None
    except UnknownZone:
        raise SomaError("--timezone is a name such as UTC or Europe/Paris") from None


def _fill_source(output: DatabaseUrl | Path, rows: SourceRows) -> None:
    if isinstance(output, Path):
        fill_sqlite(output, rows)
    else:
        fill_postgres(output, rows)


def _write_tables(
    output: DatabaseUrl | Path,
    form: str,
    options: ExportOptions,
    draft: Path,
    decoder: BackupRows,
    batches: Callable[[], Iterator[Batch]],
) -> None:
    """Write the output. A file is complete as `draft` before anything appears there."""

    def tables() -> Tables:
        defined = Tables(decoder, batches, None if options.plain else _CELLS.get(form))
        if defined.is_plain and form not in ("csv", "xlsx"):
            for note in defined.notes:
                print_stdout(printable(note))
        return defined

    if not isinstance(output, Path):
        write_postgres(output, options.schema, tables(), _warn)
        return
    if form == "jsonl":
        write_json_lines(draft, decoder, batches())
    elif form == "csv":
        write_csv(draft, tables())
    elif form == "xlsx":
        write_workbook(draft, tables())
    else:
        write_sqlite(draft, written := tables(), _warn)
        if options.replace and output.exists():
            replace_tables(output, draft, written)
            return
    draft.chmod(0o700 if draft.is_dir() else 0o600)
    os.rename(draft, output)


def _convert(
    backup: Path,
    work: Path,
    write: Callable[[BackupRows, Callable[[], Iterator[Batch]]], None],
    key: Path | None,
    program: str | None,
    counts: Counter[str],
    may_be_older: bool,
) -> int:
    """Pass the rows of a backup to `write`, and put the number of each table's into `counts`.

    A backup that `may_be_older` than the program is migrated first.
    """

    def batches() -> Iterator[Batch]:
        counts.clear()
        for batch in decoder.decode(copy):
            counts[batch.table] += batch.size
            yield batch

    with ExitStack() as stack:
        file = stack.enter_context(backup.open("rb"))
        summary = verify(backup)
        decoder = BackupRows(BackupLines(file), key)
        copy = None
        is_needed = may_be_older or decoder.unfinished
        spec = compiled_program(program) if program and is_needed else None
        if spec and may_be_older and (decoder.unfinished or not decoder.ran_last(spec)):
            file = stack.enter_context(migrated_backup(backup, spec, work, key).open("rb"))
            decoder = BackupRows(BackupLines(file), key)
        elif unfinished := decoder.unfinished:
            if spec is None:
                remedy = "pass --program FILE.cell to convert its rows"
                raise SomaError(f"{unfinished} has not finished: {remedy}")
            if not decoder.ran_last(spec):
                raise SomaError(f"'{program}' is not the version that last started on this data")
            engine = copy_data(backup, spec, work, key).open()
            copy = stack.enter_context((spec.app_class or App)(spec, engine))
        with progress("exporting"):
            write(decoder, batches)
    if decoder.sealed:
        names = ", ".join(sorted(decoder.sealed))
        print_stderr(f"warning: without --key-file, encrypted slots have only their keys: {names}")
    if summary.lacks_strong:
        print_stderr("warning: the export lacks all strong memory, which is in etcd")
    if summary.stale:
        print_stderr("warning: the node had no quorum, so the latest writes may be missing")
    return 0


def compiled_program(program: str) -> ProgramSpec:
    """Compile a source file. Raises SomaError, after printing its errors."""
    unit = read_runnable(program)
    if unit is None:
        raise SomaError(f"'{program}' does not compile")
    return compile_in_memory(unit)
