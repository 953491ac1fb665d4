"""Finds the table in the rows of a file: its header below any titles, and its data."""

import re
from collections.abc import Container, Iterator
from dataclasses import dataclass
from itertools import chain, islice
from typing import Protocol

from ...base.pacing import in_parts
from ...txn.preempt import paced
from ...validation.form_file_messages import MERGED_CELL, ROW_ABOVE_HEADER, at_line
from ...values.string_format import excerpt
from ..texts.strings import WHITE_SPACE
from .csv_records import CSVError, Record
from .csv_writer import unescape_formula
from .doubtful_rows import REPEATED, Choice, with_repeats_marked, without
from .total_rows import TOTALS, with_totals_marked

_NOT_IN_NAMES = re.compile(r"[\s_-]")
_END_OF_CODE = ["```"]
_MOST_TITLES = 30
_MOST_TITLE_CELLS = 2
"""A label and its value are a title, even above rows that have no more cells."""


@dataclass(frozen=True, slots=True)
class CSVOptions:
    separator: str | None = None
    encoding: str | None = None
    decimal: str | None = None
    """The decimal sign. Without a row type, it makes numbers of all amounts."""
    date_format: str | dict[str, str] | None = None
    """The strptime format of the cells that a row type declares as dates or times, or by field."""
    timezone: str | None = None
    """The zone of the times that have no offset."""
    skip: int = 0
    """Lines above the column names."""
    strings: bool | frozenset[str] = False
    """The columns that are never converted to numbers; True for all."""
    header: bool | list[str] = True
    """Whether a line names the columns, or the names for a file without such a line."""
    sheet: str | None = None
    """The name of the sheet, if the file is a workbook."""
    totals: Choice = None
    repeated_header: Choice = None
    """What happens to such a row. By default it is an error."""


class FileRows(Protocol):
    """The rows of CSV or of a workbook, without those to `skip`. Each call begins a new pass."""

    separator: str
    """Empty for a workbook. For CSV, it is known after the first call."""
    is_all_data: bool
    """Whether Soma has written the file, so that no row is a total or a repeated header."""

    def records(self) -> Iterator[Record]: ...

    def texts_below(self, row: int) -> Iterator[list[str]]:
        """Yield the fields whose notation may have to be inferred, in their columns."""


def folded_name(name: str) -> str:
    """Return a column's name without its case, spaces, `_` and `-`."""
    return in_parts(lambda part: _NOT_IN_NAMES.sub("", part).casefold(), name)


def renamed_columns(unknown: list[str], missing: list[str]) -> str:
    """Describe columns that no field reads, in a file that has no column for some fields."""
    return (
        f"the column {_listed(unknown)} is unknown, and no column has the name {_listed(missing)}"
    )


def _listed(names: list[str]) -> str:
    return " or ".join(map(excerpt, names[:5])) + (" or …" if names[5:] else "")


