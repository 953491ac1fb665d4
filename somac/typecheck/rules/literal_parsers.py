"""Passes the literal arguments of builtins to the runtime's own parsers.

Each parser imports what it needs, since the standard library is slow to load for `check`.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any
lazy from decimal import Decimal

from somart.core.errors import SomaError
from somart.core.values.response_marker import REDIRECT_STATUSES
lazy from somart.core import std
lazy from somart.core.model.header_syntax import check_header
lazy from somart.core.model.http_options import REQUEST_OPTIONS
lazy from somart.core.model.time_zones import zone_of
lazy from somart.core.std.conversions import to_int_in_base
lazy from somart.core.std.csv.csv_format import csv_dialect, csv_options
lazy from somart.core.std.files import file_encoding
lazy from somart.core.std.times.time_parser import checked_format
lazy from somart.core.values.argument_checks import is_descending
lazy from somart.core.values.dates import parse_date, parse_datetime
lazy from somart.core.values.decimals import parse_decimal, rounded
lazy from somart.core.values.json_codec import InvalidJSON, parse_json

COMPUTED = sentinel("COMPUTED")
"""Stands for an argument or an option whose value is not known before the program runs."""

Parser = Callable[[str, Any], object]
"""Takes the builtin's name and a value. Raises SomaError or ValueError if that is invalid."""

_HERE = sentinel("_HERE")
_TIME_CODE = re.compile(r"%[-_0^#:]*[0-9]*[EO]?(.?)")
_TIME_LETTERS = frozenset("aAbBcCdDefFgGhHIjklmMnpPrRsStTuUVwWxXyYzZ%")


def literal_problem(name: str, values: Sequence[Any]) -> tuple[int, str] | None:
    """Return the position of the first invalid literal among a call's arguments, and the error."""
    for position, parser in _parsers(name, values):
        if position < len(values) and values[position] is not COMPUTED:
            try:
                parser(name, values[position])
            except (SomaError, ValueError) as error:
                return position, str(error)
    return None


def option_positions(name: str, count: int) -> list[int]:
    """Return which of `count` arguments are parsed as a pattern, a zone or another option."""
    parsers = PARSERS.get(name, {}).items()
    return [at for at, parser in parsers if 0 < at < count and parser is not _time]


def option_problem(name: str, count: int, position: int, text: str) -> str | None:
    """Return the error for `text` as one of `count` arguments, if it is invalid."""
    problem = literal_problem(name, [text if at == position else COMPUTED for at in range(count)])
    return problem[1] if problem else None


def _parsers(name: str, values: Sequence[Any]) -> Iterator[tuple[int, Parser]]:
    """Yield the parsers by position, including those that depend on another argument."""
    match name, values:
        case "date", [int(), int(), int()]:
            yield 0, _call(_HERE, *values[1:])
        case ("date", [_, _, _]) | ("html", [_]) | ("from_json", [_]):
            pass  # the form without a zone, a status or a type
        case "datetime", [str(), _]:
            yield 0, _call(_HERE, "UTC")
            yield 1, _zone
        case "regex_replace", [_, str(pattern), _]:
            yield from PARSERS[name].items()
            yield 2, _call("", pattern, _HERE)
        case "response", _:
            yield from PARSERS[name].items()
            yield from ((position, _header) for position in range(2, len(values), 2))
        case _:
            yield from PARSERS[name].items()


def _call(*arguments: object) -> Parser:
    """Return a parser that calls the builtin itself, with the literal in the place of `_HERE`."""

    def parse(name: str, value: Any) -> None:
        getattr(std, name)(*(value if argument is _HERE else argument for argument in arguments))

    return parse


def _zone(_name: str, zone: Any) -> None:
    zone_of(str(zone))


def _zone_or_locale(name: str, given: Any) -> None:
    zone = given.get("zone", "UTC") if type(given) is dict else given
    if zone is not COMPUTED:
        _zone(name, zone)


def _time(name: str, time: Any) -> None:
    if type(time) is str and not (parse_date(time) or parse_datetime(time)):
        examples = '"2030-05-01" or "2030-05-01T14:30:00Z"'
        raise ValueError(f'{name}: expected a time such as {examples}, got "{time}"')


def _time_format(name: str, pattern: Any) -> None:
    """Reject what strftime would copy to its result, such as "YYYY-MM-DD"."""
    codes = list(_TIME_CODE.finditer(str(pattern)))
    if pattern and not codes:
        raise ValueError(f'{name}: the format "{pattern}" has no codes such as %Y-%m-%d')
    for code in codes:
        if code[1] not in _TIME_LETTERS:
            raise ValueError(f"{name}: unknown code {code[0]} in the format")


def _readable_time_format(name: str, pattern: Any) -> None:
    _time_format(name, pattern)
    try:
        checked_format(str(pattern))
    except ValueError as error:
        raise ValueError(f'{name}: cannot read times as "{pattern}": it {error}') from None


