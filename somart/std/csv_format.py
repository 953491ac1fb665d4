"""CSV as people bring it, and as their spreadsheets take it (RFC 4180, and what is common besides).

Rows are Maps under the names of the first line. A cell is a number where that loses nothing of its
text: `01234` and `nan` are no numbers.
"""

from __future__ import annotations

import csv
import io
import re
from base64 import b64decode
from collections.abc import Iterator, Sequence

from ..errors import type_error
from ..values.numbers import parse_float, parse_int
from ..values.string_format import text
from ..values.value_types import Value
from .strings import WHITE_SPACE

Row = dict[str, Value]
SEPARATORS = ",;\t|"
"""In doubt the first one."""

_QUOTE = '"'
_INTEGER = re.compile(r"-?(0|[1-9][0-9]*)")
_DECIMAL = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+([eE][+-]?[0-9]+)?|[eE][+-][0-9]+)")
"""Cells that are numbers: no postcodes or phone numbers, no part `12e4`, and nobody's name."""

_FORMULA = re.compile(r"'*\s*[=+@＝＋－＠-]")
"""How a text begins that a spreadsheet would calculate. One apostrophe before it says that it is a
text; those that stand there already get another one, so that reading can take one away."""
_HARMLESS = re.compile(r"[+-]?[0-9][0-9 ]*([.,][0-9]+)?|[+-]")
_SPECIAL_IN_NAMES = re.compile(r'[,;\t|"\r\n]')
"""By the first line others guess the separator."""
_DECLARED = re.compile(r"sep=(.)\r?\n", re.IGNORECASE)
"""The first line of files that tell Excel how their cells are separated."""


def from_csv(*args: Value) -> list[Value]:
    """`from_csv(text, separator)`: the rows of a text, or of a file that came with a form."""
    source = args[0]
    if type(source) is dict and type(source.get("base64")) is str:
        try:
            content = decode_csv_bytes(b64decode(source["base64"]))
        except ValueError:
            raise type_error("from_csv(text, separator): this file is no text") from None
    elif type(source) is dict and type(source.get("text")) is str:
        content = source["text"]
    elif type(source) is str:
        content = source
    else:
        raise type_error("from_csv(text, separator) takes a String, or a file of a form")
    return rows_of(content, _separator(args[1:], "from_csv(text, separator)"))


def to_csv(*args: Value) -> str:
    """`to_csv(rows, separator)`: the text of some rows, with all their columns."""
    if type(args[0]) is not list:
        raise type_error("to_csv(rows, separator) takes a List of Maps")
    return csv_of(args[0], _separator(args[1:], "to_csv(rows, separator)") or ",")


def _separator(rest: Sequence[Value], call: str) -> str | None:
    wanted = rest[0] if rest else None
    if wanted is not None and (type(wanted) is not str or wanted not in tuple(SEPARATORS)):
        raise type_error(f'{call}: cells are separated by ",", ";", "|" or a tab')
    return wanted


def decode_csv_bytes(data: bytes) -> str:
    """The text of a file that says nothing of its encoding, or begins with a mark. Raises
    ValueError for what is no text."""
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        return data.decode("utf-16")
    if b"\0" in data:
        raise UnicodeDecodeError("utf-8", data[:1], 0, 1, "this is no text")
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError:
        return data.decode("cp1252", "replace")  # as Excel writes it where Latin letters are


# --- reading -------------------------------------------------------------------------------------


def rows_of(content: str, separator: str | None = None) -> list[Value]:
    """The rows of a text; without a separator it is the one that the first line has most of."""
    content = content.removeprefix("\ufeff")
    declared = _DECLARED.match(content)
    if declared is not None:
        content = content[declared.end() :]
        separator = separator or declared[1]
    csv.field_size_limit(max(csv.field_size_limit(), len(content)))
    lines = csv.reader(
        io.StringIO(content, newline=""),
        skipinitialspace=True,
        delimiter=separator or _detect_separator(content),
    )
    cells = [[cell.strip(WHITE_SPACE) for cell in line] for line in lines]
    filled = [line for line in cells if line and (line != [""] or len(cells[0]) == 1)]
    return [_row(filled[0], line) for line in filled[1:]]


def _detect_separator(content: str) -> str:
    """The separator by the first line, as far as it does not stand in quotes."""
    first = content.lstrip("\r\n").partition("\n")[0]
    bare = re.sub(r'"[^"]*"?', "", first)
    return max(SEPARATORS, key=bare.count)


def _row(names: list[str], cells: list[str]) -> Row:
    padded = [*cells, *[""] * (len(names) - len(cells))]
    return {
        _unescape_formula(name): _typed(piece) for name, piece in zip(names, padded, strict=False)
    }


def _typed(piece: str) -> Value:
    number: Value = None
    if _INTEGER.fullmatch(piece):
        number = parse_int(piece)  # none beyond 64 bits
    elif _DECIMAL.fullmatch(piece):
        number = parse_float(piece)
    return _unescape_formula(piece) if number is None else number


def _unescape_formula(piece: str) -> str:
    return piece[1:] if piece[:1] == "'" and _FORMULA.match(piece) else piece


# --- writing -------------------------------------------------------------------------------------


def csv_of(rows: Sequence[Value], separator: str = ",") -> str:
    """The text of rows under the names of all columns, in the order of their first row."""
    return "".join(f"{line}\n" for line in _lines(rows, separator))


def _lines(rows: Sequence[Value], separator: str) -> Iterator[str]:
    maps = [row for row in rows if type(row) is dict]
    names = dict.fromkeys(name for row in maps for name in row)
    if not names:
        return
    special = re.compile(f'[{re.escape(separator)}"\\r\\n]')
    yield separator.join(_cell(name, _SPECIAL_IN_NAMES) for name in names)
    for row in maps:
        yield separator.join(_cell(row[n], special) if n in row else "" for n in names)


def _cell(v: Value, special: re.Pattern[str]) -> str:
    """Written here since `csv` leaves a lone carriage return bare, which it reads as a line end."""
    cell = text(v)
    if type(v) is str and _FORMULA.match(cell) and not _HARMLESS.fullmatch(cell):
        cell = f"'{cell}"
    return f'"{cell.replace(_QUOTE, _QUOTE * 2)}"' if special.search(cell) else cell
