"""Writes an export as a workbook, with a sheet for each table."""

from decimal import Decimal
from pathlib import Path

from somart.workbook_writer.workbook import Workbook

from ..export_record import RECORD_TABLE
from ..table_cells import text_cell
from .tables import Tables

_TYPED = (bool, int, float, Decimal)


def write_workbook(path: Path, tables: Tables) -> None:
    """Write the tables. Unless they are plain, a hidden sheet has the record and their names."""
    with path.open("wb") as file, Workbook(file, str(path.parent)) as book:
        sheets = {x: book.add_sheet(x.name, [column.name for column in x.columns]) for x in tables}
        if not tables.is_plain:
            record = book.add_sheet(RECORD_TABLE, [tables.record], is_hidden=bool(sheets))
            record.append([f"{sheet.name}:{table.name}"] for table, sheet in sheets.items())
        for table, columns in tables.rows():
            cells = ([x if type(x) in _TYPED else text_cell(x) for x in xs] for xs in columns)
            sheets[table].append(zip(*cells, strict=True))
        book.finish()
