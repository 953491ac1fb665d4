"""Read CSV into rows: Maps keyed by the column names. Data that would be lost is an error."""

from __future__ import annotations

import math
import re
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from itertools import chain

from ...base.text_decoding import TextDecodingError, codec_of, decode_text, guess_encoding
from ...errors import invalid_value
from ...values.numbers import parse_int
from ...values.string_format import excerpt
from ...values.value_types import Value
from .csv_records import CSVError, Record, detect_separator, records
from .csv_writer import MAX_EMPTY_CELLS, unescape_formula

DECLARED_SEPARATOR = re.compile(r'sep=([^"\r\n])(?:\r\n?|\n)', re.IGNORECASE)
"""The first line of files that tell Excel their separator."""
_LINE_END = re.compile(r"\r\n?|\n")
NOT_TEXT = "the file is not text; export a spreadsheet as CSV first"
TITLE_HINT = 'if there are title rows above the column names, pass map("skip", NUMBER_OF_LINES)'

_LONGEST_NUMBER = 64
_INTEGER = re.compile(r"0|-?[1-9][0-9]*+")
_DECIMAL = re.compile(
    r"-?(?:0|[1-9][0-9]*+)(?:\.([0-9]++)|\.[0-9]++[eE][+-]?\d{1,3}|[eE][+-]\d{1,3})"
)
"""Postcodes, phone numbers, the part number `12e4` and the name `Nan` are not numbers."""
_GROUPED = {
    sign: re.compile(
        rf"[+-]?(?:0|[1-9][0-9]*+|[1-9][0-9]{{0,2}}(?>[{group} '\xa0\u202f][0-9]{{3}})++)"
        rf"(?:[{sign}][0-9]++)?"
    )
    for sign, group in (".,", ",.")
}
_PLAIN = {sign: str.maketrans(sign, ".", f"+{group} '\xa0\u202f") for sign, group in (".,", ",.")}


class BinaryData(TextDecodingError):
    """The file is not text in any encoding."""


@dataclass(frozen=True, slots=True)
class CSVOptions:
    separator: str | None = None
    encoding: str | None = None
    decimal: str | None = None
    """The decimal sign. If it is set, all amounts become numbers, even those with digit grouping.
    """
    date_format: str | dict[str, str] | None = None
    """The strptime format of the cells that a row type declares as dates or times, or by field."""
    timezone: str | None = None
    """The zone of the times that have no offset."""
    skip: int = 0
    """Lines above the column names."""
    strings: bool | frozenset[str] = False
    """The columns that are never converted to numbers; True for all."""
    header: bool | list[str] = True
    """Whether the first line names the columns, or the names for a text without such a line."""


def decode_csv(data: bytes, encoding: str | None = None) -> str:
    """Return the text of a CSV file, in any encoding if none is named. Raises TextDecodingError."""
    if encoding is not None or codec_of(data) != "utf-8":
        return decode_text(data, encoding, keep_line_ends=True)
    if b"\0" in data:
        line = data.count(b"\n", 0, data.index(b"\0")) + 1
        raise BinaryData(NOT_TEXT, line)
    with suppress(UnicodeDecodeError):
        return data.decode()
    try:
        return decode_text(data, guess_encoding(data.splitlines(True)), keep_line_ends=True)
    except TextDecodingError as error:
        hint = 'repair it, or name the encoding, as in { encoding: "windows-1250" }'
        raise TextDecodingError(f"{error.reason}; {hint}", error.line) from None


def read_rows(content: str, options: CSVOptions) -> list[Value]:
    """Return the rows of CSV text. Raises CSVError."""
    if options.date_format is not None or options.timezone is not None:
        option = "timezone" if options.date_format is None else "date_format"
        raise invalid_value(f"{option} needs a row type, which says what the dates are")
    header, found, _ = read_records(content, options)
    if header is None:
        return []
    names = [unescape_formula(name) for name in header.fields]
    columns = _named_columns(names, [record.fields for record in found], header.line)
    values = [_column_values(name, column, options) for name, column in columns.items()]
    if not options.header:
        return [list(row) for row in zip(*values, strict=True)]
    return [dict(zip(columns, row, strict=True)) for row in zip(*values, strict=True)]


