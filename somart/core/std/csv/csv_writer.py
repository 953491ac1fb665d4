"""Write rows as CSV that spreadsheets open safely and that `csv_reader` reads back unchanged."""

import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import datetime, tzinfo
from decimal import Decimal
from functools import partial
from types import NoneType
from typing import NamedTuple

from ...base.pacing import walked
from ...errors import invalid_value
from ...model.row_fields import fields_of
from ...txn.preempt import paced
from ...validation.codecs import current_codecs
from ...values.json_codec import to_json
from ...values.string_format import excerpt, text
from ...values.value_types import Value, Variant
from ..texts.strings import WHITE_SPACE
from .cell_readings import TRUTH_WORDS
from .csv_records import SEPARATORS

MAX_EMPTY_CELLS = 5_000_000
"""Cells that are filled in for rows that lack a column. Without a bound, a small input with many
columns and many short rows would expand quadratically."""

_QUOTE = '"'
_FORMULA = re.compile(r"'*+\s*+[=+@＝＋－＠-]")
"""The start of a String that a spreadsheet would calculate. A leading apostrophe marks it as text;
one that already has apostrophes gets another, so that reading can remove one."""
_HARMLESS = re.compile(
    r"[+-]?[0-9][0-9 ]*+([.,'\u2019\xa0\u202f][0-9]{3}(?![0-9]))*+([.,][0-9]++)?|[+-]"
)
"""A sign alone, or a number, whose thousands may be separated."""
_MONTH = r"(?:jan|feb|ma[ry]|apr|ju[nl]|aug|sep|oct|nov|dec)[a-z]{0,6}"
_CONVERTED = re.compile(
    r"'*+(?!(?:0|[1-9][0-9]{0,10})\Z)"  # a short number is shown and saved as it is written
    rf"\s*+(?:true|false|#[a-z/0]++[!?]?|(?:{_MONTH})?[\s(+$€£.,/-]*+\d"
    rf"(?>{_MONTH}|[ap]m|[\d\s.,:/%etz+)€-])*+)\s*+",
    re.IGNORECASE,
)
"""A String that a spreadsheet would turn into a number, a date, a truth value or an error."""
_ISO_TIME = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}(?:T|\Z| [0-9]{2}:[0-9]{2}:[0-9]{2}\Z)")
_INSTANT = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:]{8}\.[0-9]++Z")
_LONGEST_FLOAT = 40
"""A longer one gets an exponent, since no reader takes hundreds of digits for an amount."""
_LONG_NUMBER = re.compile(r"(?<![.0-9])[0-9]{16}|[1-9](?:\.?[0-9]){14,}\.?[1-9]")
"""A number with more digits than a spreadsheet keeps."""
_SHORTEST_LONG_INT = 10**15
_MONTH_STEMS = """jan jän ene gen feb fév fev mar mär már maa mrt apr ápr avr abr mai may mei maj
    mag jun jún jul júl jui giu lug iun iul ian aug aoû ago sep set sze oct okt ott out nov noi dec
    déc dez des dic sty lut kwi cze lip sie wrz paź lis gru led úno bře dub kvě čer čvn čvc srp zář
    říj pro tam hel huh tou kes hei elo syy lok jou oca şub nis haz tem ağu eyl eki kas ara
    máj янв фев мар апр май июн июл авг сен окт ноя дек"""
_LOCAL_DATE = re.compile(
    r"(?=[0-9. ]{0,4}+[^\W\d]++\.?[0-9 ]*+\Z)"  # most strings fail here, before all the months
    rf"(?:[0-9]{{1,2}}\.? |(?=.* ))(?:{'|'.join(_MONTH_STEMS.split())})[^\W\d]{{0,8}}\.?"
    r"(?: [0-9]{2,4})?",
    re.IGNORECASE,
)
"""What may be a date with the name of a month in a European language, such as `3. Okt`."""
_LITERAL = re.compile(r'="([^"\r\n]{1,255})"')
"""A formula that is only a string, which Excel limits to that length."""

