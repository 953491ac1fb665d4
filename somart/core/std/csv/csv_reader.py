"""Read CSV into rows: Maps keyed by the column names. Data that would be lost is an error."""

import math
import re
from collections import Counter
from collections.abc import Container
from decimal import Decimal
from operator import itemgetter

from ...errors import invalid_value
from ...txn.preempt import paced
from ...validation.form_file_messages import CUT_OFF, REPEATED_COLUMN, SURPLUS_CELLS, at_line
from ...values.numbers import parse_int
from ...values.string_format import excerpt
from ...values.value_types import Value
from .cell_readings import amount_readings
from .csv_records import CSVError, Record
from .csv_sheet import CSVOptions, FileRows, Sheet
from .csv_writer import MAX_EMPTY_CELLS, unescape_formula
from .workbook_cells import FaultyCell, StoredCell

TITLE_HINT = "delete any title rows above the column names"

_LONGEST_NUMBER = 64
_INTEGER = re.compile(r"0|-?[1-9][0-9]*+")
_DECIMAL = re.compile(
    r"-?(?:0|[1-9][0-9]*+)(?:\.([0-9]++)|\.[0-9]++[eE][+-]?\d{1,3}|[eE][+-]\d{1,3})"
)
"""Postcodes, phone numbers, the part number `12e4` and the name `Nan` are not numbers."""
_UNMARKED_AMOUNT = re.compile(r"[+-]?(?!0[0-9])[0-9][0-9.,' \xa0\u202f]*+")
"""Without a row type, `0123`, `$5` and `(5)` remain Strings."""


def read_rows(file: FileRows, options: CSVOptions) -> list[Value]:
    """Return the rows of a file. Raises CSVError."""
    if options.date_format is not None or options.timezone is not None:
        option = "timezone" if options.date_format is None else "date_format"
        raise invalid_value(f"{option} needs a row type, which says what the dates are")
    sheet, records = read_records(file, options)
    header = sheet.header
    if sheet.is_empty:
        return []
    for record in paced(records):
        if problem := row_problem(record, header):
            raise CSVError(record.line, problem[0], [at_line(record.line, problem[1])])
        if not sheet.separator:
            _require_values(record, header)
    names = [unescape_formula(name) for name in header.fields]
    columns = _named_columns(names, [record.fields for record in paced(records)], header.line)
    convert = _column_values if sheet.separator else _stored_values
    values = [convert(name, column, options) for name, column in columns.items()]
    rows = paced(zip(*values, strict=True))
    if not options.header:
        return [list(row) for row in rows]
    return [dict(zip(columns, row, strict=True)) for row in rows]


def read_records(
    file: FileRows, options: CSVOptions, expected: Container[str] = ()
) -> tuple[Sheet, list[Record]]:
    """Return a sheet and its records. Raises CSVError.

    Each record has as many fields as the header, unless it has data beyond those.
    """
    sheet = Sheet(file, options, expected)
    table, width = list(sheet.records), len(sheet.header.fields)
    if table and table[-1].is_unended and any(sheet.header.fields[len(table[-1].fields) :]):
        reason = (
            f"the file ends after {len(table[-1].fields)} of {width} fields, so it may be cut off."
            " If it is complete, end it with a line break"
        )
        raise CSVError(table[-1].line, reason, [at_line(table[-1].line, CUT_OFF)])
    padding = 0
    for record in paced(table):
        fields = record.fields
        if len(fields) < width:
            padding += width - len(fields)
            if padding > MAX_EMPTY_CELLS:
                raise CSVError(record.line, f"more than {MAX_EMPTY_CELLS:,} fields are missing")
            fields += [""] * (width - len(fields))
        elif len(fields) > width and not any(fields[width:]):
            del fields[width:]
    return sheet, table


def row_problem(record: Record, header: Record) -> tuple[str, str] | None:
    """Return why a record of `read_records` is no row, for a developer and for a form."""
    width = len(header.fields)
    if doubt := record.doubt:
        choices = " or ".join(f'"{choice}"' for choice in doubt.choices)
        remedy = f"Delete the row, or pass {doubt.option}: {choices}"
        return f"{doubt.reason}. {remedy}", doubt.sentence
    if len(record.fields) <= width:
        return None
    lost = excerpt(next(filter(None, record.fields[width:])))
    expected = f"line {header.line} names {width}" if header.row else f"a row has {width}"
    reason = (
        f"{len(record.fields)} fields, but {expected}, so {lost} would be lost. "
        f"Quote fields that contain the separator, and {TITLE_HINT}"
    )
    return reason, SURPLUS_CELLS


