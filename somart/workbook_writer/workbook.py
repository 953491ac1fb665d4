"""Writes rows as sheets that `workbook_reader` reads back unchanged (design/bulk.md)."""

import math
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from functools import lru_cache
from tempfile import TemporaryDirectory
from typing import IO, Any, Self

import xlsxwriter
from xlsxwriter.worksheet import Worksheet

from ..core.errors import invalid_value
from ..core.std.csv.csv_writer import readable
from ..core.std.csv.workbook_cells import ALL_DIGITS_FORMAT, DIGITS, UTC_FORMAT, WRITTEN_AT
from ..core.std.texts.strings import WHITE_SPACE
from ..core.values.string_format import excerpt, text
from ..core.values.value_types import Value

_MOST_ROWS, _MOST_COLUMNS, _LONGEST_TEXT, _LONGEST_NAME = 1_048_576, 16_384, 32_767, 31
"""The limits of the format."""
_NOT_IN_NAMES = re.compile(r"[\[\]:*?/\\'\x00-\x1f\ud800-\udfff\U00010000-\U0010ffff]")
_NEEDS_ESCAPE = re.compile(r"_(?=x[0-9a-fA-F]{4})|[\x00-\x08\x0b-\x1f\ufffe\uffff]")
_TIME = re.compile(r"(?a)\d{4}-\d\d-\d\d(?:( \d\d:\d\d:\d\d)|(T\d\d:\d\d:\d\d\.\d{3}Z))?")
_TIME_FORMATS = {None: "yyyy-mm-dd", 1: "yyyy-mm-dd hh:mm:ss", 2: UTC_FORMAT}
"""For a Date, a local time and a DateTime, by the group of `_TIME` that matches."""
_LONGEST_TIME = 24
_FIRST_DAY = "1900-03-01"
"""Spreadsheets disagree about earlier ones."""
_DAY_ZERO = datetime(1899, 12, 30)
_MOST_PLACES = 30
_SHORT_NUMBER = 10**11
"""The default format shows a larger one with an exponent."""
_NUMBER_RANGE: tuple[float, float] = 1e-300, 10**DIGITS
_WIDTHS = 10, 50
_MEASURED_ROWS = 100


class _AllDigits(float):
    """A Float that XlsxWriter, which formats it with 16 digits, cannot round."""

    __slots__ = ()

    def __format__(self, _spec: str) -> str:
        return repr(float(self))


class _Worksheet(Worksheet):  # type: ignore[misc]
    @staticmethod
    def _escape_control_characters(data: object) -> object:
        """Escape text like XlsxWriter, but also the escapes that overlap: `_x0041_x0042_`."""
        if not isinstance(data, str):
            return data
        return _NEEDS_ESCAPE.sub(lambda found: f"_x{ord(found[0]):04X}_", data)


class Workbook:
    """A workbook whose rows wait in temporary files, until `finish` packs them into `file`."""

    def __init__(self, file: IO[bytes], temporary: str | None = None) -> None:
        self._folder = TemporaryDirectory(prefix="soma-workbook-", dir=temporary)
        options = {"constant_memory": True, "tmpdir": self._folder.name}
        self._book = xlsxwriter.Workbook(file, options)
        self._book.set_properties({"created": WRITTEN_AT})
        self._formats = _Formats(self._book)
        self._names: set[str] = set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for sheet in self._book.worksheets():
            sheet.row_data_fh.close()
        self._folder.cleanup()

    def add_sheet(self, name: str, header: Sequence[str], is_hidden: bool = False) -> Sheet:
        """Add a sheet with a frozen header, and the nearest free name that the format allows."""
        stem = free = _NOT_IN_NAMES.sub("_", name)[:_LONGEST_NAME] or "Sheet"
        number = 1
        while free.lower() in self._names or free.lower() == "history":  # Excel reserves that
            number += 1
            free = f"{stem[: _LONGEST_NAME - len(str(number)) - 1]}_{number}"
        self._names.add(free.lower())
        worksheet = self._book.add_worksheet(free, _Worksheet)
        if is_hidden:
            worksheet.hide()
        return Sheet(worksheet, self._formats, header)

    def finish(self) -> None:
        """Write the file. This blocks. Raises SomaError or OSError."""
        try:
            self._book.close()
        except xlsxwriter.exceptions.FileCreateError as error:
            raise error.args[0] from None
        except xlsxwriter.exceptions.FileSizeError:
            raise invalid_value("a sheet holds at most 2 GiB; use CSV") from None


class _Formats(dict[str, Any]):
    """The formats of a workbook by their codes, which are added on first use."""

    def __init__(self, book: Any) -> None:
        self._book = book
        self.literal = book.add_format({"quote_prefix": True})
        self.heading = book.add_format({"bold": True})

    def __missing__(self, code: str) -> Any:
        self[code] = self._book.add_format({"num_format": code})
        return self[code]