def read_records(content: str, options: CSVOptions) -> tuple[Record | None, list[Record], str]:
    """Return the header, the records with as many fields, and the separator. Raises CSVError."""
    content, line, separator = content.removeprefix("\ufeff"), 1, options.separator
    if declared := DECLARED_SEPARATOR.match(content):
        content, line, separator = content[declared.end() :], 2, separator or declared[1]
    if options.skip:
        *skipped, content = _LINE_END.split(content, min(options.skip, len(content) + 1))
        if len(skipped) < options.skip:
            raise CSVError(line + len(skipped), f"the text ends within the {options.skip} to skip")
        line += options.skip
    separator = separator or detect_separator(content)
    found = records(content, separator, line)
    header = Record(line, options.header) if isinstance(options.header, list) else next(found, None)
    if header is None:
        return None, [], separator
    if not options.header:  # the first record is data, and gives the number of columns
        found = chain([header], found)
        header = Record(header.line, [str(index) for index in range(len(header.fields))])
    table, missing = [], 0
    for record in found:
        missing += _fit_to_header(record, header, is_in_text=options.header is True)
        if missing > MAX_EMPTY_CELLS:
            raise CSVError(record.line, f"more than {MAX_EMPTY_CELLS:,} fields are missing")
        table.append(record)
    return header, table, separator


def _fit_to_header(record: Record, header: Record, is_in_text: bool) -> int:
    """Pad or trim a record with empty fields, and return how many were missing."""
    fields, width = record.fields, len(header.fields)
    missing = width - len(fields)
    if missing > 0:
        fields += [""] * missing
    elif missing:
        if any(fields[width:]):
            lost = excerpt(next(filter(None, fields[width:])))
            expected = f"line {header.line} names {width}" if is_in_text else f"a row has {width}"
            raise CSVError(
                record.line,
                f"{len(fields)} fields, but {expected}, so {lost} would be "
                f"lost. Quote fields that contain the separator; {TITLE_HINT}",
            )
        del fields[width:]
    return max(missing, 0)


def _named_columns(
    names: list[str], table: list[list[str]], line: int
) -> dict[str, tuple[str, ...]]:
    """Return the columns by name. One may be unnamed; unnamed ones without data are dropped."""
    for name, count in Counter(filter(None, names)).items():
        if count > 1:
            raise CSVError(line, f"{count} columns have the name {excerpt(name)}; rename them")
    columns: dict[str, tuple[str, ...]] = {}
    unnamed_has_data = bool(names[0]) and not any(names[1:])  # then any data there means a title
    for number, (name, column) in enumerate(zip(names, zip(*table, strict=True), strict=False), 1):
        if name:
            columns[name] = column
        elif any(column):
            if unnamed_has_data:
                raise CSVError(line, f"column {number} has data but no name; {TITLE_HINT}")
            columns[name], unnamed_has_data = column, True
    return columns


def _column_values(name: str, column: tuple[str, ...], options: CSVOptions) -> list[Value]:
    strings = options.strings
    numbers: dict[str, int | float | None] = {}
    if not (strings if isinstance(strings, bool) else name in strings):
        short = {field for field in column if len(field) <= _LONGEST_NUMBER}
        if options.decimal is None:
            numbers = _reversible_numbers(short)
        else:
            numbers = {field: _amount(field, options.decimal) for field in short}
    return [
        unescape_formula(field) if (number := numbers.get(field)) is None else number
        for field in column
    ]


def _reversible_numbers(fields: set[str]) -> dict[str, int | float | None]:
    """Return the numbers whose original text can be reconstructed.

    Trailing zeros can be if the whole column has the same number of decimals: the prices 1.50 and
    19.95 are numbers, but the section 1.10 next to 1.9 is not.
    """
    numbers: dict[str, int | float | None] = {}
    decimals = {}
    for field in fields:
        if _INTEGER.fullmatch(field):
            numbers[field] = parse_int(field)
        elif found := _DECIMAL.fullmatch(field):
            decimals[field] = found[1] or ""
    fixed = len({len(digits) for digits in decimals.values() if digits}) == 1
    for field, digits in decimals.items():
        if fixed or digits == "0" or not digits.endswith("0"):
            numbers[field] = _exact_float(field)
    return numbers


def plain_amount(field: str, decimal_sign: str) -> str | None:
    """Return an amount with a decimal point and without digit groups, or None if it is not one."""
    is_amount = _GROUPED[decimal_sign].fullmatch(field)
    return field.translate(_PLAIN[decimal_sign]) if is_amount else None


def _amount(field: str, decimal_sign: str) -> int | float | None:
    if (plain := plain_amount(field, decimal_sign)) is None:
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
