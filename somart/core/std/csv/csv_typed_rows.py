"""The rows of `from_csv(file, Row)`: matches columns to fields, and reads cells by their codecs."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, tzinfo
from typing import NamedTuple

from ...errors import invalid_value
from ...model.time_zones import instant_of
from ...validation.declared_types import (
    BoolType,
    DecimalType,
    FloatType,
    IntType,
    RecordType,
    Type,
    is_string,
)
from ...validation.mismatch import TypeMismatch, mismatch
from ...values.dates import datetime_text
from ...values.json_codec import keeping_digits
from ...values.string_format import excerpt
from ...values.value_types import Value
from ..times.dates import time_zone
from ..times.time_parser import read_time_with_format
from .csv_reader import TITLE_HINT, CSVOptions, plain_amount, read_records
from .csv_records import CSVError, Record
from .csv_writer import unescape_formula

MAX_ERRORS = 20
"""The most invalid cells that one error lists."""

_NUMBERS = IntType | FloatType | DecimalType
_THOUSANDS = re.compile(r"[+-]?[1-9][0-9]{0,2}\.[0-9]{3}")
_FRACTION = re.compile(r"[+-]?[0-9]*+\.[0-9]++")
_PLAIN_NUMBER = re.compile(r"[+-]?[0-9]*+\.?[0-9]*+")
_SQL_TIME = re.compile(r"(\S++) ([0-9:.]++)(?:(Z|[+-]\d\d:\d\d)|([+-]\d\d))")
_TIME_TYPES = "Date", "DateTime"
_SQL_TRUTH = {"t": "true", "f": "false"}
_NOT_IN_NAMES = re.compile(r"[\s_-]")


class _Column(NamedTuple):
    name: str
    kind: Type
    position: int | None


@keeping_digits()
def read_typed_rows(content: str, options: CSVOptions, row_type: Type) -> list[Value]:
    """Return rows with exactly the declared fields; other columns are ignored. Raises CSVError."""
    assert isinstance(row_type, RecordType)
    if not options.header:
        options = replace(options, header=list(map(row_type.wire_name, row_type.fields)))
    header, records, separator = read_records(content, options)
    columns = _columns(header or Record(1, []), row_type)
    ambiguous = _with_ambiguous_points(columns, records, separator)
    formats = _date_formats(row_type, options)
    zone = None if options.timezone is None else time_zone("from_csv", options.timezone)
    rows, errors = [], list[tuple[int, str]]()
    for line, cells, _ in records:
        row = {}
        for name, kind, position in columns:
            try:
                if position is not None and not _is_omitted(row_type, name, cells[position]):
                    cell = cells[position]
                    if cell and name in formats:
                        cell = _iso_time(kind, cell, formats[name], zone)
                    row[name] = cell_value(kind, cell, options.decimal, name in ambiguous)
                elif not row_type.partial:
                    row[name] = row_type.defaults.get(name)
            except TypeMismatch as error:
                errors.append((line, f"column {excerpt(name)}: {error}"))
        rows.append(row)
        if len(errors) > MAX_ERRORS:
            break
    if errors:
        others = "".join(f"; line {line}: {what}" for line, what in errors[1:MAX_ERRORS])
        more = "; …" if len(errors) > MAX_ERRORS else ""
        raise CSVError(errors[0][0], errors[0][1] + others + more)
    return list(rows)


def _columns(header: Record, row_type: RecordType) -> list[_Column]:
    """Find each field's column: by its exact name, or else ignoring case, spaces, `_` and `-`."""
    names = [unescape_formula(name) for name in header.fields]
    others = {
        at: folded_name(name) for at, name in enumerate(names) if name not in row_type.by_wire_name
    }
    columns, problems = [], []
    for field, kind in row_type.fields.items():
        wire = row_type.wire_name(field)
        found = [at for at, name in enumerate(names) if name == wire]
        folded = folded_name(wire), folded_name(field)
        found = found or [at for at, name in others.items() if name in folded]
        if found[1:] or (not found and row_type.needs(field)):
            count = f"{len(found)} columns have" if found else "no column has"
            problems.append(f"{count} the name {excerpt(wire)}")
        columns.append(_Column(field, kind, found[0] if found else None))
    if problems:
        is_title = problems[1:] and all(column.position is None for column in columns)
        hint = f"; {TITLE_HINT}" if is_title else ""
        raise CSVError(header.line, f"{'; '.join(problems)}; found {excerpt(names)}{hint}")
    return columns


def folded_name(name: str) -> str:
    """Return a column's name without its case, spaces, `_` and `-`."""
    return _NOT_IN_NAMES.sub("", name).casefold()


