"""A JSON encoder whose output is always valid, and a parser with bounded work."""

import gc
import json
import math
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache, partial
from itertools import accumulate
from typing import NoReturn

lazy import msgspec

from ..base.lazy_pattern import lazy_pattern
from ..base.pacing import Pace, parts_of, walked, worked
from ..errors import invalid_value
from .markup import plain
from .numbers import MAX_DIGITS, TOO_MANY_DIGITS
from .string_format import float_text, int_text, quote, text
from .value_types import Value

_ParseNumber = Callable[[str], int | float]

MAX_DEPTH = 127
TOO_DEEP = "nested too deeply"

_EXPONENT = lazy_pattern(rb"e[-+]?[0-9]+(?![^,\]}])")
"""Matches the end of a number with an exponent. Few Strings contain such a sequence."""
_NUMBER_SHAPES = bytes.maketrans(b"123456789+-E", b"00000000000e")
_SMALL_DECIMAL = b"E-"
"""Occurs in msgspec's form of a Decimal below 0.000001."""

_WRITTEN: ContextVar[dict[int, tuple[float, str]] | None] = ContextVar("written", default=None)
"""The digits of the parsed Floats by their `id`, which stays theirs while they are listed here."""

MAX_REQUEST_VALUES = 750_000
"""Values in the JSON of one request; an object member counts as two. Its size alone does not bound
the work: 8 MiB can hold four million values."""
MAX_REQUEST_MEMBERS = 100_000
"""Members of one object in a request: sorting them is the one step that is not linear."""

_BYTES_PER_UNIT = 64
"""What one operation on a whole text processes in a unit of work (see `base/pacing.py`)."""
_SHORT = 2 * MAX_DEPTH
"""A string up to this length cannot exceed any limit of the parser."""
_NUMBERS_ALIKE = bytes.maketrans(b"123456789E+", b"000000000e0")
_DEPTH_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
_NOT_BRACKETS = bytes(set(range(256)) - set(b"[]{}"))
_SURROGATE_ESCAPE = lazy_pattern(r"\\u[dD][89a-fA-F]")
_HIGH, _LOW = r"\\u[dD][89abAB][0-9a-fA-F]{2}", r"\\u[dD][c-fC-F][0-9a-fA-F]{2}"
_LONE_SURROGATE_ESCAPE = lazy_pattern(rf"{_HIGH}(?!{_LOW})|{_LOW}(?<!{_HIGH}{_LOW})")
_NEGATIVE_ZERO = lazy_pattern(rb"-0(?![.eE0-9])")


class InvalidJSON(ValueError):
    """The string is not JSON as the language understands it."""


class JSONLimitExceeded(InvalidJSON):
    """The string may be valid JSON, but parsing it would take too long."""


def to_json(v: Value, paced: Pace = iter) -> str:
    """Return valid JSON, spaced like the printed form. NaN and infinities become null.

    Decimals, variants and lambdas become strings of their printed form.
    """
    kind = type(v)
    if kind is str:
        return quote(v)
    if kind is int:
        return int_text(v)
    if kind is float:
        return float_text(v) if math.isfinite(v) else "null"
    if kind is list:
        return f"[{', '.join([to_json(item, paced) for item in paced(v)])}]"
    if kind is dict:
        members = [f"{quote(key)}: {to_json(v[key], paced)}" for key in paced(v)]
        return f"{{{', '.join(members)}}}"
    if v is None or kind is bool:
        return text(v)
    return quote(text(v))