class Sheet:
    """The header of a table, and an iterator over the `records` below it. Raises CSVError.

    The header is recognized by the `expected` names, which are folded. `skipped` gains the rows
    that `totals` and `repeated_header` leave out.
    """

    def __init__(self, rows: FileRows, options: CSVOptions, expected: Container[str] = ()) -> None:
        self._rows = rows
        self.records = rows.records()
        self.separator = rows.separator
        self.header = Record(1, [])
        self.is_empty = False
        self.skipped: list[Record] = []
        if isinstance(options.header, list):
            self.header = Record(1 + options.skip, options.header)
        elif not (seen := self._up_to_header(expected if options.header else None)):
            self.is_empty = True
        elif options.header:
            position = _header_position(seen, expected)
            self.header = seen[position]
            if position:
                seen += islice(self.records, _MOST_TITLES)
                _require_titles(seen[:position], self.header, seen[position + 1 :])
            self.records = filter(self._is_row, chain(seen[position + 1 :], self.records))
        else:  # the first record is data, and gives the number of columns
            self.header = Record(seen[0].line, [str(at) for at in range(len(seen[0].fields))])
            self.records = chain(seen, self.records)
        if not rows.is_all_data:
            self._mark_doubts(options)

    def _mark_doubts(self, options: CSVOptions) -> None:
        if options.header is True and options.repeated_header != "keep":
            self.records = with_repeats_marked(self.records, self.header)
        if options.repeated_header == "skip":
            self.records = without(REPEATED, self.records, self.skipped)
        if options.totals != "keep":
            self.records = with_totals_marked(self.records, self.header, self._records_again)
        if options.totals == "skip":
            self.records = without(TOTALS, self.records, self.skipped)

    def reread(self) -> Iterator[list[str]]:
        """Yield the texts of all records below the header, in another pass over the file."""
        return self._rows.texts_below(self.header.row)

    def _records_again(self) -> Iterator[Record]:
        return (record for record in paced(self._rows.records()) if record.row > self.header.row)

    def _is_row(self, record: Record) -> bool:
        """Return False for an empty row in quotes, unless it may be a row of empty Strings.

        The end of a Markdown code block is no row either.
        """
        if record.fields == _END_OF_CODE and len(self.header.fields) > 1:
            return False
        if not record.quoted or any(record.fields):
            return True
        return len(record.fields) == len(self.header.fields) and not self.quotes_all

    @property
    def quotes_all(self) -> bool:
        """Whether the file seems to have quotes around all cells, so that they mean nothing."""
        return len(self.header.quoted) == len(self.header.fields) > 1 and bool(self.separator)

    def _up_to_header(self, expected: Container[str] | None) -> list[Record]:
        """Read records until one is certainly the header, or there are too many for titles."""
        seen = []
        for record in islice(self.records, _MOST_TITLES):
            seen.append(record)
            if expected is None or _known_names(record, expected) > 1:
                break
            if not expected and len(seen) == 1 and not _is_title(record):
                break
        return seen


def _require_titles(above: list[Record], header: Record, below: list[Record]) -> None:
    """Raise CSVError if a row above the header is as full as that, or as a usual row below."""
    counts = sorted(map(_filled, below or [header]))
    most = min(_filled(header) - 1, max(_MOST_TITLE_CELLS, counts[len(counts) // 2] - 1))
    for record in above:
        if _filled(record) > most:
            skipped = header.line - 1 - (above[0].line - above[0].row)  # `sep=` does not count
            reason = (
                f"this row is too full for a title, but the header is in line {header.line}. Move"
                f" it below the header, or set the option `skip` to {skipped}"
            )
            raise CSVError(record.line, reason, [at_line(record.line, ROW_ABOVE_HEADER)])


def _filled(record: Record) -> int:
    return sum(1 for field in record.fields if field.strip(WHITE_SPACE) not in ("", MERGED_CELL))


def _known_names(record: Record, expected: Container[str]) -> int:
    if not expected:
        return 0
    names = {x if x in expected else folded_name(unescape_formula(x)) for x in record.fields}
    return len([name for name in names if name and name in expected])


def _is_title(record: Record) -> bool:
    return not "".join(record.fields[1:]).strip(WHITE_SPACE)


def _header_position(seen: list[Record], expected: Container[str]) -> int:
    """Return which record has the most expected names, or else which one follows the titles."""
    if len(seen) == 1:
        return 0
    counts = [_known_names(record, expected) for record in seen]
    if any(counts):
        return counts.index(max(counts))
    position = next((at for at, record in enumerate(seen) if not _is_title(record)), 0)
    if not 0 < position < len(seen) - 1:
        return 0
    title, header = seen[position - 1 : position + 1]
    names = [field for field in header.fields if field]
    # Otherwise it may be a single column, in which a comma is not quoted.
    stands_apart = len(title.fields) > 1 or header.row > title.row + 1 or len(names) > 2
    has_words = all(any(map(str.isalpha, name)) for name in names)
    return position if stands_apart and has_words else 0