def _with_ambiguous_points(columns: list[_Column], rows: list[Record], separator: str) -> set[str]:
    """Return the fields in which `2.000` may mean 2000, because commas may be decimal signs."""
    if not rows or (separator == "," and rows[0].fields[1:]):
        return set()
    numeric = [one for one in columns if isinstance(one.kind.base, _NUMBERS)]
    cells = (row.fields[at] for row in rows for _, _, at in numeric if at is not None)
    has_points = separator != ";" or any(
        _FRACTION.fullmatch(cell) and not _THOUSANDS.fullmatch(cell) for cell in cells
    )
    return {name for name, kind, _ in numeric if isinstance(kind.base, IntType) or not has_points}


def _is_omitted(row_type: RecordType, name: str, cell: str) -> bool:
    """Return whether an empty cell stands for the default, rather than for `()` or `""`."""
    kind = row_type.fields[name]
    return not (cell or kind.optional or is_string(kind) or row_type.needs(name))


def _date_formats(row_type: RecordType, options: CSVOptions) -> dict[str, str | None]:
    """Return the format of each date or time that the options apply to. None is ISO 8601."""
    given = options.date_format
    times = [name for name, kind in row_type.fields.items() if kind.base.name in _TIME_TYPES]
    if given is None and options.timezone is None:
        return {}
    if not isinstance(given, dict):
        return dict.fromkeys(times, given)
    if unknown := [name for name in given if name not in times]:
        raise invalid_value(f"date_format: {excerpt(unknown[0])} is no Date or DateTime of the row")
    return {name: given.get(name) for name in times}


def _iso_time(kind: Type, cell: str, date_format: str | None, zone: tzinfo | None) -> str:
    """Rewrite a date or time as ISO 8601, with an offset. Raises TypeMismatch."""
    name, text = kind.base.name, unescape_formula(cell)
    if name == "Date" and date_format is None:
        return cell
    try:
        moment = read_time_with_format(text, date_format) if date_format else _iso_moment(text)
        if name == "Date":
            return moment.date().isoformat()
        if moment.tzinfo is not None:
            return datetime_text(moment)
        if zone is not None:
            return datetime_text(instant_of(moment, zone))
    except (ValueError, OverflowError):
        if date_format is None:
            return cell  # its type reports it
        with suppress(TypeMismatch):
            cell_value(kind, cell, None, is_ambiguous=False)
            return cell
        raise mismatch(f"a {name} as {excerpt(date_format)}", cell) from None
    raise mismatch("a DateTime with its offset (or pass a timezone)", cell)


def _iso_moment(text: str) -> datetime:
    """Read a time without an offset. Raises ValueError for any other, which needs no rewriting."""
    if (moment := datetime.fromisoformat(text)).tzinfo is not None:
        raise ValueError(text)
    return moment


def cell_value(kind: Type, cell: str, decimal_sign: str | None, is_ambiguous: bool) -> Value:
    """Read a cell. If it `is_ambiguous`, `2.000` may mean 2000. Raises TypeMismatch."""
    base = kind.base
    if kind.optional and not cell:
        return None
    if isinstance(base, _NUMBERS) and cell != "null":
        cell = _amount(kind, cell, decimal_sign, is_ambiguous)
    elif isinstance(base, BoolType):
        cell = _SQL_TRUTH.get(cell, cell)
    elif type(base) is not Type:
        time = _SQL_TIME.fullmatch(cell) if base.name == "DateTime" else None
        cell = (
            f"{time[1]}T{time[2]}{time[3] or time[4] + ':00'}" if time else unescape_formula(cell)
        )
    try:
        return kind.read(cell)
    except TypeMismatch:
        if kind.optional and cell == "null":  # as many programs write a missing value
            return None
        raise


def _amount(kind: Type, cell: str, decimal_sign: str | None, is_ambiguous: bool) -> str:
    if decimal_sign is None:
        if is_ambiguous and _THOUSANDS.fullmatch(cell):
            options = '{ decimal: "," } if points group thousands, or else { decimal: "." }'
            raise mismatch(f"an unambiguous {kind.base.name} (pass {options})", cell)
        if not _PLAIN_NUMBER.fullmatch(cell) and any(plain_amount(cell, sign) for sign in ".,"):
            raise mismatch(
                f'{kind.base.name} (or pass {{ decimal: "," }} or "." for amounts)', cell
            )
        return cell
    if (amount := plain_amount(cell, decimal_sign)) is None:
        raise mismatch(f"{kind.name} with the decimal sign {excerpt(decimal_sign)}", cell)
    return amount
