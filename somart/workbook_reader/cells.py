"""Turns the cells that openpyxl has parsed into fields, by their stored values and formats."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any, NamedTuple
from xml.etree.ElementTree import Element

from openpyxl.cell.text import Text
from openpyxl.styles.numbers import BUILTIN_FORMATS, STRIP_RE, is_date_format, is_timedelta_format
from openpyxl.utils import get_column_letter
from openpyxl.utils.datetime import from_excel
from openpyxl.utils.escape import unescape
from openpyxl.worksheet._reader import FORMULA_TAG, WorkSheetParser
from openpyxl.xml.constants import ARC_STYLE, SHEET_MAIN_NS

from ..core.std.csv.workbook_cells import (
    ALL_DIGITS_FORMAT,
    DIGITS,
    BoolCell,
    DateCell,
    FaultyCell,
    LiteralText,
    NumberCell,
    PaddedNumber,
    RoundedNumber,
)
from ..core.std.texts.strings import WHITE_SPACE
from ..core.validation.form_file_messages import CELL_ERROR, NO_RESULT
from ..core.values.dates import datetime_text
from .archive import Archive, too_large
from .leading_zeros import Section, sections_of, with_zeros

MAIN = f"{{{SHEET_MAIN_NS}}}"

_ASIAN_DATES = {str(n): "yyyy-mm-dd" for n in (*range(27, 37), *range(50, 59))}
"""Built-in formats that openpyxl does not know."""
_SUM = re.compile(
    r"""\+?(?:ROUND\()?
    (?: (?:SUM\(|SUBTOTAL\((?:9|10\d),[ ]?) (?P<column>[A-Z]+)\d+:(?P=column)\d+
      | SUMPRODUCT\([A-Z]+\d+:[A-Z]+(?P<last_row>\d+) (?:[,*][ ]?[A-Z]+\d+:[A-Z]+(?P=last_row))*
      | SUBTOTAL\(1\d\d,[ ]?[\w.]*\[[^\[\]@]+\]  # the total row of a table
    )\) (?:,[ ]?\d+\))?""",
    re.VERBOSE,
)
"""A whole formula, without `$`. A running balance has further terms."""
_FIRST_DAY = 61
"""1 March 1900. A smaller number in the format of a clock has no date."""
_LONGEST_FORMAT = 255
_MOST_STYLES = 100_000


class Style(NamedTuple):
    """What the format of a cell says about its value."""

    is_date: bool = False
    has_time: bool = False
    is_duration: bool = False
    is_utc: bool = False
    is_clock: bool = False
    """Whether it shows a time without a date."""
    zeros: tuple[Section, ...] = ()
    has_all_digits: bool = False
    is_literal: bool = False
    """Whether text was entered after an apostrophe, which is like quotes in CSV."""


def read_styles(archive: Archive) -> list[Style]:
    """Return the styles of cells by their numbers. openpyxl would also validate fonts and fills."""
    if ARC_STYLE not in archive.names:
        return []
    codes = {str(number): code for number, code in BUILTIN_FORMATS.items()} | _ASIAN_DATES
    styles = []
    for parent, element in archive.elements(ARC_STYLE, 2):
        number = element.get("numFmtId", "0")
        if parent == f"{MAIN}numFmts":
            codes[number] = element.get("formatCode", "")[:_LONGEST_FORMAT]
        elif parent == f"{MAIN}cellXfs":
            styles.append(
                _style(codes.get(number, ""), element.get("quotePrefix") in ("1", "true"))
            )
        if len(codes) + len(styles) > _MOST_STYLES:
            raise too_large(f"more than {_MOST_STYLES:,} styles")
    return styles


@lru_cache(256)
def _style(code: str, is_literal: bool) -> Style:
    symbols = STRIP_RE.sub("", code.partition(";")[0]).lower()
    return Style(
        is_date=is_date_format(code),
        has_time="h" in symbols,
        is_duration=is_timedelta_format(code),
        is_utc="UTC" in code,
        is_clock=":" in symbols and not {"d", "y"} & {*symbols},
        zeros=sections_of(code),
        has_all_digits=code == ALL_DIGITS_FORMAT,
        is_literal=is_literal,
    )


def shared_text(element: Element) -> str:
    """Return a shared string. openpyxl's own table of them damages escapes such as `_x005F_`."""
    if len(element) == 1 and element[0].tag == f"{MAIN}t":
        return element[0].text or ""
    return str(Text.from_tree(element).content)


class CellParser(WorkSheetParser):  # type: ignore[misc]
    """Gives each cell as its column and its field.

    openpyxl's public reader cannot tell a formula without a result from an empty cell. In a
    workbook that `awaits_calculation`, a formula's 0 only stands in for the result. `sums` gains
    the position of each formula that adds up its own column, or products of the rows above it.
    """

    def __init__(
        self, strings: list[str], styles: Sequence[Style], epoch: datetime, awaits_calculation: bool
    ) -> None:
        super().__init__("", strings, data_only=True)
        self._styles = dict(enumerate(styles))
        self._epoch, self._awaits_calculation = epoch, awaits_calculation
        self.sums: list[int] = []

    def parse_cell(self, element: Element) -> tuple[int, str]:
        cell = super().parse_cell(element)
        value, column = cell["value"], cell["column"]
        formula = element.find(FORMULA_TAG)
        if formula is not None and _adds_up(cell["row"], column, formula.text or ""):
            self.sums.append(column - 1)
        if value is None or (self._awaits_calculation and value == 0):
            if formula is not None and element.get("t") not in ("str", "b"):
                return column, FaultyCell(NO_RESULT)
            if value is None:
                return column, ""
        if cell["data_type"] == "e":
            return column, FaultyCell(f"{CELL_ERROR}: {value[:20]}")
        style = self._styles.get(cell["style_id"]) or Style()
        if type(value) is str:
            return column, _text(value, style)
        if type(value) is bool:
            return column, BoolCell("true" if value else "false")
        if type(value) not in (int, float):  # the file has it in ISO 8601
            return column, _moment(value, style)
        return column, _date(value, self._epoch, style) if style.is_date else _number(value, style)


def _adds_up(row: int, column: int, formula: str) -> bool:
    match = _SUM.fullmatch(formula.replace("$", ""))
    if match and match["last_row"]:  # a range that includes the cell's row gives a running total
        return int(match["last_row"]) < row
    return match is not None and match["column"] in (None, get_column_letter(column))


@lru_cache(4096)
def _date(days: float, epoch: datetime, style: Style) -> str:
    is_duration = style.is_duration or (style.is_clock and days < _FIRST_DAY)  # such as 24:00
    try:
        return _moment(from_excel(days, epoch, is_duration), style)
    except OverflowError, ValueError:
        return _number(days, style)


def _text(value: str, style: Style) -> str:
    if "_x" in value:  # a character beyond 16 bits may be escaped as two
        value = unescape(value).encode("utf-16", "surrogatepass").decode("utf-16", "replace")
    if style.is_literal:
        return LiteralText(value)
    value = value.strip(WHITE_SPACE)
    return LiteralText(value) if value.startswith(("'", "=")) else value


def _number(value: float, style: Style) -> str:
    digits = repr(float(value)) if style.has_all_digits else f"{value or 0:.{DIGITS}g}"
    if "e" in digits:
        return NumberCell(f"{Decimal(digits):f}") if "e-" in digits else RoundedNumber(digits)
    if style.zeros and digits.isdigit() and (shown := with_zeros(digits, style.zeros)) != digits:
        padded = PaddedNumber(shown)
        padded.digits = digits
        return padded
    return NumberCell(digits)


def _moment(value: Any, style: Style) -> str:
    if isinstance(value, timedelta):
        minutes, seconds = divmod(round(abs(value).total_seconds()), 60)
        sign = "-" if value < timedelta() else ""
        return LiteralText(f"{sign}{minutes // 60:02}:{minutes % 60:02}:{seconds:02}")
    if isinstance(value, time):
        return LiteralText(value.isoformat("seconds"))
    if not isinstance(value, datetime):
        return DateCell(value.isoformat())
    if style.is_utc:
        return DateCell(datetime_text(value.replace(tzinfo=UTC)))
    if not style.has_time and value.time() == time():
        return DateCell(value.date().isoformat())
    return DateCell(value.isoformat(" ", "milliseconds" if value.microsecond else "seconds"))