def json_bytes(v: Value) -> bytes:
    """Return `to_json(v)` in UTF-8, with `?` for lone surrogates. It may pause.

    This is several times faster for Lists and Maps, because msgspec encodes them unless its output
    would differ.
    """
    write, space = _fast_encoder()
    try:
        written = write(v)
        worked(len(written) // _BYTES_PER_UNIT)
        if not _has_exponent(written):
            return space(written, indent=0)
    except TypeError, ValueError, RecursionError:
        pass  # a lone surrogate, an Int with too many digits, or a non-String key
    return to_json(v, walked).encode("utf-8", "replace")


def _has_exponent(written: bytes) -> bool:
    """Return whether JSON from msgspec may have a number with an exponent."""
    if b"0e0" not in written.translate(_NUMBER_SHAPES):  # which takes a third of the time
        return False
    return _EXPONENT.search(written) is not None or _SMALL_DECIMAL in written


@cache
def _fast_encoder() -> tuple[Callable[[Value], bytes], Callable[..., bytes]]:
    """Return msgspec's encoder and formatter, imported on first use to keep startup fast."""
    return msgspec.json.Encoder(enc_hook=text).encode, msgspec.json.format


def json_or_text(v: Value, paced: Pace = iter) -> str:
    """Return a value for sending to a peer: Strings and markup unchanged, anything else as JSON."""
    v = plain(v)
    return v if type(v) is str else to_json(v, paced)


def parse_json(
    s: str, exact: bool = False, request: bool = False, may_pause: bool = False
) -> Value:
    """Return the value of a JSON string, with object keys in ascending order.

    Integers keep all their digits. `-0` is a Float, or the Int 0 if `exact`. An escape of half a
    character becomes U+FFFD. Raises InvalidJSON, also for nesting beyond MAX_DEPTH, and numbers
    that overflow or have more than MAX_DIGITS digits. The limits on values and members apply to a
    `request` only, which always `may_pause`.
    """
    if "\\u" in s and _SURROGATE_ESCAPE.search(s):
        s = _without_lone_surrogates(s)
    try:
        if len(s) <= _SHORT:
            return _decoder(True, not exact, request, False).decode(s)
        return _parse_long(s, exact, request, request or may_pause)
    except InvalidJSON:
        raise
    except ValueError as error:
        raise InvalidJSON(str(error)) from error
    except RecursionError as error:
        raise InvalidJSON(TOO_DEEP) from error


@contextmanager
def keeping_digits() -> Iterator[None]:
    """Remember how the Floats that are parsed in this context were written.

    Which numbers of a request are Decimals is known only when its values are validated.
    """
    token = _WRITTEN.set({})
    try:
        yield
    finally:
        _WRITTEN.reset(token)


def keeps_digits() -> bool:
    """Return whether the caller is inside `keeping_digits`."""
    return _WRITTEN.get() is not None


def written_digits(number: float) -> str | None:
    """Return the JSON text of a Float that was parsed inside `keeping_digits`."""
    found = (_WRITTEN.get() or {}).get(id(number))
    return None if found is None else found[1]


def _parse_long(s: str, exact: bool, request: bool, may_pause: bool) -> Value:
    """Check the limits with whole-text operations first: a callback per value is too slow."""
    syntax = _without_strings(s, may_pause)
    alike = syntax.translate(_NUMBERS_ALIKE)
    if b"0" * (MAX_DIGITS + 1) in alike:
        raise JSONLimitExceeded(TOO_MANY_DIGITS)
    containers = syntax.count(b"[") + syntax.count(b"{")
    if request and containers + syntax.count(b",") + syntax.count(b":") > MAX_REQUEST_VALUES:
        raise JSONLimitExceeded(f"it has more than {MAX_REQUEST_VALUES:,} values")
    if containers > MAX_DEPTH and _depth(syntax) > MAX_DEPTH:
        raise InvalidJSON(TOO_DEEP)
    may_overflow = b"e000" in alike or b"0" * 200 in alike
    negative_zero = not exact and _NEGATIVE_ZERO.search(syntax) is not None
    decoder = _decoder(may_overflow or keeps_digits(), negative_zero, request, may_pause)
    if may_pause:  # the parser itself can pause only where it calls Python
        worked(len(s) // _BYTES_PER_UNIT)
    collecting = gc.isenabled()
    gc.disable()  # JSON has no cycles, and searching new containers for them doubles the time
    try:
        value = decoder.decode(s)
    finally:
        if collecting:
            gc.enable()
    if may_pause:
        worked(len(s) // _BYTES_PER_UNIT)
    return value


def _without_strings(s: str, may_pause: bool) -> bytes:
    data = s.encode("utf-8", "surrogatepass")
    if b"\\" in data:
        data = data.replace(b"\\\\", b"").replace(b'\\"', b"")
    parts = parts_of(data) if may_pause else [data]
    syntax: list[bytes] = []
    quotes = 0
    for part in parts:
        pieces = part.replace(b'""', b"").split(b'"')
        syntax.append(b"".join(pieces[quotes % 2 :: 2]))
        quotes += len(pieces) - 1
    return b"".join(syntax)


def _depth(syntax: bytes) -> int:
    steps = memoryview(syntax.translate(_DEPTH_STEPS, _NOT_BRACKETS)).cast("b")
    return max(accumulate(steps), default=0)


def looks_like_json(value: str) -> Value:
    """Return the Map or List that a String contains as JSON, or else the String itself."""
    first = value[:1]
    if first not in "{[" and not first.isspace():
        return value
    trimmed = value.strip()
    if trimmed[:1] + trimmed[-1:] not in ("{}", "[]"):
        return value
    try:
        return parse_json(trimmed)
    except InvalidJSON:
        return value


def parse_if_json(s: str) -> Value:
    """Return the value of JSON from a peer, or the String itself if it is not accepted."""
    try:
        return parse_json(s)
    except InvalidJSON:
        return s


def from_json(v: Value, may_pause: bool = False) -> Value:
    """Parse a JSON String. Maps, Lists and `()` are returned unchanged.

    Programs detect invalid JSON by getting their String back, so only JSON beyond the parser's
    limits is an error.
    """
    if type(v) is not str:
        return v if v is None or type(v) in (list, dict) else text(v)
    try:
        return parse_json(v.removeprefix("\ufeff"), may_pause=may_pause)
    except JSONLimitExceeded as error:
        if v.lstrip()[:1] not in "[{-0123456789":
            return v
        raise invalid_value(f"from_json: {error}") from None
    except InvalidJSON:
        return v


@cache
def _decoder(
    check_overflow: bool, negative_zero: bool, request: bool, may_pause: bool
) -> json.JSONDecoder:
    parse_int: _ParseNumber = _int_or_negative_zero
    parse_float: _ParseNumber = parse_real
    if may_pause:
        parse_int, parse_float = partial(_counted, parse_int), partial(_counted, parse_float)
    max_members = MAX_REQUEST_MEMBERS if request else sys.maxsize
    return json.JSONDecoder(
        object_hook=partial(_sorted_object, max_members, may_pause),
        parse_int=parse_int if negative_zero else None,
        parse_float=parse_float if check_overflow else None,
        parse_constant=_no_constant,
    )


def _counted(parse: _ParseNumber, digits: str) -> int | float:
    worked(1)
    return parse(digits)


def _sorted_object(
    max_members: int, may_pause: bool, entries: dict[str, Value]
) -> dict[str, Value]:
    if len(entries) < 2:
        if may_pause:
            worked(1)
        return entries
    if len(entries) > max_members:
        raise JSONLimitExceeded(f"an object has more than {max_members:,} members")
    keys = walked(sorted(entries)) if may_pause else sorted(entries)
    return {key: entries[key] for key in keys}


def _int_or_negative_zero(digits: str) -> int | float:
    return -0.0 if digits == "-0" else int(digits)


def parse_real(digits: str) -> float:
    """Return a JSON number as a Float. See `keeping_digits`. Raises InvalidJSON."""
    x = float(digits)
    if math.isinf(x):
        raise InvalidJSON("number out of range")
    if (written := _WRITTEN.get()) is not None:
        written[id(x)] = x, digits
    return x


def _no_constant(name: str) -> NoReturn:
    raise InvalidJSON(f"{name} is not JSON")


def _without_lone_surrogates(s: str) -> str:
    # Once escaped backslashes are spelled as numbers, every backslash begins an escape.
    replaced, count = _LONE_SURROGATE_ESCAPE.subn("\ufffd", s.replace("\\\\", "\\u005c"))
    return replaced if count else s