_COMMA_LOCALES = re.compile(
    r"(?:af|az|be|bg|bs|ca|cs|da|de|el|es|et|eu|fi|fr|gl|hr|hu|id|is|it|ka|kk|lt|lv|mk|nb|nl|nn|no"
    r"|pl|pt|ro|ru|sk|sl|sq|sr|sv|tr|uk|uz|vi|en-za)\b(?:-(\w+))?"
)
"""Where Excel has a decimal comma, and therefore separates cells by semicolons."""
_POINT_REGIONS = {
    **dict.fromkeys(("ch", "li"), ";"),
    **dict.fromkeys(("419", "do", "gt", "hn", "mx", "ni", "pa", "pe", "pr", "sv", "us"), ","),
}
"""The separators of the regions in which those languages have a decimal point."""


class Dialect(NamedTuple):
    """How a file is written. `start` precedes its header."""

    separator: str = ","
    decimal: str = "."
    line_end: str = "\n"
    start: str = ""
    protects_text: bool = False
    """Whether a String such as `007` is written as `="007"`, which a spreadsheet shows as it is."""
    header: Sequence[str] = ()
    """The titles of the columns, in place of their names."""
    zone: tzinfo | None = None
    """The zone in which a DateTime is written without its offset, as spreadsheets need it."""


class _Verbatim(str):
    """A cell of ours that needs no apostrophe, although it may begin like a formula."""

    __slots__ = ()


def excel_dialect(languages: str) -> Dialect:
    """Return what Excel reads in a language, or in the first one of an `Accept-Language`.

    Excel needs a byte-order mark to read UTF-8, and ignores it in a file with a `sep=` line.
    """
    locale = _COMMA_LOCALES.match(languages.strip().lower().replace("_", "-"))
    dialect = Dialect(line_end="\r\n", start="\ufeff", protects_text=True)
    if locale is None:
        return dialect
    if locale[1] in _POINT_REGIONS:
        return dialect._replace(separator=_POINT_REGIONS[locale[1]])
    return dialect._replace(separator=";", decimal=",")


def escape_text(field: str) -> str:
    """Put an apostrophe before a string that a spreadsheet would calculate or convert."""
    return f"'{field}" if _CONVERTED.fullmatch(field) else escape_formula(field)


def escape_formula(field: str) -> str:
    """Put an apostrophe before a string that a spreadsheet would calculate."""
    if field != unescape_formula(field):
        return f"'{field}"
    return f"'{field}" if _FORMULA.match(field) and not _HARMLESS.fullmatch(field) else field


def unescape_formula(field: str) -> str:
    """Remove the marks that writing puts on a formula, or on text such as `007`."""
    if type(field) is not str:  # a cell of a workbook has no marks
        return str(field)
    if field[:1] == "=" and (literal := _LITERAL.fullmatch(field)):
        return literal[1]
    is_marked = field[:1] == "'" and (_FORMULA.match(field) or _CONVERTED.fullmatch(field))
    return field[1:] if is_marked else field


def write_rows(
    name: str,
    rows: Sequence[Value],
    dialect: Dialect,
    header: dict[str, None] | None = None,
    columns: Iterable[str] = (),
) -> str:
    """Return the CSV of all columns, in order of first appearance. `name` is the builtin.

    For a file in several parts, the first part fills `header`, and the others must fit it. Without
    rows, the header has the `columns`.
    """
    names, maps = columns_of(name, rows, header or {})
    if not (names := names or dict.fromkeys(columns)):
        return ""
    # Readers guess the separator from the first line, or from all lines if that one has none.
    special = _special(dialect.separator if len(names) > 1 else SEPARATORS)
    in_names = _special(SEPARATORS)
    titles = [] if header else [_cell(x, in_names) for x in titles_of(name, [*names], dialect)]
    first_line = dialect.start + _line(titles, dialect) if titles else ""
    if header is not None:
        header.update(names)
    write = partial(_written, dialect, special)
    cells_of = partial(column_cells, write, protects_ints=dialect.protects_text)
    cells = [cells_of([row.get(name) for row in paced(maps)]) for name in paced(names)]
    return first_line + "".join([_line(row, dialect) for row in paced(zip(*cells, strict=True))])


