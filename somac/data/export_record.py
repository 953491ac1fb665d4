"""The record of the migrations that the rows of an export have had (design/schemas.md).

    {"table": "soma_export", "format": 2, "migrations": {"Shop": 1}}

It is the first line of JSON Lines, a file beside CSV, a hidden sheet of a workbook, and a comment
on each table in SQLite.
"""

import json
import re
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

import apsw
import msgspec

from somart.core.errors import SomaError
from somart.core.std.csv.csv_records import CSVError

from .import_sheets import exported_sheets, is_workbook_file
from .sql.snapshot import connect_sqlite, is_postgres, is_sqlite

RECORD_TABLE = "soma_export"
CSV_RECORD = f"{RECORD_TABLE}.json"
FORMAT = 2
"""Format 1 has the same rows, but no record."""

_COMMENT = re.compile(rf'/\* (\{{"table": "{RECORD_TABLE}".*?) \*/')


class _Record(msgspec.Struct):
    format: int
    migrations: dict[str, int] = {}


def record_text(migrations: Mapping[str, int]) -> str:
    """Return the record for the last migration of each cell, by the cell's stored path."""
    return json.dumps({"table": RECORD_TABLE, "format": FORMAT, "migrations": migrations})


def record_of_tables(source: str) -> str:
    """Return the record of an export in SQLite, CSV or .xlsx, or "" if the source has none."""
    if not source or is_postgres(source):
        return ""
    path = Path(source)
    if path.is_dir() or path.suffix == ".csv":
        file = (path if path.is_dir() else path.parent) / CSV_RECORD
        return file.read_text("utf-8") if file.is_file() else ""
    if is_workbook_file(path):
        try:
            export = exported_sheets(path, RECORD_TABLE)
        except CSVError as error:
            raise SomaError(f"{path}: {error}") from None
        return export.record if export else ""
    if not is_sqlite(path):
        return ""
    try:
        with closing(connect_sqlite(source)) as connection:
            schema = connection.execute("select group_concat(sql) from sqlite_schema").get
    except apsw.Error as error:
        raise SomaError(f"{path}: {error}") from None
    comment = _COMMENT.search(schema or "")
    return comment[1] if comment else ""


def require_migrations(text: str, current: Mapping[str, int]) -> None:
    """Raise SomaError unless a record has the `current` migration of each cell."""
    try:
        record = msgspec.json.decode(text, type=_Record)
    except msgspec.MsgspecError as error:
        raise SomaError(f"the export's record '{RECORD_TABLE}' is damaged: {error}") from None
    if record.format != FORMAT:
        raise SomaError(f"the export has format {record.format}, which needs a newer Soma")
    if current.keys().isdisjoint(record.migrations):
        return  # the numbers of another program say nothing about these rows
    override = "To store the rows as they are, pass --skip-migrations"
    for cell, number in current.items():
        exported = record.migrations.get(cell, 0)
        if exported < number:
            raise SomaError(
                f"the export is older than migration {exported + 1} of {cell}. Import from its"
                f" backup instead, or export that with --program: both convert the rows. {override}"
            )
        if exported > number:
            raise SomaError(
                f"the export has had migration {exported} of {cell}, which the program lacks."
                f" Deploy a version that has it. {override}"
            )
