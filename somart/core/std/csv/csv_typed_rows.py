"""The rows of `from_csv(file, Row)` and `csv_report`, whose columns fill the fields of a type."""

import re
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from datetime import datetime, time, tzinfo
from functools import lru_cache, partial
from typing import NamedTuple

from ...errors import invalid_value
from ...model.time_zones import instant_of
from ...txn.preempt import paced
from ...validation.declared_types import (
    BoolType,
    DecimalType,
    FloatType,
    IntType,
    RecordType,
    Type,
    is_string,
)
from ...validation.form_file_messages import (
    EMPTY_FILE,
    MISSING_COLUMN,
    MORE_ERRORS,
    REPEATED_COLUMN,
    at_line,
)
from ...validation.form_messages import error_for, unmet_constraint
from ...validation.mismatch import TypeMismatch, mismatch
from ...values.dates import datetime_text
from ...values.json_codec import keeping_digits
from ...values.string_format import excerpt
from ...values.value_types import Value
from ..times.dates import time_zone
from ..times.time_parser import read_time_with_format
from .cell_readings import TRUTH_WORDS
from .column_formats import ColumnFormats, DateColumn, Doubt, doubt
from .csv_reader import read_records, row_problem
from .csv_records import CSVError, Record, UnreadableFile
from .csv_sheet import CSVOptions, FileRows, folded_name, renamed_columns
from .csv_writer import unescape_formula
from .workbook_cells import DateCell, FaultyCell, LiteralText, NumberCell, StoredCell

MAX_ERRORS = 20
"""The most invalid cells that one error lists."""
_MOST_SENTENCES = 10

Rewrite = Callable[[str], str]
"""Turns a cell into the notation that the codec of its type reads. Raises TypeMismatch."""

_NUMBERS = IntType | FloatType | DecimalType
_SHORT_INT = 19
_REMEMBERED_CELLS = 4096
"""The days of eleven years."""
_ISO_DATE = r"[0-9]{4}-[0-9]{2}-[0-9]{2}"
_STARTS_AS_ISO = re.compile(_ISO_DATE)
_CANONICAL = {
    "Date": _STARTS_AS_ISO,
    "DateTime": re.compile(rf"{_ISO_DATE}T..:..:[0-9.]++(?:Z|[+-]..:..)"),
}


class _Column(NamedTuple):
    field: str
    kind: Type
    position: int | None
    rewrite: Rewrite
    read: Callable[[str], Value]
    has_default: bool
    """Whether an empty cell stands for the default, rather than for `()` or `""`."""


class _InvalidCell(NamedTuple):
    column: _Column
    cell: str
    error: TypeMismatch


class _TypedTable:
    """The records of a file, and the column of each field of a row type. Raises CSVError."""

    def __init__(self, name: str, file: FileRows, options: CSVOptions, row_type: Type) -> None:
        assert isinstance(row_type, RecordType)
        self._type = row_type
        if not options.header:
            options = replace(options, header=list(row_type.by_wire_name))
        expected = {*map(folded_name, {*row_type.fields, *row_type.by_wire_name})}
        sheet, self._records = read_records(file, options, expected)
        if sheet.is_empty and any(map(row_type.needs, row_type.fields)):
            raise UnreadableFile(EMPTY_FILE)
        self.header = sheet.header
        self.skipped = sorted(record.row for record in sheet.skipped)
        self._is_workbook, self._quotes_all = not sheet.separator, sheet.quotes_all
        reread = sheet.reread if self._is_workbook else self._fields
        formats = ColumnFormats(lambda: paced(reread()), sheet.separator, options.decimal)
        patterns = _date_formats(row_type, options)
        zone = None if options.timezone is None else time_zone(name, options.timezone)
        self._columns = []
        for field, position in _positions(self.header, self._records, row_type).items():
            kind = row_type.fields[field]
            if position is not None and field in patterns:
                column = formats.date_column(position)
                rewrite: Rewrite = partial(_iso_time, kind.base.name, column, patterns[field], zone)
            else:
                rewrite = str if position is None else cell_rewrite(kind, formats, position)
            has_default = not (kind.optional or row_type.needs(field) or _accepts_empty(kind))
            read = _reader(kind, rewrite)
            if self._is_workbook:
                read = _workbook_reader(kind, read)
            self._columns.append(_Column(field, kind, position, rewrite, read, has_default))

    def _fields(self) -> Iterator[list[str]]:
        return (record.fields for record in self._records)

    def rows(self) -> Iterator[tuple[Record, dict[str, Value] | None, list[_InvalidCell]]]:
        """Yield each record with its valid fields, or with None if it has a `row_problem`."""
        width, defaults = len(self.header.fields), self._type.defaults
        columns = [(c, c.field, c.position, c.read, c.has_default) for c in self._columns]
        may_be_empty = [x for x in self._columns if x.kind.optional and _accepts_empty(x.kind)]
        for record in paced(self._records):
            cells = record.fields
            if len(cells) > width or record.doubt:
                yield record, None, []
                continue
            row, invalid = {}, []
            for column, field, position, read, has_default in columns:
                if position is not None and (cells[position] or not has_default):
                    try:
                        row[field] = read(cells[position])
                    except TypeMismatch as error:
                        invalid.append(_InvalidCell(column, cells[position], error))
                elif not self._type.partial:
                    row[field] = defaults.get(field)
            if record.quoted and not self._quotes_all:
                row |= {x.field: "" for x in may_be_empty if _is_empty_string(record, x.position)}
            yield record, row, invalid

    def close(self) -> None:
        """Free the records now. The columns form cycles, which would keep them for long."""
        self._records.clear()