def columns_of(
    name: str, rows: Sequence[Value], header: dict[str, None]
) -> tuple[dict[str, None], list[dict[str, Value]]]:
    """Return the names of all columns, and the rows in their wire forms. They must fit a header."""
    maps = [_fields(name, n, row) for n, row in enumerate(paced(rows), 1) if row is not None]
    maps = current_codecs().to_wire(maps)
    names = dict.fromkeys(*row for row in paced(maps))
    if header and (unknown := names.keys() - header):
        raise invalid_value(f"{name}: the first rows have no column {excerpt(min(unknown))}")
    names = header or names
    if len(names) * len(maps) - sum(map(len, maps)) > MAX_EMPTY_CELLS:
        raise invalid_value(f"{name}: the rows lack more than {MAX_EMPTY_CELLS:,} fields")
    return names, maps


def titles_of(name: str, columns: Sequence[str], dialect: Dialect) -> Sequence[str]:
    if dialect.header and len(dialect.header) != len(columns):
        count = len(columns)
        raise invalid_value(f"{name}: the header must have a title for each of {count} columns")
    return dialect.header or columns


def in_zone(v: Value, zone: tzinfo) -> Value:
    """Return a DateTime as the local time of a zone in whole seconds, and any other value as is."""
    if type(v) is str and _INSTANT.fullmatch(v):
        with suppress(ValueError, OverflowError):  # the zone may move it out of the years 1 to 9999
            local = datetime.fromisoformat(v).astimezone(zone)
            return local.replace(tzinfo=None).isoformat(" ", "seconds")
    return v


def column_cells(
    write: Callable[[Value], str], values: Sequence[Value], protects_ints: bool = False
) -> list[str]:
    """Return `write` of each value. Ints need no escaping, and repeated Strings only one."""
    classes = set(map(type, values))
    if classes == {int} and not (protects_ints and max(map(abs, values)) >= _SHORTEST_LONG_INT):
        write = text
    elif classes <= {str, NoneType}:
        write = {value: write(value) for value in paced([*set(values)])}.__getitem__
    return list(map(write, paced(values)))


def _written(dialect: Dialect, special: re.Pattern[str], v: Value) -> str:
    if type(v) is str and not v:
        return _QUOTE * 2  # as in PostgreSQL, only `()` is empty without quotes
    v = readable(v if dialect.zone is None else in_zone(v, dialect.zone))
    if type(v) in (int, Decimal) and dialect.protects_text and _LONG_NUMBER.search(text(v)):
        v = _literal(text(v).replace(".", dialect.decimal)) or v
    elif dialect.protects_text:
        v = _as_text(v)
    if dialect.decimal != ".":
        v = _with_comma(v)
    return _cell(v, special)


def _line(cells: Sequence[str], dialect: Dialect) -> str:
    start = "" if any(cells) else '""'  # an empty line would be skipped
    return start + dialect.separator.join(cells) + dialect.line_end


def _as_text(v: Value) -> Value:
    """Protect a String from conversion. Dates are Strings here, and are meant to be converted."""
    if type(v) is not str or _ISO_TIME.match(v):
        return v
    if _CONVERTED.fullmatch(v) or _LOCAL_DATE.fullmatch(v) or v.lower() in TRUTH_WORDS:
        return _literal(v) or v
    return v


def _literal(string: str) -> _Verbatim | None:
    """Return a formula whose value is a string, if there is one."""
    return _Verbatim(literal) if _LITERAL.fullmatch(literal := f'="{string}"') else None


def _with_comma(v: Value) -> Value:
    if type(v) not in (float, Decimal):
        return v
    digits = text(v)
    if type(v) is float and len(digits) > _LONGEST_FLOAT:
        digits = repr(v)
    return _Verbatim(digits.replace(".", ","))


def _fields(name: str, position: int, row: Value) -> dict[str, Value]:
    fields = fields_of(row)
    if not fields and type(row) is not dict:
        raise invalid_value(f"{name}: row {position} is not a Map: {excerpt(row)}")
    return fields


def readable(v: Value) -> Value:
    """Return a value as the codec of its type reads it from a cell."""
    if type(v) in (list, dict):
        return to_json(v, walked)
    return "" if v is None else text(v) if type(v) is Variant else v


def _special(separators: str) -> re.Pattern[str]:
    return re.compile(f'[{re.escape(separators)}"\\r\\n]')


def _cell(v: Value, special: re.Pattern[str]) -> str:
    cell = escape_formula(v) if type(v) is str else text(v)
    if special.search(cell) or cell != cell.strip(WHITE_SPACE):
        return f'"{cell.replace(_QUOTE, _QUOTE * 2)}"'
    return cell