def _decimal(name: str, digits: Any) -> None:
    if type(digits) is str and parse_decimal(digits) is None:
        raise ValueError(f'{name}: "{digits}" is not a decimal number')


def _places(name: str, places: Any, rounding: Any = None) -> None:
    rounded(name, Decimal(0), places, rounding)


def _order(name: str, order: Any) -> None:
    is_descending(name, (order,))


def _limit(name: str, limit: Any) -> None:
    if type(limit) is int and limit < 2:  # in Python, `split("=", 1)` gives two parts
        raise ValueError(f"{name}: the limit is the number of parts, so one split needs 2")


def _json(name: str, text: Any) -> None:
    try:
        if type(text) is str:
            parse_json(text)
    except InvalidJSON as error:
        raise ValueError(f"{name}: not valid JSON: {error}") from None


def _base(_name: str, base: Any) -> None:
    to_int_in_base("0", base)


def _status(name: str, status: Any) -> None:
    if not re.fullmatch(r"[2-5][0-9][0-9]", str(status)):
        raise ValueError(f"{name}: the first argument is a status from 200 to 599")


def _redirect_status(name: str, status: Any) -> None:
    """Reject a number that is no such status, and a status in quotes, which is an address."""
    if str(status).lstrip("-").isdigit() and status not in REDIRECT_STATUSES:
        known = ", ".join(map(str, REDIRECT_STATUSES))
        raise ValueError(f"{name}: the status is one of the Ints {known}")


def _header(_name: str, header: Any) -> None:
    check_header(str(header), "")


def _file_encoding(_name: str, encoding: Any) -> None:
    file_encoding(encoding)


def _request_options(name: str, options: Any) -> None:
    if type(options) is dict and (
        unknown := [key for key in options if key not in REQUEST_OPTIONS]
    ):
        advice = f"use {', '.join(REQUEST_OPTIONS)}"
        raise ValueError(f'{name}: unknown option "{unknown[0]}"; {advice}')


def _number_options(name: str, options: Any) -> None:
    if type(options) is dict:
        # A computed separator may differ from the other one, although its default would not.
        samples = {"thousands": "t", "decimal": "d"}
        options = {key: samples.get(key) if x is COMPUTED else x for key, x in options.items()}
    _call(0, 0, _HERE)(name, options)


def _csv_options(name: str, options: Any) -> None:
    if type(options) is dict:
        options = {key: None if _is_computed(value) else value for key, value in options.items()}
    parsed = csv_options(name, [options])
    if parsed.timezone is not None:
        _zone(name, parsed.timezone)
    formats = parsed.date_format
    patterns = formats.values() if isinstance(formats, dict) else [formats]
    for pattern in filter(None, patterns):
        _readable_time_format(name, pattern)


def _csv_dialect(name: str, options: Any) -> None:
    if type(options) is dict:
        options = {key: None if _is_computed(value) else value for key, value in options.items()}
    csv_dialect(name, options)


def _is_computed(option: Any) -> bool:
    return option is COMPUTED or (type(option) is dict and COMPUTED in option.values())


_SEARCHES = ("test", "find", "find_all", "split", "count", "match")
_ENCODERS = ("sha256", "sha512", "sha1", "md5", "base64_encode", "bytes")

PARSERS: dict[str, dict[int, Parser]] = {
    **{f"regex_{search}": {1: _call("", _HERE)} for search in _SEARCHES},
    **{name: {1: _call("", _HERE)} for name in (*_ENCODERS, "normalize")},
    **{name: {0: _time, 1: _zone} for name in ("date", "datetime", "date_parts")},
    **{name: {0: _time, 2: _zone} for name in ("add_days", "add_months")},
    **{name: {1: _csv_options, 2: _csv_options} for name in ("from_csv", "read_csv")},
    "csv_report": {2: _csv_options},
    **{name: {1: _call("", _HERE), 2: _call("", 0, _HERE)} for name in ("pad_start", "pad_end")},
    "regex_replace": {1: _call("", _HERE, "")},
    "days_between": {0: _time, 1: _time, 2: _zone},
    "format_time": {1: _zone, 2: _time_format},
    "parse_time": {1: _zone, 2: _readable_time_format},
    "new_form": {2: _zone},
    "display": {1: _zone_or_locale},
    "decimal": {0: _decimal, 1: _places, 2: lambda name, rounding: _places(name, 0, rounding)},
    "round": {1: _places},
    "to_int": {1: _base},
    "from_json": {0: _json},
    "format_number": {1: _places, 2: _number_options},
    "hmac": {2: _call("", "", _HERE), 3: _call("", "", None, _HERE)},
    "to_csv": {1: _csv_dialect},
    "stream_csv": {2: _csv_dialect},
    "stream_xlsx": {2: _csv_dialect},
    "read_file": {1: _file_encoding},
    "http_request": {2: _request_options},
    "sort": {1: _order},
    "split": {2: _limit},
    "response": {0: _status},
    "html": {0: _status},
    "redirect": {1: _redirect_status, 2: _redirect_status},
}
"""For each builtin, the parsers of its arguments by position."""