@keeping_digits()
def read_typed_rows(name: str, file: FileRows, options: CSVOptions, row_type: Type) -> list[Value]:
    """Return rows with exactly the declared fields, for the builtin `name`. Raises CSVError."""
    with closing(_TypedTable(name, file, options, row_type)) as table:
        return _valid_rows(table)


def _valid_rows(table: _TypedTable) -> list[Value]:
    rows: list[Value] = []
    errors: list[tuple[int, str]] = []
    sentences: list[str] = []
    doubted: set[str] = set()
    for record, row, invalid in table.rows():
        if row is None and (problem := row_problem(record, table.header)):
            errors.append((record.line, problem[0]))
            sentences.append(at_line(record.line, problem[1]))
        for column, cell, error in invalid:
            if isinstance(error.problems[0], Doubt):
                if column.field in doubted:  # the remedy is the same for the whole column
                    continue
                doubted.add(column.field)
            errors.append((record.line, f"column {excerpt(column.field)}: {error}"))
            title = _title(table.header, column)
            sentences.append(at_line(record.line, _sentence(column, cell, error), title))
        rows.append(row)
        if len(errors) > MAX_ERRORS:
            break
    if errors:
        others = "".join(f"; line {line}: {what}" for line, what in errors[1:MAX_ERRORS])
        more = "; …" if len(errors) > MAX_ERRORS else ""
        if len(sentences) > _MOST_SENTENCES:
            sentences[_MOST_SENTENCES:] = [MORE_ERRORS]
        raise CSVError(errors[0][0], errors[0][1] + others + more, sentences)
    return rows


@keeping_digits()
def report_rows(file: FileRows, options: CSVOptions, row_type: Type) -> dict[str, Value]:
    """Return the `rows` and `skipped` of `csv_report`, in the words of forms. Raises CSVError."""
    report: list[Value] = []
    with closing(_TypedTable("csv_report", file, options, row_type)) as table:
        for record, row, invalid in table.rows():
            errors = [f"{_title(table.header, x.column)}: {_sentence(*x)}" for x in invalid]
            if row is None and (problem := row_problem(record, table.header)):
                errors.append(problem[1])
            report.append({"row": record.row, "value": None if errors else row, "errors": errors})
    return {"rows": report, "skipped": table.skipped}


def _is_empty_string(record: Record, position: int | None) -> bool:
    """Return whether a cell is `""` in quotes, which is not a missing value."""
    return position is not None and not record.fields[position] and position in record.quoted


def _accepts_empty(kind: Type) -> bool:
    return is_string(kind) and unmet_constraint(kind, "") is None


def _title(header: Record, column: _Column) -> str:
    assert column.position is not None
    return str(header.fields[column.position])


def _sentence(column: _Column, cell: str, error: TypeMismatch) -> str:
    """Describe an invalid cell in the words of forms."""
    if isinstance(error.problems[0], Doubt):
        return str(error)
    try:
        cell = str(cell) if isinstance(cell, StoredCell) else cell and column.rewrite(cell)
    except TypeMismatch:
        cell = "?"  # no number or date, whatever the codec would make of the cell
    return error_for(column.kind, [cell]).message


def _positions(header: Record, rows: list[Record], row_type: RecordType) -> dict[str, int | None]:
    """Find each field's column: by its exact name, or else ignoring case, spaces, `_` and `-`."""
    names = [unescape_formula(name) for name in header.fields]
    if names == list(row_type.by_wire_name):
        return {field: position for position, field in enumerate(row_type.fields)}
    others = {
        at: folded_name(name) for at, name in enumerate(names) if name not in row_type.by_wire_name
    }
    positions, problems, missing = {}, [], []
    sentences = []
    for wire, field in row_type.by_wire_name.items():
        found = [at for at, name in enumerate(names) if name == wire]
        if not found:
            folded = folded_name(wire), folded_name(field)
            found = [at for at, name in others.items() if name in folded]
        if found[1:] or (not found and row_type.needs(field)):
            count = f"{len(found)} columns have" if found else "no column has"
            problems.append(f"{count} the name {excerpt(wire)}")
            sentences.append(
                at_line(header.line, REPEATED_COLUMN if found else MISSING_COLUMN, wire)
            )
        if not found:
            missing.append(wire)
        positions[field] = found[0] if found else None
    if problems:
        raise CSVError(header.line, f"{'; '.join(problems)}; found {excerpt(names)}", sentences)
    used = set(positions.values())
    unknown = [
        names[at] or f"column {at + 1}"
        for at in others
        if at not in used and (names[at] or any(row.fields[at] for row in rows))
    ]
    if unknown and missing and not row_type.options.ignores_unknown:
        raise CSVError(header.line, f"{renamed_columns(unknown, missing)}; rename or delete it")
    return positions


