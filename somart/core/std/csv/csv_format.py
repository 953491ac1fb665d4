"""The builtins `from_csv` and `to_csv`, and the options of all CSV builtins.

The readers and the writer are imported on first use, because they compile many patterns.
"""

from __future__ import annotations

import binascii
from base64 import b64decode
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from ...base.text_decoding import TextDecodingError, codec_name
from ...errors import invalid_value, type_error
from ...txn.slots.file_store import loaded
from ...validation.codecs import current_codecs
from ...values.string_format import excerpt
from ...values.value_types import Value
from .csv_records import SEPARATORS, CSVError

if TYPE_CHECKING:
    from .csv_reader import CSVOptions

_MONTH_CODES = "%m", "%b", "%B", "%j"
_SEPARATED_BY = 'cells are separated by ",", ";", "|" or a tab'


def _is_encoding(v: Value) -> bool:
    try:
        return type(v) is str and bool(codec_name(v))
    except TextDecodingError:
        return False


def _is_date_format(v: Value) -> bool:
    return type(v) is str and "%y" in v.lower() and any(code in v for code in _MONTH_CODES)


def _is_names(v: Value) -> bool:
    return type(v) is list and all(type(name) is str for name in v)


_OPTIONS: dict[str, tuple[Callable[[Value], bool], str]] = {
    "separator": (lambda v: v in tuple(SEPARATORS), _SEPARATED_BY),
    "encoding": (_is_encoding, 'encoding is a name such as "windows-1250" or "shift_jis"'),
    "decimal": (lambda v: v in (".", ","), 'decimal is "." or ","'),
    "date_format": (
        lambda v: all(map(_is_date_format, v.values() if type(v) is dict else [v])),
        'date_format is a format with a year and a month, such as "%d.%m.%Y", or a Map of those'
        " by field",
    ),
    "timezone": (lambda v: type(v) is str, 'timezone is a name such as "UTC" or "Europe/Paris"'),
    "skip": (lambda v: type(v) is int and v >= 0, "skip is a number of lines"),
    "strings": (
        lambda v: type(v) is bool or _is_names(v),
        "strings is true or a List of column names",
    ),
    "header": (
        lambda v: type(v) is bool or (_is_names(v) and len(v) == len(set(v)) > 0),
        "header is false or a List of different column names",
    ),
}


def from_csv(*args: Value) -> list[Value]:
    """Parse a String, Bytes or an uploaded file into rows: `from_csv(source, options)`."""
    from .csv_reader import read_rows

    options = csv_options("from_csv", args[1:])
    try:
        return read_rows(_content(args[0], options.encoding), options)
    except (CSVError, TextDecodingError) as error:
        raise invalid_value(f"from_csv: {error}") from None


def _content(source: Value, encoding: str | None) -> str:
    from .csv_reader import decode_csv

    if type(source) is dict and type(source.get("base64")) is str:
        try:
            source = b64decode(source["base64"].encode())
        except binascii.Error:
            raise invalid_value("from_csv: the file's `base64` is not valid base64") from None
    elif type(source) is dict and type(source.get("text")) is str:
        source = source["text"].encode()  # UTF-16 without a byte-order mark can be valid UTF-8
    elif type(source) is dict and type(content := loaded(source.get("content"))) is bytes:
        source = content  # of a `File`
    if type(source) is bytes:
        return decode_csv(source, encoding)
    if type(source) is not str:
        wanted = "takes a String, Bytes, or a file of a form"
        raise invalid_value(f"from_csv(text, options) {wanted}, got {excerpt(source)}")
    return source


def typed_from_csv(source: Value, row: str, *rest: Value) -> list[Value]:
    """Evaluate `from_csv(source, Row, options)`."""
    from .csv_typed_rows import read_typed_rows

    options, codecs = csv_options("from_csv", rest), current_codecs().with_decimals
    row_type = codecs.of(row)
    try:
        return read_typed_rows(_content(source, options.encoding), options, row_type)
    except (CSVError, TextDecodingError) as error:
        raise invalid_value(f"from_csv: {error}") from None


def to_csv(*args: Value) -> str:
    """Format rows as CSV, with all their columns: `to_csv(rows, separator)`."""
    from .csv_writer import write_rows

    if type(args[0]) is not list:
        raise type_error("to_csv(rows, separator) takes a List of Maps")
    separator = args[1] if len(args) > 1 and args[1] is not None else ","
    if separator not in tuple(SEPARATORS):
        raise type_error(f"to_csv(rows, separator): {_SEPARATED_BY}")
    return write_rows("to_csv", args[0], separator)


def csv_options(name: str, rest: Sequence[Value]) -> CSVOptions:
    """Read the optional last argument of a builtin: a Map of options, or a separator."""
    from .csv_reader import CSVOptions

    given = rest[0] if rest else None
    options = given if type(given) is dict else {"separator": given}
    checked = {}
    for key, value in options.items():
        if key not in _OPTIONS:
            raise type_error(f"{name}: unknown option {excerpt(key)}; use {', '.join(_OPTIONS)}")
        if value is not None:
            is_valid, rule = _OPTIONS[key]
            if not is_valid(value):
                raise invalid_value(f"{name}: {rule}, got {excerpt(value)}")
            checked[key] = value
    if type(checked.get("strings")) is list:
        checked["strings"] = frozenset(checked["strings"])
    return CSVOptions(**checked)
