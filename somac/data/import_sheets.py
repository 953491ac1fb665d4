"""Reads what `soma import` needs to know about a whole CSV file or workbook."""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from somart.core.std.csv.cell_readings import LONGEST_CELL, amount_readings
from somart.core.std.csv.csv_records import Record
from somart.core.std.csv.csv_writer import escape_formula, unescape_formula
from somart.core.std.csv.file_rows import is_workbook
from somart.core.std.texts.strings import WHITE_SPACE
lazy from somart.workbook_reader.sheets import read_sheet, sheet_names


class ExportedSheets(NamedTuple):
    """The record of a workbook that `soma export` wrote, and the table of each sheet."""

    record: str
    tables: dict[str, str]


def is_workbook_file(path: Path) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return is_workbook(file.read(8))


def exported_sheets(path: Path, record_sheet: str) -> ExportedSheets | None:
    """Return None unless a workbook is an export. Raises CSVError."""
    with path.open("rb") as file:
        names = sheet_names(file)
        rows = read_sheet(file, record_sheet) if record_sheet in names else []
    if not rows:
        return None
    record, *pairs = (str(row.fields[0]) for row in rows)
    tables = dict(pair.partition(":")[::2] for pair in pairs)
    return ExportedSheets(record, {x: tables.get(x, x) for x in names if x != record_sheet})


def is_download(records: Iterable[Record]) -> bool:
    """Return whether `to_csv` may have written all cells, so that an apostrophe is its mark.

    A database's dump has text such as `=1`, `'007` or ` a ` as it is, and `to_csv` never does.
    """
    for record in records:
        for at, cell in enumerate(record.fields):
            if cell != cell.strip(WHITE_SPACE) and at not in record.quoted:
                return False
            if not (cell[:1].isalnum() or _is_written_form(cell)):
                return False
    return True


def _is_written_form(cell: str) -> bool:
    plain = unescape_formula(cell)
    is_literal = cell[:1] == "=" and plain != cell
    is_number = len(cell) <= LONGEST_CELL and cell[:1] == "-" and bool(amount_readings(cell))
    return is_literal or is_number or cell == escape_formula(plain)