def _date_formats(row_type: RecordType, options: CSVOptions) -> dict[str, str | None]:
    """Return the format of each date or time. With None, it is inferred."""
    given = options.date_format
    times = [name for name, kind in row_type.fields.items() if kind.base.name in _CANONICAL]
    if not isinstance(given, dict):
        return dict.fromkeys(times, given)
    if unknown := [name for name in given if name not in times]:
        raise invalid_value(f"date_format: {excerpt(unknown[0])} is no Date or DateTime of the row")
    return {name: given.get(name) for name in times}


def _iso_time(
    type_name: str, column: DateColumn, pattern: str | None, zone: tzinfo | None, cell: str
) -> str:
    """Rewrite a date or time as ISO 8601, with an offset. Raises TypeMismatch."""
    text = unescape_formula(cell)
    moment = None
    if pattern and type(cell) is not DateCell:
        moment = _formatted_moment(type_name, text, pattern)
    if moment is None:
        if _CANONICAL[type_name].fullmatch(text) or (moment := column.moment(text)) is None:
            return text
        if type_name == "Date" and (moment.time() != time() or moment.utcoffset()):
            return text  # its type rejects it, since the time of day would be lost
    if type_name == "Date":
        return moment.date().isoformat()
    try:
        if moment.tzinfo is not None:
            return datetime_text(moment)
        if zone is not None:
            return datetime_text(instant_of(moment, zone))
    except OverflowError:
        return text
    remedy = "Write a DateTime with its offset, as in 2024-12-31 15:30 +01:00"
    raise doubt(cell, "has no time zone, and the import has no `timezone`", remedy)


def _formatted_moment(type_name: str, text: str, pattern: str) -> datetime | None:
    """Read a time in the given format, or return None for ISO 8601. Raises TypeMismatch."""
    try:
        return read_time_with_format(text, pattern)
    except ValueError:
        if _STARTS_AS_ISO.match(text):
            return None
        raise mismatch(f"a {type_name} as {excerpt(pattern)}", text) from None


def cell_rewrite(kind: Type, formats: ColumnFormats | None, position: int) -> Rewrite:
    """Return the rewrite for the cells of a column. Without `formats`, numbers must be plain."""
    base = kind.base
    if formats is not None and isinstance(base, _NUMBERS):
        return formats.number_column(position, isinstance(base, IntType)).plain
    if isinstance(base, BoolType):
        return lambda cell: TRUTH_WORDS.get(cell.lower(), cell)
    return str if type(base) is Type else unescape_formula


def _reader(kind: Type, rewrite: Rewrite) -> Callable[[str], Value]:
    """Return `cell_value` for one column, with shortcuts for the commonest cells."""

    def integer(cell: str) -> Value:
        is_plain = cell.isdigit() and cell.isascii() and len(cell) < _SHORT_INT
        return int(cell) if is_plain else cell_value(kind, cell, rewrite)

    if kind.exact is str and not kind.optional:
        return unescape_formula
    return integer if kind.exact is int else lambda cell: cell_value(kind, cell, rewrite)


def _workbook_reader(kind: Type, read_text: Callable[[str], Value]) -> Callable[[str], Value]:
    """Return the reader of a workbook's column, given that of its text. It raises TypeMismatch."""
    is_time, is_text = kind.base.name in _CANONICAL, is_string(kind)

    @lru_cache(_REMEMBERED_CELLS, typed=True)
    def read_stored(cell: StoredCell) -> Value:
        if type(cell) is FaultyCell:
            return cell.value()
        return read_text(cell) if is_time else cell.read(kind)

    def read(cell: str) -> Value:
        if type(cell) is LiteralText and not is_text:
            return read_text(str(cell))
        if type(cell) is NumberCell and kind.exact is int and cell.isdigit():
            return int(cell)
        return read_stored(cell) if isinstance(cell, StoredCell) else read_text(cell)

    return read


def cell_value(kind: Type, cell: str, rewrite: Rewrite = str) -> Value:
    """Read a cell. Raises TypeMismatch."""
    if not cell:
        return None if kind.optional else kind.read(cell)
    try:
        return kind.read(rewrite(cell))
    except TypeMismatch:
        if kind.optional and cell == "null":  # as many programs write a missing value
            return None
        raise
