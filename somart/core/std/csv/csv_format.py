"""The builtins `from_csv`, `csv_report` and `to_csv`, and the options of all CSV builtins.

The readers and the writer are imported on first use, because they compile many patterns.
"""

import binascii
from base64 import b64decode
from collections.abc import Callable, Sequence

from ...base.text_decoding import TextDecodingError, codec_name
from ...errors import SomaError, invalid_value, type_error, unreadable_source
from ...txn.slots.file_store import loaded
from ...validation.codecs import current_codecs
from ...validation.form_file_messages import NOT_TEXT, WRONG_ENCODING, at_line
from ...values.string_format import excerpt
from ...values.value_types import Value
from ..times.dates import time_zone
from ..times.time_parser import InvalidFormat, checked_format
from .csv_records import SEPARATORS, CSVError, SheetChoice, UnreadableFile
lazy from .csv_reader import read_rows
lazy from .csv_sheet import CSVOptions
lazy from .csv_typed_rows import read_typed_rows, report_rows
lazy from .csv_writer import Dialect, excel_dialect, write_rows
lazy from .file_rows import BinaryData, SeveralEncodings, rows_in

_MONTH_CODES = "%m", "%b", "%B", "%j"
_CHOICES = "skip", "keep"
_SEPARATED_BY = 'cells are separated by ",", ";", "|" or a tab'


def _is_encoding(v: Value) -> bool:
    try:
        return type(v) is str and bool(codec_name(v))
    except TextDecodingError:
        return False


def _is_date_format(v: Value) -> bool:
    try:
        basic = checked_format(v) if type(v) is str else ""
    except InvalidFormat:
        return False
    return "%y" in basic.lower() and any(code in basic for code in _MONTH_CODES)


def _is_names(v: Value) -> bool:
    return type(v) is list and all(type(name) is str for name in v)


