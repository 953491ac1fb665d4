"""Read CSV into rows: Maps keyed by the column names. Data that would be lost is an error."""

import io
import math
import re
from collections import Counter
from collections.abc import Container
from contextlib import suppress
from decimal import Decimal
from operator import itemgetter

from ...base.text_decoding import TextDecodingError, decode_text
from ...errors import invalid_value
from ...txn.preempt import paced
from ...validation.form_file_messages import REPEATED_COLUMN, SURPLUS_CELLS, at_line
from ...values.numbers import parse_int
from ...values.string_format import excerpt
from ...values.value_types import Value
from .cell_readings import amount_readings
from .csv_records import CSVError, Record
from .csv_sheet import CSVOptions, Sheet, csv_codec
from .csv_writer import MAX_EMPTY_CELLS, unescape_formula

TITLE_HINT = "delete any title rows above the column names"

_LONGEST_NUMBER = 64
_INTEGER = re.compile(r"0|-?[1-9][0-9]*+")
_DECIMAL = re.compile(
    r"-?(?:0|[1-9][0-9]*+)(?:\.([0-9]++)|\.[0-9]++[eE][+-]?\d{1,3}|[eE][+-]\d{1,3})"
)
"""Postcodes, phone numbers, the part number `12e4` and the name `Nan` are not numbers."""
_UNMARKED_AMOUNT = re.compile(r"[+-]?(?!0[0-9])[0-9][0-9.,' \xa0\u202f]*+")
"""Without a row type, `0123`, `$5` and `(5)` remain Strings."""


def decode_csv(data: bytes, encoding: str | None = None) -> tuple[str, str]:
    """Return the content of a CSV file and the name of its encoding. Raises TextDecodingError."""
    if encoding is None and b"\0" not in data:
        with suppress(UnicodeDecodeError):
            return data.decode("utf-8-sig"), "UTF-8"
    codec = csv_codec(data, data.splitlines(True), encoding)
    try:
        content = decode_text(data, codec, keep_line_ends=True)
    except TextDecodingError as error:
        hint = 'save the file as "CSV UTF-8", or name the encoding'
        raise TextDecodingError(f"{error.reason}; {hint}", error.line) from None
    return content, codec.removesuffix("-sig").replace("utf", "UTF")


def read_rows(content: str, options: CSVOptions) -> list[Value]:
    """Return the rows of a CSV file. Raises CSVError."""
    if options.date_format is not None or options.timezone is not None:
        option = "timezone" if options.date_format is None else "date_format"
        raise invalid_value(f"{option} needs a row type, which says what the dates are")
    sheet, records = read_records(content, options)
    header = sheet.header
    if sheet.is_empty:
        return []
    for record in paced(records):
        if len(record.fields) > len(header.fields):
            raise CSVError(
                record.line, surplus_problem(record, header), [at_line(record.line, SURPLUS_CELLS)]
            )
    names = [unescape_formula(name) for name in header.fields]
    columns = _named_columns(names, [record.fields for record in paced(records)], header.line)
    values = [_column_values(name, column, options) for name, column in columns.items()]
    rows = paced(zip(*values, strict=True))
    if not options.header:
        return [list(row) for row in rows]
    return [dict(zip(columns, row, strict=True)) for row in rows]


def read_records(
    content: str, options: CSVOptions, expected: Container[str] = ()
) -> tuple[Sheet, list[Record]]:
    """Return a sheet and its records. Raises CSVError.

    Each record has as many fields as the header, unless it has data beyond those.
    """
    # A sheet is part of a cycle, which would keep this copy until the next collection.
    with io.StringIO(content, newline="") as lines:
        sheet = Sheet(lambda: lines, options, expected)  # it is read only once
        table, width = list(sheet.records), len(sheet.header.fields)
    padding = 0
    for line, fields, _, _ in paced(table):
        if len(fields) < width:
            padding += width - len(fields)
            if padding > MAX_EMPTY_CELLS:
                raise CSVError(line, f"more than {MAX_EMPTY_CELLS:,} fields are missing")
            fields += [""] * (width - len(fields))
        elif len(fields) > width and not any(fields[width:]):
            del fields[width:]
    return sheet, table


def surplus_problem(record: Record, header: Record) -> str:
    """Describe a record that has data beyond the last column."""
    width = len(header.fields)
    lost = excerpt(next(filter(None, record.fields[width:])))
    expected = f"line {header.line} names {width}" if header.row else f"a row has {width}"
    return (
        f"{len(record.fields)} fields, but {expected}, so {lost} would be lost. "
        f"Quote fields that contain the separator, and {TITLE_HINT}"
    )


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


def _column_values(name: str, column: list[str], options: CSVOptions) -> list[Value]:
    strings = options.strings
    numbers: dict[str, int | float | None] = {}
    if not (strings if isinstance(strings, bool) else name in strings):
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
