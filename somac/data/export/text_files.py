"""Writes an export as JSON Lines or CSV."""

import re
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from pathlib import Path

from somart.core.model.stored_types import ANY
from somart.core.std.csv.csv_writer import column_cells, escape_formula, escape_text
from somart.core.values import Value, text
from somart.core.values.json_codec import json_bytes, to_json

from ..export_record import CSV_RECORD
from ..sql.catalog import quoted
from ..table_cells import EXACT, text_cell
from .backup_rows import BackupRows, Batch
from .columns import Column
from .exact_values import exact_json
from .tables import Table, Tables

_NEEDS_QUOTES = re.compile(r'[",;|\t\r\n]|\A\s|\s\Z|\A(?:\\\.)?\Z')
"""As in PostgreSQL, only `()` is empty without quotes, and a bare `\\.` would end the data."""


def write_json_lines(path: Path, backup: BackupRows, batches: Iterable[Batch]) -> None:
    """Write the export's record, and one object per row."""
    row_types = {table.name: table.row or ANY for table in backup.tables}
    with path.open("wb") as file:
        file.write(f"{backup.record}\n".encode())
        for batch in batches:
            exact = exact_json(backup.codecs, row_types[batch.table], batch)
            columns = {"table": [batch.table] * batch.size, **batch.columns}
            if batch.values:
                columns["value"] = batch.values
            for at, cells in enumerate(zip(*columns.values(), strict=True)):
                line = dict(zip(columns, cells, strict=True))
                if exact and exact[at]:  # only such a value can have a lone surrogate
                    encoded = to_json(line | {EXACT: exact[at]}).encode(errors="backslashreplace")
                else:
                    encoded = json_bytes(line)
                file.write(encoded + b"\n")


def write_csv(path: Path, tables: Tables) -> None:
    """Write a directory with a file for each table."""
    path.mkdir(mode=0o700)
    if not tables.is_plain:
        (path / CSV_RECORD).write_text(f"{tables.record}\n", "utf-8")

    def append(table: Table, lines: str) -> None:
        with (path / f"{table.name}.csv").open("ab") as file:
            file.write(lines.encode(errors="replace"))

    for table in tables:
        names = (x.name if tables.is_plain else escape_text(x.name) for x in table.columns)
        append(table, _lines([[_field(name)] for name in names]))
    for table, cells in tables.rows():
        append(table, (plain_csv if tables.is_plain else _marked_csv)(table, cells))


def plain_csv(table: Table, cells: Sequence[Sequence[Value]]) -> str:
    """Return rows as PostgreSQL's `COPY` reads them."""
    return _lines(map(_plain_fields, table.columns, cells))


def _marked_csv(table: Table, cells: Sequence[Sequence[Value]]) -> str:
    """Return rows in which text that a spreadsheet would change has an apostrophe."""
    is_slot = table.layout.declared.row is not None
    keys = table.layout.keys.values() if is_slot else ()
    times = (column.is_time and column not in keys for column in table.columns)
    return _lines(map(_marked_fields, times, cells))


def _lines(columns: Iterable[Sequence[str]]) -> str:
    return "\r\n".join(map(",".join, zip(*columns, strict=True))) + "\r\n"


def _field(cell: str) -> str:
    return quoted(cell) if _NEEDS_QUOTES.search(cell) else cell


def json_text(value: Value) -> str:
    return json_bytes(value).decode()


def _marked_fields(is_time: bool, values: Sequence[Value]) -> list[str]:
    escape = escape_formula if is_time else escape_text

    def marked(value: Value) -> str:
        if isinstance(value, int | float | Decimal):
            return text(value)
        if type(value) in (list, dict):
            return _field(json_text(value))
        return "" if value is None else _field(escape(text_cell(value) or ""))

    return column_cells(marked, values)


def _plain_fields(column: Column, values: Sequence[Value]) -> list[str]:
    write = literal_writer(column)
    return column_cells(lambda value: "" if value is None else _field(write(value)), values)


def literal_writer(column: Column) -> Callable[[Value], str]:
    """Return the function that writes a column's values as PostgreSQL reads them."""
    if column.scalar:
        return scalar_literal
    return array_literal if column.items else json_text


def scalar_literal(value: Value) -> str:
    if type(value) is bytes:
        return rf"\x{value.hex()}"
    return repr(value) if type(value) is float else text(value)


def array_literal(items: Sequence[Value]) -> str:
    def element(item: Value) -> str:
        escaped = scalar_literal(item).replace("\\", "\\\\").replace('"', '\\"')
        return "NULL" if item is None else f'"{escaped}"'

    return "{" + ",".join(map(element, items)) + "}"