_Rules = dict[str, tuple[Callable[[Value], bool], str]]
_OPTIONS: _Rules = {
    "separator": (lambda v: v in tuple(SEPARATORS), _SEPARATED_BY),
    "encoding": (_is_encoding, 'encoding is a name such as "windows-1250" or "shift_jis"'),
    "decimal": (lambda v: v in (".", ","), 'decimal is "." or ","'),
    "date_format": (
        lambda v: all(map(_is_date_format, v.values() if type(v) is dict else [v])),
        'date_format is a valid format with a year and a month, such as "%d.%m.%Y", or a Map of'
        " those by field",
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
    "sheet": (lambda v: type(v) is str, "sheet is the name of a sheet"),
    "totals": (lambda v: v in _CHOICES, 'totals is "skip" or "keep"'),
    "repeated_header": (lambda v: v in _CHOICES, 'repeated_header is "skip" or "keep"'),
}
_WRITING_OPTIONS: _Rules = {
    "separator": _OPTIONS["separator"],
    "decimal": _OPTIONS["decimal"],
    "excel": (lambda v: type(v) in (bool, str), 'excel is true or a language such as "de-CH"'),
    "header": (_is_names, "header is a List with the title of each column"),
    "timezone": _OPTIONS["timezone"],
}
_WORKBOOK_OPTIONS: _Rules = {key: _WRITING_OPTIONS[key] for key in ("header", "timezone")}


def from_csv(*args: Value) -> list[Value]:
    """Parse a String, Bytes or an uploaded file into rows: `from_csv(source, options)`."""
    options = csv_options("from_csv", args[1:])
    try:
        return read_rows(rows_in(_content("from_csv", args[0]), options)[0], options)
    except (CSVError, TextDecodingError) as error:
        raise _unreadable(args[0], error) from None


def _unreadable(source: Value, error: CSVError | TextDecodingError) -> SomaError:
    if isinstance(error, CSVError):
        sentence = "\n".join(error.sentences)
    else:
        sentence = (
            NOT_TEXT if isinstance(error, BinaryData) else at_line(error.line, WRONG_ENCODING)
        )
    rejection = unreadable_source(f"from_csv: {with_option(error)}", sentence, source)
    rejection.sentence = sentence  # the program may have decoded or trimmed the upload
    return rejection


def with_option(error: CSVError | TextDecodingError) -> str:
    """Return the message of an error, with the option of a builtin that settles it."""
    option = error.option if isinstance(error, UnreadableFile) else ""
    return f"{error} (see the option `{option}`)" if option else str(error)


def _content(name: str, source: Value) -> str | bytes:
    if type(source) is dict and type(source.get("base64")) is str:
        try:
            source = b64decode(source["base64"].encode())
        except binascii.Error:
            raise invalid_value(f"{name}: the file's `base64` is not valid base64") from None
    elif type(source) is dict and type(source.get("text")) is str:
        source = source["text"].encode()  # UTF-16 without a byte-order mark can be valid UTF-8
    elif type(source) is dict and type(content := loaded(source.get("content"))) is bytes:
        source = content  # of a `File`
    if not isinstance(source, str | bytes):
        wanted = "takes a String, Bytes, or a file of a form"
        raise invalid_value(f"{name}(text, options) {wanted}, got {excerpt(source)}")
    return source


def typed_from_csv(source: Value, row: str, *rest: Value) -> list[Value]:
    """Evaluate `from_csv(source, Row, options)`."""
    options, codecs = csv_options("from_csv", rest), current_codecs().with_decimals
    row_type = codecs.of(row)
    try:
        file, _ = rows_in(_content("from_csv", source), options)
        return read_typed_rows("from_csv", file, options, row_type)
    except (CSVError, TextDecodingError) as error:
        raise _unreadable(source, error) from None


def csv_report(_source: Value, _row: Value, *_: Value) -> Value:
    """Reject a call without a row type. The compiler lowers any other to `typed_csv_report`."""
    raise type_error("csv_report(source, Row, options): the second argument must be a record type")


def typed_csv_report(source: Value, row: str, *rest: Value) -> dict[str, Value]:
    """Evaluate `csv_report(source, Row, options)`. A file that cannot be read gives an `error`."""
    given = rest[0] if rest else None
    report: dict[str, Value] = {"rows": [], "encoding": "UTF-8", "error": None}
    report |= {"encodings": [], "sheets": [], "skipped": []}
    # The label comes from the person who uploads the file, so a wrong one is their error.
    label = given.get("encoding") if type(given) is dict else None
    if type(label) is str and label and not _is_encoding(label):
        return report | {"encoding": label, "error": f"{excerpt(label)} is no encoding."}
    options, row_type = csv_options("csv_report", [given]), current_codecs().with_decimals.of(row)
    report["encoding"] = options.encoding or "UTF-8"
    try:
        file, report["encoding"] = rows_in(_content("csv_report", source), options)
        report |= report_rows(file, options, row_type)
    except UnreadableFile as error:
        report["error"] = str(error)
        if isinstance(error, SheetChoice):
            report["sheets"] = error.sheets
        if isinstance(error, SeveralEncodings):
            report["encodings"] = [{"name": x, "word": word} for x, word in error.words.items()]
    except (CSVError, TextDecodingError) as error:
        report["error"] = f"The file cannot be read at {error}."
    return report


def to_csv(*args: Value, columns: Sequence[str] = ()) -> str:
    """Format rows as CSV: `to_csv(rows, options)`. Without rows, the header has the `columns`."""
    if type(args[0]) is not list:
        raise type_error("to_csv(rows, separator) takes a List of Maps")
    dialect = csv_dialect("to_csv", args[1] if len(args) > 1 else None)
    return write_rows("to_csv", args[0], dialect, columns=columns)


def csv_dialect(name: str, given: Value) -> Dialect:
    """Read the options for writing: a Map, or a separator."""
    if type(given) is not dict and given not in (None, *SEPARATORS):
        raise type_error(f"{name}: {_SEPARATED_BY}")
    options = _checked(
        name, given, _WORKBOOK_OPTIONS if name == "stream_xlsx" else _WRITING_OPTIONS
    )
    if "timezone" in options:
        options["zone"] = time_zone(name, options.pop("timezone"))
    excel = options.pop("excel", False)
    if options.get("decimal") == ",":
        options.setdefault("separator", ";")
    dialect = Dialect() if excel is False else excel_dialect("en" if excel is True else excel)
    return dialect._replace(**options)


def csv_options(name: str, rest: Sequence[Value]) -> CSVOptions:
    """Read the optional last argument of a builtin: a Map of options, or a separator."""
    checked = _checked(name, rest[0] if rest else None, _OPTIONS)
    if type(checked.get("strings")) is list:
        checked["strings"] = frozenset(checked["strings"])
    return CSVOptions(**checked)


def _checked(name: str, given: Value, rules: _Rules) -> dict[str, Value]:
    """Return the options that are not `()`. Raises SomaError for one that is not valid."""
    options = given if type(given) is dict else {} if given is None else {"separator": given}
    checked = {}
    for key, value in options.items():
        if key not in rules:
            raise type_error(f"{name}: unknown option {excerpt(key)}; use {', '.join(rules)}")
        is_blank_choice = value == "" and key in ("encoding", "sheet")  # as a form sends it
        if value is not None and not is_blank_choice:
            is_valid, rule = rules[key]
            if not is_valid(value):
                raise invalid_value(f"{name}: {rule}, got {excerpt(value)}")
            checked[key] = value
    return checked