class Sheet:
    """A sheet to which rows are appended. Raises SomaError for what the format cannot hold."""

    def __init__(self, worksheet: Any, formats: _Formats, header: Sequence[str]) -> None:
        if len(header) > _MOST_COLUMNS:
            raise invalid_value(f"a sheet holds at most {_MOST_COLUMNS:,} columns; use CSV")
        self.name: str = worksheet.name
        self._sheet, self._formats, self._row = worksheet, formats, 0
        self._widths = [0] * len(header)
        worksheet.freeze_panes(1, 0)
        self._widen(header)
        for column, title in enumerate(header):
            self._write_text(column, title, formats.heading)

    def append(self, rows: Iterable[Sequence[Value]]) -> None:
        """Write rows of values in their wire forms."""
        for values in rows:
            self._row += 1
            if self._row == _MOST_ROWS:
                raise invalid_value(f"a sheet holds at most {_MOST_ROWS - 1:,} rows; use CSV")
            if self._row <= _MEASURED_ROWS:
                self._widen(values)
            for column, value in enumerate(values):
                kind = type(value)
                if kind is str:
                    self._write_string(column, value)
                elif kind is bool:
                    self._sheet.write_boolean(self._row, column, value)
                elif kind is int and -_SHORT_NUMBER < value < _SHORT_NUMBER:
                    self._sheet.write_number(self._row, column, value)
                elif kind in (int, float, Decimal):
                    self._write_number(column, value)
                elif value is not None:
                    self._write_string(column, text(readable(value)))

    def _widen(self, values: Sequence[Value]) -> None:
        """Make room for a row. A date or a number that does not fit is shown as `###`."""
        for column, value in enumerate(values):
            width = min(max(len(text(readable(value))) + 2, _WIDTHS[0]), _WIDTHS[1])
            if width > self._widths[column]:
                self._widths[column] = width
                self._sheet.set_column(column, column, width)

    def _write_string(self, column: int, string: str) -> None:
        if string[:1].isalpha() and string[-1] not in WHITE_SPACE:
            self._write_text(column, string, None)
            return
        if len(string) <= _LONGEST_TIME and (stored := _as_time(string)):
            days, code = stored
            self._sheet.write_number(self._row, column, days, self._formats[code])
        else:  # the mark keeps it text when somebody edits it, and keeps its spaces when it is read
            self._write_text(column, string, self._formats.literal)

    def _write_text(self, column: int, string: str, form: Any) -> None:
        """Write text as text. XlsxWriter's `write` would make a formula or a link of some."""
        if not string.isascii():
            string = string.encode(errors="replace").decode()
        if self._sheet.write_string(self._row, column, string, form):
            raise invalid_value(
                f"a cell holds at most {_LONGEST_TEXT:,} characters, but row {self._row + 1} of"
                f" the sheet {excerpt(self.name)} has {excerpt(string)}; use CSV"
            )

    def _write_number(self, column: int, number: int | float | Decimal) -> None:
        """Write a number, or its digits as text if a spreadsheet would change them."""
        if not _fits_cell(number):
            self._write_text(column, text(number), self._formats.literal)
        elif not isinstance(number, float):
            places = 0 if isinstance(number, int) else -int(number.as_tuple().exponent)
            code = f"0.{'0' * min(places, _MOST_PLACES)}".removesuffix(".")
            self._sheet.write_number(self._row, column, float(number), self._formats[code])
        elif float(f"{number:.{DIGITS}g}") == number:
            self._sheet.write_number(self._row, column, number)
        else:
            form = self._formats[ALL_DIGITS_FORMAT]
            self._sheet.write_number(self._row, column, _AllDigits(number), form)


@lru_cache(4096)
def _as_time(string: str) -> tuple[float, str] | None:
    """Return the days and the format of the cell for a string that is a date or a time."""
    if (shape := _TIME.fullmatch(string)) and string >= _FIRST_DAY and string[11:13] < "24":
        with suppress(ValueError):
            moment = datetime.fromisoformat(string).replace(tzinfo=None)
            return (moment - _DAY_ZERO).total_seconds() / 86_400, _TIME_FORMATS[shape.lastindex]
    return None


def _fits_cell(number: int | float | Decimal) -> bool:
    """Return whether a cell can hold a number exactly."""
    if isinstance(number, float):
        return math.isfinite(number) and (abs(number) > _NUMBER_RANGE[0] or repr(number) == "0.0")
    if isinstance(number, int):
        return abs(number) < _NUMBER_RANGE[1]
    if len(str(number)) <= DIGITS and abs(number.adjusted()) < DIGITS:
        return True
    is_in_range = _NUMBER_RANGE[0] < abs(float(number)) < _NUMBER_RANGE[1]
    return is_in_range and Decimal(f"{float(number):.{DIGITS}g}") == number