def _require_values(record: Record, header: Record) -> None:
    for name, cell in zip(header.fields, record.fields, strict=True):
        if type(cell) is FaultyCell:
            sentence = at_line(record.line, cell, name)
            raise CSVError(record.line, f"column {excerpt(str(name))}: {cell}", [sentence])


def _named_columns(names: list[str], table: list[list[str]], line: int) -> dict[str, list[str]]:
    """Return the columns by name. One may be unnamed; unnamed ones without data are dropped."""
    for name, count in Counter(filter(None, names)).items():
        if count > 1:
            reason = f"{count} columns have the name {excerpt(name)}; rename them"
            raise CSVError(line, reason, [at_line(line, REPEATED_COLUMN, name)])
    columns: dict[str, list[str]] = {}
    unnamed_has_data = bool(names[0]) and not any(names[1:])  # then any data there means a title
    for number, name in enumerate(names if table else (), 1):
        column = list(map(itemgetter(number - 1), paced(table)))
        if name:
            columns[name] = column
        elif any(column):
            if unnamed_has_data:
                raise CSVError(line, f"column {number} has data but no name; {TITLE_HINT}")
            columns[name], unnamed_has_data = column, True
    return columns


def _has_strings(name: str, options: CSVOptions) -> bool:
    return options.strings if isinstance(options.strings, bool) else name in options.strings


def _stored_values(name: str, column: list[str], options: CSVOptions) -> list[Value]:
    """Return the values of a workbook's column, in which text remains text."""
    if _has_strings(name, options):
        return list(map(str, paced(column)))
    return [cell.value() if isinstance(cell, StoredCell) else cell for cell in paced(column)]


def _column_values(name: str, column: list[str], options: CSVOptions) -> list[Value]:
    numbers: dict[str, int | float | None] = {}
    if not _has_strings(name, options):
        short = {field for field in paced(column) if len(field) <= _LONGEST_NUMBER}
        if options.decimal is None:
            numbers = _reversible_numbers(short)
        else:
            numbers = {field: _amount(field, options.decimal) for field in paced(short)}
    cells = "".join(column)
    unescape = unescape_formula if "'" in cells or '="' in cells else str
    return [
        unescape(field) if (number := numbers.get(field)) is None else number
        for field in paced(column)
    ]


def _reversible_numbers(fields: set[str]) -> dict[str, int | float | None]:
    """Return the numbers whose original text can be reconstructed.

    Trailing zeros can be if the whole column has the same number of decimals: the prices 1.50 and
    19.95 are numbers, but the section 1.10 next to 1.9 is not.
    """
    numbers: dict[str, int | float | None] = {}
    decimals = {}
    for field in paced(fields):
        if _INTEGER.fullmatch(field):
            numbers[field] = parse_int(field)
        elif found := _DECIMAL.fullmatch(field):
            decimals[field] = found[1] or ""
    fixed = len({len(digits) for digits in decimals.values() if digits}) == 1
    for field, digits in paced(decimals.items()):
        if fixed or digits == "0" or not digits.endswith("0"):
            numbers[field] = _exact_float(field)
    return numbers


def _amount(field: str, decimal_sign: str) -> int | float | None:
    plain = _UNMARKED_AMOUNT.fullmatch(field) and amount_readings(field).get(decimal_sign)
    if not plain:
        return _exact_float(field) if "e" in field.lower() and _DECIMAL.fullmatch(field) else None
    if field[0] == "+" and decimal_sign not in field:  # a phone number
        return None
    return _exact_float(plain) if "." in plain else parse_int(plain)


def _exact_float(digits: str) -> float | None:
    """Return the Float, unless it would lose digits."""
    x = float(digits)
    shortest = repr(x)
    exact = shortest == digits or (math.isfinite(x) and Decimal(shortest) == Decimal(digits))
    return x if exact else None
