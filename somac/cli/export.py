"""`soma export`: converts a backup, which it takes first if need be, to a common format."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from somart.backends.export_rows import BackupRows, ExportRow
from somart.cluster.backup import BackupError, BackupReader, verify
from somart.errors import SomaError
from somart.node.options import key_file_of

from .backup import copy_backup, reason_of
from .bus_client import MISUSE, NodeEndpoint
from .export_formats import WRITERS
from .terminal import print_error, print_stderr, print_stdout, progress

if TYPE_CHECKING:
    from somart.backends.postgres.url import DatabaseUrl

_SUFFIXES = {".sqlite": "sqlite", ".sqlite3": "sqlite", ".db": "sqlite", ".jsonl": "jsonl"}


def export_data(
    source: NodeEndpoint | DatabaseUrl | Path, output: Path, form: str, key_file: Path | None
) -> int:
    """Atomically write the data of a node, a database or a backup file. Return the exit code."""
    form = form or _SUFFIXES.get(output.suffix, "")
    if form not in WRITERS:
        print_error("name the output *.sqlite or *.jsonl, or pass --format sqlite, jsonl or csv")
        return MISUSE
    if output.exists():
        print_error(f"'{output}' exists: remove it, or choose another name")
        return 1
    try:
        with TemporaryDirectory(prefix=".soma-export-", dir=output.parent) as work:
            backup = source if isinstance(source, Path) else Path(work, "backup")
            if not isinstance(source, Path):
                with backup.open("wb") as file:
                    if code := copy_backup(source, file.fileno(), key_file):
                        return code
            result = Path(work, "export")
            counts = _convert(backup, result, form, key_file_of(key_file))
            result.chmod(0o700 if result.is_dir() else 0o600)
            os.rename(result, output)
    except (BackupError, SomaError, OSError) as error:
        print_error(f"nothing exported: {reason_of(error)}")
        return 1
    print_stdout(f"exported {counts.total()} rows of {len(counts)} tables: {output}")
    return 0


def _convert(backup: Path, result: Path, form: str, key_file: Path | None) -> Counter[str]:
    """Write `result`, and return the number of rows in each table."""
    summary, counts = verify(backup), Counter[str]()
    with backup.open("rb") as lines:
        decoder = BackupRows(BackupReader(lines, str(backup)).header, key_file)

    def rows() -> Iterator[ExportRow]:
        counts.clear()
        with backup.open("rb") as lines:
            for row in decoder.decode(BackupReader(lines, str(backup))):
                counts[row.table] += 1
                yield row

    with progress("exporting"):
        WRITERS[form](result, rows, decoder.slots)
    if decoder.sealed:
        names = ", ".join(sorted(decoder.sealed))
        print_stderr(f"warning: without --key-file, encrypted slots have only their keys: {names}")
    if summary.stale:
        print_stderr("warning: the node reached no quorum, so the latest writes may be missing")
    return counts
